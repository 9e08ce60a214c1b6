//! Tests of the transaction coordinator: each rule, then random histories in which clients crash
//! and the coordinator reloads.

mod rollback;

use std::collections::BTreeSet;

use bytes::Bytes;
use leat_protocol::records::{Marker, MarkerCheck};
use leat_protocol::{ErrorCode, Str};
use proptest::prelude::*;
use tokio::sync::{mpsc, oneshot};

use super::history::MarkerPositions;
use super::machine::{Completion, QUEUED_REQUESTS_MAX, Settings, Transactions};
use super::request::{MarkerRequest, Operation, Producer, Request};
use super::transaction::{State, Transaction};
use crate::{Now, StateMachine, Write};

const TIMEOUT_MS: i32 = 10_000;
const FENCED: ErrorCode = ErrorCode::PRODUCER_FENCED;

type Init = oneshot::Receiver<Result<Producer, ErrorCode>>;
type Code = oneshot::Receiver<ErrorCode>;

/// A coordinator with its log. Writes are committed, and markers written, only when a test requests
/// it.
struct Harness {
    machine: Transactions,
    marker_requests: mpsc::UnboundedReceiver<MarkerRequest>,
    log: Vec<(Bytes, Option<Bytes>)>,
    pending: Vec<Write<Completion>>,
    monotonic_ms: u64,
    epoch: i32,
    new_producer_id: i64,
}

fn settings() -> Settings {
    Settings { id_expiration_ms: 3_600_000, expiration_check_interval_ms: 60_000 }
}

impl Harness {
    fn new() -> Harness {
        let (sender, marker_requests) = mpsc::unbounded_channel();
        let mut machine = Transactions::new(settings(), 1, sender);
        machine.start(Now { monotonic_ms: 0, wall_ms: 0, uncertainty_ms: 0 });
        Harness {
            machine,
            marker_requests,
            log: Vec::new(),
            pending: Vec::new(),
            monotonic_ms: 0,
            epoch: 1,
            new_producer_id: 100,
        }
    }

    fn now(&self) -> Now {
        Now { monotonic_ms: self.monotonic_ms, wall_ms: self.monotonic_ms as i64, uncertainty_ms: 0 }
    }

    fn step(&mut self, request: Request) {
        let now = self.now();
        self.machine.step(request, now, &mut self.pending);
    }

    fn commit_one(&mut self) {
        if !self.pending.is_empty() {
            let write = self.pending.remove(0);
            self.log.extend(write.records);
            let now = self.now();
            self.machine.on_committed(write.completion, now, &mut self.pending);
        }
    }

    fn commit_all(&mut self) {
        while !self.pending.is_empty() {
            self.commit_one();
        }
    }

    /// Writes all markers that the coordinator requests.
    fn write_all_markers(&mut self) -> Vec<MarkerRequest> {
        let mut requests = Vec::new();
        loop {
            self.commit_all();
            let Ok(request) = self.marker_requests.try_recv() else { return requests };
            self.step(Request::MarkersWritten {
                id: request.id.clone(),
                marker_request_id: request.marker_request_id,
                positions: MarkerPositions::new(),
            });
            requests.push(request);
        }
    }

    fn advance(&mut self, ms: u64) {
        self.monotonic_ms += ms;
        let now = self.now();
        self.machine.tick(now, &mut self.pending);
    }

    /// Another broker becomes the coordinator: uncommitted writes and all state in memory are lost.
    fn reload(&mut self) {
        self.pending.clear();
        self.epoch += 1;
        let (sender, marker_requests) = mpsc::unbounded_channel();
        self.marker_requests = marker_requests;
        self.machine = Transactions::new(settings(), self.epoch, sender);
        let now = self.now();
        for (key, value) in &self.log {
            self.machine.replay(key, value.as_ref(), None, now).expect("a valid record");
        }
        self.machine.start(now);
    }

    fn submit(&mut self, id: &str, operation: Operation) {
        self.step(Request::Operation { id: id.into(), operation });
    }

    fn init(&mut self, id: &str, current: Option<Producer>) -> Init {
        let (reply, response) = oneshot::channel();
        self.new_producer_id += 1;
        self.submit(
            id,
            Operation::Init { timeout_ms: TIMEOUT_MS, expected: current, new_producer_id: self.new_producer_id, reply },
        );
        response
    }

