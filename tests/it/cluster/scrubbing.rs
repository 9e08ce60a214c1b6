//! Damage that no client reads: the scrubber finds it, and no move retains it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use leat_protocol::messages::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use leat_protocol::records::{self, Compression};
use leat_protocol::{Bytes, ErrorCode};

use super::corruption::{flip_bit_before_end, segments, snapshots_fetched};
use crate::api::Api;
use crate::harness::{
    Cluster, Partition, describe_topic, fetched_batches, leat_command, now_ms, patch_with_valid_crc, skip_unless_leat,
    values, wait_until,
};
use crate::http::{get, sample};
use crate::reassignments::reassign;

pub(super) const EAGER_SCRUBBER: [&str; 2] = ["leat.scrub.interval.ms=200", "leat.scrub.bytes.per.second=100000000"];
pub(super) const EAGER_CLEANER: [&str; 2] = ["log.cleaner.backoff.ms=100", "log.cleaner.min.cleanable.ratio=0.01"];
pub(super) const NO_SCRUBBER: [&str; 1] = ["leat.scrub.bytes.per.second=0"];

/// Three batches fit in a segment.
pub(super) const RECORDS: i64 = 12;

/// Timestamps ascend, except that each segment ends with an old one.
fn timestamp(offset: i64) -> i64 {
    static START_MS: LazyLock<i64> = LazyLock::new(|| now_ms() - 1000);
    *START_MS + if offset % 3 == 2 { 0 } else { offset }
}

/// Looks up the records' timestamps at one broker. Panics on a wrong offset.
pub(super) fn look_up_all(cluster: &Cluster, node: usize, topic: &str) -> Result<(), ErrorCode> {
    let mut partition = Partition { topic: topic.to_owned(), connection: cluster.connect(node) };
    for offset in (0..RECORDS).filter(|offset| offset % 3 != 2) {
        let found = partition.list_offset(timestamp(offset));
        if found.error_code != ErrorCode::NONE {
            return Err(found.error_code);
        }
        assert_eq!(found.offset, offset, "in {topic}");
    }
    Ok(())
}

fn value(offset: i64) -> String {
    format!("{offset:01000}")
}

pub(super) fn segments_on(cluster: &Cluster, node: usize, topic: &str) -> Vec<PathBuf> {
    segments(&cluster.directory(node).join(format!("{topic}-0")))
}

/// Creates a topic with four segments, and waits until all replicas have applied its records.
pub(super) fn fill(cluster: &Cluster, topic: &str, nodes: &[usize], policy: &str) {
    let configs = [("segment.bytes", "4096"), ("index.interval.bytes", "1"), ("cleanup.policy", policy)];
    let configs = configs.map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
    let broker_ids = nodes.iter().map(|node| *node as i32).collect();
    let topics = vec![CreatableTopic {
        name: topic.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids }],
        configs: configs.into(),
    }];
    let mut partition = Partition { topic: topic.to_owned(), connection: cluster.connect(1) };
    let created = partition.connection.call(7, &CreateTopicsRequest { topics, ..CreateTopicsRequest::default() });
    assert_eq!(created.topics[0].error_code, ErrorCode::NONE);
    partition.follow_leader();
    for offset in 0..RECORDS {
        let mut builder = records::Builder::new(Compression::None, None);
        builder.push(timestamp(offset), Some(&offset.to_be_bytes()), Some(value(offset).as_bytes()), &[]);
        partition.append_at(offset, builder.finish().unwrap());
    }
    nodes.iter().for_each(|node| wait_for_all_records(cluster, *node, topic));
}

/// Like [`fill`], and waits until each replica has compacted its sealed segments.
pub(super) fn fill_compacted(cluster: &Cluster, topic: &str, nodes: &[usize]) {
    fill(cluster, topic, nodes, "compact");
    for node in nodes {
        wait_until("the manifest's clean end is at the active segment", || {
            let manifest = fs::read(cluster.directory(*node).join(format!("{topic}-0/manifest")));
            manifest.is_ok_and(|bytes| bytes[56..64] == (RECORDS - 3).to_be_bytes())
        });
    }
}

/// Reads a topic from one replica. Panics if that skips or changes a record.
pub(super) fn read_all(cluster: &Cluster, node: usize, topic: &str) -> Result<(), (i64, ErrorCode)> {
    let (mut partition, mut next) = (Partition { topic: topic.to_owned(), connection: cluster.connect(node) }, 0);
    while next < RECORDS {
        let data = partition.fetch(next);
        let records = values(&fetched_batches(&data));
        if records.is_empty() {
            return Err((next, data.error_code));
        }
        for (offset, found) in records {
            assert!(offset == next && found == value(next), "{topic} returned offset {offset} for {next}");
            next += 1;
        }
    }
    Ok(())
}

pub(super) fn wait_for_all_records(cluster: &Cluster, node: usize, topic: &str) {
    wait_until(&format!("node {node} serves all of {topic}"), || read_all(cluster, node, topic));
}

