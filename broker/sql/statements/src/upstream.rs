//! Reports what is missing from the results that a query reads: the late and rejected rows of the
//! pipelines upstream of its topics, their warnings, and those pipelines that do not run.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_config::Overrides;
use leat_metadata::Image;
use leat_metadata::record::TopicRole;
use leat_plan::Stage;
use leat_plan::graph::NodeKind;
use leat_planner::compile::{Action, Session};
use leat_planner::notice::{Code, Notice};
use leat_protocol::Uuid;
use leat_sql_catalog::{Lineage, query_topics};
use leat_sql_runtime::budget::max_message_bytes;
use leat_sql_runtime::{Catalog, CatalogEntry, PipelineState, Pipelines, Reports, StageReport};

use super::infer::widening_hint;
use super::{EventSender, ScriptError, boxed, connectors, progress, query};

/// How often a continuous query reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

pub(super) const HISTORY_HINT: &str =
    "If the existing records are not sorted by time, declare the source with history='unordered'.";

pub(super) const TIE_WARNING: &str = "a key has different records with the same timestamp in several partitions, so \
    pipelines and other queries may use another of them. Write the key again with a later timestamp.";

/// For a client that may read the results, but not see the pipeline.
const HIDDEN_NOTICE: Notice = Notice::constant(
    Code::IncompleteResult,
    "A pipeline upstream has late or rejected rows, or does not run: ask its owner.",
);
const HIDDEN_WARNING: Notice =
    Notice::constant(Code::InexactValue, "a pipeline upstream could not carry some values exactly: ask its owner.")
        .labeled();

/// Whether a script comes from a `WindowedTable` of leat-client, which takes any notice for a timeout
/// and has `record_counts` instead. Released versions can be recognized only by their text.
pub(super) fn is_windowed_table_request(image: &Image, script: &str) -> bool {
    let Some((_, query)) = script.strip_prefix("SET 'wait' = '").and_then(|rest| rest.split_once(" ms'; ")) else {
        return false;
    };
    query.split('`').nth(1).is_some_and(|table| image.statement(&format!("{table}-source")).is_some())
}

pub(super) struct Upstream<'a> {
    pipelines: &'a Pipelines,
    /// The client's view of the catalog.
    visible: &'a Catalog,
    topics: Vec<Uuid>,
    is_lookup: bool,
    is_continuous: bool,
    /// The query waits for its pipelines, and reports a paused one itself.
    waits: bool,
    /// The notices of the last report, which are not repeated.
    notices: Vec<Notice>,
    source_notices: Vec<Notice>,
}

impl<'a> Upstream<'a> {
    pub(super) fn of(
        pipelines: &'a Pipelines,
        visible: &'a Catalog,
        action: &Action,
        settings: &Overrides,
        until_end: bool,
    ) -> Self {
        let image = pipelines.server.image();
        let topics = query_topics(action).into_iter().filter_map(|name| Some(image.topic(name)?.id)).collect();
        let is_lookup = matches!(action, Action::Pull(pull) if !pull.key.is_empty());
        let is_continuous = match action {
            Action::Query(_) => !query::is_bounded(action, until_end),
            Action::Print(_) => !until_end,
            _ => false,
        };
        let waits = !is_continuous
            && !matches!(action, Action::AssertRow(_) | Action::Print(_))
            && Session::from_settings(settings.clone()).wait_ms() > 0;
        Upstream {
            pipelines,
            visible,
            topics,
            waits,
            is_lookup,
            is_continuous,
            notices: Vec::new(),
            source_notices: Vec::new(),
        }
    }

    /// Runs the statement. Reports at its end and, if it is continuous, before and while it runs.
    pub(super) async fn report_with(
        mut self,
        statement: impl Future<Output = Result<(), ScriptError>>,
        out: &EventSender,
    ) -> Result<(), ScriptError> {
        if self.topics.is_empty() || !out.accepts_status_notices {
            return statement.await;
        }
        // A snapshot that ends during the query may still be missing from its result.
        self.report_sources(out).await?;
        let is_continuous = self.is_continuous;
        if is_continuous {
            self.report(out).await?;
        }
        tokio::select! {
            result = statement => result?,
            result = self.report_periodically(out), if is_continuous => result?,
        }
        self.report(out).await
    }

