//! Brokers that hang, and brokers that are slow. The clients have their default timeouts.

use std::time::Duration;

use leat_protocol::ApiKey;
use rand::RngExt as _;
use tokio::time::{sleep, timeout};

use super::groups::Protocol;
use super::{record, run_seeds};
use crate::random::rng;
use crate::simulation::faults::BrokerState;
use crate::simulation::{Fault, PARTITIONS, Simulation, TOPIC, ms};
use crate::{Consumer, Producer};

const ELECTION_TIME: Duration = ms(2500);
const FAILOVER_TIME_MAX: Duration = ms(5000);

/// Broker 0 leads partition 0, is the coordinator, and has served the first metadata.
fn hang_first_broker(simulation: &Simulation) {
    simulation.state().faults.brokers[0] = BrokerState::Unresponsive;
    let simulation = simulation.clone();
    tokio::spawn(async move {
        sleep(ELECTION_TIME).await;
        let model = &mut simulation.state().model;
        model.partitions[0].elect(1);
        model.coordinator = 2;
    });
}

async fn clients(simulation: &Simulation, protocol: Protocol) -> (Producer, Consumer) {
    let consumer = protocol.consumer(simulation).build().await.unwrap();
    consumer.subscribe(&[TOPIC]).await.unwrap();
    (simulation.producer().build().await.unwrap(), consumer)
}

async fn write_read_and_commit(producer: &Producer, consumer: &Consumer) {
    for partition in 0..PARTITIONS {
        drop(producer.send(record(partition, 0)).await.unwrap());
    }
    producer.try_flush().await.unwrap();
    for _ in 0..PARTITIONS {
        consumer.recv().await.unwrap();
    }
    consumer.commit().await.unwrap();
}

#[test]
fn clients_continue_within_five_seconds_after_a_broker_hangs() {
    for protocol in Protocol::ALL {
        run_seeds(128, async |simulation| {
            let (producer, consumer) = clients(simulation, protocol).await;
            // Otherwise, the clients are still connecting and joining.
            if rng().random() {
                write_read_and_commit(&producer, &consumer).await;
                sleep(ms(rng().random_range(0..3000))).await;
            }
            hang_first_broker(simulation);
            timeout(FAILOVER_TIME_MAX, write_read_and_commit(&producer, &consumer)).await.unwrap();
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_commits_after_its_coordinator_hangs() {
    let simulation = Simulation::start(0);
    let producer = simulation.producer().transactional("id").build().await.unwrap();
    producer.begin_transaction().unwrap();
    producer.send(record(1, 0)).await.unwrap().await.unwrap();
    hang_first_broker(&simulation);
    timeout(FAILOVER_TIME_MAX, producer.commit_transaction()).await.unwrap().unwrap();
    assert_eq!(simulation.state().model.commits.len(), 1);
}

#[test]
fn slow_brokers_keep_their_connections_and_get_no_request_twice() {
    run_seeds(32, async |simulation| {
        let (producer, consumer) = clients(simulation, Protocol::Eager).await;
        write_read_and_commit(&producer, &consumer).await;
        let connects = || [0, 1, 2].map(|node| simulation.connects(node).len());
        let before = connects();
        for api in [ApiKey::Produce, ApiKey::Fetch, ApiKey::OffsetCommit, ApiKey::Heartbeat] {
            simulation.inject(api, Fault::SlowResponse(ms(8000)), 100);
        }
        for _ in 0..5 {
            write_read_and_commit(&producer, &consumer).await;
        }
        assert_eq!(connects(), before);
        assert_eq!((producer.statistics().retries, simulation.requests(ApiKey::OffsetCommit).len()), (0, 6));
    });
}
