//! Random workloads under random faults, with futures dropped at random times.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt as _;
use tokio::time::{Instant, sleep};

use super::{RUN_TIMEOUT, assert_reproducible, maybe_drop, record, run_seeds};
use crate::random::rng;
use crate::simulation::faults::RANDOM_FAULTS;
use crate::simulation::model::Writes;
use crate::simulation::{PARTITIONS, Simulation, TOPIC, ms, random_delay};
use crate::{Consumer, Error, Producer, ProducerConfig, TopicPartition};

const SEEDS: u64 = 256;
const RECORDS: u32 = 100;
const TRANSACTIONS: u32 = 15;
const SHORT_DELIVERY_TIMEOUT: Duration = ms(1200);
/// Longer than any delay, backoff or request timeout.
const RECOVERY_TIME: Duration = ms(5000);

const PRODUCE_CASES: &[&str] = &["NOT_LEADER_OR_FOLLOWER", "NOT_ENOUGH_REPLICAS", "duplicate batch", "dropped future"];
const TRANSACTION_CASES: &[&str] =
    &["NOT_COORDINATOR", "repeated EndTxn", "delayed task", "unknown outcome", "failed commit", "abort after commit"];

#[test]
fn every_record_is_written_once_and_in_order() {
    let coverage = run_seeds(SEEDS, async |simulation| produce(simulation, false).await);
    assert_covered(&coverage, &[&["late request", "OUT_OF_ORDER_SEQUENCE_NUMBER"]]);
}

#[test]
fn acknowledged_records_are_written_once_and_in_order_while_others_expire() {
    let coverage = run_seeds(SEEDS, async |simulation| produce(simulation, true).await);
    assert_covered(&coverage, &[&["expired record", "OUT_OF_ORDER_SEQUENCE_NUMBER"]]);
}

#[test]
fn transactions_of_protocol_v1_are_atomic_and_report_their_outcome() {
    let coverage = run_seeds(SEEDS, async |simulation| transact(simulation, false).await);
    assert_covered(&coverage, &[TRANSACTION_CASES]);
}

#[test]
fn transactions_of_protocol_v2_are_atomic_and_report_their_outcome() {
    let coverage = run_seeds(SEEDS, async |simulation| transact(simulation, true).await);
    assert_covered(&coverage, &[TRANSACTION_CASES, &["late request", "transaction timeout"]]);
}

#[test]
fn a_seed_reproduces_its_run() {
    let workload = async |simulation: &Simulation| match rng().random() {
        (true, variant) => produce(simulation, variant).await,
        (false, variant) => transact(simulation, variant).await,
    };
    assert_reproducible(SEEDS / 4, workload);
}

fn assert_covered(coverage: &BTreeSet<&str>, cases: &[&[&str]]) {
    for case in [RANDOM_FAULTS, PRODUCE_CASES, &cases.concat()].concat() {
        assert!(coverage.contains(case), "{case} is not among {coverage:?}");
    }
}

fn random_producer(simulation: &Simulation) -> ProducerConfig {
    let config = simulation.producer().request_timeout(ms(1000)).max_block(ms(1500)).linger(random_delay(50));
    let config = config.max_in_flight(rng().random_range(1..=5)).batch_size(rng().random_range(0..200));
    config.buffer_memory(rng().random_range(200..2000))
}

async fn produce(simulation: &Simulation, records_expire: bool) {
    // Brokers do not deduplicate across epochs, so late requests can duplicate the batches that a
    // producer renumbers after an expiry (KIP-360).
    simulation.state().faults.has_late_requests = !records_expire;
    let delivery_timeout = if records_expire { SHORT_DELIVERY_TIMEOUT } else { RUN_TIMEOUT };
    let producer = random_producer(simulation).delivery_timeout(delivery_timeout).build().await.unwrap();
    simulation.start_random_faults();
    let (mut deliveries, mut queued) = (Vec::new(), BTreeSet::new());
    for value in 0..RECORDS {
        let partition = rng().random_range(0..PARTITIONS);
        match maybe_drop(simulation, producer.send(record(partition, value))).await {
            Some(Ok(delivery)) => {
                let sent_at = Instant::now();
                queued.insert(value);
                deliveries.push((partition, value, tokio::spawn(async move { (delivery.await, sent_at.elapsed()) })));
            }
            Some(Err(error)) => assert!(matches!(error, Error::Timeout { .. }), "{error}"),
            None => {}
        }
        match rng().random_range(0..20) {
            0 => _ = maybe_drop(simulation, producer.flush()).await,
            1..10 => sleep(random_delay(500)).await,
            _ => {}
        }
    }
    for (partition, value, delivery) in deliveries {
        let (result, elapsed) = delivery.await.unwrap();
        assert!(elapsed <= delivery_timeout, "record {value} took {elapsed:?}");
        match result {
            Ok(metadata) => {
                assert_eq!(
                    simulation.state().model.partitions[partition as usize].values[metadata.offset as usize],
                    value
                );
            }
            Err(Error::Timeout { .. }) if records_expire => simulation.cover("expired record"),
            Err(error) => panic!("record {value}: {error}"),
        }
    }
    simulation.stop_faults();
    sleep(RECOVERY_TIME).await;
    queued.insert(RECORDS);
    for partition in 0..PARTITIONS {
        producer.send(record(partition, RECORDS)).await.unwrap().await.expect("the producer has recovered");
        let values = simulation.state().model.partitions[partition as usize].values.clone();
        assert!(values.is_sorted_by(|a, b| a < b), "duplicated or reordered: {values:?}");
        assert!(values.iter().all(|value| queued.contains(value)), "a dropped or failed send was written");
    }
    producer.close().await;
}

