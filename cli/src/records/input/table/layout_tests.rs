//! Explicit options, the JSON of Python and pandas, and logs.

use super::super::time;
use super::tests::try_load;
use super::*;

fn records(text: &str, options: TableOptions) -> String {
    try_load("FILE", text.as_bytes(), options).unwrap().records.concat()
}

fn notes(text: &str) -> String {
    try_load("FILE", text.as_bytes(), TableOptions::default()).unwrap().notes
}

fn with(change: impl FnOnce(&mut TableOptions)) -> TableOptions {
    let mut options = TableOptions::default();
    change(&mut options);
    options
}

#[test]
fn detection_never_overrules_an_option() {
    for options in [with(|it| it.csv.csv_delimiter = Some(b';')), with(|it| it.format = Some(TableFormat::Tsv))] {
        assert_eq!(records("a,b\nx,y\n", options), r#"{"a,b":"x,y"}"#);
    }
    assert_eq!(records("1,5\n2,25\n", with(|it| it.decimal = Some(','))), r#"{"column0":1.5}{"column0":2.25}"#);
    assert!(records("x,,\na,b,c\nd,e,f\n", with(|it| it.csv.no_header = true)).starts_with(r#"{"column0":"x""#));
    let named = with(|it| (it.decimal, it.csv.columns) = (Some(','), vec!["a".into(), "b".into()]));
    assert_eq!(records("1,5\n2,6\n", named), r#"{"a":1,"b":5}{"a":2,"b":6}"#);
    let order = r#"{"items":[{"a":1},{"a":2}]}"#;
    assert_eq!(records(order, with(|it| it.format = Some(TableFormat::Jsonl))), order);
    let pattern = with(|it| it.time_parser.format = time::format("%d/%m/%Y").ok());
    assert!(try_load("FILE", b"day\n01/13/2013\n", pattern).unwrap_err().contains("does not match --time-format"));
}

#[test]
fn json_may_have_non_finite_numbers_and_ambiguous_dates() {
    let text = r#"{"a":NaN,"b":-Infinity,"c":"is NaN","d":"01/02/03"}"#;
    assert_eq!(records(text, TableOptions::default()), r#"{"a":null,"b":"-Infinity","c":"is NaN","d":"01/02/03"}"#);
    assert!(notes(text).contains("NaN is read as null") && notes(text).contains("column d: VARCHAR, because"));
}

#[test]
fn the_error_for_a_truncated_log_line_names_the_option_that_skips_it() {
    let lines = "1 \"GET /a\" 200\n".repeat(50);
    for rest in ["", lines.as_str()] {
        let text = format!("{lines}2 \"GET /\n{rest}");
        let error = try_load("FILE", text.as_bytes(), with(|it| it.csv.csv_delimiter = Some(b' '))).unwrap_err();
        assert!(error.contains("--skip-bad-rows skips truncated lines"), "{error}");
    }
}

#[test]
fn a_truncated_json_line_is_skipped_wherever_it_is() {
    for position in 0..3 {
        let mut lines = vec![r#"{"a":1}"#, r#"{"a":2}"#];
        lines.insert(position, r#"{"a":"#);
        let text = lines.join("\n");
        assert!(try_load("FILE", text.as_bytes(), TableOptions::default()).unwrap_err().contains("--skip-bad-rows"));
        assert_eq!(records(&text, with(|it| it.skips_bad_rows = true)), r#"{"a":1}{"a":2}"#);
    }
}

#[test]
fn an_object_can_hold_a_table() {
    let columns = r#"{"a":{"0":1,"1":NaN},"b":{"0":"x","1":"y"}}"#;
    for (text, orient) in [
        (columns, None),
        (r#"{"a":[1,null],"b":["x","y"]}"#, Some(Orient::Columns)),
        (r#"{"0":{"a":1,"b":"x"},"1":{"a":null,"b":"y"}}"#, Some(Orient::Index)),
        (r#"{"columns":["a","b"],"index":[0,1],"data":[[1,"x"],[null,"y"]]}"#, Some(Orient::Split)),
    ] {
        assert_eq!(records(text, with(|it| it.orient = orient)), r#"{"a":1,"b":"x"}{"a":null,"b":"y"}"#);
    }
    assert_eq!(
        records(r#"{"a":{"7":1,"7":2}}"#, with(|it| it.orient = Some(Orient::Columns))),
        r#"{"index":7,"a":1}{"index":7,"a":2}"#
    );
    assert_eq!(records(columns, with(|it| it.rows = Some(".".into()))), columns.replace("NaN", "null"));
    let trip = r#"{"from":{"x":1,"y":2},"to":{"x":3,"y":4}}"#;
    assert_eq!(records(trip, TableOptions::default()), trip);
    assert!(notes(trip).contains("--orient columns"));
}

#[test]
fn the_advice_for_an_application_log_works() {
    let text = "2015-10-18 18:01:47,978 ERROR [main] a, b\n\tat Main.run\n2015-10-18 18:01:48,001 INFO done\n";
    assert!(notes(text).contains("--input log"));
    let expected = [
        r#"{"time":"2015-10-18T18:01:47.978","level":"ERROR","message":"[main] a, b\n\tat Main.run"}"#,
        r#"{"time":"2015-10-18T18:01:48.001","level":"INFO","message":"done"}"#,
    ];
    assert_eq!(records(text, with(|it| it.format = Some(TableFormat::Log))), expected.concat());
}

#[test]
fn a_row_of_totals_has_a_note() {
    assert!(notes("id,shop,n\n1,a,5\n2,b,7\n,Grand Total,12\n").contains("line 4: this row of totals"));
}

#[test]
fn a_declared_decimal_may_have_an_exponent() {
    let digits = Digits::parse("decimal(6,2)").unwrap();
    let numbers = ["1.5E+03", "-25e-2", "0e0", "1e4", "1e-3", "1e999999"];
    assert_eq!(numbers.map(|number| digits.fit(number).unwrap_or_default()), ["1500", "-0.25", "0", "", "", ""]);
}

#[test]
fn a_byte_order_mark_that_contradicts_the_encoding_gets_a_note() {
    use crate::records::input;
    let (text, encoding) = ("\u{feff}name\nZoë\n".as_bytes(), Some(encoding_rs::WINDOWS_1252));
    let loaded = try_load("FILE", text, with(|it| it.encoding = encoding)).unwrap();
    assert!(loaded.records[0].contains("Zoë") && loaded.notes.contains("not as windows-1252"));
    let warnings =
        input::tests::warnings(text, input::Options { encoding, ..input::Options::new(input::Format::Lines) });
    assert!(warnings[0].detail.reason.contains("not as windows-1252"));
}

#[test]
fn a_decimal_comma_displaces_the_delimiter_only_within_numbers() {
    for (text, expected) in [
        ("name\nx; y\nz\n", r#"{"name":"x; y"}{"name":"z"}"#),
        ("price,a|b\n\"1,5\",x|y\n", r#"{"price":1.5,"a|b":"x|y"}"#),
        ("net, EUR;n\n1,5;2\n", r#"{"net, EUR":1.5,"n":2}"#),
        ("price\n1\n2,5\n", r#"{"price":1.0}{"price":2.5}"#),
    ] {
        assert_eq!(records(text, with(|it| it.decimal = Some(','))), expected);
    }
}
