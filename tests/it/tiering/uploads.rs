//! When a leader uploads, and what stops it. "Kafka" and "Redpanda" numbers are the pull requests and
//! issues of the bugs that a test guards against.

use std::thread;
use std::time::Duration;

use leat_protocol::ErrorCode;
use leat_protocol::records::Compression;

use super::fixture::{
    EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, TieredBroker, alter, assert_values, delete_records, files_with, fill,
    value, wait_until_only_remote, wait_until_uploaded,
};
use crate::harness::{TransactionalProducer, batch, keyed_batch, now_ms, wait_until};

/// Several times the fixture's intervals: what has not happened by then is assumed not to happen.
pub(super) const SETTLE: Duration = Duration::from_millis(600);

const NO_UPLOAD_BY_AGE: &str = "leat.remote.upload.interval.ms=3600000";

/// Redpanda 29674. The store is down at first, which must not affect producers.
#[test]
fn enabling_tiering_on_a_topic_with_data_deletes_nothing_before_its_upload() {
    let broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("enabled", &[("remote.storage.enable", "false")]);
    fill(&mut partition, 50);
    broker.bucket.take_down();
    assert_eq!(alter(&mut partition, &[("remote.storage.enable", "true")]).0, ErrorCode::NONE);
    wait_until("the health check reports it", || broker.has_problem("failing_uploads"));
    assert!(broker.log().contains("could not upload a chunk"));
    let end = fill(&mut partition, 50);
    assert_eq!(partition.list_offset(EARLIEST_LOCAL).offset, 0);
    assert!(broker.metric("leat_remote_upload_lag_bytes") > 200_000.0);
    assert_values(&mut partition, 0..end);

    broker.bucket.bring_up();
    wait_until_only_remote(&mut partition, end - 1);
    assert_values(&mut partition, 0..end);
    assert_eq!(broker.metric("leat_remote_failing_partitions"), 0.0);
    assert_eq!(broker.metric("leat_remote_upload_lag_bytes"), 0.0);
}

/// Kafka 14128. Only local retention asks for this upload.
#[test]
fn the_last_segment_of_an_idle_partition_is_uploaded_and_then_uploads_stop() {
    let broker = TieredBroker::start(&[NO_UPLOAD_BY_AGE]);
    let mut partition = broker.topic("idle", &[("local.retention.bytes", "-2"), ("local.retention.ms", "200")]);
    let end = fill(&mut partition, 3);
    wait_until_only_remote(&mut partition, end - 1);
    let prefix = broker.bucket.prefix(&mut partition);
    let chunks = files_with(&prefix, "chunk");
    thread::sleep(SETTLE);
    assert_eq!(files_with(&prefix, "chunk"), chunks);
    assert_values(&mut partition, 0..end);
}

#[test]
fn old_timestamps_cause_no_early_upload_and_future_ones_do_not_stay_local() {
    let broker = TieredBroker::start(&[NO_UPLOAD_BY_AGE]);
    let at = |timestamp| keyed_batch(Compression::None, timestamp, &[(None, Some("value"))]);
    let (no_bytes, day_ms) = (("local.retention.bytes", "-2"), 86_400_000);
    let mut old = broker.topic("old", &[no_bytes, ("local.retention.ms", "3600000")]);
    let mut future = broker.topic("future", &[no_bytes, ("local.retention.ms", "200")]);
    old.append(at(now_ms() - day_ms));
    future.append(at(now_ms() + 60_000));
    wait_until_only_remote(&mut future, 0);
    thread::sleep(SETTLE);
    assert_eq!(old.list_offset(LATEST_TIERED).offset, -1);
}

/// Redpanda 8959. No client touches the partition after the restart.
#[test]
fn records_that_a_crash_left_behind_are_uploaded_although_the_partition_is_idle() {
    let mut broker = TieredBroker::start(&[NO_UPLOAD_BY_AGE]);
    // Local retention would also upload the entry of the first chunk, to delete its segment.
    let mut partition = broker.topic("crashed", &[("local.retention.bytes", "-2")]);
    let end = fill(&mut partition, 3);
    assert_eq!(partition.list_offset(LATEST_TIERED).offset, -1);
    broker.cluster.overrides.push("leat.remote.upload.interval.ms=100".to_owned());
    broker.restart();
    wait_until("a chunk is committed", || broker.metric("leat_remote_uploads_total") > 0.0);
    thread::sleep(SETTLE);
    assert_eq!(broker.metric("leat_remote_uploads_total"), 1.0, "a chunk's own entry causes no upload");
    // The metric counts a chunk before its entry is synced.
    let mut partition = partition.reconnect(broker.target());
    wait_until("all records are tiered", || partition.list_offset(LATEST_TIERED).offset == end - 1);
}

