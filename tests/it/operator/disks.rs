//! A completely full disk does not prevent a broker from starting or from freeing space.

use leat_protocol::ErrorCode;

use super::files;
use super::topic::Topic;
use crate::harness::{Cluster, delete_topic, skip_unless_leat, wait_until};

const SETTINGS: [&str; 1] = ["log.segment.bytes=1048576"];

#[test]
#[ignore = "needs permission to mount"]
fn a_broker_starts_on_a_full_disk_and_serves_reads() {
    if skip_unless_leat("a_broker_starts_on_a_full_disk_and_serves_reads") {
        return;
    }
    let mut cluster = Cluster::builder(1).disks("16m").set(&SETTINGS).start();
    let mut topic = Topic::create(&cluster, "events", &[1]);
    let log = topic.verify(&cluster);
    cluster.terminate(1);
    cluster.disk(1).fill(0);
    cluster.restart(1);
    wait_until("it serves the records", || topic.read(&cluster, 1).as_ref() == Some(&log));
    cluster.disk(1).remove_filler();
    topic.write(&cluster);
    topic.verify(&cluster);

    // With the reserve's own space free, the disk does not count as full, but has no room for a new one.
    let reserve = cluster.directory(1).join("reserve");
    cluster.terminate(1);
    cluster.disk(1).fill(0);
    std::fs::remove_file(&reserve).unwrap();
    cluster.restart(1);
    cluster.disk(1).remove_filler();
    wait_until("the reserve is back", || reserve.metadata().is_ok_and(|it| it.len() > 0));
}

#[test]
#[ignore = "needs permission to mount"]
fn a_follower_keeps_its_reserved_space_so_that_deleting_a_topic_frees_its_disk() {
    if skip_unless_leat("a_follower_keeps_its_reserved_space_so_that_deleting_a_topic_frees_its_disk") {
        return;
    }
    let cluster = Cluster::builder(3).disks("64m").set(&SETTINGS).start();
    let mut small = Topic::create(&cluster, "small", &[1, 2, 3]);
    let mut large = Topic::create(&cluster, "large", &[1, 2, 3]);
    large.write_bulk(&cluster, 60);
    large.verify(&cluster);
    let follower = if large.leader(&cluster) == Some(3) { 2 } else { 3 };
    cluster.disk(follower).fill(0);
    let log_bytes_before = files::log_bytes(&cluster, follower, "large");
    // Write more than the broker's 4 MiB of reserved disk space. Records may use half of it, plus
    // up to 1 MiB for the append that crosses that limit.
    large.write_bulk(&cluster, 60);
    wait_until("the follower's disk is full", || cluster.log(follower).contains("the disk is not accepting writes"));
    let reserve_bytes_used = files::log_bytes(&cluster, follower, "large") - log_bytes_before;
    assert!(
        reserve_bytes_used < 3_300_000,
        "the follower has spent {reserve_bytes_used} bytes of its reserve on records"
    );

    assert_eq!(delete_topic(&mut cluster.connect(1), "large"), ErrorCode::NONE);
    let directory = files::partition_directory(&cluster.directory(follower), "large");
    wait_until("the follower deletes the log", || !directory.exists());
    small.write_bulk(&cluster, 5);
    small.verify(&cluster);
}