    async fn report_periodically(&mut self, out: &EventSender) -> Result<(), ScriptError> {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            self.report_sources(out).await?;
            self.report(out).await?;
        }
    }

    async fn report_sources(&mut self, out: &EventSender) -> Result<(), ScriptError> {
        let notices =
            boxed(connectors::source_notices(self.pipelines, self.visible, &self.topics, self.is_lookup)).await;
        out.send_updates(notices.iter().filter(|it| !self.source_notices.contains(it)).cloned().collect()).await?;
        self.source_notices = notices;
        Ok(())
    }

    async fn report(&mut self, out: &EventSender) -> Result<(), ScriptError> {
        let image = self.pipelines.server.image();
        let upstream = Lineage::of_results(&image).upstream(self.topics.iter().copied());
        let catalog = self.pipelines.catalog(&image);
        let entries = Vec::from_iter(upstream.into_iter().filter_map(|number| catalog.by_number(number)));
        let by_pipeline = join_all(entries.iter().map(|entry| self.notices_of(&image, entry))).await;
        let mut reported = Vec::new();
        for (entry, notices) in entries.iter().zip(&by_pipeline) {
            reported.extend(notices.iter().filter_map(|notice| match notice.code {
                Code::LateRows => entry.statement.topics.as_ref()?.late,
                Code::RejectedRows => entry.statement.topics.as_ref()?.rejected,
                _ => None,
            }));
        }
        let mut notices = by_pipeline.concat();
        notices.extend(boxed(connectors::rejection_notices(self.pipelines, self.visible, &self.topics)).await);
        self.add_side_outputs(&image, &reported, &mut notices).await;
        notices.dedup();
        out.send_updates(notices.iter().filter(|notice| !self.notices.contains(notice)).cloned().collect()).await?;
        self.notices = notices;
        Ok(())
    }

    async fn notices_of(&self, image: &Image, entry: &CatalogEntry) -> Vec<Notice> {
        let (name, number, mut notices) = (&entry.statement.name, entry.statement.number, Vec::new());
        let Some(topics) = &entry.statement.topics else { return notices };
        let reports = self.reports_of(number).await;
        let state = PipelineState::of(&self.pipelines.server, entry, &reports);
        let is_reported = self.waits && state == PipelineState::Paused(None);
        if state != PipelineState::Running && !is_reported {
            notices.push(Notice::new(
                Code::IncompleteResult,
                format!("Results may be missing: pipeline {name} {}.", state.predicate()),
            ));
        }
        let see = |topic: Option<Uuid>| {
            topic.and_then(|id| image.topic_by_id(id)).map_or_else(String::new, |it| format!(": see topic {}", it.name))
        };
        let stages = reports.stages_of(number);
        let late: u64 = stages.iter().map(|report| late_rows(entry, report)).sum();
        if late > 0 {
            let rows = counted(late, "late row");
            notices.push(Notice::new(
                Code::LateRows,
                format!("Pipeline {name} has dropped {rows}{}. {HISTORY_HINT}", see(topics.late)),
            ));
        } else if stages.iter().any(|report| report.status.counts.window_late > 0) {
            notices.push(Notice::new(
                Code::LateRows,
                format!("Pipeline {name} has rows that were late for some of their windows{}.", see(topics.late)),
            ));
        }
        let rejected: u64 = stages.iter().map(rejected_rows).sum();
        if rejected > 0 {
            let is_view = entry.definition().is_some_and(|definition| definition.is_materialized_view);
            let notice = rejections_notice(name, is_view, rejected, &see(topics.rejected));
            notices.push(Notice::new(
                Code::RejectedRows,
                notice + self.inference_hint(entry).unwrap_or_default().as_str(),
            ));
        }
        let is_visible = || self.visible.pipelines().any(|it| it.statement.number == number);
        // It has replaced the pipeline since the statement began.
        if !is_visible() && self.visible.pipelines().any(|it| it.statement.name == entry.statement.name) {
            return Vec::new();
        }
        if !notices.is_empty() && !is_visible() {
            return vec![HIDDEN_NOTICE];
        }
        notices.extend(super::warnings::notices(self.pipelines, entry, &reports).await);
        if !notices.is_empty() && !is_visible() {
            return vec![HIDDEN_WARNING];
        }
        let subject = || if is_visible() { format!("pipeline {name}") } else { "a pipeline upstream".to_owned() };
        let nodes = || stages.iter().flat_map(|report| &report.status.node_counts);
        if nodes().any(|(_, counts)| counts.ties > 0) {
            notices
                .push(Notice::warning(Code::Semantics, format!("in a table that {} reads, {TIE_WARNING}", subject())));
        }
        let bytes = nodes().map(|(_, counts)| counts.largest_record_bytes).max().unwrap_or(0);
        let limit = max_message_bytes(&self.pipelines.server, topics.output) as u64;
        if bytes > limit {
            notices.push(Notice::warning(
                Code::Topic,
                format!(
                    "{} has written a record of about {bytes} bytes, beyond its output's max.message.bytes={limit}, \
                     so consumers and mirrors may fail on it. Results are not compressed, and a join combines rows. \
                     Raise the limit, or select fewer columns.",
                    subject()
                ),
            ));
        }
        notices
    }

    /// The counts of a terminated pipeline are gone, and those of a paused one can be outdated. Their
    /// side outputs remain. Those in `reported` already have a notice.
    async fn add_side_outputs(&self, image: &Image, reported: &[Uuid], notices: &mut Vec<Notice>) {
        let server = &self.pipelines.server;
        for topic in BTreeSet::from_iter(&self.topics).into_iter().filter_map(|id| image.topic_by_id(*id)) {
            for (kind, code) in [("late", Code::LateRows), ("rejected", Code::RejectedRows)] {
                if let Some(side) = image.topic(&format!("{}-{kind}", topic.name))
                    && side.role == TopicRole::SideOutput
                    && image.pipeline_writing_to(topic.id).is_none_or(|writer| writer.paused)
                    && image.connector_using_topic(side.id).is_none_or(|it| !connectors::is_source(self.pipelines, it))
                    && !reported.contains(&side.id)
                    && let Ok(ends) =
                        progress::end_offsets(server, side.id, 0..side.partition_count(), Instant::now()).await
                    && ends.iter().any(|(_, end)| *end > 0)
                {
                    let writer =
                        if image.connector_using_topic(side.id).is_some() { "Table" } else { "A pipeline that wrote" };
                    let message = format!("{writer} {} had {kind} rows: see topic {}.", topic.name, side.name);
                    notices.push(Notice::new(code, message));
                }
            }
        }
    }

    async fn reports_of(&self, pipeline: u64) -> Arc<Reports> {
        // A request to every broker would slow down a lookup by key severalfold.
        if self.is_lookup && self.pipelines.server.peers.is_clustered() {
            return Reports::cached(self.pipelines, pipeline).await;
        }
        Arc::new(Reports::collect(self.pipelines, Some(pipeline)).await)
    }

    fn inference_hint(&self, entry: &CatalogEntry) -> Option<String> {
        let is_inferred = |name: &str| {
            self.visible
                .find(name)
                .is_ok_and(|it| it.statement.settings.contains_key(leat_sql_catalog::INFERRED_SETTING))
        };
        let stream = &entry.plan.as_ref()?.sources().find(|source| is_inferred(&source.name))?.name;
        Some(format!(" The types of {stream} were inferred. {}", widening_hint(stream)))
    }
}

