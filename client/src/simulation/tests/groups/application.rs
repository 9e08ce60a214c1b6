//! One run of a random, correct application, from its start to its close or crash.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::StreamExt as _;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::sink::{Commits, Sink};
use crate::random::rng;
use crate::simulation::model::SESSION_TIMEOUT;
use crate::simulation::tests::maybe_drop;
use crate::simulation::{Simulation, TOPIC, ms, random_delay};
use crate::{Consumer, ConsumerConfig, ConsumerRecord, Error};

struct Application {
    consumer: Arc<Consumer>,
    sink: Arc<Sink>,
    has_listener: bool,
    /// The tasks of split partitions, if the application splits them.
    workers: Option<JoinSet<()>>,
}

pub(super) async fn run(simulation: &Simulation, config: ConsumerConfig, client_id: String, faults_end: Instant) {
    sleep(random_delay(8000)).await;
    let commits =
        *[Commits::Automatic, Commits::Stored, Commits::Manual, Commits::AfterFlush].choose(&mut rng()).unwrap();
    let config = (config.set("client.id", &client_id).unwrap())
        .enable_auto_commit(matches!(commits, Commits::Automatic | Commits::Stored))
        .enable_auto_offset_store(commits != Commits::Stored)
        .auto_commit_interval(ms(rng().random_range(200..3000)))
        .max_poll_records(rng().random_range(1..10));
    let (buffer, callbacks) = Default::default();
    let application = Application {
        consumer: Arc::new(config.build().await.unwrap()),
        sink: Arc::new(Sink { simulation: simulation.clone(), client_id, commits, faults_end, buffer, callbacks }),
        has_listener: commits == Commits::AfterFlush || rng().random(),
        workers: (commits != Commits::AfterFlush && rng().random_bool(0.4)).then(JoinSet::new),
    };
    let crash_at = Instant::now() + ms(rng().random_range(0..120_000));
    if crash_at >= faults_end {
        application.serve().await;
    } else if timeout_at(crash_at, application.serve()).await.is_err() {
        simulation.cover("crash");
    }
}

impl Application {
    async fn serve(mut self) {
        let sink = self.sink.clone();
        self.subscribe().await;
        loop {
            let has_panicked = sink.callbacks.has_panicked.load(Relaxed);
            match self.read().await {
                Ok(_) if has_panicked => sink.check(false, "no error after a panic"),
                Ok(records) => {
                    // A worker must not store its offset before these records are processed.
                    if sink.commits != Commits::Stored || records.is_empty() {
                        self.split();
                    }
                    sink.process(&self.consumer, records).await;
                }
                Err(error) => {
                    sink.check(error.is_fatal() && error.to_string().contains("database is down"), &error.to_string());
                    break;
                }
            }
            if let Some(workers) = &mut self.workers
                && sink.has_fault("aborted worker", 0.05)
            {
                workers.abort_all();
            }
            let is_in_callback = sink.callbacks.is_running.load(Relaxed);
            if sink.has_fault("close", 0.005) || (is_in_callback && sink.has_fault("close during a callback", 0.05)) {
                break;
            }
            if sink.has_fault("unsubscribe", 0.004) {
                maybe_drop(&sink.simulation, self.consumer.unsubscribe()).await;
                let has_failed = self.consumer.unsubscribe().await.is_err();
                sink.check(self.check_has_left() == has_failed, "unsubscribe fails exactly after a panic");
                if has_failed {
                    break;
                }
                self.subscribe().await;
            }
            if sink.has_fault("isolation", 0.003) {
                tokio::spawn(isolate(sink.clone()));
            }
            if rng().random_bool(0.2) {
                sink.flush_and_commit(&self.consumer).await;
            }
        }
        if rng().random() {
            // Abort the workers in the middle of their records.
            self.workers = None;
        }
        maybe_drop(&sink.simulation, self.consumer.close()).await;
        let closed = self.consumer.try_close().await;
        sink.check(!self.check_has_left() || closed.is_err(), "the close hides a panic");
    }

    async fn subscribe(&self) {
        match self.has_listener {
            true => self.consumer.subscribe_with(&[TOPIC], self.sink.clone()).await.unwrap(),
            false => self.consumer.subscribe(&[TOPIC]).await.unwrap(),
        }
    }

    /// Returns whether a callback has panicked.
    fn check_has_left(&self) -> bool {
        let callbacks = &self.sink.callbacks;
        let has_panicked = callbacks.has_panicked.load(Relaxed);
        self.sink.check(!callbacks.is_running.load(Relaxed), "left before the end of a callback");
        self.sink.check(has_panicked || callbacks.assigned.lock().is_empty(), "left without revoking");
        has_panicked
    }

    /// Reads in one of three ways, and drops the future if it takes long.
    async fn read(&self) -> Result<Vec<ConsumerRecord>, Error> {
        let records = async {
            match rng().random_range(0..3) {
                0 => self.consumer.poll(random_delay(2000)).await,
                1 => Ok(vec![self.consumer.recv().await?]),
                _ => Ok(vec![self.consumer.stream().next().await.unwrap()?]),
            }
        };
        timeout(ms(rng().random_range(0..1000)), records).await.unwrap_or(Ok(Vec::new()))
    }

    fn split(&mut self) {
        let Some(workers) = &mut self.workers else { return };
        for partition in self.consumer.assignment() {
            let Ok(mut stream) = self.consumer.split(&partition) else { continue };
            let (consumer, sink) = (self.consumer.clone(), self.sink.clone());
            workers.spawn(async move {
                while let Some(Ok(record)) = stream.next().await {
                    sink.process(&consumer, vec![record]).await;
                    if sink.commits == Commits::Manual && rng().random_bool(0.2) {
                        drop(consumer.commit_async());
                    }
                }
            });
        }
    }
}

/// Lets the member's session expire, while it can still fetch.
async fn isolate(sink: Arc<Sink>) {
    sink.simulation.state().faults.isolated_members.insert(sink.client_id.clone());
    sleep(SESSION_TIMEOUT.mul_f64(rng().random_range(0.5..2.0))).await;
    sink.simulation.state().faults.isolated_members.remove(&sink.client_id);
}
