//! Lets a lookup join see every table row that was acknowledged before its stream row.
//!
//! The stream's task sends its rows only once the table's tasks, and all pipelines that compute the table,
//! have delivered what was in their inputs. That delays its emissions and changes none, so nothing of it
//! is in a log. The tasks of a pipeline on one node share these checks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use leat_metadata::Image;
use leat_node::inserts::is_insert;
use leat_pipeline::operator::{Entry, OperatorId, Pipeline};
use leat_plan::Stage;
use leat_protocol::records::BatchHeader;
use leat_sql_catalog::{Catalog, CatalogEntry, StageTasks};
use leat_storage::GroupId;
use tokio::sync::Mutex;

use super::Task;
use super::stall::{REPORTED_WAIT_MIN, STALL_POLL_INTERVAL, is_long};
use crate::tables::TRANSACTION_TIMEOUT;
use crate::writer::DELIVERY_TIMEOUT;
use crate::{StageReport, reports};

/// Checks are this far apart for each partition that they ask, which limits their cost.
const INTERVAL_PER_PARTITION: Duration = Duration::from_micros(250);

/// The [`LookupTables`] of this node, by the numbers of their pipelines.
#[derive(Debug, Default)]
pub(crate) struct Lookups(RefCell<BTreeMap<u64, Weak<LookupTables>>>);

/// How far the tables of a pipeline's lookup joins have come.
#[derive(Debug, Default)]
pub(crate) struct LookupTables {
    /// The task that holds the lock checks for all.
    last_check: Mutex<Check>,
    /// What that task is waiting for.
    awaited: RefCell<String>,
    /// The producers of the `INSERT` statements that the stream's tasks have read recently, and when. Their transactions
    /// may stay open in the table until those rows are delivered.
    inserts: RefCell<BTreeMap<i64, Instant>>,
}

#[derive(Debug, Default)]
struct Check {
    /// All that was acknowledged before then has arrived.
    started_at: Option<Instant>,
    /// The offset up to which each task had delivered.
    delivered: BTreeMap<OperatorId, i64>,
}

impl Lookups {
    /// `None` unless the stage reads the stream of a lookup join.
    pub(crate) fn tables_for(&self, pipeline: &Pipeline, stage: Stage) -> Option<Rc<LookupTables>> {
        let [streams, _] = pipeline.plan.graph().filter(|_| stage != Stage::Merge)?.lookup_stages();
        streams.get(&usize::from(stage.scan_index()))?;
        let mut all = self.0.borrow_mut();
        all.retain(|_, tables| tables.strong_count() > 0);
        let tables = all.get(&pipeline.number).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(pipeline.number, Rc::downgrade(&tables));
        Some(tables)
    }
}

impl LookupTables {
    pub(super) fn note_entries(&self, entries: &[Entry]) {
        let mut inserts = self.inserts.borrow_mut();
        inserts.retain(|_, read_at| read_at.elapsed() < DELIVERY_TIMEOUT);
        let header =
            |entry: &Entry| if let Entry::Batch(batch) = entry { BatchHeader::parse(batch).ok() } else { None };
        let producers = entries.iter().filter_map(header).map(|header| header.producer_id);
        inserts.extend(producers.filter(|&id| is_insert(id)).map(|id| (id, Instant::now())));
    }

    /// Whether a table's task is behind a transaction that is not worth waiting for. A commit is acknowledged before its
    /// markers are written, but another transaction can stay open.
    fn is_blocked(&self, report: &StageReport, since: Instant) -> bool {
        let is_own_insert = report.awaited_producer.is_some_and(|id| self.inserts.borrow().contains_key(&id));
        is_own_insert || (report.awaits_transaction && since.elapsed() > TRANSACTION_TIMEOUT)
    }
}

impl Task {
    /// Waits until the joins of this stage's rows have all that their tables' sources had at the call.
    pub(crate) async fn wait_for_lookup_tables(&self) {
        let (Some(tables), since) = (&self.lookup_tables, Instant::now()) else { return };
        let catch_up = async {
            let mut last = tables.last_check.lock().await;
            while last.started_at.is_none_or(|at| at < since) {
                let interval = INTERVAL_PER_PARTITION.saturating_mul(last.delivered.len() as u32);
                if let Some(rest) = last.started_at.and_then(|at| interval.checked_sub(at.elapsed())) {
                    tokio::time::sleep(rest).await;
                }
                let started_at = Instant::now();
                match self.check_tables(tables, &last.delivered).await {
                    Some(delivered) => *last = Check { started_at: Some(started_at), delivered },
                    None => tokio::time::sleep(STALL_POLL_INTERVAL).await,
                }
            }
        };
        let reason = || is_long(since).then(|| format!("its lookup join waits for {}", tables.awaited.borrow()));
        self.show_wait(catch_up, reason).await;
    }

