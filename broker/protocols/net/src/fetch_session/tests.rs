//! The rules of KIP-227, each as Apache Kafka 4.3.1 responded to the same raw requests; then
//! eviction and limits.

use leat_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData,
};
use leat_protocol::{Bytes, ErrorCode, Records, Str, Uuid};

use super::{Context, ReadResult, SessionCache, TopicKey, failed};

const MINUTE_MS: i64 = 60_000;

fn cache(slots: usize) -> SessionCache {
    SessionCache::new(0, 1, slots, 7)
}

fn partition(number: i32, fetch_offset: i64) -> FetchPartition {
    FetchPartition { partition: number, fetch_offset, partition_max_bytes: 1 << 20, ..FetchPartition::default() }
}

/// A request for partitions of topics, as (topic, partition, offset).
fn request(session_id: i32, session_epoch: i32, requested: &[(&str, i32, i64)]) -> FetchRequest {
    let topics = requested
        .iter()
        .map(|&(topic, number, offset)| FetchTopic {
            topic: Str::from(topic),
            topic_id: Uuid::nil(),
            partitions: vec![partition(number, offset)],
        })
        .collect();
    FetchRequest { session_id, session_epoch, topics, ..FetchRequest::default() }
}

fn forgetting(mut request: FetchRequest, forgotten: &[(&str, i32)]) -> FetchRequest {
    request.forgotten_topics_data = forgotten
        .iter()
        .map(|&(topic, number)| ForgottenTopic {
            topic: Str::from(topic),
            topic_id: Uuid::nil(),
            partitions: vec![number],
        })
        .collect();
    request
}

/// A partition with this high watermark and so many bytes of records.
fn data(high_watermark: i64, bytes: usize) -> PartitionData {
    PartitionData {
        high_watermark,
        log_start_offset: 0,
        records: Some(Records::from(Bytes::from(vec![0; bytes]))),
        ..PartitionData::default()
    }
}

fn requested_partitions(context: &Context) -> Vec<(String, i32)> {
    let name = |topic: &TopicKey| match topic {
        TopicKey::Name(name) => name.to_string(),
        TopicKey::Id(id) => id.to_string(),
    };
    context.partitions().iter().map(|read| (name(&read.topic), read.partition)).collect()
}

/// The partitions in a response, as "topic partition".
fn response_partitions(response: &FetchResponse) -> Vec<String> {
    let of_topic = |topic: &leat_protocol::messages::fetch::FetchableTopicResponse| {
        let name = topic.topic.clone();
        topic.partitions.iter().map(move |data| format!("{name}{}", data.partition_index)).collect::<Vec<_>>()
    };
    response.responses.iter().flat_map(of_topic).collect()
}

/// Serves a request, with `data_of` providing each partition's data.
fn fetch(
    cache: &mut SessionCache,
    request: &FetchRequest,
    at_ms: i64,
    data_of: impl Fn(&str, i32) -> PartitionData,
) -> Result<FetchResponse, ErrorCode> {
    let context = cache.begin(request, 12, at_ms)?;
    let requested = requested_partitions(&context);
    let data = requested
        .iter()
        .map(|(topic, number)| PartitionData { partition_index: *number, ..data_of(topic, *number) })
        .collect();
    Ok(context.respond(cache, data, at_ms))
}

fn unchanged(_: &str, _: i32) -> PartitionData {
    data(9, 0)
}

/// A new session of these partitions, which have nothing new.
fn open(cache: &mut SessionCache, requested: &[(&str, i32, i64)]) -> i32 {
    fetch(cache, &request(0, 0, requested), 0, unchanged).unwrap().session_id
}

#[test]
fn a_full_fetch_returns_everything_and_gets_a_session() {
    let mut cache = cache(10);
    let response = fetch(&mut cache, &request(0, 0, &[("a", 0, 9), ("b", 1, 9), ("a", 1, 9)]), 0, unchanged).unwrap();
    assert_eq!(response_partitions(&response), ["a0", "b1", "a1"]);
    assert_eq!(response.responses.len(), 3, "only adjacent partitions of a topic are grouped");
    assert!(response.session_id > 0);
    assert_eq!((cache.len(), cache.partitions()), (1, 3));
}

