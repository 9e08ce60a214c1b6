//! Fetch sessions over the wire. Unit tests cover the individual rules; these tests check that
//! Fetch applies them.

use leat_protocol::messages::fetch::{FetchRequest, FetchResponse, ForgottenTopic};
use leat_protocol::{ErrorCode, Str, Uuid};

use crate::harness::{FOREVER_MS, Partition, batch, fetched_batches, target, topic_id, values};

fn in_session(mut request: FetchRequest, id: i32, epoch: i32) -> FetchRequest {
    (request.session_id, request.session_epoch) = (id, epoch);
    request.max_wait_ms = 100;
    request
}

/// An incremental fetch request with no changes.
fn incremental_fetch_request(id: i32, epoch: i32) -> FetchRequest {
    in_session(FetchRequest { min_bytes: 1, ..FetchRequest::default() }, id, epoch)
}

fn partition_count(response: &FetchResponse) -> usize {
    response.responses.iter().map(|topic| topic.partitions.len()).sum()
}

#[test]
fn session_returns_only_changes() {
    let mut partition = Partition::new("session");
    let full = in_session(partition.fetch_request(0), 0, 0);
    let response = partition.connection.call(12, &full);
    let id = response.session_id;
    assert!(id > 0);
    assert_eq!(partition_count(&response), 1);

    assert_eq!(partition_count(&partition.connection.call(12, &incremental_fetch_request(id, 1))), 0);
    partition.append(batch(&["a"]));
    for epoch in 2..4 {
        let response = partition.connection.call(12, &incremental_fetch_request(id, epoch));
        assert_eq!(
            values(&fetched_batches(&response.responses[0].partitions[0])).len(),
            1,
            "until the offset moves on"
        );
    }
    let moved = in_session(partition.fetch_request(1), id, 4);
    assert_eq!(partition_count(&partition.connection.call(12, &moved)), 0);

    let mut forget = incremental_fetch_request(id, 5);
    forget.forgotten_topics_data =
        vec![ForgottenTopic { topic: Str::from(partition.topic.as_str()), topic_id: Uuid::nil(), partitions: vec![0] }];
    let response = partition.connection.call(12, &forget);
    assert_eq!((response.session_id, partition_count(&response)), (0, 0));
}

#[test]
fn an_incremental_fetch_waits_until_an_append() {
    let mut partition = Partition::new("session-wakes");
    let full = in_session(partition.fetch_request(0), 0, 0);
    let id = partition.connection.call(12, &full).session_id;
    let mut producer = partition.reconnect(target());
    let mut assert_woken = |partition: &mut Partition, epoch| {
        partition
            .connection
            .send(12, &FetchRequest { max_wait_ms: FOREVER_MS, ..incremental_fetch_request(id, epoch) });
        producer.append(batch(&["a"]));
        assert_eq!(partition_count(&partition.connection.receive::<FetchRequest>(12)), 1);
    };
    assert_woken(&mut partition, 1);
    // This fetch leaves the partition idle, so the next one depends on its watch.
    let at_end = in_session(partition.fetch_request(1), id, 2);
    assert_eq!(partition_count(&partition.connection.call(12, &at_end)), 0);
    assert_woken(&mut partition, 3);
}

/// Consumers close their session with such a fetch, using their usual max wait.
#[test]
fn fetch_without_partitions_returns_immediately() {
    let mut partition = Partition::new("session-closed");
    let with_unbounded_wait = |request| FetchRequest { max_wait_ms: FOREVER_MS, ..request };
    let mut open_session = || {
        let full = in_session(partition.fetch_request(0), 0, 0);
        partition.connection.call(12, &full).session_id
    };
    let (first, second) = (open_session(), open_session());
    let topic = Str::from(partition.topic.as_str());
    let forgotten_topics_data = vec![ForgottenTopic { topic, topic_id: Uuid::nil(), partitions: vec![0] }];
    let cases = [
        ("the session is closed", 12, incremental_fetch_request(first, -1)),
        ("it is closed again", 12, incremental_fetch_request(first, -1)),
        (
            "the last partition leaves the session",
            12,
            FetchRequest { forgotten_topics_data, ..incremental_fetch_request(second, 1) },
        ),
        ("there is no session", 7, incremental_fetch_request(0, -1)),
        ("there is no session, and topics have ids", 17, incremental_fetch_request(0, -1)),
        ("a session starts with no partition", 12, incremental_fetch_request(0, 0)),
    ];
    for (case, version, request) in cases {
        let response = partition.connection.call(version, &with_unbounded_wait(request));
        assert_eq!((response.error_code, partition_count(&response)), (ErrorCode::NONE, 0), "{case}");
    }
}

#[test]
fn a_session_works_with_topic_ids() {
    let mut partition = Partition::new("session-ids");
    let id = topic_id(&mut partition.connection, &partition.topic);
    let mut full = in_session(partition.fetch_request(0), 0, 0);
    full.topics[0].topic = Str::default();
    full.topics[0].topic_id = id;
    let session = partition.connection.call(13, &full).session_id;
    partition.append(batch(&["a"]));
    let response = partition.connection.call(13, &incremental_fetch_request(session, 1));
    assert_eq!(response.responses[0].topic_id, id);
    let by_name = partition.connection.call(12, &incremental_fetch_request(session, 2));
    assert_eq!(by_name.error_code, ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
}

#[test]
fn session_errors_are_top_level_errors() {
    let mut partition = Partition::new("session-errors");
    let unknown = partition.connection.call(12, &incremental_fetch_request(0, 3));
    assert_eq!((unknown.error_code, unknown.session_id), (ErrorCode::FETCH_SESSION_ID_NOT_FOUND, 0));

    let full = in_session(partition.fetch_request(0), 0, 0);
    let id = partition.connection.call(12, &full).session_id;
    let wrong = partition.connection.call(12, &incremental_fetch_request(id, 7));
    assert_eq!((wrong.error_code, wrong.session_id), (ErrorCode::INVALID_FETCH_SESSION_EPOCH, 0));
    assert_eq!(partition.connection.call(12, &incremental_fetch_request(id, 1)).error_code, ErrorCode::NONE);

    let close = in_session(partition.fetch_request(0), id, -1);
    assert_eq!(partition.connection.call(12, &close).session_id, 0);
    let closed = partition.connection.call(12, &incremental_fetch_request(id, 2));
    assert_eq!(closed.error_code, ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
}

#[test]
fn session_id_0_is_sessionless_with_epoch_minus_one_and_creates_a_session_with_epoch_0() {
    let mut partition = Partition::new("session-zero");
    partition.append(batch(&["a"]));
    let mut ids = Vec::new();
    for epoch in [-1, 0, 0] {
        let request = in_session(partition.fetch_request(0), 0, epoch);
        let response = partition.connection.call(12, &request);
        assert_eq!((response.error_code, partition_count(&response)), (ErrorCode::NONE, 1), "epoch {epoch}");
        ids.push(response.session_id);
    }
    assert!(ids[0] == 0 && ids[1] > 0 && ids[2] > 0 && ids[1] != ids[2], "{ids:?}");
    let unknown = partition.connection.call(12, &incremental_fetch_request(7, 1));
    assert_eq!((unknown.error_code, unknown.session_id), (ErrorCode::FETCH_SESSION_ID_NOT_FOUND, 0));
}
