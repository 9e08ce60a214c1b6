//! Compacted topics: the latest record of each key keeps its offset, and readers skip the gaps.
//!
//! These tests also pass on Apache Kafka, where `log.cleaner.backoff.ms=200` speeds them up.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use leat_protocol::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use leat_protocol::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use leat_protocol::messages::{IncrementalAlterConfigsRequest, OffsetForLeaderEpochRequest};
use leat_protocol::records::{BatchHeader, Compression, Record};
use leat_protocol::{Bytes, ErrorCode};
use tempfile::TempDir;

use crate::harness::{
    Broker, Connection, Partition, Process, Target, create_topic, fetched_batches, free_port, is_leat, keyed_batch,
    now_ms, random, records_of, skip_unless_leat, start, target, unique, wait_until,
};

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

/// A broker whose cleaner runs continuously, or none if an external broker is under test.
struct EagerCleaner {
    broker: Option<(Broker, TempDir)>,
}

impl EagerCleaner {
    fn start() -> Self {
        Self::with(&[])
    }

    fn with(settings: &[(&str, &str)]) -> Self {
        let broker = is_leat().then(|| {
            let directory = tempfile::tempdir().unwrap();
            let all = [&[("log.cleaner.backoff.ms", "50")], settings].concat();
            (start(directory.path(), &all).unwrap(), directory)
        });
        Self { broker }
    }

    fn partition(&self, configs: &[(&str, &str)]) -> Partition {
        // Each batch with a later timestamp than the previous one rolls a new segment, so all but
        // the last can be cleaned.
        let all = [&[("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0.01")], configs].concat();
        match &self.broker {
            Some((broker, _)) => Partition::with_configs(&Target::of(broker), "compacted", &all),
            None => Partition::with_configs(target(), "compacted", &all),
        }
    }

    /// Restarts the broker and reconnects `partition`. Does nothing for an external broker.
    fn restart(&mut self, partition: Partition) -> Partition {
        let Some((broker, directory)) = self.broker.take() else { return partition };
        broker.stop();
        let broker = start(directory.path(), &[("log.cleaner.backoff.ms", "50")]).unwrap();
        let reconnected = partition.reconnect(&Target::of(&broker));
        self.broker = Some((broker, directory));
        reconnected
    }
}

/// Reads from an offset to the end of the log, batch by batch.
fn consume(partition: &mut Partition, from: i64) -> Vec<Record> {
    try_consume(partition, from).unwrap_or_else(|error| panic!("{error} from offset {from}"))
}

/// Like `consume`, but returns an error if the offset is below the log start.
fn try_consume(partition: &mut Partition, mut from: i64) -> Result<Vec<Record>, ErrorCode> {
    let (mut all, end) = (Vec::new(), partition.list_offset(LATEST).offset);
    while from < end {
        let data = partition.fetch(from);
        if data.error_code != ErrorCode::NONE {
            return Err(data.error_code);
        }
        let bytes = fetched_batches(&data);
        let (mut position, fetch_offset) = (0, from);
        while position < bytes.len() {
            let header = BatchHeader::parse(&bytes[position..]).unwrap();
            (position, from) = (position + header.size(), header.next_offset());
        }
        assert!(from > fetch_offset, "nothing at offset {fetch_offset} of {end}");
        all.extend(records_of(&bytes).into_iter().filter(|record| record.offset >= fetch_offset));
    }
    Ok(all)
}

fn text(bytes: &Option<Bytes>) -> Option<String> {
    bytes.as_ref().map(|bytes| String::from_utf8(bytes.to_vec()).unwrap())
}

/// The offset, key and value of each record.
fn rows(records: &[Record]) -> Vec<(i64, String, Option<String>)> {
    records.iter().map(|r| (r.offset, text(&r.key).unwrap(), text(&r.value))).collect()
}

fn epoch_end(partition: &mut Partition, epoch: i32) -> i64 {
    let requested = OffsetForLeaderPartition { partition: 0, current_leader_epoch: -1, leader_epoch: epoch };
    let topic = OffsetForLeaderTopic { topic: partition.topic.as_str().into(), partitions: vec![requested] };
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic] };
    partition.connection.call(4, &request).topics.remove(0).partitions.remove(0).end_offset
}

