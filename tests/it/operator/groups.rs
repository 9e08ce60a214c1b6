//! `leat group` while a partition is offline.

use super::admin;
use super::topic::Topic;
use crate::harness::{Cluster, skip_unless_leat, wait_until};

#[test]
fn a_group_with_an_offline_partition_is_described_and_reset() {
    if skip_unless_leat("a_group_with_an_offline_partition_is_described_and_reset") {
        return;
    }
    let mut cluster = Cluster::start(3, &["offsets.topic.num.partitions=1"]);
    let [_, offline] = [("online", 1), ("offline", 3)].map(|(name, node)| Topic::create(&cluster, name, &[node]));
    let address = cluster.address(1);
    let group = |args: &[&str]| {
        let (succeeded, output) = admin::run(&[&["group"], args, &["-b", &address, "--json"]].concat());
        assert!(succeeded, "{output}");
        output
    };
    for topic in ["online", "offline"] {
        group(&["reset", "g", "--topic", topic, "--to", "earliest", "--execute"]);
    }
    cluster.terminate(3);
    let has_no_leader = |node: usize| offline.describe(&cluster, node).is_some_and(|it| it.leader_id == -1);
    wait_until("the partition has no leader", || (1..=2).all(has_no_leader));
    group(&["reset", "g", "--topic", "online", "--to", "latest", "--execute"]);
    let output = group(&["describe", "g"]);
    for expected in ["offline-0 has no leader", r#""lag":0"#, r#""lag":null"#] {
        assert!(output.contains(expected), "{output}");
    }
}
