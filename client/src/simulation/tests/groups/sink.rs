//! Where a simulated application processes its records. It is also the application's listener.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use rand::RngExt as _;
use tokio::time::{Instant, sleep};

use super::MAX_POLL_INTERVAL;
use crate::random::rng;
use crate::simulation::tests::maybe_drop;
use crate::simulation::{Simulation, ms, random_delay};
use crate::{Consumer, ConsumerRecord, RebalanceListener, TopicPartition};

/// How an application commits.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Commits {
    Automatic,
    /// It stores the offset of each processed record for the automatic commit.
    Stored,
    /// It processes each record at once, and calls `commit` now and then.
    Manual,
    /// It buffers records, and writes them before it calls `commit`.
    AfterFlush,
}

pub(super) struct Sink {
    pub(super) simulation: Simulation,
    pub(super) client_id: String,
    pub(super) commits: Commits,
    pub(super) faults_end: Instant,
    pub(super) buffer: tokio::sync::Mutex<Vec<ConsumerRecord>>,
    pub(super) callbacks: Callbacks,
}

/// What the listener has seen.
#[derive(Default)]
pub(super) struct Callbacks {
    pub(super) assigned: Mutex<BTreeSet<i32>>,
    pub(super) is_running: AtomicBool,
    pub(super) has_panicked: AtomicBool,
}

impl Sink {
    /// Decides whether a fault occurs now.
    pub(super) fn has_fault(&self, name: &'static str, probability: f64) -> bool {
        let occurs = Instant::now() < self.faults_end && rng().random_bool(probability);
        if occurs {
            self.simulation.cover(name);
        }
        occurs
    }

    /// An assertion for other tasks, whose panics would not fail the test.
    pub(super) fn check(&self, holds: bool, violation: &str) {
        if !holds {
            self.simulation.state().model.group.violations.push(format!("{}: {violation}", self.client_id));
        }
    }

    pub(super) async fn process(&self, consumer: &Consumer, records: Vec<ConsumerRecord>) {
        for record in &records {
            self.simulation.state().model.group.check_owner(&self.client_id, "read", record.partition);
            self.check(!self.callbacks.is_running.load(Relaxed), "a record during a callback");
            self.check(!self.callbacks.has_panicked.load(Relaxed), "a record after a panic");
        }
        if records.is_empty() {
            return;
        }
        self.work(0.005, 200).await;
        if self.commits == Commits::AfterFlush {
            return self.buffer.lock().await.extend(records);
        }
        self.write(&records);
        if self.commits == Commits::Stored {
            // The partition of a split stream may have been revoked.
            _ = consumer.store_records(&records);
        }
    }

    async fn work(&self, stall_probability: f64, delay_max_ms: u64) {
        if self.has_fault("stall", stall_probability) {
            sleep(MAX_POLL_INTERVAL.mul_f64(rng().random_range(0.5..1.5))).await;
        }
        sleep(random_delay(delay_max_ms)).await;
    }

    fn write(&self, records: &[ConsumerRecord]) {
        for record in records {
            self.simulation.state().model.group.unprocessed.remove(&(record.partition, record.offset));
        }
    }

    pub(super) async fn flush_and_commit(&self, consumer: &Consumer) {
        let mut buffer = self.buffer.lock().await;
        let records = std::mem::take(&mut *buffer);
        if !records.is_empty() {
            sleep(ms(rng().random_range(0..300))).await;
            self.write(&records);
        }
        if matches!(self.commits, Commits::Manual | Commits::AfterFlush) {
            maybe_drop(&self.simulation, consumer.commit()).await;
        }
    }

    async fn callback(&self, name: &'static str, consumer: &Consumer, partitions: &[TopicPartition]) {
        let Callbacks { assigned, is_running, has_panicked } = &self.callbacks;
        self.simulation.cover(name);
        self.check(!is_running.swap(true, Relaxed), "a callback before the end of another");
        self.check(!has_panicked.load(Relaxed), "a callback after a panic");
        for TopicPartition { partition, .. } in partitions {
            let mut assigned = assigned.lock();
            let is_change = if name == "assigned" { assigned.insert(*partition) } else { assigned.remove(partition) };
            self.check(is_change, &format!("{name} is repeated for partition {partition}"));
        }
        self.work(0.02, 2000).await;
        if self.has_fault("panic", 0.03) {
            has_panicked.store(true, Relaxed);
            is_running.store(false, Relaxed);
            // Unlike `panic!`, this prints nothing.
            std::panic::resume_unwind(Box::new("the database is down"));
        }
        if name != "assigned" {
            self.flush_and_commit(consumer).await;
        }
        is_running.store(false, Relaxed);
    }
}

impl RebalanceListener for Arc<Sink> {
    async fn assigned(&self, consumer: &Consumer, partitions: &[TopicPartition]) {
        self.callback("assigned", consumer, partitions).await;
    }

    async fn revoked(&self, consumer: &Consumer, partitions: &[TopicPartition]) {
        self.callback("revoked", consumer, partitions).await;
    }

    async fn lost(&self, consumer: &Consumer, partitions: &[TopicPartition]) {
        self.callback("lost", consumer, partitions).await;
    }
}
