//! Read-your-writes: with `AT LEAST OFFSET` or `SET 'wait'`, a client that has written a row sees
//! the results of that row.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use leat_metadata::ErrorKind;
use leat_plan::Stage;
use leat_plan::graph::StageKind;
use leat_planner::compile::{JOINED_SUFFIX, Pull};
use leat_planner::notice::{Code, Notice};
use leat_protocol::Uuid;
use leat_sql_catalog::StageTasks;
use leat_sql_runtime::{Catalog, CatalogEntry, Pipelines, StageReport, StageStatus, reports};

use super::progress::{end_offsets, writer_watermark};
use super::{Event, EventSender, Failure, ScriptError};

/// How long to wait for the results.
const RESULTS_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum time that `ADVANCE` waits for the results of each pipeline.
const ADVANCE_TIMEOUT: Duration = Duration::from_secs(4);

/// How often the stages' progress is polled, at first and during a long wait.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);

/// Waits until a table's topic has all results of the source offsets in `AT LEAST OFFSET`. They are
/// offsets of the pipeline's first source; its other sources count up to their current ends.
pub(super) async fn wait_for_offsets(pipelines: &Pipelines, pull: &Pull) -> Result<(), Failure> {
    let (image, name) = (pipelines.server.image(), &pull.table.name);
    let Some(topic) = image.topic(&pull.table.topic).filter(|_| !pull.min_offsets.is_empty()) else { return Ok(()) };
    if image.statement(&format!("{name}{JOINED_SUFFIX}")).is_some() {
        let message = format!("{name} aggregates a join, so it does not track the stream's offsets");
        return Err(Failure::new(ErrorKind::Invalid, message));
    }
    let catalog = pipelines.catalog(&image);
    let (writers, deadline) = (catalog.writers(topic.id).collect::<Vec<_>>(), Deadline::after(RESULTS_TIMEOUT));
    for &entry in &writers {
        // Of several pipelines that insert into a table, none is the one that the offsets refer to.
        let has_offsets = entry.statement.name == *name || writers.len() == 1;
        Waiter { pipelines, entry, deadline }
            .wait_until_delivered(has_offsets.then_some(&pull.min_offsets[..]))
            .await?;
    }
    Ok(())
}

/// Waits until the topics of a query have the results of everything acknowledged before it,
/// including what upstream pipelines forward. If that times out or cannot happen, sends a notice
/// that the rows of `name` are incomplete.
pub(super) async fn wait_for_topics(
    pipelines: &Pipelines,
    name: &str,
    topics: &[String],
    timeout: Duration,
    out: &EventSender,
) -> Result<(), ScriptError> {
    if timeout.is_zero() {
        return Ok(());
    }
    let (image, deadline) = (pipelines.server.image(), Deadline::after(timeout));
    let catalog = pipelines.catalog(&image);
    let is_unwritten = |name: &str| image.topic(name).is_some_and(|topic| catalog.writers(topic.id).count() == 0);
    let is_terminated = |name: &str| {
        catalog.definitions.is_orphaned(name)
            && catalog.shadows(&pipelines.server.config(), &image).iter().all(|shadow| shadow.name != name)
    };
    let stale = catalog
        .definitions
        .iter()
        .find(|it| topics.contains(&it.topic) && is_terminated(&it.name) && is_unwritten(&it.topic));
    if let Some(stale) = stale {
        out.send(Event::Notice(Notice::new(
            Code::IncompleteResult,
            format!("{} is no longer updated: its pipeline was terminated.", stale.name),
        )))
        .await?;
    }
    let topics = topics.iter().filter_map(|name| image.topic(name));
    for entry in catalog.with_upstream(topics.flat_map(|topic| catalog.writers(topic.id)).collect()) {
        if let Err(reason) = catch_up(pipelines, entry, deadline).await {
            let (pipeline, reason) = (&entry.statement.name, reason.to_string());
            let reason = reason.trim_end_matches('.');
            return out
                .send(Event::Notice(Notice::new(
                    Code::IncompleteResult,
                    format!("{name} is not complete. Pipeline {pipeline}: {reason}."),
                )))
                .await;
        }
    }
    Ok(())
}

/// Waits until a materialized view has the results of everything acknowledged before the call.
pub(super) async fn refresh(pipelines: &Pipelines, name: &str, out: &EventSender) -> Result<(), ScriptError> {
    let (catalog, deadline) = (pipelines.catalog(&pipelines.server.image()), Deadline::after(Duration::MAX));
    for entry in catalog.with_upstream(vec![catalog.pipeline(name)?]) {
        catch_up(pipelines, entry, deadline).await.map_err(|reason| {
            Failure::new(
                reason.kind(),
                format!("{name} cannot catch up with pipeline {}: {reason}", entry.statement.name),
            )
        })?;
    }
    out.send(Event::Done(format!("{name} is up to date."))).await
}

