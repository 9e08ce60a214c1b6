//! Fetch: whole batches, limits, waiting, the ends of the log, topic ids and leader epochs.

use std::thread;
use std::time::{Duration, Instant};

use leat_protocol::messages::FetchRequest;
use leat_protocol::messages::fetch::PartitionData;
use leat_protocol::records::{self, BatchHeader};
use leat_protocol::{ErrorCode, Records, Str, Uuid};

use crate::harness::{
    FOREVER_MS, Partition, batch, create_topic, delete_topic, describe_topic, fetched_batches, is_leat, target,
    topic_id, unique, values, wait_until,
};

fn use_topic_id(request: &mut FetchRequest, id: Uuid) {
    for topic in &mut request.topics {
        topic.topic = Str::default();
        topic.topic_id = id;
    }
}

#[test]
fn every_version_returns_the_same_records() {
    let mut partition = Partition::new("versions");
    partition.append(batch(&["a", "b"]));
    let id = topic_id(&mut partition.connection, &partition.topic);
    for version in 4..=18 {
        let mut request = partition.fetch_request(0);
        if version >= 13 {
            use_topic_id(&mut request, id);
        }
        let response = partition.connection.call(version, &request);
        assert_eq!(response.error_code, ErrorCode::NONE, "v{version}");
        let data = &response.responses[0].partitions[0];
        assert_eq!(data.high_watermark, 2, "v{version}");
        assert_eq!(values(&fetched_batches(data)).len(), 2, "v{version}");
        assert_eq!(data.last_stable_offset, 2, "v{version}");
        if version >= 5 {
            assert_eq!(data.log_start_offset, 0, "v{version}");
        }
    }
}

#[test]
fn whole_batch_is_returned_from_any_offset_in_it() {
    let mut partition = Partition::new("inside");
    partition.append(batch(&["a", "b", "c"]));
    partition.append(batch(&["d"]));
    for offset in 0..3 {
        assert_eq!(partition.read(offset).len(), 4, "from {offset}");
    }
    assert_eq!(partition.read(3), [(3, "d".to_owned())]);
}

#[test]
fn first_batch_is_returned_even_above_the_limits() {
    let mut partition = Partition::new("limits");
    let large = "x".repeat(10_000);
    for _ in 0..3 {
        partition.append(batch(&[&large]));
    }
    for (max_bytes, partition_max_bytes) in [(1, 1 << 20), (1 << 20, 1), (0, 0)] {
        let mut request = partition.fetch_request(0);
        request.max_bytes = max_bytes;
        request.topics[0].partitions[0].partition_max_bytes = partition_max_bytes;
        let data = partition.call_fetch(&request);
        let first = records::split(&fetched_batches(&data)).next().expect("a batch").expect("a whole one");
        assert_eq!(first.0.base_offset, 0, "{max_bytes}, {partition_max_bytes}");
    }
}

#[test]
fn limits_apply_after_the_first_batch() {
    let mut partition = Partition::new("limits");
    let text = "x".repeat(1000);
    for _ in 0..10 {
        partition.append(batch(&[&text]));
    }
    for (max_bytes, partition_max_bytes) in [(3500, 1 << 20), (1 << 20, 3500)] {
        let mut request = partition.fetch_request(0);
        request.max_bytes = max_bytes;
        request.topics[0].partitions[0].partition_max_bytes = partition_max_bytes;
        let data = partition.call_fetch(&request);
        let bytes = fetched_batches(&data);
        assert!(bytes.len() <= 3500, "{} bytes", bytes.len());
        let batches = records::split(&bytes).take_while(Result::is_ok).count();
        assert_eq!(batches, 3);
    }
}

#[test]
fn fetch_at_the_log_end_is_empty_and_past_it_out_of_range() {
    let mut partition = Partition::new("end");
    partition.append(batch(&["a"]));
    let mut request = partition.fetch_request(1);
    request.max_wait_ms = 0;
    let data = partition.call_fetch(&request);
    assert_eq!((data.error_code, data.high_watermark, fetched_batches(&data).len()), (ErrorCode::NONE, 1, 0));
    for offset in [2, i64::MAX, -5] {
        let data = partition.fetch(offset);
        assert_eq!(data.error_code, ErrorCode::OFFSET_OUT_OF_RANGE, "from {offset}");
        assert_eq!(data.high_watermark, -1);
    }
}

