use leat_plan::graph::{NodeKind, SinkField};
use leat_plan::{Format, Output};
use leat_values::value::{Type, Value};

use super::*;
use crate::testing::{Change, Driver};

/// The key, the value, and a flag.
const TYPES: [Type; 3] = [Type::String, Type::BigInt, Type::Boolean];

fn field(name: &str, column: usize) -> SinkField {
    SinkField { name: name.into(), column }
}

fn sink() -> Sink {
    Sink {
        output: leat_samples::output(),
        key: SinkKey::Fields { fields: vec![field("k", 0)], unless_null: None, is_windowed: false },
        value: vec![field("v", 1)],
        deleted: None,
        headers: None,
        is_final: None,
        timestamp: None,
        column_types: None,
        forwards_watermark: false,
    }
}

fn driver(sink: Sink, types: &[Type], is_changing: bool) -> Driver {
    Driver::new(NodeKind::Sink(Box::new(sink)), &[(types, is_changing)], &[])
}

fn change(weight: i64, key: &str, value: i64, flag: bool, time: i64) -> Change {
    (vec![Value::string(key), Value::Int(value), Value::Bool(flag)], Meta::new(weight, time))
}

/// Takes the emissions, each as `key=value@timestamp` and the names of its headers.
fn records(driver: &mut Driver) -> Vec<String> {
    let text = |bytes: &Option<Vec<u8>>| String::from_utf8_lossy(bytes.as_deref().unwrap_or(b"null")).into_owned();
    let describe = |record: Emission| {
        let headers: String = record.headers.iter().map(|header| format!(" {}", header.key)).collect();
        format!("{}={}@{}{headers}", text(&record.key), text(&record.value).replace('"', ""), record.timestamp)
    };
    driver.emissions.drain(..).map(describe).collect()
}

fn consolidate(sink: Sink, changes: &[Change]) -> Vec<String> {
    let mut driver = driver(sink, &TYPES, true);
    changes.iter().for_each(|change| drop(driver.rows(0, std::slice::from_ref(change))));
    assert_eq!(driver.emissions, []);
    driver.flush(Flush::All);
    driver.flush(Flush::All);
    records(&mut driver)
}

#[test]
fn each_copy_of_an_appended_row_is_a_record_in_the_partition_of_its_key() {
    let mut driver = driver(Sink { deleted: Some(2), ..sink() }, &TYPES, false);
    driver.rows(0, &[change(2, "a", 1, false, 10), change(1, "b", 2, true, -5)]);
    let targets: Vec<Target> = driver.emissions.iter().map(|record| record.target).collect();
    assert_eq!(targets, [b"a", b"a", b"b"].map(|key| Target::Output(partition::for_key(key, 4))));
    assert_eq!(records(&mut driver), ["a={v:1}@10", "a={v:1}@10", "b=null@0"]);

    // So many copies take several calls.
    driver.rows(0, &[change(20_000, "a", 1, false, 10), change(1, "b", 2, false, 10)]);
    assert_eq!(driver.emissions.len(), 20_001);
}

#[test]
fn the_largest_record_is_written_and_measured() {
    let mut driver = driver(sink(), &TYPES, false);
    driver.rows(0, &[change(1, &"a".repeat(2_000), 1, false, 10), change(1, "b", 2, false, 10)]);
    assert_eq!(driver.emissions.len(), 2);
    assert_eq!(driver.counts.largest_record_bytes, batch_bytes(&driver.emissions[0]) as u64);
}

#[test]
fn the_last_state_of_each_key_wins() {
    let row = |weight, key, value| change(weight, key, value, false, 7);
    let expectations: [(&[Change], &[&str]); 7] = [
        (&[row(1, "a", 1), row(-1, "a", 1), row(1, "a", 2)], &["a={v:2}@7"]),
        (&[row(1, "a", 1), row(1, "a", 2), row(-1, "a", 1)], &["a={v:2}@7"]),
        (&[row(1, "a", 1), row(1, "a", 2), row(-1, "a", 2)], &["a={v:1}@7"]),
        (&[row(2, "a", 1), row(-1, "a", 1)], &["a={v:1}@7"]),
        (&[row(1, "a", 2), row(-1, "a", 1)], &["a={v:2}@7"]),
        (&[row(1, "a", 1), change(-1, "a", 1, false, 9)], &["a=null@9"]),
        (&[row(-1, "a", 1), row(-1, "b", 1), row(1, "a", 2)], &["b=null@7", "a={v:2}@7"]),
    ];
    for (changes, expected) in expectations {
        assert_eq!(consolidate(sink(), changes), expected, "{changes:?}");
    }
}

#[test]
fn a_final_result_is_marked_and_survives_its_deletion() {
    let changes =
        [(1, false), (-1, false), (1, true), (-1, true)].map(|(weight, flag)| change(weight, "a", 1, flag, 7));
    assert_eq!(consolidate(Sink { is_final: Some(2), ..sink() }, &changes), ["a={v:1}@7 leat.final", "a=null@7"]);
}