async fn catch_up(pipelines: &Pipelines, entry: &CatalogEntry, deadline: Deadline) -> Result<(), Failure> {
    match &entry.error {
        Some(error) => Err(Failure::new(ErrorKind::Conflict, error)),
        None if entry.statement.paused => Err(Failure::new(ErrorKind::Conflict, "it is paused")),
        None => Waiter { pipelines, entry, deadline }.wait_until_delivered(None).await,
    }
}

/// Waits until a pipeline has delivered the results of everything acknowledged before the call.
pub(super) async fn wait_for_pipeline(pipelines: &Pipelines, number: u64, timeout: Duration) -> Result<(), Failure> {
    let catalog = pipelines.catalog(&pipelines.server.image());
    let Some(entry) = catalog.by_number(number) else { return Ok(()) };
    Waiter { pipelines, entry, deadline: Deadline::after(timeout) }.wait_until_delivered(None).await
}

/// Waits until the pipelines that read some topics, and those downstream, have closed their windows
/// up to `to_ms` and delivered the results. Each topic comes with the number of the pipeline that
/// was advanced, or 0 for all.
pub(super) async fn wait_until_advanced(
    pipelines: &Pipelines,
    advanced: &[(Uuid, u64)],
    to_ms: i64,
    timeout: Duration,
) {
    if timeout.is_zero() {
        return;
    }
    let catalog = pipelines.catalog(&pipelines.server.image());
    let mut outputs = Vec::new();
    for entry in catalog.with_upstream(catalog.pipelines().collect()) {
        let Some(topics) = entry.statement.topics.as_ref().filter(|_| entry.plan.is_some()) else { continue };
        let is_advanced = |topic| [0, entry.statement.number].iter().any(|it| advanced.contains(&(topic, *it)));
        if entry.statement.paused || !topics.inputs().any(|topic| is_advanced(topic) || outputs.contains(&topic)) {
            continue;
        }
        let waiter = Waiter { pipelines, entry, deadline: Deadline::after(timeout.min(ADVANCE_TIMEOUT)) };
        // Giving up is harmless: the results still arrive, only later.
        if waiter.wait_for_advance(is_advanced, to_ms).await.is_err()
            || waiter.wait_until_delivered(None).await.is_err()
        {
            return;
        }
        outputs.push(topics.output);
    }
}

/// A timeout and the time at which it ends.
#[derive(Debug, Clone, Copy)]
struct Deadline {
    timeout: Duration,
    at: Instant,
}

impl Deadline {
    fn after(timeout: Duration) -> Deadline {
        // Capped at one day, so that the deadline cannot overflow.
        let timeout = timeout.min(Duration::from_secs(86_400));
        Deadline { timeout, at: Instant::now() + timeout }
    }
}

/// Waits for the stages of one pipeline.
struct Waiter<'a> {
    pipelines: &'a Pipelines,
    entry: &'a CatalogEntry,
    deadline: Deadline,
}

