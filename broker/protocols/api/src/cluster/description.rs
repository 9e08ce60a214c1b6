//! `GET /v1/cluster`: the cluster as this broker sees it. It needs no metadata leader.

use leat_admin::Admin;
use leat_admin::cluster::Overview;
use leat_cluster_api::{BalancerStatus, BrokerStatus, Problem};
use schemars::JsonSchema;
use serde::Serialize;

use super::authorization::authorize;
use crate::administration::rejection;
use crate::call::Call;
use crate::error::Error;
use crate::operation::{Json, NoParameters};

#[derive(Serialize, JsonSchema)]
pub(super) struct ClusterDescription {
    cluster_id: String,
    /// The broker whose view this is.
    node_id: i32,
    /// That broker's clock.
    now: i64,
    /// The leader of the metadata; null if there is none.
    controller: Option<i32>,
    feature_level: u32,
    /// The highest feature level that all brokers support.
    feature_level_max: u32,
    counts: ClusterCounts,
    brokers: Vec<BrokerDescription>,
    balancer: BalancerStatus,
    /// The number of moves in progress.
    move_count: u64,
    /// The bytes that those moves still have to copy.
    remaining_bytes: u64,
    /// Most severe first. The cluster is healthy if all are notices.
    problems: Vec<Problem>,
}

#[derive(Serialize, JsonSchema)]
struct ClusterCounts {
    /// Without internal topics.
    topics: usize,
    /// Without those of internal topics.
    partitions: usize,
    /// Those of internal topics.
    internal_partitions: usize,
    /// Including those of internal topics.
    offline_partitions: usize,
    /// Available partitions with a replica that is not in sync, including those of internal topics.
    under_replicated_partitions: usize,
    pipelines: usize,
}

#[derive(Serialize, JsonSchema)]
struct BrokerDescription {
    #[serde(flatten)]
    status: BrokerStatus,
    controller: bool,
}

pub(super) async fn get(call: Call, _: NoParameters, (): ()) -> Result<Json<ClusterDescription>, Error> {
    authorize(&call)?;
    let Overview { status, health, offline_partitions, under_replicated_partitions } =
        Admin::new(call.server()).cluster_overview(call.caller()).await.map_err(rejection)?;
    let (image, controller) = (call.server().image(), status.controller);
    let describe = |status: BrokerStatus| BrokerDescription { controller: controller == Some(status.id), status };
    let topics = || image.topics().filter(|topic| !topic.is_internal());
    Ok(Json(ClusterDescription {
        cluster_id: status.cluster_id,
        node_id: status.node_id,
        now: health.now,
        controller,
        feature_level: status.feature_level,
        feature_level_max: status.feature_level_max,
        counts: ClusterCounts {
            topics: topics().count(),
            partitions: topics().map(|topic| topic.partitions.len()).sum(),
            internal_partitions: image.topics().filter(|it| it.is_internal()).map(|it| it.partitions.len()).sum(),
            offline_partitions,
            under_replicated_partitions,
            pipelines: image.statements().filter(|statement| statement.topics.is_some()).count(),
        },
        brokers: status.brokers.into_iter().map(describe).collect(),
        balancer: status.balancer,
        move_count: status.move_count,
        remaining_bytes: status.remaining_bytes,
        problems: health.problems,
    }))
}
