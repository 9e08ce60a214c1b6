//! Segments lose what was not synced, and the journal brings it back, or is damaged itself.

use std::fs;

use super::members::create_topic_on;
use super::scrubbing::{NO_SCRUBBER, segments_on};
use crate::harness::{Cluster, Partition, batch, leat_command, skip_unless_leat, wait_until};

const TOPICS: [(&str, &[i32]); 3] = [("all", &[1, 2, 3]), ("first", &[1]), ("second", &[2])];

fn partition(cluster: &Cluster, topic: &str, node: usize) -> Partition {
    Partition { topic: topic.to_owned(), connection: cluster.connect(node) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_journal_is_replayed_and_a_damaged_or_missing_one_is_repaired_or_reported() {
    if skip_unless_leat("a_journal_is_replayed_and_a_damaged_or_missing_one_is_repaired_or_reported") {
        return;
    }
    let mut cluster = Cluster::start(3, &NO_SCRUBBER);
    let append = |cluster: &Cluster, offset: i64| {
        for (topic, nodes) in TOPICS {
            partition(cluster, topic, nodes[0] as usize).append_at(offset, batch(&[&offset.to_string()]));
            for &node in nodes {
                let mut replica = partition(cluster, topic, node as usize);
                wait_until("each replica has the record", || replica.fetch(0).high_watermark > offset);
            }
        }
    };
    for (topic, nodes) in TOPICS {
        create_topic_on(&cluster, topic, nodes).await;
    }
    (1..=3).for_each(|node| wait_until("the journal exists", || cluster.directory(node).join("journal").exists()));
    (0..5).for_each(|offset| append(&cluster, offset));
    let replicas = TOPICS.iter().flat_map(|(topic, nodes)| nodes.iter().map(move |node| (*topic, *node as usize)));
    let logs = replicas.flat_map(|(topic, node)| segments_on(&cluster, node, topic));
    let earlier_files: Vec<_> = logs.map(|log| (fs::read(&log).unwrap(), log)).collect();
    (5..20).for_each(|offset| append(&cluster, offset));
    cluster.kill_nodes(&[1, 2, 3]);

    earlier_files.into_iter().for_each(|(bytes, log)| fs::write(log, bytes).unwrap());
    // Broker 1 does not even know that it has lost its page cache, as after a remount on an old kernel.
    (2..=3).for_each(|node| fs::remove_file(cluster.directory(node).join("boot")).unwrap());
    // The inventory would reveal the loss too.
    fs::remove_file(cluster.directory(2).join("inventory")).unwrap();
    for name in ["journal.0", "journal.1"] {
        let path = cluster.directory(2).join(name);
        let mut bytes = fs::read(&path).unwrap();
        bytes.iter_mut().step_by(4096).for_each(|byte| *byte ^= 1);
        fs::write(path, bytes).unwrap();
    }
    ["journal", "journal.0", "journal.1"].iter().for_each(|it| fs::remove_file(cluster.directory(3).join(it)).unwrap());
    let verified = leat_command().args(["log", "verify"]).arg(cluster.directory(2).join("all-0")).output().unwrap();
    assert!(String::from_utf8_lossy(&verified.stderr).contains("only in the journal"));

    cluster.restart_all();
    for (topic, node, count) in [("first", 1, 20), ("all", 1, 20), ("all", 2, 20), ("all", 3, 20), ("second", 2, 5)] {
        let mut replica = partition(&cluster, topic, node);
        wait_until("the replica has its records", || replica.fetch(0).high_watermark == count);
        assert_eq!(replica.read(0), Vec::from_iter((0..count).map(|offset| (offset, offset.to_string()))));
    }
    assert_eq!(
        [1, 2, 3].map(|node| cluster.log(node).contains("the journal is damaged or missing")),
        [false, true, true]
    );
    assert!(cluster.log(2).contains("the only replica may have lost its last records"));
    wait_until("health reports the loss", || {
        let health = leat_command().args(["cluster", "health", "-b", &cluster.address(2)]).output().unwrap();
        String::from_utf8_lossy(&health.stdout)
            .contains("Broker 2 has lost the first or last records")
            .then_some(())
            .ok_or(health)
    });
}