    /// Like `init`, but completes the request and returns its response.
    fn init_and_wait(&mut self, id: &str, current: Option<Producer>) -> Result<Producer, ErrorCode> {
        let mut response = self.init(id, current);
        self.write_all_markers();
        response.try_recv().expect("a response")
    }

    fn add(&mut self, id: &str, producer: Producer, partition: i32) -> Code {
        let (reply, response) = oneshot::channel();
        let partitions = BTreeSet::from([(Str::from_static("t"), partition)]);
        self.submit(id, Operation::AddPartitions { producer, partitions, reply });
        response
    }

    fn end(&mut self, id: &str, producer: Producer, committed: bool) -> Code {
        let (reply, response) = oneshot::channel();
        self.submit(id, Operation::End { producer, committed, reply });
        response
    }

    /// Ends a transaction with an epoch bump (KIP-890), and returns the response.
    fn end_with_epoch_bump(&mut self, id: &str, producer: Producer, committed: bool) -> Result<Producer, ErrorCode> {
        let (reply, mut response) = oneshot::channel();
        self.submit(id, Operation::EndWithEpochBump { producer, committed, new_producer_id: 900, reply });
        self.commit_all();
        response.try_recv().expect("a response")
    }

    fn state(&self, id: &str) -> State {
        self.machine.get(id).expect("a transactional id").state
    }
}

/// Commits all writes and returns the response to a request.
fn code(harness: &mut Harness, mut response: Code) -> ErrorCode {
    harness.commit_all();
    response.try_recv().expect("a response")
}

#[test]
fn transaction_is_prepared_before_markers_and_completed_after() {
    let mut harness = Harness::new();
    let producer = harness.init_and_wait("a", None).unwrap();
    assert_eq!(producer, Producer { id: 101, epoch: 0 });
    for partition in [3, 1, 3] {
        let added = harness.add("a", producer, partition);
        assert_eq!(code(&mut harness, added), ErrorCode::NONE);
    }
    let mut ended = harness.end("a", producer, true);
    assert!(
        ended.try_recv().is_err() && harness.marker_requests.try_recv().is_err(),
        "nothing is decided before it is in the log"
    );
    harness.commit_all();
    assert_eq!((ended.try_recv(), harness.state("a")), (Ok(ErrorCode::NONE), State::PrepareCommit));
    // A producer that continues at once has to wait until all partitions have the marker.
    let mut added = harness.add("a", producer, 9);
    let request = harness.write_all_markers().remove(0);
    let partitions = [1, 3].map(|partition| (Str::from_static("t"), partition)).to_vec();
    let marker = Marker { committed: true, coordinator_epoch: 1 };
    assert_eq!(
        request,
        MarkerRequest {
            id: "a".into(),
            marker_request_id: 1,
            producer,
            marker,
            check: Some(MarkerCheck::Number),
            partitions
        }
    );
    assert_eq!((added.try_recv(), harness.state("a")), (Ok(ErrorCode::NONE), State::Ongoing));
    assert_eq!(harness.machine.get("a").unwrap().partitions.len(), 1);
}

#[test]
fn retried_end_txn_is_idempotent_and_the_opposite_result_is_rejected() {
    let mut harness = Harness::new();
    let producer = harness.init_and_wait("a", None).unwrap();
    let early = harness.end("a", producer, true);
    assert_eq!(code(&mut harness, early), ErrorCode::INVALID_TXN_STATE);
    drop(harness.add("a", producer, 0));
    harness.commit_all();
    drop(harness.end("a", producer, false));
    harness.write_all_markers();
    for (committed, expected) in [(false, ErrorCode::NONE), (true, ErrorCode::INVALID_TXN_STATE)] {
        let again = harness.end("a", producer, committed);
        assert_eq!(code(&mut harness, again), expected);
    }
}

#[test]
fn new_producer_fences_the_old_one_and_aborts_its_transaction() {
    let mut harness = Harness::new();
    let first = harness.init_and_wait("a", None).unwrap();
    drop(harness.add("a", first, 0));
    harness.commit_all();
    let mut second = harness.init("a", None);
    assert!(second.try_recv().is_err());
    let request = harness.write_all_markers().remove(0);
    assert_eq!((request.producer.epoch, request.marker.committed), (1, false), "the markers carry a new epoch");
    assert_eq!(second.try_recv().unwrap(), Ok(Producer { id: first.id, epoch: 2 }));
    let late = harness.add("a", first, 0);
    assert_eq!(code(&mut harness, late), FENCED);
    let late = harness.end("a", first, true);
    assert_eq!(code(&mut harness, late), FENCED);
    assert_eq!(harness.init_and_wait("a", Some(first)), Err(FENCED));
    for unknown in [Producer { id: 5, epoch: 2 }, Producer { id: 101, epoch: 3 }] {
        assert_eq!(harness.init_and_wait("a", Some(unknown)), Err(FENCED));
    }
}

