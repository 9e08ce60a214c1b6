//! Metrics of client traffic, by topic, for the partitions on this node.

use std::collections::BTreeMap;
use std::fmt::Display;

use leat_protocol::Str;

use super::metrics_writer::{MetricType, MetricsWriter};
use leat_node::server::Server;

/// The metric families, in the order of `Traffic::read`.
const FAMILIES: [(&str, &str); 4] = [
    ("kafka_server_brokertopicmetrics_bytesin_total", "Bytes of record batches accepted from producers."),
    ("kafka_server_brokertopicmetrics_messagesin_total", "Records accepted from producers."),
    ("kafka_server_brokertopicmetrics_bytesout_total", "Bytes of record batches sent to consumers."),
    ("leat_topic_records_out_total", "Records sent to consumers, counted from the requested offset."),
];

pub(super) fn write(server: &Server, writer: &mut MetricsWriter) {
    let mut topics: BTreeMap<Str, [u64; 4]> = BTreeMap::new();
    for partition in server.partitions.all() {
        let sums = topics.entry(partition.topic.clone()).or_default();
        sums.iter_mut().zip(partition.traffic.read()).for_each(|(sum, count)| *sum += count);
    }
    for (index, (name, help)) in FAMILIES.into_iter().enumerate() {
        let samples = topics.iter().map(|(topic, sums)| ([topic as &dyn Display], sums[index]));
        writer.family((name, MetricType::Counter, help), ["topic"], samples);
    }
}
