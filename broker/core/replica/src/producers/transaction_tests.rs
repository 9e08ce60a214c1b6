//! Random transaction histories against a model that keeps the whole log and looks everything up in
//! it; then the rejections.

use leat_protocol::ErrorCode;
use leat_protocol::records::{BatchHeader, Marker, NO_SEQUENCE};
use proptest::prelude::*;

use super::tests::header;
use super::{AbortedTxn, ProducerState, Verdict};

/// Attribute bits of a batch header.
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;

fn transactional_header(producer_id: i64, epoch: i16, sequence: i32, base_offset: i64) -> BatchHeader {
    BatchHeader { attributes: TRANSACTIONAL, base_offset, ..header(producer_id, epoch, sequence, 2) }
}

fn end(producer_id: i64, epoch: i16, base_offset: i64) -> BatchHeader {
    BatchHeader { attributes: TRANSACTIONAL | CONTROL, base_offset, ..header(producer_id, epoch, NO_SEQUENCE, 1) }
}

/// A transaction: its producer, its first offset, and its marker's offset and outcome.
type ModelTransaction = (i64, i64, Option<(i64, bool)>);

#[derive(Debug, Clone, Copy)]
struct Entry {
    header: BatchHeader,
    marker: Option<Marker>,
}

#[derive(Debug, Clone)]
enum Step {
    Write { producer_id: i64 },
    End { producer_id: i64, committed: bool },
    Commit { entries: usize },
    Truncate { entries: usize },
    Trim { back: i64 },
    Reopen,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..4i64).prop_map(|producer_id| Step::Write { producer_id }),
        4 => (0..4i64, any::<bool>()).prop_map(|(producer_id, committed)| Step::End { producer_id, committed }),
        4 => (0..6usize).prop_map(|entries| Step::Commit { entries }),
        1 => (1..5usize).prop_map(|entries| Step::Truncate { entries }),
        1 => (0..40i64).prop_map(|back| Step::Trim { back }),
        1 => Just(Step::Reopen),
    ]
}

#[derive(Default)]
struct Run {
    log: Vec<Entry>,
    committed: usize,
    start: i64,
    producers: ProducerState,
}

impl Run {
    fn end_offset(&self) -> i64 {
        self.log.last().map_or(0, |last| last.header.next_offset())
    }

    fn append(&mut self, header: BatchHeader, marker: Option<Marker>) {
        let verdict = match marker {
            Some(marker) => self.producers.check_marker(&header, marker),
            None => self.producers.check(&header),
        };
        if verdict == Verdict::Append {
            self.log.push(Entry { header, marker });
            self.record(self.log.len() - 1);
        }
    }

    fn record(&mut self, at: usize) {
        let Entry { header, marker } = self.log[at];
        match marker {
            Some(marker) => self.producers.append_marker(at as u64 + 1, &header, marker),
            None => self.producers.append(at as u64 + 1, &header),
        }
    }

    fn step(&mut self, step: &Step) {
        let offset = self.end_offset();
        match *step {
            Step::Write { producer_id } => {
                let sent = self.log.iter().filter(|e| e.header.producer_id == producer_id && e.marker.is_none());
                self.append(transactional_header(producer_id, 0, sent.count() as i32 * 2, offset), None);
            }
            Step::End { producer_id, committed } => {
                self.append(end(producer_id, 0, offset), Some(Marker { committed, coordinator_epoch: 1 }));
            }
            Step::Commit { entries } => {
                self.committed = (self.committed + entries).min(self.log.len());
                self.producers.commit(self.committed as u64);
            }
            Step::Truncate { entries } => {
                self.log.truncate(self.log.len().saturating_sub(entries).max(self.committed));
                self.producers.truncate(self.log.len() as u64 + 1);
            }
            Step::Trim { back } => {
                let committed_end_offset =
                    self.log[..self.committed].last().map_or(0, |last| last.header.next_offset());
                self.start = self.start.max(committed_end_offset - back);
                self.producers.trim(self.start);
            }
            Step::Reopen => {
                self.producers = ProducerState::decode(&self.producers.encode()).unwrap();
                (self.committed..self.log.len()).for_each(|at| self.record(at));
            }
        }
    }

