//! Runs the tasks of the partitions of the state topic that this broker leads. Each partition with a
//! task gets a thread, so a cluster without connectors has none, and no timer.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use leat_admin::Admin;
use leat_authorizer::Caller;
use leat_connector_api::Reporter;
use leat_metadata::{CONNECTOR_STATE_PARTITIONS, CONNECTOR_STATE_TOPIC, Image};
use leat_node::server::Server;
use leat_node::shard::Command;
use leat_protocol::Uuid;
use leat_sql_runtime::{PLANNER_STACK_BYTES, Pipelines};
use leat_storage::GroupId;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::{self, JoinSet, LocalSet};
use tokio::time::sleep;

use crate::assignment::{Assignment, assignments};
use crate::orphans;
use crate::task::{Task, unresolved_table};

const LEADERSHIP_CHECK_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The priority of SQL's operators, below that of the log.
const NICE_INCREMENT: i32 = 5;

/// The connector threads of a broker.
#[derive(Debug)]
pub struct Supervisor {
    pipelines: Arc<Pipelines>,
    is_stopping: watch::Sender<bool>,
    /// By partition of the state topic.
    threads: Mutex<BTreeMap<i32, JoinHandle<()>>>,
}

impl Supervisor {
    /// Call this once the broker serves clients.
    pub fn start(pipelines: &Arc<Pipelines>) -> Arc<Supervisor> {
        let (is_stopping, threads) = (watch::Sender::new(false), Mutex::default());
        let supervisor = Arc::new(Supervisor { pipelines: pipelines.clone(), is_stopping, threads });
        let on_shard = supervisor.clone();
        pipelines.server.shards()[0].send(Command::Run(Box::new(move || drop(task::spawn_local(on_shard.run())))));
        supervisor
    }

    /// Blocks until all tasks have ended. Sinks store their positions, so the broker must still serve.
    pub fn stop(&self) {
        self.is_stopping.send_replace(true);
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads.into_values() {
            let _ = thread.join();
        }
    }

    async fn run(self: Arc<Self>) {
        let (mut changes, mut status) = (self.pipelines.server.applied(), None);
        loop {
            changes.mark_unchanged();
            let image = self.pipelines.server.image();
            if let Err(reason) = self.start_threads(&image).await {
                let status = status.get_or_insert_with(|| self.pipelines.connectors.statuses.register());
                status.start(&Vec::from_iter(image.connectors().map(|it| unresolved_table(it))));
                status.retrying(&reason);
                sleep(RETRY_INTERVAL).await;
                continue;
            }
            status = None;
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Creates the state topic and the threads that the connectors need.
    async fn start_threads(&self, image: &Image) -> Result<(), String> {
        let server = &self.pipelines.server;
        if image.connectors().next().is_none() {
            return Ok(());
        }
        let Some(topic) = image.topic(CONNECTOR_STATE_TOPIC) else {
            let caller = Caller::internal();
            let created = Admin::new(server).create_coordinator_topic(&caller, CONNECTOR_STATE_TOPIC).await;
            // All brokers try at once.
            let error = created.err().filter(|_| server.image().topic(CONNECTOR_STATE_TOPIC).is_none());
            return error.map_or(Ok(()), |error| Err(format!("cannot create {CONNECTOR_STATE_TOPIC}: {error}")));
        };
        let is_compacted = topic.configs.get("cleanup.policy").is_some_and(|policy| policy == "compact");
        if topic.partition_count() < CONNECTOR_STATE_PARTITIONS || !is_compacted {
            return Err(format!(
                "{CONNECTOR_STATE_TOPIC} needs {CONNECTOR_STATE_PARTITIONS} partitions and cleanup.policy=compact; \
                 alter the topic"
            ));
        }
        let mut threads = self.threads.lock();
        for partition in image.connectors().map(|it| it.state_partition()) {
            if let Entry::Vacant(entry) = threads.entry(partition)
                && !*self.is_stopping.borrow()
            {
                entry.insert(self.spawn(partition).map_err(|error| format!("cannot start a thread: {error}"))?);
            }
        }
        Ok(())
    }

    fn spawn(&self, partition: i32) -> io::Result<JoinHandle<()>> {
        let (pipelines, is_stopping) = (self.pipelines.clone(), self.is_stopping.subscribe());
        thread::Builder::new().name("leat-connectors".into()).stack_size(PLANNER_STACK_BYTES).spawn(move || {
            // On Linux, this affects only the calling thread.
            if let Err(error) = rustix::process::nice(NICE_INCREMENT) {
                tracing::debug!(%error, "could not lower the priority of a thread");
            }
            while !*is_stopping.borrow() {
                match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                    Ok(runtime) => {
                        LocalSet::new().block_on(&runtime, run_partition(pipelines, partition, is_stopping));
                        // A DNS lookup cannot be cancelled.
                        return runtime.shutdown_background();
                    }
                    Err(error) => tracing::error!(%error, "cannot start the runtime of connectors; retrying"),
                }
                thread::sleep(RETRY_INTERVAL);
            }
        })
    }
}

struct RunningTask {
    group: GroupId,
    /// The task ends soon after this is dropped.
    assignment: Option<watch::Sender<Assignment>>,
    handle: task::JoinHandle<()>,
}

async fn run_partition(pipelines: Arc<Pipelines>, partition: i32, mut is_stopping: watch::Receiver<bool>) {
    let server = &pipelines.server;
    let (mut changes, mut running) = (server.applied(), BTreeMap::<Uuid, RunningTask>::new());
    let mut assigned = assignments(&pipelines, &server.image(), partition);
    let (mut previous_group, mut deletion) = (None, JoinSet::new());
    loop {
        let (led_group, previous_count) = (led_group(server, partition), running.len());
        running.retain(|id, task| {
            match (assigned.get(id).filter(|_| led_group == Some(task.group)), &task.assignment) {
                (Some(new), Some(sender)) if *sender.borrow() == *new => {}
                (Some(new), Some(sender)) => drop(sender.send_replace(new.clone())),
                _ => task.assignment = None,
            }
            !task.handle.is_finished()
        });
        if std::mem::replace(&mut previous_group, led_group) != led_group || running.len() < previous_count {
            deletion.shutdown().await;
            if let Some(group) = led_group {
                deletion.spawn_local(orphans::delete(pipelines.clone(), group));
            }
        }
        for (id, assignment) in &assigned {
            let (Some(group), Entry::Vacant(entry)) = (led_group, running.entry(*id)) else { continue };
            let (sender, receiver) = watch::channel(assignment.clone());
            let handle = task::spawn_local(Task::new(&pipelines, *id, group).run(receiver));
            entry.insert(RunningTask { group, assignment: Some(sender), handle });
        }
        tokio::select! {
            _ = changes.changed() => assigned = assignments(&pipelines, &server.image(), partition),
            () = sleep(LEADERSHIP_CHECK_INTERVAL), if !assigned.is_empty() || !running.is_empty() => {}
            _ = is_stopping.wait_for(|is_stopping| *is_stopping) => break,
        }
    }
    futures_util::future::join_all(running.into_values().map(|task| task.handle)).await;
}

/// A partition of the state topic, if this broker leads it and is not fenced.
pub(crate) fn led_group(server: &Server, partition: i32) -> Option<GroupId> {
    let partition = server.partitions.get(server.image().topic(CONNECTOR_STATE_TOPIC)?.id, partition)?;
    (partition.is_local_leader() && server.peers.fence.reason().is_none()).then_some(partition.group)
}
