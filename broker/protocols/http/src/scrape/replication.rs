//! Metrics of the metadata leader, the cluster's feature level, and the lag of followers behind the
//! leaders on this node.

use std::collections::BTreeMap;
use std::fmt::Display;

use leat_metadata::SUPPORTED_LEVELS;

use super::metrics_writer::{MetricType, MetricsWriter};
use leat_node::server::Server;
use leat_node::shard::Lag;

pub(super) async fn write(server: &Server, writer: &mut MetricsWriter) {
    let (leader, term) = server.metadata.leader();
    writer
        .scalar(("leat_metadata_leader", MetricType::Gauge, "The node that leads the metadata, -1 for none."), leader);
    writer.scalar(("leat_metadata_term", MetricType::Gauge, "The Raft term of the metadata."), term);
    let level = server.image().level();
    writer
        .scalar(("leat_feature_level", MetricType::Gauge, "The cluster's feature level, as seen by this node."), level);
    writer.scalar(
        ("leat_feature_level_newest", MetricType::Gauge, "The highest feature level that this node supports."),
        SUPPORTED_LEVELS.max_level,
    );
    let mut lags = Vec::new();
    for shard in server.shards() {
        lags.append(&mut shard.lags().await);
    }
    let mut max_lags = BTreeMap::new();
    for lag in &lags {
        let entries: &mut u64 = max_lags.entry(lag.follower_node_id).or_default();
        *entries = lag.entries.max(*entries);
    }
    let family = (
        "leat_follower_lag_max",
        MetricType::Gauge,
        "A follower's largest lag, in entries, over the partitions that this node leads.",
    );
    let samples = max_lags.iter().map(|(follower, entries)| ([follower as &dyn Display], entries));
    writer.family(family, ["follower"], samples);
    if server.config().leat_metrics_partitions {
        lags.sort_by(|a, b| sort_key(a).cmp(&sort_key(b)));
        let family = (
            "leat_partition_follower_lag",
            MetricType::Gauge,
            "A follower's lag, in entries, on a partition that this node leads.",
        );
        let samples = lags.iter().map(|lag| {
            let labels: [&dyn Display; 3] =
                [&lag.partition.topic, &lag.partition.group.partition, &lag.follower_node_id];
            (labels, lag.entries)
        });
        writer.family(family, ["topic", "partition", "follower"], samples);
    }
}

fn sort_key(lag: &Lag) -> (&str, i32, i32) {
    (&lag.partition.topic, lag.partition.index(), lag.follower_node_id)
}
