//! Data directories that belong to another broker or are unusable.

use std::fs;
use std::path::Path;

use leat_protocol::ErrorCode;

use crate::harness::{Mount, Partition, Process, Target, batch, delete_topic, start, wait_until};
use crate::topics::delete_records;

fn start_error(directory: &Path, sets: &[(&str, &str)]) -> String {
    start(directory, sets).expect_err("a directory that can't be used")
}

/// A directory that a broker has used.
fn used_directory() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).unwrap();
    Partition::with_configs(&Target::of(&broker), "used", &[]).append(batch(&["x"]));
    broker.stop();
    directory
}

#[test]
fn the_directory_of_another_node() {
    let directory = used_directory();
    let message = start_error(directory.path(), &[("node.id", "7")]);
    assert!(message.contains("node") && message.contains('7') && message.contains("move"), "{message}");
}

#[test]
fn a_directory_of_a_newer_format() {
    let directory = used_directory();
    let meta = directory.path().join("meta");
    let mut bytes = fs::read(&meta).unwrap();
    // The file starts with "LEAT", the file kind and the format version (see docs/internals/disk.md).
    bytes[8..10].copy_from_slice(&99u16.to_be_bytes());
    fs::write(&meta, bytes).unwrap();
    let message = start_error(directory.path(), &[]);
    assert!(message.contains("99") && message.contains("release"), "{message}");
}

#[test]
fn directory_with_a_corrupt_meta_file() {
    let directory = used_directory();
    let meta = directory.path().join("meta");
    let mut bytes = fs::read(&meta).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&meta, bytes).unwrap();
    let message = start_error(directory.path(), &[]);
    assert!(message.contains("meta") && message.contains("CRC"), "{message}");
}

#[test]
fn a_directory_in_use_by_a_live_process() {
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let process = Process::start(&data, "127.0.0.1:0", &[]);
    let message = Process::start_error(&data, &[]);
    assert!(message.contains("in use") && message.contains("process"), "{message}");
    process.kill();
    // The lock is released when the process dies.
    Process::start(&data, "127.0.0.1:0", &[]).kill();
}

#[test]
#[ignore = "needs permission to mount"]
fn a_directory_that_is_read_only() {
    let mount = Mount::new("8m");
    mount.set_read_only();
    let message = start_error(mount.path(), &[]);
    assert!(message.contains("read-only") && message.contains("writ"), "{message}");
}

#[test]
#[ignore = "needs permission to mount"]
fn a_directory_on_a_full_disk_keeps_serving_reads_and_recovers() {
    let mount = Mount::new("24m");
    let data = mount.path().join("data");
    let broker = start(&data, &[("log.segment.bytes", "1048576")]).unwrap();
    let mut partition = Partition::with_configs(&Target::of(&broker), "full", &[]);
    partition.append(batch(&["first"]));

    mount.fill(256 << 10);
    let payload = "x".repeat(500_000);
    let mut produce = || {
        let mut request = partition.produce_request(-1, batch(&[&payload]));
        request.timeout_ms = 500;
        partition.connection.call(9, &request).responses.remove(0).partition_responses.remove(0).error_code
    };
    // Requests that were in flight when the disk filled up wait for free space and time out.
    let pending_codes = [ErrorCode::NONE, ErrorCode::REQUEST_TIMED_OUT];
    let rejected = (0..60).map(|_| produce()).find(|code| !pending_codes.contains(code));
    assert_eq!(rejected, Some(ErrorCode::KAFKA_STORAGE_ERROR));
    assert!(!partition.read(0).is_empty(), "existing records are readable");

    mount.remove_filler();
    wait_until("the disk has free space", || partition.produce(batch(&["again"])).error_code == ErrorCode::NONE);
    broker.stop();
}

/// Whoever filled the disk, Leat can delete its own records, although that requires a log entry and
/// a checkpoint.
#[test]
#[ignore = "needs permission to mount"]
fn a_full_disk_is_freed_by_deleting_records_and_a_broker_starts_on_it() {
    let mount = Mount::new("64m");
    let (data, sets) = (mount.path().join("data"), [("log.segment.bytes", "1048576")]);
    let broker = start(&data, &sets).unwrap();
    let mut partition = Partition::with_configs(&Target::of(&broker), "freed", &[]);
    let payload = "x".repeat(500_000);
    for _ in 0..30 {
        partition.append(batch(&[&payload]));
    }
    mount.fill(0);
    let is_rejected = |partition: &mut Partition| {
        let mut request = partition.produce_request(-1, batch(&[&payload]));
        request.timeout_ms = 500;
        let response = partition.connection.call(9, &request).responses.remove(0).partition_responses.remove(0);
        response.error_code == ErrorCode::KAFKA_STORAGE_ERROR
    };
    wait_until("the disk is full", || is_rejected(&mut partition));
    broker.stop();

    let broker = start(&data, &sets).expect("a start on a full disk");
    let mut partition = partition.reconnect(&Target::of(&broker));
    assert!(!partition.read(0).is_empty() && is_rejected(&mut partition));
    let topic = partition.topic.clone();
    assert_eq!(delete_records(&mut partition.connection, &topic, 25), Ok(25));
    wait_until("the disk has free space", || partition.produce(batch(&["again"])).error_code == ErrorCode::NONE);
    broker.stop();
}

