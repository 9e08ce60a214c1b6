//! Races at the end of a transaction, each with the schedule that causes it.

use futures_util::FutureExt as _;
use leat_protocol::ApiKey;
use tokio::time::sleep;

use super::{assert_backoff, record};
use crate::simulation::{Fault, Simulation, TOPIC, ms};
use crate::{Producer, TopicPartition, TransactionOutcome, TransactionalSession};

async fn start() -> (Simulation, Producer) {
    let simulation = Simulation::start(0);
    let config = simulation.producer().transactional("id").request_timeout(ms(5000)).delivery_timeout(ms(6000));
    let producer = config.build().await.unwrap();
    (simulation, producer)
}

async fn begin_and_deliver(producer: &Producer, value: u32) {
    producer.begin_transaction().unwrap();
    producer.send(record(0, value)).await.unwrap().await.unwrap();
}

/// The values of each committed transaction.
fn commits(simulation: &Simulation) -> Vec<Vec<u32>> {
    simulation.state().model.commits.iter().map(|writes| writes.values.values().flatten().copied().collect()).collect()
}

#[tokio::test(start_paused = true)]
async fn the_delayed_task_of_a_dropped_commit_does_not_commit_the_next_transaction() {
    let (simulation, producer) = start().await;
    begin_and_deliver(&producer, 1).await;
    simulation.state().faults.task_delay = Some(ms(1000));
    assert!(producer.commit_transaction().now_or_never().is_none());
    producer.commit_transaction().await.unwrap();
    begin_and_deliver(&producer, 2).await;
    sleep(ms(2000)).await;
    assert_eq!(commits(&simulation), [[1]]);
    producer.abort_transaction().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_delayed_task_of_a_dropped_abort_does_not_abort_the_next_transaction() {
    let (simulation, producer) = start().await;
    begin_and_deliver(&producer, 1).await;
    simulation.state().faults.task_delay = Some(ms(1000));
    assert!(producer.abort_transaction().now_or_never().is_none());
    producer.abort_transaction().await.unwrap();
    begin_and_deliver(&producer, 2).await;
    sleep(ms(2000)).await;
    producer.commit_transaction().await.unwrap();
    assert_eq!(commits(&simulation), [[2]]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_can_be_repeated_before_during_and_after_that_of_a_dropped_call() {
    for pause in 0..10 {
        let (simulation, producer) = start().await;
        begin_and_deliver(&producer, 1).await;
        simulation.state().faults.task_delay = Some(ms(4));
        assert!(producer.commit_transaction().now_or_never().is_none());
        sleep(ms(pause)).await;
        producer.commit_transaction().await.unwrap();
        assert_eq!(commits(&simulation), [[1]]);
        assert_eq!(simulation.requests(ApiKey::EndTxn).len(), 1);
    }
}

/// Aborts a transaction whose only batch has expired in flight, about 2 s before its response.
async fn abort_before_response(simulation: &Simulation, producer: &Producer, fault: Fault) {
    simulation.inject(ApiKey::Produce, Fault::SlowRequest(ms(60_000)), 1);
    simulation.inject(ApiKey::Produce, fault, 1);
    producer.begin_transaction().unwrap();
    assert!(producer.send(record(1, 1)).await.unwrap().await.unwrap_err().requires_abort());
    producer.abort_transaction().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_late_acknowledgement_does_not_hide_a_lost_record_of_the_next_transaction() {
    let (simulation, producer) = start().await;
    abort_before_response(&simulation, &producer, Fault::SlowResponse(ms(3000))).await;
    begin_and_deliver(&producer, 2).await;
    simulation.inject(ApiKey::Produce, Fault::Error, 100);
    drop(producer.send(record(2, 3)).await.unwrap());
    let result = producer.commit_transaction().await;
    assert!(commits(&simulation).is_empty(), "committed without record 3: {:?}", commits(&simulation));
    assert!(result.unwrap_err().requires_abort());
}

#[tokio::test(start_paused = true)]
async fn a_late_response_does_not_fail_the_next_transaction() {
    for fault in [Fault::SlowRequest(ms(3000)), Fault::SlowResponse(ms(3000))] {
        let simulation = Simulation::start(0);
        let config = simulation.producer().transactional("id").request_timeout(ms(5000)).delivery_timeout(ms(6000));
        // The late response is to the last attempt, so a rejection is final.
        let producer = config.retries(1).build().await.unwrap();
        abort_before_response(&simulation, &producer, fault).await;
        begin_and_deliver(&producer, 2).await;
        sleep(ms(3000)).await;
        assert_eq!(producer.commit_transaction().await, Ok(()), "{fault:?}");
        assert_eq!(commits(&simulation), [[2]]);
    }
}

#[tokio::test(start_paused = true)]
async fn coordinator_requests_are_retried_with_backoff() {
    let (simulation, producer) = start().await;
    begin_and_deliver(&producer, 1).await;
    simulation.inject(ApiKey::EndTxn, Fault::Error, 6);
    producer.commit_transaction().await.unwrap();
    assert_backoff(&simulation.requests(ApiKey::EndTxn), &[100, 200, 400, 800, 1000, 1000]);
}

#[tokio::test(start_paused = true)]
async fn a_session_resolves_a_commit_whose_outcome_is_unknown() {
    for (fault, is_v2) in [Fault::LostRequest, Fault::LostResponse].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let simulation = Simulation::start(0);
        simulation.state().model.is_transaction_v2 = is_v2;
        let input = simulation.producer().build().await.unwrap();
        let producer = simulation.producer().transactional("id").max_block(ms(5000));
        let mut session = TransactionalSession::build(simulation.consumer(), producer).await.unwrap();
        session.consumer().assign(&[TopicPartition::new(TOPIC, 0)]).await.unwrap();
        let mut copy = async |value: u32| {
            input.send(record(0, value)).await.unwrap().await.unwrap();
            let transaction = session.begin().await.unwrap();
            assert!(transaction.records().iter().map(|record| record.offset).eq([i64::from(value)]));
            transaction.send(record(1, value)).await.unwrap();
            transaction.commit().await
        };
        simulation.inject(ApiKey::EndTxn, fault, 100);
        let error = copy(0).await.unwrap_err();
        assert!(error.is_retryable() && !error.requires_abort() && !error.is_fatal(), "{error}");
        simulation.stop_faults();
        assert_eq!(copy(1).await, Ok(TransactionOutcome::Committed));
        assert_eq!(commits(&simulation), [[0], [1]]);
        assert!(simulation.state().model.commits.iter().map(|writes| writes.offsets[&0]).eq([1, 2]));
    }
}
