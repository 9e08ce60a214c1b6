//! Data that a broker stores only from feature level 4 on: operator graphs, schemas, a tiered topic
//! and a restore point.

use std::fs;
use std::path::Path;

use leat_client::{Admin, NewTopic};
use leat_tests::wait::wait_until;
use serde_json::{Value as Json, json};

use super::archive::Transcript;
use super::contents::{self, Endpoints};
use super::rounds::{self, ARCHIVED_ROUNDS, BASE_TIMESTAMP_MS, ROUND_ROWS, SNAPSHOT_ROUNDS, insert};
use super::workload::Workload;
use crate::harness::Registry;

const SCHEMA_SOURCES: [&str; 3] = ["in_avro", "in_protobuf", "in_json"];

const REMOTE_RECORDS: i64 = SNAPSHOT_ROUNDS * ROUND_ROWS;

#[derive(Default)]
pub(super) struct Level4;

impl Workload for Level4 {
    const NAME: &str = "level4";
    const PLANS_FILE: &str = "plans.txt";

    async fn fill(&self, directory: &Path, endpoints: &Endpoints) {
        let admin = Admin::builder().bootstrap(&endpoints.bootstrap).build().await.expect("an admin");
        let history = NewTopic::new("history").partitions(1).config("remote.storage.enable", "true");
        admin.create_topic(history.config("local.retention.bytes", "1")).await.expect("a tiered topic");
        admin.close().await;
        endpoints.execute(concat!(include_str!("sources.sql"), include_str!("level4.sql"))).await;
        for number in 0..SNAPSHOT_ROUNDS {
            endpoints.execute(&round(number)).await;
            // Waiting keeps the rounds in separate entries of the internal topics.
            endpoints.execute("SET 'wait' = '60 s'; SELECT * FROM totals; SELECT * FROM retained;").await;
        }
        endpoints.execute("SAVEPOINT latest 'graph';").await;
        wait_until("all tiered records are remote", || local_start_offset(directory) == REMOTE_RECORDS);
    }

    /// Also adds a version of a schema.
    async fn fill_after_snapshots(&self, endpoints: &Endpoints) {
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
        let late_and_unreadable =
            format!(r#"('k1', '{{"v":1}}', {BASE_TIMESTAMP_MS}), ('k1', '?', {BASE_TIMESTAMP_MS})"#);
        endpoints.execute(&format!("INSERT INTO raw_payments (k, body, ROWTIME) VALUES {late_and_unreadable};")).await;
    }

    /// Pipelines from the savepoint and over the remote records.
    fn follow_up_sql() -> String {
        let pipelines = "CREATE TABLE resumed AS SELECT k, v, note FROM orders
  QUALIFY ROW_NUMBER() OVER (PARTITION BY k ORDER BY ts DESC) = 1 EMIT CHANGES START FROM SAVEPOINT 'graph';
CREATE STREAM replayed AS SELECT * FROM raw_history;\n";
        // One round leaves some keys as the archive has them.
        [pipelines, &round(ARCHIVED_ROUNDS), &rounds::advance(&SCHEMA_SOURCES)].concat()
    }

    /// The lines of [`contents::read`], and the schema registry.
    async fn read(&self, endpoints: &Endpoints) -> Vec<String> {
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

    fn assert_mid_state(directory: &Path, _: &Transcript) {
        assert_eq!(local_start_offset(directory), REMOTE_RECORDS, "the records that are only in the store");
    }

    fn wait_for_uploads(directory: &Path) {
        wait_until("this build has uploaded a chunk", || local_start_offset(directory) > REMOTE_RECORDS);
    }
}

fn round(number: i64) -> String {
    let with_schemas = SCHEMA_SOURCES.map(|source| insert(number, source, "v", &|row| (row * 41 % 93).to_string()));
    rounds::round(number) + &insert(number, "raw_history", "body", &rounds::body) + &with_schemas.concat()
}

/// The offset below which the records of the tiered topic are only in the store.
fn local_start_offset(directory: &Path) -> i64 {
    let files = fs::read_dir(directory.join("data/history-0")).expect("a partition").flatten();
    files.filter_map(|file| file.file_name().to_str()?.strip_suffix(".log")?.parse().ok()).min().unwrap_or(0)
}
