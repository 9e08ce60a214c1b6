//! The cluster's health and history.

use serde_json::{Value, json};

use super::Api;
use crate::harness::{Cluster, Partition, batch, create_topic, skip_unless_leat, wait_until};

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

#[test]
fn any_broker_reports_the_traffic_of_all_and_marks_what_dead_brokers_take_with_them() {
    if skip_unless_leat("any_broker_reports_the_traffic_of_all_and_marks_what_dead_brokers_take_with_them") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let api = Api::at(cluster.http_address(1));
    create_topic(&mut cluster.connect(1), "orders", 1, &[]);
    let describe = || api.get("/v1/cluster").expect("a description");
    let wait_for_problems = |expected: Value| {
        let mut description = Value::Null;
        wait_until(&format!("the problems {expected}"), || {
            description = describe();
            let kinds: Vec<Value> = list(&description["problems"]).iter().map(|it| it["kind"].clone()).collect();
            // The disk of the machine that runs the test may be nearly full.
            kinds.into_iter().filter(|kind| kind != "low_disk").collect::<Value>() == expected
        });
        description
    };
    let description = wait_for_problems(json!([]));
    assert_eq!((&description["counts"]["topics"], &description["counts"]["partitions"]), (&json!(1), &json!(1)));
    let has_disk = |broker: &Value| broker["disk"]["total_bytes"].as_i64() > Some(0);
    wait_until("each broker reports its disk", || list(&describe()["brokers"]).iter().all(has_disk));

    // The traffic is read from a broker that has had none.
    let mut leader = 0;
    wait_until("a leader is reported", || {
        leader = list(&describe()["brokers"]).iter().position(|broker| broker["leaders"] == 1).map_or(0, |n| n + 1);
        leader > 0
    });
    let mut partition = Partition { topic: "orders".to_owned(), connection: cluster.connect(leader) };
    wait_until("a sample with the traffic", || {
        if partition.produce(batch(&["a"])).error_code.is_err() {
            leader = partition.follow_leader();
        }
        let other = Api::at(cluster.http_address(leader % 3 + 1));
        let history = other.get("/v1/cluster/history").expect("a history");
        list(&history["samples"]).iter().any(|sample| sample["total"]["records_in"].as_f64() > Some(0.0))
    });

    cluster.kill(3);
    let description = wait_for_problems(json!(["broker_down", "under_replicated_partitions"]));
    assert_eq!(description["problems"][1]["topics"], json!(["orders"]));
    cluster.kill(2);
    wait_for_problems(json!(["no_metadata_leader", "offline_partitions", "broker_down", "broker_down"]));
    assert_eq!((&describe()["controller"], &describe()["brokers"][2]["disk"]), (&Value::Null, &Value::Null));
    let history = api.get("/v1/cluster/history").expect("a history");
    let sample = list(&history["samples"]).last().expect("a sample");
    assert_eq!((&sample["total"], &sample["missing_brokers"]), (&Value::Null, &json!([2, 3])));
    assert!(sample["partial"].is_object());
}