#[test]
fn record_without_a_key_rejects_the_whole_batch() {
    for policy in ["compact", "compact,delete"] {
        let mut partition = Partition::with_configs(target(), "keyless", &[("cleanup.policy", policy)]);
        for codec in Compression::ALL {
            let rows = [(Some("a"), Some("1")), (None, Some("2")), (Some(""), None), (None, None)];
            let response = partition.produce(keyed_batch(codec, now_ms(), &rows));
            assert_eq!(response.error_code, ErrorCode::INVALID_RECORD, "{codec}");
            let at_fault: Vec<_> = response.record_errors.iter().map(|error| error.batch_index).collect();
            assert_eq!((response.base_offset, at_fault), (-1, vec![1, 3]), "{codec}");
        }
        assert_eq!(
            partition.append(keyed_batch(Compression::Zstd, now_ms(), &[(Some(""), None), (Some("a"), Some(""))])),
            0
        );
    }
}

#[test]
fn the_policy_and_its_limits_are_checked_listed_and_changed() {
    let mut connection = target().connect();
    let lags = [("cleanup.policy", "compact"), ("min.compaction.lag.ms", "20"), ("max.compaction.lag.ms", "10")];
    let conflict = create_topic(&mut connection, &unique("lags"), 1, &lags);
    assert_eq!(conflict.error_code, ErrorCode::INVALID_CONFIG);
    for (key, bad) in [("cleanup.policy", "zip"), ("min.cleanable.dirty.ratio", "1.1"), ("max.compaction.lag.ms", "0")]
    {
        let rejected = create_topic(&mut connection, &unique("bad"), 1, &[(key, bad)]);
        assert_eq!(rejected.error_code, ErrorCode::INVALID_CONFIG, "{key}");
    }
    let name = unique("policy");
    let created =
        create_topic(&mut connection, &name, 1, &[("cleanup.policy", "delete"), ("delete.retention.ms", "5")]);
    let shown: BTreeMap<_, _> =
        created.configs.unwrap().into_iter().map(|c| (c.name.to_string(), c.value.unwrap().to_string())).collect();
    let expected = [
        ("delete.retention.ms", "5"),
        ("min.compaction.lag.ms", "0"),
        ("max.compaction.lag.ms", "9223372036854775807"),
        ("min.cleanable.dirty.ratio", "0.5"),
    ];
    for (key, value) in expected {
        assert_eq!(shown[key], value, "{key}");
    }
    let mut partition = Partition { topic: name.clone(), connection };
    wait_until("a leader", || partition.list_offset(LATEST).error_code == ErrorCode::NONE);
    let keyless = || keyed_batch(Compression::None, now_ms(), &[(None, Some("x"))]);
    assert_eq!(partition.append(keyless()), 0, "not compacted yet");
    assert_eq!(append_config(&mut partition.connection, &name, "cleanup.policy", "compact"), ErrorCode::NONE);
    wait_until("the new policy", || partition.produce(keyless()).error_code == ErrorCode::INVALID_RECORD);
}

fn append_config(connection: &mut Connection, topic: &str, key: &str, value: &str) -> ErrorCode {
    const APPEND: i8 = 2;
    const TOPIC: i8 = 2;
    alter(connection, TOPIC, topic, APPEND, (key, value))
}

