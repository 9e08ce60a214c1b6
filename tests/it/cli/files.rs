//! `leat produce` with real-world files: each yields the same records as a clean file, or nothing
//! is sent and the message names the cause.

use std::io::Write;
use std::path::PathBuf;

use tempfile::TempDir;

use super::leat::{client, client_with_input, topic};
use crate::harness::{CommandOutput, unique};

const SALES_CSV: &str = "id,name,price,sold\n1,Zoë,12.50,2026-11-03T08:15Z\n2,\"Lee, Jin\",7,2026-11-04T09:30Z\n";

/// A topic, and a directory for its input files.
struct Import {
    topic: String,
    directory: TempDir,
}

impl Import {
    fn new(name: &str) -> Self {
        Import { topic: topic(name, 1), directory: tempfile::tempdir().unwrap() }
    }

    fn file(&self, name: &str, bytes: &[u8]) -> PathBuf {
        let path = self.directory.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        path
    }

    fn produce(&self, bytes: &[u8], args: &[&str]) -> CommandOutput {
        let file = self.file("input", bytes);
        client(&[&["produce", &self.topic, file.to_str().unwrap()], args].concat())
    }

    fn consume(&self, format: &str) -> String {
        client(&["consume", &self.topic, "--until", "latest", "--format", format]).ok()
    }
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_table_yields_the_same_records_in_every_format() {
    let csv = ["--input", "csv", "--key", "id", "--timestamp", "sold", "--compression", "zstd"];
    let clean = Import::new("clean");
    clean.produce(SALES_CSV.as_bytes(), &csv).ok();
    let expected = clean.consume("%T %k %s\\n");
    assert!(expected.starts_with("1793693700000 1 {\"id\":1,\"name\":\"Zoë\",\"price\":12.50,"), "{expected}");

    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(&utf16(&SALES_CSV.replace('\n', "\r\n"))).unwrap();
    let latin: Vec<u8> = SALES_CSV.chars().map(|char| u8::try_from(u32::from(char)).unwrap()).collect();
    let semicolons = "id;name;price;sold\n1;Zoë;12.50;2026-11-03T08:15Z\n2;Lee, Jin;7;2026-11-04T09:30Z\n";
    let forms: [(Vec<u8>, &[&str]); 5] = [
        (utf16(SALES_CSV), &[]),
        (packed.finish().unwrap(), &[]),
        (latin, &["--encoding", "windows-1252"]),
        (semicolons.into(), &[]),
        (format!("Sales of November\r\n\r\n{SALES_CSV}\r\n,,,\r\n").into(), &[]),
    ];
    for (bytes, options) in forms {
        let import = Import::new("saved");
        import.produce(&bytes, &[&csv[..], options].concat()).ok();
        assert_eq!(import.consume("%T %k %s\\n"), expected, "{options:?} {bytes:?}");
    }
}

#[test]
fn nothing_is_sent_from_a_broken_file() {
    let import = Import::new("broken");
    let csv = &["--input", "csv"][..];
    let timed = &["--input", "csv", "--timestamp", "t"][..];
    for (text, args, expected_reason) in [
        ("a,b\n1,\"x\n2,y\n3,z\n", csv, "line 2, column 2: the quote that opens this cell is not closed"),
        ("a,b\n1,x\n2,\"y\n3,z\n", csv, "line 3, column 2: the quote that opens this cell is not closed"),
        ("a,a\n1,2\n", csv, "line 1, column a: two columns have this name"),
        ("a;b\n1;12,5\n", csv, "line 2, column b: the comma of `12,5` may be a decimal mark"),
        (
            "t\n2026-11-03T08:15Z\n11/03/2026\n",
            timed,
            "line 3, column t: the timestamp: `11/03/2026` may begin with the day",
        ),
        ("t\n2026-11-03 08:15\n", timed, "has no time zone: specify --time-zone UTC"),
        ("{\"a\":1}\n{\"a\":\n", &["--input", "json"], "line 2, column 5: not JSON"),
        ("PK\x03\x04 and more", &[], "an Excel workbook or a zip archive: `leat load` reads a workbook"),
    ] {
        let error = import.produce(text.as_bytes(), args).failed(1);
        assert!(error.contains(expected_reason) && error.contains("nothing was produced"), "{error}");
    }
    assert_eq!(import.consume("%s"), "");
}

#[test]
fn an_import_that_stopped_continues_at_a_line() {
    let import = Import::new("continued");
    let args = ["produce", &import.topic, "--input", "csv", "--key", "id"];
    let error = client_with_input(&args, b"id,n\na,1\nb,2\nc\nd,4\n").failed(1);
    assert!(error.contains("standard input, line 4: 1 cells, and 2 columns"), "{error}");
    assert!(error.contains("--from-line 4 resumes there"), "{error}");
    client_with_input(&[&args[..], &["--from-line", "4"]].concat(), b"id,n\na,1\nb,2\nc,3\nd,4\n").ok();
    assert_eq!(import.consume("%k "), "a b c d ");
}

#[test]
fn records_past_retention_cause_a_warning() {
    let import = Import::new("old");
    let args = ["--input", "csv", "--timestamp", "at"];
    let output = import.produce(b"at\n2013-01-01T05:17-05:00\n2013-01-02T05:17-05:00\n", &args);
    assert_eq!(output.code, 0, "{output:?}");
    let note =
        format!("the oldest record is from 2013-01-01T10:17:00Z, and {} retains records for 7 days", import.topic);
    assert!(output.err.contains(&note) && output.err.contains("--config retention.ms=-1"), "{}", output.err);
    let recent = import.produce(format!("at\n{}\n", 1_000 * unix_seconds()).as_bytes(), &args);
    assert!(!recent.err.contains("retention"), "{}", recent.err);
}

#[test]
fn a_point_among_decimal_commas_is_not_guessed() {
    let import = Import::new("points");
    for text in ["town;sales\nBonn;1.234,50\nUlm;2.000\n", "sold;sales\n2.000;1.234,50\n", "n\n2.000\n1.234.567\n"] {
        let error = import.produce(text.as_bytes(), &["--input", "csv"]).failed(1);
        assert!(error.contains("the point of `2.000`") && error.contains("--decimal"), "{error}");
    }
    import.produce(b"sales\n2.000\n1.5\n", &["--input", "csv"]).ok();
    assert_eq!(import.consume("%s"), r#"{"sales":2.000}{"sales":1.5}"#);
}

#[test]
fn a_first_line_that_looks_like_a_row_is_reported() {
    let (import, text) = (Import::new("bare"), b"2025-01-15,12\n2025-01-16,13\n");
    let output = import.produce(text, &["--input", "csv"]).failed(0);
    assert!(output.contains("line 1: this line looks like a row") && output.contains("--no-header"), "{output}");
    let import = Import::new("named");
    import.produce(text, &["--input", "csv", "--columns", "day,n"]).ok();
    assert_eq!(import.consume("%s"), r#"{"day":"2025-01-15","n":12}{"day":"2025-01-16","n":13}"#);
}

#[test]
fn a_quote_that_swallows_rows_is_reported() {
    let (import, text) = (Import::new("tabs"), b"id\ttext\n1\t\"open\n2\tplain\n3\tsize 5\"\n4\tlast\n");
    let output = import.produce(text, &["--input", "csv"]).failed(0);
    assert!(output.contains("line 2: a quoted cell spans 3 lines") && output.contains("--quote none"), "{output}");
    assert!(import.produce(text, &["--input", "csv", "--quote", "none"]).failed(0).starts_with("4 records"));
}

#[test]
fn short_rows_can_be_padded() {
    let (import, text) = (Import::new("short"), b"a;b;c\n1;2\n3;4;5\n");
    let error = import.produce(text, &["--input", "csv"]).failed(1);
    assert!(error.contains("line 2: 2 cells, and 3 columns in the header: --pad-rows"), "{error}");
    import.produce(text, &["--input", "csv", "--pad-rows"]).ok();
    assert_eq!(import.consume("%s"), r#"{"a":1,"b":2,"c":null}{"a":3,"b":4,"c":5}"#);
}

#[test]
fn a_column_of_strings_and_numbers_is_reported_with_escapes() {
    let output = Import::new("mixed").produce(b"at\nx\x1b[31m\n011500\n203615\n", &["--input", "csv"]).failed(0);
    assert!(output.contains("column at: `x\\x1b[31m` becomes a string") && !output.contains('\x1b'), "{output}");
}

#[test]
fn what_the_broker_would_reject_is_found_first() {
    let large = format!("id,text\n1,a\n2,{}\n", "x".repeat(1_200_000));
    let future = "id,at\n1,2025-01-15T08:00Z\n2,2025-01-15T09:00Z\n3,2199-01-01T00:00Z\n";
    let (timed, keyed) = (["--input", "csv", "--timestamp", "at"], ["--input", "csv", "--key", "id"]);
    for (config, text, args, reason) in [
        ("retention.ms=-1", &*large, keyed, "line 3: the record takes"),
        ("max.message.bytes=1000", &large[..2000], keyed, "max.message.bytes"),
        ("message.timestamp.after.max.ms=60000", future, timed, "line 4: the timestamp 2199-01-01T00:00:00Z"),
        ("cleanup.policy=compact", "id,n\na,1\n,2\n", keyed, "line 3: the record has no key"),
    ] {
        let import = Import { topic: unique("limits"), directory: tempfile::tempdir().unwrap() };
        client(&["topic", "create", &import.topic, "--config", config]).ok();
        // Waits until the broker that describes the topic knows it.
        assert_eq!(import.consume("%s"), "");
        let error = import.produce(text.as_bytes(), &args).failed(1);
        assert!(error.contains(reason) && error.contains("nothing was produced"), "{error}");
        assert_eq!(import.consume("%s"), "");
    }
}

#[test]
fn the_number_of_cells_is_limited() {
    let import = Import::new("wide");
    let error =
        import.produce(format!("a,b\n1,2\n{}", ",".repeat(1_000_000)).as_bytes(), &["--input", "csv"]).failed(1);
    assert!(error.contains("line 3: the row exceeds the limit of 1,000,000 cells"), "{error}");
    let names: Vec<_> = (0..60_000).map(|index| format!("c{index}")).collect();
    let error = import.produce(format!("{},c7\n", names.join(",")).as_bytes(), &["--input", "csv"]).failed(1);
    assert!(error.contains("column c7: two columns have this name"), "{error}");
}

#[test]
fn a_table_that_is_produced_as_lines_suggests_load() {
    let import = Import::new("lines");
    let suggestion = format!("`leat load {} ", import.topic);
    assert!(import.produce(SALES_CSV.as_bytes(), &[]).failed(0).contains(&suggestion));
    assert_eq!(import.consume("%s\\n"), SALES_CSV);
    for (text, args) in [(SALES_CSV, &["--input", "lines"][..]), ("Hello, world\nBye\n", &[]), ("{\"a\":1}\n", &[])] {
        assert!(!import.produce(text.as_bytes(), args).failed(0).contains("leat load"), "{text}");
    }
}

fn unix_seconds() -> u64 {
    std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()
}
