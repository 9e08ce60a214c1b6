//! Builds the status of the cluster from the brokers' reports.

use std::collections::{BTreeSet, HashMap};

use leat_cluster_api::{BalancerStatus, BrokerMode, BrokerStatus, ClusterStatus, LISTED_MOVES_MAX, QuorumRole};
use leat_controller::controller::Controller;
use leat_controller::{Cluster, health};
use leat_metadata::{Broker, record};

use super::survey::Survey;

#[derive(Clone, Copy, Default)]
struct Load {
    leaders: u64,
    transferable_leaders: u64,
    replicas: u64,
    bytes: u64,
}

/// With a topic, reports only that topic's moves.
pub(super) fn build(survey: &Survey<'_>, topic: Option<&str>, can_describe: &dyn Fn(&str) -> bool) -> ClusterStatus {
    let (observed, settings) = (survey.observations(), survey.settings());
    let cluster = Cluster { image: &survey.image, observed: &observed, settings: &settings };
    let controller = observed.metadata.leader.filter(|_| health::has_metadata_quorum(cluster));
    let (loads, metadata) = (loads(cluster), health::metadata_partition(cluster));
    let describe = |broker: &Broker| {
        let quorum_role = match broker.node_id {
            node if controller == Some(node) => QuorumRole::Leader,
            node if metadata.replicas.iter().any(|voter| voter.node_id == node) => QuorumRole::Voter,
            _ => QuorumRole::Observer,
        };
        BrokerStatus {
            quorum_role,
            ..broker_status(survey, broker, loads.get(&broker.node_id).copied().unwrap_or_default())
        }
    };
    let mut status = ClusterStatus {
        cluster_id: survey.server.cluster_id.clone(),
        node_id: survey.server.node_id,
        controller,
        feature_level: survey.image.level(),
        feature_level_max: health::feature_level_max(&survey.image),
        brokers: survey.image.brokers().map(|broker| describe(broker)).collect(),
        balancer: balancer(survey, cluster, controller),
        ..ClusterStatus::default()
    };
    // An unregistered broker may be needed for a majority until it has left the metadata group.
    let leaving: BTreeSet<i32> = survey.image.metadata().removing().iter().map(|replica| replica.node_id).collect();
    for id in leaving.into_iter().filter(|id| survey.image.broker(*id).is_none()) {
        let (alive, mode) = (survey.alive.contains_key(&id), BrokerMode::Decommissioning);
        let quorum_role = if controller == Some(id) { QuorumRole::Leader } else { QuorumRole::Voter };
        status.brokers.push(BrokerStatus { id, alive, mode, quorum_role, ..BrokerStatus::default() });
    }
    status.brokers.sort_by_key(|broker| broker.id);
    for progress in health::moves(cluster).filter(|progress| topic.is_none_or(|topic| progress.topic == topic)) {
        status.move_count += 1;
        status.remaining_bytes += progress.total_bytes - progress.copied_bytes;
        if status.moves.len() < LISTED_MOVES_MAX && can_describe(&progress.topic) {
            status.moves.push(progress);
        }
    }
    status
}

fn loads(cluster: Cluster<'_>) -> HashMap<i32, Load> {
    let mut loads: HashMap<i32, Load> = HashMap::new();
    for topic in cluster.image.topics() {
        for (index, partition) in (0..).zip(&topic.partitions) {
            partition.members().for_each(|replica| loads.entry(replica.node_id).or_default().replicas += 1);
            let Some(observed) = cluster.observed.partitions.get(&(topic.id, index)) else { continue };
            observed.replica_bytes.iter().for_each(|(node, bytes)| loads.entry(*node).or_default().bytes += bytes);
            let has_majority = partition.has_majority(|node| cluster.observed.brokers.contains_key(&node));
            if let Some(leader) = observed.leader.filter(|_| has_majority) {
                let can_lead =
                    |node| node != leader && cluster.image.broker_mode(node) != record::BrokerMode::Maintenance;
                let load = loads.entry(leader).or_default();
                load.leaders += 1;
                load.transferable_leaders += u64::from(partition.members().any(|replica| can_lead(replica.node_id)));
            }
        }
    }
    loads
}

fn broker_status(survey: &Survey<'_>, broker: &Broker, load: Load) -> BrokerStatus {
    let report = survey.reports.get(&broker.node_id);
    let change = survey.image.inactive_brokers().find(|change| change.node_id == broker.node_id);
    let mode = match survey.image.broker_mode(broker.node_id) {
        record::BrokerMode::Active => BrokerMode::Active,
        record::BrokerMode::Maintenance => BrokerMode::Maintenance,
        record::BrokerMode::Decommissioning => BrokerMode::Decommissioning,
    };
    BrokerStatus {
        id: broker.node_id,
        addresses: broker.listeners.iter().map(|listener| address(&listener.host, listener.port)).collect(),
        rack: broker.rack.clone(),
        alive: survey.alive.contains_key(&broker.node_id),
        mode,
        mode_since: change.map(|change| change.since_ms),
        quorum_role: QuorumRole::default(),
        leaders: load.leaders,
        transferable_leaders: load.transferable_leaders,
        replicas: load.replicas,
        initial_replicas: change.filter(|_| mode == BrokerMode::Decommissioning).map(|change| change.initial_replicas),
        bytes: report.filter(|report| report.has_sizes).map(|_| load.bytes),
        disk: report.and_then(|report| report.disk()),
        version: report.map(|report| report.version.clone()),
        started_at: report.map(|report| report.started_ms),
    }
}

fn address(host: &str, port: u32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Only the metadata leader runs the balancer. Its status can be a step behind the image.
fn balancer(survey: &Survey<'_>, cluster: Cluster<'_>, controller: Option<i32>) -> BalancerStatus {
    let report =
        controller.and_then(|node| survey.reports.get(&node)).filter(|_| cluster.settings.is_balancing_enabled);
    let reported = report.and_then(|report| serde_json::from_slice::<BalancerStatus>(&report.balancer).ok());
    let reported = reported.filter(|status| status.state != leat_cluster_api::BalancerState::Off);
    let partitions = cluster.image.topics().flat_map(|topic| &topic.partitions);
    BalancerStatus {
        pinned_partitions: partitions.filter(|partition| partition.is_pinned).count() as u64,
        ..reported.unwrap_or_else(|| Controller::default().status(cluster))
    }
}