    /// Waits for each stage in turn. Returns `None` if the check must start again.
    async fn check_tables(
        &self,
        tables: &LookupTables,
        known: &BTreeMap<OperatorId, i64>,
    ) -> Option<BTreeMap<OperatorId, i64>> {
        let (image, mut delivered) = (self.server.image(), BTreeMap::new());
        let catalog = self.pipelines.catalog(&image);
        let own = catalog.by_number(self.role.pipeline.number)?;
        let [_, table_stages] = self.role.pipeline.plan.graph()?.lookup_stages();
        let mut own_stages = own.delivery_order(&image);
        // With cuts, the sequencer lets the later stages of a table come first.
        let has_cuts = self.role.pipeline.plan.has_cuts();
        own_stages.retain(|(id, it)| {
            id.is_some_and(|id| table_stages.contains(&id)) && !(has_cuts && it.stage == Stage::Merge)
        });
        let writers = upstream(&catalog, own, &own_stages).into_iter().map(|it| (it, it.delivery_order(&image)));
        for (entry, stages) in writers.chain([(own, own_stages.clone())]) {
            let name = &entry.statement.name;
            *tables.awaited.borrow_mut() = match entry.statement.paused {
                _ if entry.statement.number == own.statement.number => "its table to be read".to_owned(),
                true => format!("pipeline {name}, which computes its table and is paused: resume or drop that"),
                false => format!("pipeline {name}, which computes its table, to catch up"),
            };
            for (_, stage) in &stages {
                self.wait_for_stage(tables, entry, stage, known, &mut delivered).await?;
            }
        }
        Some(delivered)
    }

    async fn wait_for_stage(
        &self,
        tables: &LookupTables,
        entry: &CatalogEntry,
        stage: &StageTasks,
        known: &BTreeMap<OperatorId, i64>,
        delivered: &mut BTreeMap<OperatorId, i64>,
    ) -> Option<()> {
        let (statement, started_at) = (&entry.statement, Instant::now());
        let end = async |partition| {
            let group = GroupId { topic_id: stage.topic, partition };
            let end = self.server.read_index_with_retry(group, started_at + REPORTED_WAIT_MIN).await;
            end.map(|end| (OperatorId { pipeline: statement.number, stage: stage.stage, partition }, end))
        };
        let mut ends = BTreeMap::from_iter(try_join_all(stage.partitions.clone().map(end)).await.ok()?);
        delivered.extend(ends.clone());
        ends.retain(|task, end| known.get(task) != Some(end) && (*end > 0 || entry.awaits_start_of(stage)));
        let (started_at, [_, own_tables]) = (Instant::now(), self.role.pipeline.plan.graph()?.lookup_stages());
        let own_tables =
            Vec::from_iter(own_tables.into_iter().filter_map(Stage::of_scan).map(|it| u32::from(it.to_disk())));
        let wait = reports::wait_until_delivered(&self.pipelines, ends, |report, end| {
            let StageReport { id, status, .. } = report;
            let is_blocked = tables.is_blocked(report, started_at) && status.delivered_offset >= status.next_offset;
            // In a migration, a table that has the stream's topic stops at its barrier, and so do the stages after it.
            let image = self.server.image();
            let stop = image.stop_savepoint(statement.number).filter(|_| statement.number == self.id().pipeline);
            let has_stopped = stop.is_some_and(|stop| match id.stage {
                Stage::Merge => stop.parts.keys().any(|(stage, _)| own_tables.contains(stage)),
                stage => stop.parts.contains_key(&(stage.to_disk().into(), id.partition)),
            });
            let is_skipped = end.is_some() && (is_blocked || has_stopped);
            if is_skipped {
                delivered.remove(id);
            }
            ControlFlow::Continue(is_skipped)
        });
        // A pipeline that was dropped, replaced or resumed meanwhile is not the one to wait for.
        let is_same = |image: &Image| {
            image
                .statement(&statement.name)
                .is_some_and(|it| (it.number, it.paused) == (statement.number, statement.paused))
        };
        tokio::select! {
            biased;
            _ = self.wait_for_image(|image| !is_same(image)) => None,
            outcome = wait => outcome.continue_value(),
        }
    }
}

/// The pipelines that compute the topics of some stages, each after those that it reads. Those that cannot run
/// are left out, and so are those that read the results of `reader`, which could wait for it in turn.
fn upstream<'a>(
    catalog: &'a Catalog,
    reader: &CatalogEntry,
    stages: &[(Option<usize>, StageTasks)],
) -> Vec<&'a CatalogEntry> {
    let sources = stages.iter().filter(|(_, stage)| stage.stage != Stage::Merge);
    let mut writers = catalog.with_upstream(sources.flat_map(|(_, stage)| catalog.writers(stage.topic)).collect());
    let is_reader = |entry: &&CatalogEntry| entry.statement.number == reader.statement.number;
    let is_cyclic = writers.iter().any(is_reader);
    writers.retain(|it| it.plan.is_some() && !(is_cyclic && catalog.with_upstream(vec![it]).iter().any(is_reader)));
    writers
}
