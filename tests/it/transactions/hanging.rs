//! Transactions whose coordinator or partition has lost records, and `leat transaction`.

use leat_protocol::ErrorCode;
use serde_json::{Value, json};

use super::offsets::fetch_stable_offset;
use super::{last_stable_offset, read_committed_values, wait_for_last_stable_offset};
use crate::harness::{Cluster, Member, Partition, TransactionalProducer, skip_unless_leat, wait_until};
use crate::http::{get, sample};
use crate::operator::files::{back_up, delete_partition, restore_partition};

pub(super) const STATE_TOPIC: &str = "__transaction_state";
pub(super) const SETTINGS: [&str; 4] = [
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
    "offsets.topic.num.partitions=1",
];

pub(super) fn start() -> (Cluster, Partition, TransactionalProducer) {
    let cluster = Cluster::standalone().set(&SETTINGS).start();
    let partition = Partition::with_configs(cluster.target(1), "orders", &[]);
    let producer = TransactionalProducer::of(cluster.target(1), "billing");
    (cluster, partition, producer)
}

pub(super) fn back_up_running(cluster: &Cluster, node: usize) {
    cluster.pause(node);
    back_up(cluster, node);
    cluster.resume(node);
}

pub(super) fn roll_back(cluster: &mut Cluster, topic: &str) {
    cluster.kill(1);
    restore_partition(cluster, 1, topic);
    cluster.restart(1);
}

/// The committed values, once no transaction is open.
pub(super) fn final_values(partition: &mut Partition) -> Vec<String> {
    wait_until("no transaction is open", || last_stable_offset(partition) == partition.list_offset(-1).offset);
    read_committed_values(partition, 0).into_iter().map(|(_, value)| value).collect()
}

/// Creates a partition on broker 1, and a producer whose coordinator is broker 3.
pub(super) fn place(cluster: &Cluster) -> (Partition, TransactionalProducer) {
    TransactionalProducer::uninitialized(cluster.target(1), "billing");
    cluster.cli(1, "topic create orders --partitions 1 --replication-factor 1").ok();
    cluster.cli(1, "cluster move orders --replicas 1 --execute").ok();
    cluster.cli(1, &format!("cluster move {STATE_TOPIC} --replicas 3 --execute")).ok();
    let producer = TransactionalProducer::of(cluster.target(3), "billing");
    (Partition { topic: "orders".to_owned(), connection: cluster.connect(1) }, producer)
}

pub(super) fn reports_unknown_outcomes(cluster: &Cluster) -> bool {
    cluster.cli(1, "cluster health --json").out.contains("unknown_transaction_outcomes")
}

fn metric(cluster: &Cluster, name: &str) -> Option<f64> {
    sample(&get(cluster.http_address(1).parse().unwrap(), "/metrics").1, name)
}

#[test]
fn forgotten_records_and_offsets_are_aborted_and_a_known_transaction_is_not() {
    if skip_unless_leat("forgotten_records_and_offsets_are_aborted_and_a_known_transaction_is_not") {
        return;
    }
    let (mut cluster, mut partition, mut forgotten) = start();
    let (topic, mut member) = (partition.topic.clone(), Member::of(cluster.target(1), "report"));
    assert_eq!(member.commit(&topic, 5), ErrorCode::NONE);
    back_up_running(&cluster, 1);
    // The restored coordinator would grant this epoch again.
    assert_eq!(forgotten.init(), ErrorCode::NONE);
    forgotten.send(&mut partition, &["forgotten"]);
    assert_eq!(forgotten.commit_offset(&mut member.connection, "report", &topic, 9), ErrorCode::NONE);
    roll_back(&mut cluster, STATE_TOPIC);

    let mut partition = partition.reconnect(cluster.target(1));
    let mut next = TransactionalProducer::of(cluster.target(1), "billing");
    let offset = next.send(&mut partition, &["known"]);
    assert_ne!(offset, 0, "the batch is not a duplicate");
    wait_for_last_stable_offset(&mut partition, offset);
    let mut member = Member::of(cluster.target(1), "report");
    assert_eq!(wait_until("the offset is stable", || fetch_stable_offset(&mut member, &topic)), 5);
    assert_eq!(next.end_txn(true), ErrorCode::NONE);
    assert_eq!(final_values(&mut partition), ["known"]);
    wait_until("both aborts are counted", || metric(&cluster, "leat_hanging_transactions_aborted_total") == Some(2.0));
    wait_until("health reports them", || reports_unknown_outcomes(&cluster));
}