#[test]
fn the_last_entry_of_a_repeated_partition_wins() {
    let mut cache = cache(10);
    let context = cache.begin(&request(0, 0, &[("a", 0, 9), ("a", 1, 9), ("a", 0, 3)]), 12, 0).unwrap();
    let offsets: Vec<_> = context.partitions().iter().map(|read| (read.partition, read.fetch_offset)).collect();
    assert_eq!(offsets, [(0, 3), (1, 9)]);
}

#[test]
fn a_sessionless_fetch_always_returns_everything() {
    let mut cache = cache(10);
    for _ in 0..2 {
        let response = fetch(&mut cache, &request(0, -1, &[("a", 0, 9)]), 0, unchanged).unwrap();
        assert_eq!((response_partitions(&response), response.session_id), (vec!["a0".to_owned()], 0));
    }
    assert!(cache.is_empty());
}

#[test]
fn versions_before_sessions_have_none() {
    let mut cache = cache(10);
    let defaults = FetchRequest::default();
    assert_eq!((defaults.session_id, defaults.session_epoch), (0, -1));
    cache.begin(&defaults, 4, 0).unwrap();
    assert!(cache.is_empty());
}

#[test]
fn an_incremental_fetch_returns_what_changed() {
    let mut cache = cache(10);
    let id = open(&mut cache, &[("a", 0, 9), ("a", 1, 9), ("b", 0, 9)]);
    let mut epoch = 0;
    let mut next = |data_of: &dyn Fn(&str, i32) -> PartitionData| {
        epoch += 1;
        response_partitions(&fetch(&mut cache, &request(id, epoch, &[]), 0, data_of).unwrap())
    };
    assert!(next(&unchanged).is_empty());
    assert_eq!(next(&|_, number| data(9 + i64::from(number), 0)), ["a1"], "a high watermark");
    assert_eq!(next(&|_, number| data(9 + i64::from(number), 0)), [] as [&str; 0], "once");
    let trimmed = |topic: &str, number: i32| PartitionData {
        log_start_offset: i64::from(topic == "b"),
        ..data(9 + i64::from(number), 0)
    };
    assert_eq!(next(&trimmed), ["b0"], "a log start");
    let records = |topic: &str, number: i32| PartitionData {
        records: data(0, usize::from(topic == "b")).records,
        ..trimmed(topic, number)
    };
    assert_eq!(next(&records), ["b0"], "records");
    assert_eq!(next(&records), ["b0"], "again, as the client did not move on");
}

