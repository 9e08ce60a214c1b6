//! A partition's queue against a model of a broker and of a connection that breaks.
//!
//! The broker has Kafka's rules for sequences. Whatever breaks, its log must hold each record at
//! most once and in order; with enough time, exactly once.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use leat_protocol::records::{self, Compression, next_sequence};
use tokio::time::Instant;

use super::super::Delivery;
use super::super::batch::Batch;
use super::super::identity::{ProducerIdAndEpoch, ProducerIdState};
use super::{BatchConfig, NextBatch, Queue};
use crate::ProducerRecord;

fn batch_config(idempotent: bool, guarantee_order: bool) -> BatchConfig {
    BatchConfig {
        batch_size: 200,
        linger: Duration::ZERO,
        delivery_timeout: Duration::from_secs(100),
        compression: Compression::None,
        compression_level: None,
        idempotent,
        guarantee_order,
        transactional: false,
    }
}

/// A small deterministic random number generator.
struct Random(u64);

impl Random {
    fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 20) % bound
    }
}

#[derive(Default)]
struct Broker {
    log: Vec<i64>,
    producer: Option<ProducerIdAndEpoch>,
    next: i32,
    /// Base sequences of the last five batches.
    recent: VecDeque<i32>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Response {
    Written,
    OutOfOrder,
    Rejected,
    /// The connection broke, or the broker no longer leads: it may have the batch.
    Lost,
}

impl Broker {
    fn produce(&mut self, bytes: &Bytes, reject: bool) -> Response {
        let header = records::check(bytes).unwrap();
        let producer = ProducerIdAndEpoch { id: header.producer_id, epoch: header.producer_epoch };
        if producer.id >= 0 {
            let newer = self.producer.is_none_or(|current| current.epoch < producer.epoch);
            if self.producer == Some(producer) && self.recent.contains(&header.base_sequence) {
                return Response::Written;
            }
            // A broker that does not know a producer accepts any sequence.
            let expected = match self.producer {
                None => header.base_sequence,
                Some(_) if newer => 0,
                Some(_) => self.next,
            };
            if self.producer.is_some_and(|current| current.epoch > producer.epoch) || header.base_sequence != expected {
                return Response::OutOfOrder;
            }
            if reject {
                return Response::Rejected;
            }
            if newer {
                self.recent.clear();
            }
            self.producer = Some(producer);
            self.next = next_sequence(header.base_sequence, header.records_count);
            self.recent.push_back(header.base_sequence);
            if self.recent.len() > 5 {
                self.recent.pop_front();
            }
        } else if reject {
            return Response::Rejected;
        }
        let value =
            |record: records::Record| std::str::from_utf8(&record.value.unwrap()).unwrap().parse::<i64>().unwrap();
        self.log.extend(records::records(bytes, usize::MAX).unwrap().map(|record| value(record.unwrap())));
        Response::Written
    }
}

struct Simulation {
    queue: Queue,
    batch_config: BatchConfig,
    identity: ProducerIdState,
    broker: Broker,
    /// Requests that the broker has not seen yet, and responses that the producer has not read yet.
    requests: VecDeque<Batch>,
    responses: VecDeque<(Batch, Response)>,
    /// Batches that were on a broken connection. Each failure reaches the queue separately.
    lost: VecDeque<Batch>,
    connection: u64,
    max_in_flight: usize,
    rejected: i64,
}

impl Simulation {
    fn new(batch_config: BatchConfig, max_in_flight: usize) -> Self {
        let mut identity = ProducerIdState::default();
        identity.set(ProducerIdAndEpoch { id: 7, epoch: 0 });
        Self {
            queue: Queue::new("t".into(), 0, Default::default()),
            batch_config,
            identity,
            broker: Broker::default(),
            requests: VecDeque::new(),
            responses: VecDeque::new(),
            lost: VecDeque::new(),
            connection: 0,
            max_in_flight,
            rejected: 0,
        }
    }

    fn append(&mut self, value: i64) -> Delivery {
        let record = ProducerRecord::to("t").value(value.to_string());
        let added = self.queue.append_to_open_batch(&record, 100, 0);
        let added =
            added.unwrap_or_else(|| self.queue.start_batch(&record, 100, 0, &self.batch_config, &mut Vec::new()));
        Delivery::new(added, 0)
    }