async fn transact(simulation: &Simulation, is_v2: bool) {
    simulation.state().model.is_transaction_v2 = is_v2;
    // In protocol v1, brokers take a late request for part of the next transaction (KIP-890).
    simulation.state().faults.has_late_requests = is_v2;
    let consumer = simulation.consumer().build().await.unwrap();
    let config = random_producer(simulation).transactional("id").delivery_timeout(SHORT_DELIVERY_TIMEOUT);
    let producer = config.build().await.unwrap();
    simulation.start_random_faults();
    let mut commits = Vec::new();
    for number in 0..TRANSACTIONS {
        let writes = begin_and_write(simulation, &producer, &consumer, number).await;
        assert_eq!(simulation.state().model.commits, commits, "transaction {number} was committed early");
        if end(simulation, &producer).await && writes != Writes::default() {
            commits.push(writes);
        }
        assert_eq!(simulation.state().model.commits, commits, "after transaction {number}");
    }
    simulation.stop_faults();
    sleep(RECOVERY_TIME).await;
    let writes = begin_and_write(simulation, &producer, &consumer, TRANSACTIONS).await;
    producer.commit_transaction().await.expect("the producer has recovered");
    commits.extend((writes != Writes::default()).then_some(writes));
    producer.close().await;
    assert_eq!(simulation.state().model.commits, commits);
    assert!(!simulation.state().model.has_open_transaction());
}

/// Returns what a commit of the new transaction has to contain.
async fn begin_and_write(simulation: &Simulation, producer: &Producer, consumer: &Consumer, number: u32) -> Writes {
    producer.begin_transaction().unwrap();
    let mut writes = Writes::default();
    for value in (number * 10..).take(rng().random_range(0..6)) {
        let partition = rng().random_range(0..PARTITIONS);
        match maybe_drop(simulation, producer.send(record(partition, value))).await {
            Some(Ok(_)) => writes.values.entry(partition).or_default().push(value),
            Some(Err(error)) => assert!(error.requires_abort() || error.is_retryable(), "{error}"),
            None => {}
        }
        sleep(random_delay(200)).await;
    }
    if rng().random() {
        writes.offsets.insert(0, number.into());
        let offsets = [(TopicPartition::new(TOPIC, 0), i64::from(number).into())];
        if let Some(Err(error)) = maybe_drop(simulation, producer.commit_offsets(consumer, offsets)).await {
            assert!(error.requires_abort(), "{error}");
        }
    }
    writes
}

/// Commits or aborts until the producer reports an outcome. Returns whether that is a commit.
async fn end(simulation: &Simulation, producer: &Producer) -> bool {
    let mut may_be_committed = false;
    while rng().random_bool(0.75) {
        match maybe_drop(simulation, producer.commit_transaction()).await {
            Some(Ok(())) => return true,
            Some(Err(error)) if error.requires_abort() => {
                simulation.cover("failed commit");
                may_be_committed = false;
                break;
            }
            Some(Err(error)) if error.is_retryable() => simulation.cover("unknown outcome"),
            Some(Err(error)) => panic!("commit: {error}"),
            None => sleep(random_delay(100)).await,
        }
        may_be_committed = true;
    }
    loop {
        match maybe_drop(simulation, producer.abort_transaction()).await {
            Some(Ok(())) => return false,
            Some(Err(error)) if may_be_committed && error.to_string().contains("already committed") => {
                simulation.cover("abort after commit");
                return true;
            }
            Some(Err(error)) if error.is_retryable() => simulation.cover("unknown outcome"),
            Some(Err(error)) => panic!("abort: {error}"),
            None => sleep(random_delay(100)).await,
        }
    }
}
