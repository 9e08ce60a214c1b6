//! Idempotent producers: each sends its batches in order, a few in flight, and retries them until
//! it gets a response.

use std::collections::VecDeque;

use bytes::BytesMut;
use leat_protocol::ErrorCode;
use leat_protocol::records::{BatchHeader, Builder, Compression};
use leat_replica::ProposalOutcome;

use super::random::{Random, mix};

/// Maximum number of in-flight batches per producer.
const IN_FLIGHT_MAX: usize = 4;
/// Steps after which a batch without a response is retried.
const REQUEST_TIMEOUT_STEPS: u32 = 400;

/// Correlates a response with its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Token {
    pub(super) producer: usize,
    pub(super) sequence: i32,
    /// The send attempt that the response belongs to.
    attempt: u32,
}

#[derive(Debug)]
struct InFlight {
    sequence: i32,
    record_count: i32,
    attempt: u32,
    /// The step of the last send; `None` if the batch is due to be sent.
    sent_step: Option<u32>,
}

#[derive(Debug)]
pub(super) struct Producer {
    index: usize,
    pub(super) id: i64,
    next_sequence: i32,
    batches_left: u32,
    in_flight: VecDeque<InFlight>,
    /// The index of the node that the producer believes to be the leader.
    pub(super) leader: usize,
    /// Epoch of the newest leader that has responded: clients never return to an older leader.
    pub(super) leader_epoch: i32,
    pub(super) retries: u64,
    /// Number of distinct record keys; 0 for records without keys.
    key_count: usize,
    /// Maximum lag of record timestamps, in milliseconds (a step is 10 ms); 0 gives all records of
    /// a batch the same timestamp.
    out_of_orderness_ms: u64,
    /// Exclusive upper bound for guesses of the leader. The world reduces a guess modulo its number
    /// of nodes.
    leader_guess_bound: usize,
}

impl Producer {
    pub(super) fn new(index: usize, batch_count: u32, key_count: usize, leader_guess_bound: usize) -> Self {
        Self {
            out_of_orderness_ms: 0,
            key_count,
            leader_guess_bound,
            index,
            id: 1000 + index as i64,
            next_sequence: 0,
            batches_left: batch_count,
            in_flight: VecDeque::new(),
            leader: 0,
            leader_epoch: 0,
            retries: 0,
        }
    }

    /// Makes record timestamps out of order.
    pub(super) fn with_out_of_orderness(self, out_of_orderness_ms: u64) -> Self {
        Self { out_of_orderness_ms, ..self }
    }

    pub(super) fn add_batches(&mut self, count: u32) {
        self.batches_left += count;
    }

    pub(super) fn is_done(&self) -> bool {
        self.batches_left == 0 && self.in_flight.is_empty()
    }

    /// Limits the producer to a few more batches, and makes it retry unacknowledged batches
    /// immediately.
    pub(super) fn wind_down(&mut self) {
        self.batches_left = self.batches_left.min(3);
        self.in_flight.iter_mut().for_each(|batch| batch.sent_step = None);
    }

