use std::io::Write;
use std::sync::Arc;

use crate::terminal::progress::Progress;

use super::super::time;
use super::*;

/// The records, the columns, and all notes.
#[derive(Debug, Default)]
pub(super) struct Loaded {
    pub(super) records: Vec<String>,
    pub(super) keys_and_timestamps: Vec<(Option<Vec<u8>>, Option<i64>)>,
    pub(super) columns: String,
    pub(super) notes: String,
}

pub(super) fn try_load(name: &str, bytes: &[u8], options: TableOptions) -> Result<Loaded, String> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    let (progress, describe) = (Progress::new(false, None), |bad: BadInput| bad.describe(name));
    let file =
        TableFile::open(name, FileRange::new(Arc::new(file), 0, bytes.len() as u64), &options).map_err(describe)?;
    let mut survey = Survey::new(options);
    let summary = survey.read(&file, &progress).map_err(describe)?;
    let schema = Arc::new(survey.finish()?);
    let warnings =
        summary.warnings.into_iter().chain(summary.skipped.warning()).map(|warning| describe(warning.detail));
    let notes: Vec<_> = [summary.format].into_iter().chain(warnings).chain(schema.notes().to_vec()).collect();
    let columns: Vec<_> = schema.columns().map(|(name, data_type)| format!("{name} {data_type}")).collect();
    let mut loaded = Loaded { columns: columns.join(", "), notes: notes.join("\n"), ..Loaded::default() };
    let mut records = schema.records(&file, &progress).map_err(describe)?;
    while let Some(read) = records.next() {
        let (_, record) = read.map_err(describe)?;
        loaded.keys_and_timestamps.push((record.key, record.timestamp));
        loaded.records.push(String::from_utf8(record.value.unwrap()).unwrap());
    }
    Ok(loaded)
}

fn load(text: &str) -> Loaded {
    try_load("FILE", text.as_bytes(), TableOptions::default()).unwrap()
}

