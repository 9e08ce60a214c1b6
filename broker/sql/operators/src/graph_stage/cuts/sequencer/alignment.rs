//! Makes a savepoint a cut. A source reports its barrier as a step, and its later steps are held until all
//! sources have done so. Each receiver then gets all barriers at once, and never waits for one.

use std::collections::BTreeMap;

use leat_rows::codec::{CorruptState, Reader, put_bytes, put_uint};
use leat_state::Store;

use crate::graph_stage::cuts::message::{Report, Task, put_list, read_list};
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
    held: Queue,
    /// How many of the held reports are to be admitted again, before any new one.
    released: u64,
    /// An alignment has ended. Until the released reports are through, all are held, which keeps their order.
    has_ended: bool,
}

/// The savepoint of a report that is a barrier, and the number of partitions of its stage.
pub(super) fn barrier_of(report: &Report) -> Option<(u64, usize)> {
    match message::decode(report.broadcasts.first()?) {
        Ok((_, Body::Barrier { savepoint, senders })) => Some((savepoint, senders)),
        _ => None,
    }
}

impl Alignment {
    pub(super) fn new(source_count: usize) -> Alignment {
        Alignment { source_count, ..Alignment::default() }
    }

    /// The savepoint whose remaining barriers are awaited.
    pub(super) fn savepoint(&self) -> Option<u64> {
        (!self.barriers.is_empty()).then_some(self.savepoint)
    }

    /// Whether it holds no report.
    pub(super) fn is_empty(&self) -> bool {
        self.barriers.is_empty() && self.held.len() == 0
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

    /// The next of the reports that an alignment has held.
    pub(super) fn next_released(&mut self, store: &mut Store) -> Result<Option<Vec<u8>>, StageError> {
        if self.released == 0 && std::mem::take(&mut self.has_ended) {
            self.released = self.held.len();
        }
        let Some(rest) = self.released.checked_sub(1) else { return Ok(None) };
        self.released = rest;
        self.held.pop(store, Area::Held.of(0))
    }

    /// Returns the reports that go into a cut now, and the savepoint if they are its barriers.
    pub(super) fn admit(
        &mut self,
        report: Report,
        store: &mut Store,
    ) -> Result<(Vec<Report>, Option<u64>), StageError> {
        let (sender, barrier) = (report.step.sender, barrier_of(&report));
        if sender.stage >= self.source_count {
            return Ok((vec![report], None));
        }
        let is_aligned = self.barriers.contains_key(&sender);
        if !is_aligned && !self.barriers.is_empty() && barrier.is_some_and(|it| it.0 > self.savepoint) {
            // This sender has skipped the current savepoint, which therefore cannot complete.
            self.end();
        }
        if is_aligned || self.has_ended {
            self.held.push(store, Area::Held.of(0), &report.encode())?;
            return Ok((Vec::new(), None));
        }
        let Some((savepoint, _)) = barrier else { return Ok((vec![report], None)) };
        if savepoint > self.savepoint || self.savepoint() == Some(savepoint) {
            self.savepoint = savepoint;
            self.barriers.insert(sender, report);
        }
        Ok(if self.is_complete() { (self.end(), Some(self.savepoint)) } else { (Vec::new(), None) })
    }

    fn is_complete(&self) -> bool {
        (0..self.source_count).all(|stage| {
            let barriers = self.barriers.range(Task { stage, partition: 0 }..Task { stage: stage + 1, partition: 0 });
            let expected = barriers.clone().filter_map(|(_, report)| barrier_of(report)).map(|it| it.1).max();
            expected.is_some_and(|expected| barriers.count() >= expected)
        })
    }

    /// Between two log entries, when no report is released.
    pub(super) fn save(&self, out: &mut Vec<u8>) {
        put_uint(out, self.savepoint);
        put_list(out, self.barriers.values(), |out, report| put_bytes(out, &report.encode()));
        self.held.encode(out);
    }

    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.savepoint = reader.uint()?;
        self.barriers = read_list(reader, |reader| Report::decode(reader.bytes()?).map(|it| (it.step.sender, it)))?;
        self.held = Queue::decode(reader)?;
        Ok(())
    }
}
