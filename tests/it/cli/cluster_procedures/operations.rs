//! The life of one cluster: restarts, growth, moves, balancing and the removal of a broker.

use serde_json::{Value, json};

use super::operator::Operator;
use super::{HEALTH, SEVERAL_MACHINES, broker, count_records, produce, start_cluster, wait_for_brokers};
use crate::harness::wait_until;

pub(super) const RESTART: &str = "Restart and upgrade";
const ADD: &str = "Add a broker";
const VOTERS: &str = "Racks and metadata voters";
const MOVE: &str = "Move partitions";
const BALANCING: &str = "Balancing";
const REMOVE: &str = "Remove a broker";
pub(super) const SECTIONS: &[&str] = &[SEVERAL_MACHINES, HEALTH, RESTART, ADD, VOTERS, MOVE, BALANCING, REMOVE];

/// At the rate of [`THROTTLE`], a move of these 5 MB outlasts the test.
const RECORDS: usize = 5000;
const THROTTLE: &str = "leat config broker --config leader.replication.throttled.rate=1000";
const UNTHROTTLE: &str = "leat config broker --unset leader.replication.throttled.rate";

#[test]
fn a_cluster_is_restarted_grown_balanced_and_shrunk_without_losing_a_record() {
    let mut operator = Operator::new(SECTIONS);
    start_cluster(&mut operator);
    operator.run("leat topic create orders --partitions 12").ok();
    operator.run("leat topic create events --partitions 2 --replication-factor 1").ok();
    operator.run("leat cluster move events --replicas 3 --execute").ok();
    produce(&operator, "orders", RECORDS);

    restart_and_upgrade(&mut operator);
    add_a_broker(&mut operator);
    operator.open(VOTERS);
    operator.follow_rest();
    move_partitions(&mut operator);
    interrupt_a_move(&mut operator);
    balance(&mut operator);
    remove_a_broker(&mut operator);
    operator.finish();
    operator.run("leat cluster health --wait 120").ok();
    assert_eq!(count_records(&operator, "orders"), RECORDS);
}

fn restart_and_upgrade(operator: &mut Operator) {
    operator.open(RESTART);
    assert!(operator.follow_through("wait-safe 2").contains("It is safe to restart broker 2."));
    assert!(operator.run("leat cluster wait-safe 3").failed(1).contains("--allow-outage"));
    assert!(operator.run("leat cluster wait-safe 3 --allow-outage").ok().contains("with an outage"));
    operator.stop("host-b");
    wait_for_brokers(operator, "", 2);
    let unsafe_restart = operator.run("leat cluster wait-safe 1 --wait 0");
    assert!(unsafe_restart.code == 1 && !unsafe_restart.out.is_empty(), "{unsafe_restart:?}");
    wait_until("the cluster is unhealthy", || operator.run("leat cluster health").code == 1);
    let health = operator.run("leat cluster health -b host-a:9092").out;
    assert!(health.contains("not healthy") && health.contains("\nSince 20"), "{health}");
    let option = operator.localize("", " --bootstrap-server host-a:9092");
    assert!(health.lines().filter(|line| line.starts_with("  leat ")).all(|line| line.ends_with(&option)), "{health}");
    operator.run("leat cluster health -b host-b:9092").failed(3);
    operator.start("host-b", "");
    operator.wait_until_started();
    operator.follow_through("elect-leaders");
    assert_ne!(broker(operator, 2)["leaders"], 0);

    operator.run("leat cluster wait-safe 2").ok();
    operator.follow_through("maintenance start");
    let drained = broker(operator, 2);
    assert_eq!((&drained["mode"], &drained["transferable_leaders"]), (&json!("maintenance"), &json!(0)));
    operator.run("leat cluster maintenance start 1 --execute").failed(1);
    operator.stop("host-b");
    operator.start("host-b", "");
    operator.wait_until_started();
    operator.follow_through("maintenance end");
    wait_until("broker 2 is active", || broker(operator, 2)["mode"] == "active");

    // A new cluster is at the highest level. `setup` upgrades one of an earlier release.
    operator.follow_rest();
    assert_eq!(operator.json("leat cluster upgrade")["has_effect"], false);
    operator.run("leat cluster upgrade --level 1 --execute").failed(1);
}

fn add_a_broker(operator: &mut Operator) {
    operator.open(ADD);
    let mut early = operator.spawn("leat cluster balance --wait --broker 4");
    early.wait_for_output("broker 4 has not registered");
    operator.follow_through("leat broker");
    early.finish().ok();
    assert_ne!(broker(operator, 4)["replicas"], 0);
    operator.follow_rest();
    // From here on, only the test's commands move partitions.
    operator.run("leat cluster balance off --execute").ok();
    operator.run("leat cluster moves --wait").ok();
}