#[test]
fn a_full_buffer_is_emitted_before_the_flush() {
    let mut driver = driver(sink(), &TYPES, true);
    let changes: Vec<Change> = (0..10_000).map(|at| change(1, &at.to_string(), at, false, 0)).collect();
    driver.rows(0, &changes);
    assert!((1..10_000).contains(&driver.emissions.len()));
    driver.flush(Flush::Entry);
    assert_eq!(records(&mut driver), (0..10_000).map(|at| format!("{at}={{v:{at}}}@0")).collect::<Vec<_>>());
}

#[test]
fn an_update_is_no_tombstone_however_many_changes_separate_its_parts() {
    let mut driver = driver(sink(), &TYPES, true);
    for _ in 0..2 {
        // A join retracts all pairs of a row before it adds those of the row's new version.
        let retractions = (0..20_000).map(|at| change(-1, &at.to_string(), 1, false, 5));
        let additions = (3000..20_000).map(|at| change(1, &at.to_string(), 2, false, 6));
        driver.rows(0, &retractions.chain(additions).collect::<Vec<_>>());
        driver.flush(Flush::All);
        let mut expected: Vec<String> = (0..3000).map(|at| format!("{at}=null@5")).collect();
        expected.extend((3000..20_000).map(|at| format!("{at}={{v:2}}@6")));
        expected.sort();
        let mut emitted = records(&mut driver);
        emitted.sort();
        assert!(emitted == expected, "{} records instead of {}", emitted.len(), expected.len());
        assert!(driver.snapshot().1.is_empty());
    }
}

#[test]
fn an_invalid_timestamp_rejects_only_a_row_with_a_source_record() {
    let from_record = |(values, meta): Change| (values, Meta { record: Some(0), ..meta });
    let timed = Sink { timestamp: Some(1), deleted: Some(2), ..sink() };
    let mut driver = driver(timed.clone(), &TYPES, false);
    let from_records = [change(1, "a", 5, false, 9), change(1, "b", -1, false, 9), change(1, "c", -1, true, 9)];
    driver.rows(0, &from_records.map(from_record));
    driver.rows(0, &[change(1, "d", -1, false, 9)]);
    assert_eq!(records(&mut driver), ["a={v:5}@5", "c=null@9", "d={v:-1}@9"]);
    assert_eq!((driver.counts.rejected, driver.side.rows.len()), (1, 1));
    assert_eq!(consolidate(timed, &[change(-1, "a", 5, false, 9)]), ["a=null@9"]);
}

#[test]
fn a_source_record_can_keep_its_key_and_headers() {
    let header = |name, value| Value::Struct([Value::string(name), value].into());
    let headers = Value::Array([header("x", Value::Bytes([1].into())), header("y", Value::Null)].into());
    let rows = [Value::Bytes(b"raw"[..].into()), Value::Null]
        .map(|key| (vec![key, Value::Int(1), headers.clone()], Meta::new(1, 0)));
    let types = [Type::Bytes, Type::BigInt, Type::Null];
    let mut raw = driver(Sink { key: SinkKey::Raw(0), headers: Some(2), ..sink() }, &types, false);
    raw.rows(0, &rows);
    assert_eq!(
        raw.emissions[0].headers.iter().map(|it| it.value.as_deref()).collect::<Vec<_>>(),
        [Some(&[1][..]), None]
    );
    assert_eq!(raw.emissions[1].target, Target::Output(0));
    assert_eq!(records(&mut raw), ["raw={v:1}@0 x y", "null={v:1}@0 x y"]);

    let key = SinkKey::Fields { fields: vec![field("v", 1)], unless_null: Some(0), is_windowed: false };
    let output = Output { key_format: Format::Json, ..leat_samples::output() };
    let mut rekeyed = driver(Sink { key, output, ..sink() }, &types, false);
    rekeyed.rows(0, &rows);
    assert_eq!(records(&mut rekeyed), [r#"{"v":1}={v:1}@0"#, "null={v:1}@0"]);
}

#[test]
fn all_windows_of_a_key_are_in_its_partition() {
    let fields = vec![field("k", 0), field("start", 1), field("end", 1)];
    let key = SinkKey::Fields { fields, unless_null: None, is_windowed: true };
    let mut driver = driver(Sink { key, ..sink() }, &TYPES, false);
    driver.rows(0, &(0..20).map(|start| change(1, "a", start, false, 0)).collect::<Vec<_>>());
    assert_eq!(driver.emissions[1].key.as_deref(), Some(&b"a\0\0\0\0\0\0\0\x01"[..]));
    assert!(driver.emissions.iter().all(|record| record.target == Target::Output(partition::for_key(b"a", 4))));
}
