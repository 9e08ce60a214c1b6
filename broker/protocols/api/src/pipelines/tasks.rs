//! The tasks of a pipeline, one for each stage and partition, with the reports of their brokers.

use leat_metadata::Image;
use leat_pipeline::operator::OperatorId;
use leat_plan::{PhysicalPlan, Source, Stage};
use leat_sql_catalog::{CatalogEntry, StageTasks};
use leat_sql_runtime::{StageReport, StageStatus};

/// A stage with the reports of its tasks.
pub(super) struct StageProgress<'a> {
    pub(super) layout: StageTasks,
    /// `None` for a stage that reads the pipeline's internal topic.
    pub(super) source: Option<&'a Source>,
    /// Whether it reads a source whose watermark an operator waits for.
    pub(super) is_timed: bool,
    /// By index in the stage; `None` for a task whose progress no broker has reported.
    pub(super) reports: Vec<Option<&'a StageReport>>,
    /// By index in the stage.
    pub(super) stop_reasons: Vec<Option<&'a String>>,
}

impl StageProgress<'_> {
    pub(super) fn is_source(&self) -> bool {
        self.layout.stage != Stage::Merge
    }

    pub(super) fn statuses(&self) -> impl Iterator<Item = &StageStatus> {
        self.reports.iter().flatten().map(|report| &report.status)
    }

    /// The sum over the reported tasks; `None` if there are none.
    pub(super) fn sum(&self, count: impl Fn(&StageStatus) -> u64) -> Option<u64> {
        self.statuses().map(count).reduce(u64::saturating_add)
    }
}

/// The stages of a pipeline, sources first. `reports` must be sorted by id.
pub(super) fn stages<'a>(entry: &'a CatalogEntry, image: &Image, reports: &'a [StageReport]) -> Vec<StageProgress<'a>> {
    let mut sources = entry.plan.iter().flat_map(PhysicalPlan::sources);
    let progress = |(index, layout): (usize, StageTasks)| {
        let report = |partition| {
            let id = OperatorId { pipeline: entry.statement.number, stage: layout.stage, partition };
            let position = reports.binary_search_by_key(&id, |report| report.id).ok()?;
            // The tasks of a pipeline that was just paused stop one by one.
            reports.get(position).filter(|_| !entry.statement.paused)
        };
        let all = layout.partitions.clone().map(report);
        let stop_reasons = all.clone().map(|report| report?.status.stop_reason.as_ref()).collect();
        let reports = all.map(|report| report.filter(|it| has_progress(&it.status))).collect();
        let is_timed = entry.plan.as_ref().is_some_and(|plan| plan.is_timed(index));
        StageProgress { source: sources.next(), is_timed, reports, stop_reasons, layout }
    };
    entry.stages(image).into_iter().enumerate().map(progress).collect()
}

/// A task that stops before it has loaded its state reports its reason, and zeros for the rest.
fn has_progress(status: &StageStatus) -> bool {
    !status.lacks_counts && (status.stop_reason.is_none() || status.next_offset > 0)
}