    fn send(&mut self) -> bool {
        if self.requests.len() + self.responses.len() >= self.max_in_flight {
            return false;
        }
        match self.queue.take_next_batch(Instant::now(), false, self.connection, &mut self.identity, &self.batch_config)
        {
            NextBatch::Batch(mut batch) => {
                batch.encode().unwrap();
                self.requests.push_back(batch);
                true
            }
            _ => false,
        }
    }

    fn reach_broker(&mut self, reject: bool) {
        if let Some(mut batch) = self.requests.pop_front() {
            let response = self.broker.produce(&batch.encode().unwrap(), reject);
            self.responses.push_back((batch, response));
        }
    }

    /// The broker briefly lost leadership, so its response does not show whether it has the batch.
    fn reach_broker_between_terms(&mut self, appended: bool) {
        if let Some(mut batch) = self.requests.pop_front() {
            if appended {
                self.broker.produce(&batch.encode().unwrap(), false);
            }
            self.responses.push_back((batch, Response::Lost));
        }
    }

    fn receive_response(&mut self) {
        if let Some(batch) = self.lost.pop_front() {
            self.handle_response(batch, Response::Lost);
        } else if let Some((batch, response)) = self.responses.pop_front() {
            self.handle_response(batch, response);
        }
    }

    /// Breaks the connection: everything in flight is lost, oldest first. A new connection is
    /// available immediately.
    fn disconnect(&mut self) {
        self.lost.extend(self.responses.drain(..).map(|(batch, _)| batch));
        self.lost.extend(self.requests.drain(..));
        self.connection += 1;
    }

    /// Lets the oldest batch expire, whether it waits or is in flight.
    fn expire_oldest(&mut self) {
        let long_ago = Duration::from_secs(200);
        if let Some(flight) = self.queue.in_flight.front_mut() {
            flight.deadline -= long_ago;
        } else if let Some(front) = self.queue.waiting.front_mut() {
            front.created_at -= long_ago;
        }
        let expired = self.queue.expire(Instant::now(), &self.batch_config);
        assert!(expired.iter().all(|batch| batch.completion.is_set()));
    }

    fn handle_response(&mut self, batch: Batch, response: Response) {
        match response {
            Response::Written => self.queue.on_acknowledged(&batch),
            Response::Rejected => {
                self.rejected += i64::from(batch.record_count);
                self.queue.on_rejected(&batch);
            }
            Response::OutOfOrder => {
                self.queue.on_out_of_order(&batch);
                self.queue.retry(batch, Instant::now());
            }
            Response::Lost => _ = self.queue.retry(batch, Instant::now()),
        }
    }

