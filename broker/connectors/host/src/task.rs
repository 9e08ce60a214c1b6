//! A task: cleans up after its dropped tables, and runs its driver until its assignment changes.

use std::cell::RefCell;
use std::collections::HashSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use leat_connector_api::{Context, Dialer, Direction, Driver, Error, Reporter, Result, Table};
use leat_metadata::ConnectorState::{Dropped, Running};
use leat_metadata::{Connector, ConnectorChange, Record};
use leat_node::server::Server;
use leat_planner::compile::Definition;
use leat_protocol::Uuid;
use leat_sql_runtime::account::{Account, Reservation};
use leat_sql_runtime::boundary::Gate;
use leat_sql_runtime::connectors::status::TaskStatus;
use leat_sql_runtime::{Pipelines, connectors};
use leat_storage::GroupId;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::assignment::{Assignment, assignments};
use crate::clients::{CLUSTER_TIMEOUT, RECORD_BYTES_MAX, unavailable};
use crate::sink;
use crate::source::{self, Output};
use crate::state::StateLog;

pub(crate) const BACKOFF_MIN: Duration = Duration::from_millis(100);
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// How long a sink that has stopped may take to store its position.
const SINK_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A cleanup interrupts the task's other tables for at most this long, at this interval.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(30);
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);

/// Even the smallest broker accepts rows of this size.
const MESSAGE_BYTES_MIN: usize = 17 << 20;

pub(crate) struct Task {
    pub(crate) pipelines: Arc<Pipelines>,
    pub(crate) server: Arc<Server>,
    pub(crate) id: Uuid,
    /// Its partition of the state topic.
    pub(crate) group: GroupId,
    pub(crate) status: Arc<TaskStatus>,
    pub(crate) account: Arc<Account>,
    /// Of the dropped tables, whose errors do not concern the others.
    cleanup_status: Arc<TaskStatus>,
    /// See [`connectors::evolution::switch_readers`].
    switched: RefCell<HashSet<(Uuid, u64, u32)>>,
    dialer: Dialer,
}

/// When the next attempt follows one that has not failed.
enum NextAttempt {
    AfterBackoff,
    AfterChange,
}

impl Task {
    pub(crate) fn new(pipelines: &Arc<Pipelines>, id: Uuid, group: GroupId) -> Task {
        Task {
            pipelines: pipelines.clone(),
            server: pipelines.server.clone(),
            id,
            group,
            status: pipelines.connectors.statuses.register(),
            // Its buffers are bounded, so it waits for memory and is never cancelled to free some.
            account: pipelines.memory.script(),
            cleanup_status: pipelines.connectors.statuses.register(),
            switched: RefCell::default(),
            dialer: Dialer::new(&pipelines.server.config()),
        }
    }

    /// Runs until the sender is dropped.
    pub(crate) async fn run(self, mut changes: watch::Receiver<Assignment>) {
        let mut log = StateLog::new(&self);
        while changes.has_changed().is_ok() {
            let assignment = changes.borrow_and_update().clone();
            let is_sink = self.driver(&assignment).is_ok_and(|it| matches!(it.direction(), Direction::Sink(_)));
            let interrupt = async {
                changed(&changes).await;
                if is_sink {
                    sleep(SINK_CLOSE_TIMEOUT).await;
                }
                // The snapshot would start again, and the new tables need theirs only after it.
                while self.status.is_copying()
                    && changes.has_changed().is_ok()
                    && changes.borrow().only_adds_to(&assignment)
                {
                    sleep(BACKOFF_MIN).await;
                }
            };
            tokio::select! {
                biased;
                () = interrupt => {}
                () = self.run_until_changed(&assignment, &changes, &mut log) => {}
            }
        }
    }

    async fn run_until_changed(
        &self,
        assignment: &Assignment,
        changes: &watch::Receiver<Assignment>,
        log: &mut StateLog<'_>,
    ) {
        let (mut backoff, mut gate) = (BACKOFF_MIN, None);
        loop {
            self.status.start(&Vec::from_iter(assignment.live().map(unresolved_table)));
            self.cleanup_status.start(&Vec::from_iter(assignment.in_state(Dropped).map(unresolved_table)));
            let error = match catch_panic(self.attempt(assignment, changes, log, &mut gate)).await {
                Ok(NextAttempt::AfterChange) => return changed(changes).await,
                Ok(NextAttempt::AfterBackoff) => None,
                Err(Error::Fatal(reason)) if assignment.has(Running) => {
                    self.fail(log, assignment.in_state(Running), &reason).await.err()
                }
                Err(error) => Some(error),
            };
            if let Some(error) = error {
                let status = if assignment.live().next().is_some() { &self.status } else { &self.cleanup_status };
                status.retrying(&error.to_string());
            }
            if self.status.has_run() {
                backoff = BACKOFF_MIN;
            }
            if timeout(backoff, changed(changes)).await.is_ok() {
                return;
            }
            backoff = BACKOFF_MAX.min(backoff * 2);
        }
    }

