//! The consumer's timing.

use leat_protocol::{ApiKey, ErrorCode};
use tokio::time::{sleep, timeout};

use super::record;
use crate::simulation::{Fault, PARTITIONS, Simulation, TOPIC, ms};
use crate::{Start, TopicPartition};

async fn write_record(simulation: &Simulation) {
    let producer = simulation.producer().build().await.unwrap();
    producer.send(record(0, 0)).await.unwrap().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_poll_that_waits_keeps_its_member_in_the_group() {
    let simulation = Simulation::start(0);
    let consumer = simulation.consumer().max_poll_interval(ms(3000)).build().await.unwrap();
    consumer.subscribe(&[TOPIC]).await.unwrap();
    let write_later = async {
        sleep(ms(10_000)).await;
        write_record(&simulation).await;
    };
    tokio::join!(timeout(ms(20_000), consumer.recv()), write_later).0.unwrap().unwrap();
    consumer.commit().await.unwrap();
    assert!(simulation.requests(ApiKey::LeaveGroup).is_empty());
    sleep(ms(10_000)).await;
    assert_eq!(simulation.requests(ApiKey::LeaveGroup).len(), 1, "without a poll, the member leaves");
}

/// Metadata reports a leader epoch that the broker does not know yet, as during an election.
#[tokio::test(start_paused = true)]
async fn position_validation_is_retried_with_backoff() {
    let simulation = Simulation::start(0);
    write_record(&simulation).await;
    let consumer = simulation.consumer().set("metadata.max.age.ms", "100").unwrap().build().await.unwrap();
    consumer.assign(&[TopicPartition::new(TOPIC, 0)]).await.unwrap();
    assert_eq!(consumer.poll(ms(1000)).await.unwrap().len(), 1);
    simulation.inject(ApiKey::OffsetForLeaderEpoch, Fault::Error, 1000);
    simulation.state().model.partitions[0].elect(0);
    consumer.poll(ms(2000)).await.unwrap();
    let attempts = simulation.requests(ApiKey::OffsetForLeaderEpoch);
    assert!((2..50).contains(&attempts.len()), "{attempts:?}");
}

#[tokio::test(start_paused = true)]
async fn seeks_while_nothing_arrives_keep_their_connections() {
    let simulation = Simulation::start(0);
    simulation.state().model.partitions[1].elect(0);
    let partitions = [0, 1].map(|index| TopicPartition::new(TOPIC, index));
    let consumer = simulation.consumer().build().await.unwrap();
    consumer.assign(&partitions).await.unwrap();
    let mut connections = Vec::new();
    for round in 0..8 {
        match round % 3 {
            0 => consumer.seek_all(Start::Earliest).await.unwrap(),
            1 => consumer.pause(&partitions[..1]),
            _ => consumer.resume(&partitions[..1]),
        }
        assert!(consumer.poll(ms(200)).await.unwrap().is_empty());
        connections.push(simulation.connects(0).len());
    }
    assert_eq!(connections[4], connections[7], "connections after each round: {connections:?}");
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_times_out_reports_the_last_error() {
    let consumer = Simulation::start(0).consumer().default_api_timeout(ms(500)).build().await.unwrap();
    let commit = consumer.commit_offsets([(TopicPartition::new(TOPIC, PARTITIONS), 1.into())]);
    let error = timeout(ms(1500), commit).await.unwrap().unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_consumer_resumes_once_it_is_authorized() {
    let simulation = Simulation::start(0);
    write_record(&simulation).await;
    simulation.state().model.denies_reads = true;
    let consumer = simulation.consumer().build().await.unwrap();
    consumer.subscribe(&[TOPIC]).await.unwrap();
    assert_eq!(consumer.recv().await.unwrap_err().code(), Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    simulation.state().model.denies_reads = false;
    sleep(ms(3000)).await;
    assert_eq!(consumer.recv().await.unwrap().offset, 0);
}
