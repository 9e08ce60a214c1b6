//! `retention.*` over both tiers.

use std::thread;

use leat_protocol::records::Compression;

use super::fixture::{EARLIEST, TieredBroker, assert_values, files_with, fill, value, wait_until_only_remote};
use super::uploads::SETTLE;
use crate::harness::{keyed_batch, now_ms, wait_until};

/// Kafka 16959. A record takes a little over 4,096 bytes, so the limit is about 70 records.
#[test]
fn failed_uploads_do_not_count_towards_retention_by_size() {
    let broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("failed", &[("retention.bytes", "300000")]);
    broker.bucket.take_down();
    let end = fill(&mut partition, 60);
    wait_until("uploads fail", || broker.metric("leat_remote_uploads_failed_total") >= 3.0);
    broker.bucket.bring_up();
    wait_until_only_remote(&mut partition, end - 1);
    thread::sleep(SETTLE);
    assert_eq!(partition.list_offset(EARLIEST).offset, 0);

    let end = fill(&mut partition, 60);
    wait_until("at most the limit and a chunk remain", || partition.list_offset(EARLIEST).offset >= end - 90);
    thread::sleep(SETTLE);
    let start = partition.list_offset(EARLIEST).offset;
    assert!(end - start >= 60, "only {start}..{end} remain");
    assert_values(&mut partition, start..end);
}

#[test]
fn retention_by_time_deletes_only_the_old_chunks() {
    let broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("aged", &[]);
    for offset in 0..20 {
        partition.append(keyed_batch(Compression::None, now_ms() - 7_200_000, &[(None, Some(&value(offset)))]));
    }
    wait_until_only_remote(&mut partition, 19);
    let prefix = broker.bucket.prefix(&mut partition);
    let oldest = files_with(&prefix, "chunk").remove(0);
    let end = fill(&mut partition, 20);
    wait_until_only_remote(&mut partition, end - 1);
    super::fixture::alter(&mut partition, &[("retention.ms", "3600000")]);
    wait_until("the oldest chunk is deleted", || !oldest.exists());
    assert_eq!(partition.list_offset(EARLIEST).offset, 20);
    assert_values(&mut partition, 20..end);
}
