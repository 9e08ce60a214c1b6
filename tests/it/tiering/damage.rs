//! Damaged objects are repaired or reported, and never cost the last copy of a record.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, thread};

use leat_protocol::ErrorCode;

use super::fixture::{
    Bucket, EARLIEST_LOCAL, TieredBroker, alter, assert_values, at_leader, delete_records, files_below, files_with,
    fill, has_first_segment, problem, replicated_topic, run_leat, wait_until_only_remote, wait_until_uploaded,
};
use super::ownership::{TAKE_OVER, WRONG_STORE};
use super::reads::first_chunk;
use super::uploads::SETTLE;
use crate::harness::{create_topic, wait_until};
use crate::reassignments::reassign;

const KEEP_LOCAL: &[(&str, &str)] = &[("local.retention.bytes", "-2")];
const FAST_SCRUB: &str = "leat.remote.scrub.interval.ms=200";
const DAMAGES: [fn(&Path); 3] = [flip_bit, truncate, remove];

fn flip_bit(path: &Path) {
    let mut bytes = fs::read(path).expect("an object");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).expect("a write");
}

fn truncate(path: &Path) {
    let bytes = fs::read(path).expect("an object");
    fs::write(path, &bytes[..bytes.len() - 1]).expect("a write");
}

fn remove(path: &Path) {
    fs::remove_file(path).expect("an object");
}

#[test]
fn damage_to_each_kind_of_object_is_repaired_or_reported() {
    let broker = TieredBroker::start(&[FAST_SCRUB]);
    let (mut warm, mut cold) = (broker.topic("warm", KEEP_LOCAL), broker.topic("cold", &[]));
    let end = fill(&mut warm, 5).min(fill(&mut cold, 5));
    wait_until_uploaded(&mut warm, end);
    wait_until_only_remote(&mut cold, end - 1);
    let warm_prefix = broker.bucket.prefix(&mut warm);
    let is_reported = || broker.has_problem("missing_chunks") || broker.has_problem(WRONG_STORE);
    // The first object of each extension in each directory, without uploads in progress.
    let objects = files_below(broker.bucket.path());
    let complete = objects.iter().rev().filter(|path| !path.to_string_lossy().contains(".leat-upload-"));
    let kinds: BTreeMap<_, _> = complete.map(|path| ((path.parent(), path.extension()), path)).collect();
    assert!(kinds.len() >= 3, "{kinds:?}");
    for (path, damage) in kinds.into_values().flat_map(|path| DAMAGES.map(|damage| (path, damage))) {
        let intact = fs::read(path).expect("an object");
        damage(path);
        if path.starts_with(&warm_prefix) {
            wait_until("the chunk is uploaded again", || fs::read(path).is_ok_and(|bytes| bytes == intact));
        } else {
            wait_until(&format!("health reports {}", path.display()), is_reported);
            if broker.has_problem(WRONG_STORE) {
                run_leat(&broker.cluster, TAKE_OVER).ok();
            } else {
                fs::write(path, intact).expect("a write");
            }
        }
        wait_until("no problem is left", || !is_reported());
    }
    assert_values(&mut cold, 0..end);
}

/// Neither a listing nor the scrub is due, and the log start has moved since the upload.
#[test]
fn local_retention_repairs_a_chunk_before_it_deletes_the_last_copy() {
    let broker = TieredBroker::start(&["leat.remote.delete.delay.ms=3600000"]);
    for damage in DAMAGES {
        let mut partition = broker.topic("last", KEEP_LOCAL);
        let end = fill(&mut partition, 20);
        wait_until_uploaded(&mut partition, end);
        delete_records(&mut partition, 1);
        files_with(&broker.bucket.prefix(&mut partition), "chunk").iter().for_each(|path| damage(path));
        assert_eq!(alter(&mut partition, &[("local.retention.bytes", "1")]).0, ErrorCode::NONE);
        wait_until_only_remote(&mut partition, end - 1);
        assert_values(&mut partition, 1..end);
    }
}

