//! `leat load`: what it picks and says, and what it does to the topic.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use tempfile::TempDir;

use super::leat::{HttpBroker, bootstrap, client, client_with_input, command, leat, terminate, topic};
use crate::harness::{CommandOutput, unique};

const WEATHER: &str = "origin,day,rain\nEWR,1/15/2013,0\nJFK,1/2/2013,0.25\nLGA,1/3/2013,NA\n";
const WEATHER_RECORDS: &str = r#"{"origin":"EWR","day":"2013-01-15","rain":0.0}
{"origin":"JFK","day":"2013-01-02","rain":0.25}
{"origin":"LGA","day":"2013-01-03","rain":null}
"#;

/// A topic, and a directory for its input files.
struct Load {
    topic: String,
    directory: TempDir,
}

impl Load {
    /// The topic does not exist yet.
    fn new() -> Self {
        Load { topic: unique("load"), directory: tempfile::tempdir().unwrap() }
    }

    fn existing(configs: &[&str]) -> Self {
        let load = Load::new();
        let configs = configs.iter().flat_map(|config| ["--config", config]);
        client(&["topic", "create", &load.topic].into_iter().chain(configs).collect::<Vec<_>>()).ok();
        // Waits until the broker that describes the topic knows it.
        assert_eq!(load.records(), "");
        load
    }

    fn file(&self, name: &str, bytes: impl AsRef<[u8]>) -> String {
        let path = self.directory.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        path.to_str().unwrap().to_owned()
    }

    fn run(&self, name: &str, bytes: impl AsRef<[u8]>, args: &[&str]) -> CommandOutput {
        client(&[&["load", &self.topic, &self.file(name, bytes)], args].concat())
    }

    fn records(&self) -> String {
        client(&["consume", &self.topic, "--until", "latest"]).ok()
    }

    fn topic_exists(&self) -> bool {
        client(&["topic", "list"]).ok().split_whitespace().any(|word| word == self.topic)
    }
}

#[track_caller]
fn assert_mentions(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no `{part}` in:\n{text}");
    }
}

#[test]
fn a_file_becomes_a_topic_that_retains_typed_rows() {
    let load = Load::new();
    let output = load.run("weather.csv", WEATHER, &[]).failed(0);
    let parts = [
        "weather.csv: CSV, delimiter ',', header in line 1, 3 rows",
        "origin VARCHAR, day DATE, rain DOUBLE",
        "column day: converted to ISO 8601: `1/15/2013` is 2013-01-15",
        "column rain: markers such as `NA` are read as null",
        "with 1 partition",
    ];
    assert_mentions(&output, &parts);
    assert!(output.ends_with(&format!("leat sql -e 'SELECT * FROM \"{}\" LIMIT 10'\n", load.topic)), "{output}");
    assert_eq!(load.records(), WEATHER_RECORDS);
    let described = client(&["topic", "describe", &load.topic]).ok();
    assert!(described.lines().any(|line| line.contains("retention.ms") && line.contains("-1")), "{described}");
}

#[test]
fn sql_counts_the_loaded_rows_by_day() {
    let load = Load::new();
    let broker = HttpBroker::start();
    let run = |args: &[&str]| leat(&[args, &["-b", &broker.bootstrap]].concat());
    let visits =
        load.file("visits.csv", "at,page\n1/16/2013 1:05 PM,/home\n1/15/2013 9:00 AM,/docs\n1/15/2013 8:00 AM,/\n");
    assert_mentions(&run(&["load", "visits", &visits]).failed(0), &["they are in UTC", "--local-times"]);
    run(&["load", "local_visits", &visits, "--local-times"]).ok();
    // The comment would swallow the query if a carriage return did not end its line.
    let query =
        "-- by day\rSELECT CAST(at AS DATE) AS d, COUNT(*) AS n FROM visits GROUP BY CAST(at AS DATE) ORDER BY d;\r";
    let counts = run(&["sql", "-o", "csv", "--file", &load.file("query.sql", query)]).ok();
    assert_eq!(counts, "d,n\n2013-01-15,2\n2013-01-16,1\n");
    let in_new_york = "SET 'dialect' = 'postgresql'; SET 'postgresql.timezone' = 'America/New_York';
                       SELECT EXTRACT(HOUR FROM MIN(at))::int AS h FROM";
    for (topic, hour) in [("visits", "h\n3\n"), ("local_visits", "h\n8\n")] {
        assert_eq!(run(&["sql", "-o", "csv", "-e", &format!("{in_new_york} {topic}")]).ok(), hour);
    }
}