#[test]
fn a_producer_that_missed_its_new_epoch_gets_it_again() {
    let mut harness = Harness::new();
    let first = harness.init_and_wait("a", None).unwrap();
    let second = harness.init_and_wait("a", Some(first)).unwrap();
    assert_eq!(second, Producer { epoch: 1, ..first });
    assert_eq!(harness.init_and_wait("a", Some(first)), Ok(second));
    assert_eq!(harness.init_and_wait("a", Some(second)), Ok(Producer { epoch: 2, ..first }));
    assert_eq!(harness.init_and_wait("a", Some(first)), Err(FENCED));
}

#[test]
fn exhausted_epochs_yield_a_new_producer_id() {
    let mut harness = Harness::new();
    let mut producer = harness.init_and_wait("a", None).unwrap();
    for _ in 0..i16::MAX - 1 {
        producer = harness.init_and_wait("a", Some(producer)).unwrap();
    }
    assert_eq!(producer.epoch, i16::MAX - 1, "the last epoch is reserved for fencing");
    let next = harness.init_and_wait("a", Some(producer)).unwrap();
    assert!(next.id != producer.id && next.epoch == 0);
    assert_eq!(harness.init_and_wait("a", Some(producer)), Ok(next), "the producer missed the response");
    harness.reload();
    assert_eq!(harness.init_and_wait("a", Some(producer)), Ok(next), "the retry also works on another coordinator");
}

#[test]
fn a_producer_that_is_fenced_in_its_last_epoch_does_not_get_its_successors_id() {
    for has_open_transaction in [false, true] {
        let mut harness = Harness::new();
        let zombie = Producer { epoch: i16::MAX - 1, ..harness.init_and_wait("a", None).unwrap() };
        harness.machine.entries.get_mut("a").unwrap().transaction.producer_epoch = zombie.epoch;
        if has_open_transaction {
            let added = harness.add("a", zombie, 0);
            assert_eq!(code(&mut harness, added), ErrorCode::NONE);
        }
        let successor = harness.init_and_wait("a", None).unwrap();
        assert!(successor.id != zombie.id && successor.epoch == 0);
        assert_eq!(harness.init_and_wait("a", Some(zombie)), Err(FENCED));
        harness.reload();
        assert_eq!(harness.init_and_wait("a", Some(zombie)), Err(FENCED));
    }
}

#[test]
fn a_transaction_that_is_open_for_too_long_is_aborted_and_its_producer_fenced() {
    let mut harness = Harness::new();
    let producer = harness.init_and_wait("a", None).unwrap();
    drop(harness.add("a", producer, 0));
    harness.commit_all();
    harness.advance(6_000);
    drop(harness.add("a", producer, 1));
    harness.commit_all();
    harness.reload();
    assert_eq!(harness.machine.next_tick_ms(), 10_000, "the timeout continues on another coordinator");
    harness.advance(3_999);
    assert!(harness.write_all_markers().is_empty());
    harness.advance(1);
    let request = harness.write_all_markers().remove(0);
    assert!(!request.marker.committed && request.partitions.len() == 2);
    assert_eq!((request.producer.epoch, harness.state("a")), (1, State::CompleteAbort));
    let late = harness.end("a", producer, true);
    assert_eq!(code(&mut harness, late), FENCED);
    assert_eq!(
        harness.init_and_wait("a", Some(producer)).map(|next| next.epoch),
        Ok(1),
        "the producer can recover (KIP-588)"
    );
}

