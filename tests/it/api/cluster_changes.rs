//! Planning and executing changes of a cluster, and the checks that scripts wait on.

use serde_json::{Value, json};

use super::Api;
use crate::harness::{Cluster, skip_unless_leat, wait_until};

const PLAN: &str = "/v1/cluster/changes/plan";
const EXECUTE: &str = "/v1/cluster/changes/execute";
const CHECK_FAILED: u64 = 50310;

#[test]
fn only_the_execute_route_changes_the_cluster_and_checks_fail_on_request() {
    if skip_unless_leat("only_the_execute_route_changes_the_cluster_and_checks_fail_on_request") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let api = Api::at(cluster.http_address(1));
    let topic = json!({ "name": "orders", "partition_count": 1, "replication_factor": 1 });
    api.post("/v1/topics", &topic).expect("a topic");
    let partition = || api.get("/v1/topics/orders").expect("a topic")["partitions"][0].take();
    let status = || api.get("/v1/cluster/status?topic=orders").expect("a status");
    let reassign = |replicas: Value| {
        let assignment = json!({ "topic": "orders", "partition": 0, "replicas": replicas });
        json!({ "action": "reassign", "assignments": [assignment] })
    };

    let holder = partition()["replicas"][0].take();
    let check = format!("/v1/cluster/brokers/{holder}/restart-check?fail_if_unsafe=true");
    wait_until("only an outage", || api.get(&format!("{check}&allow_outage=true")).is_ok());
    assert_eq!(api.get(&check), Err(CHECK_FAILED));

    let (before, change) = (partition()["replicas"].take(), reassign(json!([1, 2, 3])));
    let plan = api.post(PLAN, &change).expect("a plan");
    assert_eq!((&plan["executed"], &plan["has_effect"]), (&json!(false), &json!(true)));
    assert_eq!((&plan["moves"][0]["from"], &plan["moves"][0]["to"]), (&before, &json!([1, 2, 3])));
    assert_eq!(api.post(&format!("{PLAN}?execute=true"), &change), Err(400));
    assert_eq!(api.post(&format!("{EXECUTE}?dry_run=true"), &change), Err(400));
    // Ignoring the misspelled field would select all topics.
    assert_eq!(api.post(EXECUTE, &json!({ "action": "pin", "topics": "other", "pinned": true })), Err(400));
    assert_eq!(api.post(EXECUTE, &json!({ "action": "pin", "topic": "other", "pinned": true })), Err(404));
    assert_eq!(api.post(EXECUTE, &reassign(json!([1, 9]))), Err(404));
    assert_eq!((&partition()["replicas"], &partition()["pinned"]), (&before, &json!(false)));

    assert_eq!(api.post(EXECUTE, &change).expect("a change")["executed"], true);
    wait_until("the end of the move", || status()["move_count"] == 0 && partition()["moving"] == false);
    assert_eq!((&partition()["replicas"], &partition()["pinned"]), (&json!([1, 2, 3]), &json!(true)));

    let restart = "/v1/cluster/brokers/2/restart-check";
    let require_safe = || api.get(&format!("{restart}?fail_if_unsafe=true"));
    wait_until("a safe restart", || require_safe().is_ok());
    cluster.kill(3);
    let has_broker_down = || {
        let health = api.get("/v1/cluster/health").expect("status 200");
        health["problems"].as_array().expect("problems").iter().any(|problem| problem["kind"] == "broker_down")
    };
    wait_until("a broker that is down", has_broker_down);
    assert_eq!(api.get("/v1/cluster/health?fail_on=warning"), Err(CHECK_FAILED));
    wait_until("no critical problem", || api.get("/v1/cluster/health?fail_on=critical").is_ok());
    assert_eq!(api.get(restart).expect("status 200")["is_safe"], false);
    assert_eq!(require_safe(), Err(CHECK_FAILED));
    // A broker that cannot confirm its metadata in time reports a blocker instead.
    wait_until("an unknown broker is rejected", || api.get("/v1/cluster/brokers/9/restart-check") == Err(404));
}