#[test]
fn sql_has_the_loaded_types_of_sparse_columns_without_reading_all_rows() {
    let load = Load::new();
    let broker = HttpBroker::start();
    let run = |args: &[&str]| leat(&[args, &["-b", &broker.bootstrap]].concat());
    // Only row 100, which the sample skips, has a value in the sparse column.
    let load_and_describe = |column: &str, value: &str, option: &str| {
        let row = |row: usize| format!("{},{}\n", "x".repeat(1_000), if row == 100 { value } else { "" });
        let file = load.file("sales.csv", format!("note,{column}\n{}", (0..3_000).map(row).collect::<String>()));
        run(&["load", "sales", &file, option]).ok();
        let described = run(&["sql", "-o", "csv", "-e", "DESCRIBE sales"]);
        assert_mentions(&described.err, &["a sample of"]);
        described.ok()
    };
    assert_mentions(&load_and_describe("refund", "9", "--append"), &["refund,BIGINT"]);
    assert_mentions(&load_and_describe("due", "2025-01-15", "--append"), &["refund,BIGINT", "due,DATE"]);
    let replaced = load_and_describe("refund", "true", "--replace");
    assert!(replaced.contains("refund,BOOLEAN") && !replaced.contains("due"), "{replaced}");
}

#[test]
fn the_format_is_picked_from_the_content() {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(WEATHER.replace(',', "\t").as_bytes()).unwrap();
    let array = format!("[{}]", WEATHER_RECORDS.trim().replace('\n', ",\n").replace("0.0", "0"));
    for (bytes, format) in [
        (gzip.finish().unwrap(), "TSV"),
        (zstd::encode_all(WEATHER_RECORDS.as_bytes(), 1).unwrap(), "JSON Lines"),
        (format!("{{\"count\":3,\"results\":{array}}}").into_bytes(), "JSON, rows in `results`"),
        (array.into_bytes(), "JSON, 3 rows"),
    ] {
        let load = Load::new();
        assert_mentions(&load.run("download", bytes, &[]).failed(0), &[format]);
        assert_eq!(load.records(), WEATHER_RECORDS, "{format}");
    }
}

#[test]
fn parquet_is_loaded_with_its_types() {
    let load = Load::new();
    let output = client_with_input(&["load", &load.topic], include_bytes!("../../../cli/fixtures/dictionary.parquet"));
    assert_mentions(
        &output.failed(0),
        &["Parquet, 3 rows", "price DECIMAL(20, 2)", "day DATE", "at TIMESTAMP", "place STRUCT"],
    );
    assert_eq!(load.records().lines().count(), 3);
}

#[test]
fn a_pipe_and_several_files_are_typed_as_a_whole() {
    let load = Load::new();
    let first = load.file("first.csv", "a,b\n1,x\n");
    client_with_input(&["load", &load.topic, &first, "-"], b"b,a\ny,2.5\n").ok();
    assert_eq!(load.records(), "{\"a\":1.0,\"b\":\"x\"}\n{\"b\":\"y\",\"a\":2.5}\n");
}

#[test]
fn loading_twice_does_not_double_the_rows() {
    let load = Load::new();
    load.run("weather.csv", WEATHER, &[]).ok();
    assert_mentions(
        &load.run("weather.csv", WEATHER, &[]).failed(1),
        &["already has 3 records", "--append", "--replace"],
    );
    load.run("broken.csv", "a,b\n1\n", &["--replace"]).failed(1);
    assert_eq!(load.records(), WEATHER_RECORDS);
    load.run("weather.csv", WEATHER, &["--append"]).ok();
    assert_eq!(load.records(), WEATHER_RECORDS.repeat(2));
    assert_mentions(&load.run("weather.csv", WEATHER, &["--replace"]).failed(0), &["deleted 6 records"]);
    assert_eq!(load.records(), WEATHER_RECORDS);
}

#[test]
fn the_retention_of_an_existing_topic_is_reported() {
    let load = Load::existing(&["retention.ms=86400000"]);
    let expired = load.run("weather.csv", WEATHER, &["--timestamp", "day"]).failed(1);
    assert_mentions(&expired, &["line 2", "past the retention of 24.0 hours", "retention.ms=-1", "nothing was loaded"]);
    assert_mentions(&load.run("weather.csv", WEATHER, &["-q"]).failed(0), &["deletes records after 24.0 hours"]);
}

