//! Gauges of each partition with an open log on this node. A partition that was never written to,
//! or has not been used since startup, has no gauges.

use std::fmt::Display;

use super::metrics_writer::{MetricType, MetricsWriter};
use leat_node::partition::{Partition, State};
use leat_node::server::Server;

/// A gauge's name, its help text, and a function that returns its value for a partition, if there
/// is one.
type PartitionGauge = (&'static str, &'static str, fn(&Server, &Partition) -> Option<i64>);

const PARTITION_GAUGES: &[PartitionGauge] = &[
    ("kafka_log_log_size", "Bytes of the log's segments.", |_, partition| {
        partition.reader()?.size_bytes().ok()?.try_into().ok()
    }),
    ("kafka_topic_partition_oldest_offset", "The log's first offset.", |_, partition| Some(partition.log_start())),
    (
        "kafka_topic_partition_current_offset",
        "The high watermark: the offset after the last record that can be read.",
        |_, partition| Some(partition.high_watermark()),
    ),
    ("kafka_topic_partition_leader", "The leader's node id, -1 for none.", |_, partition| {
        Some(partition.leader().0.into())
    }),
    ("leat_partition_leader_epoch", "The leader's epoch: its Raft term.", |_, partition| {
        Some(partition.leader_epoch().into())
    }),
    ("kafka_topic_partition_replicas", "Replicas that the partition should have.", |_, partition| {
        i64::try_from(partition.placement().replicas.len()).ok()
    }),
    (
        "kafka_topic_partition_in_sync_replica",
        "In-sync replicas, if this node leads the partition.",
        |server, partition| i64::try_from(count_in_sync(server, partition)?).ok(),
    ),
];

/// The number of in-sync replicas of a partition that this node leads.
fn count_in_sync(server: &Server, partition: &Partition) -> Option<usize> {
    let leader_info = server.leader_of(partition.group).filter(|_| partition.is_local_leader())?;
    let alive = server.peers.alive();
    Some(leader_info.in_sync.iter().filter(|node| alive.contains_key(node)).count())
}

/// Counts the partitions on this node, the unhealthy ones, and the live brokers.
pub(super) fn write_counts(server: &Server, writer: &mut MetricsWriter) {
    let all = server.partitions.all();
    let offline = all.iter().filter(|partition| partition.state() == State::Offline).count();
    let family =
        ("kafka_server_replicamanager_partitioncount", MetricType::Gauge, "Partitions with a replica on this node.");
    writer.scalar(family, all.len());
    let name = "kafka_server_replicamanager_offlinereplicacount";
    writer.scalar((name, MetricType::Gauge, "Partitions on this node whose log is offline."), offline);
    let is_corrupt = |partition: &Partition| partition.reader().is_some_and(|reader| reader.is_corrupt());
    let corrupt = all.iter().chain([&server.metadata]).filter(|partition| is_corrupt(partition)).count();
    writer.scalar(("leat_damaged_logs", MetricType::Gauge, "Partitions on this node with a corrupt log."), corrupt);
    let leader_partitions: Vec<_> = all.iter().filter(|partition| partition.is_local_leader()).collect();
    let is_under_replicated = |partition: &Partition| {
        count_in_sync(server, partition)
            .is_some_and(|in_sync_count| in_sync_count < partition.placement().replicas.len())
    };
    let under_replicated = leader_partitions.iter().filter(|partition| is_under_replicated(partition)).count();
    let name = "kafka_server_replicamanager_leadercount";
    writer.scalar((name, MetricType::Gauge, "Partitions that this node leads."), leader_partitions.len());
    let name = "kafka_server_replicamanager_underreplicatedpartitions";
    writer.scalar((name, MetricType::Gauge, "Under-replicated partitions that this node leads."), under_replicated);
    let name = "kafka_controller_kafkacontroller_activecontrollercount";
    writer.scalar(
        (name, MetricType::Gauge, "1 if this node leads the metadata."),
        u8::from(server.metadata.is_local_leader()),
    );
    let image = server.image();
    let unavailable = image.topics().map(|topic| {
        let placements = (0..).zip(&topic.partitions);
        placements
            .filter(|(partition, placement)| !server.is_available((topic.id, *partition).into(), placement))
            .count()
    });
    // A broker that is still starting knows no leaders yet.
    let unavailable: usize = if server.is_serving() { unavailable.sum() } else { 0 };
    let name = "kafka_controller_kafkacontroller_offlinepartitionscount";
    writer.scalar(
        (name, MetricType::Gauge, "Partitions of the cluster without a leader or without a live majority."),
        unavailable,
    );
    let alive = ("leat_brokers_alive", MetricType::Gauge, "Live brokers, including this one.");
    writer.scalar(alive, server.peers.alive().len());
}

pub(super) fn write(server: &Server, writer: &mut MetricsWriter) {
    let mut open = server.partitions.all();
    open.retain(|partition| partition.state() == State::Open && partition.reader().is_some());
    open.sort_by(|a, b| (&a.topic, a.index()).cmp(&(&b.topic, b.index())));
    for &(name, help, value) in PARTITION_GAUGES {
        let samples = open.iter().filter_map(|partition| {
            let labels: [&dyn Display; 2] = [&partition.topic, &partition.group.partition];
            Some((labels, value(server, partition)?))
        });
        writer.family((name, MetricType::Gauge, help), ["topic", "partition"], samples);
    }
}
