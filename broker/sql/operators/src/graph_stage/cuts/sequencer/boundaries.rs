//! Keeps a cut from splitting what a source's writer has written as a unit: one of its own cuts, or a
//! transaction. The leader gets *boundaries* between such units from the writer, and commits them to the log.
//! The steps up to the latest one go into cuts, and later ones wait in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use leat_plan::graph::StageId;
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};
use leat_state::Store;

use super::alignment::barrier_of;
use crate::graph_stage::cuts::message::{Position, Report, Task, put_list, read_clock, read_list};
use crate::graph_stage::cuts::{Area, Queue};
use crate::graph_stage::message::index;
use crate::stage::StageError;

/// Where some sources end, between two units of their writers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Boundary {
    /// How many boundaries the sequencer had taken. It ignores one with another number.
    pub number: u64,
    /// For source stages, the end offset of each partition.
    pub ends: BTreeMap<StageId, Vec<i64>>,
    /// The value of `NOW()` in the sources' temporal filters, if this pipeline has one too.
    pub clock_ms: Option<i64>,
}

/// The sequencer cannot write further results with the boundary that it has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundaryDemand {
    /// Its number is that of the next one.
    pub current: Arc<Boundary>,
    /// The source stages that are not at it.
    pub scans: BTreeSet<StageId>,
    /// All partitions have read up to it. Replacing it earlier could postpone the results forever.
    pub is_reached: bool,
    /// The pipeline's value of `NOW()`. A boundary with an earlier one is of no use.
    pub clock_ms: i64,
}

/// What has come from one source task.
#[derive(Debug, Clone, Copy, Default)]
struct Source {
    /// Each report follows its offset in the sequencer's log.
    waiting: Queue,
    /// Of its last report, and of the last that does not wait.
    reported: Position,
    admitted: Position,
}

#[derive(Debug)]
pub(super) struct Boundaries {
    scans: Vec<StageId>,
    current: Arc<Boundary>,
    sources: BTreeMap<Task, Source>,
    /// Within a log entry: the tasks whose first waiting report may be admitted, and whether all are.
    candidates: BTreeMap<Task, bool>,
}

impl Boundaries {
    pub(super) fn new(scans: Vec<StageId>) -> Boundaries {
        Boundaries { scans, current: Arc::default(), sources: BTreeMap::new(), candidates: BTreeMap::new() }
    }

    fn end_of(&self, task: Task) -> Option<i64> {
        self.current.ends.get(&task.stage)?.get(task.partition).copied()
    }

    /// Each partition of a stage that the boundary has, with its end.
    fn partitions(&self, stage: StageId) -> impl Iterator<Item = (Source, i64)> {
        let ends = self.current.ends.get(&stage).into_iter().flatten().enumerate();
        ends.map(move |(partition, &end)| {
            (self.sources.get(&Task { stage, partition }).copied().unwrap_or_default(), end)
        })
    }

    fn is_at_boundary(&self, stage: StageId) -> bool {
        let is_at_end = |(source, offset): (Source, i64)| source.admitted == Position { offset, is_complete: true };
        self.current.ends.contains_key(&stage) && self.partitions(stage).all(is_at_end)
    }

    /// Whether the admitted steps end exactly at the boundary.
    pub(super) fn is_whole(&self) -> bool {
        self.scans.iter().all(|&stage| self.is_at_boundary(stage))
    }

    pub(super) fn clock_ms(&self) -> Option<i64> {
        self.current.clock_ms
    }

    /// With `needs_clock`, there is a demand even if all sources are at the boundary.
    pub(super) fn demand(&self, clock_ms: i64, needs_clock: bool) -> Option<BoundaryDemand> {
        let waiting = self.sources.iter().filter(|(_, source)| source.waiting.len() > 0).map(|(task, _)| task.stage);
        let scans: BTreeSet<StageId> =
            self.scans.iter().copied().filter(|&it| needs_clock || !self.is_at_boundary(it)).chain(waiting).collect();
        let has_reached = |(Source { reported, .. }, end): (Source, i64)| {
            reported.offset > end || (reported.offset == end && reported.is_complete)
        };
        let is_reached = self.scans.iter().flat_map(|&stage| self.partitions(stage)).all(has_reached);
        (!scans.is_empty()).then(|| BoundaryDemand { current: self.current.clone(), scans, is_reached, clock_ms })
    }