#[test]
fn columns_can_be_the_key_and_the_timestamp() {
    let load = Load::new();
    let quake = r#"{"type":"FeatureCollection","features":[{"id":"ak1","properties":{"time":1358254800000}}]}"#;
    load.run("quakes.geojson", quake, &["--key", "id", "--timestamp", "properties.time"]).ok();
    let record = client(&["consume", &load.topic, "--until", "latest", "--format", "%T %k %s"]).ok();
    assert_eq!(record, r#"1358254800000 ak1 {"id":"ak1","properties":{"time":"2013-01-15T13:00:00Z"}}"#);
}

#[test]
fn a_refusal_names_the_option_that_loads_the_file() {
    for (text, option, records) in [
        ("day,n\n1/2/2013,1\n", &["--time-format", "dmy"][..], 1),
        ("town;n\nUlm;1,234\n", &["--decimal", ","], 1),
        ("day,north,south\nmon,3,4\ntue,5\n", &["--pad-rows"], 2),
        ("id\ttext\n1\t\"an open quote\n2\tplain\n3\tsize 5\"\n4\tlast\n", &["--quote", "none"], 4),
        ("id\ttext\n1\t\"Weird\" Al\n", &["--quote", "none"], 1),
        ("station,Ulm\nat,rain,wind\nmon,1,2\n", &["--skip-lines", "1"], 1),
    ] {
        let load = Load::new();
        assert_mentions(&load.run("input", text, &[]).failed(1), &[option[0], "nothing was loaded"]);
        assert!(!load.topic_exists(), "{text}");
        load.run("input", text, option).ok();
        assert_eq!(load.records().lines().count(), records, "{text}");
    }
}

#[test]
fn a_file_without_a_header_keeps_its_first_row() {
    let (load, text) = (Load::new(), "2025-01-15,/home\n2025-01-16,/docs\n");
    assert_mentions(&load.run("input", text, &[]).failed(0), &["no header, 2 rows", "column0 DATE", "--columns"]);
    load.run("input", text, &["--replace", "--columns", "day,page"]).ok();
    assert!(load.records().starts_with("{\"day\":\"2025-01-15\",\"page\":\"/home\"}\n"));
    assert_mentions(&load.run("input", text, &["--dry-run", "--header"]).failed(0), &["1 row", "/home VARCHAR"]);
}

#[test]
fn a_file_without_rows_creates_no_topic() {
    let load = Load::new();
    for text in ["", "a,b\n", "[]"] {
        assert_mentions(&load.run("input", text, &[]).failed(1), &["it has no rows"]);
    }
    assert!(!load.topic_exists());
}

#[test]
fn a_large_row_fits_a_new_topic_and_is_refused_by_an_existing_one() {
    let text = format!("id,text\n1,a\n2,{}\n", "x".repeat(1_200_000));
    let load = Load::new();
    assert_mentions(&load.run("large.csv", &text, &[]).failed(0), &["max.message.bytes=2097152"]);
    assert_eq!(load.records().lines().count(), 2);
    let load = Load::existing(&[]);
    assert_mentions(
        &load.run("large.csv", &text, &[]).failed(1),
        &["line 3", "max.message.bytes", "nothing was loaded"],
    );
    assert_eq!(load.records(), "");
}

#[test]
fn control_characters_of_the_data_are_escaped() {
    let file = Load::new();
    let file = file.file("input", "id,n\x1b[31m\n1,1\n2,2\n3,x\x1b[31m\n");
    let output = leat(&["load", "t", &file, "--dry-run"]).failed(0);
    assert!(output.contains("`x\\x1b[31m`") && !output.contains('\x1b'), "{output}");
}

#[test]
fn an_interrupt_before_the_rows_are_validated_changes_nothing() {
    let name = topic("interrupted", 1);
    client_with_input(&["produce", &name], b"kept\n").ok();
    let files = Load::new();
    let mut child = command(&["load", &name, "--replace", &files.file("weather.csv", WEATHER), "-"])
        .env("LEAT_BOOTSTRAP_SERVER", bootstrap())
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The first file is read, and standard input never ends.
    let _input = child.stdin.take();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("3 rows")));
    terminate(&child);
    assert!(!child.wait().unwrap().success());
    assert_eq!(client(&["consume", &name, "--until", "latest"]).ok(), "kept\n");
}

#[test]
fn a_replacement_that_fails_deletes_nothing() {
    let load = Load::existing(&["max.message.bytes=1000"]);
    load.run("weather.csv", WEATHER, &[]).ok();
    // With compression, only the broker can tell that the row is too large.
    let text: String = (0..5000_u32).map(|number| format!("x{number}")).collect();
    let args = ["--replace", "-X", "compression.type=lz4"];
    assert_mentions(
        &load.run("large.csv", format!("id,text\n1,{text}\n"), &args).failed(1),
        &["no record was deleted"],
    );
    assert_eq!(load.records(), WEATHER_RECORDS);
}