#[test]
fn next_coordinator_resends_markers() {
    let mut harness = Harness::new();
    let producer = harness.init_and_wait("a", None).unwrap();
    drop(harness.add("a", producer, 0));
    harness.commit_all();
    drop(harness.end("a", producer, true));
    harness.commit_one();
    assert!(harness.marker_requests.try_recv().is_ok());
    harness.reload();
    let request = harness.write_all_markers().remove(0);
    assert_eq!(request.marker, Marker { committed: true, coordinator_epoch: 1 }, "the transaction keeps its number");
    assert_eq!(harness.state("a"), State::CompleteCommit);
    // A report about the previous coordinator's marker request does not end the open transaction.
    drop(harness.add("a", producer, 0));
    harness.commit_all();
    harness.step(Request::MarkersWritten { id: "a".into(), marker_request_id: 1, positions: MarkerPositions::new() });
    harness.commit_all();
    assert_eq!(harness.state("a"), State::Ongoing);
}

#[test]
fn queued_requests_time_out_with_a_retriable_error() {
    let mut harness = Harness::new();
    let producer = harness.init_and_wait("a", None).unwrap();
    drop(harness.add("a", producer, 0));
    harness.commit_all();
    drop(harness.end("a", producer, true));
    harness.commit_all();
    let mut waiting: Vec<_> =
        (0..=QUEUED_REQUESTS_MAX as i32).map(|partition| harness.add("a", producer, partition)).collect();
    assert_eq!(waiting.pop().unwrap().try_recv(), Ok(ErrorCode::CONCURRENT_TRANSACTIONS), "the queue is full");
    harness.advance(1_000);
    for mut response in waiting {
        assert_eq!(response.try_recv(), Ok(ErrorCode::CONCURRENT_TRANSACTIONS));
    }
}

#[test]
fn unused_transactional_ids_expire() {
    let mut harness = Harness::new();
    let (idle, open) = (harness.init_and_wait("idle", None).unwrap(), harness.init_and_wait("open", None).unwrap());
    drop(harness.add("open", open, 0));
    harness.commit_all();
    // Expiry depends on the wall clock alone.
    harness.monotonic_ms = 3_600_000;
    let now = harness.now();
    harness.machine.tick(now, &mut harness.pending);
    harness.write_all_markers();
    assert!(harness.machine.get("idle").is_none() && harness.machine.get("open").is_some());
    let late = harness.add("idle", idle, 0);
    assert_eq!(code(&mut harness, late), ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    harness.reload();
    assert!(harness.machine.get("idle").is_none());
}

#[test]
fn records_are_in_kafkas_schema() {
    let hex = |text: &str| -> Bytes {
        let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
        digits.chunks(2).map(|pair| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap()).collect()
    };
    assert_eq!(super::record::encode_key("ab").unwrap(), hex("0000 0002 6162"));
    let partitions = [("t", 1), ("t", 2), ("u", 0)].map(|(topic, partition)| (Str::from_static(topic), partition));
    let transaction = Transaction {
        producer_epoch: 3,
        previous_producer_id: 4,
        timeout_ms: 60_000,
        state: State::Ongoing,
        partitions: partitions.into(),
        updated_ms: 9,
        started_ms: 8,
        ..Transaction::new(7)
    };
    let flexible = "0001 0000000000000007 0003 0000ea60 01 03 02 74 03 00000001 00000002 00 02 75 02 00000000 00 \
        0000000000000009 0000000000000008 01 00 08 0000000000000004";
    assert_eq!(transaction.encode().unwrap(), hex(flexible));
    assert_eq!(Transaction::decode(&hex(flexible)).unwrap(), transaction);
    let first = "0000 0000000000000007 0003 0000ea60 01 00000002 0001 74 00000002 00000001 00000002 \
        0001 75 00000001 00000000 0000000000000009 0000000000000008";
    let without = Transaction { previous_producer_id: -1, ..transaction };
    assert_eq!(Transaction::decode(&hex(first)).unwrap(), without);
    let empty = Transaction { state: State::Empty, partitions: BTreeSet::new(), ..without };
    assert_eq!(Transaction::decode(&empty.encode().unwrap()).unwrap(), empty);
    assert!(Transaction::decode(&hex("0002")).is_err() && Transaction::decode(&hex(&first[..60])).is_err());
    let huge_count = "0001 0000000000000007 0003 0000ea60 01 ffffffff0f";
    assert!(Transaction::decode(&hex(huge_count)).is_err());
}

#[derive(Debug, Clone)]
enum Step {
    /// A new producer takes over the id.
    Init,
    /// The newest producer, or a fenced one, begins or continues a transaction.
    Add {
        newest: bool,
    },
    End {
        newest: bool,
        committed: bool,
    },
    Commit {
        writes: usize,
    },
    /// Partitions write the markers of the oldest pending marker request.
    WriteMarkers,
    Advance {
        ms: u64,
    },
    Reload,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => Just(Step::Init),
        6 => prop::bool::weighted(0.8).prop_map(|newest| Step::Add { newest }),
        5 => (prop::bool::weighted(0.8), any::<bool>()).prop_map(|(newest, committed)| Step::End { newest, committed }),
        12 => (0..4usize).prop_map(|writes| Step::Commit { writes }),
        6 => Just(Step::WriteMarkers),
        2 => (0..6_000u64).prop_map(|ms| Step::Advance { ms }),
        2 => Just(Step::Reload),
    ]
}

