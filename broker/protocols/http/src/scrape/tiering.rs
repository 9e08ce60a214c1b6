//! Metrics of tiered storage. A broker without an object store has none of them.

use std::fmt::Display;

use leat_node::partition::State;
use leat_node::server::Server;
use leat_tiering::TierStatus;

use super::metrics_writer::{MetricType, MetricsWriter};

/// A gauge's name, its help text, and its value for a partition.
type PartitionGauge = (&'static str, &'static str, fn(&TierStatus) -> f64);

const PARTITION_GAUGES: &[PartitionGauge] = &[
    ("leat_partition_remote_bytes", "Bytes of the partition's chunks.", |status| status.remote_bytes as f64),
    ("leat_partition_upload_lag_bytes", "Bytes that are not uploaded yet.", |status| status.lag_bytes as f64),
    ("leat_partition_upload_lag_seconds", "How long a record has waited for its upload.", lag_seconds),
];

fn lag_seconds(status: &TierStatus) -> f64 {
    status.lag_ms as f64 / 1000.0
}

pub(super) fn write(server: &Server, writer: &mut MetricsWriter) {
    if server.store().is_none() {
        return;
    }
    write_partitions(server, writer);
    let help = "Partitions that this node leads, and whose last three uploads failed.";
    writer
        .scalar(("leat_remote_failing_partitions", MetricType::Gauge, help), leat_tiering::failing_partitions(server));
    let cache = server.env.remote_cache_stats();
    writer.scalar(("leat_remote_cache_bytes", MetricType::Gauge, "Bytes in the cache of chunks."), cache.used_bytes);
    for (name, help, value) in [
        ("leat_remote_cache_hits_total", "Reads of chunks that found their data in the cache.", cache.hits),
        ("leat_remote_cache_misses_total", "Reads of chunks that had to wait for a download.", cache.misses),
        ("leat_remote_downloads_total", "Downloads into the cache.", cache.downloads),
        ("leat_remote_downloads_failed_total", "Downloads that failed or were corrupt.", cache.download_errors),
        ("leat_remote_download_bytes_total", "Bytes downloaded into the cache.", cache.downloaded_bytes),
    ] {
        writer.scalar((name, MetricType::Counter, help), value);
    }
}

/// Only the leader reports a partition, so that a sum over brokers counts each chunk once.
fn write_partitions(server: &Server, writer: &mut MetricsWriter) {
    let (image, mut led) = (server.image(), server.partitions.all());
    led.retain(|it| it.state() == State::Open && it.is_local_leader() && image.was_ever_tiered(it.group.topic_id));
    led.sort_by(|a, b| (&a.topic, a.index()).cmp(&(&b.topic, b.index())));
    let statuses: Vec<TierStatus> = led.iter().map(|partition| leat_tiering::status(partition)).collect();
    let family =
        ("leat_remote_bytes", MetricType::Gauge, "Bytes of the chunks of the partitions that this node leads.");
    writer.scalar(family, statuses.iter().map(|status| status.remote_bytes).sum::<u64>());
    let family = ("leat_remote_upload_lag_bytes", MetricType::Gauge, "Bytes that this node has yet to upload.");
    writer.scalar(family, statuses.iter().map(|status| status.lag_bytes).sum::<u64>());
    let family =
        ("leat_remote_upload_lag_seconds_max", MetricType::Gauge, "The longest wait of a record for its upload.");
    writer.scalar(family, statuses.iter().map(lag_seconds).fold(0.0, f64::max));
    if !server.config().leat_metrics_partitions {
        return;
    }
    for &(name, help, value) in PARTITION_GAUGES {
        let samples = led.iter().zip(&statuses).map(|(partition, status)| {
            let labels: [&dyn Display; 2] = [&partition.topic, &partition.group.partition];
            (labels, value(status))
        });
        writer.family((name, MetricType::Gauge, help), ["topic", "partition"], samples);
    }
}