#[test]
fn errors_are_returned_until_they_clear_and_the_partition_once_more() {
    let mut cache = cache(10);
    let lost = |_: &str, number| failed(number, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    let id = fetch(&mut cache, &request(0, 0, &[("a", 0, 9)]), 0, lost).unwrap().session_id;
    for epoch in 1..3 {
        assert_eq!(response_partitions(&fetch(&mut cache, &request(id, epoch, &[]), 0, lost).unwrap()), ["a0"]);
    }
    assert_eq!(response_partitions(&fetch(&mut cache, &request(id, 3, &[]), 0, unchanged).unwrap()), ["a0"]);
    assert!(response_partitions(&fetch(&mut cache, &request(id, 4, &[]), 0, unchanged).unwrap()).is_empty());
}

#[test]
fn partitions_are_added_updated_and_forgotten() {
    let mut cache = cache(10);
    let id = open(&mut cache, &[("a", 0, 9), ("a", 1, 9)]);
    let context = cache.begin(&request(id, 1, &[("a", 0, 12), ("b", 3, 0)]), 12, 0).unwrap();
    let offsets: Vec<_> = context.partitions().iter().map(|read| read.fetch_offset).collect();
    assert_eq!(offsets, [12, 9, 0], "existing partitions keep their position, new ones go last");

    let forgotten = forgetting(request(id, 2, &[]), &[("a", 0), ("nobody", 7)]);
    let context = cache.begin(&forgotten, 12, 0).unwrap();
    assert_eq!(requested_partitions(&context), [("a".to_owned(), 1), ("b".to_owned(), 3)]);
    let both = forgetting(request(id, 3, &[("c", 0, 0)]), &[("c", 0)]);
    assert_eq!(
        cache.begin(&both, 12, 0).unwrap().partitions().len(),
        2,
        "a partition that is both listed and forgotten is forgotten"
    );
    assert_eq!(cache.partitions(), 2);
}

#[test]
fn partitions_whose_records_were_sent_go_last() {
    let mut cache = cache(10);
    let id = open(&mut cache, &[("a", 0, 0), ("a", 1, 0), ("a", 2, 0), ("a", 3, 0)]);
    let mut served = Vec::new();
    for epoch in 1..=4 {
        let context = cache.begin(&request(id, epoch, &[]), 12, 0).unwrap();
        // The response fits the records of two partitions.
        let data = (0..4).map(|position| PartitionData {
            partition_index: context.partitions()[position].partition,
            ..data(9, if position < 2 { 100 } else { 0 })
        });
        let data = data.collect();
        served.push(response_partitions(&context.respond(&mut cache, data, 0)));
    }
    assert_eq!(served, [["a0", "a1"], ["a2", "a3"], ["a0", "a1"], ["a2", "a3"]]);
}

#[test]
fn idle_partitions_are_left_out_until_listed_or_activated_or_their_watcher_is_replaced() {
    let mut cache = cache(10);
    let id = open(&mut cache, &[("a", 0, 9), ("a", 1, 9), ("a", 2, 9)]);
    let begin = |cache: &mut SessionCache, epoch, listed: &[_], watcher: u8| {
        let mut context = cache.begin(&request(id, epoch, listed), 12, 0).unwrap();
        context.watcher(cache, |existing| *existing == watcher, || watcher);
        context
    };
    let numbers = |context: &Context| context.partitions().iter().map(|read| read.partition).collect::<Vec<_>>();
    let mut first = begin(&mut cache, 1, &[], 0);
    let to_idle = |(position, read)| ReadResult { position, read, data: data(9, 0), is_idle: true };
    let results: Vec<_> = first.take_partitions().map(to_idle).collect();
    let position = results[0].position;
    first.respond_with(&mut cache, results, 0);
    let second = begin(&mut cache, 2, &[("a", 2, 8)], 0);
    assert_eq!(numbers(&second), [2]);
    assert_eq!(second.activate(&mut cache, position).unwrap().unwrap().partition, 0);
    assert_eq!(numbers(&begin(&mut cache, 3, &[], 0)), [0, 2], "nothing was sent, as under a quota");
    assert!(second.activate(&mut cache, position).is_err());
    assert_eq!(numbers(&begin(&mut cache, 4, &[], 1)), [0, 1, 2]);
}

#[test]
fn an_emptied_session_ends() {
    let mut cache = cache(10);
    let id = open(&mut cache, &[("a", 0, 9)]);
    let response = fetch(&mut cache, &forgetting(request(id, 1, &[]), &[("a", 0)]), 0, unchanged).unwrap();
    assert_eq!((response.session_id, response_partitions(&response).len()), (0, 0));
    assert_eq!(fetch(&mut cache, &request(id, 2, &[]), 0, unchanged), Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
}

#[test]
fn a_wrong_epoch_is_rejected_and_changes_nothing() {
    let mut cache = cache(10);
    let id = open(&mut cache, &[("a", 0, 9)]);
    for epoch in [2, -5, i32::MIN] {
        let rejected = fetch(&mut cache, &request(id, epoch, &[("b", 0, 0)]), 0, unchanged);
        assert_eq!(rejected, Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
    }
    fetch(&mut cache, &request(id, 1, &[]), 0, unchanged).unwrap();
    assert_eq!(cache.partitions(), 1);
    let repeated = fetch(&mut cache, &request(id, 1, &[]), 0, unchanged);
    assert_eq!(repeated, Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
}

#[test]
fn an_unknown_session_is_not_found() {
    let mut cache = cache(10);
    for id in [0, 5, -1] {
        let rejected = fetch(&mut cache, &request(id, 3, &[]), 0, unchanged);
        assert_eq!(rejected, Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
    }
}

#[test]
fn a_full_fetch_closes_the_session_it_names() {
    let mut cache = cache(10);
    let first = open(&mut cache, &[("a", 0, 9)]);
    let second = fetch(&mut cache, &request(first, 0, &[("a", 0, 9)]), 0, unchanged).unwrap().session_id;
    assert_ne!(first, second);
    assert_eq!(cache.len(), 1);
    fetch(&mut cache, &request(second, -1, &[]), 0, unchanged).unwrap();
    assert!(cache.is_empty());
    assert!(open(&mut cache, &[]) > 0, "one without partitions is a session too, until its next request");
}

#[test]
fn the_epoch_wraps_around_to_one() {
    let mut cache = cache(10);
    let id = open(&mut cache, &[("a", 0, 9)]);
    cache.set_epoch(id, i32::MAX);
    fetch(&mut cache, &request(id, i32::MAX, &[]), 0, unchanged).unwrap();
    fetch(&mut cache, &request(id, 1, &[]), 0, unchanged).unwrap();
}

#[test]
fn names_and_ids_do_not_share_a_session() {
    let mut cache = cache(10);
    let by_name = open(&mut cache, &[("a", 0, 9)]);
    assert_eq!(cache.begin(&request(by_name, 1, &[]), 13, 0).unwrap_err(), ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);

    let topic_id = Uuid::from_u128(5);
    let topics = vec![FetchTopic { topic_id, topic: Str::default(), partitions: vec![partition(0, 0)] }];
    let full = FetchRequest { session_epoch: 0, topics, ..FetchRequest::default() };
    let context = cache.begin(&full, 13, 0).unwrap();
    assert_eq!(context.partitions()[0].topic, TopicKey::Id(topic_id));
    let response = context.respond(&mut cache, vec![data(1, 0)], 0);
    assert_eq!(response.responses[0].topic_id, topic_id);
    let with_id = request(response.session_id, 1, &[]);
    assert_eq!(cache.begin(&with_id, 12, 0).unwrap_err(), ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
    assert_eq!(cache.begin(&with_id, 13, 0).unwrap().partitions()[0].topic, TopicKey::Id(topic_id));
}

#[test]
fn a_fetch_superseded_by_a_later_one_of_its_session_is_rejected() {
    let mut cache = cache(10);
    let id = open(&mut cache, &[("a", 0, 9)]);
    let waiting = cache.begin(&request(id, 1, &[]), 12, 0).unwrap();
    cache.begin(&request(id, 2, &[("a", 1, 0)]), 12, 0).unwrap();
    let response = waiting.respond(&mut cache, vec![data(10, 5)], 0);
    assert_eq!(response.error_code, ErrorCode::INVALID_FETCH_SESSION_EPOCH);
    assert!(response.responses.is_empty());
}

#[test]
fn a_fetch_whose_session_was_evicted_still_returns_its_records() {
    let mut cache = cache(1);
    let id = open(&mut cache, &[("a", 0, 9)]);
    let waiting = cache.begin(&request(id, 1, &[]), 12, 0).unwrap();
    fetch(&mut cache, &request(0, 0, &[("b", 0, 0)]), 3 * MINUTE_MS, unchanged).unwrap();
    let response = waiting.respond(&mut cache, vec![data(10, 5)], 0);
    assert_eq!(response_partitions(&response), ["a0"]);
    assert_eq!(fetch(&mut cache, &request(id, 2, &[]), 0, unchanged), Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
}

#[test]
fn a_full_cache_creates_no_session_until_one_is_old_enough_to_evict() {
    let mut cache = cache(2);
    open(&mut cache, &[("a", 0, 9)]);
    open(&mut cache, &[("b", 0, 9)]);
    let response = fetch(&mut cache, &request(0, 0, &[("c", 0, 9), ("c", 1, 9)]), MINUTE_MS, unchanged).unwrap();
    assert_eq!((response.session_id, response_partitions(&response).len()), (0, 2));
}

#[test]
fn the_stalest_session_is_evicted_first() {
    let mut cache = cache(2);
    let first = open(&mut cache, &[("a", 0, 9)]);
    let second = open(&mut cache, &[("b", 0, 9)]);
    fetch(&mut cache, &request(first, 1, &[]), 2 * MINUTE_MS, unchanged).unwrap();
    let third = fetch(&mut cache, &request(0, 0, &[("c", 0, 9)]), 3 * MINUTE_MS, unchanged).unwrap().session_id;
    assert!(third > 0);
    fetch(&mut cache, &request(first, 2, &[]), 3 * MINUTE_MS, unchanged).unwrap();
    let gone = fetch(&mut cache, &request(second, 1, &[]), 3 * MINUTE_MS, unchanged);
    assert_eq!(gone, Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
}

#[test]
fn an_old_session_is_evicted_by_one_with_at_least_as_many_partitions() {
    let mut cache = cache(1);
    let old = open(&mut cache, &[("a", 0, 9), ("a", 1, 9)]);
    fetch(&mut cache, &request(old, 1, &[]), 3 * MINUTE_MS, unchanged).unwrap();
    let mut at =
        |requested: &[_]| fetch(&mut cache, &request(0, 0, requested), 3 * MINUTE_MS, unchanged).unwrap().session_id;
    assert_eq!(at(&[("b", 0, 9)]), 0);
    assert!(at(&[("b", 0, 9), ("b", 1, 9)]) > 0);
    assert_eq!(cache.len(), 1);
}

#[test]
fn cached_partitions_are_bounded() {
    let mut cache = cache(10);
    cache.set_partitions_max(3);
    let id = open(&mut cache, &[("a", 0, 9), ("a", 1, 9)]);
    assert_eq!(open(&mut cache, &[("b", 0, 9), ("b", 1, 9)]), 0);
    let grown = request(id, 1, &[("a", 2, 0), ("a", 3, 0)]);
    assert_eq!(cache.begin(&grown, 12, 0).unwrap_err(), ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
    assert_eq!((cache.len(), cache.partitions()), (0, 0));
}

#[test]
fn zero_cache_slots_disable_sessions() {
    assert_eq!(open(&mut cache(0), &[("a", 0, 9)]), 0);
}

#[test]
fn shards_use_disjoint_id_ranges() {
    let shards = 3;
    let width = i32::MAX / shards;
    for shard in 0..shards {
        let mut cache = SessionCache::new(shard as usize, shards as usize, 3000, 99);
        for _ in 0..1000 {
            let id = open(&mut cache, &[("a", 0, 9)]);
            assert!(id > shard * width && id <= (shard + 1) * width);
        }
    }
}

#[test]
fn a_session_does_not_pin_the_request_buffer() {
    let frame = Bytes::from(vec![b'a'; 1 << 20]);
    let name = Str::try_from(frame.slice(..5)).unwrap();
    let topics = vec![FetchTopic { topic: name, topic_id: Uuid::nil(), partitions: vec![partition(0, 0)] }];
    let full = FetchRequest { session_epoch: 0, topics, ..FetchRequest::default() };
    let mut cache = cache(1);
    let context = cache.begin(&full, 12, 0).unwrap();
    drop(full);
    context.respond(&mut cache, vec![data(0, 0)], 0);
    assert_eq!(cache.len(), 1);
    assert!(frame.is_unique());
}
