//! Collects the progress of pipeline stages across the cluster. Each stage runs on its partition's
//! leader, so every node is queried.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_formats::Warning;
use leat_metadata::record::ReasonCode;
use leat_metadata::{INSERT_LEVEL, PipelineTopicIds, SQL_REVISION_LEVEL, Statement};
use leat_operators::stage::{MergeCounts, SourceCounts};
use leat_pipeline::operator::OperatorId;
use leat_plan::Stage;
use leat_plan::graph::{NodeCounts, NodeId};
use prost::Message as _;

use super::{Pipelines, StageStatus, inputs, log};
use crate::Error;
use crate::pause::released;
use leat_node::peers::{PeerRequest, PeerResponse, PipelineUsage, ReportedNode, ReportedStage, Stages, StagesRequest};
use leat_node::server::Server;

/// How old cached reports may be, and how long their renewal may delay its caller.
const CACHE_AGE_MAX: Duration = Duration::from_secs(1);
const CACHE_RENEWAL_TIMEOUT: Duration = Duration::from_millis(200);

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(2);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// A stage's status, and the number of input records that it has not applied.
#[derive(Debug, Clone)]
pub struct StageReport {
    pub id: OperatorId,
    pub status: StageStatus,
    /// The number of input records that the stage has not applied.
    pub lag: i64,
    /// Whether the next record is in an open transaction.
    pub awaits_transaction: bool,
    /// The producer of that transaction.
    pub awaited_producer: Option<i64>,
}

/// What one node, or all of them, report about some pipelines.
#[derive(Debug, Default)]
pub struct Reports {
    /// Sorted by id.
    pub stages: Vec<StageReport>,
    /// The live nodes that did not respond.
    pub unresponsive: Vec<i32>,
    pub(crate) stalls: BTreeMap<u64, String>,
    /// One for each node, and each pipeline or savepoint.
    usage: Vec<PipelineUsage>,
}

impl Reports {
    /// The reports of this node: of one pipeline, or of all if `pipeline` is `None`.
    pub fn local(pipelines: &Pipelines, pipeline: Option<u64>) -> Reports {
        let (image, board, mut reports) = (pipelines.server.image(), &pipelines.status_board, Reports::default());
        for statement in image.statements().filter(|it| pipeline.is_none_or(|number| number == it.number)) {
            let Some(topics) = &statement.topics else { continue };
            for (id, status) in board.stages_of(statement.number) {
                reports.stages.push(local_report(&pipelines.server, topics, id, status));
            }
            reports.stalls.extend(board.stalls.lock().get(&statement.number).map(|it| (statement.number, it.clone())));
            reports.usage.push(local_usage(pipelines, statement));
        }
        for savepoint in image.savepoints().filter(|it| pipeline.is_none_or(|number| number == it.pipeline.number)) {
            let held_bytes = pipelines.held_bytes(savepoint.number);
            reports.usage.push(PipelineUsage { pipeline: savepoint.number, held_bytes, ..PipelineUsage::default() });
        }
        let stops = reports.stages.iter_mut().filter_map(|it| Some((it.id.pipeline, it.status.stop_reason.as_mut()?)));
        for (number, reason) in stops.chain(reports.stalls.iter_mut().map(|(number, reason)| (*number, reason))) {
            pipelines.holds.append_warning(&pipelines.server, number, reason);
        }
        reports.stages.sort_by_key(|report| report.id);
        reports
    }

