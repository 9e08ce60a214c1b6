//! The ordered queue of a stage's emissions to one partition, until that partition acknowledges
//! them.
//!
//! Emissions have sequence numbers, counted from 0 over the pipeline's lifetime, like the records
//! of an idempotent producer. The partition accepts the next sequence number and ignores lower
//! ones. So a leader can safely resend what an earlier leader sent.

use std::collections::VecDeque;

use bytes::BytesMut;
use leat_operators::stage::{Barrier, Emission, record_bytes};
use leat_protocol::records::{BatchError, BatchHeader, Builder, Compression};

use super::emission_run::{EmissionRef, EmissionRun};

/// Maximum size of a batch, unless a single record is larger.
const BATCH_TARGET_BYTES: usize = 896 << 10;

/// The capacity that an empty queue keeps. A broker can have thousands.
const IDLE_RUNS_MAX: usize = 16;

/// Sequence numbers wrap to 0 after this one, like producer sequences.
const SEQUENCE_MAX: u32 = i32::MAX as u32;

/// The outcome of sending a batch.
#[derive(Debug, PartialEq, Eq)]
pub enum DeliveryOutcome {
    /// The batch is committed.
    Committed,
    /// The partition already has all records before this sequence number and expects it next, but
    /// the batch starts at another one.
    ExpectedSequence(u32),
    /// The batch may or may not be committed.
    Unknown(String),
}

/// The emissions that one partition has not acknowledged yet.
#[derive(Debug)]
pub struct Outbox {
    /// The sequence number of the first record in the queue.
    first_sequence: u32,
    /// The partition has everything before this sequence number. It can be ahead of the queue if
    /// another leader sent more.
    acked_end_sequence: u32,
    runs: VecDeque<EmissionRun>,
    /// The number and size of the pending records, including lent ones.
    count: usize,
    bytes: usize,
    batch_bytes_max: usize,
}

impl Outbox {
    /// Creates an empty outbox whose next record gets `next_sequence`.
    pub fn new(next_sequence: u32) -> Outbox {
        Outbox {
            first_sequence: next_sequence,
            acked_end_sequence: next_sequence,
            runs: VecDeque::new(),
            count: 0,
            bytes: 0,
            batch_bytes_max: BATCH_TARGET_BYTES,
        }
    }

    /// Keeps batches of several records within the topic's `max.message.bytes`.
    pub fn limit_batches(&mut self, bytes_max: usize) {
        self.batch_bytes_max = bytes_max.min(BATCH_TARGET_BYTES);
    }

    /// Adds a record, unless the partition has it already.
    pub fn push(&mut self, emission: Emission) {
        EmissionRun::pack(&mut vec![emission]).into_iter().for_each(|run| self.push_run(run));
    }

    /// Adds records, except for those that the partition has already.
    pub fn push_run(&mut self, run: EmissionRun) {
        self.count += run.count();
        self.bytes += run.bytes();
        self.runs.push_back(run);
        self.remove_acked();
    }

    /// Returns how many records it has removed.
    fn remove_acked(&mut self) -> usize {
        let acked_count = self.count.min(distance(self.first_sequence, self.acked_end_sequence));
        let mut remaining = acked_count;
        while remaining > 0
            && let Some(run) = self.runs.front_mut()
        {
            let count = remaining.min(run.count());
            self.bytes -= run.remove_first(count);
            remaining -= count;
            if run.count() == 0 {
                self.runs.pop_front();
            }
        }
        self.count -= acked_count;
        self.first_sequence = sequence_after(self.first_sequence, acked_count);
        if self.is_empty() {
            self.runs.shrink_to(IDLE_RUNS_MAX);
        }
        acked_count
    }

    /// The partition has all records before this sequence number.
    pub fn acked_end_sequence(&self) -> u32 {
        self.acked_end_sequence
    }