    /// The transactions in the first `entries` entries.
    fn transactions(&self, entries: usize) -> Vec<ModelTransaction> {
        let mut transactions: Vec<ModelTransaction> = Vec::new();
        for Entry { header, marker } in &self.log[..entries] {
            let open = transactions.iter_mut().find(|(id, _, end)| *id == header.producer_id && end.is_none());
            match (open, marker) {
                (Some(open), Some(marker)) => open.2 = Some((header.base_offset, marker.committed)),
                (None, None) => transactions.push((header.producer_id, header.base_offset, None)),
                _ => {}
            }
        }
        transactions
    }

    fn check(&self) {
        // A transaction is open from its first record on, even if that is not committed yet, until
        // its marker is committed.
        let committed = self.transactions(self.committed);
        let open = committed.iter().filter(|(.., end)| end.is_none()).map(|(_, first, _)| *first);
        let pending = self.log[self.committed..].iter().filter(|e| e.marker.is_none()).map(|e| e.header.base_offset);
        assert_eq!(self.producers.first_unstable_offset(), open.chain(pending).min());

        let aborted: Vec<(i64, i64, i64)> = committed
            .iter()
            .filter_map(|&(id, first, end)| {
                end.filter(|(last, ok)| !ok && *last >= self.start).map(|e| (id, first, e.0))
            })
            .collect();
        let list = self.producers.aborted();
        for from in (0..=self.end_offset()).step_by(3) {
            for until in [from + 1, from + 7, i64::MAX] {
                let mut expected: Vec<_> =
                    aborted.iter().filter(|(_, first, last)| *last >= from && *first < until).copied().collect();
                let to_tuple = |a: &AbortedTxn| (a.producer_id, a.first_offset, a.last_offset);
                let mut actual: Vec<_> = list.between(from, until).iter().map(to_tuple).collect();
                expected.sort_unstable();
                actual.sort_unstable();
                assert_eq!(actual, expected, "{from}..{until}");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

    #[test]
    fn any_history_reports_open_and_aborted_transactions(steps in prop::collection::vec(step(), 1..100)) {
        let mut run = Run::default();
        for step in &steps {
            run.step(step);
            run.check();
        }
        let mut fresh = Run { log: run.log.clone(), ..Run::default() };
        (0..run.committed).for_each(|at| fresh.record(at));
        fresh.producers.commit(run.committed as u64);
        fresh.producers.trim(run.start);
        prop_assert_eq!(run.producers.encode(), fresh.producers.encode());
    }
}

fn error_code(verdict: Verdict) -> Option<ErrorCode> {
    match verdict {
        Verdict::Reject(rejection) => Some(rejection.error_code()),
        _ => None,
    }
}

#[test]
fn a_marker_fences_old_epochs_and_old_coordinators_and_is_written_once() {
    let mut producers = ProducerState::default();
    let marker = |committed, coordinator_epoch| Marker { committed, coordinator_epoch };
    producers.append(1, &transactional_header(7, 0, 0, 0));
    assert_eq!(error_code(producers.check(&header(7, 0, 2, 1))), Some(ErrorCode::INVALID_TXN_STATE));
    // The coordinator aborts in the producer's place, under a new epoch.
    assert_eq!(producers.check_marker(&end(7, 1, 2), marker(false, 3)), Verdict::Append);
    producers.append_marker(2, &end(7, 1, 2), marker(false, 3));
    let again = producers.check_marker(&end(7, 1, 3), marker(false, 3));
    assert!(matches!(again, Verdict::Duplicate { pending: Some(2), .. }), "{again:?}");
    producers.commit(2);
    let again = producers.check_marker(&end(7, 1, 3), marker(false, 3));
    assert!(matches!(again, Verdict::Duplicate { pending: None, .. }), "{again:?}");

    assert_eq!(error_code(producers.check(&transactional_header(7, 0, 2, 3))), Some(ErrorCode::INVALID_PRODUCER_EPOCH));
    assert_eq!(
        error_code(producers.check(&transactional_header(7, 1, 2, 3))),
        Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER)
    );
    assert_eq!(producers.check(&transactional_header(7, 1, 0, 3)), Verdict::Append);
    let fenced = producers.check_marker(&end(7, 1, 3), marker(true, 2));
    assert_eq!(error_code(fenced), Some(ErrorCode::TRANSACTION_COORDINATOR_FENCED));
    assert_eq!(
        error_code(producers.check_marker(&end(7, 0, 3), marker(true, 4))),
        Some(ErrorCode::INVALID_PRODUCER_EPOCH)
    );
    // The epoch of a newer coordinator is recorded, even if no transaction is open.
    assert_eq!(producers.check_marker(&end(7, 1, 3), marker(true, 4)), Verdict::Append);
}

#[test]
fn a_producer_does_not_expire_while_its_transaction_is_open() {
    let mut producers = ProducerState::default();
    producers.append(1, &transactional_header(1, 0, 0, 0));
    producers.append(2, &header(2, 0, 0, 1));
    producers.commit(2);
    for (at, minute) in (3..).zip(1..=20i64) {
        producers.append(at, &BatchHeader { max_timestamp: minute * 60_000, ..header(3, 0, at as i32 - 3, 1) });
        producers.commit(at);
        producers.expire(600_000);
    }
    assert_eq!(
        producers.active().iter().map(|p| (p.producer_id, p.txn_first_offset)).collect::<Vec<_>>(),
        [(1, Some(0)), (3, None)]
    );
    assert_eq!(producers.first_unstable_offset(), Some(0));
}

#[test]
fn a_duplicate_of_an_aborted_batch_is_rejected_after_compaction() {
    let mut producers = ProducerState::default();
    let abort = Marker { committed: false, coordinator_epoch: 0 };
    // Producer 1 aborts once, and producer 2 eight times.
    let batches = [(1, 0)].into_iter().chain((0..8).map(|n| (2, n * 2)));
    for (n, (producer_id, sequence)) in (0_u32..).zip(batches) {
        let (index, offset) = (u64::from(n) * 2 + 1, i64::from(n) * 3);
        producers.append(index, &transactional_header(producer_id, 0, sequence, offset));
        producers.append_marker(index + 1, &end(producer_id, 0, offset + 2), abort);
    }
    producers.commit(18);
    producers.prune_aborted(i64::MAX);
    let producers = ProducerState::decode(&producers.encode()).unwrap();
    let first_offsets: Vec<i64> = producers.aborted().between(0, 27).iter().map(|it| it.first_offset).collect();
    assert_eq!(first_offsets, [0, 12, 15, 18, 21, 24]);
    assert!(matches!(producers.check(&transactional_header(1, 0, 0, 27)), Verdict::Reject(_)));
}

proptest! {
    #[test]
    fn long_lists_survive_trims_and_compactions(steps in prop::collection::vec((0..3u8, 0..300i64), 1..20)) {
        let abort = Marker { committed: false, coordinator_epoch: 0 };
        // Transaction n starts at offset 3n. Those in `listed` have records.
        let (mut producers, mut listed) = (ProducerState::default(), 0..0_i64);
        for (kind, count) in steps {
            // The last five have the producer's recent batches.
            let start = (listed.start + count).min(listed.end - 5).max(listed.start);
            match kind {
                0 => {
                    for n in listed.end..listed.end + count {
                        producers.append(n as u64 * 2 + 1, &transactional_header(1, 0, n as i32 * 2, n * 3));
                        producers.append_marker(n as u64 * 2 + 2, &end(1, 0, n * 3 + 2), abort);
                    }
                    producers.commit(u64::MAX);
                }
                1 => producers.trim(start * 3),
                _ => producers.prune_aborted(start * 3),
            }
            listed = if kind == 0 { listed.start..listed.end + count } else { start..listed.end };
            let found = producers.aborted().between(0, i64::MAX).into_iter().map(|it| it.first_offset / 3);
            prop_assert_eq!(found.collect::<Vec<_>>(), listed.clone().collect::<Vec<_>>());
        }
    }
}
