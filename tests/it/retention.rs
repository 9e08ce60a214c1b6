//! Retention: the log start advances by whole segments, and the remainder stays readable.

use leat_protocol::ErrorCode;
use leat_protocol::records::{Builder, Compression};

use crate::harness::{
    Partition, Process, Target, batch, fetched_batches, log_of, now_ms, skip_unless_leat, start, values, wait_until,
};

const EARLIEST: i64 = -2;

fn assert_log_start_advances(configs: &[(&str, &str)], append: impl Fn(&mut Partition)) {
    if skip_unless_leat("retention") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[("log.retention.check.interval.ms", "100")]).unwrap();
    let mut partition = Partition::with_configs(&Target::of(&broker), "retention", configs);
    append(&mut partition);
    let log_end = partition.list_offset(-1).offset;
    wait_until("the log start moves", || partition.list_offset(EARLIEST).offset > 0);
    // The log start may advance between the two requests, which invalidates the fetch result.
    let (log_start, data) = wait_until("the log start is stable", || {
        let log_start = partition.list_offset(EARLIEST).offset;
        assert!(log_start <= log_end);
        let data = partition.fetch(log_start);
        (partition.list_offset(EARLIEST).offset == log_start).then_some((log_start, data))
    });
    assert_eq!(data.error_code, ErrorCode::NONE);
    assert!(log_start == log_end || values(&fetched_batches(&data))[0].0 == log_start);
    assert_eq!(partition.append(batch(&["after"])), log_end);
    broker.stop();
    let broker = start(directory.path(), &[]).unwrap();
    let mut partition = partition.reconnect(&Target::of(&broker));
    assert!(partition.list_offset(EARLIEST).offset >= log_start, "the log start survives a restart");
}

#[test]
fn by_size() {
    assert_log_start_advances(&[("segment.bytes", "1048576"), ("retention.bytes", "2000000")], |partition| {
        for _ in 0..60 {
            partition.append(batch(&[&"x".repeat(100_000)]));
        }
    });
}

#[test]
fn future_timestamp_retains_its_segment_and_is_logged() {
    if skip_unless_leat("future_timestamp_retains_its_segment_and_is_logged") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let process = Process::start(&data, "127.0.0.1:0", &["log.retention.check.interval.ms=100"]);
    let mut partition = Partition::with_configs(&process.target, "future", &[("retention.ms", "1000")]);
    let mut builder = Builder::new(Compression::None, None);
    builder.push(now_ms() + 1_800_000, None, Some(b"x"), &[]);
    partition.append(builder.finish().unwrap());
    let topic = partition.topic.clone();
    wait_until("the reason for not deleting is logged", || {
        log_of(&data).lines().any(|line| line.contains(&topic) && line.contains("dated in the future"))
    });
    assert_eq!(partition.list_offset(EARLIEST).offset, 0);
}

#[test]
fn by_time() {
    assert_log_start_advances(&[("segment.bytes", "1048576"), ("retention.ms", "3600000")], |partition| {
        for age in [7_200_000, 7_200_000, 0] {
            for _ in 0..12 {
                let mut builder = Builder::new(Compression::None, None);
                builder.push(now_ms() - age, None, Some(&[b'x'; 100_000]), &[]);
                partition.append(builder.finish().unwrap());
            }
        }
    });
}
