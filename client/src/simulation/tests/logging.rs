//! What an application sees of failures: the log, and the results of flushes.

use std::cell::RefCell;
use std::error::Error as _;
use std::io;
use std::sync::Once;

use super::record;
use crate::simulation::faults::BrokerState;
use crate::simulation::{Simulation, TOPIC, ms};
use crate::{Start, TopicPartition};

thread_local! {
    static LINES: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// The events of this thread, from the level `INFO` on.
struct Log;

impl Log {
    fn start() -> Self {
        static INSTALL: Once = Once::new();
        INSTALL.call_once(|| tracing_subscriber::fmt().with_ansi(false).with_writer(|| Log).init());
        LINES.take();
        Self
    }

    fn count(&self, level: &str, text: &str) -> usize {
        LINES.with_borrow(|lines| lines.iter().filter(|line| line.contains(level) && line.contains(text)).count())
    }
}

impl io::Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LINES.with_borrow_mut(|lines| lines.push(String::from_utf8_lossy(line).into_owned()));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_logged_at_a_limited_rate_and_a_healthy_cluster_without_warnings() {
    let (simulation, log) = (Simulation::start(0), Log::start());
    let consumer = simulation.consumer().enable_auto_commit(true).build().await.unwrap();
    consumer.subscribe(&[TOPIC]).await.unwrap();
    consumer.poll(ms(20_000)).await.unwrap();
    assert_eq!((log.count("INFO", "partitions assigned"), log.count("WARN", "")), (1, 0));
    simulation.state().faults.brokers.fill(BrokerState::Down);
    consumer.poll(ms(80_000)).await.unwrap();
    for text in ["no broker returns metadata", "an offset commit failed", "no records are returned until"] {
        assert!((1..=3).contains(&log.count("WARN", text)), "{text}: {:?}", LINES.take());
    }
    assert!(log.count("WARN", "") <= 30, "{:?}", LINES.take());
    simulation.stop_faults();
    consumer.poll(ms(10_000)).await.unwrap();
    assert_eq!(log.count("INFO", "reachable again"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_missing_partition_and_an_offset_reset_are_logged() {
    let (simulation, log) = (Simulation::start(0), Log::start());
    let consumer = simulation.consumer().build().await.unwrap();
    let partitions = [0, 7].map(|index| TopicPartition::new(TOPIC, index));
    consumer.assign(&partitions).await.unwrap();
    consumer.seek(&partitions[0], Start::Offset(137)).await.unwrap();
    consumer.poll(ms(10_000)).await.unwrap();
    assert_eq!([log.count("WARN", "events-7"), log.count("WARN", "offset=137"), log.count("WARN", "")], [1, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn each_clone_of_a_producer_returns_a_failure_once_and_with_its_cause() {
    let (simulation, log) = (Simulation::start(0), Log::start());
    let producer = simulation.producer().build().await.unwrap();
    let clone = producer.clone();
    producer.send(record(0, 0)).await.unwrap().await.unwrap();
    simulation.state().faults.brokers.fill(BrokerState::Down);
    for partition in 0..3 {
        drop(producer.send(record(partition, 1)).await.unwrap());
    }
    producer.flush().await;
    assert_eq!(log.count("WARN", "records were not delivered"), 1);
    let error = producer.try_flush().await.unwrap_err();
    assert!(error.source().unwrap().to_string().contains("refused"), "{error}");
    assert_eq!((producer.try_flush().await, producer.clone().try_flush().await), (Ok(()), Ok(())));
    assert_eq!(clone.try_close().await, Err(error));
}