fn metric(cluster: &Cluster, node: usize, name: &str) -> f64 {
    sample(&get(cluster.http_address(node).parse().unwrap(), "/metrics").1, name).expect("a metric")
}

pub(super) fn wait_for_whole_pass(cluster: &Cluster, node: usize) {
    let passes = || metric(cluster, node, "leat_scrub_passes_total");
    let before = passes();
    wait_until("the scrubber has read all logs", || passes() >= before + 2.0);
}

pub(super) fn has_problem(cluster: &Cluster, kind: &str) -> bool {
    let health = Api::at(cluster.http_address(1)).get("/v1/cluster/health").expect("the health");
    health["problems"].as_array().expect("a list").iter().any(|problem| problem["kind"] == kind)
}

/// Replaces the last record batch of a segment with one of the same length.
pub(super) fn change_last_batch(path: &Path, change: impl Fn(&Bytes) -> Vec<u8>) {
    let bytes = Bytes::from(fs::read(path).unwrap());
    let frames: Vec<_> = records::split(&bytes).map(Result::unwrap).collect();
    let last = frames.iter().rposition(|(header, _)| !header.is_entry()).unwrap();
    let position = frames[..last].iter().map(|(_, frame)| frame.len() as u64).sum();
    let file = fs::File::options().write(true).open(path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, &change(&frames[last].1), position).unwrap();
}

#[test]
fn damage_on_every_replica_is_repaired_without_a_reader() {
    if skip_unless_leat("damage_on_every_replica_is_repaired_without_a_reader") {
        return;
    }
    let cluster = Cluster::start(3, &EAGER_SCRUBBER);
    fill(&cluster, "cold", &[1, 2, 3], "delete");
    (1..=3).for_each(|node| flip_bit_before_end(&segments_on(&cluster, node, "cold")[node - 1], 500));
    wait_until("each replica is repaired", || (1..=3).all(|node| snapshots_fetched(&cluster, node) > 0.0));
    (1..=3).for_each(|node| wait_for_all_records(&cluster, node, "cold"));

    let before = snapshots_fetched(&cluster, 2);
    flip_bit_before_end(&segments_on(&cluster, 2, "__cluster_metadata")[0], 20);
    wait_until("the metadata's active segment is repaired", || snapshots_fetched(&cluster, 2) > before);
}

#[test]
fn a_damaged_index_hides_no_record_from_consumers_or_new_replicas() {
    if skip_unless_leat("a_damaged_index_hides_no_record_from_consumers_or_new_replicas") {
        return;
    }
    let mut cluster = Cluster::start(2, &NO_SCRUBBER);
    let damages = [("flag", 4, 128), ("position", 7, 16)];
    damages.iter().for_each(|(topic, ..)| fill(&cluster, topic, &[1], "delete"));
    cluster.terminate(1);
    for (topic, byte, mask) in damages {
        let path = segments_on(&cluster, 1, topic)[1].with_extension("entries");
        let mut bytes = fs::read(&path).unwrap();
        bytes[byte] ^= mask;
        fs::write(path, bytes).unwrap();
    }
    cluster.restart(1);
    wait_for_all_records(&cluster, 1, "flag");
    assert_eq!(reassign(&mut cluster.connect(1), "position", 0, Some(vec![1, 2])), ErrorCode::NONE);
    wait_for_all_records(&cluster, 2, "position");
    assert!(!has_problem(&cluster, "failed_replicas"));
}

#[test]
fn a_move_repairs_the_retained_replica_before_it_drops_the_others() {
    if skip_unless_leat("a_move_repairs_the_retained_replica_before_it_drops_the_others") {
        return;
    }
    let mut cluster = Cluster::start(3, &NO_SCRUBBER);
    for (topic, nodes) in [("follower", [1, 2, 3]), ("leader", [2, 1, 3])] {
        fill(&cluster, topic, &nodes, "delete");
        let files = segments_on(&cluster, 2, topic);
        flip_bit_before_end(&files[0], 500);
        fs::remove_file(&files[2]).unwrap();
        assert_eq!(reassign(&mut cluster.connect(1), topic, 0, Some(vec![2])), ErrorCode::NONE);
        wait_until("the move ends", || {
            describe_topic(&mut cluster.connect(1), topic).partitions[0].replica_nodes == [2]
        });
        assert!(files[2].exists());
        wait_for_all_records(&cluster, 2, topic);
    }
    wait_until("health reports that the scrubber is off", || has_problem(&cluster, "unverified_replicas"));

    fill(&cluster, "lost", &[1, 2, 3], "delete");
    cluster.kill(3);
    let removed = segments_on(&cluster, 2, "lost").remove(1);
    fs::remove_file(&removed).unwrap();
    wait_until("the move starts", || reassign(&mut cluster.connect(1), "lost", 0, Some(vec![1, 2])) == ErrorCode::NONE);
    wait_until("the move ends", || {
        describe_topic(&mut cluster.connect(1), "lost").partitions[0].replica_nodes == [1, 2]
    });
    assert!(removed.exists());
}

