//! The metadata log is rolled and trimmed by its own settings.

use super::files;
use super::topic::Topic;
use crate::harness::{Cluster, skip_unless_leat, wait_until};

const METADATA: &str = "__cluster_metadata";

#[test]
fn the_roll_time_of_topics_does_not_multiply_metadata_segments() {
    if skip_unless_leat("the_roll_time_of_topics_does_not_multiply_metadata_segments") {
        return;
    }
    let cluster = Cluster::start(1, &["log.roll.ms=1"]);
    for name in ["a", "b", "c"] {
        Topic::create(&cluster, name, &[1]);
    }
    assert_eq!(files::segments(&cluster, 1, METADATA).len(), 1);
}

#[test]
fn topics_survive_the_expiry_of_their_metadata_records() {
    if skip_unless_leat("topics_survive_the_expiry_of_their_metadata_records") {
        return;
    }
    let settings = ["metadata.log.segment.ms=1", "metadata.max.retention.ms=1", "log.retention.check.interval.ms=100"];
    let mut cluster = Cluster::start(3, &[&settings[..], &["log.retention.ms=-1"]].concat());
    cluster.terminate(3);
    let mut topic = Topic::create(&cluster, "events", &[1, 2]);
    let segments = [1, 2].map(|node| files::segments(&cluster, node, METADATA)).concat();
    Topic::create(&cluster, "later", &[1, 2]);
    wait_until("the segments have expired", || !segments.iter().any(|segment| segment.exists()));
    cluster.kill(1);
    cluster.kill(2);
    cluster.restart_nodes(&[1, 2]);
    cluster.restart(3);
    wait_until("all brokers know the topic", || (1..=3).all(|node| topic.describe(&cluster, node).is_some()));
    topic.write(&cluster);
    topic.verify(&cluster);
}
