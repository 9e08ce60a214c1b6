//! What the tasks of this broker report. None of it is stored, so counts restart when a task moves.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use leat_connector_api::{Options, Reporter, Table};
use leat_protocol::Uuid;
use parking_lot::Mutex;

use super::warnings::Warnings;
use crate::connectors::scrub;

/// Messages quote other systems, which choose their length.
const MESSAGE_CHARS_MAX: usize = 2_000;
/// A driver that connects, moves no row, and fails again within this time has not recovered.
const RECOVERY_TIME: Duration = Duration::from_secs(3);

/// A source with more unread input is behind.
const BACKLOG_BYTES: u64 = 16 << 20;
const BACKLOG_RECORDS: u64 = 10_000;

/// What a task reports about one of its tables.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TableReport {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(super) resync_id: u64,
    /// Since the driver last started.
    #[prost(uint64, tag = "3")]
    pub(super) age_ms: u64,
    #[prost(bool, tag = "4")]
    pub(super) is_running: bool,
    /// Remains set while an interrupted snapshot is retried.
    #[prost(bool, tag = "5")]
    pub is_snapshotting: bool,
    #[prost(string, optional, tag = "6")]
    pub(super) error: Option<String>,
    /// For how long every attempt has failed.
    #[prost(uint64, tag = "7")]
    pub retrying_ms: u64,
    #[prost(uint64, tag = "8")]
    pub retries: u64,
    #[prost(uint64, tag = "9")]
    pub rows: u64,
    #[prost(uint64, tag = "10")]
    pub rejected: u64,
    #[prost(uint64, optional, tag = "11")]
    pub lag_records: Option<u64>,
    #[prost(uint64, optional, tag = "12")]
    pub lag_bytes: Option<u64>,
    #[prost(uint64, optional, tag = "13")]
    pub retained_bytes: Option<u64>,
    #[prost(string, repeated, tag = "14")]
    pub warnings: Vec<String>,
    /// Since it last rejected a record.
    #[prost(uint64, optional, tag = "15")]
    pub(super) rejection_age_ms: Option<u64>,
    /// Whether the task has stopped moving the table's records.
    #[prost(bool, tag = "20")]
    pub is_paused: bool,
    /// By partition, where a sink's topic ended when the sink last had nothing to deliver.
    #[prost(int64, repeated, tag = "21")]
    pub delivered_offsets: Vec<i64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TableReports {
    #[prost(message, repeated, tag = "1")]
    pub(super) tables: Vec<TableReport>,
}

/// The tasks that run on this broker.
#[derive(Debug, Default)]
pub struct Statuses(Mutex<Vec<Weak<TaskStatus>>>);

impl Statuses {
    /// The task is reported until its status is dropped.
    pub fn register(&self) -> Arc<TaskStatus> {
        let (status, mut tasks) = (Arc::new(TaskStatus::default()), self.0.lock());
        tasks.retain(|task| task.strong_count() > 0);
        tasks.push(Arc::downgrade(&status));
        status
    }

    pub(crate) fn reports(&self) -> TableReports {
        let tasks = self.0.lock();
        TableReports { tables: tasks.iter().filter_map(Weak::upgrade).flat_map(|task| task.reports()).collect() }
    }
}

/// The status of a task across the runs of its driver. It scrubs and logs the messages that it gets.
#[derive(Debug, Default)]
pub struct TaskStatus(Mutex<Progress>);

#[derive(Debug, Default)]
struct Progress {
    tables: BTreeMap<Uuid, TableProgress>,
    started_at: Option<Instant>,
    failing_since: Option<Instant>,
    /// `None` after a failure.
    running_since: Option<Instant>,
    has_run: bool,
}

#[derive(Debug, Default)]
struct TableProgress {
    name: String,
    options: Options,
    report: TableReport,
    warnings: Warnings,
    /// Since when and why this table alone cannot proceed.
    blocker: Option<(Instant, String)>,
    rejected_at: Option<Instant>,
}