#[test]
fn no_segment_is_deleted_while_the_store_is_down_and_a_listing_finds_a_missing_chunk() {
    let broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("listed", KEEP_LOCAL);
    let end = fill(&mut partition, 5);
    wait_until_uploaded(&mut partition, end);
    broker.bucket.take_down();
    assert_eq!(alter(&mut partition, &[("local.retention.bytes", "1")]).0, ErrorCode::NONE);
    wait_until("local retention fails", || broker.log().contains("could not apply the local retention"));
    assert_eq!(partition.list_offset(EARLIEST_LOCAL).offset, 0);
    broker.bucket.bring_up();
    wait_until_only_remote(&mut partition, end - 1);

    remove(&first_chunk(&broker, &mut partition));
    let reported = wait_until("health names it", || problem(&broker.cluster, 1, "missing_chunks"));
    assert_eq!(reported["topics"][0], partition.topic);
    let log = broker.log();
    run_leat(
        &broker.cluster,
        log.split('`')
            .find_map(|it| it.strip_prefix("leat ").filter(|it| it.starts_with("records")))
            .expect("a remedy"),
    )
    .ok();
    wait_until("the problem is gone", || !broker.has_problem("missing_chunks"));
}

#[test]
fn a_follower_uploads_a_chunk_that_the_leader_no_longer_has() {
    let bucket = Bucket::new();
    let cluster = bucket.cluster(2, &[FAST_SCRUB, "default.replication.factor=2", "1:log.local.retention.bytes=1"]);
    let created = create_topic(&mut cluster.connect(1), "t", 1, &[("remote.storage.enable", "true")]);
    assert_eq!(created.error_code, ErrorCode::NONE);
    assert_eq!(reassign(&mut cluster.connect(1), "t", 0, Some(vec![1, 2])), ErrorCode::NONE);
    at_leader(&cluster, "t", &[1, 2]);
    run_leat(&cluster, "cluster elect-leaders t --execute").ok();
    let (_, mut partition) = at_leader(&cluster, "t", &[1]);
    let end = fill(&mut partition, 5);
    wait_until_only_remote(&mut partition, end - 1);
    assert!(has_first_segment(&cluster, 2, "t"));
    let path = files_with(&bucket.prefix(&mut partition), "chunk").remove(0);
    let intact = fs::read(&path).expect("a chunk");
    flip_bit(&path);
    wait_until("the chunk is uploaded again", || fs::read(&path).is_ok_and(|bytes| bytes == intact));
    assert_values(&mut partition, 0..end);
}

#[test]
fn the_chunks_of_a_lost_log_stay_until_the_new_log_start_passes_them() {
    let mut broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("lost", &[]);
    fill(&mut partition, 5);
    wait_until_only_remote(&mut partition, 4);
    let history = files_with(&broker.bucket.prefix(&mut partition), "chunk");
    broker.cluster.terminate(1);
    fs::remove_dir_all(broker.cluster.directory(1).join(format!("{}-0", partition.topic))).expect("a log");
    broker.cluster.restart(1);
    wait_until("the partition is offline", || broker.has_problem("offline_partitions"));
    run_leat(&broker.cluster, "topic recover --allow-empty --execute").ok();
    let mut partition = partition.reconnect(broker.target());
    let end = fill(&mut partition, 20);
    wait_until_only_remote(&mut partition, end - 1);
    // A new leader sweeps at once.
    broker.restart();
    thread::sleep(2 * SETTLE);
    assert!(history.iter().all(|path| path.exists()));
    delete_records(&mut partition.reconnect(broker.target()), end);
    wait_until("they are deleted", || history.iter().all(|path| !path.exists()));
}

#[test]
fn a_move_repairs_a_chunk_before_it_drops_the_last_copy() {
    let bucket = Bucket::new();
    let cluster = bucket.cluster(2, &["default.replication.factor=1", "min.insync.replicas=1"]);
    let (old, mut partition) = replicated_topic(&cluster, "moved", &[]);
    // Without its first entries, the log reaches the new replica as a snapshot.
    fill(&mut partition, 1);
    wait_until_only_remote(&mut partition, 0);
    assert_eq!(alter(&mut partition, KEEP_LOCAL).0, ErrorCode::NONE);
    let end = fill(&mut partition, 20);
    wait_until_uploaded(&mut partition, end);
    flip_bit(&files_with(&bucket.prefix(&mut partition), "chunk").pop().expect("a chunk"));
    let target = vec![i32::try_from(3 - old).expect("a node id")];
    assert_eq!(reassign(&mut partition.connection, &partition.topic, 0, Some(target)), ErrorCode::NONE);
    assert_values(&mut at_leader(&cluster, &partition.topic, &[3 - old]).1, 0..end);
}
