//! Consumer, share and streams groups.

use leat_protocol::ErrorCode;
use leat_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest, StreamsSubtopology,
    StreamsTopology,
};
use serde_json::{Value, json};

use super::Api;
use crate::harness::{Member, Partition, Target, batch, skip_unless_leat, wait_until};
use crate::http::start_with_http;

/// Commits an offset of partition 0 from outside the group.
fn commit(target: &Target, group: &str, topic: &str, offset: i64) {
    let mut client = Member::of(target, group);
    wait_until("a commit", || client.commit(topic, offset) == ErrorCode::NONE);
}

fn names(list: &Value) -> Vec<&str> {
    list["groups"].as_array().expect("groups").iter().filter_map(|group| group["group"].as_str()).collect()
}

#[test]
fn lists_groups_and_resets_their_offsets() {
    if skip_unless_leat("lists_groups_and_resets_their_offsets") {
        return;
    }
    let (broker, address, _directory) = start_with_http(&[]);
    let (target, api) = (Target::of(&broker), Api::at(address));
    assert_eq!(api.get("/v1/groups"), Ok(json!({ "groups": [], "total": 0, "complete": true })));
    assert_eq!(api.get("/v1/groups/a"), Err(404));
    let [mut orders, other] = ["orders", "other"].map(|name| Partition::with_configs(&target, name, &[]));
    orders.append(batch(&["x"; 10]));
    let topic = orders.topic.as_str();
    commit(&target, "a", topic, 7);
    commit(&target, "b", topic, 2);
    commit(&target, "C", &other.topic, 0);
    let list = |query: &str| api.get(&format!("/v1/groups?{query}")).expect("a list");
    assert_eq!(names(&list("sort=lag")), ["b", "a", "C"]);
    assert_eq!(names(&list("sort=lag&descending=false")), ["C", "a", "b"]);
    assert_eq!(names(&list(&format!("topic={topic}&offset=1"))), ["b"]);
    assert_eq!((names(&list("search=c")), &list("limit=1")["total"]), (vec!["C"], &json!(3)));
    assert_eq!(api.get("/v1/groups?limit=0"), Err(400));

    let reset = |body: Value| api.post("/v1/groups/a/reset", &body);
    let positions = [
        ("earliest", None, 0),
        ("latest", None, 10),
        ("timestamp", Some(0), 0),
        ("timestamp", Some(i64::MAX), 10),
        ("offset", Some(4), 4),
        ("offset", Some(99), 10),
        ("shift", Some(-2), 5),
        ("shift", Some(i64::MIN), 0),
    ];
    for (to, value, offset) in positions {
        let change = json!({ "topic": topic, "partition": 0, "committed": 7, "offset": offset, "start": 0, "end": 10 });
        let preview = reset(json!({ "to": to, "value": value, "dry_run": true }));
        assert_eq!(preview, Ok(json!({ "applied": false, "offsets": [change] })), "{to} {value:?}");
    }
    assert_eq!(reset(json!({ "to": "offset" })), Err(400));
    assert_eq!(reset(json!({ "to": "offset", "value": -1 })), Err(400));
    assert_eq!(reset(json!({ "to": "latest", "partitions": [0] })), Err(400));
    assert_eq!(reset(json!({ "to": "latest", "topic": topic, "partitions": [1] })), Err(404));

    let apply = |body: &Value| api.call("PUT", "/v1/groups/a/offsets", body);
    let outdated = reset(json!({ "to": "latest", "dry_run": true })).expect("a preview");
    reset(json!({ "to": "shift", "value": -4 })).expect("a reset");
    assert_eq!(apply(&outdated), Err(409));
    let uncommitted = json!({ "topic": topic, "partition": 0, "offset": 1, "committed": null });
    assert_eq!(apply(&json!({ "offsets": [uncommitted] })), Err(409));
    assert_eq!(apply(&json!({ "offsets": [{ "topic": topic, "partition": 0, "offset": 11 }] })), Err(409));
    assert_eq!(api.get("/v1/groups/a").expect("a group")["lag"], 7);

    let mut member = Member::of(&target, "a");
    member.join_and_sync();
    let preview = reset(json!({ "to": "latest", "dry_run": true })).expect("a preview");
    assert_eq!(
        [apply(&preview), reset(json!({ "to": "latest" })), api.delete("/v1/groups/a")],
        [const { Err(409) }; 3]
    );
    member.leave();
    apply(&preview).expect("a reset");
    let lag = api.get("/v1/groups/a/lag").expect("a history");
    assert_eq!(lag["catch_up"], json!({ "state": "caught_up", "remaining_ms": 0 }));
}

#[test]
fn describes_the_members_of_consumer_share_and_streams_groups() {
    if skip_unless_leat("describes_the_members_of_consumer_share_and_streams_groups") {
        return;
    }
    let (broker, address, _directory) = start_with_http(&[("group.streams.initial.rebalance.delay.ms", "0")]);
    let (target, api) = (Target::of(&broker), Api::at(address));
    let mut orders = Partition::with_configs(&target, "orders", &[]);
    orders.append(batch(&["x"; 10]));
    let (topic, topics) = (orders.topic.as_str(), vec![orders.topic.as_str().into()]);
    let mut connection = Member::of(&target, "consumer").connection;
    let consumer = ConsumerGroupHeartbeatRequest {
        group_id: "consumer".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 30_000,
        subscribed_topic_names: Some(topics.clone()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let share = ShareGroupHeartbeatRequest {
        group_id: "share".into(),
        member_id: "m".into(),
        subscribed_topic_names: Some(topics.clone()),
        ..Default::default()
    };
    let subtopology = StreamsSubtopology { subtopology_id: "0".into(), source_topics: topics, ..Default::default() };
    let streams = StreamsGroupHeartbeatRequest {
        group_id: "streams".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 30_000,
        topology: Some(StreamsTopology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("p".into()),
        client_tags: Some(Vec::new()),
        ..Default::default()
    };
    for name in ["consumer", "share", "streams"] {
        let describe = || api.get(&format!("/v1/groups/{name}")).unwrap_or_default();
        wait_until(name, || {
            match name {
                "consumer" => drop(connection.call(1, &consumer)),
                "share" => drop(connection.call(1, &share)),
                _ => drop(connection.call(0, &streams)),
            }
            describe()["members"][0]["assignment"] == json!({ topic: [0] })
        });
        let partition = json!({ "topic": topic, "partition": 0, "committed": null, "start": 0, "end": 10, "lag": null, "members": ["m"] });
        assert_eq!((&describe()["partitions"], &describe()["lag"]), (&json!([partition]), &Value::Null), "{name}");
        assert_eq!(names(&api.get(&format!("/v1/groups?type={name}&topic={topic}")).expect("a list")), [name]);
    }

    connection.call(1, &ShareGroupHeartbeatRequest { member_epoch: -1, subscribed_topic_names: None, ..share });
    api.post("/v1/groups/share/reset", &json!({ "to": "offset", "value": 4, "topic": topic })).expect("a reset");
    assert_eq!(api.get("/v1/groups?type=share").expect("a list")["groups"][0]["lag"], 6);
    assert_eq!([api.delete("/v1/groups/share"), api.get("/v1/groups/share")], [Ok(Value::Null), Err(404)]);
}
