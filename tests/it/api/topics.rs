//! Administration of topics.

use serde_json::{Value, json};

use super::Api;
use crate::harness::{Partition, Target, TransactionalProducer, batch, skip_unless_leat, wait_until};
use crate::http::start_with_http;

fn names(api: &Api, query: &str) -> Vec<Value> {
    let list = api.get(&format!("/v1/topics?{query}")).expect("a list");
    list["topics"].as_array().expect("topics").iter().map(|topic| topic["name"].clone()).collect()
}

#[test]
fn topics_are_created_listed_altered_and_deleted() {
    if skip_unless_leat("topics_are_created_listed_altered_and_deleted") {
        return;
    }
    let (_broker, address, directory) = start_with_http(&[("log.retention.hours", "2")]);
    let api = Api::at(address);
    for path in ["/v1/topics/absent", "/v1/topics/absent/configs"] {
        assert_eq!(api.get(path), Err(404));
    }
    api.post("/v1/topics", &json!({ "name": "dry", "validate_only": true })).expect("a valid topic");
    for name in ["b", "Orders", "a-orders"] {
        let new = json!({ "name": name, "partition_count": 2, "configs": { "retention.ms": "-1" } });
        assert_eq!(api.post("/v1/topics", &new).expect("a topic")["partition_count"], 2);
    }
    for (new, status) in [
        (json!({ "name": "b" }), 409),
        (json!({ "name": "a/b" }), 400),
        (json!({ "name": "c", "partitions": 3 }), 400),
        (json!({ "name": "c", "partition_count": -1 }), 400),
        (json!({ "name": "c", "replication_factor": 2 }), 400),
        (json!({ "name": "c", "configs": { "retention.ms": "soon" } }), 400),
    ] {
        assert_eq!(api.post("/v1/topics", &new), Err(status), "{new}");
    }
    assert!(api.post("/v1/topics", &json!({ "name": "c", "partition_count": i32::MAX })).is_err());
    assert_eq!(names(&api, ""), ["Orders", "a-orders", "b"]);
    assert_eq!(names(&api, "search=ORDERS&offset=1&limit=1"), ["a-orders"]);
    assert_eq!(api.get("/v1/topics?limit=0"), Err(400));
    assert_eq!(api.get("/v1/topics?limit=1").expect("a list")["topics"][0]["records"], 0);
    assert!(!directory.path().join("b-0").exists(), "a list creates no log");

    let alter = |configs| api.call("PATCH", "/v1/topics/b/configs", &json!({ "configs": configs }));
    let config = |name: &str| {
        let list = api.get("/v1/topics/b/configs").expect("configs");
        let config = list["configs"].as_array().expect("configs").iter().find(|it| it["name"] == name).expect(name);
        json!([config["value"], config["source"], config["default"]])
    };
    alter(json!({ "segment.ms": "5000" })).expect("a change");
    assert_eq!(alter(json!({ "retention.ms": "1", "segment.bytes": "1" })), Err(400));
    assert_eq!(config("retention.ms"), json!(["-1", "topic", "7200000"]));
    alter(json!({ "retention.ms": null })).expect("a reset");
    assert_eq!(config("retention.ms"), json!(["7200000", "broker", "7200000"]));
    assert_eq!(config("segment.ms"), json!(["5000", "topic", "604800000"]));

    // The second deletion names a partition that is missing from the metadata of the first.
    let trim = |partition| json!({ "partitions": [{ "partition": partition, "before_offset": -1 }] });
    api.post("/v1/topics/b/delete-records", &trim(1)).expect("a deletion");
    assert_eq!(api.post("/v1/topics/b/partitions", &json!({ "partition_count": 1 })), Err(400));
    api.post("/v1/topics/b/partitions", &json!({ "partition_count": 3 })).expect("partitions");
    api.post("/v1/topics/b/delete-records", &trim(2)).expect("a deletion");
    assert_eq!(api.get("/v1/topics/b").expect("a topic")["partition_count"], 3);

    let script = "CREATE STREAM s (n INT) WITH (kafka_topic='b', value_format='JSON');
        CREATE STREAM copy WITH (kafka_topic='copy') AS SELECT * FROM s;";
    let (_, events) = api.with_header("Content-Type", "application/json").send(
        "POST",
        "/v1/sql",
        &json!({ "sql": script }).to_string(),
    );
    assert!(!events.contains("\"error\""), "{events}");
    assert_eq!(names(&api, "search=copy"), ["copy"]);
    assert_eq!(names(&api, "search=copy&internal=true"), ["copy", "copy-rejected"]);
    assert_eq!(api.get("/v1/topics/b").expect("a topic")["read_by"].as_array().map(Vec::len), Some(1));
    assert_eq!(api.delete("/v1/topics/b"), Err(409));
    api.delete("/v1/topics/b?force=true").expect("a deletion");
    assert_eq!(api.delete("/v1/topics/b"), Err(404));
}

#[test]
fn record_counts_follow_deletions_and_are_marked_as_estimates() {
    if skip_unless_leat("record_counts_follow_deletions_and_are_marked_as_estimates") {
        return;
    }
    let (broker, address, _directory) = start_with_http(&[("transaction.state.log.num.partitions", "1")]);
    let (api, target) = (Api::at(address), Target::of(&broker));
    let mut partition = Partition::with_configs(&target, "counts", &[]);
    let path = format!("/v1/topics/{}", partition.topic);
    let count = || api.get(&path).map(|topic| json!([topic["records"], topic["records_estimated"]])).expect("a topic");
    let delete = |partitions| api.post(&format!("{path}/delete-records"), &json!({ "partitions": partitions }));
    let before = |partition, offset| json!({ "partition": partition, "before_offset": offset });
    partition.append(batch(&["a", "b", "c"]));
    assert_eq!(delete(json!([])), Err(400));
    assert_eq!(delete(json!([{ "partition": 0 }])), Err(400));
    assert_eq!(delete(json!([before(0, 1), before(1, 1)])), Err(404));
    assert_eq!(delete(json!([before(0, 4)])), Err(409));
    assert_eq!(count(), json!([3, false]));
    assert_eq!(delete(json!([before(0, 1)])), Ok(json!({ "partitions": [{ "partition": 0, "start_offset": 1 }] })));
    assert_eq!(count(), json!([2, false]));

    let set_policy = |policy| json!({ "configs": { "cleanup.policy": policy } });
    api.call("PATCH", &format!("{path}/configs"), &set_policy("compact")).expect("a change");
    assert_eq!(count(), json!([2, true]));
    assert_eq!(delete(json!([before(0, -1)])), Err(409));
    api.call("PATCH", &format!("{path}/configs"), &set_policy("delete")).expect("a change");

    let mut producer = TransactionalProducer::new(&target, "counts");
    producer.send(&mut partition, &["d"]);
    assert_eq!(count(), json!([3, true]));
    assert!(!producer.end_txn(true).is_err());
    wait_until("the marker takes an offset", || count() == json!([4, true]));
}