impl Waiter<'_> {
    /// Waits until each stage in turn has delivered the results of everything that is in its input
    /// by then. For the first source, `source_offsets` can name the records instead.
    async fn wait_until_delivered(&self, source_offsets: Option<&[(i32, i64)]>) -> Result<(), Failure> {
        let server = &self.pipelines.server;
        for &(index, ref stage) in &self.entry.delivery_order(&server.image()) {
            if server.image().topic_by_id(stage.topic).is_none() {
                return Err(Failure::new(ErrorKind::Conflict, "its source topic was deleted"));
            }
            let ends = match source_offsets.filter(|_| index == Some(0)) {
                Some(offsets) => {
                    offsets.iter().map(|(partition, offset)| (*partition, offset.saturating_add(1))).collect()
                }
                None => {
                    if let Some(index) = index {
                        self.wait_for_writer_watermark(index, stage).await?;
                    }
                    end_offsets(server, stage.topic, stage.partitions.clone(), self.deadline.at).await?
                }
            };
            let awaits_start = self.entry.awaits_start_of(stage);
            let awaited = || ends.iter().filter(|(_, end)| *end > 0 || awaits_start);
            self.poll_until(|reports| {
                let has_reached =
                    |partition, end| status(reports, stage, partition).is_some_and(|it| it.delivered_offset >= end);
                let (partition, end) = awaited().find(|(partition, end)| !has_reached(*partition, *end))?;
                Some(match stage.stage {
                    Stage::Source => format!("partition {partition} did not reach offset {}", end - 1),
                    _ => format!("its {} stages did not catch up", stage.name),
                })
            })
            .await?;
        }
        Ok(())
    }

    /// If a source takes its watermark from the pipeline that writes it, waits for the current one.
    async fn wait_for_writer_watermark(&self, index: usize, stage: &StageTasks) -> Result<(), Failure> {
        let source = self.entry.plan.as_ref().and_then(|plan| plan.sources().nth(index));
        let is_inherited = source.is_some_and(|source| source.watermark_from_writer) && self.needs_watermark(index);
        match if is_inherited { writer_watermark(self.pipelines, stage.topic).await } else { None } {
            Some(watermark) => self.wait_for_watermark(stage, watermark).await,
            None => Ok(()),
        }
    }

    fn needs_watermark(&self, source: usize) -> bool {
        let catalog = self.pipelines.catalog(&self.pipelines.server.image());
        is_watermark_awaited(&catalog, self.entry, source, &mut BTreeSet::new())
    }

    /// Waits until the sources over advanced topics have passed their new watermark on.
    async fn wait_for_advance(&self, is_advanced: impl Fn(Uuid) -> bool, to_ms: i64) -> Result<(), Failure> {
        let Some(plan) = &self.entry.plan else { return Ok(()) };
        let stages = self.entry.stages(&self.pipelines.server.image());
        for (index, (stage, source)) in stages.iter().zip(plan.sources()).enumerate() {
            if !is_advanced(stage.topic) || !(index == 0 || self.needs_watermark(index)) {
                continue;
            }
            let watermark = to_ms.saturating_sub(source.out_of_orderness_ms);
            self.wait_for_watermark(stage, watermark).await?;
        }
        Ok(())
    }

    async fn wait_for_watermark(&self, stage: &StageTasks, watermark: i64) -> Result<(), Failure> {
        self.poll_until(|reports| {
            let has_reached =
                |partition| status(reports, stage, partition).is_some_and(|it| it.delivered_watermark >= watermark);
            (!stage.partitions.clone().all(has_reached)).then(|| "its windows did not close".to_owned())
        })
        .await
    }

    /// Polls the reports of the pipeline's stages until `what_lags` returns `None`. Fails if the
    /// pipeline stops or the deadline passes.
    async fn poll_until(&self, what_lags: impl Fn(&[StageReport]) -> Option<String>) -> Result<(), Failure> {
        let started = Instant::now();
        loop {
            let (reports, _) = reports::collect(self.pipelines, Some(self.entry.statement.number)).await;
            let Some(lagging) = what_lags(&reports) else { return Ok(()) };
            if let Some(reason) = reports.iter().find_map(|report| report.status.stop_reason.as_ref()) {
                return Err(Failure::new(ErrorKind::Conflict, format!("the pipeline has stopped: {reason}")));
            }
            let (image, awaited) = (self.pipelines.server.image(), &self.entry.statement);
            if image.statement(&awaited.name).is_none_or(|it| it.number != awaited.number) {
                return Err(Failure::new(ErrorKind::Retriable, "the pipeline was dropped or replaced"));
            }
            if Instant::now() > self.deadline.at {
                let seconds = self.deadline.timeout.as_secs();
                let cause = reports.iter().find(|it| it.awaits_transaction).map_or_else(String::new, |it| {
                    let (offset, partition) = (it.status.next_offset, it.id.partition);
                    format!(": a transaction is open at offset {offset} of partition {partition}; commit or abort it")
                });
                return Err(Failure::new(ErrorKind::Retriable, format!("{lagging} within {seconds} s{cause}")));
            }
            tokio::time::sleep((started.elapsed() / 16).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)).await;
        }
    }
}

/// Whether a pipeline, or one downstream of it, waits for the watermark of one of its sources. Only
/// then does the source inherit a watermark.
fn is_watermark_awaited(catalog: &Catalog, entry: &CatalogEntry, source: usize, visited: &mut BTreeSet<u64>) -> bool {
    let (Some(plan), Some(topics)) = (&entry.plan, &entry.statement.topics) else { return false };
    let Some(graph) = plan.graph() else { return source == 0 && plan.has_late_output() };
    let Some(&StageKind::Source(scan)) = graph.stages.get(source) else { return false };
    if graph.is_watermark_awaited(scan) {
        return true;
    }
    let is_forwarded = graph.needs_watermark(scan) && visited.insert(entry.statement.number);
    is_forwarded
        && catalog.pipelines().any(|reader| {
            let sources = reader.plan.iter().flat_map(|plan| plan.sources());
            let inputs = reader.statement.topics.iter().flat_map(|topics| topics.inputs());
            sources.zip(inputs).enumerate().any(|(index, (source, topic))| {
                topic == topics.output
                    && source.watermark_from_writer
                    && is_watermark_awaited(catalog, reader, index, visited)
            })
        })
}

fn status<'a>(reports: &'a [StageReport], stage: &StageTasks, partition: i32) -> Option<&'a StageStatus> {
    let report = reports.iter().find(|report| (report.id.stage, report.id.partition) == (stage.stage, partition));
    report.map(|report| &report.status)
}
