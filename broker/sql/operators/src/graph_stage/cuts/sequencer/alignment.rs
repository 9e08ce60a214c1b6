//! Makes a savepoint or a cut barrier the end of a cut. A source reports its barrier as a step, and its later steps are
//! held until all sources have done so. Each receiver then gets a savepoint's barriers at once, and never waits for one.

use std::collections::BTreeMap;

use leat_plan::graph::StageId;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_uint};
use leat_state::Store;

use super::cut_barriers::{BarrierTracker, has_all_senders};
use crate::graph_stage::cuts::message::{CutBarrier, Report, Task, put_list, read_list};
use crate::graph_stage::cuts::{Area, Queue};
use crate::graph_stage::message::{self, Body};
use crate::stage::StageError;

#[derive(Debug, Default)]
pub(super) struct Alignment {
    /// The source stages are the first ones.
    source_count: usize,
    /// The latest savepoint of which a barrier has arrived.
    savepoint: u64,
    /// Its barriers, while others are missing.
    barriers: BTreeMap<Task, Report>,
    pub(super) cut_barriers: BarrierTracker,
    held: Queue,
    /// The first offset of the reports that were held since the last release, and of those that it has released.
    held_offset: Option<i64>,
    released_offset: Option<i64>,
    /// How many of the held reports are to be admitted again, before any new one.
    released: u64,
    /// An alignment has ended. Until the released reports are through, all are held, which keeps their order.
    has_ended: bool,
}

/// What all sources have reached.
#[derive(Debug, Clone, Copy)]
pub(super) enum Aligned {
    Savepoint(u64),
    CutBarrier(CutBarrier),
}

/// The savepoint of a report that is a barrier, and the number of partitions of its stage.
pub(super) fn barrier_of(report: &Report) -> Option<(u64, usize)> {
    match message::decode(report.broadcasts.first()?) {
        Ok((_, Body::Barrier { savepoint, senders })) => Some((savepoint, senders)),
        _ => None,
    }
}

impl Alignment {
    pub(super) fn new(source_count: usize, cut_scans: Vec<StageId>) -> Alignment {
        Alignment { source_count, cut_barriers: BarrierTracker::new(cut_scans), ..Alignment::default() }
    }

    /// The savepoint whose remaining barriers are awaited.
    pub(super) fn savepoint(&self) -> Option<u64> {
        (!self.barriers.is_empty()).then_some(self.savepoint)
    }

    /// Whether it holds no report.
    pub(super) fn is_empty(&self) -> bool {
        self.barriers.is_empty() && self.held.len() == 0
    }

    /// No report that it holds has an earlier offset.
    pub(super) fn held_offset(&self) -> Option<i64> {
        self.held_offset.into_iter().chain(self.released_offset.filter(|_| self.released > 0)).min()
    }

    pub(super) fn release(&mut self, cut_barrier: u64) {
        self.has_ended |= self.cut_barriers.aligning() == Some(cut_barrier);
        self.cut_barriers.end(cut_barrier);
    }

    pub(super) fn abort(&mut self, savepoint: u64) {
        if self.savepoint() == Some(savepoint) {
            self.end();
        }
    }

    fn end(&mut self) -> Vec<Report> {
        self.has_ended = true;
        std::mem::take(&mut self.barriers).into_values().collect()
    }

    /// The next of the reports that an alignment has held, after its offset.
    pub(super) fn next_released(&mut self, store: &mut Store) -> Result<Option<(i64, Report)>, StageError> {
        if self.released == 0 && std::mem::take(&mut self.has_ended) {
            (self.released, self.released_offset) = (self.held.len(), self.held_offset.take());
        }
        let Some(rest) = self.released.checked_sub(1) else { return Ok(None) };
        self.released = rest;
        Ok(self.held.pop(store, Area::Held.of(0))?.map(|entry| Report::decode_with_offset(&entry)).transpose()?)
    }

    /// Returns the reports that go into a cut now, and what they complete.
    pub(super) fn admit(
        &mut self,
        (offset, report): (i64, Report),
        store: &mut Store,
    ) -> Result<(Vec<Report>, Option<Aligned>), StageError> {
        let (sender, barrier) = (report.step.sender, barrier_of(&report));
        if sender.stage >= self.source_count {
            return Ok((vec![report], None));
        }
        let is_aligned = self.barriers.contains_key(&sender) || self.cut_barriers.has_arrived(sender);
        // Barriers that have crossed cannot both be cuts. All sequencers prefer the same one.
        let cut_barrier = report.cut_barrier.filter(|it| !self.cut_barriers.has_ended(it.id));
        if let Some(id) = self.cut_barriers.aligning().filter(|_| !is_aligned && !self.has_ended)
            && (barrier.is_some() || cut_barrier.is_some_and(|other| other.id < id))
        {
            self.release(id);
        }
        if !is_aligned && !self.barriers.is_empty() && barrier.is_some_and(|it| it.0 > self.savepoint) {
            // This sender has skipped the current savepoint, which therefore cannot complete.
            self.end();
        }
        if is_aligned || self.has_ended {
            self.held_offset = Some(self.held_offset.unwrap_or(offset).min(offset));
            self.held.push(store, Area::Held.of(0), &report.encode_with_offset(offset))?;
            return Ok((Vec::new(), None));
        }
        if let Some(barrier) = cut_barrier
            && self.cut_barriers.arrive(sender, barrier, self.barriers.is_empty())
        {
            self.has_ended = true;
            return Ok((vec![report], Some(Aligned::CutBarrier(barrier))));
        }
        let Some((savepoint, _)) = barrier else { return Ok((vec![report], None)) };
        if savepoint > self.savepoint || self.savepoint() == Some(savepoint) {
            self.savepoint = savepoint;
            self.barriers.insert(sender, report);
        }
        Ok(if self.is_complete() { (self.end(), Some(Aligned::Savepoint(self.savepoint))) } else { (Vec::new(), None) })
    }

    fn is_complete(&self) -> bool {
        let senders = self.barriers.iter().filter_map(|(&task, report)| Some((task, barrier_of(report)?.1)));
        has_all_senders(0..self.source_count, &senders.collect())
    }

    /// Between two log entries, when no report is released.
    pub(super) fn save(&self, out: &mut Vec<u8>) {
        put_uint(out, self.savepoint);
        put_list(out, self.barriers.values(), |out, report| put_bytes(out, &report.encode()));
        self.held.encode(out);
        put_int(out, self.held_offset.unwrap_or(-1));
        self.cut_barriers.save(out);
    }

    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.savepoint = reader.uint()?;
        self.barriers = read_list(reader, |reader| Report::decode(reader.bytes()?).map(|it| (it.step.sender, it)))?;
        (self.held, self.held_offset) = (Queue::decode(reader)?, Some(reader.int()?).filter(|it| *it >= 0));
        self.cut_barriers.restore(reader)
    }
}