    /// Returns whether the boundary is taken.
    pub(super) fn replace(&mut self, boundary: &Boundary) -> bool {
        if boundary.number != self.current.number {
            return false;
        }
        let current = Arc::make_mut(&mut self.current);
        (current.number, current.clock_ms) = (current.number + 1, boundary.clock_ms);
        current.ends.extend(boundary.ends.clone());
        self.candidates.extend(self.sources.keys().map(|&task| (task, false)));
        true
    }

    /// Stores a report, which has this offset in the sequencer's log.
    pub(super) fn push(&mut self, offset: i64, report: &Report, store: &mut Store) -> Result<(), StageError> {
        let task = report.step.sender;
        let source = self.sources.entry(task).or_default();
        let previous = std::mem::replace(&mut source.reported, report.position.unwrap_or_default());
        // A barrier is at a boundary itself, and none would reach the steps that a rollback has left.
        let is_barrier = barrier_of(report).is_some() || report.cut_barrier.is_some();
        self.candidates.insert(task, is_barrier || source.reported.offset < previous.offset);
        source.waiting.push(store, Area::Beyond.of(task.id()), &report.encode_with_offset(offset))
    }

    /// Removes the next report that precedes the boundary, and returns it after its offset.
    pub(super) fn next_admitted(&mut self, store: &mut Store) -> Result<Option<(i64, Report)>, StageError> {
        while let Some((&task, &admits_all)) = self.candidates.first_key_value() {
            let (end, place) = (self.end_of(task), Area::Beyond.of(task.id()));
            // Until the first boundary, all cuts are partial, so a snapshot need not wait in the receivers.
            let is_first = !self.current.ends.contains_key(&task.stage);
            let source = self.sources.entry(task).or_default();
            if let Some(entry) = source.waiting.first(store, place)? {
                let (offset, report) = Report::decode_with_offset(&entry)?;
                let position = report.position.unwrap_or_default();
                if admits_all || is_first || end.is_some_and(|end| position.offset <= end) {
                    source.admitted = position;
                    source.waiting.remove_first(store, place)?;
                    return Ok(Some((offset, report)));
                }
            }
            self.candidates.pop_first();
        }
        Ok(None)
    }

    /// The offset in the sequencer's log of the first report that waits.
    pub(super) fn first_waiting_offset(&self, store: &mut Store) -> Result<Option<i64>, StageError> {
        let mut offsets = Vec::new();
        for (task, source) in &self.sources {
            if let Some(entry) = source.waiting.first(store, Area::Beyond.of(task.id()))? {
                offsets.push(Report::decode_with_offset(&entry)?.0);
            }
        }
        Ok(offsets.into_iter().min())
    }

    /// Between two log entries.
    pub(super) fn save(&self, out: &mut Vec<u8>) {
        put_uint(out, self.current.number);
        put_list(out, self.current.ends.iter(), |out, (&stage, ends)| {
            put_uint(out, stage as u64);
            put_list(out, ends.iter().copied(), put_int);
        });
        put_int(out, self.current.clock_ms.unwrap_or(0));
        put_list(out, self.sources.iter(), |out, (task, source)| {
            task.put(out);
            source.waiting.encode(out);
            [source.reported, source.admitted].into_iter().for_each(|position| position.put(out));
        });
    }

    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        let number = reader.uint()?;
        let ends = read_list(reader, |reader| Ok((index(reader)?, read_list(reader, |reader| reader.int())?)))?;
        self.current = Arc::new(Boundary { number, ends, clock_ms: read_clock(reader)? });
        self.sources = read_list(reader, |reader| {
            let (task, waiting) = (Task::read(reader)?, Queue::decode(reader)?);
            Ok((task, Source { waiting, reported: Position::read(reader)?, admitted: Position::read(reader)? }))
        })?;
        Ok(())
    }
}
