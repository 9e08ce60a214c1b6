//! The import of files. It needs a broker that is a process of the `leat` binary.

use serde_json::{Value, json};

use super::Api;
use super::security::{SECURED, acl};
use crate::harness::{Cluster, skip_unless_leat};
use crate::http::start_with_http;

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// The events, or the error.
fn import(api: &Api, query: &str, file: &str) -> Vec<Value> {
    lines(&api.send("POST", &format!("/v1/topics/files/import?{query}"), file).1)
}

fn records(api: &Api) -> Vec<Value> {
    let all = lines(&api.send("GET", "/v1/topics/files/records?decode=true", "").1);
    all.into_iter().filter(|line| line["event"].is_null()).collect()
}

#[test]
fn a_file_is_checked_before_its_rows_are_written() {
    if skip_unless_leat("a_file_is_checked_before_its_rows_are_written") {
        return;
    }
    let cluster = Cluster::standalone().start();
    let api = Api::at(cluster.http_address(1));
    api.post("/v1/topics", &json!({ "name": "files", "partition_count": 1 })).expect("a topic");
    let file = "id;day\n007;1/13/99\nshort\n12;1/11/99\n";
    for (query, file) in [("", file), ("delimiter=ab", file), ("", ""), ("", "PK\x03\x04 .rels"), ("", "PAR1\x15 PAR1")]
    {
        assert_eq!(import(&api, query, file)[0]["error_code"], 400, "{query} {file}");
    }
    assert_eq!(import(&api, "progress=true", file).last().expect("an event")["event"], "error");
    let summary = &import(&api, "skip_bad_rows=true&dry_run=true", file)[0];
    assert_eq!(summary["columns"], json!([{ "name": "id", "type": "VARCHAR" }, { "name": "day", "type": "DATE" }]));
    assert_eq!(summary["preview"][1]["value"], r#"{"id":"12","day":"1999-01-11"}"#);
    let summary = &import(&api, "dry_run=true&timestamp=day&type=n%3Dvarchar", "n,day\n1,1999-01-13\n")[0];
    assert_eq!(summary["columns"][0]["type"], "VARCHAR");
    assert!(summary["notes"].to_string().contains("retention.ms"), "{summary}");
    assert!(records(&api).is_empty());

    let failures = json!([{ "line": 3, "message": "1 cell instead of 2" }]);
    let end = json!({ "event": "end", "written": 2, "failed": 1, "line": 4, "failures": failures });
    assert_eq!(import(&api, "skip_bad_rows=true&key=id", file)[1], end);
    assert_eq!(records(&api)[0]["key"], "007");

    let day = json!({ "name": "day", "type": { "type": "int", "logicalType": "date" } });
    let schema = json!({ "type": "record", "name": "Row", "fields": [{ "name": "id", "type": "string" }, day] });
    api.post("/subjects/rows/versions", &json!({ "schema": schema.to_string() })).expect("a schema");
    let events = import(&api, "subject=rows", "id,day\n12,2013-01-15\n,41289\n13,soon\n");
    assert!(events[0]["notes"].to_string().contains("serial date of around 2013"), "{events:?}");
    assert_eq!((&events[1]["written"], &events[1]["failures"][0]["line"]), (&json!(2), &json!(4)));
    assert_eq!(records(&api)[2]["value"]["id"], "12");

    let rows = json!({ "name": "rows", "type": ["null", { "type": "array", "items": schema }] });
    let nested = json!({ "type": "record", "name": "Order", "fields": [rows] });
    api.post("/subjects/orders/versions", &json!({ "schema": nested.to_string() })).expect("a schema");
    let events = import(&api, "subject=orders&dry_run=true", r#"{"rows":[{"id":"1","day":41289}]}"#);
    assert!(events[0]["notes"].to_string().contains("41289 in the field `day`"), "{events:?}");
}

#[test]
fn compressed_parquet_keeps_its_values_in_a_schema() {
    if skip_unless_leat("compressed_parquet_keeps_its_values_in_a_schema") {
        return;
    }
    let cluster = Cluster::standalone().start();
    let api = Api::at(cluster.http_address(1));
    api.post("/v1/topics", &json!({ "name": "files", "partition_count": 1 })).expect("a topic");
    let avro = json!({ "type": "record", "name": "Row", "fields": [
        { "name": "id", "type": "long" },
        { "name": "price", "type": "string" },
        { "name": "note", "type": ["null", "string"] },
        { "name": "took", "type": { "type": "long", "leat.type": "INTERVAL(6)" } },
    ] });
    let protobuf = r#"syntax = "proto3"; import "confluent/type/decimal.proto"; import "google/protobuf/duration.proto";
        message Row { int64 id = 1; confluent.type.Decimal price = 2; string note = 3; google.protobuf.Duration took = 4; }"#;
    let parquet: &[u8] = include_bytes!("../../../cli/fixtures/indexed.parquet");
    let file = zstd::encode_all(parquet, 0).expect("memory");
    for (kind, schema) in [("AVRO", avro.to_string()), ("PROTOBUF", protobuf.to_owned())] {
        let schema = json!({ "schemaType": kind, "schema": schema });
        api.post(&format!("/subjects/{kind}/versions"), &schema).expect("a schema");
        let response = api.open_bytes("POST", &format!("/v1/topics/files/import?subject={kind}"), &file);
        let events = lines(&response.collect::<String>());
        assert_eq!(events[1]["written"], 2, "{events:?}");
    }
    let written = records(&api);
    assert_eq!(written[0]["value"], json!({ "id": 20, "price": "1.25", "note": "", "took": 5_000_000 }));
    assert_eq!(written[3]["value"]["took"], "-0.000001s");
}

#[test]
fn nested_parquet_values_get_the_units_of_a_schema() {
    if skip_unless_leat("nested_parquet_values_get_the_units_of_a_schema") {
        return;
    }
    let cluster = Cluster::standalone().start();
    let api = Api::at(cluster.http_address(1));
    api.post("/v1/topics", &json!({ "name": "files", "partition_count": 1 })).expect("a topic");
    let file: &[u8] = include_bytes!("../../../cli/fixtures/laps.parquet");
    let import_as = |subject: &str, kind: &str, schema: &str| {
        let schema = json!({ "schemaType": kind, "schema": schema });
        api.post(&format!("/subjects/{subject}/versions"), &schema).expect("a schema");
        lines(&api.open_bytes("POST", &format!("/v1/topics/files/import?subject={subject}"), file).collect::<String>())
    };
    let micros = json!({ "type": "long", "leat.type": "INTERVAL(6)" });
    let avro = json!({ "type": "record", "name": "Row", "fields": [
        { "name": "laps", "type": { "type": "array", "items": micros } },
        { "name": "took", "type": micros },
    ] });
    let protobuf = r#"syntax = "proto3"; import "google/protobuf/duration.proto";
        message Row { repeated google.protobuf.Duration laps = 1; google.protobuf.Duration took = 2; }"#;
    for events in [import_as("a", "AVRO", &avro.to_string()), import_as("p", "PROTOBUF", protobuf)] {
        assert!(events[1]["notes"].to_string().contains("column took: times were truncated"), "{events:?}");
    }
    assert_eq!(import_as("other", "PROTOBUF", &protobuf.replace("laps", "other"))[0]["error_code"], 400);
    let written = records(&api);
    assert_eq!(written[0]["value"], json!({ "laps": [5_000_000, 1], "took": 1 }));
    assert_eq!(written[1]["value"]["laps"], json!(["5s", "0.000001s"]));
}

#[test]
fn parquet_gets_the_forms_that_its_topic_has() {
    if skip_unless_leat("parquet_gets_the_forms_that_its_topic_has") {
        return;
    }
    let cluster = Cluster::standalone().start();
    let api = Api::at(cluster.http_address(1));
    for name in ["files", "empty"] {
        api.post("/v1/topics", &json!({ "name": name, "partition_count": 2 })).expect("a topic");
    }
    assert_eq!(import(&api, "format=jsonl", r#"{"laps":[5000000,1],"took":1001}"#)[1]["written"], 1);
    let file: &[u8] = include_bytes!("../../../cli/fixtures/laps.parquet");
    for (topic, laps) in [("files", "[5000000,1]"), ("empty", ",0.001]")].repeat(2) {
        let events = lines(&api.open_bytes("POST", &format!("/v1/topics/{topic}/import"), file).collect::<String>());
        assert!(events[0]["preview"].to_string().contains(laps), "{events:?}");
        assert_eq!(events[1]["written"], 1);
    }
}

#[test]
fn an_import_needs_the_permission_to_write_and_the_binary() {
    if skip_unless_leat("an_import_needs_the_permission_to_write_and_the_binary") {
        return;
    }
    let (broker, address, _directory) = start_with_http(&SECURED);
    let [admin, ann] = ["admin", "ann"].map(|user| Api::at(address).with_user(user, user));
    admin.call("PUT", "/v1/users/ann", &json!({ "password": "ann" })).expect("a user");
    admin.post("/v1/topics", &json!({ "name": "files" })).expect("a topic");
    assert_eq!(import(&Api::at(address), "", "a\n1\n")[0]["error_code"], 401);
    let without_binary = (broker.process_id() == std::process::id()).then_some(501);
    for (operation, code) in [("read", json!(403)), ("write", json!(without_binary))] {
        admin.post("/v1/acls", &json!({ "acls": [acl(operation, "files")] })).expect("an ACL");
        assert_eq!(import(&ann, "dry_run=true", "a\n1\n")[0]["error_code"], code);
    }
    assert_eq!(import(&ann, "subject=secret", "a\n1\n")[0]["error_code"], 403);
}
