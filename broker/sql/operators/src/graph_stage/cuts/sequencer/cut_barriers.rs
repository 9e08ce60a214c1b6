//! Tracks the barriers at which several pipelines end a cut, so that their common reader sees the same prefix of their
//! sources through each of them.

use std::collections::{BTreeMap, VecDeque};

use leat_plan::graph::StageId;
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};

use crate::graph_stage::cuts::message::{CutBarrier, Task, put_list, read_list};
use crate::graph_stage::message::index;

/// How many ended barriers are remembered. An older one that arrives is aligned until the leader releases it.
const ENDED_MAX: usize = 32;

/// How far a sequencer has come with the recent barriers, by their ids.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CutBarriers {
    /// Those that hold something back until they are released.
    pub pending: Vec<u64>,
    /// The last stage has been sent the cut of this one, and no later cut.
    pub reached: Option<u64>,
    /// Those that were released, or have given way to another barrier.
    pub ended: VecDeque<u64>,
    /// A barrier with an earlier value of `NOW()` would fail.
    pub clock_ms: i64,
}

/// A cut that ends at a barrier.
#[derive(Debug, Clone, Copy)]
pub(super) struct BarrierCut {
    pub(super) id: u64,
    pub(super) number: u64,
    /// No step of a later cut has an earlier report.
    pub(super) offset: i64,
}

#[derive(Debug, Default)]
pub(super) struct BarrierTracker {
    /// The source stages that get barriers.
    scans: Vec<StageId>,
    /// The barrier that is being aligned, and the tasks that have reported it, with the partitions of their stages.
    id: u64,
    arrived: BTreeMap<Task, usize>,
    /// Those that are not released.
    cuts: VecDeque<BarrierCut>,
    ended: VecDeque<u64>,
}

/// Whether all partitions of some stages have sent a barrier, which names the number of partitions.
pub(super) fn has_all_senders(mut stages: impl Iterator<Item = StageId>, arrived: &BTreeMap<Task, usize>) -> bool {
    stages.all(|stage| {
        let counts = arrived.range(Task { stage, partition: 0 }..Task { stage: stage + 1, partition: 0 });
        counts.clone().map(|(_, &count)| count).max().is_some_and(|expected| counts.count() >= expected)
    })
}

impl BarrierTracker {
    pub(super) fn new(scans: Vec<StageId>) -> BarrierTracker {
        BarrierTracker { scans, ..BarrierTracker::default() }
    }

    pub(super) fn aligning(&self) -> Option<u64> {
        (!self.arrived.is_empty()).then_some(self.id)
    }

    pub(super) fn has_arrived(&self, sender: Task) -> bool {
        self.arrived.contains_key(&sender)
    }

    pub(super) fn has_ended(&self, id: u64) -> bool {
        self.ended.contains(&id)
    }

    /// Notes a sender's barrier, which may not be aligned. Returns whether it was the last one missing.
    pub(super) fn arrive(&mut self, sender: Task, barrier: CutBarrier, may_align: bool) -> bool {
        if !may_align || self.has_ended(barrier.id) || self.aligning().is_some_and(|id| id != barrier.id) {
            self.end(barrier.id);
            return false;
        }
        self.id = barrier.id;
        self.arrived.insert(sender, barrier.partitions as usize);
        let is_complete = has_all_senders(self.scans.iter().copied(), &self.arrived);
        if is_complete {
            self.arrived.clear();
        }
        is_complete
    }

    pub(super) fn push_cut(&mut self, cut: BarrierCut) {
        self.cuts.push_back(cut);
    }

    /// The last stage gets no cut after this one.
    pub(super) fn first_cut(&self) -> Option<BarrierCut> {
        self.cuts.front().copied()
    }

    /// Stops waiting for a barrier, or at its cut.
    pub(super) fn end(&mut self, id: u64) {
        if self.id == id {
            self.arrived.clear();
        }
        self.cuts.retain(|cut| cut.id != id);
        if !self.has_ended(id) {
            self.ended.truncate(ENDED_MAX - 1);
            self.ended.push_front(id);
        }
    }

    /// `next_cut` is the first that the last stage has not been sent.
    pub(super) fn status(&self, next_cut: u64) -> CutBarriers {
        CutBarriers {
            pending: self.cuts.iter().map(|cut| cut.id).chain(self.aligning()).collect(),
            reached: self.first_cut().filter(|cut| cut.number + 1 == next_cut).map(|cut| cut.id),
            ended: self.ended.clone(),
            ..CutBarriers::default()
        }
    }

    pub(super) fn save(&self, out: &mut Vec<u8>) {
        put_uint(out, self.id);
        put_list(out, self.arrived.iter(), |out, (task, &partitions)| {
            task.put(out);
            put_uint(out, partitions as u64);
        });
        put_list(out, self.cuts.iter(), |out, cut| {
            [cut.id, cut.number].into_iter().for_each(|number| put_uint(out, number));
            put_int(out, cut.offset);
        });
        put_list(out, self.ended.iter().copied(), put_uint);
    }

    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.id = reader.uint()?;
        self.arrived = read_list(reader, |reader| Ok((Task::read(reader)?, index(reader)?)))?;
        self.cuts = read_list(reader, |it| Ok(BarrierCut { id: it.uint()?, number: it.uint()?, offset: it.int()? }))?;
        self.ended = read_list(reader, |reader| reader.uint())?;
        Ok(())
    }
}