#[test]
fn the_producer_of_a_forgotten_transaction_cannot_commit_but_can_start_again() {
    if skip_unless_leat("the_producer_of_a_forgotten_transaction_cannot_commit_but_can_start_again") {
        return;
    }
    let (mut cluster, mut partition, mut producer) = start();
    producer.send(&mut partition, &["first"]);
    assert_eq!(producer.end_txn(true), ErrorCode::NONE);
    wait_until("the end", || producer.describe().transaction_state == "CompleteCommit");
    back_up_running(&cluster, 1);
    producer.send(&mut partition, &["forgotten"]);
    roll_back(&mut cluster, STATE_TOPIC);

    (partition, producer.connection) = (partition.reconnect(cluster.target(1)), cluster.connect(1));
    assert_eq!(producer.end_txn(true), ErrorCode::PRODUCER_FENCED);
    assert_eq!(producer.add_partition(&partition.topic), ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    assert_eq!(producer.add_offsets_to_txn("report"), ErrorCode::INVALID_PRODUCER_EPOCH);
    let retired = producer.producer_id_and_epoch;
    assert_eq!(producer.init(), ErrorCode::NONE);
    let granted = std::mem::replace(&mut producer.producer_id_and_epoch, retired);
    assert_eq!(producer.init(), ErrorCode::NONE, "a retry after a lost response");
    assert_eq!(producer.producer_id_and_epoch, granted);
    producer.send(&mut partition, &["second"]);
    cluster.kill(1);
    cluster.restart(1);
    (partition, producer.connection) = (partition.reconnect(cluster.target(1)), cluster.connect(1));
    assert_eq!(producer.end_txn(true), ErrorCode::NONE, "the rollback does not affect later transactions");
    assert_eq!(final_values(&mut partition), ["first", "second"]);
}

#[test]
fn a_later_epoch_does_not_continue_a_transaction_whose_marker_was_lost() {
    if skip_unless_leat("a_later_epoch_does_not_continue_a_transaction_whose_marker_was_lost") {
        return;
    }
    let (mut cluster, mut partition, mut producer) = start();
    producer.send(&mut partition, &["aborted"]);
    back_up_running(&cluster, 1);
    assert_eq!(producer.init(), ErrorCode::NONE);
    assert_eq!(producer.add_partition(&partition.topic), ErrorCode::NONE);
    roll_back(&mut cluster, &partition.topic);

    (partition, producer.connection) = (partition.reconnect(cluster.target(1)), cluster.connect(1));
    wait_until("the partition has lost its marker", || partition.list_offset(-1).offset == 1);
    producer.send(&mut partition, &["committed"]);
    assert_eq!(producer.end_txn(true), ErrorCode::NONE);
    assert_eq!(final_values(&mut partition), ["committed"]);
}

#[test]
fn a_transaction_hangs_visibly_until_its_coordinator_is_back() {
    if skip_unless_leat("a_transaction_hangs_visibly_until_its_coordinator_is_back") {
        return;
    }
    let mut cluster = Cluster::start(3, &SETTINGS);
    let (mut partition, mut producer) = place(&cluster);
    back_up_running(&cluster, 3);
    producer.send(&mut partition, &["forgotten"]);
    cluster.kill(3);

    let is_reported = |cluster: &Cluster| cluster.cli(2, "cluster health --json").out.contains("hanging_transactions");
    wait_until("the metric counts it", || metric(&cluster, "leat_hanging_transactions") == Some(1.0));
    wait_until("health reports it", || is_reported(&cluster));
    assert!(cluster.cli(1, "transaction list --hanging --topic orders").ok().contains("coordinator_offline"));
    assert!(cluster.cli(1, "transaction list").err.contains("may be incomplete"));
    let abort = "transaction abort --topic orders --partition 0 --start-offset 0 --execute";
    assert!(cluster.cli(1, abort).failed(1).contains("has no leader"));
    assert_eq!(last_stable_offset(&mut partition), 0, "the coordinator may have committed it");

    restore_partition(&cluster, 3, STATE_TOPIC);
    cluster.restart(3);
    assert!(final_values(&mut partition).is_empty());
    wait_until("the problem is gone", || !is_reported(&cluster));
}

#[test]
fn commands_list_describe_and_abort_a_transaction() {
    if skip_unless_leat("commands_list_describe_and_abort_a_transaction") {
        return;
    }
    let (cluster, mut partition, mut producer) = start();
    producer.send(&mut partition, &["open"]);
    let run = |args: &str| cluster.cli(1, &format!("transaction {args}"));
    assert!(run("list --state ongoing").ok().contains("billing"));
    assert_eq!(run("list --state Empty --json").ok() + &run("list --hanging --json").ok(), "");
    let described: Value = serde_json::from_str(&run("describe billing --json").ok()).unwrap();
    assert_eq!(described["partitions"], json!([{ "topic": partition.topic, "partition": 0 }]));
    let abort_at =
        |offset| run(&format!("abort --topic {} --partition 0 --start-offset {offset} --execute", partition.topic));
    assert!(abort_at(0).failed(1).contains("has a coordinator"));
    abort_at(1).failed(4);
    run("abort nobody --execute").failed(4);
    run("abort --topic orders").failed(2);
    run("abort billing").ok();
    assert!(run("describe billing").ok().contains("Ongoing"));

    run("abort billing --execute").ok();
    assert_eq!(producer.end_txn(true), ErrorCode::PRODUCER_FENCED);
    assert!(final_values(&mut partition).is_empty());
    run("abort billing --execute").failed(1);
}

#[test]
fn a_transaction_continues_after_recoveries_that_lost_nothing() {
    if skip_unless_leat("a_transaction_continues_after_recoveries_that_lost_nothing") {
        return;
    }
    let mut cluster = Cluster::start(3, &SETTINGS);
    let (mut partition, mut producer) = place(&cluster);
    producer.send(&mut partition, &["first"]);
    cluster.cli(1, "topic create refunds --partitions 1 --replication-factor 3").ok();
    cluster.cli(1, &format!("cluster move {STATE_TOPIC} --replicas 3,2 --execute")).ok();
    cluster.kill(2);
    delete_partition(&cluster, 2, STATE_TOPIC);
    cluster.restart(2);
    // This write needs both replicas, and either may lead.
    let request = producer.add_partitions_request("refunds");
    wait_until("the coordinator has recovered", || {
        let add = |node: usize| cluster.connect(node).call(3, &request).results_by_topic_v3_and_below.remove(0);
        [2, 3].map(add).iter().any(|topic| topic.results_by_partition[0].partition_error_code == ErrorCode::NONE)
    });

    cluster.kill(2);
    let recover = format!("topic recover {STATE_TOPIC} --partition 0 --execute");
    wait_until("the forced recovery", || cluster.cli(3, &recover).out.contains("continues at offset"));
    assert_eq!(producer.end_txn(true), ErrorCode::NONE);
    assert_eq!(final_values(&mut partition), ["first"]);
}