#[test]
fn a_topic_that_rules_out_an_option_is_not_changed() {
    let load = Load::existing(&["cleanup.policy=compact", "message.timestamp.type=LogAppendTime"]);
    let timed = load.run("weather.csv", WEATHER, &["--key", "origin", "--timestamp", "day"]).failed(1);
    assert_mentions(&timed, &["message.timestamp.type=CreateTime", "nothing was loaded"]);
    load.run("weather.csv", WEATHER, &["--key", "origin"]).ok();
    let replaced = load.run("weather.csv", WEATHER, &["--key", "origin", "--replace"]).failed(1);
    assert_mentions(&replaced, &["it is compacted", "nothing was loaded"]);
    assert_eq!(load.records(), WEATHER_RECORDS);
}

#[test]
fn other_columns_and_a_pipeline_on_the_topic_are_reported() {
    let load = Load::new();
    let broker = HttpBroker::start();
    let run = |args: &[&str]| leat(&[args, &["-b", &broker.bootstrap]].concat());
    let (first, second) = (load.file("1.csv", "id,zip,n\n1,a,2\n"), load.file("2.csv", "ID,zip,town\n1,7,Ulm\n"));
    run(&["load", "towns", &first]).ok();
    assert!(!run(&["load", "towns", &first, "--append"]).failed(0).contains("other columns"));
    let appended = run(&["load", "towns", &second, "--append"]).failed(0);
    assert_mentions(&appended, &["ID was id", "zip is BIGINT and was STRING", "town is new", "n is missing"]);

    run(&["load", "towns", &first, "--replace"]).ok();
    run(&["sql", "-e", "CREATE VIEW zips AS SELECT zip FROM towns"]).ok();
    assert_mentions(
        &run(&["load", "towns", &second, "--replace"]).failed(0),
        &["towns is declared with other columns"],
    );
    run(&["sql", "-e", "CREATE TABLE counts AS SELECT zip, COUNT(*) AS n FROM zips GROUP BY zip"]).ok();
    let refused = run(&["load", "towns", &first, "--replace"]).failed(1);
    assert_mentions(&refused, &["the pipeline counts reads them", "nothing was loaded"]);
}

#[test]
fn a_file_does_not_set_the_decimal_mark_of_one_with_another_delimiter() {
    let load = Load::new();
    let (first, second) = (load.file("1.csv", "id,n\n1,1.234\n"), load.file("2.csv", "id;n\n2;12,5\n"));
    assert_mentions(&leat(&["load", "t", &first, &second, "--dry-run"]).failed(1), &["`1.234`", "--decimal"]);
}

#[test]
fn the_cells_of_a_workbook_keep_their_types() {
    let workbooks: [&[u8]; 2] = [
        include_bytes!("../../../cli/fixtures/sales-1900.xlsx"),
        include_bytes!("../../../cli/fixtures/sales-1904.xlsx"),
    ];
    for workbook in workbooks {
        let load = Load::new();
        let notes = ["sheet `Sales`, header in line 3", "Sheet, Sparse", "H5 with #DIV/0!", "uncalculated", "totals"];
        assert_mentions(&load.run("sales", workbook, &["--fill-merged"]).failed(0), &notes);
        let rows = [
            r#"{"region":"North","code":"007","day":"2013-01-15","at":"2013-01-15T13:00:00.25","opens":"08:30:00","#,
            r#""took":129600000,"paid":true,"amount":12.5}"#,
            r#"{"region":"North","code":"12","#,
        ];
        assert_mentions(&load.records(), &rows);
    }
    let (load, workbook) = (Load::new(), workbooks[0]);
    assert_mentions(
        &load.run("a", workbook, &["--dry-run"]).failed(0),
        &["--fill-merged", "opens TIME", "took INTERVAL"],
    );
    assert_mentions(&load.run("a", workbook, &["--dry-run", "--sheet", "3"]).failed(0), &["2 rows", "text VARCHAR"]);
    assert_mentions(&load.run("a", workbook, &["--sheet", "x"]).failed(1), &["the sheets are Sheet, Sales, Sparse"]);
    assert_mentions(&load.run("a", &workbook[..2000], &[]).failed(1), &["workbook", "nothing was loaded"]);
}
