//! The producer's timing: linger, backoff and timeouts.

use futures_util::FutureExt as _;
use leat_protocol::ApiKey;
use tokio::time::{Instant, timeout};

use super::{assert_backoff, record, run_seeds};
use crate::Error;
use crate::simulation::{Fault, PARTITIONS, Simulation, ms};

#[test]
fn a_batch_is_retried_with_backoff() {
    run_seeds(128, async |simulation| {
        let producer = simulation.producer().build().await.unwrap();
        simulation.inject(ApiKey::Produce, Fault::Error, 6);
        producer.send(record(0, 0)).await.unwrap().await.unwrap();
        assert_backoff(&simulation.requests(ApiKey::Produce), &[100, 200, 400, 800, 1000, 1000]);
    });
}

#[tokio::test(start_paused = true)]
async fn a_record_fails_exactly_at_its_delivery_timeout() {
    for fault in [Fault::Error, Fault::LostRequest, Fault::LostResponse, Fault::SlowResponse(ms(60_000))] {
        let simulation = Simulation::start(0);
        let producer =
            simulation.producer().request_timeout(ms(2000)).delivery_timeout(ms(5000)).build().await.unwrap();
        simulation.inject(ApiKey::Produce, fault, 100);
        let delivery = producer.send(record(0, 0)).await.unwrap();
        let sent_at = Instant::now();
        assert!(matches!(delivery.await, Err(Error::Timeout { .. })), "{fault:?}");
        assert_eq!(sent_at.elapsed(), ms(5000), "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn flush_does_not_wait_for_linger() {
    let producer = Simulation::start(0).producer().linger(ms(60_000)).build().await.unwrap();
    let mut deliveries = Vec::new();
    for index in 0..30 {
        deliveries.push(producer.send(record(index % PARTITIONS, 0)).await.unwrap());
    }
    timeout(ms(100), producer.flush()).await.unwrap();
    for delivery in deliveries {
        delivery.now_or_never().expect("an outcome before flush returns").unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_buffer_makes_send_wait_and_ends_linger() {
    let simulation = Simulation::start(0);
    let producer = simulation.producer().buffer_memory(10_000).linger(ms(60_000)).build().await.unwrap();
    for _ in 0..300 {
        drop(timeout(ms(100), producer.send(record(0, 0).value(vec![7; 1000]))).await.unwrap().unwrap());
        assert!(producer.statistics().waiting < 10);
    }
    producer.flush().await;
    assert_eq!(producer.statistics().delivered, 300);
    let error = producer.send(record(0, 0).value(vec![7; 11_000])).await.unwrap_err();
    assert!(matches!(error, Error::RecordTooLarge { limit_key: "buffer.memory", .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_send_to_an_unknown_partition_fails_after_max_block() {
    let producer = Simulation::start(0).producer().max_block(ms(500)).build().await.unwrap();
    let started_at = Instant::now();
    let error = producer.send(record(PARTITIONS, 0)).await.unwrap_err();
    assert!(error.is_retryable() && error.to_string().contains("3 partitions"), "{error}");
    assert_eq!(started_at.elapsed(), ms(500));
}

#[tokio::test(start_paused = true)]
async fn batches_grow_only_on_a_link_that_carries_them_quickly() {
    for (delay, sizes) in [(ms(10), 50_000..1_000_000), (ms(1500), 0..16_384)] {
        let simulation = Simulation::start(0);
        simulation.inject(ApiKey::Produce, Fault::SlowResponse(delay), 1000);
        let producer = simulation.producer().delivery_timeout(ms(1_000_000)).build().await.unwrap();
        for value in 0..8000_u32 {
            drop(producer.send(record(0, 0).value(value.to_be_bytes().repeat(250))).await.unwrap());
        }
        producer.try_flush().await.unwrap();
        let statistics = producer.statistics();
        assert!(
            sizes.contains(&(statistics.bytes / statistics.batches)) && statistics.waiting_bytes == 0,
            "{statistics:?}"
        );
        assert!(simulation.state().model.partitions[0].values.iter().copied().eq(0..8000));
    }
}

#[tokio::test(start_paused = true)]
async fn a_close_does_not_return_the_records_of_an_aborted_transaction() {
    let producer = Simulation::start(0).producer().transactional("id").linger(ms(5000)).build().await.unwrap();
    producer.begin_transaction().unwrap();
    let delivery = producer.send(record(0, 0)).await.unwrap();
    producer.abort_transaction().await.unwrap();
    delivery.await.unwrap_err();
    producer.try_close().await.unwrap();
}
