//! `GET /v1/cluster`: the cluster as this broker sees it. It needs no metadata leader.

use std::collections::{BTreeSet, HashMap};

use leat_metadata::acl::{Operation, Resource};
use leat_metadata::{Broker, Image};
use leat_node::server::Server;
use leat_storage::GroupId;
use schemars::JsonSchema;
use serde::Serialize;

use super::problems::{self, Problem};
use super::query;
use super::status::{Disk, Status, StatusQuery};
use crate::call::Call;
use crate::error::Error;
use crate::operation::{Json, NoParameters};

/// The number of affected topics that a problem names.
const NAMED_TOPICS_MAX: usize = 5;

#[derive(Serialize, JsonSchema)]
pub(super) struct ClusterDescription {
    cluster_id: String,
    /// The broker whose view this is.
    node_id: i32,
    /// The leader of the metadata; null if there is none.
    controller: Option<i32>,
    feature_level: u32,
    counts: ClusterCounts,
    brokers: Vec<BrokerDescription>,
    /// Most severe first; empty if the cluster is healthy.
    problems: Vec<Problem>,
}

#[derive(Serialize, JsonSchema)]
struct ClusterCounts {
    /// Without internal topics.
    topics: usize,
    /// Without those of internal topics.
    partitions: usize,
    /// Including those of internal topics.
    offline_partitions: usize,
    /// Available partitions with a replica that is not in sync, including those of internal topics.
    under_replicated_partitions: usize,
    pipelines: usize,
}

#[derive(Serialize, JsonSchema)]
struct BrokerDescription {
    id: i32,
    /// The `host:port` of each client listener.
    addresses: Vec<String>,
    rack: Option<String>,
    alive: bool,
    controller: bool,
    /// The number of partitions that it leads.
    leaders: usize,
    replicas: usize,
    /// Null if the broker has not responded, as are `started_at` and `disk`.
    version: Option<String>,
    started_at: Option<i64>,
    disk: Option<Disk>,
}

/// The partitions that have a problem, and some of their topics that the caller can describe.
#[derive(Default)]
pub(super) struct AffectedPartitions {
    pub(super) count: usize,
    pub(super) topics: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct PartitionCensus {
    leaders: HashMap<i32, usize>,
    replicas: HashMap<i32, usize>,
    pub(super) offline: AffectedPartitions,
    pub(super) under_replicated: AffectedPartitions,
}

pub(super) async fn get(call: Call, _: NoParameters, (): ()) -> Result<Json<ClusterDescription>, Error> {
    super::authorize(&call)?;
    let statuses = query::send_to_all(&call.services, &StatusQuery {}).await;
    let server = call.server();
    let (image, alive) = (server.image(), server.peers.alive());
    // A leader takes a moment to notice that it has lost its majority.
    let has_quorum = has_metadata_quorum(server, &image);
    let controller = Some(server.metadata.leader().0).filter(|node| has_quorum && alive.contains_key(node));
    let census = count_partitions(&call, &image);
    let describe = |broker: &Broker, status: Option<&Status>| BrokerDescription {
        id: broker.node_id,
        addresses: broker.listeners.iter().map(|listener| address(&listener.host, listener.port)).collect(),
        rack: broker.rack.clone(),
        alive: alive.contains_key(&broker.node_id),
        controller: controller == Some(broker.node_id),
        leaders: census.leaders.get(&broker.node_id).copied().unwrap_or(0),
        replicas: census.replicas.get(&broker.node_id).copied().unwrap_or(0),
        version: status.map(|status| status.version.clone()),
        started_at: status.map(|status| status.started_ms),
        disk: status.and_then(|status| status.disk),
    };
    let brokers = statuses.iter().filter_map(|(node, status)| Some(describe(image.broker(*node)?, status.as_ref())));
    let topics = || image.topics().filter(|topic| !topic.is_internal());
    Ok(Json(ClusterDescription {
        cluster_id: server.cluster_id.clone(),
        node_id: server.node_id,
        controller,
        feature_level: image.level(),
        counts: ClusterCounts {
            topics: topics().count(),
            partitions: topics().map(|topic| topic.partitions.len()).sum(),
            offline_partitions: census.offline.count,
            under_replicated_partitions: census.under_replicated.count,
            pipelines: image.statements().filter(|statement| statement.topics.is_some()).count(),
        },
        brokers: brokers.collect(),
        problems: problems::find(controller.is_some(), &alive, &statuses, &census),
    }))
}

fn has_metadata_quorum(server: &Server, image: &Image) -> bool {
    let alive = server.peers.alive();
    if !image.metadata().replicas.is_empty() {
        return image.metadata().has_majority(|node| alive.contains_key(&node));
    }
    let voters = &server.peers.local.initial_voters;
    voters.is_empty() || voters.iter().filter(|voter| alive.contains_key(&voter.node_id)).count() * 2 > voters.len()
}

fn address(host: &str, port: u32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn count_partitions(call: &Call, image: &Image) -> PartitionCensus {
    let (server, mut census) = (call.server(), PartitionCensus::default());
    let alive = server.peers.alive();
    for topic in image.topics() {
        for (partition, placement) in (0..).zip(&topic.partitions) {
            placement.nodes().into_iter().for_each(|node| *census.replicas.entry(node).or_default() += 1);
            let leader = server.leader_of(GroupId { topic_id: topic.id, partition });
            let affected = match leader.filter(|_| placement.has_majority(|node| alive.contains_key(&node))) {
                None => &mut census.offline,
                Some(report) => {
                    *census.leaders.entry(report.leader).or_default() += 1;
                    if report.in_sync.iter().filter(|node| alive.contains_key(node)).count() >= placement.replicas.len()
                    {
                        continue;
                    }
                    &mut census.under_replicated
                }
            };
            affected.count += 1;
            if affected.topics.len() < NAMED_TOPICS_MAX
                && call.permits(Operation::Describe, Resource::Topic, &topic.name)
            {
                affected.topics.insert(topic.name.to_string());
            }
        }
    }
    census
}
