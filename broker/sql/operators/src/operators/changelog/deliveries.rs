//! Distinguishes replays from the equal rows of a `COPY`, which share their LSN too.
//!
//! Equal insertions are grouped into deliveries: the original one and each replay. Any of them can
//! be interrupted, so the row has as many copies as the largest one.

use leat_formats::change_event::{ChangeEvent, put_optional, read_optional};
use leat_rows::codec::{CorruptState, Reader, put_int};

/// The rows of one LSN are assumed to be sent within this time.
const DELIVERY_MS_MAX: u64 = 2_000;

/// Beyond this many deliveries of a row, the smallest is forgotten.
const DELIVERIES_MAX: usize = 8;

/// Consecutive events of a partition that have one LSN.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run {
    /// Negative if they start with an insertion.
    pub(super) number: i64,
    /// The partition had a later change before them.
    pub(super) is_behind: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    New,
    /// A further copy or a replay. It counts.
    Ambiguous,
    /// A replay, judging only by its delay.
    AssumedReplay,
    Replay,
}

impl Verdict {
    pub(super) fn is_replay(self) -> bool {
        matches!(self, Verdict::AssumedReplay | Verdict::Replay)
    }
}

/// The first insertion of a delivery, and the number of all.
#[derive(Debug, Clone, Copy)]
struct Delivery {
    run_id: Option<i64>,
    partition: i64,
    record_ms: i64,
    run: Run,
    copies: i64,
}

impl Delivery {
    fn can_include(&self, other: &Delivery) -> bool {
        self.run_id == other.run_id
            && self.run.is_behind == other.run.is_behind
            && (self.partition != other.partition || self.run.number == other.run.number)
    }

    /// Whether the connector went on to later changes between this delivery and another.
    fn was_completed_before(&self, other: &Delivery) -> bool {
        (self.run_id, self.partition) == (other.run_id, other.partition) && !self.run.is_behind && other.run.is_behind
    }
}

/// The deliveries of one row with one LSN.
#[derive(Debug, Default)]
pub(super) struct Deliveries(Vec<Delivery>);

impl Deliveries {
    pub(super) fn add(&mut self, event: ChangeEvent<'_>, run: Run) -> Verdict {
        let (partition, record_ms) = (event.position.partition, event.position.record_ms);
        let new = Delivery { run_id: event.provenance.run_id, partition, record_ms, run, copies: 1 };
        if self.0.iter().any(|it| it.was_completed_before(&new)) {
            return Verdict::Replay;
        }
        let copies = self.0.iter().map(|it| it.copies).max().unwrap_or(0);
        let is_near = |it: &Delivery| it.record_ms.abs_diff(record_ms) < DELIVERY_MS_MAX;
        let is_assumed = self.0.iter().any(|it| it.can_include(&new) && !is_near(it));
        let replay = if is_assumed { Verdict::AssumedReplay } else { Verdict::Replay };
        if let Some(delivery) = self.0.iter_mut().find(|it| it.can_include(&new) && is_near(it)) {
            delivery.copies += 1;
            return if delivery.copies > copies { Verdict::Ambiguous } else { replay };
        }
        self.0.sort_by_key(|it| std::cmp::Reverse(it.copies));
        self.0.truncate(DELIVERIES_MAX - 1);
        self.0.push(new);
        if copies == 0 { Verdict::New } else { replay }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        for it in &self.0 {
            put_optional(out, it.run_id);
            for number in [it.partition, it.record_ms, it.run.number, i64::from(it.run.is_behind), it.copies] {
                put_int(out, number);
            }
        }
    }

    /// Reads to the end.
    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Deliveries, CorruptState> {
        let mut all = Vec::new();
        while !reader.is_empty() {
            let (run_id, partition, record_ms) = (read_optional(reader)?, reader.int()?, reader.int()?);
            let run = Run { number: reader.int()?, is_behind: reader.int()? != 0 };
            all.push(Delivery { run_id, partition, record_ms, run, copies: reader.int()? });
        }
        Ok(Deliveries(all))
    }
}
