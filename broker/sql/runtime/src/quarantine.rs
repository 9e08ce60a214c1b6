//! Pauses a pipeline that endangers this broker, even if the broker dies of it.
//!
//! The decision is written to a local file, and then committed to the metadata. It is never inferred
//! from an unclean start, so a broker that is killed for another reason pauses nothing.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use leat_metadata::record::ReasonCode;
use leat_metadata::{Image, Statement};
use leat_node::server::Server;
use leat_sql_catalog::Catalog;
use leat_storage::quarantine::{self, Reasons, abort};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::Pipelines;
use crate::scheduler::WatchedSlices;
use crate::task::faults;

/// How often the slices in progress are checked.
const WATCH_INTERVAL: Duration = Duration::from_millis(10);

/// How often a broker that has just started checks whether it has the metadata.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(200);

/// How long an abort waits after the commit, for the other brokers to learn of it.
const PROPAGATION_DELAY: Duration = Duration::from_secs(1);

/// How often an abort of the planner is looked for while no slice runs.
const IDLE_WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// Marks the number of a statement that has crashed the planner. A pause would not keep it from being
/// compiled, so it stays in the file.
const PLANNER_FLAG: u64 = 1 << 63;

/// The statements that this broker must not compile. [`Quarantine::load`] reports an unreadable file.
pub(crate) fn planner_crashes(server: &Server) -> Reasons {
    let flagged = quarantine::load(&server.env, &server.directory).unwrap_or_default().split_off(&PLANNER_FLAG);
    flagged.into_iter().map(|(key, reason)| (key & !PLANNER_FLAG, reason)).collect()
}

/// Compiles the statements of an image, so that an abort is attributed to the one that causes it.
pub(crate) fn compile(previous: &Catalog, image: &Image) -> Catalog {
    let observer = |statement: &Statement| {
        abort::set_owner(usize::try_from(statement.number | PLANNER_FLAG).ok());
        faults::inject_into_planner(statement);
    };
    let catalog = previous.with_statements(image.statements().cloned().collect(), &observer);
    abort::set_owner(None);
    catalog
}

/// The pipelines that this broker treats as paused until the metadata says so.
#[derive(Debug)]
pub(crate) struct Quarantine {
    pipelines: Arc<Pipelines>,
    reasons: watch::Sender<Reasons>,
    /// Pipelines that still run, but are paused if the process dies during their current slice.
    suspects: Mutex<Reasons>,
}

impl Quarantine {
    pub(crate) fn load(pipelines: Arc<Pipelines>) -> Quarantine {
        let reasons = quarantine::load(&pipelines.server.env, &pipelines.server.directory).unwrap_or_else(|error| {
            tracing::warn!(%error, "ignoring the list of quarantined pipelines");
            Reasons::new()
        });
        Quarantine { pipelines, reasons: watch::Sender::new(reasons), suspects: Mutex::default() }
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
        // The lock also orders the writes of different threads.
        let suspects = self.suspects.lock();
        let mut reasons = Reasons::clone(&suspects);
        reasons.extend(self.reasons.borrow().clone());
        if let Err(error) = quarantine::save(&server.env, &server.directory, &reasons) {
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
            let first = changes.borrow_and_update().clone().pop_first().filter(|(key, _)| *key < PLANNER_FLAG);
            let Some((pipeline, reason)) = first else {
                let _ = changes.changed().await;
                continue;
            };
            if self.pipelines.server.is_caught_up() {
                crate::pause(&self.pipelines, pipeline, ReasonCode::Quarantine.into(), &reason).await;
                self.reasons.send_modify(|reasons| drop(reasons.remove(&pipeline)));
                self.save();
            } else {
                sleep(CATCH_UP_INTERVAL).await;
            }
        }
    }

    /// Finds the slice that is aborting the process, or filling its memory.
    async fn watch_slices(&self) -> Infallible {
        let mut long_slices = WatchedSlices::default();
        loop {
            if long_slices.is_empty() {
                let _ = timeout(IDLE_WATCH_INTERVAL, self.pipelines.scheduler.wait_until_busy()).await;
            }
            sleep(WATCH_INTERVAL).await;
            if let Some(pipeline) = abort::aborting_owner() {
                self.record_abort(pipeline as u64).await;
            }
            self.charge_long_slices(&mut long_slices);
        }
    }

    /// Charges slices with their memory, so that the right account is cancelled. That may come too
    /// late to be saved, so a pipeline whose slice takes more than any may reserve is saved before.
    fn charge_long_slices(&self, long_slices: &mut WatchedSlices) {
        let (pool, mut running) = (&self.pipelines.memory, self.pipelines.scheduler.running_slices());
        running.retain(|slice| slice.started_at.elapsed() >= WATCH_INTERVAL);
        let (node, mut suspects) = (self.pipelines.server.node_id, Reasons::new());
        for memory in long_slices.select(running, pool.unaccounted_bytes()) {
            if memory.update() > pool.request_bytes_max()
                && let Some(pipeline) = memory.slice.account.pipeline()
            {
                let reason = format!(
                    "broker {node} died while it was running out of memory for this pipeline: raise leat.memory.bytes"
                );
                suspects.insert(pipeline, reason);
            }
        }
        let previous = std::mem::replace(&mut *self.suspects.lock(), suspects.clone());
        if previous != suspects {
            self.save();
        }
        pool.check_process();
    }

    /// Commits the pause before the process ends, so that no other broker takes the pipeline over.
    async fn record_abort(&self, pipeline: u64) {
        let server = &self.pipelines.server;
        let node = server.node_id;
        if pipeline >= PLANNER_FLAG {
            let reason = format!(
                "it crashed the planner of broker {node}: please report this bug. Run DROP PIPELINE, or to try again, \
                 delete the file quarantine in that broker's data directory and restart it"
            );
            tracing::error!(statement = pipeline & !PLANNER_FLAG, reason, "quarantined a statement");
            self.add(pipeline, reason);
            abort::proceed();
            return std::future::pending().await;
        }
        self.add(pipeline, format!("it crashed broker {node}, whose log has the cause: please report this bug"));
        let _ = self.changes().wait_for(|reasons| !reasons.contains_key(&pipeline)).await;
        if server.peers.is_clustered() {
            sleep(PROPAGATION_DELAY).await;
        }
        abort::proceed();
        std::future::pending().await
    }
}
