//! Records whose bytes differ from the text of their request.

use serde_json::json;

use super::Api;
use crate::harness::{Registry, skip_unless_leat};
use crate::http::start_with_http;

#[test]
fn encoding_is_bounded_and_the_rest_proxy_stores_compact_json() {
    if skip_unless_leat("encoding_is_bounded_and_the_rest_proxy_stores_compact_json") {
        return;
    }
    let (_broker, address, _directory) = start_with_http(&[]);
    let api = Api::at(address);
    api.post("/v1/topics", &json!({ "name": "t", "partition_count": 1 })).expect("a topic");
    let field = json!({ "name": "f", "type": "string", "default": "x".repeat(100_000) });
    let schema = json!({ "type": "record", "name": "R", "fields": [field] });
    let id = Registry::at(address).register("defaults", "AVRO", &schema.to_string());
    let line = json!({ "value": {}, "value_schema_id": id }).to_string() + "\n";
    assert_eq!(api.send("POST", "/v1/topics/t/records", &line.repeat(200)).0, 413);

    let proxy = api.with_header("Content-Type", "application/vnd.kafka.json.v2+json");
    let body = r#"{"records": [{"key": {"b": [1.10, null], "a": "\u00e9 \" \\"}}]}"#;
    assert_eq!(proxy.send("POST", "/topics/t", body).0, 200);
    let (_, records) = api.send("GET", "/v1/topics/t/records", "");
    assert_eq!(records.matches(r#""offset""#).count(), 1);
    assert!(records.contains(r#""key":{"b":[1.10,null],"a":"é \" \\"},"#), "{records}");

    let proxy = api.with_header("Content-Type", "application/vnd.kafka.avro.v2+json");
    let defaults = |count| json!({ "value_schema_id": id, "records": vec![json!({ "value": {} }); count] }).to_string();
    assert_eq!([1, 200].map(|count| proxy.send("POST", "/topics/t", &defaults(count)).0), [200, 413]);
    assert!(api.send("GET", "/v1/topics/t/records?decode=true", "").1.contains(&"x".repeat(100_000)));
}
