//! Data that a broker stores only from feature level 4 on: operator graphs, schemas, a tiered topic
//! and a restore point. The directory has the broker's `data` and its object `store`.

use std::fs;
use std::path::Path;

use leat_client::{Admin, NewTopic};
use leat_tests::wait::wait_until;
use serde_json::{Value as Json, json};

use super::contents::{self, Endpoints};
use crate::harness::{Process, Registry, leat_command};

/// Settings with which stages take snapshots, and tiered records leave the disk, at once.
pub(super) const EAGER_SETTINGS: [&str; 4] = [
    "leat.pipeline.base.bytes=4096",
    "leat.remote.upload.interval.ms=100",
    "remote.log.manager.task.interval.ms=100",
    "log.retention.check.interval.ms=500",
];

/// Settings with which new records stay after the last snapshot, and on the disk.
pub(super) const LAZY_SETTINGS: [&str; 2] =
    ["leat.pipeline.base.bytes=16777216", "remote.log.manager.task.interval.ms=3600000"];

/// 2013-01-01T22:50:00Z, ten minutes before midnight in Oslo.
const BASE_TIMESTAMP_MS: i64 = 1_357_080_600_000;

/// Each round writes one batch to every source. Snapshots are taken during the first rounds.
const SNAPSHOT_ROUNDS: i64 = 16;
const ARCHIVED_ROUNDS: i64 = 18;
const ROUND_ROWS: i64 = 5;
const KEYS: i64 = 7;

const SCHEMA_SOURCES: [&str; 3] = ["in_avro", "in_protobuf", "in_json"];

pub(super) fn start(directory: &Path, endpoints: &Endpoints, settings: &[&str]) -> Process {
    let url = format!("leat.remote.url={}", directory.join("store").display());
    super::start(&directory.join("data"), endpoints, &[&[url.as_str()], settings].concat())
}

/// Creates everything, and writes the rows that the snapshots cover. Needs [`EAGER_SETTINGS`].
pub(super) async fn fill(directory: &Path, endpoints: &Endpoints) {
    let admin = Admin::builder().bootstrap(&endpoints.bootstrap).build().await.expect("an admin");
    let history = NewTopic::new("history").partitions(1).config("remote.storage.enable", "true");
    admin.create_topic(history.config("local.retention.bytes", "1")).await.expect("a tiered topic");
    admin.close().await;
    endpoints.execute(include_str!("level4.sql")).await;
    for number in 0..SNAPSHOT_ROUNDS {
        endpoints.execute(&round(number)).await;
        // Waiting keeps the rounds in separate entries of the internal topics.
        endpoints.execute("SET 'wait' = '60 s'; SELECT * FROM totals; SELECT * FROM retained;").await;
    }
    endpoints.execute("SAVEPOINT latest 'graph';").await;
    wait_until_remote(directory);
}

