//! The bodies that produce records: sequences of JSON values, gzip, and those of webhooks.

use std::io::Write as _;

use flate2::write::GzEncoder;
use serde_json::{Value, json};

use super::Api;
use crate::harness::{Registry, skip_unless_leat};
use crate::http::start_with_http;

fn create(api: &Api, topic: &str, configs: &Value) -> String {
    api.post("/v1/topics", &json!({ "name": topic, "partition_count": 1, "configs": configs })).expect("a topic");
    format!("/v1/topics/{topic}/records")
}

fn lines(text: &str) -> Vec<Value> {
    let lines = text.lines().map(|line| line.parse::<Value>().expect("JSON"));
    lines.filter(|line| line.get("event").is_none()).collect()
}

fn stored(api: &Api, path: &str, field: &str) -> Value {
    lines(&api.send("GET", &format!("{path}?format=text"), "").1).iter().map(|line| line[field].clone()).collect()
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).expect("memory");
    encoder.finish().expect("memory")
}

#[test]
fn bodies_are_written_whole_or_not_at_all() {
    if skip_unless_leat("bodies_are_written_whole_or_not_at_all") {
        return;
    }
    let (_broker, address, _directory) = start_with_http(&[]);
    let api = Api::at(address);
    no_fragment_of_a_value_is_a_record(&api);
    times_and_headers_have_short_forms(&api);
    gzip_is_decompressed_within_the_limit(&api);
    a_webhook_fails_with_its_status(&api, &Registry::at(address));
}

fn no_fragment_of_a_value_is_a_record(api: &Api) {
    // The body, the keys that are written, and the line of each result, negated for a failure.
    let cases: [(&str, &[&str], &[i64]); 10] = [
        ("{\n 'key': 'a',\n 'value': [\n  {'key': 'x'}\n ]\n}\n\n{'key': 'b'}", &["a", "b"], &[1, 8]),
        ("{'key': 'a', 'value': [\n{'key': 'x'}\n]}", &["a"], &[1]),
        ("[\r\n {'key': 'a'},\r\n 7,\r\n {'key': 'b'}\r\n]", &["a", "b"], &[2, -3, 4]),
        ("{'key': 'a'}{'key': 'b'} {\n'key': '}'}", &["a", "b", "}"], &[1, 1, 1]),
        ("{\n 'value': [\n  {'key': 'x'}\n ],\n}\n{'key': 'b'}", &["b"], &[-1, 6]),
        ("{\n 'value': [\n  {'key': 'x'}\n", &[], &[-1]),
        ("{\n 'key': 'x'},\n 'value': [\n  {'key': 'x'}\n ]\n}", &[], &[-1]),
        ("[\n{'key': 'x'},\n{'key': 'x'}\n", &[], &[-1]),
        ("{'key':\n{'key': 'a'}\n{'key': 'x\n{'key': 'b'}", &["a", "b"], &[-1, 2, -3, 4]),
        ("  text\n  {'key': 'a'}\n  []", &["a"], &[-1, 2, -3]),
    ];
    for (index, (body, keys, expected)) in cases.into_iter().enumerate() {
        let path = create(api, &format!("t{index}"), &json!({}));
        let results = lines(&api.send("POST", &path, &body.replace('\'', "\"")).1);
        let signed = |it: &Value| it["line"].as_i64().expect("a line") * if it["offset"].is_i64() { 1 } else { -1 };
        assert_eq!(results.iter().map(signed).collect::<Vec<_>>(), expected, "{body}");
        assert_eq!(stored(api, &path, "key"), json!(keys), "{body}");
    }
    assert_eq!(api.send("POST", "/v1/topics/t0/records", &"{\"a\":\n".repeat(300_000)).0, 413);
}

fn times_and_headers_have_short_forms(api: &Api) {
    let path = create(api, "short", &json!({ "retention.ms": -1 }));
    let body = r#"{"timestamp": "2024-03-01T13:00:00.5+01:00", "headers": {"b": "1", "a": "2", "b": "3"}}
                  {"timestamp": "2024-03-01T13:00:00"}"#;
    assert!(api.send("POST", &path, body).1.contains("no time with an offset"));
    assert_eq!(stored(api, &path, "timestamp"), json!([1_709_294_400_500_i64]));
    let headers = [("b", "1"), ("a", "2"), ("b", "3")].map(|(key, value)| json!({ "key": key, "value": value }));
    assert_eq!(stored(api, &path, "headers"), json!([headers]));
}

fn gzip_is_decompressed_within_the_limit(api: &Api) {
    let path = create(api, "gzip", &json!({}));
    let post =
        |encoding, body: &[u8]| api.with_header("Content-Encoding", encoding).open_bytes("POST", &path, body).status;
    let members = [gzip(r#"{"key":"a"}"#), gzip(r#"{"key":"b"}"#)].concat();
    assert_eq!(["gzip", "identity", "br"].map(|encoding| post(encoding, &members)), [200, 400, 415]);
    assert_eq!(post("gzip", &members[..members.len() - 3]), 400);
    assert_eq!(post("gzip", &gzip(&" ".repeat(5 << 20))), 413);
    assert_eq!(stored(api, &path, "key"), json!(["a", "b"]));
}

fn a_webhook_fails_with_its_status(api: &Api, registry: &Registry) {
    let path = create(api, "hook", &json!({ "cleanup.policy": "compact", "max.message.bytes": 500 }));
    registry.register("count", "AVRO", r#""int""#);
    let sender = api.with_header("Content-Type", "application/json; charset=utf-8").with_header("X-Event", "paid");
    let post = |query: &str, body: &str| sender.send("POST", &format!("/v1/topics/hook/webhook?{query}"), body).0;
    let event = "{\n  \"order\": {\"id\": 18446744073709551617}, \"value\": 1.50\n}\n";
    assert_eq!(post("key_field=order.id&headers=X-Event,X-Absent", event), 200);
    assert_eq!(stored(api, &path, "value"), json!([event]));
    assert_eq!(stored(api, &path, "headers"), json!([[{ "key": "X-Event", "value": "paid" }]]));
    assert_eq!(post("key_header=X-Event&value_subject=count", "7"), 200);
    for (query, body) in [
        ("", event),
        ("key=a", ""),
        ("key=a", "{"),
        ("key_field=order", event),
        ("key_header=X-Absent", event),
        ("key=a&value_subject=count", event),
    ] {
        assert_eq!(post(query, body), 400, "{query} {body}");
    }
    assert_eq!(post("key=a", &"7".repeat(1000)), 413);
    assert_eq!(api.send("POST", "/v1/topics/missing/webhook", "hello").0, 404);
    assert_eq!(api.send("POST", "/v1/topics/hook/webhook?key=text", "hello").0, 200);
    assert_eq!(stored(api, &path, "key"), json!(["18446744073709551617", "paid", "text"]));
}