fn alter(
    connection: &mut Connection,
    resource_type: i8,
    name: &str,
    operation: i8,
    (key, value): (&str, &str),
) -> ErrorCode {
    let config = AlterableConfig { name: key.into(), config_operation: operation, value: Some(value.into()) };
    let resource = AlterConfigsResource { resource_type, resource_name: name.into(), configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    connection.call(1, &request).responses.remove(0).error_code
}

#[test]
fn latest_record_of_each_key_keeps_its_offset() {
    let mut eager = EagerCleaner::start();
    let mut partition = eager.partition(&[("cleanup.policy", "compact")]);
    let base_timestamp = now_ms() - 100_000;
    for n in 0..40usize {
        let (keys, values): (Vec<_>, Vec<_>) =
            (0..3).map(|m| (format!("key {}", (n * 3 + m) % 7), format!("value {n} {m}"))).unzip();
        let rows: Vec<_> = (0..3).map(|m| (Some(&*keys[m]), Some(&*values[m]))).collect();
        partition.append(keyed_batch(Compression::ALL[n % 5], base_timestamp + 10 * n as i64, &rows));
    }
    let before: Vec<_> =
        (0..120).map(|n| (n, format!("key {}", n % 7), Some(format!("value {} {}", n / 3, n % 3)))).collect();
    // All segments are compacted except the last, which holds the last batch.
    let expected: Vec<_> = before[110..117].iter().chain(&before[117..]).cloned().collect();
    wait_until("compaction", || rows(&consume(&mut partition, 0)) == expected);
    for _ in 0..2 {
        assert_eq!((partition.list_offset(EARLIEST).offset, partition.list_offset(LATEST).offset), (0, 120));
        for from in [0, 1, 50, 110, 111, 116, 117, 119] {
            let remaining: Vec<_> = expected.iter().filter(|(offset, ..)| *offset >= from).cloned().collect();
            assert_eq!(rows(&consume(&mut partition, from)), remaining, "from {from}");
        }
        let times = [
            (0, 110),
            (base_timestamp, 110),
            (base_timestamp + 365, 111),
            (base_timestamp + 380, 114),
            (base_timestamp + 390, 117),
        ];
        for (time, offset) in times {
            assert_eq!(partition.list_offset(time).offset, offset, "at {}", time - base_timestamp);
        }
        assert_eq!(partition.list_offset(base_timestamp + 391).offset, -1);
        let epoch = partition.list_offset(LATEST).leader_epoch;
        assert_eq!(epoch_end(&mut partition, epoch), 120);
        partition = eager.restart(partition);
    }
    assert_eq!(
        partition.append(keyed_batch(Compression::None, base_timestamp + 400, &[(Some("key 6"), Some("after"))])),
        120
    );
    wait_until("compaction continues", || rows(&consume(&mut partition, 0))[0].0 > 110);
    assert_eq!(consume(&mut partition, 0).last().unwrap().offset, 120);
}

#[test]
fn tombstone_removes_the_key_and_is_then_removed() {
    let eager = EagerCleaner::start();
    let mut partition = eager.partition(&[("cleanup.policy", "compact"), ("delete.retention.ms", "0")]);
    let mut time = now_ms() - 100_000;
    let mut put = |partition: &mut Partition, rows: &[(Option<&str>, Option<&str>)]| {
        time += 10;
        partition.append(keyed_batch(Compression::Lz4, time, rows))
    };
    put(&mut partition, &[(Some("a"), Some("1")), (Some("b"), Some("1"))]);
    put(&mut partition, &[(Some("a"), None), (Some("c"), Some("1"))]);
    let mut count = 0;
    wait_until("the tombstone is removed", || {
        // Keep the log dirty: a tombstone is removed by the second pass that sees it.
        put(&mut partition, &[(Some("d"), Some(&count.to_string()))]);
        count += 1;
        let remaining = rows(&consume(&mut partition, 0));
        assert!(remaining.iter().any(|(offset, ..)| *offset == 1) && remaining.iter().any(|(offset, ..)| *offset == 3));
        remaining.iter().all(|(_, key, _)| key != "a")
    });
}

#[test]
fn min_compaction_lag_protects_recent_records() {
    let eager = EagerCleaner::start();
    let policy = [("cleanup.policy", "compact"), ("min.compaction.lag.ms", "3600000")];
    let mut partition = eager.partition(&policy);
    let recent = now_ms();
    // Two records are old enough to compact. The following ones are too recent and must stay.
    for (n, time) in [recent - 7_300_000, recent - 7_200_000, recent - 20, recent - 10, recent].into_iter().enumerate()
    {
        partition.append(keyed_batch(Compression::None, time, &[(Some("k"), Some(&n.to_string()))]));
    }
    let offsets = |partition: &mut Partition| consume(partition, 0).iter().map(|r| r.offset).collect::<Vec<_>>();
    wait_until("the old record is removed", || offsets(&mut partition) == [1, 2, 3, 4]);
    thread::sleep(Duration::from_millis(500));
    assert_eq!(offsets(&mut partition), [1, 2, 3, 4]);
}

#[test]
fn throttled_pass_picks_up_a_new_rate() {
    const SET: i8 = 0;
    const BROKER: i8 = 4;
    if skip_unless_leat("throttled_pass_picks_up_a_new_rate") {
        return;
    }
    let eager = EagerCleaner::with(&[("log.cleaner.io.max.bytes.per.second", "1")]);
    let mut partition = eager.partition(&[("cleanup.policy", "compact")]);
    for n in 0..20 {
        partition.append(keyed_batch(Compression::None, now_ms() - 100_000 + 10 * n, &[(Some("k"), Some("v"))]));
    }
    thread::sleep(Duration::from_millis(500));
    assert_eq!(consume(&mut partition, 0).len(), 20, "at one byte a second a pass takes minutes");
    let rate = ("log.cleaner.io.max.bytes.per.second", "1000000");
    assert_eq!(alter(&mut partition.connection, BROKER, "", SET, rate), ErrorCode::NONE);
    wait_until("the pass continues", || consume(&mut partition, 0).len() == 2);
}

#[test]
fn compact_and_delete_does_both() {
    if skip_unless_leat("compact_and_delete") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let sets = [("log.cleaner.backoff.ms", "50"), ("log.retention.check.interval.ms", "100")];
    let broker = start(directory.path(), &sets).unwrap();
    let policy = [
        ("cleanup.policy", "compact,delete"),
        ("segment.ms", "1"),
        ("segment.bytes", "2048"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("retention.ms", "3600000"),
    ];
    let mut partition = Partition::with_configs(&Target::of(&broker), "both", &policy);
    let now = now_ms();
    for (n, age) in [7_200_000, 7_100_000, 1000, 900, 800].into_iter().enumerate() {
        let key = if n == 0 { "old" } else { "k" };
        // The old records are too large for their segments to be merged with the recent ones.
        let value = if age > 3_600_000 { "x".repeat(1700) } else { n.to_string() };
        partition.append(keyed_batch(Compression::None, now - age, &[(Some(key), Some(&value))]));
    }
    wait_until("retention deletes the old segment and compaction cleans the others", || {
        consume_from_start(&mut partition).iter().map(|record| record.offset).eq([3, 4])
    });
    assert!(partition.list_offset(EARLIEST).offset > 0);
    broker.stop();
    let broker = start(directory.path(), &[]).unwrap();
    let mut partition = partition.reconnect(&Target::of(&broker));
    assert!(consume_from_start(&mut partition).iter().map(|record| record.offset).eq([3, 4]));
}

/// Reads from the log start, and retries if retention moves it meanwhile.
fn consume_from_start(partition: &mut Partition) -> Vec<Record> {
    loop {
        let from = partition.list_offset(EARLIEST).offset;
        match try_consume(partition, from) {
            Err(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                assert!(
                    partition.list_offset(EARLIEST).offset > from,
                    "the log start {from} is out of range but did not move"
                );
            }
            done => return done.unwrap(),
        }
    }
}

/// Appends to a few keys until the deadline, and records the last acknowledged offset of each key
/// in `acked`.
fn write_until(partition: &mut Partition, next_offset: &mut i64, deadline: Instant, acked: &mut BTreeMap<String, i64>) {
    while Instant::now() < deadline {
        let rows: Vec<_> =
            (*next_offset..*next_offset + 20).map(|n| (format!("key {}", n % 37), format!("{n:0>200}"))).collect();
        let rows: Vec<_> = rows.iter().map(|(key, value)| (Some(&**key), Some(&**value))).collect();
        let base = partition.append(keyed_batch(Compression::None, now_ms(), &rows));
        assert_eq!(base, *next_offset, "nothing is repeated or lost");
        acked.extend((0..20).map(|n| (format!("key {}", (base + n) % 37), base + n)));
        *next_offset += 20;
    }
}

#[test]
fn kill_9_during_compaction_loses_no_latest_record() {
    if skip_unless_leat("kill_9_during_compaction") {
        return;
    }
    let rounds: u32 =
        std::env::var("LEAT_TEST_KILL_ROUNDS").map_or(leat_tests::tier::pick(2, 6), |rounds| rounds.parse().unwrap());
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let address = format!("127.0.0.1:{}", free_port());
    let sets = ["log.cleaner.backoff.ms=1", "leat.checkpoint.interval.bytes=65536"];
    let (mut acked, mut next, mut topic) = (BTreeMap::new(), 0, None);
    for round in 0..rounds {
        let process = Process::start(&data, &address, &sets);
        let configs = [("cleanup.policy", "compact"), ("segment.bytes", "8192"), ("min.cleanable.dirty.ratio", "0.01")];
        let mut partition = match &topic {
            None => Partition::with_configs(&process.target, "killed", &configs),
            Some(topic) => Partition { topic: String::clone(topic), connection: process.target.connect() },
        };
        topic = Some(partition.topic.clone());
        let remaining = consume(&mut partition, 0);
        let last_offsets: BTreeMap<_, _> =
            remaining.iter().map(|record| (text(&record.key).unwrap(), record.offset)).collect();
        assert_eq!(last_offsets, acked, "round {round}");
        for record in &remaining {
            assert_eq!(text(&record.value).unwrap().trim_start_matches('0').parse().unwrap_or(0), record.offset);
        }
        // In about half of the rounds, compaction runs briefly with no concurrent writes.
        let until = Instant::now() + Duration::from_millis(200 + random(500));
        write_until(&mut partition, &mut next, until, &mut acked);
        thread::sleep(Duration::from_millis(random(2) * random(40)));
        process.kill();
    }
    let process = Process::start(&data, &address, &sets);
    let mut partition = Partition { topic: topic.unwrap(), connection: process.target.connect() };
    // A batch fills more than half a segment, so the active segment holds one batch.
    wait_until("compaction to the end", || consume(&mut partition, 0).len() <= 37 + 20);
    let (status, _) = process.terminate();
    assert!(status.success());
    let env = leat_storage::Env::default();
    let directory = data.join(format!("{}-0", partition.topic));
    let verified = leat_storage::dump::verify(&env, &directory).unwrap();
    assert_eq!(verified.problems, []);
}