    /// Returns the batches to send now, in order.
    pub(super) fn send(&mut self, now: u32, random: &mut Random) -> Vec<(Token, BytesMut, BatchHeader)> {
        if self.in_flight.len() < IN_FLIGHT_MAX && self.batches_left > 0 {
            let record_count = 1 + random.below(3) as i32;
            self.in_flight.push_back(InFlight {
                sequence: self.next_sequence,
                record_count,
                attempt: 0,
                sent_step: None,
            });
            self.next_sequence += record_count;
            self.batches_left -= 1;
        }
        let is_due = |batch: &InFlight| {
            batch.sent_step.is_none_or(|sent_step| now.saturating_sub(sent_step) > REQUEST_TIMEOUT_STEPS)
        };
        let Some(first_due) = self.in_flight.iter().position(is_due) else { return Vec::new() };
        if self.in_flight[first_due].sent_step.is_some() {
            self.leader = random.below(self.leader_guess_bound);
        }
        // Also resend all later batches, to preserve the order whatever happened to the first one.
        let (index, id, key_count, out_of_orderness_ms) =
            (self.index, self.id, self.key_count, self.out_of_orderness_ms);
        let timestamp = |sequence: i32| match out_of_orderness_ms {
            0 => i64::from(now),
            _ => i64::from(now) * 10 - (mix(sequence as u64) % out_of_orderness_ms) as i64,
        };
        let mut sends = Vec::new();
        for batch in self.in_flight.iter_mut().skip(first_due) {
            self.retries += u64::from(batch.attempt > 0);
            batch.attempt += 1;
            batch.sent_step = Some(now);
            let token = Token { producer: index, sequence: batch.sequence, attempt: batch.attempt };
            let (bytes, header) = encode(id, batch, timestamp, key_count);
            sends.push((token, bytes, header));
        }
        sends
    }

    /// Handles a response. Returns the base offset if it acknowledges an in-flight batch.
    pub(super) fn handle_response(
        &mut self,
        token: Token,
        response: &ProposalOutcome,
        random: &mut Random,
    ) -> Result<Option<i64>, String> {
        let Some(at) = self.in_flight.iter().position(|batch| batch.sequence == token.sequence) else {
            return Ok(None);
        };
        match response {
            ProposalOutcome::Appended { base_offset, .. } | ProposalOutcome::Duplicate { base_offset, .. } => {
                self.in_flight.remove(at);
                Ok(Some(*base_offset))
            }
            ProposalOutcome::NotLeader | ProposalOutcome::Rejected(ErrorCode::NOT_ENOUGH_REPLICAS, _)
                if self.in_flight[at].attempt == token.attempt =>
            {
                self.leader = random.below(self.leader_guess_bound);
                self.in_flight.iter_mut().for_each(|batch| batch.sent_step = None);
                Ok(None)
            }
            // The batch overtook earlier ones that are being retried: resend those first.
            ProposalOutcome::Rejected(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, _) if at > 0 => {
                self.in_flight.iter_mut().for_each(|batch| batch.sent_step = None);
                Ok(None)
            }
            // Half of the voters are down during a joint configuration.
            ProposalOutcome::Rejected(ErrorCode::NOT_ENOUGH_REPLICAS, _) | ProposalOutcome::NotLeader => Ok(None),
            ProposalOutcome::Rejected(code, reason) => {
                Err(format!("producer {} sequence {}: {code:?}, {reason}", self.id, token.sequence))
            }
        }
    }

    /// Handles the loss of the connection: guesses another leader and resends all in-flight
    /// batches.
    pub(super) fn on_disconnect(&mut self, random: &mut Random) {
        self.leader = random.below(self.leader_guess_bound);
        self.in_flight.iter_mut().for_each(|batch| batch.sent_step = None);
    }
}

fn encode(
    producer_id: i64,
    batch: &InFlight,
    timestamp: impl Fn(i32) -> i64,
    key_count: usize,
) -> (BytesMut, BatchHeader) {
    let mut builder = Builder::new(Compression::None, None);
    for record_index in 0..batch.record_count {
        let sequence = batch.sequence + record_index;
        let (key, value) =
            (format!("k{}", mix(sequence as u64) as usize % key_count.max(1)), format!("{producer_id}:{sequence}"));
        // Some records are tombstones.
        let value = (key_count == 0 || sequence % 7 != 0).then_some(value.as_bytes());
        builder.push(timestamp(sequence), (key_count > 0).then_some(key.as_bytes()), value, &[]);
    }
    builder.set_producer(producer_id, 0, batch.sequence);
    let bytes = builder.finish().expect("a batch");
    let header = BatchHeader::parse(&bytes).expect("a header");
    (BytesMut::from(&bytes[..]), header)
}
