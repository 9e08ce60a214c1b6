//! Compares loading in blocks with loading row by row.

use std::sync::Arc;

use arrow_array::{ArrayRef, Date32Array, Float64Array, Int64Array, RecordBatch, StringArray};
use parquet::arrow::ArrowWriter;
use parquet::file::properties::WriterProperties;

use super::super::tests::random_texts;
use super::tests::try_load;
use super::{DeclaredType, TableOptions};

/// Returns the number of records, or the error.
fn compare(name: &str, bytes: &[u8]) -> Result<usize, String> {
    let types = vec![("day".to_owned(), DeclaredType::Timestamp)];
    let named = TableOptions { key: Some("n".to_owned()), nulls: vec!["7".to_owned()], types, ..Default::default() };
    let timed = TableOptions { timestamp: Some("day".to_owned()), ..Default::default() };
    let [result, ..] = [TableOptions::default(), named, timed].map(|options| {
        let [blocks, rows] = [false, true].map(|reads_single_rows| {
            let loaded = try_load(name, bytes, TableOptions { reads_single_rows, ..options.clone() });
            loaded.map(|loaded| (loaded.columns, loaded.notes, loaded.keys_and_timestamps, loaded.records))
        });
        assert_eq!(blocks, rows);
        blocks.map(|(.., records)| records.len())
    });
    result
}

#[test]
fn csv_is_loaded_alike_in_blocks_and_rows() {
    let long = "x".repeat(3_000) + ",";
    let parts: [&[&str]; 4] = [
        &["7,", "-0,", " 2.5 ,", "NA,", ","],
        &["é,", "\"\",", "\"a\"\"\nb\",", "\\,", &long],
        &["2024-02-29,", "2024-02-29 08:00:00.250,"],
        &["\n", "\r\n"],
    ];
    let text = format!("n,text,day,\n{}1,a,,late\n", random_texts(&parts).take(3_000).collect::<String>());
    assert_eq!(compare("a.csv", text.as_bytes()), Ok(3_001));
    assert!(compare("a.csv", (text + "1\n").as_bytes()).unwrap_err().contains("--pad-rows"));
}

#[test]
fn json_lines_are_loaded_alike_in_blocks_and_rows() {
    let long = format!("\"{}\"", "é".repeat(1_000));
    let parts: [&[&str]; 6] = [
        &[r#"{"n":"#],
        &["7", "-0", "2.5e3", "null", "-Infinity"],
        &[r#", "a longer n\u00e4me": "#],
        &["true", "false", r#""""#, r#""\"\u00e9\n""#, &long],
        &[r#","day":"2024-02-29"}"#, r#","day":null}"#],
        &["\n", "\r\n"],
    ];
    let lines = |count: usize| random_texts(&parts).take(count).collect::<String>();
    let others = ["", "{}\n", "\n# note\n", "{\"n\":NaN}\n", "{\"n\":1,\"n\":2}\n", "{\"list\":[]},\n", "{\"n\":3}"];
    assert_eq!(compare("a.jsonl", (lines(2_000) + &others.join(&lines(200))).as_bytes()), Ok(3_205));
    let line = br#"{"n":10,"day":"2024-02-29"}"#;
    for position in 0..line.len() {
        for byte in *b"0\"\\\n \xff" {
            let mut damaged = *line;
            damaged[position] = byte;
            _ = compare("a.jsonl", &[*line, *line, damaged, *line].join(&b'\n'));
        }
    }
}

#[test]
fn parquet_is_loaded_alike_in_blocks_and_rows() {
    let rows = || (0..5_000_i32).map(|row| (row % 11 > 0).then_some(row));
    let text = |row: i32| "é\"".repeat(if row == 900 { 200 } else { row as usize % 5 });
    let columns: [(&str, ArrayRef); 4] = [
        ("n", Arc::new(Int64Array::from_iter_values(-9..4_991))),
        ("x", Arc::new(rows().map(|row| Some(1.0 / f64::from(row? - 2_000))).collect::<Float64Array>())),
        ("text", Arc::new(rows().rev().map(|row| row.map(text)).collect::<StringArray>())),
        ("day", Arc::new(rows().map(|row| Some(row? * 587)).collect::<Date32Array>())),
    ];
    let batch = RecordBatch::try_from_iter(columns).unwrap();
    let properties = WriterProperties::builder().set_write_batch_size(100).set_data_page_row_count_limit(1_500);
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties.build())).unwrap();
    writer.write(&batch).unwrap();
    let file: Vec<u8> = writer.into_inner().unwrap();
    assert_eq!(compare("a.parquet", &file), Ok(5_000));
    let notes = try_load("a.parquet", &file, TableOptions::default()).unwrap().notes;
    assert!(notes.contains("line 4998, column day: dates beyond"), "{notes}");
}