/// Writes the entries after the snapshots, with a new version of a schema. Needs [`LAZY_SETTINGS`].
pub(super) async fn fill_after_snapshots(endpoints: &Endpoints) {
    let registry = Registry::at(endpoints.http.parse().expect("an address"));
    let latest = registry.get("/subjects/in_avro-value/versions/latest").expect("a version");
    let mut schema: Json = serde_json::from_str(latest["schema"].as_str().expect("a schema")).expect("JSON");
    let field = json!({ "name": "added", "type": ["null", "string"], "default": null });
    schema["fields"].as_array_mut().expect("fields").insert(0, field);
    registry.register("in_avro-value", "AVRO", &schema.to_string());
    registry.put("/config/in_avro-value", &json!({ "compatibility": "FULL" })).expect("a compatibility level");
    registry.register("deleted", "AVRO", r#""long""#);
    registry.delete("/subjects/deleted").expect("a soft delete");
    for number in SNAPSHOT_ROUNDS..ARCHIVED_ROUNDS {
        endpoints.execute(&round(number)).await;
    }
    let late_and_unreadable = format!(r#"('k1', '{{"v":1}}', {BASE_TIMESTAMP_MS}), ('k1', '?', {BASE_TIMESTAMP_MS})"#);
    endpoints.execute(&format!("INSERT INTO raw_payments (k, body, ROWTIME) VALUES {late_and_unreadable};")).await;
}

/// Rows for every source, pipelines from the savepoint and over the remote records, and watermarks
/// that close all windows.
pub(super) fn follow_up_sql() -> String {
    let pipelines = "CREATE TABLE resumed AS SELECT k, v, note FROM orders
  QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts DESC) = 1 EMIT CHANGES START FROM SAVEPOINT 'graph';
CREATE STREAM replayed AS SELECT * FROM raw_history;\n";
    let sources = ["orders", "payments", "prices"].into_iter().chain(SCHEMA_SOURCES);
    let advances = sources.map(|source| format!("ADVANCE {source} TO TIMESTAMP '2013-01-01 23:19:30';\n"));
    // One round leaves some keys as the archive has them.
    [pipelines.to_owned(), round(ARCHIVED_ROUNDS)].into_iter().chain(advances).collect()
}

/// One `INSERT` for each source. The rows are out of order, but not late.
fn round(number: i64) -> String {
    // One long key makes a snapshot due even in the stages that receive few entries.
    let key = |row: i64| format!("k{}{}", row % KEYS, "x".repeat(if row % KEYS == 5 { 1_000 } else { 0 }));
    let insert = |target: &str, column: &str, value: &dyn Fn(i64) -> String| {
        let time = |row: i64| BASE_TIMESTAMP_MS + 3_000 + row * 1_000 - row * row * 719 % 3_000;
        let rows = number * ROUND_ROWS..(number + 1) * ROUND_ROWS;
        let rows: Vec<_> = rows.map(|row| format!("('{}', {}, {})", key(row), value(row), time(row))).collect();
        format!("INSERT INTO {target} (k, {column}, ROWTIME) VALUES {};\n", rows.join(", "))
    };
    let body = |n: i64| format!("'{}'", json!({ "v": n % 93, "note": format!("n{}", n % 17) }));
    let upsert = |is_deleted: bool, n: i64| if is_deleted { "NULL".to_owned() } else { body(n) };
    let image = |row: i64| json!({ "k": key(row), "v": row % 4 * 25 });
    let change = |row: i64| match row % 3 {
        2 if row > 20 => format!("'{}'", json!({ "op": "d", "before": image(row - 20) })),
        _ => format!("'{}'", json!({ "op": "c", "after": image(row) })),
    };
    let verbatim = [
        insert("raw_shops", "body", &|row| upsert(row % KEYS == 0, row % KEYS)),
        insert("raw_prices", "body", &|row| upsert(row % 11 == 4, row * 29)),
        insert("raw_orders", "body", &|row| body(row * 37)),
        insert("raw_payments", "body", &|row| body(row * 53)),
        insert("raw_changes", "body", &change),
        insert("raw_history", "body", &body),
    ];
    let with_schemas = SCHEMA_SOURCES.map(|source| insert(source, "v", &|row| (row * 41 % 93).to_string()));
    verbatim.concat() + &with_schemas.concat()
}

/// The offset below which the records of the tiered topic are only in the store.
pub(super) fn local_start_offset(directory: &Path) -> i64 {
    let files = fs::read_dir(directory.join("data/history-0")).expect("a partition").flatten();
    files.filter_map(|file| file.file_name().to_str()?.strip_suffix(".log")?.parse().ok()).min().unwrap_or(0)
}

fn wait_until_remote(directory: &Path) {
    wait_until("all tiered records are remote", || local_start_offset(directory) == SNAPSHOT_ROUNDS * ROUND_ROWS);
}

pub(super) fn back_up(endpoints: &Endpoints) {
    run(&["backup", "--timeout", "120", "--bootstrap-server", &endpoints.bootstrap]);
}

/// Replaces the data directory by one that is restored from the store.
pub(super) fn restore(directory: &Path) {
    let [data, store] = ["data", "store"].map(|name| directory.join(name).display().to_string());
    fs::remove_dir_all(&data).expect("a data directory");
    run(&["backup", "verify", "--from", &store]);
    run(&["restore", "--from", &store, "--data-dir", &data]);
}

fn run(args: &[&str]) {
    let output = leat_command().args(args).output().expect("the leat binary");
    assert!(output.status.success(), "leat {args:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// The lines of [`contents::read`], and the schema registry.
pub(super) async fn read(endpoints: &Endpoints) -> Vec<String> {
    let mut lines = contents::read(endpoints).await;
    let registry = Registry::at(endpoints.http.parse().expect("an address"));
    let get = |path: &str| registry.get(path).expect("a response of the registry");
    for schema in get("/schemas?deleted=true").as_array().expect("schemas") {
        let fields = ["subject", "version", "id", "schemaType", "schema"].map(|field| schema[field].to_string());
        lines.push(format!("schema {}", fields.join(" ")));
    }
    lines.push(format!("subjects {}", get("/subjects")));
    lines.push(format!("compatibility {}", get("/config/in_avro-value")["compatibilityLevel"]));
    lines
}

/// The lines of [`contents::results`] without deleted keys: whether a key exists briefly depends on
/// timing.
pub(super) async fn results(endpoints: &Endpoints) -> Vec<String> {
    let is_deleted_key = |line: &String| line.ends_with(" null") && line.split(' ').nth(1) != Some("time");
    contents::results(endpoints).await.into_iter().filter(|line| !is_deleted_key(line)).collect()
}
