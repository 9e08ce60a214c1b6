//! Collects the progress of pipeline stages across the cluster. Each stage runs on its partition's
//! leader, so every node is queried.

use futures_util::future::join_all;
use leat_metadata::Statement;
use leat_pipeline::graph::NodeCounts;
use leat_pipeline::graph::plan::NodeId;
use leat_pipeline::operator::{OperatorId, Stage};
use leat_pipeline::stage::{MergeCounts, SourceCounts};
use prost::Message as _;

use super::{Pipelines, StageStatus, lag};
use crate::Error;
use leat_node::peers::{PeerRequest, PeerResponse, ReportedNode, ReportedStage, Stages, StagesRequest};
use leat_node::server::Server;

/// A stage's status, and the number of input records that it has not applied.
#[derive(Debug)]
pub struct StageReport {
    pub id: OperatorId,
    pub status: StageStatus,
    pub lag: i64,
}

/// The reports of a pipeline's stages on this node.
pub fn local(pipelines: &Pipelines, pipeline: &Statement) -> impl Iterator<Item = StageReport> {
    pipelines.status_board.stages_of(pipeline.number).into_iter().map(|(id, status)| {
        let lag = pipeline.topics.as_ref().map_or(0, |topics| lag(&pipelines.server, topics, id, &status));
        StageReport { id, status, lag }
    })
}

/// Returns a function that lists the numbers of the pipelines with a stage that has stopped on this
/// node. It does not keep `pipelines` alive.
pub fn stopped_pipelines(pipelines: &std::sync::Arc<Pipelines>) -> Box<dyn Fn() -> Vec<u64> + Send + Sync> {
    let pipelines = std::sync::Arc::downgrade(pipelines);
    Box::new(move || {
        let Some(pipelines) = pipelines.upgrade() else { return Vec::new() };
        let has_stopped = |number: &u64| {
            pipelines.status_board.stages_of(*number).iter().any(|(_, status)| status.stop_reason.is_some())
        };
        pipelines.server.image().statements().map(|statement| statement.number).filter(has_stopped).collect()
    })
}

/// The reports of the stages on this node: those of one pipeline, or of all pipelines if `pipeline`
/// is `None`.
fn all_local(pipelines: &Pipelines, pipeline: Option<u64>) -> Vec<StageReport> {
    let image = pipelines.server.image();
    let selected = image.statements().filter(|statement| pipeline.is_none_or(|number| number == statement.number));
    selected.flat_map(|statement| local(pipelines, statement)).collect()
}

/// Collects the stage reports from all live nodes, for one pipeline or, if `pipeline` is `None`,
/// for all. Returns them sorted by id, and the ids of the nodes that did not respond.
pub async fn collect(pipelines: &Pipelines, pipeline: Option<u64>) -> (Vec<StageReport>, Vec<i32>) {
    let server = &pipelines.server;
    let alive = server.peers.alive();
    let others = alive.keys().copied().filter(|&node| node != server.node_id);
    let reported = join_all(others.map(async |node| (node, request_from(server, node, pipeline).await))).await;
    let (mut stages, mut unresponsive) = (all_local(pipelines, pipeline), Vec::new());
    for (node, reported) in reported {
        match reported {
            Ok(reported) => stages.extend(reported),
            Err(reason) => {
                tracing::info!(node, %reason, "a broker did not report its pipelines");
                unresponsive.push(node);
            }
        }
    }
    // If leadership has just moved, two nodes may report a stage. The one that is further ahead is
    // the leader.
    stages.sort_by_key(|report| (report.id, std::cmp::Reverse(report.status.next_offset)));
    stages.dedup_by_key(|report| report.id);
    (stages, unresponsive)
}

async fn request_from(server: &Server, node: i32, pipeline: Option<u64>) -> Result<Vec<StageReport>, Error> {
    let response = server.peers.request(node, PeerRequest::Stages(StagesRequest { pipeline })).await;
    let body = response?.body;
    let reported = Stages::decode(body).map_err(Error::ReportEncoding)?;
    reported
        .stages
        .iter()
        .map(|stage| from_wire(stage).ok_or_else(|| Error::InvalidReport { stage: Box::new(stage.clone()) }))
        .collect()
}

/// Handles a report request from another node.
pub fn handle_request(pipelines: &Pipelines, request: StagesRequest) -> PeerResponse {
    let stages = all_local(pipelines, request.pipeline).iter().map(to_wire).collect();
    PeerResponse { index: 0, body: Stages { stages, usage: Vec::new() }.encode_to_vec().into() }
}

fn to_wire(report: &StageReport) -> ReportedStage {
    let StageReport { id, status, lag } = report;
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
        // Brokers of the previous release expect exactly seven counts, and have no count of failed
        // rows.
        row_counters: [rows, applied, late, filtered, rejected, assigned, window_late]
            .into_iter()
            .chain((failed > 0).then_some(failed))
            .collect(),
        merge_counters: vec![merge_counts.rows, merge_counts.aggregated, merge_counts.closed, merge_counts.filtered],
        open_windows: status.open_windows as u64,
        state_bytes: status.state_bytes,
        spilled_bytes: status.spilled_bytes,
        stop_reason: status.stop_reason.clone(),
        nodes: status.node_counts.iter().copied().map(node_to_wire).collect(),
        output_watermark: status.output_watermark,
        generation: status.generation,
        // Below feature level 4 no stage has nodes or an output watermark, and nothing new is sent.
        delivered_watermark: (!status.node_counts.is_empty() || status.output_watermark.is_some())
            .then_some(status.delivered_watermark),
        ..ReportedStage::default()
    }
}

fn node_to_wire((node, mut counts): (NodeId, NodeCounts)) -> ReportedNode {
    ReportedNode { node: node as u64, counters: counts.values_mut().map(|count| *count).collect() }
}

fn node_from_wire(reported: &ReportedNode) -> Option<(NodeId, NodeCounts)> {
    let mut counts = NodeCounts::default();
    counts.values_mut().zip(&reported.counters).for_each(|(count, reported)| *count = *reported);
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
        state_bytes: reported.state_bytes,
        spilled_bytes: reported.spilled_bytes,
        stop_reason: reported.stop_reason.clone(),
        node_counts: reported.nodes.iter().map(node_from_wire).collect::<Option<_>>()?,
        output_watermark: reported.output_watermark,
        generation: reported.generation,
        delivered_watermark: reported.delivered_watermark.unwrap_or(reported.watermark),
        ..StageStatus::default()
    };
    Some(StageReport {
        id: OperatorId { pipeline: reported.pipeline, stage, partition: reported.partition },
        status,
        lag: reported.lag,
    })
}
