//! `leat group`, and `leat consume --group`.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use leat_client::{ConfigOperation, ConfigResource, ShareConsumer};
use serde_json::Value;

use super::leat::{bootstrap, client, client_with_input, command, terminate, topic};
use crate::harness::unique;

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn topic_with_records(name: &str, partitions: u32, lines: usize) -> String {
    let topic = topic(name, partitions);
    let input: String = (0..lines).map(|i| format!("{i}\n")).collect();
    client_with_input(&["produce", &topic, "--partition", "0"], input.as_bytes()).ok();
    topic
}

#[test]
fn a_group_resumes_and_is_described_reset_and_deleted() {
    let (topic, group) = (topic_with_records("report", 2, 10), unique("report"));
    let consume = |args: &[&str]| client(&[&["consume", &topic, "--group", &group], args].concat()).ok();
    assert_eq!(consume(&["--count", "3"]), "0\n1\n2\n");
    assert_eq!(consume(&["--count", "5"]), "3\n4\n5\n6\n7\n");

    let listed = json_lines(&client(&["group", "list", "--json"]).ok());
    let entry = listed.iter().find(|entry| entry["group"] == *group).unwrap();
    assert_eq!((&entry["state"], &entry["protocol_type"]), (&"Empty".into(), &"consumer".into()));
    assert!(client(&["group", "list"]).ok().contains(&group));
    let describe =
        || -> Value { serde_json::from_str(&client(&["group", "describe", &group, "--json"]).ok()).unwrap() };
    let described = describe();
    assert_eq!((&described["state"], described["members"].as_array().unwrap().len()), (&"Empty".into(), 0));
    let partition = &described["partitions"][0];
    assert_eq!((&partition["committed"], &partition["latest"], &partition["lag"]), (&8.into(), &10.into(), &2.into()));
    let shown = client(&["group", "describe", &group]).ok();
    assert!(shown.contains("LAG") && shown.contains("coordinator") && shown.contains("0 members"), "{shown}");

    let reset = |args: &[&str]| client(&[&["group", "reset", &group], args].concat());
    let beyond = reset(&["--to", "1736931660000"]);
    assert!(beyond.err.contains("ends at offset 10") && beyond.err.contains("--to @1736931660000"), "{beyond:?}");
    let dry = reset(&["--to", "earliest"]);
    assert!(dry.err.contains("nothing was changed"), "{dry:?}");
    assert!(dry.ok().lines().nth(1).unwrap().split_whitespace().eq([&*topic, "0", "8", "0"]));
    assert_eq!(describe()["partitions"][0]["committed"], 8);
    let done = json_lines(&reset(&["--shift", "-3", "--execute", "--json"]).ok());
    assert_eq!((&done[0]["from"], &done[0]["to"], &done[0]["executed"]), (&8.into(), &5.into(), &true.into()));
    assert_eq!(consume(&["--count", "2"]), "5\n6\n");
    let output = reset(&["--topic", &topic, "--partition", "1", "--shift", "1", "--execute"]);
    assert!(output.code == 0 && output.err.contains("no committed offset to shift"), "{output:?}");
    reset(&["--to", "99", "--execute"]).ok();
    assert_eq!(describe()["partitions"][0]["committed"], 10, "moved to the end");
    let both = json_lines(&reset(&["--topic", &topic, "--to", "-4", "--execute", "--json"]).ok());
    assert_eq!((both.len(), &both[0]["to"], &both[1]["from"]), (2, &6.into(), &Value::Null));
    assert_eq!(consume(&["--until", "latest"]), "6\n7\n8\n9\n");
    assert_eq!(consume(&["--until", "latest"]), "");

    client(&["group", "delete", &group]).ok();
    assert!(client(&["group", "describe", &group]).failed(4).contains(&group));
    client(&["group", "delete", &group]).failed(4);
    client(&["group", "delete", &group, "--if-exists"]).ok();
    reset(&["--to", "earliest"]).failed(4);
    reset(&["--topic", &topic, "--partition", "0", "--to", "7", "--execute"]).ok();
    assert_eq!(consume(&["--until", "latest"]), "7\n8\n9\n");
}

