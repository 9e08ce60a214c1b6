//! Disk corruption: a replica recovers its data from another one while the others serve, and
//! clients notice nothing.

use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use leat_client::NewTopic;

use super::faults::wait_for_acks;
use super::history::{self, Load};
use super::{admin, create, elect_preferred, leader, partition_description, wait_in_sync};
use crate::harness::{Cluster, skip_unless_leat, wait_until};
use crate::http::{get, sample};

/// The `.log` files of a partition's segments, oldest first.
pub(super) fn segments(directory: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(directory).expect("a partition's directory").map(|file| file.expect("a file").path());
    let mut segment_files: Vec<PathBuf> =
        files.filter(|path| path.extension().is_some_and(|extension| extension == "log")).collect();
    segment_files.sort();
    segment_files
}

/// Flips one bit, `before_end` bytes before the end of the file.
pub(super) fn flip_bit_before_end(path: &Path, before_end: u64) {
    let file = std::fs::File::options().read(true).write(true).open(path).expect("a segment");
    let (position, mut byte) = (file.metadata().expect("its length").len() - before_end, [0]);
    file.read_exact_at(&mut byte, position).expect("a byte");
    file.write_all_at(&[byte[0] ^ 1], position).expect("another byte");
}

/// The number of snapshots that a node has fetched since it started.
pub(super) fn snapshots_fetched(cluster: &Cluster, node: usize) -> f64 {
    let address = cluster.http_address(node).parse().expect("an address");
    sample(&get(address, "/metrics").1, "leat_logs_fetched_total").expect("a counter")
}

/// Corrupts a segment of a replica while its broker is down, then waits until that replica leads
/// and has served all records.
async fn corrupt_and_recover(topic: &str, is_killed: bool, pick_segment: impl Fn(&[PathBuf]) -> PathBuf) {
    let mut cluster = Cluster::start(3, &[]);
    let admin_client = admin(&cluster.bootstrap()).await;
    admin_client.create_topic(NewTopic::new(topic).replicas(&[2, 1, 3]).config("segment.bytes", "4096")).await.unwrap();
    admin_client.close().await;
    let load = Load::start(&cluster.bootstrap(), topic, 0).await;
    wait_for_acks(&load, 400).await;
    // The size of the log depends on how the records were batched.
    let directory = cluster.directory(2).join(format!("{topic}-0"));
    wait_until("the replica has three segments", || directory.exists() && segments(&directory).len() > 2);
    if is_killed {
        cluster.kill(2);
        cluster.empty_journal(2);
    } else {
        cluster.terminate(2)
    }
    let segment_files = segments(&directory);
    assert!(segment_files.len() > 2, "{segment_files:?}");
    flip_bit_before_end(&pick_segment(&segment_files), 20);
    cluster.restart(2);
    wait_in_sync(&cluster.address(1), topic, 0).await;
    elect_preferred(&cluster, topic, 2).await;
    // The corruption may only be detected by this read.
    history::read(&cluster.bootstrap(), topic, 0).await;
    wait_until("the snapshot is fetched", || snapshots_fetched(&cluster, 2) > 0.0);
    elect_preferred(&cluster, topic, 2).await;
    load.finish(&cluster.bootstrap()).await;
    assert_eq!(leader(&cluster.address(1), topic, 0, None).await, 2, "the recovered replica served all records");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_sealed_segment_is_recovered_from_another_replica() {
    if skip_unless_leat("corrupt_sealed_segment_is_recovered_from_another_replica") {
        return;
    }
    corrupt_and_recover("closed", false, |segment_files| segment_files[0].clone()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_log_tail_is_recovered_from_another_replica() {
    if skip_unless_leat("corrupt_log_tail_is_recovered_from_another_replica") {
        return;
    }
    corrupt_and_recover("end", false, |segment_files| segment_files[segment_files.len() - 1].clone()).await;
}

/// A broker cannot work without the metadata, so it waits for the recovery.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_metadata_log_is_recovered_before_the_broker_serves() {
    if skip_unless_leat("corrupt_metadata_log_is_recovered_before_the_broker_serves") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    create(&cluster, "before", 1).await;
    cluster.kill(2);
    let segment_files = segments(&cluster.directory(2).join("__cluster_metadata-0"));
    flip_bit_before_end(&segment_files[segment_files.len() - 1], 20);
    cluster.restart(2);
    assert!(snapshots_fetched(&cluster, 2) > 0.0);
    create(&cluster, "after", 1).await;
    wait_in_sync(&cluster.address(2), "before", 0).await;
    wait_in_sync(&cluster.address(2), "after", 0).await;
}

/// Entries after the last checkpoint may have been acknowledged by only the corrupt replica and one
/// other, so the corrupt replica does not participate until it has recovered them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_entries_after_the_checkpoint_are_recovered_from_another_replica() {
    if skip_unless_leat("corrupt_entries_after_the_checkpoint_are_recovered_from_another_replica") {
        return;
    }
    corrupt_and_recover("killed", true, |segment_files| segment_files[1].clone()).await;
}

/// Covers the files other than segments: the checkpoints, the broker's hard state (`ballots`) and
/// the `boot` file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_recovers_from_any_corrupt_file_while_the_others_serve() {
    if skip_unless_leat("replica_recovers_from_any_corrupt_file_while_the_others_serve") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let admin_client = admin(&cluster.bootstrap()).await;
    admin_client
        .create_topic(NewTopic::new("files").replicas(&[2, 1, 3]).config("segment.bytes", "4096"))
        .await
        .unwrap();
    admin_client.close().await;
    let load = Load::start(&cluster.bootstrap(), "files", 0).await;
    wait_for_acks(&load, 400).await;
    type Corruption = fn(&Path);
    let cases: [(&str, Corruption); 4] = [
        ("files-0/checkpoint", |path| flip_bit_before_end(path, 5)),
        ("__cluster_metadata-0/checkpoint", |path| flip_bit_before_end(path, 5)),
        ("ballots", |path| std::fs::remove_file(path).unwrap()),
        ("boot", |path| flip_bit_before_end(path, 1)),
    ];
    for (file, corrupt) in cases {
        // A clean shutdown saves checkpoints.
        cluster.terminate(2);
        corrupt(&cluster.directory(2).join(file));
        wait_for_acks(&load, 100).await;
        cluster.restart(2);
        wait_in_sync(&cluster.address(1), "files", 0).await;
        elect_preferred(&cluster, "files", 2).await;
        wait_for_acks(&load, 100).await;
    }
    load.finish(&cluster.bootstrap()).await;
}

/// Brokers that have lost their hard state cannot detect a second vote in the same term.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn brokers_that_have_all_lost_their_hard_state_elect_leaders_of_later_terms() {
    if skip_unless_leat("brokers_that_have_all_lost_their_hard_state_elect_leaders_of_later_terms") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    create(&cluster, "voted", 3).await;
    let load = Load::start(&cluster.bootstrap(), "voted", 0).await;
    wait_for_acks(&load, 100).await;
    (1..=3).for_each(|node| cluster.kill(node));
    (1..=3).for_each(|node| std::fs::remove_file(cluster.directory(node).join("ballots")).unwrap());
    cluster.restart_all();
    wait_for_acks(&load, 100).await;
    load.finish(&cluster.bootstrap()).await;
    for partition in 0..3 {
        leader(&cluster.address(1), "voted", partition, None).await;
        let described = partition_description(&cluster.address(1), "voted", partition).await;
        assert!(described.leader_epoch > 1 << 16, "{described:?}");
    }
}