/// A source stage counts the outcomes of its rows. In later stages only the operators do.
fn late_rows(entry: &CatalogEntry, StageReport { id, status, .. }: &StageReport) -> u64 {
    let Some(graph) = entry.plan.as_ref().and_then(|plan| plan.graph()).filter(|_| id.stage == Stage::Merge) else {
        return status.counts.late;
    };
    let is_join = |node: usize| graph.nodes.get(node).is_some_and(|it| matches!(it.kind, NodeKind::Join(_)));
    status.node_counts.iter().map(|(node, it)| it.late[0] + if is_join(*node) { it.late[1] } else { 0 }).sum()
}

fn rejected_rows(StageReport { status, .. }: &StageReport) -> u64 {
    status.counts.rejected.max(status.node_counts.iter().map(|(_, counts)| counts.rejected).sum())
}

/// The count never decreases, so for a materialized view it is not that of the missing rows.
fn rejections_notice(name: &str, is_view: bool, count: u64, see_topic: &str) -> String {
    if !is_view {
        return format!("Pipeline {name} has rejected {}{see_topic}.", counted(count, "record"));
    }
    format!(
        "Materialized view {name} has rejected rows in the past{see_topic}. They are missing unless they were \
         corrected since. Run the view's query by itself to find a row that still fails."
    )
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_reports_no_count_that_a_correction_would_outdate() {
        assert_eq!(rejections_notice("p", false, 7, ""), "Pipeline p has rejected 7 records.");
        let notice = rejections_notice("v", true, 7, "");
        assert!(!notice.contains('7') && notice.contains("unless they were corrected"), "{notice}");
    }
}