    /// The size of the pending records.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether all records were acknowledged.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The sequence number that the next pushed record gets.
    pub fn end_sequence(&self) -> u32 {
        sequence_after(self.first_sequence, self.count)
    }

    /// Whether all records before a sequence number were acknowledged.
    pub fn is_acked_before(&self, sequence: u32) -> bool {
        self.first_sequence.wrapping_sub(sequence) & SEQUENCE_MAX <= SEQUENCE_MAX / 2
    }

    /// Lends the pending records to another thread, only to build a batch. More may be pushed meanwhile.
    pub fn lend(&mut self) -> Outbox {
        Outbox { runs: std::mem::take(&mut self.runs), ..*self }
    }

    /// Takes back the outbox that [`Outbox::lend`] returned.
    pub fn reclaim(&mut self, mut lent: Outbox) {
        lent.runs.append(&mut self.runs);
        self.runs = lent.runs;
    }

    /// The next batch to send; `None` if nothing is pending.
    pub fn batch(&self, producer_id: i64) -> Result<Option<(BytesMut, BatchHeader)>, BatchError> {
        let bytes_max = self.batch_bytes_max;
        let mut builder = Builder::with_capacity(Compression::None, None, self.bytes.min(bytes_max));
        for EmissionRef { timestamp, key, value, headers } in self.runs.iter().flat_map(|run| run.iter()) {
            if !builder.is_empty() && builder.estimated_size() + record_bytes(key, value, headers) > bytes_max {
                break;
            }
            builder.push(timestamp, key, value, headers);
            if Barrier::parse(value).is_some() {
                // The reader of a barrier saves its state before the next entry, so the barrier
                // must be the last record of its entry.
                break;
            }
        }
        if builder.is_empty() {
            return Ok(None);
        }
        builder.set_producer(producer_id, 0, self.first_sequence.cast_signed());
        let batch = builder.finish()?;
        let header = BatchHeader::parse(&batch)?;
        Ok(Some((BytesMut::from(batch), header)))
    }

    /// Handles the outcome of sending the next batch of `count` records. Returns false if the batch
    /// has to be sent again later.
    pub fn on_delivery(&mut self, count: i32, outcome: &DeliveryOutcome) -> bool {
        let delivered_count = match outcome {
            DeliveryOutcome::Committed => count as usize,
            // Another leader already sent these records, batched differently.
            DeliveryOutcome::ExpectedSequence(expected_sequence) => distance(self.first_sequence, *expected_sequence),
            DeliveryOutcome::Unknown(_) => 0,
        };
        self.acked_end_sequence = sequence_after(self.first_sequence, delivered_count);
        self.remove_acked() > 0
    }
}

/// The sequence number `count` after `sequence`, with wraparound.
pub fn sequence_after(sequence: u32, count: usize) -> u32 {
    ((u64::from(sequence) + count as u64) & u64::from(SEQUENCE_MAX)) as u32
}

/// How far `from` is behind `to`; 0 if it is not behind.
pub fn distance(from: u32, to: u32) -> usize {
    let ahead = to.wrapping_sub(from) & SEQUENCE_MAX;
    if ahead <= SEQUENCE_MAX / 2 { ahead as usize } else { 0 }
}

/// The previous sequence number, with wraparound.
pub(super) fn sequence_before(sequence: u32) -> u32 {
    sequence.wrapping_sub(1) & SEQUENCE_MAX
}

#[cfg(test)]
mod tests {
    use leat_operators::stage::emission_bytes;
    use leat_protocol::records::records;

    use leat_operators::stage::{Target, header};

    use super::*;

    fn emission() -> Emission {
        Emission { target: Target::Output(0), timestamp: 0, key: None, value: Some(vec![1]), headers: vec![] }
    }