    /// Runs until the queue is drained.
    fn finish(&mut self) {
        for _ in 0..10_000 {
            let sent = self.send();
            self.reach_broker(false);
            self.receive_response();
            if !sent && self.queue.is_idle() {
                return;
            }
        }
        panic!(
            "the queue never empties: {} waiting, {:?} in flight, {:?}",
            self.queue.len(),
            self.queue.in_flight,
            self.queue.sequences
        );
    }
}

#[test]
fn an_idempotent_producer_writes_each_record_once_and_in_order_whatever_breaks() {
    for seed in 1..300 {
        let mut random = Random::new(seed);
        let mut sim = Simulation::new(batch_config(true, false), 5);
        let mut next = 0;
        for _ in 0..400 {
            match random.below(10) {
                0..4 => {
                    drop(sim.append(next));
                    next += 1;
                }
                4..6 => _ = sim.send(),
                6..8 => sim.reach_broker(false),
                8 => sim.receive_response(),
                _ if random.below(4) == 0 => sim.disconnect(),
                _ => {}
            }
        }
        sim.finish();
        assert!(sim.broker.log.iter().copied().eq(0..next), "seed {seed}: {:?}", sim.broker.log);
    }
}

#[test]
fn leadership_changes_keep_each_record_once_and_in_order() {
    for seed in 1..1000 {
        let mut random = Random::new(seed);
        let mut sim = Simulation::new(batch_config(true, false), 5);
        let mut next = 0;
        for _ in 0..400 {
            match random.below(12) {
                0..4 => {
                    drop(sim.append(next));
                    next += 1;
                }
                4..6 => _ = sim.send(),
                6..8 => sim.reach_broker(false),
                8..10 => sim.receive_response(),
                10 => sim.reach_broker_between_terms(random.below(2) == 0),
                _ if random.below(4) == 0 => sim.disconnect(),
                _ => {}
            }
        }
        sim.finish();
        assert!(sim.broker.log.iter().copied().eq(0..next), "seed {seed}: {:?}", sim.broker.log);
    }
}

#[test]
fn a_rejected_batch_is_missing_and_the_rest_keeps_its_order() {
    for seed in 1..300 {
        let mut random = Random::new(seed);
        let mut sim = Simulation::new(batch_config(true, false), 5);
        let mut next = 0;
        for _ in 0..400 {
            match random.below(10) {
                0..4 => {
                    drop(sim.append(next));
                    next += 1;
                }
                4..6 => _ = sim.send(),
                6..8 => sim.reach_broker(random.below(8) == 0),
                8 => sim.receive_response(),
                _ => {}
            }
        }
        sim.finish();
        assert!(sim.broker.log.is_sorted_by(|a, b| a < b), "seed {seed}: {:?}", sim.broker.log);
        assert_eq!(sim.broker.log.len() as i64 + sim.rejected, next, "seed {seed}: only rejected records are missing");
    }
}

#[test]
fn expired_batches_never_duplicate_or_reorder_others() {
    for seed in 1..300 {
        let mut random = Random::new(seed);
        let mut sim = Simulation::new(batch_config(true, false), 5);
        let mut next = 0;
        for _ in 0..400 {
            match random.below(12) {
                0..4 => {
                    drop(sim.append(next));
                    next += 1;
                }
                4..6 => _ = sim.send(),
                6..8 => sim.reach_broker(false),
                8 => sim.receive_response(),
                9 => sim.disconnect(),
                _ => sim.expire_oldest(),
            }
        }
        sim.finish();
        assert!(sim.broker.log.is_sorted_by(|a, b| a < b), "seed {seed}: {:?}", sim.broker.log);
    }
}

#[test]
fn one_request_at_a_time_keeps_the_order_without_sequences() {
    for seed in 1..100 {
        let mut random = Random::new(seed);
        let mut sim = Simulation::new(batch_config(false, true), 5);
        let mut next = 0;
        for _ in 0..400 {
            match random.below(10) {
                0..4 => {
                    drop(sim.append(next));
                    next += 1;
                }
                4..6 => _ = sim.send(),
                6..8 => sim.reach_broker(false),
                8 => sim.receive_response(),
                _ if random.below(4) == 0 => sim.disconnect(),
                _ => {}
            }
        }
        sim.finish();
        // A lost response causes duplicates, but no record first appears after a later one.
        let mut seen = sim.broker.log.clone();
        seen.dedup();
        let mut highest = -1;
        for value in seen {
            assert!(value <= highest + 1, "seed {seed}");
            highest = highest.max(value);
        }
        assert_eq!(highest, next - 1);
    }
}

#[test]
fn a_batch_waits_for_linger_unless_it_is_full_or_urgent() {
    let mut sim = Simulation::new(batch_config(true, false), 5);
    sim.batch_config.linger = Duration::from_secs(10);
    drop(sim.append(1));
    let now = Instant::now();
    assert!(
        matches!(sim.queue.take_next_batch(now, false, 0, &mut sim.identity, &sim.batch_config), NextBatch::NotBefore(at) if at > now)
    );
    let NextBatch::Batch(first) = sim.queue.take_next_batch(now, true, 0, &mut sim.identity, &sim.batch_config) else {
        panic!("urgent")
    };
    sim.queue.on_acknowledged(&first);
    for value in 0..100 {
        drop(sim.append(value));
    }
    assert!(
        matches!(sim.queue.take_next_batch(now, false, 0, &mut sim.identity, &sim.batch_config), NextBatch::Batch(_)),
        "full"
    );
}

#[test]
fn sequences_wrap_where_javas_do() {
    let mut sim = Simulation::new(batch_config(true, false), 5);
    drop(sim.append(0));
    sim.finish();
    sim.queue.sequences.as_mut().unwrap().next = i32::MAX;
    sim.queue.sequences.as_mut().unwrap().next_after_acked = i32::MAX;
    sim.broker.next = i32::MAX;
    sim.broker.recent.clear();
    for value in 1..3 {
        drop(sim.append(value));
        sim.finish();
    }
    assert_eq!((sim.broker.log.clone(), sim.broker.next), (vec![0, 1, 2], 1));
}