#[test]
fn a_forced_recovery_warns_of_a_damaged_survivor() {
    if skip_unless_leat("a_forced_recovery_warns_of_a_damaged_survivor") {
        return;
    }
    let mut cluster = Cluster::start(3, &NO_SCRUBBER);
    fill(&cluster, "halved", &[2, 3], "delete");
    cluster.kill(3);
    flip_bit_before_end(&segments_on(&cluster, 2, "halved")[1], 500);
    wait_until("the plan names the damage", || {
        let plan = leat_command().args(["topic", "recover", "halved", "-b", &cluster.address(1)]).output().unwrap();
        String::from_utf8_lossy(&plan.stdout).contains("its log is damaged").then_some(()).ok_or(plan)
    });
}

#[test]
fn a_replica_that_differs_is_replaced_by_the_majority_or_reported() {
    if skip_unless_leat("a_replica_that_differs_is_replaced_by_the_majority_or_reported") {
        return;
    }
    let cluster = Cluster::start(3, &EAGER_SCRUBBER);
    for (topic, nodes) in [("follower", &[1, 2, 3][..]), ("leader", &[2, 1, 3]), ("pair", &[1, 2])] {
        fill(&cluster, topic, nodes, "delete");
        let other_value = |batch: &Bytes| patch_with_valid_crc(batch, &[(500, b"wrong")]).to_vec();
        change_last_batch(&segments_on(&cluster, 2, topic)[1], other_value);
    }
    wait_until("two replicas are replaced", || snapshots_fetched(&cluster, 2) >= 2.0);
    ["follower", "leader"].iter().for_each(|topic| wait_for_all_records(&cluster, 2, topic));
    wait_until("health names the pair", || has_problem(&cluster, "diverged_replicas"));
}

#[test]
fn a_damaged_epoch_after_the_checkpoint_is_not_served() {
    if skip_unless_leat("a_damaged_epoch_after_the_checkpoint_is_not_served") {
        return;
    }
    let mut cluster = Cluster::start(3, &NO_SCRUBBER);
    fill(&cluster, "epoch", &[2, 1, 3], "delete");
    cluster.kill(2);
    cluster.empty_journal(2);
    change_last_batch(&segments_on(&cluster, 2, "epoch")[3], |batch| [&batch[..12], &[1], &batch[13..]].concat());
    cluster.restart(2);
    wait_for_all_records(&cluster, 2, "epoch");
    let mut partition = Partition { topic: "epoch".to_owned(), connection: cluster.connect(2) };
    let header =
        wait_until("the last batch", || records::BatchHeader::parse(&fetched_batches(&partition.fetch(RECORDS - 1))));
    assert!(header.partition_leader_epoch < 1 << 24);
}

#[test]
fn a_pass_completes_although_each_process_takes_only_one_step() {
    if skip_unless_leat("a_pass_completes_although_each_process_takes_only_one_step") {
        return;
    }
    let mut cluster = Cluster::standalone()
        .set(&["node.id=1"])
        .set(&["leat.scrub.interval.ms=50", "leat.scrub.bytes.per.second=1"])
        .start();
    fill(&cluster, "slow", &[1], "delete");
    flip_bit_before_end(&segments_on(&cluster, 1, "slow")[2], 500);
    let is_found = (0..6).any(|_| {
        cluster.terminate(1);
        cluster.restart(1);
        let is_damaged = || metric(&cluster, 1, "leat_damaged_logs") > 0.0;
        wait_until("a step", || metric(&cluster, 1, "leat_scrub_bytes_total") > 0.0 || is_damaged());
        is_damaged()
    });
    assert!(is_found && has_problem(&cluster, "failed_replicas"));
    wait_until("health reports the overdue pass", || has_problem(&cluster, "unverified_replicas"));
}

#[test]
fn a_compacted_replica_that_differs_is_replaced() {
    if skip_unless_leat("a_compacted_replica_that_differs_is_replaced") {
        return;
    }
    let cluster = Cluster::builder(3).set(&EAGER_SCRUBBER).set(&EAGER_CLEANER).start();
    fill_compacted(&cluster, "keys", &[1, 2, 3]);
    wait_for_whole_pass(&cluster, 1);
    assert!((1..=3).all(|node| !cluster.log(node).contains("replicas differ")));
    let other_value = |batch: &Bytes| patch_with_valid_crc(batch, &[(500, b"wrong")]).to_vec();
    change_last_batch(&segments_on(&cluster, 2, "keys")[0], other_value);
    wait_until("the replica is replaced", || {
        cluster.log(2).contains("differ from") && snapshots_fetched(&cluster, 2) > 0.0
    });
    wait_for_all_records(&cluster, 2, "keys");
}
