//! Runs the exercises in `examples/`: executes the commands in each README, and checks the
//! resulting records.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use leat_client::{ConsumerRecord, ProducerRecord};
use serde_json::{Value as Json, json};

use super::notices::notices_of;
use super::{Fixture, fold, read, text};
use crate::connectors::Receiver;
use crate::harness::skip_unless_leat;

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guides/examples")
}

fn read_file(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn lines(path: &Path) -> Vec<Json> {
    read_file(path).lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Executes one command from a README.
async fn run(fixture: &mut Fixture, directory: &Path, command: &str) {
    let words: Vec<&str> = command.split_whitespace().collect();
    match words[..] {
        ["leat", "sql", "--file", statements] => {
            let notices = notices_of(&mut fixture.sql, &read_file(&directory.join(statements))).await;
            assert!(notices.is_empty(), "{}: {notices:?}", directory.display());
        }
        ["leat", "sql", "-e", ..] => drop(fixture.execute(command.split('"').nth(1).expect("a statement")).await),
        ["leat", "produce", topic, data, "--input", "json", ref rest @ ..] => {
            let key = match rest {
                ["--key", field] => Some(field),
                _ => None,
            };
            for (line, row) in read_file(&directory.join(data)).lines().zip(lines(&directory.join(data))) {
                let mut record = ProducerRecord::to(topic).value(line.to_owned());
                if let Some(key) = key.and_then(|field| row[field].as_str()) {
                    record = record.key(key.to_owned());
                }
                fixture.producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
            }
        }
        ["leat", "consume", topic, "--count", count] => {
            let count: usize = count.parse().expect("a number");
            read(&fixture.broker.bootstrap(), topic, |records| records.len() >= count).await;
        }
        _ => panic!("unknown command '{command}'"),
    }
}

/// A topic's contents in the format of `expected.jsonl`: the newest record of each key for a table,
/// every record for a stream.
fn contents(topic: &str, records: &[ConsumerRecord], is_table: bool) -> Vec<String> {
    let line = |key: Json, value: Json| json!({ "topic": topic, "key": key, "value": value }).to_string();
    let mut contents: Vec<String> = if is_table {
        let newest = fold(records).into_iter();
        newest.map(|(key, value)| line(serde_json::from_str(&key).unwrap_or(Json::String(key)), value)).collect()
    } else {
        let value = |record: &ConsumerRecord| serde_json::from_str(&text(record.value.as_ref())).expect("JSON");
        let key = |record: &ConsumerRecord| record.key.as_ref().map_or(Json::Null, |key| json!(text(Some(key))));
        records.iter().map(|record| line(key(record), value(record))).collect()
    };
    contents.sort();
    contents
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_example_matches_independently_computed_results() {
    if skip_unless_leat("every_example_matches_independently_computed_results") {
        return;
    }
    let index = read_file(&directory().join("README.md"));
    let listed = index.lines().filter_map(|line| line.strip_prefix("| [")?.split(']').next());
    let entries = fs::read_dir(directory()).expect("a directory").map(|entry| entry.expect("an entry"));
    let directories =
        entries.filter(|entry| entry.path().is_dir()).map(|entry| entry.file_name().into_string().expect("text"));
    let directories: BTreeSet<String> = directories.collect();
    assert_eq!(listed.map(str::to_owned).collect::<BTreeSet<_>>(), directories, "README.md lists every example");
    let receiver = Receiver::start();
    // One broker runs all the examples, so their names must not collide.
    let mut fixture = Fixture::with(&[("leat.connector.allowed.hosts", &receiver.address())]).await;
    // `guide.rs` runs the others.
    for name in directories.iter().filter(|name| directory().join(name).join("expected.jsonl").exists()) {
        run_exercise(&mut fixture, &directory().join(name)).await;
    }
    post_card_alerts(&mut fixture, &receiver).await;
    fixture.stop();
}

async fn post_card_alerts(fixture: &mut Fixture, receiver: &Receiver) {
    let [readme, statements] =
        ["README.md", "webhook.sql"].map(|name| read_file(&directory().join("card-testing").join(name)));
    fixture.execute(&statements.replace("127.0.0.1:8099", &receiver.address())).await;
    let shown: Vec<&str> = readme.lines().filter(|line| line.starts_with('{')).collect();
    let posted: Vec<String> = receiver.wait_for(1).into_iter().map(|request| request.body).collect();
    assert_eq!(posted, shown);
}

async fn run_exercise(fixture: &mut Fixture, directory: &Path) {
    let readme = read_file(&directory.join("README.md"));
    let commands = readme.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next()).expect("commands");
    for command in commands.lines() {
        run(fixture, directory, command).await;
    }
    let mut expected: BTreeMap<String, Vec<Json>> = BTreeMap::new();
    for line in lines(&directory.join("expected.jsonl")) {
        expected.entry(line["topic"].as_str().expect("a topic").to_owned()).or_default().push(line);
    }
    let tables = fixture.rows("SHOW TABLES;").await;
    for (topic, lines) in expected {
        let is_table = tables.iter().any(|table| table[1] == topic);
        let mut lines: Vec<String> = lines.iter().map(Json::to_string).collect();
        lines.sort();
        let bootstrap = fixture.broker.bootstrap();
        let records = read(&bootstrap, &topic, |records| contents(&topic, records, is_table) == lines).await;
        // Final windows are emitted once, so there must be no extra records.
        let are_final = records.iter().all(|record| record.headers.iter().any(|header| &*header.key == "leat.final"));
        assert!(!are_final || records.len() == lines.len(), "{topic}: {records:?}");
    }
}
