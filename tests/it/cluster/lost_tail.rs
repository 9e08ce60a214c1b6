//! A killed replica loses the end of its log, while another one lags and the third is down.

use std::fs;

use super::corruption::flip_bit_before_end;
use super::scrubbing::{NO_SCRUBBER, has_problem, segments_on};
use crate::harness::{Cluster, Partition, batch, create_topic, leat_command, skip_unless_leat, topic_id, wait_until};

fn partition(cluster: &Cluster, topic: &str) -> Partition {
    Partition { topic: topic.to_owned(), connection: cluster.connect(1) }
}

/// Waits until a broker's inventory lists all entries of a topic's only segment.
fn wait_for_inventory(cluster: &Cluster, node: usize, topic: &str) {
    let id = topic_id(&mut cluster.connect(node), topic);
    wait_until("the inventory is current", || {
        let Some(log) = segments_on(cluster, node, topic).pop() else { return false };
        let entries = fs::metadata(log.with_extension("entries")).map_or(0, |it| it.len() / 4);
        let inventory = fs::read(cluster.directory(node).join("inventory")).unwrap_or_default();
        inventory.rchunks_exact(48).any(|it| it.starts_with(id.as_bytes()) && it[36..44] == entries.to_be_bytes())
    });
}

#[test]
fn a_lost_tail_is_recovered_or_else_reported_and_kept_as_a_stray() {
    if skip_unless_leat("a_lost_tail_is_recovered_or_else_reported_and_kept_as_a_stray") {
        return;
    }
    let mut cluster = Cluster::start(3, &NO_SCRUBBER);
    let topics = ["cut", "flipped", "both", "traceless", "trimmed"];
    for topic in topics {
        create_topic(&mut cluster.connect(1), topic, 1, &[]);
        let mut partition = partition(&cluster, topic);
        partition.follow_leader();
        partition.append_at(0, batch(&["first"]));
        for node in 1..=3 {
            partition.connection = cluster.connect(node);
            wait_until("each replica has the record", || partition.fetch(0).high_watermark == 1);
        }
    }
    cluster.terminate(2);
    let files = ["cut", "traceless", "trimmed"].into_iter().flat_map(|topic| {
        let log = segments_on(&cluster, 1, topic).remove(0);
        ["entries", "log"].map(|kind| (log.with_extension(kind), fs::read(log.with_extension(kind)).unwrap()))
    });
    let earlier_files: Vec<_> = files.collect();
    for topic in topics {
        let mut partition = partition(&cluster, topic);
        (1..10).for_each(|offset| partition.append_at(offset, batch(&["later"])));
        [1, 3].into_iter().for_each(|node| wait_for_inventory(&cluster, node, topic));
    }
    let lost = ["traceless", "trimmed"];
    let lost_ids = lost.map(|topic| topic_id(&mut cluster.connect(1), topic));
    cluster.kill_nodes(&[1, 3]);
    [1, 3].into_iter().for_each(|node| cluster.empty_journal(node));

    earlier_files.into_iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    let batch_len = batch(&["later"]).len() as u64;
    for (node, topic, later_batches) in [(1, "flipped", 0), (1, "both", 2), (3, "both", 4)] {
        flip_bit_before_end(&segments_on(&cluster, node, topic)[0], later_batches * batch_len + 2);
    }
    [1, 3].into_iter().for_each(|node| fs::remove_file(cluster.directory(node).join("boot")).unwrap());
    let path = cluster.directory(1).join("inventory");
    let mut inventory = fs::read(&path).unwrap();
    inventory
        .rchunks_exact_mut(48)
        .filter(|it| lost_ids.iter().any(|id| it.starts_with(id.as_bytes())))
        .for_each(|it| it.fill(0));
    fs::write(path, inventory).unwrap();

    cluster.restart_nodes(&[1, 2]);
    assert_eq!(partition(&cluster, "traceless").offset_at_leader(-1), 1);
    let mut trimmed = partition(&cluster, "trimmed");
    (1..20).for_each(|offset| trimmed.append_at(offset, batch(&["other"])));
    cluster.cli(1, "records delete trimmed --partition 0 --before 20");
    assert_eq!(trimmed.offset_at_leader(-2), 20);
    // A trim that finishes after the next election also discards the epoch that shows the divergence.
    wait_until("the records are deleted on both replicas", || {
        (1..=2)
            .all(|node| segments_on(&cluster, node, "trimmed").iter().all(|it| it.ends_with(format!("{:020}.log", 20))))
    });
    // The leader then has its entries only on disk, so its probes are empty.
    (1..=2).for_each(|node| cluster.terminate(node));
    cluster.restart_all();
    for topic in ["cut", "flipped", "both"] {
        let mut partition = partition(&cluster, topic);
        partition.follow_leader();
        assert_eq!(partition.offset_at_leader(-1), 10, "{topic}");
    }
    wait_until("health reports the loss", || has_problem(&cluster, "diverged_replicas"));
    let strays = |args: &[&str]| {
        let output = leat_command().arg("strays").args(args).arg("--data-dir").arg(cluster.directory(3)).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    for topic in lost {
        wait_until("a stray has all records", || {
            let list = strays(&["list"]);
            let is_listed = list.lines().any(|line| line.split_whitespace().take(3).eq([topic, "0", "10"]));
            is_listed.then_some(()).ok_or(list)
        });
        strays(&["remove", topic]);
    }
    wait_until("the loss is accepted", || !has_problem(&cluster, "diverged_replicas"));
}