    async fn attempt(
        &self,
        assignment: &Assignment,
        changes: &watch::Receiver<Assignment>,
        log: &mut StateLog<'_>,
        gate: &mut Option<Gate>,
    ) -> Result<NextAttempt> {
        // Even if all tables are paused, since an open transaction would block their readers.
        log.open().await?;
        if !self.is_current(assignment).await? {
            return Ok(NextAttempt::AfterBackoff);
        }
        if let Some((connector, reason)) = assignment.denials.first() {
            return self.fail(log, [connector], reason).await.map(|()| NextAttempt::AfterBackoff);
        }
        let driver = self.driver(assignment)?;
        if assignment.has(Dropped) && (self.clean_up(&*driver, assignment, log).await? || !assignment.has(Running)) {
            return Ok(NextAttempt::AfterBackoff);
        }
        let live = Vec::from_iter(assignment.live());
        if !assignment.has(Running) {
            if let Direction::Source(driver) = driver.direction() {
                *gate = Some(source::gate(self, driver, &live, log)?);
            }
            log.close();
            let state = log.position();
            let monitor = async {
                match driver.direction() {
                    Direction::Sink(_) => sink::monitor_backlog(self, live[0], &state).await,
                    Direction::Source(driver) => source::monitor_backlog(self, driver, &live, &state).await,
                }
            };
            tokio::select! {
                () = changed(changes) => {}
                () = monitor => {}
                () = self.wait_for_election(log.leader_epoch()), if gate.is_some() => return Ok(NextAttempt::AfterBackoff),
            }
            return Ok(NextAttempt::AfterChange);
        }
        let tables = self.resolve(&live).await?;
        tables.iter().for_each(|table| self.status.set_warning(table.id, source::BACKLOG_WARNING, None));
        match driver.direction() {
            Direction::Sink(driver) => sink::run(self, driver, live[0], &tables[0], log, changed(changes)).await?,
            Direction::Source(driver) => {
                let gate = gate.insert(source::gate(self, driver, &live, log)?);
                for connector in &live {
                    let topic = connector.topic_id();
                    connectors::evolution::switch_readers(&self.server, topic, &self.switched)
                        .await
                        .map_err(unavailable)?;
                }
                let mut output = Output::new(self, &live, log, gate)?;
                let result = tokio::select! {
                    result = driver.run(self.context(), &tables, &mut output) => result,
                    () = source::report_progress(self, &live) => Ok(()),
                    () = self.next_cleanup(), if assignment.has(Dropped) => Ok(()),
                };
                drop(output);
                source::wait_for_evolutions(self, driver, &live, log, gate).await;
                result?;
            }
        }
        Ok(NextAttempt::AfterBackoff)
    }

    /// Completes once the task's partition has another epoch. No request passes the gate of an earlier one.
    async fn wait_for_election(&self, leader_epoch: Option<i32>) {
        while self.server.partition_of(self.group).map(|partition| partition.leader_epoch()) == leader_epoch {
            sleep(BACKOFF_MAX).await;
        }
    }

    /// The tables for the driver. The status gets their secrets, to remove them from messages.
    pub(crate) async fn resolve(&self, live: &[&Connector]) -> Result<Vec<Table>> {
        let mut tables = Vec::new();
        for connector in live {
            tables.push(connectors::table(&self.pipelines, connector).await?);
        }
        self.status.start(&tables);
        Ok(tables)
    }

    /// Whether the assignment is the cluster's latest, and was not inherited from another cluster.
    async fn is_current(&self, assignment: &Assignment) -> Result<bool> {
        let server = &self.server;
        if !assignment.is_sql_enabled {
            return Err(Error::Transient(format!("SQL is off on broker {} (leat.sql.enable=false)", server.node_id)));
        }
        server.sync_image(CLUSTER_TIMEOUT).await.map_err(|error| unavailable(error.message))?;
        let image = server.image();
        let is_latest = assignments(&self.pipelines, &image, self.group.partition).get(&self.id) == Some(assignment);
        Ok(is_latest && connectors::pause_inherited(server, &image).await)
    }