/// The responses that clients have received.
#[derive(Default)]
struct Responses {
    producers: Vec<Producer>,
    inits: Vec<Init>,
    ends: Vec<(Producer, Code)>,
}

impl Responses {
    fn poll(&mut self) {
        let received = |init: &mut Init| init.try_recv().ok().and_then(Result::ok);
        let received: Vec<Producer> = self.inits.iter_mut().filter_map(received).collect();
        for producer in received {
            let newest = self.producers.last().map_or((-1, -1), |newest| (newest.id, newest.epoch));
            assert!((producer.id, producer.epoch) > newest, "{producer:?} after {newest:?}");
            self.producers.push(producer);
        }
        self.ends.retain_mut(|(producer, response)| match response.try_recv() {
            Ok(ErrorCode::NONE) => {
                assert_eq!(
                    Some(&*producer),
                    self.producers.last(),
                    "a producer that was fenced has ended a transaction"
                );
                false
            }
            Err(oneshot::error::TryRecvError::Empty) => true,
            _ => false,
        });
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

    /// Despite any crashes: epochs increase, only the newest producer ends a transaction,
    /// partitions get the marker of every acknowledged end and no other, and no transaction stays
    /// open.
    #[test]
    fn markers_match_the_decided_outcome(steps in prop::collection::vec(step(), 1..120)) {
        let (mut harness, mut responses) = (Harness::new(), Responses::default());
        let mut decided: Option<(Producer, bool)> = None;
        for step in steps {
            let chosen = |newest: bool| match newest {
                true => responses.producers.last().copied(),
                false => responses.producers.iter().rev().nth(1).copied(),
            };
            match step {
                Step::Init => { let init = harness.init("a", None); responses.inits.push(init); }
                Step::Add { newest } => if let Some(producer) = chosen(newest) { drop(harness.add("a", producer, 0)); },
                Step::End { newest, committed } => if let Some(producer) = chosen(newest) {
                    let response = harness.end("a", producer, committed);
                    responses.ends.push((producer, response));
                },
                Step::Commit { writes } => for _ in 0..writes {
                    harness.commit_one();
                    responses.poll();
                },
                Step::WriteMarkers => if let Ok(request) = harness.marker_requests.try_recv() {
                    if let Some((producer, committed)) = decided {
                        prop_assert_eq!((request.producer, request.marker.committed), (producer, committed));
                    }
                    harness.step(Request::MarkersWritten { id: request.id, marker_request_id: request.marker_request_id, positions: MarkerPositions::new() });
                },
                Step::Advance { ms } => harness.advance(ms),
                Step::Reload => harness.reload(),
            }
            responses.poll();
            // Once an outcome is decided, it cannot change.
            decided = harness.machine.get("a").and_then(|current| {
                let committed = current.state.pending_outcome()?;
                Some((Producer { id: current.producer_id, epoch: current.producer_epoch }, committed))
            });
        }
        harness.write_all_markers();
        harness.advance(TIMEOUT_MS as u64 + 1_000);
        harness.write_all_markers();
        prop_assert!(harness.machine.get("a").is_none_or(|current| current.state != State::Ongoing && current.state.pending_outcome().is_none()));
    }
}

#[test]
fn transaction_version_2_bumps_the_epoch_on_each_end_txn() {
    let mut harness = Harness::new();
    let first = harness.init_and_wait("a", None).unwrap();
    drop(harness.add("a", first, 0));
    harness.commit_all();
    let second = harness.end_with_epoch_bump("a", first, true).unwrap();
    assert_eq!((second.id, second.epoch), (first.id, first.epoch + 1));
    assert_eq!(
        harness.write_all_markers()[0].producer,
        second,
        "the marker has the new epoch, which fences the old one everywhere"
    );
    // The response was lost, and the coordinator has changed since.
    harness.reload();
    assert_eq!(harness.end_with_epoch_bump("a", first, true), Ok(second));
    assert_eq!(harness.end_with_epoch_bump("a", first, false), Err(ErrorCode::INVALID_TXN_STATE));
    let late = harness.add("a", first, 0);
    assert_eq!(code(&mut harness, late), FENCED);

    // Nothing was written, but the client cannot know that, so it aborts.
    assert_eq!(harness.end_with_epoch_bump("a", second, true), Err(ErrorCode::INVALID_TXN_STATE));
    let third = harness.end_with_epoch_bump("a", second, false).unwrap();
    assert_eq!((third.epoch, harness.write_all_markers().len()), (second.epoch + 1, 0));
    assert_eq!(harness.end_with_epoch_bump("a", second, false), Ok(third));

    // Another producer takes over and commits without an epoch bump: the old producer must not
    // mistake that commit for its own.
    let other = harness.init_and_wait("a", None).unwrap();
    drop(harness.add("a", other, 0));
    harness.commit_all();
    drop(harness.end("a", other, true));
    harness.write_all_markers();
    assert_eq!(harness.end_with_epoch_bump("a", third, true), Err(FENCED));
}

#[test]
fn markers_report_an_epoch_bump_also_after_a_reload() {
    let mut harness = Harness::new();
    let producer = harness.init_and_wait("a", None).unwrap();
    drop(harness.add("a", producer, 0));
    harness.commit_all();
    harness.end_with_epoch_bump("a", producer, true).unwrap();
    assert_eq!(harness.marker_requests.try_recv().unwrap().check, Some(MarkerCheck::BumpedEpoch));
    harness.reload();
    assert_eq!(harness.marker_requests.try_recv().unwrap().check, Some(MarkerCheck::BumpedEpoch));
}

#[test]
fn epoch_bump_rotates_an_exhausted_producer_id() {
    let mut harness = Harness::new();
    let mut producer = harness.init_and_wait("a", None).unwrap();
    while producer.id != 900 {
        drop(harness.add("a", producer, 0));
        harness.commit_all();
        let next = harness.end_with_epoch_bump("a", producer, true).unwrap();
        let request = harness.write_all_markers().remove(0);
        assert_eq!((request.producer.id, request.producer.epoch), (producer.id, producer.epoch + 1));
        assert_eq!(harness.end_with_epoch_bump("a", producer, true), Ok(next));
        producer = next;
    }
    assert_eq!(producer.epoch, 0);
}

#[test]
fn queued_additions_share_one_write() {
    let mut harness = Harness::new();
    let producer = harness.init_and_wait("a", None).unwrap();
    let responses: Vec<_> = (0..100).map(|partition| harness.add("a", producer, partition)).collect();
    let records_before = harness.log.len();
    harness.commit_all();
    assert!(responses.into_iter().all(|mut response| response.try_recv() == Ok(ErrorCode::NONE)));
    assert_eq!((harness.log.len() - records_before, harness.machine.get("a").unwrap().partitions.len()), (2, 100));
}

#[test]
fn a_producer_continues_after_timeouts_on_any_coordinator_and_past_its_last_epoch() {
    for recovers_with_init in [false, true] {
        let mut harness = Harness::new();
        let mut producer = harness.init_and_wait("a", None).unwrap();
        harness.machine.entries.get_mut("a").unwrap().transaction.producer_epoch = i16::MAX - 2;
        producer.epoch = i16::MAX - 2;
        for (has_new_id, epoch) in [(false, i16::MAX - 1), (true, 0)] {
            drop(harness.add("a", producer, 0));
            harness.commit_all();
            harness.advance(TIMEOUT_MS as u64);
            harness.write_all_markers();
            harness.reload();
            assert!(harness.end_with_epoch_bump("a", producer, true).is_err());
            let next = match recovers_with_init {
                true => harness.init_and_wait("a", Some(producer)).unwrap(),
                false => harness.end_with_epoch_bump("a", producer, false).unwrap(),
            };
            assert_eq!((next.id != producer.id, next.epoch), (has_new_id, epoch));
            producer = next;
        }
    }
}