    /// Like [`Reports::local`], from all live nodes.
    pub async fn collect(pipelines: &Pipelines, pipeline: Option<u64>) -> Reports {
        let server = &pipelines.server;
        let alive = server.peers.alive();
        let others = alive.keys().copied().filter(|&node| node != server.node_id);
        let reported = join_all(others.map(async |node| (node, request_from(server, node, pipeline).await))).await;
        let mut all = Reports::local(pipelines, pipeline);
        for (node, reported) in reported {
            match reported {
                Ok(reported) => {
                    all.stages.extend(reported.stages);
                    all.stalls.extend(reported.stalls);
                    all.usage.extend(reported.usage);
                }
                Err(reason) => {
                    tracing::info!(node, %reason, "a broker did not report its pipelines");
                    all.unresponsive.push(node);
                }
            }
        }
        // If leadership has just moved, two nodes may report a stage. The one that is further ahead
        // is the leader.
        all.stages.sort_by_key(|report| (report.id, std::cmp::Reverse(report.status.next_offset)));
        all.stages.dedup_by_key(|report| report.id);
        all
    }

    /// Recent reports of a pipeline, for callers that cannot afford a request to every node.
    pub async fn cached(pipelines: &Pipelines, pipeline: u64) -> Arc<Reports> {
        let cache = &pipelines.status_board.cached_reports;
        let previous = {
            let mut cache = cache.lock();
            let previous = match cache.get(&pipeline) {
                Some((at, reports)) if at.elapsed() < CACHE_AGE_MAX => return reports.clone(),
                expired => expired.map(|(_, reports)| reports.clone()).unwrap_or_default(),
            };
            cache.retain(|_, (at, _)| at.elapsed() < 2 * CACHE_AGE_MAX);
            // Concurrent callers use the previous reports meanwhile.
            cache.insert(pipeline, (Instant::now(), previous.clone()));
            previous
        };
        let renewed = tokio::time::timeout(CACHE_RENEWAL_TIMEOUT, Reports::collect(pipelines, Some(pipeline))).await;
        let reports = renewed.map_or(previous, Arc::new);
        cache.lock().insert(pipeline, (Instant::now(), reports.clone()));
        reports
    }

    pub fn stages_of(&self, pipeline: u64) -> &[StageReport] {
        let from_first = &self.stages[self.stages.partition_point(|report| report.id.pipeline < pipeline)..];
        &from_first[..from_first.partition_point(|report| report.id.pipeline == pipeline)]
    }

    /// The sum over the nodes.
    pub fn usage_of(&self, pipeline: u64) -> PipelineUsage {
        let sum = |value: fn(&PipelineUsage) -> u64| {
            self.usage.iter().filter(|usage| usage.pipeline == pipeline).map(value).fold(0, u64::saturating_add)
        };
        PipelineUsage {
            pipeline,
            cpu_ms: sum(|usage| usage.cpu_ms),
            memory_bytes: sum(|usage| usage.memory_bytes),
            disk_bytes: sum(|usage| usage.disk_bytes),
            held_bytes: sum(|usage| usage.held_bytes),
        }
    }
}

/// The stages and the unresponsive nodes of [`Reports::collect`].
pub async fn collect(pipelines: &Pipelines, pipeline: Option<u64>) -> (Vec<StageReport>, Vec<i32>) {
    let reports = Reports::collect(pipelines, pipeline).await;
    (reports.stages, reports.unresponsive)
}

fn local_usage(pipelines: &Pipelines, statement: &Statement) -> PipelineUsage {
    let (pipeline, accounts) = (statement.number, pipelines.memory.accounts_of(statement.number));
    let internal_topic = statement.topics.as_ref().and_then(|it| pipelines.server.partitions.topic(it.partials?));
    let replicas = internal_topic.iter().flat_map(|topic| topic.iter().flatten());
    let log_bytes: u64 = replicas.filter_map(|replica| replica.reader()?.size_bytes().ok()).sum();
    PipelineUsage {
        pipeline,
        cpu_ms: accounts.last().map_or(0, |it| u64::try_from(it.cpu_time().as_millis()).unwrap_or(u64::MAX)),
        memory_bytes: accounts.iter().map(|it| it.memory_bytes()).sum(),
        disk_bytes: log_bytes + accounts.iter().map(|it| it.disk_bytes()).sum::<u64>(),
        held_bytes: pipelines.held_bytes(pipeline),
    }
}

