//! Cases of the consumer's guarantees that random groups do not reach, or do not time.

use std::time::Duration;

use futures_util::StreamExt as _;
use leat_protocol::ApiKey;
use tokio::time::{sleep, timeout};

use super::groups::Protocol;
use crate::simulation::faults::BrokerState;
use crate::simulation::{Fault, Simulation, TOPIC, ms};
use crate::{
    Consumer, ConsumerConfig, Error, ErrorKind, PartitionAssignor, RebalanceListener, SubscribedTopics, Subscriber,
    TopicPartition,
};

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new(TOPIC, index)
}

fn committed(simulation: &Simulation) -> Option<i64> {
    simulation.state().model.offsets.get(&0).copied()
}

/// A cluster with ten records in partition 0.
fn filled() -> Simulation {
    let simulation = Simulation::start(0);
    simulation.state().model.append(0, 10);
    simulation
}

async fn member(config: ConsumerConfig) -> Consumer {
    let consumer = config.build().await.unwrap();
    consumer.subscribe(&[TOPIC]).await.unwrap();
    consumer
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_reader_commits_while_it_waits() {
    for reader in ["poll", "recv", "split"] {
        let simulation = filled();
        let consumer = simulation.consumer().enable_auto_commit(true).build().await.unwrap();
        consumer.assign(&[partition(0)]).await.unwrap();
        let read = async {
            match reader {
                "poll" => while consumer.poll(Duration::MAX).await.is_ok() {},
                "recv" => while consumer.recv().await.is_ok() {},
                _ => _ = consumer.split(&partition(0)).unwrap().count().await,
            }
        };
        timeout(ms(5200), read).await.unwrap_err();
        assert_eq!(committed(&simulation), Some(10), "{reader}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_neither_starves_the_others_nor_fills_the_memory() {
    let simulation = Simulation::start(0);
    (0..100).for_each(|_| simulation.state().model.append(0, 10));
    let consumer = simulation.consumer().queued_max_kbytes(1).build().await.unwrap();
    consumer.assign(&[0, 1, 2].map(partition)).await.unwrap();
    let [_slow, mut fast] = [0, 1].map(|index| consumer.split(&partition(index)).unwrap());
    sleep(ms(5000)).await;
    assert!((1024..2048).contains(&consumer.buffered_bytes()));
    (0..100).for_each(|batch| simulation.state().model.append(1 + batch % 2, 10));
    timeout(ms(1000), fast.by_ref().take(500).count()).await.unwrap();
    timeout(ms(1000), consumer.stream().take(500).count()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_record_of_a_stream_that_panics_is_returned_again() {
    let consumer = filled().consumer().build().await.unwrap();
    consumer.assign(&[partition(0)]).await.unwrap();
    let stream = consumer.split(&partition(0)).unwrap();
    let work = async move {
        let mut stream = stream;
        while let Some(record) = stream.next().await {
            assert_ne!(record.unwrap().offset, 3);
        }
    };
    tokio::spawn(work).await.unwrap_err();
    assert_eq!(consumer.recv().await.unwrap().offset, 3);
}

struct SlowCommit;

impl RebalanceListener for SlowCommit {
    async fn revoked(&self, consumer: &Consumer, _: &[TopicPartition]) {
        sleep(ms(100_000)).await;
        // Neither of these waits.
        drop(consumer.commit_async().unwrap());
        consumer.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_close_waits_for_a_long_callback_and_for_its_commit() {
    for protocol in Protocol::ALL {
        let simulation = filled();
        let consumer = protocol.consumer(&simulation).build().await.unwrap();
        consumer.subscribe_with(&[TOPIC], SlowCommit).await.unwrap();
        consumer.recv().await.unwrap();
        simulation.inject(ApiKey::OffsetCommit, Fault::Error, 3);
        consumer.try_close().await.unwrap();
        assert_eq!(committed(&simulation), Some(1), "{protocol:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_close_without_a_cluster_still_calls_the_listener() {
    let simulation = filled();
    let consumer = simulation.consumer().enable_auto_commit(true).build().await.unwrap();
    consumer.subscribe_with(&[TOPIC], SlowCommit).await.unwrap();
    consumer.recv().await.unwrap();
    simulation.state().faults.brokers.fill(BrokerState::Down);
    timeout(ms(129_000), consumer.close()).await.unwrap_err();
    assert!(matches!(timeout(ms(3000), consumer.try_close()).await.unwrap(), Err(Error::Timeout { .. })));
}

#[tokio::test(start_paused = true)]
async fn records_of_a_revoked_partition_are_not_committed() {
    let simulation = filled();
    let first = member(Protocol::Consumer.consumer(&simulation)).await;
    let records = first.poll(ms(5000)).await.unwrap();
    let _second = member(Protocol::Consumer.consumer(&simulation)).await;
    first.poll(ms(5000)).await.unwrap();
    assert_eq!(first.commit_records(&records).await.unwrap_err().kind(), ErrorKind::Rebalanced);
    assert_eq!(committed(&simulation), None);
    first.commit_offsets([(partition(0), 4.into())]).await.unwrap();
    assert_eq!(committed(&simulation), Some(4));
}

#[tokio::test(start_paused = true)]
async fn a_cooperative_member_keeps_reading_during_a_rebalance_beyond_the_session_timeout() {
    let simulation = Simulation::start(0);
    let reader = member(Protocol::Cooperative.consumer(&simulation)).await;
    reader.poll(ms(5000)).await.unwrap();
    let slow = Protocol::Cooperative.consumer(&simulation).build().await.unwrap();
    // It never polls, and so never finishes its first rebalance.
    slow.subscribe_with(&[TOPIC], SlowCommit).await.unwrap();
    reader.poll(ms(100_000)).await.unwrap();
    simulation.state().model.append(reader.assignment()[0].partition, 1);
    assert_eq!(reader.poll(ms(1000)).await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_static_member_closes_during_a_join() {
    let simulation = Simulation::start(0);
    simulation.inject(ApiKey::JoinGroup, Fault::SlowResponse(ms(200_000)), 1);
    let consumer = member(simulation.consumer().instance("first")).await;
    consumer.poll(ms(500)).await.unwrap();
    consumer.try_close().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_member_that_starts_at_the_end_reads_all_of_a_topic_that_was_recreated_during_a_rebalance() {
    let simulation = filled();
    let config = simulation.consumer().auto_offset_reset(crate::OffsetReset::Latest).max_poll_interval(ms(5000));
    let consumer = member(config.set("metadata.max.age.ms", "500").unwrap()).await;
    assert_eq!(consumer.poll(ms(3000)).await.unwrap(), []);
    sleep(ms(6000)).await;
    simulation.inject(ApiKey::JoinGroup, Fault::SlowResponse(ms(3000)), 1);
    consumer.poll(ms(500)).await.unwrap();
    assert_eq!(consumer.assignment(), []);
    simulation.state().model.topic_id = Some(crate::Uuid::from_u128(101));
    assert_eq!(consumer.poll(ms(10_000)).await.unwrap().len(), 10);
}

/// Gives the topic another id, and waits until the consumer has seen it.
async fn change_topic_id(simulation: &Simulation, id: u128) {
    simulation.state().model.topic_id = Some(crate::Uuid::from_u128(id));
    sleep(ms(2000)).await;
}

async fn reader_of_partition_0(simulation: &Simulation) -> Consumer {
    let config = simulation.consumer().enable_auto_offset_store(false).set("metadata.max.age.ms", "500");
    let consumer = config.unwrap().build().await.unwrap();
    consumer.assign(&[partition(0)]).await.unwrap();
    consumer
}

#[tokio::test(start_paused = true)]
async fn records_of_a_deleted_topic_do_not_cover_those_of_its_successor() {
    let simulation = filled();
    let consumer = reader_of_partition_0(&simulation).await;
    let old = consumer.poll(ms(1000)).await.unwrap();
    change_topic_id(&simulation, 101).await;
    let new = consumer.poll(ms(1000)).await.unwrap();
    assert_eq!((old.len(), new.len()), (10, 10));
    consumer.store_records(&old.clone()).unwrap();
    consumer.commit().await.unwrap();
    assert_eq!(committed(&simulation), None);
    consumer.commit_records(old.iter().chain(&new[..2])).await.unwrap();
    consumer.assign(&[partition(1)]).await.unwrap();
    consumer.commit_records(&old).await.unwrap();
    assert_eq!(committed(&simulation), Some(2));
}

#[tokio::test(start_paused = true)]
async fn only_a_seek_that_is_meant_for_a_recreated_topic_applies_to_it() {
    let simulation = filled();
    let consumer = reader_of_partition_0(&simulation).await;
    consumer.poll(ms(1000)).await.unwrap();
    for (id, is_recreated_first, offset, expected) in [(101, true, 4, 0), (102, true, 4, 4), (103, false, 8, 0)] {
        consumer.pause(&[partition(0)]);
        if is_recreated_first {
            simulation.state().model.topic_id = Some(crate::Uuid::from_u128(id));
        }
        consumer.seek(&partition(0), crate::Start::Offset(offset)).await.unwrap();
        sleep(ms(200)).await;
        change_topic_id(&simulation, id).await;
        consumer.resume(&[partition(0)]);
        assert_eq!(consumer.recv().await.unwrap().offset, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_still_reports_the_deleted_topic_does_not_reset_the_position() {
    let simulation = filled();
    let consumer = reader_of_partition_0(&simulation).await;
    consumer.poll(ms(1000)).await.unwrap();
    for expected in 0..3 {
        change_topic_id(&simulation, 101).await;
        assert_eq!(consumer.recv().await.unwrap().offset, expected);
        change_topic_id(&simulation, 100).await;
    }
}

#[derive(Debug)]
struct BrokenAssignor;

impl PartitionAssignor for BrokenAssignor {
    fn name(&self) -> &str {
        "broken"
    }

    fn assign(&self, _: &SubscribedTopics, _: &[Subscriber]) -> Vec<Vec<TopicPartition>> {
        panic!("no idea")
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_an_assignor_is_a_fatal_error() {
    let simulation = filled();
    let consumer = member(simulation.consumer().assignor(BrokenAssignor)).await;
    let error = consumer.poll(ms(5000)).await.unwrap_err();
    assert!(error.is_fatal() && error.to_string().ends_with("PartitionAssignor panicked: no idea"), "{error}");
    assert_eq!([consumer.commit().await, consumer.try_close().await], [Err(error.clone()), Err(error)]);
    assert_eq!(simulation.requests(ApiKey::LeaveGroup).len(), 1);
}