impl Progress {
    fn failing_since(&self) -> Option<Instant> {
        self.failing_since.filter(|_| self.running_since.is_none_or(|since| since.elapsed() < RECOVERY_TIME))
    }

    fn printable(&self, message: &str) -> String {
        let scrubbed = self.tables.values().fold(message.to_owned(), |text, table| scrub(&table.options, &text));
        scrubbed.chars().take(MESSAGE_CHARS_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
    }

    fn update_all(&mut self, update: impl Fn(&mut TableReport)) {
        self.tables.values_mut().for_each(|table| update(&mut table.report));
    }

    fn names(&self) -> String {
        self.tables.values().map(|table| table.name.as_str()).collect::<Vec<_>>().join(",")
    }
}

impl TaskStatus {
    /// Precedes each attempt to run or clean up these tables, of which it reads the id, name, options,
    /// `is_paused` and `resync_id`. Their counts and last error remain; warnings, until `RESUME`.
    pub fn start(&self, tables: &[Table]) {
        let mut progress = self.0.lock();
        let mut previous = std::mem::take(&mut progress.tables);
        for table in tables {
            let mut old = previous.remove(&table.id).unwrap_or_default();
            if (old.report.is_paused && !table.is_paused) || old.report.resync_id != table.resync_id {
                old.warnings = Warnings::default();
            }
            let mut report = TableReport {
                id: table.id.as_bytes().to_vec(),
                resync_id: table.resync_id,
                is_running: false,
                is_paused: table.is_paused,
                ..old.report
            };
            report.error.take_if(|_| table.is_paused);
            report.lag_records.take_if(|_| table.is_paused);
            let (name, options) = (table.name.clone(), table.options.clone());
            progress.tables.insert(table.id, TableProgress { name, options, report, blocker: None, ..old });
        }
        (progress.started_at, progress.has_run) = (Some(Instant::now()), false);
    }

    /// Whether the driver has called [`Reporter::running`] since [`TaskStatus::start`].
    pub fn has_run(&self) -> bool {
        self.0.lock().has_run
    }

    pub fn is_snapshotting(&self) -> bool {
        self.0.lock().tables.values().any(|table| table.report.is_snapshotting)
    }

    /// Whether a snapshot makes progress.
    pub fn is_copying(&self) -> bool {
        let is_copying = |TableProgress { report, blocker, .. }: &TableProgress| {
            report.is_snapshotting && report.is_running && !report.is_paused && blocker.is_none()
        };
        self.0.lock().tables.values().any(is_copying)
    }

    /// Whether a source may owe records of a table: it does not run, takes a snapshot, or has a backlog.
    pub fn is_behind(&self, table: Uuid) -> bool {
        let progress = self.0.lock();
        let is_current = |TableProgress { report, blocker, .. }: &TableProgress| {
            let has_backlog = report.lag_bytes > Some(BACKLOG_BYTES) || report.lag_records > Some(BACKLOG_RECORDS);
            report.is_running && !report.is_paused && report.error.is_none() && blocker.is_none() && !has_backlog
        };
        // The tables of a task wait for each other's snapshots.
        progress.tables.values().any(|it| it.report.is_snapshotting && !it.report.is_paused)
            || !progress.tables.get(&table).is_some_and(is_current)
    }

    /// A message without secrets and control characters, and of bounded length.
    pub fn printable(&self, message: &str) -> String {
        self.0.lock().printable(message)
    }

    /// Counts records that were committed or delivered.
    pub fn add_rows(&self, table: Uuid, count: u64) {
        self.update(table, |report| report.rows += count);
        self.0.lock().failing_since.take_if(|_| count > 0);
    }

    pub fn set_delivered_offsets(&self, table: Uuid, offsets: Vec<i64>) {
        self.update(table, |report| report.delivered_offsets = offsets);
    }

    pub fn add_rejected(&self, table: Uuid, count: u64) {
        if let Some(table) = self.0.lock().tables.get_mut(&table).filter(|_| count > 0) {
            table.report.rejected += count;
            table.rejected_at = Some(Instant::now());
        }
    }

