//! Producing and consuming over HTTP: on one broker, on three of which one is killed, and with ACLs.

use std::collections::BTreeSet;

use leat_client::{Admin, NewTopic, Producer, ProducerRecord};
use serde_json::{Value, json};

use super::Api;
use crate::harness::{Cluster, Registry, skip_unless_leat, wait_until};
use crate::http::start_with_http;

fn parse_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("{line}"))).collect()
}

fn column(lines: &[Value], name: &str) -> Value {
    lines.iter().map(|line| line[name].clone()).collect()
}

fn create(api: &Api, topic: &str, partition_count: i32, configs: &Value) {
    let body = json!({ "name": topic, "partition_count": partition_count, "configs": configs });
    api.post("/v1/topics", &body).expect("a topic");
}

fn produce(api: &Api, topic: &str, body: &str) -> Vec<Value> {
    let (status, text) = api.send("POST", &format!("/v1/topics/{topic}/records"), body);
    assert_eq!(status, 200, "{text}");
    parse_lines(&text)
}

/// Lines whose keys and values are these numbers.
fn numbered(numbers: std::ops::Range<u64>) -> String {
    numbers.map(|number| format!("{{\"key\":{number},\"value\":{number}}}\n")).collect()
}

struct Consumed {
    text: String,
    records: Vec<Value>,
    events: Vec<Value>,
    cursor: String,
}

/// Reads a complete response.
fn consume(api: &Api, topic: &str, query: &str) -> Consumed {
    let (status, text) = api.send("GET", &format!("/v1/topics/{topic}/records?{query}"), "");
    assert_eq!(status, 200, "{text}");
    let (events, records): (Vec<_>, _) = parse_lines(&text).into_iter().partition(|line| line["event"].is_string());
    let last = events.last().expect("an event");
    assert_eq!(last["event"], "end", "{last}");
    let cursor = last["cursor"].as_str().expect("a cursor").to_owned();
    Consumed { text, records, events, cursor }
}

/// The lines of a response, as they arrive.
fn follow(api: &Api, topic: &str, query: &str) -> impl Iterator<Item = Value> + use<> {
    let response = api.open("GET", &format!("/v1/topics/{topic}/records?{query}"), "");
    assert_eq!(response.status, 200);
    // A chunk can end within a line.
    let mut pending = String::new();
    response.flat_map(move |chunk| {
        pending += &chunk;
        let end = pending.rfind('\n').map_or(0, |index| index + 1);
        parse_lines(pending.drain(..end).as_str())
    })
}

#[test]
fn records_are_produced_and_consumed() {
    if skip_unless_leat("records_are_produced_and_consumed") {
        return;
    }
    let (broker, http, _directory) = start_with_http(&[]);
    let (api, registry) = (&Api::at(http), &Registry::at(http));
    consumed_lines_are_produced_again_unchanged(api, registry);
    a_bad_line_stops_no_other(api);
    positions_cursors_and_commits_agree(api);
    deleted_offsets_and_topics_are_reported(api);
    a_sample_accounts_for_every_offset(api);
    reading_ends_behind_transaction_markers(api, &broker.bootstrap().to_string());
    the_last_records_are_counted_without_markers(api);
    the_rest_proxy_has_confluents_responses(api);

    let lines = follow(api, "times", "from=latest&follow=true");
    drop(broker);
    assert_eq!(lines.last().expect("an event")["error_code"], 503, "a stopping broker ends its streams");
}