#[test]
fn an_active_member_is_shown_blocks_reset_and_leaves_when_interrupted() {
    let (topic, group) = (topic_with_records("guarded", 1, 2), unique("guarded"));
    let mut child = command(&["consume", &topic, "--group", &group])
        .env("LEAT_BOOTSTRAP_SERVER", bootstrap())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    assert_eq!((lines.next().unwrap().unwrap(), lines.next().unwrap().unwrap()), ("0".to_owned(), "1".to_owned()));

    let described: Value = serde_json::from_str(&client(&["group", "describe", &group, "--json"]).ok()).unwrap();
    assert_eq!((&described["state"], &described["assignor"]), (&"Stable".into(), &"range".into()));
    let member = &described["members"][0];
    assert_eq!((&member["client_id"], &member["assignment"][0]["partition"]), (&"leat".into(), &0.into()));
    assert_eq!(described["partitions"][0]["member"], member["id"]);
    assert!(client(&["group", "describe", &group]).ok().contains("1 member "));
    let error = client(&["group", "reset", &group, "--to", "earliest", "--topic", &topic, "--execute"]).failed(1);
    assert!(error.contains("has 1 member: stop"), "{error}");
    assert!(client(&["group", "delete", &group]).failed(1).contains("NON_EMPTY_GROUP"));

    terminate(&child);
    assert_eq!(child.wait().unwrap().code(), Some(130));
    let described: Value = serde_json::from_str(&client(&["group", "describe", &group, "--json"]).ok()).unwrap();
    assert_eq!((&described["state"], &described["partitions"][0]["committed"]), (&"Empty".into(), &2.into()));
}

#[test]
fn a_group_stops_before_a_position_and_resumes_there() {
    let (topic, group) = (topic_with_records("until", 1, 2000), unique("until"));
    let consume = |until: &str| client(&["consume", &topic, "--group", &group, "--until", until]).ok();
    let expected = |numbers: std::ops::Range<i32>| numbers.map(|i| format!("{i}\n")).collect::<String>();
    assert_eq!(consume("1234"), expected(0..1234));
    assert_eq!(consume("-1"), expected(1234..1999));
    assert_eq!(consume("latest"), "1999\n");
}

#[test]
fn an_unsupported_start_position_for_a_group_is_rejected() {
    let name = topic("refused", 1);
    let error = client(&["consume", &name, "--group", "g", "--from", "5"]).failed(2);
    assert!(error.contains("--from can only be earliest or latest") && error.contains("leat group reset"), "{error}");
}

#[test]
fn a_share_group_is_listed_shown_reset_and_deleted() {
    let (topic, group) = (topic_with_records("shared", 1, 5), unique("shared"));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let worker = runtime.block_on(async {
        let admin = leat_client::Admin::builder().bootstrap(bootstrap()).build().await.unwrap();
        let earliest = [("share.auto.offset.reset".into(), ConfigOperation::Set("earliest".into()))];
        admin.incremental_alter_configs(&ConfigResource::group(&*group), &earliest, false).await.unwrap();
        let worker = ShareConsumer::builder().bootstrap(bootstrap()).group(&*group).build().await.unwrap();
        worker.subscribe(&[&topic]).unwrap();
        for _ in 0..3 {
            worker.recv().await.unwrap();
        }
        worker.commit().await.unwrap();
        worker
    });
    let listed = json_lines(&client(&["group", "list", "--json"]).ok());
    assert_eq!(listed.iter().find(|entry| entry["group"] == *group).unwrap()["type"], "share");
    let describe =
        || -> Value { serde_json::from_str(&client(&["group", "describe", &group, "--json"]).ok()).unwrap() };
    let described = describe();
    assert_eq!((&described["state"], &described["protocol_type"]), (&"Stable".into(), &"share".into()));
    assert_eq!(described["members"][0]["assignment"][0]["topic"], *topic);
    assert!(client(&["group", "describe", &group]).ok().contains("1 member "));
    let to_start = ["group", "reset", &group, "--to", "earliest", "--execute"];
    assert!(client(&to_start).failed(1).contains("has 1 member: stop"));
    runtime.block_on(worker.close());

    let partition = &describe()["partitions"][0];
    assert_eq!((&partition["latest"], &partition["lag"]), (&5.into(), &2.into()));
    // Apache Kafka may advance the offset some time after the acknowledgement.
    let committed = partition["committed"].as_i64().unwrap();
    assert!(committed == 3 || std::env::var_os("LEAT_TEST_BOOTSTRAP").is_some() && committed < 3, "{committed}");
    client(&to_start).ok();
    assert_eq!(describe()["partitions"][0]["committed"], 0);
    client(&["group", "delete", &group]).ok();
    client(&["group", "describe", &group]).failed(4);
}
