//! What the coordinator persists, and concludes after a rollback.

use leat_protocol::Uuid;

use super::super::history::{LogPosition, MARKERS_MAX, Participant, Resolution};
use super::*;

fn start() -> (Harness, Producer) {
    let mut harness = Harness::new();
    let producer = harness.init_and_wait("a", None).unwrap();
    (harness, producer)
}

fn begin(harness: &mut Harness, producer: Producer, partition: i32) {
    let added = harness.add("a", producer, partition);
    assert_eq!(code(harness, added), ErrorCode::NONE);
}

/// Runs a transaction of protocol version 1 whose marker precedes `offset`. Returns its number.
fn transact(harness: &mut Harness, producer: Producer, partition: i32, committed: bool, offset: i64) -> i32 {
    begin(harness, producer, partition);
    let ended = harness.end("a", producer, committed);
    assert_eq!(code(harness, ended), ErrorCode::NONE);
    let MarkerRequest { id, marker_request_id, marker, .. } = harness.marker_requests.try_recv().unwrap();
    let positions = MarkerPositions::from([((Uuid::nil(), partition), LogPosition { leader_epoch: 1, offset })]);
    harness.step(Request::MarkersWritten { id, marker_request_id, positions });
    harness.commit_all();
    marker.coordinator_epoch
}

fn resolve(harness: &Harness, partition: i32, (leader_epoch, offset): (i32, i64), previous_number: i32) -> Resolution {
    let (partition, start) = ((Str::from_static("t"), partition), LogPosition { leader_epoch, offset });
    let open = Participant { partition, topic_id: Uuid::nil(), producer_epoch: 0, start, previous_number };
    harness.machine.get("a").unwrap().resolve(&open)
}

#[test]
fn an_open_transaction_is_identified_by_its_position_and_previous_marker() {
    let (mut harness, producer) = start();
    assert_eq!(transact(&mut harness, producer, 0, false, 2), 1);
    assert_eq!(resolve(&harness, 0, (1, 0), 0), Resolution::Completed { committed: Some(false) });
    assert_eq!(transact(&mut harness, producer, 0, true, 4), 2);
    assert_eq!(transact(&mut harness, producer, 1, true, 2), 3);
    assert_eq!(resolve(&harness, 0, (1, 4), 2), Resolution::Unknown);
    begin(&mut harness, producer, 0);
    harness.reload();
    assert_eq!(resolve(&harness, 0, (1, 0), 0), Resolution::Completed { committed: None });
    assert_eq!(resolve(&harness, 0, (1, 2), 1), Resolution::Completed { committed: Some(true) });
    assert_eq!(resolve(&harness, 0, (1, 4), 2), Resolution::Pending);
    assert_eq!(resolve(&harness, 0, (1, 4), 0), Resolution::Pending, "the partition has expired the producer");
    assert_eq!(resolve(&harness, 0, (70_000, 2), 1), Resolution::Pending, "the offset was reused");
}

#[test]
fn the_history_is_bounded() {
    let (mut harness, producer) = start();
    let last = i32::try_from(MARKERS_MAX).unwrap();
    for partition in 0..=last {
        transact(&mut harness, producer, partition, partition > 0, 2);
    }
    begin(&mut harness, producer, 0);
    harness.reload();
    assert_eq!(resolve(&harness, 0, (1, 0), 0), Resolution::Ambiguous);
    transact(&mut harness, producer, 0, true, 4);
    assert_eq!(resolve(&harness, 0, (1, 0), 0), Resolution::Completed { committed: None }, "the abort still counts");
}

#[test]
fn numbers_continue_above_the_epochs_of_earlier_markers() {
    let mut harness = Harness { epoch: 6, ..Harness::new() };
    harness.reload();
    let producer = harness.init_and_wait("a", None).unwrap();
    transact(&mut harness, producer, 0, false, 2);
    // As in a record from before feature level 5.
    harness.machine.entries.get_mut("a").unwrap().transaction.history = None;
    assert!(transact(&mut harness, producer, 0, true, 4) > 7);
    assert_eq!(resolve(&harness, 0, (1, 0), 7), Resolution::Completed { committed: None });
}

#[test]
fn a_rollback_and_a_granted_id_survive_compaction_and_failover() {
    let (mut harness, producer) = start();
    begin(&mut harness, producer, 0);
    harness.machine.replay_rollback();
    let ended = harness.end("a", producer, true);
    assert_eq!(code(&mut harness, ended), FENCED);
    assert_eq!(harness.end_with_epoch_bump("a", producer, true), Err(FENCED));
    harness.advance(TIMEOUT_MS as u64);
    harness.write_all_markers();
    harness.log = Vec::from_iter(harness.log.pop());
    harness.reload();
    assert_eq!(harness.end_with_epoch_bump("a", producer, true), Err(FENCED), "it may have committed");
    let next = harness.init_and_wait("a", Some(producer)).unwrap();
    assert_ne!(next.id, producer.id);
    harness.reload();
    assert_eq!(harness.init_and_wait("a", Some(producer)), Ok(next));
    let bumped = harness.init_and_wait("a", Some(next)).unwrap();
    harness.reload();
    assert_eq!(harness.init_and_wait("a", Some(next)), Ok(bumped));
}

#[test]
fn a_rollback_keeps_a_known_commit_and_a_fenced_producer_fenced() {
    let (mut harness, zombie) = start();
    let owner = harness.init_and_wait("a", None).unwrap();
    begin(&mut harness, owner, 0);
    let next = harness.end_with_epoch_bump("a", owner, true).unwrap();
    harness.machine.replay_rollback();
    harness.write_all_markers();
    assert_eq!(harness.end_with_epoch_bump("a", owner, true), Ok(next));
    assert_eq!(harness.end_with_epoch_bump("a", next, true), Err(FENCED));
    assert_eq!(harness.init_and_wait("a", Some(zombie)), Err(FENCED));
}
