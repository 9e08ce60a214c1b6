//! A producer and a group consumer that run throughout a procedure. Any error fails the test.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leat_client::{Consumer, ConsumerConfig, Error, OffsetReset, Producer, ProducerConfig, ProducerRecord};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::harness::wait_until;

/// The topic and the group that the page grants access to.
const TOPIC: &str = "flights";
const GROUP: &str = "report";

const PRODUCE_INTERVAL: Duration = Duration::from_millis(20);

/// Records by value, partition and offset.
#[derive(Default)]
struct History {
    acknowledged: BTreeSet<(usize, i32, i64)>,
    consumed: BTreeSet<(usize, i32, i64)>,
}

pub(super) struct Clients {
    runtime: Runtime,
    history: Arc<Mutex<History>>,
    stop: watch::Sender<bool>,
    /// The producer, then the consumer; empty until they are started.
    tasks: Vec<JoinHandle<Result<(), Error>>>,
}

impl Clients {
    pub(super) fn new() -> Clients {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        Clients { runtime, history: Arc::default(), stop: watch::Sender::new(false), tasks: Vec::new() }
    }

    /// Closes the clients, and starts new ones with the properties in a file.
    pub(super) fn restart(&mut self, properties: &Path) {
        self.close();
        self.stop = watch::Sender::new(false);
        let producer = Producer::builder().properties_file(properties).unwrap();
        // If the previous consumer could not leave its group, the new one waits for its session.
        let consumer =
            Consumer::builder().properties_file(properties).unwrap().set("session.timeout.ms", "10000").unwrap();
        self.tasks = vec![
            self.runtime.spawn(produce(producer, self.history.clone(), self.stop.subscribe())),
            self.runtime.spawn(consume(consumer, self.history.clone(), self.stop.subscribe())),
        ];
    }

    fn close(&mut self) {
        self.stop.send_replace(true);
        for task in self.tasks.drain(..) {
            self.runtime.block_on(task).unwrap().unwrap();
        }
    }

    /// Waits until more records are acknowledged, and the consumer has read all up to them.
    pub(super) fn wait_for_progress(&mut self) {
        if self.tasks.is_empty() {
            return;
        }
        let count = self.history.lock().unwrap().acknowledged.len() + 6;
        wait_until("the clients make progress", || {
            if self.tasks.iter().any(JoinHandle::is_finished) {
                self.close();
            }
            let History { acknowledged, consumed } = &*self.history.lock().unwrap();
            acknowledged.len() >= count && acknowledged.iter().take(count).all(|record| consumed.contains(record))
        });
    }

    /// Asserts that the consumer has read every record, and that none was written twice.
    pub(super) fn finish(mut self) {
        self.wait_for_progress();
        self.close();
        let History { acknowledged, consumed } = &*self.history.lock().unwrap();
        assert!(!consumed.is_empty());
        assert_eq!(consumed.difference(acknowledged).next(), None);
    }
}

async fn produce(
    config: ProducerConfig,
    history: Arc<Mutex<History>>,
    stop: watch::Receiver<bool>,
) -> Result<(), Error> {
    let producer = config.build().await?;
    while !*stop.borrow() {
        let number = history.lock().unwrap().acknowledged.len();
        let record = ProducerRecord::to(TOPIC).key(number.to_string()).value(number.to_string());
        let written = producer.send(record).await?.await?;
        history.lock().unwrap().acknowledged.insert((number, written.partition, written.offset));
        tokio::time::sleep(PRODUCE_INTERVAL).await;
    }
    producer.close().await;
    Ok(())
}

async fn consume(
    config: ConsumerConfig,
    history: Arc<Mutex<History>>,
    mut stop: watch::Receiver<bool>,
) -> Result<(), Error> {
    let consumer = config.group(GROUP).auto_offset_reset(OffsetReset::Earliest).build().await?;
    consumer.subscribe(&[TOPIC]).await?;
    loop {
        let record = tokio::select! {
            record = consumer.recv() => record?,
            _ = stop.changed() => break,
        };
        let number = str::from_utf8(record.value.as_deref().unwrap()).unwrap().parse().unwrap();
        history.lock().unwrap().consumed.insert((number, record.partition, record.offset));
    }
    consumer.close().await;
    Ok(())
}