async fn request_from(server: &Server, node: i32, pipeline: Option<u64>) -> Result<Reports, Error> {
    let response = server.peers.request_while_alive(node, PeerRequest::Stages(StagesRequest { pipeline })).await;
    let Stages { stages, usage, stalls } = Stages::decode(response?.body).map_err(Error::ReportEncoding)?;
    let decode =
        |stage: ReportedStage| from_wire(&stage).ok_or_else(|| Error::InvalidReport { stage: Box::new(stage) });
    let stages = stages.into_iter().map(decode).collect::<Result<_, _>>()?;
    Ok(Reports { stages, usage, stalls, ..Reports::default() })
}

fn local_report(server: &Server, topics: &PipelineTopicIds, id: OperatorId, status: StageStatus) -> StageReport {
    let input = inputs(topics).find(|(stage, _)| *stage == id.stage);
    let partition = input.and_then(|(_, topic)| server.partitions.get(topic, id.partition));
    let lag = partition.as_ref().map_or(0, |partition| (partition.high_watermark() - status.next_offset).max(0));
    let blocked = partition.filter(|partition| log::is_unstable(partition, status.next_offset));
    let awaited_producer = blocked.as_ref().and_then(|partition| partition.first_open_producer());
    StageReport { id, status, lag, awaits_transaction: blocked.is_some(), awaited_producer }
}