    /// Returns whether a cleanup has completed.
    async fn clean_up(&self, driver: &dyn Driver, assignment: &Assignment, log: &mut StateLog<'_>) -> Result<bool> {
        let cx = Context { reporter: &*self.cleanup_status, ..self.context() };
        let (is_last, mut removals) = (assignment.live().next().is_none(), Vec::new());
        let mut tables = Vec::from_iter(assignment.in_state(Dropped).map(unresolved_table));
        for (index, connector) in assignment.in_state(Dropped).enumerate() {
            let cleanup = async {
                tables[index] = connectors::table(&self.pipelines, connector).await?;
                self.cleanup_status.start(&tables);
                driver.clean_up(cx, &tables[index], is_last).await
            };
            match timeout(CLEANUP_TIMEOUT, catch_panic(cleanup)).await {
                Ok(Ok(())) => removals.push(connector.change(ConnectorChange::Remove(true))),
                Ok(Err(error)) => self.cleanup_status.retrying(&error.to_string()),
                Err(_) => self.cleanup_status.retrying(&format!("the cleanup took longer than {CLEANUP_TIMEOUT:?}")),
            }
        }
        if removals.is_empty() {
            return Ok(false);
        }
        if is_last {
            log.delete().await?;
        }
        self.commit_metadata(removals).await.map(|()| true)
    }

    /// Waits until a cleanup that has failed may interrupt the driver.
    async fn next_cleanup(&self) {
        sleep(CLEANUP_INTERVAL).await;
        while self.status.is_snapshotting() {
            sleep(CLEANUP_INTERVAL).await;
        }
    }

    /// Stops connectors until `RESUME`.
    pub(crate) async fn fail(
        &self,
        log: &StateLog<'_>,
        connectors: impl IntoIterator<Item = &Connector>,
        reason: &str,
    ) -> Result<()> {
        // To a deposed task, the progress of its successor looks like a gap.
        log.confirm_ownership().await?;
        let reason = self.status.printable(reason);
        let failures = connectors.into_iter().map(|connector| {
            tracing::error!(connector = %connector.name, %reason, "a connector has stopped");
            connector.change(ConnectorChange::Fail(reason.clone()))
        });
        self.commit_metadata(failures.collect()).await
    }

    pub(crate) async fn commit_metadata(&self, records: Vec<Record>) -> Result<()> {
        let outcomes = self.server.commit_records(records).await.map_err(|error| unavailable(error.message))?;
        outcomes.into_iter().try_for_each(|outcome| outcome.map(drop).map_err(unavailable))
    }

    fn driver(&self, assignment: &Assignment) -> Result<Arc<dyn Driver>> {
        let kind = assignment.connectors.first().map_or("", |it| &it.kind);
        let unknown =
            || Error::Transient(format!("broker {} lacks the connector '{kind}'; upgrade it", self.server.node_id));
        self.pipelines.connectors.driver(kind).ok_or_else(unknown)
    }

    pub(crate) fn definition(&self, connector: &Connector) -> Result<Definition> {
        let image = self.server.image();
        let catalog = self.pipelines.catalog(&image);
        let definition = image.statement(&connector.name).and_then(|it| catalog.by_number(it.number)?.definition());
        definition.cloned().ok_or_else(|| Error::transient("its table was dropped"))
    }

    pub(crate) fn context(&self) -> Context<'_> {
        Context {
            dialer: &self.dialer,
            cluster_id: &self.server.cluster_id,
            task_id: self.id,
            message_bytes_max: (self.account.pool().limit_bytes() as usize).clamp(MESSAGE_BYTES_MIN, RECORD_BYTES_MAX),
            reporter: &*self.status,
        }
    }

    /// The size of a source's transaction and of a sink's fetch, unless one record is larger.
    pub(crate) fn buffer_bytes(&self) -> usize {
        (self.account.pool().limit_bytes() / 16).min(4 << 20) as usize
    }

    /// Waits for memory of SQL's budget.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<Reservation> {
        let bytes = (bytes as u64).min(self.account.pool().request_bytes_max());
        self.account.reserve(bytes).await.map_err(|cancellation| Error::Transient(cancellation.0))
    }
}

/// A table without options and columns, which is enough to report its status.
pub(crate) fn unresolved_table(connector: &Connector) -> Table {
    Table {
        id: connector.id(),
        name: connector.name.clone(),
        resync_id: connector.resync_id,
        is_paused: !matches!(connector.state(), Running | Dropped),
        ..Table::default()
    }
}

/// Completes once the assignment has changed or ended.
async fn changed(changes: &watch::Receiver<Assignment>) {
    let _ = changes.clone().changed().await;
}

async fn catch_panic<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let crashed = |_| Err(Error::fatal("the connector has crashed, which is a bug: report it with the broker's log"));
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(crashed)
}
