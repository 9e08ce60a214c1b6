//! Pauses the pipelines of a cycle of topics that does not converge. Whether one converges cannot be
//! decided from its statements, so this is a token bucket: each record that enters the cycle pays
//! for `leat.pipeline.feedback.ratio` records that are fed back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leat_metadata::{INTEGRITY_LEVEL, Image};
use leat_pipeline::operator::{OperatorId, Role, Stage};
use leat_protocol::records::BatchHeader;
use leat_sql_catalog::cycles;

use crate::{Pipelines, Reports, StageReport, pause};

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// A cycle starts as if this many records had entered it, so that a single one can iterate long.
const INITIAL_RECORDS: u64 = 10;

/// After this many checks without a record, a cycle without state has converged.
const IDLE_CHECKS_MIN: u32 = 25;

/// The records that a task has read, by the pipeline that wrote them.
#[derive(Debug, Default)]
pub(crate) struct InputCounts {
    /// Earlier records count as those of clients, since what caused them is no longer known.
    first_new_offset: i64,
    /// 0 stands for clients.
    pub(crate) by_writer: BTreeMap<u64, u64>,
}

impl InputCounts {
    pub(crate) fn new(next_offset: i64, high_watermark: i64) -> InputCounts {
        let backlog = u64::try_from(high_watermark.saturating_sub(next_offset)).unwrap_or(0);
        InputCounts { first_new_offset: high_watermark, by_writer: BTreeMap::from([(0, backlog)]) }
    }

    pub(crate) fn add(&mut self, batch: &[u8]) {
        if let Ok(header) = BatchHeader::parse(batch)
            && header.base_offset >= self.first_new_offset
        {
            let writer = Role::pipeline_of_producer(header.producer_id).unwrap_or(0);
            *self.by_writer.entry(writer).or_default() += u64::try_from(header.records_count).unwrap_or(0);
        }
    }
}

/// The records of one cycle since it was last idle.
#[derive(Debug, Default)]
struct Balance {
    entered: u64,
    fed_back: u64,
    /// State from before the first check can still emit records, at most one for each byte.
    initial_state_bytes: u64,
    idle_checks: u32,
    /// The last counts of each task: entered, and fed back.
    tasks: BTreeMap<OperatorId, (u64, u64)>,
}

impl Balance {
    fn update(&mut self, cycle: &BTreeSet<u64>, reports: &[StageReport]) {
        let before = (self.entered, self.fed_back);
        for StageReport { id, status, .. } in reports {
            let sum = |is_feedback: bool| -> u64 {
                let counts = status.records_by_writer.iter().filter(|_| id.stage != Stage::Merge);
                counts.filter(|(writer, _)| cycle.contains(*writer) == is_feedback).map(|(_, count)| count).sum()
            };
            let (entered, fed_back) = (sum(false), sum(true));
            let (old_entered, old_fed_back) = match self.tasks.insert(*id, (entered, fed_back)) {
                Some(old) if old.0 <= entered && old.1 <= fed_back => old,
                // The task has restarted.
                Some(_) => (0, 0),
                None => {
                    self.initial_state_bytes += if id.stage == Stage::Merge { status.state_bytes } else { 0 };
                    (0, fed_back)
                }
            };
            self.entered += entered - old_entered;
            self.fed_back += fed_back - old_fed_back;
        }
        let is_drained = |it: &StageReport| {
            it.id.stage != Stage::Merge && it.lag == 0 && it.status.delivered_offset >= it.status.next_offset
        };
        let is_idle = before == (self.entered, self.fed_back)
            && reports.len() == self.tasks.len()
            && reports.iter().all(is_drained);
        self.idle_checks = if is_idle { self.idle_checks.saturating_add(1) } else { 0 };
        if self.idle_checks >= IDLE_CHECKS_MIN {
            (self.entered, self.fed_back) = (0, 0);
        }
    }

    fn exceeds(&self, ratio: u64) -> bool {
        self.fed_back.saturating_sub(self.initial_state_bytes) > (self.entered + INITIAL_RECORDS).saturating_mul(ratio)
    }
}

pub(super) async fn watch(pipelines: &Pipelines) {
    let server = &pipelines.server;
    let (mut metadata_changes, mut previous) = (server.applied(), std::sync::Arc::new(Image::default()));
    let mut balances: BTreeMap<BTreeSet<u64>, Balance> = BTreeMap::new();
    loop {
        metadata_changes.mark_unchanged();
        let image = server.image();
        if !image.has_same_statements(&previous) {
            let runs = |cycle: &BTreeSet<u64>| image.statements().any(|it| cycle.contains(&it.number) && !it.paused);
            let mut old = std::mem::take(&mut balances);
            for cycle in cycles(&image).into_iter().filter(runs) {
                let balance = old.remove(&cycle).unwrap_or_default();
                balances.insert(cycle, balance);
            }
        }
        for (cycle, balance) in &mut balances {
            if server.metadata.is_local_leader() && image.level() >= INTEGRITY_LEVEL {
                check(pipelines, cycle, balance).await;
            } else {
                *balance = Balance::default();
            }
        }
        previous = image;
        if !balances.is_empty() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        } else if metadata_changes.changed().await.is_err() {
            return;
        }
    }
}

async fn check(pipelines: &Pipelines, cycle: &BTreeSet<u64>, balance: &mut Balance) {
    let (ratio, mut reports) = (pipelines.server.config().leat_pipeline_feedback_ratio, Vec::new());
    for &pipeline in cycle {
        reports.extend(Reports::collect(pipelines, Some(pipeline)).await.stages);
    }
    balance.update(cycle, &reports);
    if balance.exceeds(ratio) {
        let Balance { entered, fed_back, .. } = std::mem::take(balance);
        let reason = format!(
            "its cycle of topics fed back {fed_back} records for {entered} that entered it: break the cycle, or raise \
             leat.pipeline.feedback.ratio={ratio} and RESUME"
        );
        for &pipeline in cycle {
            pause(&pipelines.server, pipeline, &reason).await;
        }
    }
}