    #[test]
    fn records_pushed_during_a_loan_follow_the_lent_ones() {
        let (mut whole, mut lender) = (Outbox::new(5), Outbox::new(5));
        for _ in 0..2 {
            (0..3).for_each(|_| whole.push(emission()));
            assert!(whole.on_delivery(2, &DeliveryOutcome::Committed));

            lender.push(emission());
            let lent = lender.lend();
            (0..2).for_each(|_| lender.push(emission()));
            assert!(!lender.is_empty());
            lender.reclaim(lent);
            assert!(lender.on_delivery(2, &DeliveryOutcome::Committed));
            assert_eq!(format!("{lender:?}"), format!("{whole:?}"));
        }
        assert_eq!((lender.end_sequence(), lender.bytes()), (11, 2 * emission_bytes(&emission())));
    }

    #[test]
    fn batches_hold_the_emissions_of_their_target_in_order_however_they_are_packed() {
        let part = |index: usize, kind: usize| [0, 1, 90, 2048, 70_000].get(kind).map(|&len| vec![index as u8; len]);
        let emission = |index: usize| Emission {
            target: Target::Output(i32::from(index % 5 < 2)),
            timestamp: index as i64,
            key: part(index, index % 7),
            value: part(index + 1, index % 6),
            headers: (0..index / 2 % 3).map(|at| header("name", at + index / 11)).collect(),
        };
        let (emissions, target): (Vec<_>, _) = ((0..210).map(emission).collect(), Target::Output(1));
        let expected: Vec<_> = emissions.iter().filter(|it| it.target == target).cloned().collect();
        for (run_len, known_count) in [(1, 0), (13, 7), (210, 30)] {
            let (mut outbox, mut delivered) = (Outbox::new(0), expected[..known_count].to_vec());
            outbox.limit_batches(100_000);
            outbox.on_delivery(0, &DeliveryOutcome::ExpectedSequence(known_count as u32));
            let runs = emissions.chunks(run_len).flat_map(|chunk| EmissionRun::pack(&mut chunk.to_vec()));
            runs.filter(|run| run.target() == target).for_each(|run| outbox.push_run(run));
            while let Some((batch, header)) = outbox.batch(7).unwrap() {
                assert_eq!(header.base_sequence as usize, delivered.len());
                assert_eq!(outbox.bytes(), expected[delivered.len()..].iter().map(emission_bytes).sum::<usize>());
                delivered.extend(records(&batch.freeze(), 1 << 20).unwrap().map(Result::unwrap).map(|it| {
                    let (key, value) = (it.key.map(Vec::from), it.value.map(Vec::from));
                    Emission { target, timestamp: it.timestamp, key, value, headers: it.headers }
                }));
                assert!(outbox.on_delivery(header.records_count, &DeliveryOutcome::Committed));
            }
            assert!(delivered == expected && outbox.is_empty());
        }
    }

    #[test]
    fn records_delivered_by_another_leader_are_skipped_even_if_emitted_later() {
        let mut outbox = Outbox::new(SEQUENCE_MAX - 1);
        (0..3).for_each(|_| outbox.push(emission()));
        let (_, header) = outbox.batch(7).unwrap().unwrap();
        assert_eq!((header.base_sequence, header.records_count), (i32::MAX - 1, 3));
        // The partition has five records: these three and two more.
        assert!(outbox.on_delivery(3, &DeliveryOutcome::ExpectedSequence(3)));
        assert_eq!((outbox.is_empty(), outbox.acked_end_sequence()), (true, 3));
        (0..2).for_each(|_| outbox.push(emission()));
        assert!(outbox.is_empty());
        outbox.push(emission());
        let (_, header) = outbox.batch(7).unwrap().unwrap();
        assert_eq!((header.base_sequence, header.records_count), (3, 1));
        // A partition that reports a lower sequence number does not have the batch.
        assert!(!outbox.on_delivery(1, &DeliveryOutcome::ExpectedSequence(2)));
        assert_eq!((outbox.is_empty(), outbox.acked_end_sequence()), (false, 3));
    }
}