/// Kafka 14301.
#[test]
fn a_restart_of_the_only_replica_keeps_the_log_start() {
    let mut broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("restarted", &[]);
    let end = fill(&mut partition, 50);
    wait_until_only_remote(&mut partition, end - 1);
    delete_records(&mut partition, 3);
    broker.restart();
    let mut partition = partition.reconnect(broker.target());
    assert_eq!(partition.offset_at_leader(EARLIEST), 3);
    thread::sleep(SETTLE);
    assert_values(&mut partition, 3..end);
}

/// Redpanda 26052. The new log start is several chunks into a segment.
#[test]
fn uploads_continue_after_delete_records_has_passed_the_uploaded_part() {
    let broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("passed", &[("segment.bytes", "1048576")]);
    let uploaded = fill(&mut partition, 5);
    wait_until_uploaded(&mut partition, uploaded);
    broker.bucket.take_down();
    let end = fill(&mut partition, 60);
    delete_records(&mut partition, end - 5);
    broker.bucket.bring_up();
    wait_until_only_remote(&mut partition, end - 1);
    assert_eq!(partition.list_offset(EARLIEST).offset, end - 5);
    assert_values(&mut partition, end - 5..end);
}

/// Redpanda 1402. Each DeleteRecords request appends a control frame.
#[test]
fn a_range_without_records_does_not_stop_uploads() {
    let broker = TieredBroker::start(&["leat.remote.chunk.bytes=1024"]);
    let mut partition = broker.topic("control", &[]);
    let values: Vec<String> = (0..60).map(value).collect();
    partition.append(batch(&values.iter().map(String::as_str).collect::<Vec<_>>()));
    wait_until_uploaded(&mut partition, 60);
    let prefix = broker.bucket.prefix(&mut partition);
    let before = files_with(&prefix, "chunk").len();
    (1..=50).for_each(|offset| delete_records(&mut partition, offset));
    wait_until("control frames are uploaded", || files_with(&prefix, "chunk").len() > before);
    let end = fill(&mut partition, 3);
    wait_until_only_remote(&mut partition, end - 1);
    assert_values(&mut partition, 60..end);
}

/// Redpanda 12057. A release cannot be rolled back once it tiers, but its configuration can.
#[test]
fn uploads_resume_after_the_store_was_rolled_out_of_the_configuration() {
    let mut broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("rolled-back", &[]);
    let uploaded = fill(&mut partition, 20);
    wait_until_only_remote(&mut partition, uploaded - 1);
    let url = broker.cluster.overrides.remove(0);
    broker.restart();
    let mut partition = partition.reconnect(broker.target());
    let end = fill(&mut partition, 20);
    assert_eq!(partition.fetch(0).error_code, ErrorCode::KAFKA_STORAGE_ERROR);
    wait_until("the health check reports it", || broker.has_problem("failing_downloads"));
    broker.cluster.overrides.push(url);
    broker.restart();
    let mut partition = partition.reconnect(broker.target());
    wait_until_only_remote(&mut partition, end - 1);
    assert_values(&mut partition, 0..end);
}

#[test]
fn an_open_transaction_is_not_uploaded() {
    let broker = TieredBroker::start(&["transaction.state.log.num.partitions=1"]);
    let mut partition = broker.topic("open", &[]);
    let stable = fill(&mut partition, 2);
    let mut producer = TransactionalProducer::new(broker.target(), "open");
    producer.send(&mut partition, &["pending"]);
    let end = fill(&mut partition, 20);
    wait_until_uploaded(&mut partition, stable);
    thread::sleep(SETTLE);
    assert_eq!(partition.list_offset(LATEST_TIERED).offset, stable - 1);
    assert_eq!(producer.end_txn(true), ErrorCode::NONE);
    wait_until_uploaded(&mut partition, end);
}

#[test]
fn copying_can_be_paused_and_tiering_disabled() {
    let broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("disabled", &[]);
    let uploaded = fill(&mut partition, 20);
    wait_until_only_remote(&mut partition, uploaded - 1);
    let paused = [("remote.log.copy.disable", "true"), ("local.retention.bytes", "-2")];
    assert_eq!(alter(&mut partition, &paused), (ErrorCode::NONE, String::new()));
    let end = fill(&mut partition, 20);
    thread::sleep(SETTLE);
    assert_eq!(partition.list_offset(LATEST_TIERED).offset, uploaded - 1);
    assert_values(&mut partition, 0..end);

    let prefix = broker.bucket.prefix(&mut partition);
    let disabled = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
    assert_eq!(alter(&mut partition, &disabled), (ErrorCode::NONE, String::new()));
    wait_until("the chunks are deleted", || files_with(&prefix, "chunk").is_empty());
    assert_eq!(partition.list_offset(EARLIEST).offset, uploaded);
    assert_values(&mut partition, uploaded..end);
}
