//! Pipelines and their operator graphs.

use serde_json::{Value, json};

use super::Api;
use crate::harness::{Cluster, skip_unless_leat, wait_until};

fn sql(api: &Api, script: &str) {
    let (status, events) = api.send("POST", "/v1/sql", script);
    assert!(status == 200 && !events.contains(r#"{"error""#), "{events}");
}

fn field<'a>(items: &'a Value, name: &str) -> Vec<&'a Value> {
    items.as_array().expect("an array").iter().map(|item| &item[name]).collect()
}

#[test]
fn pipelines_are_described_and_controlled_by_their_exact_names() {
    if skip_unless_leat("pipelines_are_described_and_controlled_by_their_exact_names") {
        return;
    }
    let cluster = Cluster::start(3, &[]);
    let api = Api::at(cluster.http_address(cluster.serving_nodes()[0]));
    // Released clients accept only this form of a notice.
    let (_, events) = api.send("POST", "/v1/sql", "SET 'pipeline.name' = 'p'");
    assert!(events.contains(r#"{"notice":"Flink's setting 'pipeline.name' has no effect."}"#), "{events}");
    sql(
        &api,
        "CREATE STREAM clicks (id STRING KEY, n INT) WITH (kafka_topic='clicks', value_format='JSON', partitions=1);
         CREATE TABLE users (id STRING PRIMARY KEY, city STRING) WITH (kafka_topic='users', value_format='JSON', partitions=1);
         CREATE STREAM `all` WITH (kafka_topic='big') AS SELECT * FROM clicks WHERE n > 1;
         CREATE STREAM `a``; RESUME ALL --` WITH (kafka_topic='odd') AS SELECT * FROM clicks;
         DEFINE released_plans = 'true'; SET 'rules' = '2';
         CREATE STREAM joined AS SELECT c.id, u.city FROM clicks c JOIN users u ON c.id = u.id;
         INSERT INTO clicks (id, n) VALUES ('a', 1), ('b', 2), ('c', 3);",
    );
    let get = |path: &str| api.get(&format!("/v1/pipelines{path}")).expect("a response");
    let mut filter = Value::Null;
    wait_until("the rows are counted", || {
        filter = get("/all");
        filter["outcomes"]["rows"] == 3
    });
    assert_eq!(filter["outcomes"], json!({ "rows": 3, "applied": 2, "late": 0, "filtered": 1, "rejected": 0 }));
    assert_eq!((&filter["event_time"], &filter["late_topic"]), (&Value::Null, &Value::Null));
    assert_eq!(field(&filter["graph"]["nodes"], "operator"), ["read", "filter", "write"]);
    assert_eq!(field(&filter["graph"]["nodes"], "rows_in"), [3, 3, 2]);
    assert!(filter["graph"]["nodes"][1]["description"].as_str().expect("text").starts_with("WHERE "), "{filter}");

    // A linear join has the form of a graph too.
    let graph = &get("/joined")["graph"];
    assert_eq!(field(&graph["nodes"], "operator"), ["read", "shuffle", "read", "shuffle", "join", "write"]);
    assert_eq!(field(&graph["edges"], "to"), [1, 3, 4, 4, 5]);

    // Neither name is read as SQL.
    let odd = "/v1/pipelines/a%60%3B%20RESUME%20ALL%20--";
    let states = || json!(field(&get("")["pipelines"], "state"));
    assert_eq!(api.post("/v1/pipelines/all/pause", &Value::Null), Ok(Value::Null));
    assert_eq!(states(), json!(["running", "paused", "running"]));
    assert_eq!(api.post(&format!("{odd}/pause"), &Value::Null), Ok(Value::Null));
    assert_eq!(states(), json!(["paused", "paused", "running"]));
    assert_eq!(api.post("/v1/pipelines/all/savepoints", &json!({ "name": "paused" })), Err(409));
    assert_eq!(api.post("/v1/pipelines/joined/savepoints", &json!({ "name": "x'; RESUME ALL; --" })), Err(400));
    assert_eq!(api.delete("/v1/savepoints/missing"), Err(404));
    assert_eq!(api.delete(odd), Ok(Value::Null));
    assert_eq!((api.get(odd), api.delete("/v1/pipelines/clicks")), (Err(404), Err(404)));

    let page = get("?search=L&offset=0&limit=1");
    assert_eq!((&page["total"], &page["pipelines"][0]["name"]), (&json!(1), &json!("all")));
    assert_eq!(field(&get("?offset=1")["pipelines"], "name"), ["joined"]);
    assert_eq!(api.get("/v1/pipelines?limit=1001"), Err(400));
}
