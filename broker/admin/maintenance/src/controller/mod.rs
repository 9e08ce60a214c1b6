//! Runs the [`Controller`] while this broker leads the metadata. It has a thread of its own, because
//! planning for 100,000 partitions would stall a shard.

mod removal;

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use leat_admin::cluster::observe::observe;
use leat_controller::controller::Controller;
use leat_controller::{BrokerObservation, Cluster, Observations, Settings};
use leat_metadata::{ApiError, Kind, Record};
use leat_node::clock::now_ms;
use leat_node::server::Server;
use tokio::sync::watch;

/// Time between checks for work, which read only local state.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The pause after a step is this many times as long as the step, up to `PAUSE_MAX`, so that a large
/// cluster is not observed continuously.
const PAUSE_FACTOR: u32 = 2;
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// Starts the thread, which exits once `stop` is set. It sets `is_decommissioned` when this broker's
/// own decommissioning is complete.
pub fn start(
    server: &Arc<Server>,
    is_decommissioned: Arc<AtomicBool>,
    mut stop: watch::Receiver<bool>,
) -> io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let server = server.clone();
    let tasks = async move {
        tokio::select! {
            _ = async { tokio::join!(run(&server), removal::watch(&server, &is_decommissioned)) } => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    };
    let run = move || {
        runtime.block_on(tasks);
        // A lookup of a host name must not delay the shutdown.
        runtime.shutdown_background();
    };
    thread::Builder::new().name("leat-controller".into()).spawn(run)
}

async fn run(server: &Arc<Server>) {
    // The controller of one epoch of leadership. After a gap, its timers would be wrong.
    let mut leadership: Option<(i32, Controller)> = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if !server.metadata.is_ready_leader() {
            if leadership.take().is_some() {
                server.set_balancer_status(None);
                server.metrics.controller_moves_pending.set(0);
            }
            continue;
        }
        let epoch = server.metadata.leader().1;
        leadership.take_if(|(previous_epoch, _)| *previous_epoch != epoch);
        let (_, controller) = leadership.get_or_insert_with(|| (epoch, Controller::default()));
        if check(server, controller) {
            let started_at = Instant::now();
            step(server, controller).await;
            // The controller has to see the new moves in order to notice their cancellation.
            check(server, controller);
            let pause = (started_at.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
            tokio::time::sleep(pause.saturating_sub(CHECK_INTERVAL)).await;
        }
    }
}

/// Publishes the controller's state, and returns whether a step is due.
fn check(server: &Server, controller: &mut Controller) -> bool {
    let (image, alive) = (server.image(), server.peers.alive());
    let broker = |incarnation| BrokerObservation { incarnation, ..BrokerObservation::default() };
    let brokers = alive.iter().map(|(node, incarnation)| (*node, broker(*incarnation))).collect();
    let observed = Observations { now_ms: now_ms(), brokers, ..Observations::default() };
    let cluster = Cluster { image: &image, observed: &observed, settings: &Settings::new(&server.config(), &image) };
    let is_due = controller.is_due(cluster);
    server.set_balancer_status(Some((controller.status(cluster), &image)));
    server.metrics.controller_moves_pending.set(i64::try_from(controller.pending_moves()).unwrap_or(i64::MAX));
    is_due
}

/// Plans without the planning lock, which operators' changes would wait for. The records'
/// preconditions reject those that are outdated when they are applied.
async fn step(server: &Arc<Server>, controller: &mut Controller) {
    let observed = observe(server).await;
    let image = server.image();
    let settings = Settings::new(&server.config(), &image);
    let records = controller.step(Cluster { image: &image, observed: &observed, settings: &settings });
    if records.is_empty() || !server.metadata.is_ready_leader() {
        return;
    }
    match server.commit_records(records.clone()).await {
        Ok(outcomes) => {
            let applied = records.iter().zip(outcomes).filter(|(_, outcome)| outcome.is_ok());
            applied.for_each(|(record, _)| report(server, record));
        }
        Err(ApiError { message: reason, .. }) => tracing::warn!(%reason, "could not commit the controller's changes"),
    }
}

/// Logs and counts an applied record.
fn report(server: &Server, record: &Record) {
    match &record.kind {
        Some(Kind::PartitionReassigned(record)) => {
            let image = server.image();
            let topic = uuid::Uuid::from_slice(&record.topic_id).ok().and_then(|id| image.topic_by_id(id));
            let partition = format!("{}-{}", topic.map_or("", |topic| &topic.name), record.partition);
            match &record.target {
                Some(target) => {
                    server.metrics.controller_moves_started.inc();
                    tracing::info!(%partition, to = ?target.nodes, "the controller started a move");
                }
                None => tracing::warn!(%partition, "the controller cancelled a move to a broker that is down"),
            }
        }
        Some(Kind::BrokerUnregistered(record)) => {
            tracing::info!(node = record.node_id, "unregistered a decommissioned broker");
        }
        _ => {}
    }
}