    fn add_warning(&self, table: Uuid, key: Option<&'static str>, message: &str) {
        let mut progress = self.0.lock();
        let warning = progress.printable(message);
        let Some(TableProgress { name, warnings, .. }) = progress.tables.get_mut(&table) else { return };
        if warnings.messages().all(|other| *other != warning) {
            tracing::warn!(connector = %name, %warning, "a connector has a warning");
        }
        warnings.insert(key, warning);
    }

    fn update(&self, table: Uuid, update: impl FnOnce(&mut TableReport)) {
        if let Some(table) = self.0.lock().tables.get_mut(&table) {
            update(&mut table.report);
        }
    }

    fn reports(&self) -> Vec<TableReport> {
        let progress = self.0.lock();
        let elapsed_ms = |since: Option<Instant>| since.map_or(0, |since| since.elapsed().as_millis() as u64);
        let (age_ms, retrying_ms) = (elapsed_ms(progress.started_at), elapsed_ms(progress.failing_since()));
        let report = |table: &TableProgress| TableReport {
            age_ms,
            retrying_ms: retrying_ms.max(elapsed_ms(table.blocker.as_ref().map(|(since, _)| *since))),
            error: table.blocker.as_ref().map(|(_, reason)| reason).or(table.report.error.as_ref()).cloned(),
            warnings: table.warnings.messages().cloned().collect(),
            rejection_age_ms: table.rejected_at.map(|at| elapsed_ms(Some(at))),
            ..table.report.clone()
        };
        progress.tables.values().map(report).collect()
    }
}

impl Reporter for TaskStatus {
    fn running(&self) {
        let mut progress = self.0.lock();
        if progress.failing_since.is_some() && progress.running_since.is_none() {
            tracing::info!(connectors = %progress.names(), "a connector has recovered");
        }
        progress.running_since.get_or_insert_with(Instant::now);
        progress.has_run = true;
        progress.update_all(|report| (report.is_running, report.error) = (true, None));
    }

    fn retrying(&self, error: &str) {
        let mut progress = self.0.lock();
        let error = progress.printable(error);
        if progress.tables.values().all(|table| table.report.error.as_ref() != Some(&error)) {
            tracing::warn!(connectors = %progress.names(), %error, "a connector retries");
        }
        (progress.failing_since, progress.running_since) = (progress.failing_since().or(Some(Instant::now())), None);
        progress.update_all(|report| (report.retries, report.error) = (report.retries + 1, Some(error.clone())));
    }

    fn blocked(&self, table: Uuid, reason: Option<&str>) {
        let mut progress = self.0.lock();
        let reason = reason.map(|reason| progress.printable(reason));
        let Some(TableProgress { name, blocker, .. }) = progress.tables.get_mut(&table) else { return };
        if let (None, Some(reason)) = (&*blocker, &reason) {
            tracing::warn!(connector = %name, %reason, "a connector is blocked");
        }
        let since = blocker.as_ref().map_or_else(Instant::now, |(since, _)| *since);
        *blocker = reason.map(|reason| (since, reason));
    }

    fn snapshotting(&self, table: Uuid, is_snapshotting: bool) {
        self.update(table, |report| report.is_snapshotting = is_snapshotting);
    }

    fn warn(&self, table: Uuid, message: &str) {
        self.add_warning(table, None, message);
    }

    fn set_warning(&self, table: Uuid, key: &'static str, message: Option<&str>) {
        if let Some(message) = message {
            self.add_warning(table, Some(key), message);
        } else if let Some(table) = self.0.lock().tables.get_mut(&table) {
            table.warnings.remove(key);
        }
    }

    fn lag_records(&self, records: u64) {
        self.0.lock().update_all(|report| report.lag_records = Some(records));
    }

    fn lag_bytes(&self, unread: u64, retained: u64) {
        self.0.lock().update_all(|report| (report.lag_bytes, report.retained_bytes) = (Some(unread), Some(retained)));
    }
}