/// Polls until some tasks of a pipeline have delivered the results of their inputs up to these offsets. `check` gets
/// every other report, with the offset if the task is awaited. It can accept the task as it is, or end the wait.
pub(crate) async fn wait_until_delivered(
    pipelines: &Pipelines,
    mut ends: BTreeMap<OperatorId, i64>,
    mut check: impl FnMut(&StageReport, Option<i64>) -> ControlFlow<(), bool>,
) -> ControlFlow<()> {
    let started_at = Instant::now();
    while let Some(pipeline) = ends.keys().next().map(|task| task.pipeline) {
        for report in collect(pipelines, Some(pipeline)).await.0 {
            let end = ends.get(&report.id).copied();
            if end.is_some_and(|end| report.status.delivered_offset >= end) || check(&report, end)? {
                ends.remove(&report.id);
            }
        }
        if !ends.is_empty() {
            tokio::time::sleep((started_at.elapsed() / 8).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
        }
    }
    ControlFlow::Continue(())
}

/// Handles a report request from another node.
pub fn handle_request(pipelines: &Pipelines, request: StagesRequest) -> PeerResponse {
    let Reports { stages, usage, stalls, .. } = Reports::local(pipelines, request.pipeline);
    let level = pipelines.server.image().level();
    let response = Stages { stages: stages.iter().map(|it| to_wire(it, level)).collect(), usage, stalls };
    PeerResponse { index: 0, body: response.encode_to_vec().into() }
}

fn to_wire(report: &StageReport, level: u32) -> ReportedStage {
    let StageReport { id, status, lag, awaits_transaction, awaited_producer } = report;
    let SourceCounts { rows, applied, late, filtered, rejected, assigned, window_late, failed } = status.counts;
    let merge_counts = status.merge_counts;
    ReportedStage {
        pipeline: id.pipeline,
        stage: id.stage.to_disk().into(),
        partition: id.partition,
        watermark: status.watermark,
        next_offset: status.next_offset,
        delivered_offset: status.delivered_offset,
        lag: *lag,
        awaits_transaction: *awaits_transaction,
        awaited_producer: awaited_producer.filter(|_| level >= SQL_REVISION_LEVEL),
        row_counters: vec![rows, applied, late, filtered, rejected, assigned, window_late, failed],
        merge_counters: vec![merge_counts.rows, merge_counts.aggregated, merge_counts.closed, merge_counts.filtered],
        open_windows: status.open_windows as u64,
        lacks_counts: status.lacks_counts,
        is_paused: status.is_paused,
        state_bytes: status.state_bytes,
        spilled_bytes: status.spilled_bytes,
        is_drained: level >= INSERT_LEVEL && !status.is_delivering,
        stop_reason: status.stop_reason.clone(),
        stop_code: (level >= SQL_REVISION_LEVEL).then_some(status.stop_code.into()),
        nodes: status.node_counts.iter().copied().map(node_to_wire).collect(),
        output_watermark: status.output_watermark,
        generation: status.generation,
        delivered_watermark: (!status.node_counts.is_empty() || status.output_watermark.is_some())
            .then_some(status.delivered_watermark),
        warnings: status.warnings.iter().map(Warning::encode).collect(),
        records_by_writer: status.records_by_writer.clone(),
    }
}

fn node_to_wire((node, mut counts): (NodeId, NodeCounts)) -> ReportedNode {
    let unstored = [counts.ties, counts.largest_record_bytes];
    ReportedNode { node: node as u64, counters: counts.values_mut().map(|count| *count).chain(unstored).collect() }
}

fn node_from_wire(reported: &ReportedNode) -> Option<(NodeId, NodeCounts)> {
    let mut counts = NodeCounts::default();
    counts.values_mut().zip(&reported.counters).for_each(|(count, reported)| *count = *reported);
    if let Some(&[ties, largest_record_bytes, ..]) = reported.counters.get(counts.values_mut().count()..) {
        counts = NodeCounts { ties, largest_record_bytes, ..counts };
    }
    Some((usize::try_from(reported.node).ok()?, counts))
}

fn from_wire(reported: &ReportedStage) -> Option<StageReport> {
    let stage = Stage::from_disk(reported.stage.try_into().ok()?)?;
    let &[rows, applied, late, filtered, rejected, assigned, window_late, ref rest @ ..] =
        reported.row_counters.as_slice()
    else {
        return None;
    };
    let failed = rest.first().copied().unwrap_or(0);
    let &[merged_rows, aggregated, closed, merged_filtered] = reported.merge_counters.as_slice() else { return None };
    let status = StageStatus {
        watermark: reported.watermark,
        next_offset: reported.next_offset,
        delivered_offset: reported.delivered_offset,
        counts: SourceCounts { rows, applied, late, filtered, rejected, assigned, window_late, failed },
        merge_counts: MergeCounts { rows: merged_rows, aggregated, closed, filtered: merged_filtered },
        open_windows: usize::try_from(reported.open_windows).ok()?,
        lacks_counts: reported.lacks_counts,
        is_paused: reported.is_paused,
        state_bytes: reported.state_bytes,
        spilled_bytes: reported.spilled_bytes,
        is_delivering: !reported.is_drained,
        stop_reason: reported.stop_reason.clone(),
        stop_code: match reported.stop_code {
            Some(code) => ReasonCode::try_from(code).unwrap_or_default(),
            None => released::stop_code(reported.stop_reason()),
        },
        node_counts: reported.nodes.iter().map(node_from_wire).collect::<Option<_>>()?,
        output_watermark: reported.output_watermark,
        generation: reported.generation,
        warnings: reported.warnings.iter().filter_map(|it| Warning::decode(it)).collect(),
        records_by_writer: reported.records_by_writer.clone(),
        delivered_watermark: reported.delivered_watermark.unwrap_or(reported.watermark),
        ..StageStatus::default()
    };
    Some(StageReport {
        id: OperatorId { pipeline: reported.pipeline, stage, partition: reported.partition },
        status,
        lag: reported.lag,
        awaits_transaction: reported.awaits_transaction,
        awaited_producer: reported.awaited_producer,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unstored_counts_reach_peers() {
        let all = NodeCounts { assigned: 1, ties: 2, largest_record_bytes: 3, ..NodeCounts::default() };
        assert_eq!(node_from_wire(&node_to_wire((7, all))), Some((7, all)));
    }
}