fn consumed_lines_are_produced_again_unchanged(api: &Api, registry: &Registry) {
    let avro = r#"{"type":"record","name":"A","fields":[{"name":"n","type":"long"}]}"#;
    let avro = registry.register("forms-value", "AVRO", avro);
    registry.register(
        "proto",
        "PROTOBUF",
        "syntax = \"proto3\"; message A { int32 a = 1; } message B { int32 b = 1; }",
    );
    registry.register("object", "JSON", r#"{"type":"object"}"#);
    let lines = [
        r#"{"key":"k","value":{"n": 9007199254740993, "x":1.10},"timestamp":5}"#,
        r#"{"value":"{\n}","headers":[{"key":"h","value":"[]"},{"key":"h"},{"key":"\"","value_base64":"/w=="}]}"#,
        r#"{"key":"","value_base64":"/wA="}"#,
        r#"{"key":7}"#,
        r#"{"value":{"n":9007199254740993},"value_subject":"forms-value"}"#,
        r#"{"value":{"b":2},"value_subject":"proto","value_version":1,"value_message":"B"}"#,
        r#"{"value":{"n":123456789012345678901234567890},"value_subject":"object"}"#,
        r#"{"value":{"n":1},"value_subject":"forms-value","headers":[{"key":"__value_schema_id","value":""}]}"#,
        r#"{"value_base64":"AAAAJw8="}"#,
    ];
    create(api, "forms", 1, &json!({ "retention.ms": "-1" }));
    assert_eq!(column(&produce(api, "forms", &lines.join("\n")), "offset"), json!([0, 1, 2, 3, 4, 5, 6, 7, 8]));
    let decoded = consume(api, "forms", "decode=true");
    assert!(decoded.text.contains(r#""key":"k","value":{"n": 9007199254740993, "x":1.10}"#), "{}", decoded.text);
    assert!(decoded.text.contains("123456789012345678901234567890"));
    let records = &decoded.records;
    assert_eq!((&records[3]["key"], &records[3]["value"]), (&json!("7"), &Value::Null));
    assert_eq!(records[4]["value"], json!({ "n": 9_007_199_254_740_993_u64 }));
    assert_eq!((&records[5]["value"], &records[5]["value_message"]), (&json!({ "b": 2 }), &json!("B")));
    assert_eq!((&records[7]["value"], &records[7]["value_schema_id"]), (&json!({ "n": 1 }), &json!(avro)));
    assert_eq!(records[8]["value_error"], "schema 9999 is not registered");

    let original = consume(api, "forms", "format=base64").records;
    for (copy, query) in [("copy-1", "decode=true"), ("copy-2", "format=text"), ("copy-3", "format=base64")] {
        create(api, copy, 1, &json!({ "retention.ms": "-1" }));
        produce(api, copy, &consume(api, "forms", query).text);
        let mut copied = consume(api, copy, "format=base64").records;
        copied.iter_mut().for_each(|record| record["topic"] = json!("forms"));
        assert_eq!(copied, original, "{query}");
    }
}

fn a_bad_line_stops_no_other(api: &Api) {
    create(api, "strict", 1, &json!({ "cleanup.policy": "compact", "max.message.bytes": "2000" }));
    let large = json!({ "key": "b", "value": "x".repeat(3000) }).to_string();
    let lines = [
        "\u{feff}{\"key\":\"a\",\"value\":1}",
        "text",
        r#"{"value":"a compacted topic needs a key"}"#,
        r#"{"key":"b","value":null}"#,
        &large,
        r#"{"key":"c","value":1,"partition":1}"#,
        r#"{"event":"start","user":1}"#,
        r#"{"key":"c","value":{"n":"x"},"value_subject":"forms-value"}"#,
        r#"{"key":"c","value":2}"#,
        // An accidental tombstone, and the signs of an incomplete copy.
        r#"{"key":"c"}"#,
        r#"{"event":"lost","partition":0,"from":2,"until":8}"#,
        r#"{"event":"error","error_code":403,"message":"denied","cursor":"a"}"#,
    ];
    let results = produce(api, "strict", &lines.join("\r\n"));
    assert_eq!(column(&results, "error_code"), json!([null, 400, 400, null, 413, 404, 400, 400, null, 400, 400, 400]));
    assert_eq!(column(&results, "offset"), json!([0, null, null, 1, null, null, null, null, 2, null, null, null]));
    assert!(results.iter().all(|result| result["offset"].is_i64() || result["outcome"] == "not_written"));
    assert_eq!(api.send("POST", "/v1/topics/strict/records", &numbered(0..10_001)).0, 413);
    assert_eq!(api.post("/v1/topics/missing/records", &json!({ "value": 1 })), Err(404));
    assert_eq!(api.get("/v1/topics/missing/records"), Err(404));
}

fn the_last_records_are_counted_without_markers(api: &Api) {
    let script = "CREATE STREAM inserted (n INT) WITH (kafka_topic='inserted', value_format='JSON', partitions=2);";
    let (status, text) =
        api.send("POST", "/v1/sql", &(script.to_owned() + &"INSERT INTO inserted VALUES (1), (2);".repeat(3)));
    assert_eq!(status, 200, "{text}");
    for (count, offsets) in [(1, json!([4])), (2, json!([2, 4])), (9, json!([0, 2, 4]))] {
        let records = consume(api, "inserted", &format!("partitions=0&from=-{count}")).records;
        assert_eq!(column(&records, "offset"), offsets);
    }
}

fn positions_cursors_and_commits_agree(api: &Api) {
    create(api, "times", 2, &json!({ "retention.ms": "-1" }));
    let line = |n: i64| json!({ "partition": n % 2, "timestamp": n * 1000, "value": n }).to_string() + "\n";
    produce(api, "times", &(0..10).map(line).collect::<String>());
    let digits = |consumed: &Consumed| {
        let mut values: Vec<_> = consumed.records.iter().filter_map(|record| record["value"].as_str()).collect();
        values.sort_unstable();
        values.concat()
    };
    for (query, expected) in [
        ("from=latest", ""),
        ("from=3", "6789"),
        ("from=-1", "89"),
        ("from=-1h", ""),
        ("from=@3000&until=1970-01-01T00:00:06Z", "345"),
        ("from=1970-01-01&partitions=1&limit=2", "13"),
        ("from=0:1,1:4&until=0:3&follow=false", "249"),
    ] {
        assert_eq!(digits(&consume(api, "times", query)), expected, "{query}");
    }
    for query in ["from=soon", "from=6", "from=0:6", "cursor=AQ", "sample=0", "partitions=0,1&from=0:1"] {
        assert_eq!(api.get(&format!("/v1/topics/times/records?{query}")), Err(400), "{query}");
    }

    let first = consume(api, "times", "limit=7");
    let rest = digits(&consume(api, "times", &format!("cursor={}", first.cursor)));
    assert!(rest.len() == 3 && !digits(&first).contains(|digit| rest.contains(digit)), "{rest}");
    assert_eq!(api.post("/v1/groups/g/commit", &json!({ "cursor": first.cursor })), Ok(Value::Null));
    assert_eq!(digits(&consume(api, "times", "group=g")), rest);
    let browser = api.with_header("Accept", "text/event-stream").with_header("Last-Event-ID", &first.cursor);
    let (_, events) = browser.send("GET", "/v1/topics/times/records?from=earliest", "");
    assert_eq!(events.matches("\"offset\"").count(), 3, "{events}");
    assert!(events.contains("\n\ndata: [{") && events.contains("}]\nid: ") && events.contains("event: end\n"));
    let offsets = |partition| json!({ "offsets": [{ "topic": "times", "partition": partition, "offset": 4 }] });
    assert_eq!(api.post("/v1/groups/h/commit", &offsets(2)), Err(404));
    assert_eq!(api.post("/v1/groups/h/commit", &offsets(0)), Ok(Value::Null));
    assert_eq!(digits(&consume(api, "times", "group=h&from=latest")), "8");
}

fn deleted_offsets_and_topics_are_reported(api: &Api) {
    create(api, "brief", 1, &json!({}));
    produce(api, "brief", &numbered(0..10));
    let cursor = consume(api, "brief", "limit=2").cursor;
    let before = json!({ "partitions": [{ "partition": 0, "before_offset": 8 }] });
    api.post("/v1/topics/brief/delete-records", &before).expect("a deletion");
    let resumed = consume(api, "brief", &format!("cursor={cursor}"));
    assert!(resumed.events.contains(&json!({ "event": "lost", "partition": 0, "from": 2, "until": 8 })));
    assert_eq!(column(&resumed.records, "offset"), json!([8, 9]));

    let mut lines = follow(api, "brief", "from=latest&follow=true");
    api.post("/v1/topics/brief/partitions", &json!({ "partition_count": 4 })).expect("partitions");
    produce(api, "brief", r#"{"partition":3,"value":"new"}"#);
    assert_eq!(lines.find(|line| line["event"].is_null()).expect("a record")["value"], "new");
    api.delete("/v1/topics/brief").expect("a deletion");
    create(api, "brief", 1, &json!({}));
    assert_eq!(column(&produce(api, "brief", &numbered(0..20)), "offset"), json!(Vec::from_iter(0..20)));
    let rest: Vec<_> = lines.collect();
    assert!(rest.iter().all(|line| line["event"].is_string()), "{rest:?}");
    assert_eq!(rest.last().expect("an error")["error_code"], 404);
    assert_eq!(api.get(&format!("/v1/topics/brief/records?cursor={cursor}")), Err(409));
}

fn a_sample_accounts_for_every_offset(api: &Api) {
    create(api, "busy", 2, &json!({}));
    produce(api, "busy", &"{\"partition\":0}\n".repeat(1000));
    produce(api, "busy", r#"{"partition":1}"#);
    let sample = consume(api, "busy", "from=earliest&sample=20&limit=5");
    assert!(sample.events.contains(&json!({ "event": "skipped", "count": 996 })), "{}", sample.text);
    let offsets: BTreeSet<_> = sample.records.iter().filter_map(|record| record["offset"].as_i64()).collect();
    assert_eq!(offsets, BTreeSet::from([0, 996, 997, 998, 999]));
}

fn reading_ends_behind_transaction_markers(api: &Api, bootstrap: &str) {
    create(api, "ledger", 1, &json!({}));
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let producer = Producer::builder().bootstrap(bootstrap).transactional("t").build().await.expect("a producer");
        for value in ["committed", "aborted"] {
            producer.begin_transaction().expect("a transaction");
            let delivery = producer.send(ProducerRecord::to("ledger").value(value)).await.expect("a send");
            delivery.await.expect("a delivery");
            match value {
                "committed" => producer.commit_transaction().await.expect("a commit"),
                _ => producer.abort_transaction().await.expect("an abort"),
            }
        }
        producer.close().await;
    });
    wait_until("both markers are written", || consume(api, "ledger", "").events[0]["partitions"][0]["latest"] == 4);
    assert_eq!(column(&consume(api, "ledger", "").records, "value"), json!(["committed"]));
    let all = consume(api, "ledger", "isolation=read_uncommitted");
    assert_eq!(column(&all.records, "value"), json!(["committed", "aborted"]));
}

fn the_rest_proxy_has_confluents_responses(api: &Api) {
    create(api, "proxy", 1, &json!({}));
    let post = |format: &str, path: &str, body: Value| {
        api.with_header("Content-Type", &format!("application/vnd.kafka.{format}.v2+json")).post(path, &body)
    };
    let with_value = |value: Value| json!({ "records": [{ "value": value }] });
    let offsets = json!([{ "partition": 0, "offset": 0, "error_code": null, "error": null }]);
    assert_eq!(
        post("json", "/topics/proxy", with_value(json!("a"))),
        Ok(json!({ "offsets": offsets, "key_schema_id": null, "value_schema_id": null }))
    );
    post("binary", "/topics/proxy/partitions/0", with_value(json!("Yg=="))).expect("a record");
    let schema = r#"{"type":"record","name":"R","fields":[{"name":"b","type":["null","bytes"]}]}"#;
    let records = json!([{ "value": { "b": { "bytes": "abc\u{ff}" } } }]);
    let response = post("avro", "/topics/proxy", json!({ "value_schema": schema, "records": records }));
    let id = &response.expect("a record")["value_schema_id"];
    let values = column(&consume(api, "proxy", "decode=true").records, "value");
    assert_eq!(values, json!(["\"a\"", "b", { "b": "YWJj/w==" }]));

    for (format, path, body, code) in [
        ("json", "/topics/missing", with_value(json!(1)), 40401),
        ("json", "/topics/proxy/partitions/1", with_value(json!(1)), 40402),
        ("xml", "/topics/proxy", with_value(json!(1)), 415),
        ("binary", "/topics/proxy", with_value(json!("?")), 422),
        ("avro", "/topics/proxy", json!({ "records": [{ "key": 1 }] }), 42201),
        ("avro", "/topics/proxy", with_value(json!(1)), 42202),
        ("avro", "/topics/proxy", json!({ "value_schema_id": id, "records": [{ "value": 1 }] }), 42203),
        ("avro", "/topics/proxy", json!({ "value_schema": "{", "records": records }), 42205),
        ("protobuf", "/topics/proxy", json!({ "value_schema_id": id, "records": records }), 42205),
    ] {
        assert_eq!(post(format, path, body), Err(code));
    }
}

#[test]
fn any_broker_serves_any_partition_and_resumes_a_cursor_after_a_kill() {
    if skip_unless_leat("any_broker_serves_any_partition_and_resumes_a_cursor_after_a_kill") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let [first, second, third] = [1, 2, 3].map(|node| Api::at(cluster.http_address(node)));
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let admin = Admin::builder().bootstrap(cluster.bootstrap()).build().await.expect("an administrator");
        let shared = NewTopic::new("shared").partitions(6).replication_factor(3);
        for topic in [NewTopic::new("single").replicas(&[1]), shared] {
            admin.create_topic(topic).await.expect("a topic");
        }
    });
    assert_eq!(produce(&second, "single", &numbered(0..1))[0]["offset"], 0);
    assert_eq!(consume(&third, "single", "").records.len(), 1);

    let is_written = |results: Vec<Value>| results.iter().all(|result| result["offset"].is_i64());
    assert!(is_written(produce(&second, "shared", &numbered(0..1000))));
    let before = consume(&first, "shared", "limit=300");
    let uninterrupted = follow(&third, "shared", "follow=true&limit=2000");
    let mut stalled = follow(&third, "single", "follow=true");
    cluster.kill(1);
    assert!(is_written(produce(&second, "shared", &numbered(1000..2000))));
    let after = consume(&second, "shared", &format!("cursor={}", before.cursor));
    for lines in [[before.records, after.records].concat(), uninterrupted.collect()] {
        let mut values: Vec<u64> = lines.iter().filter_map(|line| line["value"].as_str()?.parse().ok()).collect();
        values.sort_unstable();
        assert_eq!(values, Vec::from_iter(0..2000));
    }
    let event = stalled.by_ref().take(20).find(|line| line["event"] == "stalled");
    assert_eq!(event.expect("an event")["partitions"], json!([0]));
}

#[test]
fn records_need_the_permissions_of_their_topic_group_and_schema() {
    if skip_unless_leat("records_need_the_permissions_of_their_topic_group_and_schema") {
        return;
    }
    let (_broker, http, _directory) = start_with_http(&[
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
        ("leat.bootstrap.user", "admin:admin"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin"),
    ]);
    let [admin, ann] = ["admin", "ann"].map(|user| Api::at(http).with_user(user, user));
    admin.call("PUT", "/v1/users/ann", &json!({ "password": "ann" })).expect("a user");
    let change_acl = |path: &str, operation: &str, resource_type: &str| {
        let acl = json!({
            "principal": "User:ann", "resource_type": resource_type, "resource_name": "orders",
            "operation": operation, "permission": "allow",
        });
        admin.post(path, &json!({ "acls": [acl] })).expect("a change");
    };
    create(&admin, "orders", 1, &json!({}));
    Registry::at(http).with_user("admin", "admin").register("secrets-value", "AVRO", r#""string""#);
    let secret = r#"{"value":"a","value_subject":"secrets-value"}"#;
    produce(&admin, "orders", secret);

    assert_eq!(Api::at(http).get("/v1/topics/orders/records"), Err(401));
    for path in ["/v1/topics/orders/records", "/v1/topics/missing/records"] {
        assert_eq!((ann.get(path), ann.post(path, &json!({}))), (Err(403), Err(403)));
    }
    change_acl("/v1/acls", "write", "topic");
    assert_eq!(column(&produce(&ann, "orders", &format!("{secret}\n{{}}")), "error_code"), json!([403, null]));
    assert_eq!(ann.get("/v1/topics/orders/records"), Err(403));
    change_acl("/v1/acls", "read", "topic");
    let consumed = consume(&ann, "orders", "decode=true");
    assert!(consumed.records[0]["value_error"].as_str().is_some_and(|error| error.contains("not authorized")));
    let commit = json!({ "cursor": consumed.cursor });
    assert_eq!(ann.post("/v1/groups/orders/commit", &commit), Err(403));
    assert_eq!(ann.get("/v1/topics/orders/records?group=orders"), Err(403));
    change_acl("/v1/acls", "read", "group");
    assert_eq!(ann.post("/v1/groups/orders/commit", &commit), Ok(Value::Null));

    let lines = follow(&ann, "orders", "follow=true");
    change_acl("/v1/acls/delete", "read", "topic");
    assert_eq!(lines.take(20).last().expect("an error")["error_code"], 403);
}

#[test]
fn a_small_record_with_huge_json_is_returned_undecoded() {
    if skip_unless_leat("a_small_record_with_huge_json_is_returned_undecoded") {
        return;
    }
    let (_broker, http, _directory) = start_with_http(&[]);
    let (api, name) = (Api::at(http), "n".repeat(1000));
    let schema = json!({ "type": "array", "items": { "type": "enum", "name": "E", "symbols": [name] } });
    assert_eq!(Registry::at(http).register("huge-value", "AVRO", &schema.to_string()), 1);
    create(&api, "huge", 1, &json!({}));
    // Each block has 50 items of one byte.
    let value = format!("\0\0\0\0\u{1}{}\0", format!("d{}", "\0".repeat(50)).repeat(200));
    produce(&api, "huge", &json!({ "value": value }).to_string());
    let record = consume(&api, "huge", "decode=true").records.remove(0);
    assert!(record["value_error"].as_str().is_some_and(|error| error.contains("the JSON is longer than")));
    assert_eq!(record["value"], value);
}

#[test]
fn an_ambiguous_protobuf_message_is_decoded_with_a_warning() {
    if skip_unless_leat("an_ambiguous_protobuf_message_is_decoded_with_a_warning") {
        return;
    }
    let (_broker, http, _directory) = start_with_http(&[]);
    let schema = r#"syntax = "proto3";
        message B { map<string, int32> m = 1; message X { int32 x = 1; } message Y { int32 y = 1; } }"#;
    let (api, id) = (Api::at(http), Registry::at(http).register("p-value", "PROTOBUF", schema));
    create(&api, "p", 1, &json!({}));
    let line = json!({ "key": {}, "key_schema_id": id, "value": {}, "value_schema_id": id, "value_message": "B.Y" });
    produce(&api, "p", &line.to_string());
    let record = consume(&api, "p", "decode=true").records.remove(0);
    assert!(record["value_warning"].as_str().is_some_and(|it| it.contains("'B.Y' is nested beside a map")), "{record}");
    assert_eq!(record.get("key_warning"), None);
    assert_eq!(produce(&api, "p", &record.to_string())[0]["offset"], 1);
}