/// Loads cells as the column `v`, and returns its type and its values.
fn column(cells: &[&str], options: TableOptions) -> Result<String, String> {
    let rows: String = cells.iter().map(|cell| format!("1|{cell}\n")).collect();
    let loaded = try_load("FILE", format!("n|v\n{rows}").as_bytes(), options)?;
    let values: Vec<_> =
        loaded.records.iter().map(|record| &record[r#"{"n":1,"v":"#.len()..record.len() - 1]).collect();
    Ok(format!("{} {}", loaded.columns.replace("n BIGINT, v ", ""), values.join(" ")))
}

fn time_format(format: &str) -> TableOptions {
    let time_parser = TimeParser { format: Some(time::format(format).unwrap()), zone: None };
    TableOptions { time_parser, ..TableOptions::default() }
}

#[test]
fn every_value_shows_the_type_of_its_column() {
    for (cells, expected) in [
        (&["0", "-7", "", "+3"][..], "BIGINT 0 -7 null 3"),
        (&["0", "2.50", "1e3", ".5", "NA"], "DOUBLE 0.0 2.50 1e3 0.5 null"),
        (&["1.234,50", "2.000"], "DOUBLE 1234.50 2000.0"),
        (&["1,234", "1,234,567"], "BIGINT 1234 1234567"),
        (&["2.000", "1.125"], "DOUBLE 2.000 1.125"),
        (&["TRUE", "false", "\\N"], "BOOLEAN true false null"),
        (&["203615", "000037"], r#"VARCHAR "203615" "000037""#),
        (&["1", "89014103211118510720"], r#"VARCHAR "1" "89014103211118510720""#),
        (&["1.10", "1.2.13"], r#"VARCHAR "1.10" "1.2.13""#),
        (&["NA", "ZA"], r#"VARCHAR "NA" "ZA""#),
        (&["1/2/2013", "1/15/2013", "N/A"], r#"DATE "2013-01-02" "2013-01-15" null"#),
        (&["1/2/2013", "15/1/2013"], r#"DATE "2013-02-01" "2013-01-15""#),
        (&["01.02.2013"], r#"DATE "2013-02-01""#),
        (&["2013-01-15", "2013-01-15 08:05"], r#"TIMESTAMP "2013-01-15T00:00:00" "2013-01-15T08:05:00""#),
        (&["13/1/2013", "1/13/2013"], r#"VARCHAR "13/1/2013" "1/13/2013""#),
    ] {
        assert_eq!(column(cells, TableOptions::default()).unwrap(), expected);
    }
}

#[test]
fn the_last_row_counts_as_much_as_the_first() {
    let loaded = load(&format!("a,b,c\n{}0.5,x,1/13/2013\n", "1,2,1/2/2013\n".repeat(1000)));
    assert_eq!(loaded.records[0], r#"{"a":1.0,"b":"2","c":"2013-01-02"}"#);
    assert!(loaded.notes.contains("column b: VARCHAR, because `x` (FILE, line 1002) is not a number"), "{loaded:?}");
}

#[test]
fn an_ambiguous_column_needs_an_option_or_another_column() {
    let error = load_error("a;b\n1/2/2013;1,234\n");
    assert!(error.contains("--time-format dmy or --time-format mdy") && error.contains("--decimal"), "{error}");
    assert!(load_error("town;sales\nUlm;2.000\n").contains("--decimal"), "semicolons suggest decimal commas");
    assert_eq!(column(&["1/2/2013"], time_format("mdy")).unwrap(), r#"DATE "2013-01-02""#);
    let comma = TableOptions { decimal: Some(','), ..TableOptions::default() };
    assert_eq!(column(&["1,234"], comma).unwrap(), "DOUBLE 1.234");

    let loaded = load("from;to;price;sold\n1/2/2013;1/20/2013;12,5;2.000\n");
    assert_eq!(loaded.records, [r#"{"from":"2013-01-02","to":"2013-01-20","price":12.5,"sold":2000}"#]);
}

fn load_error(text: &str) -> String {
    try_load("FILE", text.as_bytes(), TableOptions::default()).unwrap_err()
}

#[test]
fn options_declare_times_and_nulls() {
    let declare = |declared| TableOptions { types: vec![("V".into(), declared)], ..TableOptions::default() };
    let times = column(&["1358254800000", "20130115"], declare(DeclaredType::Timestamp));
    assert_eq!(times.unwrap(), r#"TIMESTAMP "2013-01-15T13:00:00Z" "2013-01-15T00:00:00Z""#);
    assert!(column(&["noon"], declare(DeclaredType::Timestamp)).unwrap_err().contains("--time-format"));
    assert_eq!(column(&["1", "NA"], declare(DeclaredType::Varchar)).unwrap(), r#"VARCHAR "1" "NA""#);
    assert_eq!(column(&["2013-02"], time_format("%Y-%m")).unwrap(), r#"DATE "2013-02-01""#);
    let nulls = TableOptions { nulls: vec!["-999".into()], ..TableOptions::default() };
    assert_eq!(column(&["1", "-999"], nulls).unwrap(), "BIGINT 1 null");
    let time_parser = TimeParser { format: None, zone: time::zone("America/New_York").ok() };
    let zoned = column(&["2013-01-15 08:00"], TableOptions { time_parser, ..TableOptions::default() });
    assert_eq!(zoned.unwrap(), r#"TIMESTAMP "2013-01-15T08:00:00-05:00""#);
    assert!(
        load("month,n\n2013-02,1\n").notes.contains("`2013-02` is not read as a date: a pattern such as --time-format")
    );
    assert!(load("created_at,n\n1358254800,1\n").notes.contains("--type 'created_at=timestamp'"));
}

#[test]
fn repeated_and_empty_names_become_unique() {
    let loaded = load(",a,A,a_1,a,\n0,1,2,3,4,\n");
    assert_eq!(loaded.records, [r#"{"column0":0,"a":1,"A_2":2,"a_1":3,"a_3":4}"#]);
    assert!(loaded.notes.contains("A to A_2, a to a_3"), "{loaded:?}");
}

#[test]
fn skipped_lines_are_reported() {
    let loaded = load("Sales\n\na,b,c\n1,2, x\n,,\na,b,c\n3,4,y\n");
    assert_eq!(loaded.records.len(), 2);
    for note in ["the lines above are skipped", "1 row in which every cell is empty", "1 repetition", "spaces around"] {
        assert!(loaded.notes.contains(note), "{loaded:?}");
    }
}

#[test]
fn json_layouts_yield_the_same_rows() {
    let rows = r#"{"n":1,"at":"2013/01/15"},{"n":2.5,"at":null}"#;
    for text in [
        rows.replace("},{", "}\n{"),
        format!("[{rows}]"),
        format!("{{\"total\":2,\"tags\":[\"]\"],\n\"result\":{{\"items\":[{rows}]}},\"next\":null}}\n"),
    ] {
        assert_eq!(load(&text).records, [r#"{"n":1.0,"at":"2013-01-15"}"#, r#"{"n":2.5,"at":null}"#], "{text}");
    }
    assert_eq!(load("[[1,\"a\"],[2,\"b\"]]").columns, "column0 BIGINT, column1 VARCHAR");
    let orders = "{\"items\":[{\"a\":1},{\"a\":2}]}\n";
    assert_eq!(load(&orders.repeat(3)).records.len(), 3, "each of several documents is a row");
    let rows = |path: &str| {
        try_load("FILE", orders.as_bytes(), TableOptions { rows: Some(path.into()), ..TableOptions::default() })
    };
    assert_eq!(rows(".").unwrap().columns, "items ARRAY");
    assert!(rows("item").unwrap_err().contains("the arrays are [items]"));
}

#[test]
fn nested_values_have_one_type_too() {
    let loaded = load(
        r#"{"p":{"mag":2,"id":7},"xy":[1,2.5],"shape":[[1]],"s":"12"}
           {"p":{"id":"x\"","mag":2.5},"xy":[],"shape":[[[1]]],"s":"13"}"#,
    );
    assert_eq!(loaded.records[0], r#"{"p":{"mag":2.0,"id":"7"},"xy":[1.0,2.5],"shape":"[[1]]","s":"12"}"#);
    assert_eq!(loaded.records[1], r#"{"p":{"id":"x\"","mag":2.5},"xy":[],"shape":"[[[1]]]","s":"13"}"#);
    assert!(
        loaded.notes.contains("column p.id: VARCHAR") && loaded.notes.contains("column shape: loaded as JSON text")
    );
}

#[test]
fn other_content_and_excessive_input_are_rejected() {
    let names: Vec<_> = (0..100_001).map(|index| format!("\"{index}\":1")).collect();
    for (text, reason) in [
        ("<!DOCTYPE html>\n<html>".to_owned(), "it is HTML or XML"),
        ("\x7fELF\x02\x01\x01\0\0".to_owned(), "it is binary data"),
        (format!("{{\"a\":{}1{}}}\n{{}}", "[".repeat(5000), "]".repeat(5000)), "nested more than 100 levels"),
        (format!("{{{}}}", names.join(",")), "100,000 columns"),
        ("{\"rows\":[{\"a\":1},\n{\"a\":2}".to_owned(), "never closed"),
    ] {
        assert!(load_error(&text).contains(reason), "{}", load_error(&text));
    }
}

#[test]
fn a_specified_reading_is_never_overruled() {
    let point = TableOptions { decimal: Some('.'), ..TableOptions::default() };
    for (cells, options) in [
        (["01/02/2013", "01/13/2013"], time_format("dmy")),
        (["01/02/2013", "01/13/2013"], time_format("%d/%m/%Y")),
        (["1,234", "2,5"], point),
    ] {
        let error = column(&cells, options).unwrap_err();
        assert!(error.contains(&format!("`{}` (FILE, line 3) does not match --", cells[1])), "{error}");
    }
}

#[test]
fn a_short_year_may_come_first() {
    let cells = ["21-03-15", "21-03-16"];
    assert!(column(&cells, TableOptions::default()).unwrap_err().contains("--time-format ymd, dmy or mdy"));
    assert_eq!(column(&cells, time_format("ymd")).unwrap(), r#"DATE "2021-03-15" "2021-03-16""#);
    assert_eq!(column(&cells, time_format("dmy")).unwrap(), r#"DATE "2015-03-21" "2016-03-21""#);
    assert_eq!(column(&["01/15/13"], TableOptions::default()).unwrap(), r#"DATE "2013-01-15""#);
}

#[test]
fn values_that_change_have_a_note() {
    let time_parser = TimeParser { format: None, zone: time::zone("Europe/Paris").ok() };
    let options = TableOptions { time_parser, ..TableOptions::default() };
    let notes = |rows: &str| try_load("FILE", format!("n,date\n{rows}\n").as_bytes(), options.clone()).unwrap().notes;
    for (rows, note) in [
        ("1,0.5\n2,9007199254740993", "SQL rounds `9007199254740993`"),
        ("1,2021-03-28 02:30", "skipped or repeated"),
        ("1,2021-10-31 02:30", "skipped or repeated"),
        ("1,2021-10-30 02:30", "days and hours are in UTC"),
        ("1,2016-12-31T23:59:60Z", "leap second"),
        ("1,2020-01-01T00:30:00.1239991Z", "more precise than SQL's microseconds"),
        ("1,\"\"\n2,3", "\"\" is read as null"),
        ("1,1.5\n2,inf\n3,-inf", "because `inf`"),
        ("1,1\n2,\" x\"", "because ` x`"),
        ("1,081109", "--time-format '%y%m%d'"),
        ("1,2020-01", "--time-format '%Y-%m'"),
        ("1,2005-06-03-15.42.50.675872", "--time-format '%Y-%m-%d-%H.%M.%S%.f'"),
    ] {
        assert!(notes(rows).contains(note), "{}", notes(rows));
    }
    assert!(!notes("1,0.30000000000000004\n2,0.10000000000000001").contains("rounds"));
}

#[test]
fn strings_keep_a_quoted_empty_cell() {
    let strings = TableOptions { all_strings: true, ..TableOptions::default() };
    assert_eq!(try_load("FILE", b"a,b,c\n\"\",,x\n", strings).unwrap().records, [r#"{"a":"","b":null,"c":"x"}"#]);
}

#[test]
fn spaces_may_group_the_digits_before_a_decimal_comma() {
    assert_eq!(column(&["1 234,50", "2,5"], TableOptions::default()).unwrap(), "DOUBLE 1234.50 2.5");
}

#[test]
fn a_code_fence_is_skipped_only_at_the_end() {
    assert_eq!(load("a,b\n1,2\n```\n\n").records.len(), 1);
    let text = "a,b\n1,2\n```\n3,4\n";
    assert!(load_error(text).contains("line 3"));
    let csv = CsvOptions { pad_rows: true, ..CsvOptions::default() };
    let padded = try_load("FILE", text.as_bytes(), TableOptions { csv, ..TableOptions::default() });
    assert_eq!(padded.unwrap().records.len(), 3);
}

#[test]
fn an_exact_name_excludes_similar_ones() {
    let options = TableOptions { types: vec![("id".into(), DeclaredType::Varchar)], ..TableOptions::default() };
    assert_eq!(try_load("FILE", b"id%,id\n1,2\n", options.clone()).unwrap().columns, "id% BIGINT, id VARCHAR");
    assert!(try_load("FILE", b"{\"id%\":1}\n{\"id\":2}\n", options).unwrap_err().contains("column id% resembles"));
}

#[test]
fn long_paths_are_limited() {
    let fields: Vec<_> = (0..900).map(|index| format!("\"f{index}\":1")).collect();
    let text = format!("{{\"{}\":{{{}}}}}", "n".repeat(100_000), fields.join(","));
    assert!(load_error(&text).contains("limit of 16 MiB"));
}

#[test]
fn the_only_line_of_json_lines_is_a_row() {
    let loaded = try_load("a.jsonl", br#"{"id":1,"items":[{"a":1},{"a":2}]}"#, TableOptions::default());
    assert_eq!(loaded.unwrap().columns, "id BIGINT, items ARRAY");
}

#[test]
fn an_access_log_keeps_its_offset() {
    let text = "1.2.3.4 - - [17/May/2015:23:05:03 -0700] \"GET / HTTP/1.1\" 200 5\n".repeat(2);
    assert!(load(&text).notes.contains("--delimiter ' '"));
    let csv = CsvOptions { csv_delimiter: Some(b' '), ..CsvOptions::default() };
    let loaded = try_load("FILE", text.as_bytes(), TableOptions { csv, ..TableOptions::default() }).unwrap();
    assert_eq!(loaded.records.len(), 2);
    assert!(loaded.records[0].contains(r#""column3":"2015-05-17T23:05:03-07:00","column4":"GET"#), "{loaded:?}");
}

#[test]
fn bad_rows_can_be_skipped_and_are_counted() {
    for (delimiter, text) in [(b',', "a,b\n1,2\n3\n4,5,6\n7,8\n"), (b' ', "a b\n1 \"x y\"\n2 \"cut\n3 \"z\"\n4 \"cut")]
    {
        let csv = CsvOptions { csv_delimiter: Some(delimiter), ..CsvOptions::default() };
        let options = TableOptions { csv, ..TableOptions::default() };
        assert!(try_load("FILE", text.as_bytes(), options.clone()).unwrap_err().contains("--skip-bad-rows"));
        let loaded = try_load("FILE", text.as_bytes(), TableOptions { skips_bad_rows: true, ..options }).unwrap();
        assert_eq!(loaded.records.len(), 2);
        assert!(loaded.notes.contains("line 3: skipped 2 bad rows"), "{loaded:?}");
    }
}

#[test]
fn half_of_a_surrogate_pair_is_a_bad_row() {
    let text = b"{\"u\":\"a\"}\n{\"u\":\"\\ud83d\"}\n{\"u\":\"b\"}\n";
    let loaded = try_load("FILE", text, TableOptions { skips_bad_rows: true, ..TableOptions::default() }).unwrap();
    assert_eq!(loaded.records.len(), 2);
    assert!(loaded.notes.contains("line 2: skipped 1 bad row"), "{loaded:?}");
}

#[test]
fn a_json_number_beyond_a_double_has_a_note() {
    for rows in [1, 5000] {
        let loaded = load(&("{\"e\":1.5}\n".repeat(rows) + "{\"e\":1e999}\n"));
        assert!(loaded.notes.contains("1e999"), "{}", loaded.notes);
    }
}

#[test]
fn rows_that_are_arrays_have_a_note() {
    assert!(load(r#"[["a","b"],[1,2]]"#).notes.contains("an array is one row"));
}

#[test]
fn a_declared_decimal_is_never_rounded() {
    let declared = DeclaredType::Decimal(Digits::parse("decimal(6,2)").unwrap());
    let options = || TableOptions { types: vec![("v".to_owned(), declared)], ..TableOptions::default() };
    assert_eq!(column(&["1.234,50", "-7", "NA"], options()).unwrap(), "DECIMAL(6, 2) 1234.50 -7 null");
    for (cell, expected) in
        [("0.125", "does not fit DECIMAL(6, 2)"), ("12345", "does not fit"), ("x", "does not match --type")]
    {
        let error = column(&["0.5", cell], options()).unwrap_err();
        assert!(error.contains(expected) && error.contains("line 3"), "{error}");
    }
}
