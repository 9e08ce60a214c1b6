//! Pauses a pipeline that endangers this broker, even if the broker dies of it.
//!
//! The decision is written to a local file, and then committed to the metadata. It is never inferred
//! from an unclean start, so a broker that is killed for another reason pauses nothing.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_metadata::INTEGRITY_LEVEL;
use leat_storage::quarantine::{self, Reasons, abort};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::Pipelines;
use crate::account::Reservation;

/// How often the slices in progress are checked.
const WATCH_INTERVAL: Duration = Duration::from_millis(10);

/// How often a broker that has just started checks whether it has the metadata.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(200);

/// How long an abort waits after the commit, for the other brokers to learn of it.
const PROPAGATION_DELAY: Duration = Duration::from_secs(1);

/// The pipelines that this broker treats as paused until the metadata says so.
#[derive(Debug)]
pub(crate) struct Quarantine {
    pipelines: Arc<Pipelines>,
    reasons: watch::Sender<Reasons>,
}

/// A slice that is seen more than once.
struct LongSlice {
    started_at: Instant,
    unaccounted_bytes: u64,
    growth: Reservation,
}

impl Quarantine {
    pub(crate) fn load(pipelines: Arc<Pipelines>) -> Quarantine {
        let reasons = quarantine::load(&pipelines.server.env, &pipelines.server.directory).unwrap_or_else(|error| {
            tracing::warn!(%error, "ignoring the list of quarantined pipelines");
            Reasons::new()
        });
        Quarantine { pipelines, reasons: watch::Sender::new(reasons) }
    }

    pub(crate) fn reason(&self, pipeline: u64) -> Option<Arc<str>> {
        self.reasons.borrow().get(&pipeline).map(|reason| Arc::from(reason.as_str()))
    }

    pub(crate) fn changes(&self) -> watch::Receiver<Reasons> {
        self.reasons.subscribe()
    }

    /// Pauses a pipeline. The first reason stays.
    pub(crate) fn add(&self, pipeline: u64, reason: String) {
        if self.reason(pipeline).is_none() {
            self.reasons.send_modify(|reasons| drop(reasons.insert(pipeline, reason)));
            self.save();
        }
    }

    /// Blocks instead of queueing behind other writes: the process may have only milliseconds left.
    fn save(&self) {
        let server = &self.pipelines.server;
        if server.image().level() >= INTEGRITY_LEVEL
            && let Err(error) = quarantine::save(&server.env, &server.directory, &self.reasons.borrow())
        {
            tracing::warn!(%error, "could not save the list of quarantined pipelines");
        }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(&self) -> Infallible {
        tokio::select! {
            never = self.commit_pauses() => never,
            never = self.watch_slices() => never,
        }
    }

    async fn commit_pauses(&self) -> Infallible {
        let mut changes = self.changes();
        loop {
            let first = changes.borrow_and_update().clone().pop_first();
            let Some((pipeline, reason)) = first else {
                let _ = changes.changed().await;
                continue;
            };
            if self.pipelines.server.is_caught_up() {
                crate::pause(&self.pipelines, pipeline, &reason).await;
                self.reasons.send_modify(|reasons| drop(reasons.remove(&pipeline)));
                self.save();
            } else {
                sleep(CATCH_UP_INTERVAL).await;
            }
        }
    }

    /// Finds the slice that is aborting the process, or filling its memory.
    async fn watch_slices(&self) -> Infallible {
        let mut long_slice = None;
        loop {
            if long_slice.is_none() {
                self.pipelines.scheduler.wait_until_busy().await;
            }
            sleep(WATCH_INTERVAL).await;
            if let Some(pipeline) = abort::aborting_owner() {
                self.record_abort(pipeline as u64).await;
            }
            long_slice = self.charge_oldest_slice(long_slice);
        }
    }

    /// A slice reports its memory only when it ends. Until then, the oldest is charged with whatever
    /// the process gains beyond all budgets, so that its account is the one that gets cancelled.
    fn charge_oldest_slice(&self, known: Option<LongSlice>) -> Option<LongSlice> {
        let (account, started_at) = self.pipelines.scheduler.oldest_slice()?;
        let unaccounted_bytes = self.pipelines.memory.unaccounted_bytes();
        let known = known.filter(|slice| slice.started_at == started_at);
        let mut slice =
            known.unwrap_or_else(|| LongSlice { started_at, unaccounted_bytes, growth: account.reservation() });
        slice.growth.set_state(unaccounted_bytes.saturating_sub(slice.unaccounted_bytes), 0);
        self.pipelines.memory.check_process();
        Some(slice)
    }

    /// Commits the pause before the process ends, so that no other broker takes the pipeline over.
    async fn record_abort(&self, pipeline: u64) {
        let server = &self.pipelines.server;
        let node = server.node_id;
        self.add(pipeline, format!("it crashed broker {node}, whose log has the cause: please report this bug"));
        let _ = self.changes().wait_for(|reasons| !reasons.contains_key(&pipeline)).await;
        if server.peers.is_clustered() {
            sleep(PROPAGATION_DELAY).await;
        }
        abort::proceed();
        std::future::pending().await
    }
}