#[test]
fn error_is_returned_without_waiting() {
    let mut partition = Partition::new("at-once");
    let mut request = partition.fetch_request(9);
    request.max_wait_ms = FOREVER_MS;
    assert_eq!(partition.call_fetch(&request).error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
}

#[test]
fn fetch_of_an_empty_partition_waits_for_max_wait() {
    let mut partition = Partition::new("waits");
    let mut request = partition.fetch_request(0);
    request.max_wait_ms = 400;
    let started = Instant::now();
    let data = partition.call_fetch(&request);
    let waited = started.elapsed();
    assert!(fetched_batches(&data).is_empty());
    assert!(waited >= Duration::from_millis(390), "{waited:?}");
}

#[test]
fn append_wakes_a_waiting_fetch() {
    let mut partition = Partition::new("wakes");
    let mut request = partition.fetch_request(0);
    request.max_wait_ms = FOREVER_MS;
    partition.connection.send(12, &request);
    thread::sleep(Duration::from_millis(200));
    partition.reconnect(target()).append(batch(&["a"]));
    let response = partition.connection.receive::<FetchRequest>(12);
    assert_eq!(values(&fetched_batches(&response.responses[0].partitions[0])).len(), 1);
}

#[test]
fn min_bytes_are_waited_for() {
    let mut partition = Partition::new("min-bytes");
    let mut request = partition.fetch_request(0);
    (request.max_wait_ms, request.min_bytes) = (FOREVER_MS, 1_500);
    partition.connection.send(12, &request);
    let mut producer = partition.reconnect(target());
    for _ in 0..3 {
        thread::sleep(Duration::from_millis(50));
        producer.append(batch(&[&"x".repeat(600)]));
    }
    let response = partition.connection.receive::<FetchRequest>(12);
    assert!(fetched_batches(&response.responses[0].partitions[0]).len() >= 1_500);
}

/// Waiting is pointless if the next batch does not fit or the remaining data is in the next
/// segment.
#[test]
fn a_consumer_that_lags_does_not_wait_for_min_bytes() {
    let mut partition = Partition::with_configs(target(), "lags", &[("segment.bytes", "1048576")]);
    let mut small = Partition::new("lags-less");
    small.append(batch(&[&"x".repeat(200)]));
    for _ in 0..10 {
        partition.append(batch(&[&"x".repeat(600)]));
    }
    let half = 1 << 19;
    let cases = [
        ("a batch counts in part", (3_000, 1 << 20, 3_000)),
        ("min_bytes is above what the request allows", (half, 3_000, 1 << 20)),
        ("min_bytes is above what the partition's limit allows", (half, 1 << 20, 3_000)),
        ("the first batch is above the limits", (half, 1, 1)),
    ];
    let fetch_len = |partition: &mut Partition, (min, max_bytes, partition_max_bytes), others: Vec<_>| {
        let mut request = partition.fetch_request(0);
        (request.max_wait_ms, request.min_bytes, request.max_bytes) = (FOREVER_MS, min, max_bytes);
        request.topics.splice(0..0, others);
        for topic in &mut request.topics {
            topic.partitions[0].partition_max_bytes = partition_max_bytes;
        }
        let response = partition.connection.call(12, &request);
        response.responses.iter().map(|topic| fetched_batches(&topic.partitions[0]).len()).sum::<usize>()
    };
    for (case, limits) in cases {
        // Kafka does wait if only the partition's limit is reached.
        if is_leat() || limits.0.min(limits.1) <= limits.2 {
            assert!(fetch_len(&mut partition, limits, Vec::new()) > 600, "{case}");
        }
    }
    let others = small.fetch_request(0).topics;
    assert!(fetch_len(&mut partition, (700, 1 << 20, 500), others) > 200, "the second partition's batch does not fit");
    for _ in 0..4 {
        partition.append(batch(&[&"x".repeat(300_000)]));
    }
    assert!(
        fetch_len(&mut partition, (1 << 30, i32::MAX, i32::MAX), Vec::new()) > 600,
        "the rest is in the next segment"
    );
}

#[test]
fn available_data_is_returned_after_max_wait() {
    let mut partition = Partition::new("too-little");
    partition.append(batch(&["a"]));
    let mut request = partition.fetch_request(0);
    (request.max_wait_ms, request.min_bytes) = (300, 1 << 20);
    let started = Instant::now();
    let data = partition.call_fetch(&request);
    assert_eq!(values(&fetched_batches(&data)).len(), 1);
    assert!(started.elapsed() >= Duration::from_millis(290));
}

#[test]
fn deleted_records_move_the_log_start() {
    let mut partition = Partition::new("trim");
    for value in ["a", "b", "c"] {
        partition.append(batch(&[value]));
    }
    let low_watermark = crate::topics::delete_records(&mut partition.connection, &partition.topic, 2);
    assert_eq!(low_watermark, Ok(2));
    assert_eq!(partition.fetch(1).error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
    let data = partition.fetch(2);
    assert_eq!((data.log_start_offset, values(&fetched_batches(&data)).len()), (2, 1));
}

#[test]
fn both_isolation_levels_read_non_transactional_records() {
    let mut partition = Partition::new("isolation");
    partition.append(batch(&["a"]));
    for isolation_level in [0, 1] {
        let mut request = partition.fetch_request(0);
        request.isolation_level = isolation_level;
        let data = partition.call_fetch(&request);
        assert_eq!(values(&fetched_batches(&data)).len(), 1);
        assert_eq!(data.last_stable_offset, 1);
    }
}

/// Fetches by topic id, which requires version 13 or later.
fn fetch_by_topic_id(partition: &mut Partition, id: Uuid) -> PartitionData {
    let mut request = partition.fetch_request(0);
    use_topic_id(&mut request, id);
    let mut response = partition.connection.call(13, &request);
    assert_eq!(response.error_code, ErrorCode::NONE);
    assert_eq!(response.responses[0].topic_id, id);
    response.responses.remove(0).partitions.remove(0)
}

#[test]
fn an_unknown_topic_id_is_an_error_of_its_partitions() {
    let mut partition = Partition::new("ids");
    let data = fetch_by_topic_id(&mut partition, Uuid::from_u128(0x1234_5678_9abc_def0));
    assert_eq!(data.error_code, ErrorCode::UNKNOWN_TOPIC_ID);
}

#[test]
fn recreated_topic_has_a_new_id() {
    let mut partition = Partition::new("again");
    partition.append(batch(&["a"]));
    let first = topic_id(&mut partition.connection, &partition.topic);
    let name = partition.topic.clone();
    assert_eq!(delete_topic(&mut partition.connection, &name), ErrorCode::NONE);
    let second = wait_until("the name is free again", || {
        let created = create_topic(&mut partition.connection, &name, 1, &[]);
        (created.error_code == ErrorCode::NONE).then_some(created.topic_id)
    });
    assert_ne!(first, second);
    assert_eq!(fetch_by_topic_id(&mut partition, first).error_code, ErrorCode::UNKNOWN_TOPIC_ID);
    assert_eq!(fetched_batches(&fetch_by_topic_id(&mut partition, second)).len(), 0);
}

#[test]
fn unknown_topics_and_partitions_get_partition_errors() {
    let mut partition = Partition::new("unknown");
    let mut request = partition.fetch_request(0);
    request.topics[0].partitions[0].partition = 3;
    assert_eq!(partition.call_fetch(&request).error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    request.topics[0].topic = unique("nobody").as_str().into();
    assert_eq!(partition.call_fetch(&request).error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

#[test]
fn mismatched_leader_epoch_is_rejected() {
    let mut partition = Partition::new("epochs");
    partition.append(batch(&["a"]));
    let name = partition.topic.clone();
    let current = describe_topic(&mut partition.connection, &name).partitions[0].leader_epoch;
    let mut error_with_epoch = |epoch| {
        let mut request = partition.fetch_request(0);
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        partition.call_fetch(&request).error_code
    };
    assert_eq!(error_with_epoch(current), ErrorCode::NONE);
    assert_eq!(error_with_epoch(-1), ErrorCode::NONE);
    assert_eq!(error_with_epoch(current + 1), ErrorCode::UNKNOWN_LEADER_EPOCH);
    if current > 0 {
        assert_eq!(error_with_epoch(current - 1), ErrorCode::FENCED_LEADER_EPOCH);
    }
}

#[test]
fn stored_batches_carry_the_leader_epoch() {
    let mut partition = Partition::new("stamped");
    partition.append(batch(&["a"]));
    let name = partition.topic.clone();
    let current = describe_topic(&mut partition.connection, &name).partitions[0].leader_epoch;
    let header = BatchHeader::parse(&fetched_batches(&partition.fetch(0))).unwrap();
    assert_eq!(header.partition_leader_epoch, current);
}

#[test]
fn many_partitions_share_one_fetch() {
    let mut connection = target().connect();
    let topic = unique("many");
    assert_eq!(create_topic(&mut connection, &topic, 8, &[]).error_code, ErrorCode::NONE);
    let mut partition = Partition { topic, connection };
    for index in 0..8 {
        let mut request = partition.produce_request(-1, batch(&["x"]));
        request.topic_data[0].partition_data[0].index = index;
        let response = wait_until("the partition has a leader", || {
            let response = partition.connection.call(9, &request).responses.remove(0).partition_responses.remove(0);
            (response.error_code == ErrorCode::NONE).then_some(response)
        });
        assert_eq!(response.base_offset, 0);
    }
    let mut request = partition.fetch_request(0);
    let one = request.topics[0].partitions[0].clone();
    request.topics[0].partitions =
        (0..8).map(|partition| leat_protocol::messages::FetchPartition { partition, ..one.clone() }).collect();
    let response = partition.connection.call(12, &request);
    let read: Vec<_> = response.responses.iter().flat_map(|topic| &topic.partitions).collect();
    assert_eq!(read.len(), 8);
    assert!(read.iter().all(|data| values(&fetched_batches(data)).len() == 1));
}

#[test]
fn batch_above_the_limits_is_returned_for_the_first_partition_only() {
    let large = "x".repeat(10_000);
    let (mut first, mut second) = (Partition::new("above"), Partition::new("above"));
    first.append(batch(&[&large]));
    second.append(batch(&[&large]));
    for (max_bytes, partition_max_bytes) in [(1, 1 << 20), (15_000, 1 << 20), (1 << 20, 1)] {
        let mut request = first.fetch_request(0);
        request.topics.extend(second.fetch_request(0).topics);
        request.max_bytes = max_bytes;
        for topic in &mut request.topics {
            topic.partitions[0].partition_max_bytes = partition_max_bytes;
        }
        let response = first.connection.call(12, &request);
        let sizes: Vec<_> =
            response.responses.iter().map(|topic| fetched_batches(&topic.partitions[0]).len()).collect();
        assert_eq!(&*response.responses[0].topic, first.topic, "in request order");
        assert!(sizes[0] > 10_000 && sizes[1] == 0, "{max_bytes}, {partition_max_bytes}: {sizes:?}");
    }
}

/// The Java consumer and librdkafka treat null records as a malformed response.
#[test]
fn an_empty_fetch_has_empty_records_and_not_null() {
    let mut partition = Partition::new("empty");
    for version in [4, 11, 12] {
        let mut request = partition.fetch_request(0);
        request.max_wait_ms = 0;
        let response = partition.connection.call(version, &request);
        let data = &response.responses[0].partitions[0];
        assert_eq!(data.error_code, ErrorCode::NONE);
        assert_eq!(data.records.as_ref().map(Records::len), Some(0), "version {version}");
    }
    // The same holds for an error response.
    let data = partition.fetch(9);
    assert_eq!(data.error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
    assert_eq!(data.records.as_ref().map(Records::len), Some(0));
}
