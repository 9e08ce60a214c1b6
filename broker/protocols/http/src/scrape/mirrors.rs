//! Metrics of the mirrored partitions that this node leads.

use std::fmt::Display;

use leat_admin::mirrors::{self, MirrorMetrics};
use leat_node::server::Server;

use super::metrics_writer::MetricType::{self, Counter, Gauge};
use super::metrics_writer::MetricsWriter;

type Metric = (&'static str, MetricType, &'static str, fn(&MirrorMetrics) -> u64);

const METRICS: [Metric; 3] = [
    ("leat_mirror_bytes_total", Counter, "Bytes that a mirror has fetched.", |it| it.bytes),
    ("leat_mirror_lag_records", Gauge, "Offsets that a mirror has yet to copy.", |it| it.lag),
    ("leat_mirror_stopped_partitions", Gauge, "Partitions that a mirror has stopped.", |it| it.stopped_partitions),
];

pub(super) fn write(server: &Server, writer: &mut MetricsWriter) {
    let mirrors = mirrors::installed(server).map(|it| it.metrics()).unwrap_or_default();
    for (name, kind, help, value) in METRICS {
        writer.family((name, kind, help), ["mirror"], mirrors.iter().map(|it| ([&it.name as &dyn Display], value(it))));
    }
}