/// There is no other replica, but everything in the checkpoint can be rebuilt from the log.
#[test]
fn standalone_broker_loses_nothing_to_a_corrupt_checkpoint() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[]).unwrap();
    let mut partition = Partition::with_configs(&Target::of(&broker), "alone", &[]);
    (0..3).for_each(|offset| assert_eq!(partition.append(batch(&["x"])), offset));
    broker.stop();
    for log in ["__cluster_metadata", &partition.topic] {
        let checkpoint = directory.path().join(format!("{log}-0/checkpoint"));
        let mut bytes = fs::read(&checkpoint).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(&checkpoint, bytes).unwrap();
    }
    let broker = start(directory.path(), &[]).unwrap();
    let mut partition = partition.reconnect(&Target::of(&broker));
    assert_eq!(partition.read(0).len(), 3);
    assert_eq!(partition.append(batch(&["x"])), 3);
    broker.stop();
}

/// Startup does not scan sealed segments, so the corruption is detected by a fetch.
#[test]
fn corrupt_segment_is_not_served_but_the_rest_is() {
    let directory = tempfile::tempdir().unwrap();
    let sets = [("log.segment.bytes", "1048576")];
    let broker = start(directory.path(), &sets).unwrap();
    let mut partition = Partition::with_configs(&Target::of(&broker), "damaged", &[]);
    for _ in 0..6 {
        partition.append(batch(&[&"x".repeat(400_000)]));
    }
    let topic = partition.topic.clone();
    broker.stop();

    let log = directory.path().join(format!("{topic}-0")).join("00000000000000000000.log");
    let mut bytes = fs::read(&log).unwrap();
    // A byte in the second of the segment's two batches.
    let at = bytes.len() - 1000;
    bytes[at] ^= 1;
    fs::write(&log, bytes).unwrap();

    let broker = start(directory.path(), &sets).unwrap();
    let mut partition = Partition { topic, connection: Target::of(&broker).connect() };
    let mut fetch_error = |offset: i64, max_bytes: i32| {
        let mut request = partition.fetch_request(offset);
        request.topics[0].partitions[0].partition_max_bytes = max_bytes;
        partition.call_fetch(&request).error_code
    };
    for _ in 0..2 {
        assert_eq!(fetch_error(0, 1), ErrorCode::NONE);
        assert_eq!(fetch_error(1, 1), ErrorCode::KAFKA_STORAGE_ERROR);
        assert_eq!(fetch_error(0, 1 << 20), ErrorCode::KAFKA_STORAGE_ERROR);
        assert_eq!(fetch_error(2, 1 << 20), ErrorCode::NONE);
    }
    assert_eq!(partition.append(batch(&["goes on"])), 6);
    broker.stop();
}

/// Indexes are memory-mapped, and the kernel reports an unreadable page (a bad sector or a
/// truncated file) with a signal that would kill the process.
#[test]
fn index_that_becomes_unreadable_is_rebuilt() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[("log.segment.bytes", "1048576")]).unwrap();
    let mut partition = Partition::with_configs(&Target::of(&broker), "mapped", &[]);
    for _ in 0..6 {
        partition.append(batch(&[&"x".repeat(400_000)]));
    }
    let log = directory.path().join(format!("{}-0", partition.topic));
    for index in ["index", "timeindex", "entries"] {
        assert!(!partition.read(1).is_empty());
        assert_eq!(partition.list_offset(0).offset, 0);
        let path = log.join("00000000000000000000").with_extension(index);
        let len = fs::metadata(&path).unwrap().len();
        fs::File::options().write(true).open(&path).unwrap().set_len(0).unwrap();
        assert!(!partition.read(1).is_empty(), "without its .{index}");
        assert_eq!(partition.list_offset(0).offset, 0, "without its .{index}");
        if index == "entries" {
            assert_eq!(fs::metadata(&path).unwrap().len(), len, "the index was rebuilt");
        }
    }
    broker.stop();
}

#[test]
fn deleting_a_topic_removes_the_files_of_its_offline_partitions() {
    let directory = tempfile::tempdir().unwrap();
    let process = Process::start(directory.path(), "127.0.0.1:0", &[]);
    let mut partition = Partition::with_configs(&process.target, "offline", &[]);
    partition.append(batch(&["x"]));
    process.terminate();
    let files = directory.path().join(format!("{}-0", partition.topic));
    fs::remove_file(files.join("checkpoint")).unwrap();
    fs::create_dir(files.join("checkpoint")).unwrap();

    let process = Process::start(directory.path(), "127.0.0.1:0", &[]);
    partition.connection = process.target.connect();
    assert_eq!(partition.fetch(0).error_code, ErrorCode::KAFKA_STORAGE_ERROR);
    fs::remove_dir(files.join("checkpoint")).unwrap();
    assert_eq!(delete_topic(&mut partition.connection, &partition.topic), ErrorCode::NONE);
    wait_until("the files are deleted", || !files.exists());
}

#[test]
fn deleting_a_topic_keeps_another_log_that_was_put_in_its_place() {
    let directory = tempfile::tempdir().unwrap();
    let process = Process::start(directory.path(), "127.0.0.1:0", &[]);
    let [mut misplaced, deleted] = ["misplaced", "deleted"].map(|it| Partition::with_configs(&process.target, it, &[]));
    misplaced.append(batch(&["the last copy"]));
    process.terminate();
    let process = Process::start(directory.path(), "127.0.0.1:0", &[]);
    let files = |partition: &Partition| directory.path().join(format!("{}-0", partition.topic));
    fs::rename(files(&misplaced), files(&deleted)).unwrap();

    assert_eq!(delete_topic(&mut process.target.connect(), &deleted.topic), ErrorCode::NONE);
    wait_until("the directory's name is free", || !files(&deleted).exists());
    let mut segments = fs::read_dir(directory.path())
        .unwrap()
        .filter_map(|entry| fs::read(entry.unwrap().path().join("00000000000000000000.log")).ok());
    assert!(segments.any(|bytes| String::from_utf8_lossy(&bytes).contains("the last copy")));
}
