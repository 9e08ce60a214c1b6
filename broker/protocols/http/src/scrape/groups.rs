//! Metrics of the consumer groups that this node coordinates: state, members, offsets and lag.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use leat_api::services::Services;
use leat_cluster_api::offsets::lag;
use leat_coordinator::groups::{Groups, Membership, Offsets, Request};
use leat_protocol::Str;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::metrics_writer::{MetricType, MetricsWriter};
use leat_node::coordinators::Coordinators;
use leat_node::partition::{Partition, State};
use leat_node::server::Server;

/// Coordinators that do not respond in time are skipped, so that the rest of the scrape still
/// succeeds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

struct GroupSummary {
    group: Str,
    state: &'static str,
    member_count: usize,
    offsets: Vec<CommittedOffset>,
}

struct CommittedOffset {
    topic: Str,
    partition_index: i32,
    offset: i64,
}

pub(super) async fn write(services: &Services, writer: &mut MetricsWriter) {
    let server = &services.server;
    let deadline = Instant::now() + RESPONSE_TIMEOUT;
    let summaries = collect_groups(&services.coordinators, deadline).await;
    let mut states: BTreeMap<&str, usize> = BTreeMap::new();
    summaries.iter().for_each(|group| *states.entry(group.state).or_default() += 1);
    let samples = states.iter().map(|(state, count)| ([state as &dyn Display], *count));
    writer.family(
        ("leat_groups", MetricType::Gauge, "Consumer groups coordinated by this node, by state."),
        ["state"],
        samples,
    );
    let samples = summaries.iter().map(|group| ([&group.group as &dyn Display], group.member_count));
    let family = ("kafka_consumergroup_members", MetricType::Gauge, "Members of a consumer group.");
    writer.family(family, ["consumergroup"], samples);

    let committed: Vec<_> = summaries
        .iter()
        .flat_map(|group| group.offsets.iter().map(move |committed| (&group.group, committed)))
        .collect();
    let labels = ["consumergroup", "topic", "partition"];
    let samples = committed.iter().map(|(group, commit)| {
        let labels: [&dyn Display; 3] = [*group, &commit.topic, &commit.partition_index];
        (labels, commit.offset)
    });
    let family = ("kafka_consumergroup_current_offset", MetricType::Gauge, "The offset that a group has committed.");
    writer.family(family, labels, samples);

    let partitions: Vec<_> = committed.iter().map(|(_, commit)| local_partition(server, commit)).collect();
    // Open the partitions first: one that has not been used since startup does not know its high
    // watermark yet.
    let _ = timeout_at(deadline, server.open_all(partitions.iter().flatten().cloned())).await;
    let samples = committed.iter().zip(&partitions).filter_map(|((group, commit), partition)| {
        let partition = partition.as_ref().filter(|partition| partition.state() == State::Open)?;
        let labels: [&dyn Display; 3] = [*group, &commit.topic, &commit.partition_index];
        Some((labels, lag(commit.offset, partition.high_watermark(), 0)))
    });
    let family = ("kafka_consumergroup_lag", MetricType::Gauge, "Records that a group has not consumed yet.");
    writer.family(family, labels, samples);
}

/// The groups of every coordinator on this node, sorted by name.
async fn collect_groups(coordinators: &Coordinators, deadline: Instant) -> Vec<GroupSummary> {
    let (part, mut receiver) = mpsc::unbounded_channel();
    let part = Arc::new(part);
    coordinators.groups.send_all(|| {
        let part = part.clone();
        Request::Query(Box::new(move |groups| {
            // The scrape may have timed out. Coordinators on other nodes are reported by those
            // nodes.
            let _ = part.send(groups.map_or_else(|_| Vec::new(), summaries));
        }))
    });
    // The loop below ends when the last coordinator drops its sender.
    drop(part);
    let mut all = Vec::new();
    while let Ok(Some(part)) = timeout_at(deadline, receiver.recv()).await {
        all.extend(part);
    }
    all.sort_by(|a, b| a.group.cmp(&b.group));
    all
}

fn summaries(groups: &Groups) -> Vec<GroupSummary> {
    let summaries = groups.all().map(|(name, group)| {
        let (state, member_count) = match group {
            Membership::Consumer(consumer) => (consumer.state().name(), consumer.members().count()),
            Membership::Share(share) => (share.state_name(), share.members().count()),
            Membership::Streams(streams) => (streams.state_name(), streams.members().count()),
            Membership::Classic(group) => (group.state().name(), group.members().count()),
        };
        let offsets = groups.offsets(name).map(committed_offsets).unwrap_or_default();
        GroupSummary { group: name.clone(), state, member_count, offsets }
    });
    summaries.collect()
}

fn committed_offsets(offsets: &Offsets) -> Vec<CommittedOffset> {
    let committed_offsets = offsets.committed();
    committed_offsets
        .map(|(topic, partition_index, value)| CommittedOffset {
            topic: topic.clone(),
            partition_index,
            offset: value.offset,
        })
        .collect()
}

fn local_partition(server: &Server, commit: &CommittedOffset) -> Option<Arc<Partition>> {
    let image = server.image();
    server.partitions.get(image.topic(&commit.topic)?.id, commit.partition_index)
}