/// Waits until partition 0 of a topic has replicas that satisfy `condition`: the broker that
/// responds may not have applied the latest change yet.
#[track_caller]
fn wait_for_replicas(operator: &Operator, topic: &str, condition: impl Fn(&[Value]) -> bool) {
    wait_until(&format!("{topic}-0 has the expected replicas"), || {
        let described = operator.json(&format!("leat topic describe {topic}"));
        condition(described["partitions"][0]["replicas"].as_array().unwrap())
    });
}

fn move_partitions(operator: &mut Operator) {
    operator.run("leat cluster move orders --partition 0 --replicas 1,2,3 --execute").ok();
    operator.open(MOVE);
    let plan = operator.follow_through("--replicas 2,3,4");
    let row = |line: &str| line.split_whitespace().take(4).eq(["orders", "0", "1,2,3", "2,3,4"]);
    assert!(plan.lines().any(row) && plan.contains(" -> ") && plan.contains("Nothing was changed"), "{plan}");
    assert_eq!(operator.json("leat cluster moves")["move_count"], 0);
    assert!(operator.follow_through("--execute").contains("Done"));
    wait_for_replicas(operator, "orders", |replicas| replicas == [2, 3, 4]);
    operator.follow_through("--from 4");
    wait_for_replicas(operator, "orders", |replicas| !replicas.contains(&json!(4)));
    operator.follow_through("replication-factor");
    wait_for_replicas(operator, "events", |replicas| replicas.len() == 3);

    operator.follow_through("--config leader.replication.throttled.rate");
    operator.run(THROTTLE).ok();
    assert!(operator.follow_through("--file").contains("leat cluster cancel orders --partition 0 --execute"));
    wait_for_replicas(operator, "orders", |replicas| replicas.contains(&json!(4)));
    let moves = operator.follow_through("moves");
    assert!(moves.contains("1 move left") && moves.contains("leader.replication.throttled.rate"), "{moves}");
    operator.follow_rest();
    wait_for_replicas(operator, "orders", |replicas| !replicas.contains(&json!(4)));

    operator.run("leat cluster move missing --from 4").failed(4);
    operator.run("leat cluster move orders --replicas 1,2,9").failed(1);
    operator.run("leat cluster move orders").failed(2);
    assert!(operator.run("leat cluster move --file records").failed(1).contains("The format is"));
}

/// A command outlives its broker, and reports a move as done only if it is.
fn interrupt_a_move(operator: &mut Operator) {
    let command = "leat cluster move orders --partition 0 --replicas 4,2,3 --execute -b host-a:9092";
    operator.run(THROTTLE).ok();
    let mut interrupted = operator.spawn(command);
    interrupted.wait_for_output("1 move left");
    interrupted.signal(rustix::process::Signal::INT);
    let advice = interrupted.finish().failed(130);
    let cancel = advice.lines().find_map(|line| line.trim().strip_prefix("Cancel it:")).unwrap();
    assert!(cancel.contains("--bootstrap-server"), "{advice}");

    let mut attached = operator.spawn(command);
    attached.wait_for_output("1 move left");
    operator.run(cancel).ok();
    let error = attached.finish().failed(1);
    assert!(error.contains("cancelled") && !error.contains("Done"), "{error}");

    let mut surviving = operator.spawn(command);
    surviving.wait_for_output("1 move left");
    operator.kill("host-a");
    operator.run(&format!("{UNTHROTTLE} --timeout 60")).ok();
    surviving.finish().ok();
    wait_for_replicas(operator, "orders", |replicas| replicas == [4, 2, 3]);
    operator.start("host-a", "");
    operator.wait_until_started();
}

fn balance(operator: &mut Operator) {
    let pinned = |operator: &Operator| operator.json("leat cluster balance")["balancer"]["pinned_partitions"].as_u64();
    operator.open(BALANCING);
    assert!(operator.follow_through("balance").contains("Balancer: off"));
    operator.follow_through("balance on");
    operator.follow_through("pin orders");
    wait_until("all partitions of orders are pinned", || pinned(operator) >= Some(12));
    operator.follow_through("unpin orders");
    wait_until("no partition of orders is pinned", || pinned(operator) <= Some(2));
    operator.run("leat cluster balance off --execute").ok();
    operator.run("leat cluster moves --wait").ok();
}

fn remove_a_broker(operator: &mut Operator) {
    operator.run("leat cluster move orders --partition 0 --replicas 4,2,3 --execute").ok();
    operator.run(THROTTLE).ok();
    operator.open(REMOVE);
    operator.follow_through("--no-wait");
    let mut attached = operator.spawn("leat cluster decommission 4 --execute");
    attached.wait_for_output("left on broker 4");
    operator.follow_through("--cancel");
    assert!(attached.finish().failed(1).contains("was cancelled"));

    // This command talks to the broker that it removes.
    let mut removing = operator.spawn("leat cluster decommission 4 --execute -b host-d:9092");
    removing.wait_for_output("left on broker 4");
    operator.run(UNTHROTTLE).ok();
    operator.follow_rest();
    removing.finish().ok();
    operator.wait_for_exit("host-d");
    wait_until("broker 4 is gone", || broker(operator, 4).is_null());
}
