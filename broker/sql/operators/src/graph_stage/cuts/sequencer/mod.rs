//! The task that decides the cuts of a pipeline. A cut has the steps that the sources have reported since
//! the previous one, so an idle partition takes no part.
//!
//! A stage is sent a cut once the stages before it have reported their results of it. Only the partitions
//! with rows or progress get it. Any number of cuts can be on their way through the stages.
//!
//! A cut that ends between two boundaries of a source is *partial*: it is applied, but the sink keeps its changes.

mod alignment;
mod boundaries;
mod clock;
mod cut_barriers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use leat_plan::graph::{Layout, NodeKind, StageId};
use leat_protocol::records::RecordIter;
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};
use leat_state::{Entries, Store};

use self::alignment::{Aligned, Alignment};
use self::boundaries::Boundaries;
pub use self::boundaries::{Boundary, BoundaryDemand};
use self::clock::Clock;
use self::cut_barriers::BarrierCut;
pub use self::cut_barriers::CutBarriers;
use super::Area;
use super::message::{
    CLOCK_DUE, Cut, CutBarrier, Report, Step, Task, put_list, put_partition, read_list, read_partition,
};
use crate::graph_stage::StageConfig;
use crate::graph_stage::exchange::emission;
use crate::graph_stage::message::{self, Body};
use crate::graph_stage::receiver::Fed;
use crate::stage::{Emission, StageError};

/// A cut ends at a tick, with this many steps, or with rows of this size for each output partition, so that the sink's
/// changes rarely spill. The cuts of a replay must be the same, so these cannot change.
const STEPS_MAX: u64 = 256;
const PARTITION_BYTES_MAX: u64 = 128 << 10;

const PAGE_LEN: usize = 1024;

/// An exchange stage.
#[derive(Debug)]
struct Stage {
    id: StageId,
    partitions: Range<i32>,
    /// The slots of its exchanges.
    slots: Vec<u32>,
    /// The stages that send to it.
    senders: BTreeSet<StageId>,
    /// The stage that writes the results has nothing to report.
    reports: bool,
    /// It has a temporal filter.
    reads_clock: bool,
    /// It computes the table of a lookup join, so its steps come first in a cut.
    is_lookup_table: bool,
    /// The first cut that it has not been sent.
    next_cut: u64,
}

#[derive(Debug, Default)]
pub(in crate::graph_stage) struct Sequencer {
    stages: Vec<Stage>,
    /// The cut that takes new steps, how many it has, and the size of their rows.
    open_cut: u64,
    open_steps: u64,
    open_bytes: u64,
    steps_max: u64,
    bytes_max: u64,
    /// Keeps the stored reports of a cut in the order of the log.
    report_count: u64,
    /// The last cut that each task of an exchange stage has reported.
    applied: BTreeMap<Task, u64>,
    alignment: Alignment,
    /// The savepoints whose barriers have not been sent to all stages, each with its cut.
    savepoints: VecDeque<(u64, u64)>,
    boundaries: Option<Boundaries>,
    /// Steps have gone into cuts since the last one that ended at a boundary.
    has_unwritten: bool,
    /// The offset of the first report whose step is in no such cut.
    pending_offset: Option<i64>,
    /// The partial cuts that the last stage has not been sent, and its partitions whose last cut was partial.
    partial_cuts: VecDeque<Range<u64>>,
    keeping_partitions: BTreeSet<i32>,
    clock: Clock,
    entry: Option<RecordIter>,
    /// Within an entry: the sources may have reached their boundary, and a tick has arrived.
    has_advanced: bool,
    has_tick: bool,
}

/// The key of an entry that belongs to a cut.
fn key(cut: u64, index: u64) -> [u8; 16] {
    (u128::from(cut) << 64 | u128::from(index)).to_be_bytes()
}

fn split_key(key: &[u8]) -> Result<(u64, u64), CorruptState> {
    let key = u128::from_be_bytes(key.try_into().map_err(|_| CorruptState("a key of the sequencer is invalid"))?);
    Ok(((key >> 64) as u64, key as u64))
}

impl Stage {
    fn receives(&self, broadcast: &[u8]) -> bool {
        message::decode(broadcast).is_ok_and(|(channel, _)| self.slots.contains(&channel.slot))
    }

    /// Removes the clock of its next cut.
    fn take_clock(&self, store: &mut Store) -> Result<Option<i64>, StageError> {
        let (place, key, mut value) = (Area::Clocks.of(self.id as u64), key(self.next_cut, 0), Vec::new());
        if !self.reads_clock || !store.get(place.group(), &key, &mut value)? {
            return Ok(None);
        }
        store.delete(place.group(), &key)?;
        Ok(Some(i64::from_be_bytes(value.try_into().map_err(|_| CorruptState("a clock of the sequencer is invalid"))?)))
    }
}

impl Sequencer {
    pub(in crate::graph_stage) fn new(config: &StageConfig) -> Sequencer {
        let (graph, source_count) = (&config.graph, config.graph.scans().count());
        let (layout, [_, lookup_tables]) = (Layout::new(graph, config.output_partitions), graph.lookup_stages());
        let stage = |id: StageId| {
            let nodes = graph.nodes.iter().enumerate();
            let exchanges = nodes.filter(|(_, node)| node.stage == id && matches!(node.kind, NodeKind::Exchange(_)));
            Stage {
                id,
                partitions: layout.partitions(id),
                slots: exchanges.clone().map(|(node, _)| graph.slot(node)).collect(),
                senders: exchanges.flat_map(|(_, node)| &node.inputs).map(|&input| graph.nodes[input].stage).collect(),
                reports: id != graph.last_stage(),
                reads_clock: graph
                    .nodes
                    .iter()
                    .any(|it| it.stage == id && matches!(it.kind, NodeKind::TemporalFilter(_))),
                is_lookup_table: lookup_tables.contains(&id),
                next_cut: 1,
            }
        };
        let bytes_max = PARTITION_BYTES_MAX * u64::from(config.output_partitions.unsigned_abs());
        // The larger a cut is, the more updates of a group it merges.
        let has_groups = graph.nodes.iter().any(|node| matches!(node.kind, NodeKind::Aggregate(_)));
        Sequencer {
            stages: (source_count..graph.stages.len()).map(stage).collect(),
            open_cut: 1,
            open_steps: 0,
            steps_max: if config.writes_every_update() { 1 } else { STEPS_MAX },
            bytes_max: if has_groups { u64::MAX } else { bytes_max },
            report_count: 0,
            applied: BTreeMap::new(),
            alignment: Alignment::new(source_count, graph.cut_scans()),
            savepoints: VecDeque::new(),
            boundaries: Some(config.boundary_scans().to_vec()).filter(|it| !it.is_empty()).map(Boundaries::new),
            ..Sequencer::default()
        }
    }

    pub(in crate::graph_stage) fn push_entry(&mut self, records: RecordIter) {
        self.entry = Some(records);
    }

    /// Whether a tick would end a cut.
    pub(in crate::graph_stage) fn has_open_cut(&self) -> bool {
        let is_clock_due = self.clock.is_due && self.own_clock().is_some();
        self.open_steps > 0 || is_clock_due || (self.has_unwritten && self.is_whole())
    }

    pub(in crate::graph_stage) fn push_tick(&mut self, wall_ms: i64) {
        (self.has_tick, self.clock.wall_ms) = (true, wall_ms);
    }

    pub(in crate::graph_stage) fn push_boundary(&mut self, boundary: &Boundary) {
        self.has_advanced = self.boundaries.as_mut().is_some_and(|boundaries| boundaries.replace(boundary));
        self.has_unwritten |= self.has_advanced && boundary.clock_ms.is_some();
    }

    pub(in crate::graph_stage) fn boundary_demand(&self) -> Option<BoundaryDemand> {
        let needs_clock = self.source_clock().is_some_and(|ms| self.clock.is_due || ms < self.clock.min_ms());
        self.boundaries.as_ref()?.demand(self.clock.min_ms(), needs_clock)
    }

    pub(in crate::graph_stage) fn pending_offset(&self) -> Option<i64> {
        let after_barrier = self.alignment.cut_barriers.first_cut().map(|cut| cut.offset);
        [self.pending_offset, self.alignment.held_offset(), after_barrier].into_iter().flatten().min()
    }

    pub(in crate::graph_stage) fn cut_barriers(&self) -> CutBarriers {
        let last_stage = self.stages.iter().find(|stage| !stage.reports);
        let mut status = self.alignment.cut_barriers.status(last_stage.map_or(0, |stage| stage.next_cut));
        status.pending.extend(&self.clock.holds);
        CutBarriers { clock_ms: self.clock.now_ms(), ..status }
    }

    pub(in crate::graph_stage) fn release(&mut self, cut_barrier: u64) {
        self.alignment.release(cut_barrier);
        self.clock.holds.remove(&cut_barrier);
    }

    /// Stops the clock until a barrier is released.
    pub(in crate::graph_stage) fn hold_clock(&mut self, cut_barrier: u64) {
        self.clock.holds.insert(cut_barrier);
    }

    /// Announces the barrier at which the sources' writers end a cut for a savepoint of this pipeline.
    pub(in crate::graph_stage) fn set_savepoint_clock(&mut self, barrier: CutBarrier) {
        self.clock.savepoint = (barrier.id, barrier.clock_ms);
    }

    /// The value of `NOW()` that the sources have at their boundary, if they have temporal filters too.
    fn source_clock(&self) -> Option<i64> {
        self.boundaries.as_ref()?.clock_ms()
    }

    /// The value for a cut that ends now; `None` while it is for other pipelines to decide.
    fn own_clock(&self) -> Option<i64> {
        self.clock.of_ticks().filter(|_| self.source_clock().is_none())
    }

    /// Whether the open cut ends at the boundaries of its sources.
    fn is_whole(&self) -> bool {
        self.boundaries.as_ref().is_none_or(|boundaries| boundaries.is_whole() && self.alignment.is_empty())
            && self.source_clock().is_none_or(|ms| ms >= self.clock.min_ms())
    }

    /// Also gives the ending cut a new value of `NOW()`: that which it has in common with others, or else one that is due.
    fn start_next_cut(&mut self, common_clock_ms: Option<i64>, store: &mut Store) -> Result<(), StageError> {
        if let Some(clock_ms) = common_clock_ms.or(self.own_clock())
            && self.clock.advance(clock_ms)
        {
            for stage in self.stages.iter().filter(|stage| stage.reads_clock) {
                store.put(Area::Clocks.of(stage.id as u64).group(), &key(self.open_cut, 0), &clock_ms.to_be_bytes())?;
            }
        }
        (self.open_cut, self.open_steps, self.open_bytes) = (self.open_cut + 1, 0, 0);
        Ok(())
    }

    fn end_cut(&mut self, store: &mut Store) -> Result<(), StageError> {
        if !self.is_whole() {
            match self.partial_cuts.back_mut().filter(|cuts| cuts.end == self.open_cut) {
                Some(cuts) => cuts.end += 1,
                None => self.partial_cuts.push_back(self.open_cut..self.open_cut + 1),
            }
            self.has_unwritten = true;
        } else if let Some(boundaries) = &self.boundaries {
            (self.has_unwritten, self.pending_offset) = (false, boundaries.first_waiting_offset(store)?);
        }
        let is_whole = self.is_whole();
        self.clock.floor_ms.take_if(|_| is_whole);
        self.start_next_cut(self.source_clock().filter(|_| is_whole), store)
    }

    /// The sources have their barriers at boundaries, so the cut is never partial. `offset` is that of the last one.
    fn end_cut_at_barrier(&mut self, barrier: CutBarrier, offset: i64, store: &mut Store) -> Result<(), StageError> {
        let CutBarrier { id, clock_ms, .. } = barrier;
        // A failover has ended the hold, or another barrier has brought a later value. The request fails.
        let is_late = clock_ms.is_some_and(|ms| ms < self.clock.now_ms());
        if self.stages.iter().any(|stage| stage.reads_clock) && (is_late || self.clock.overtakes_savepoint(barrier)) {
            self.release(id);
            return Ok(());
        }
        self.clock.holds.remove(&id);
        let waiting = self.boundaries.as_ref().map(|it| it.first_waiting_offset(store)).transpose()?.flatten();
        let offset = [waiting, self.alignment.held_offset()].into_iter().flatten().fold(offset, i64::min);
        self.pending_offset = self.pending_offset.map(|_| offset);
        self.alignment.cut_barriers.push_cut(BarrierCut { id, number: self.open_cut, offset });
        self.start_next_cut(clock_ms, store)
    }

    pub(in crate::graph_stage) fn aligning_savepoint(&self) -> Option<u64> {
        self.alignment.savepoint()
    }

    pub(in crate::graph_stage) fn abort_alignment(&mut self, savepoint: u64) {
        self.alignment.abort(savepoint);
    }

    /// Handles one report, or sends one cut to one stage.
    pub(in crate::graph_stage) fn feed(
        &mut self,
        store: &mut Store,
        out: &mut Vec<Emission>,
    ) -> Result<Fed, StageError> {
        if let Some(report) = self.alignment.next_released(store)? {
            self.admit(report, store)?;
        } else if let Some(boundaries) = &mut self.boundaries
            && let Some(report) = boundaries.next_admitted(store)?
        {
            (self.has_advanced, self.has_unwritten) = (true, true);
            self.admit(report, store)?;
        } else if let Some(mut records) = self.entry.take() {
            if let Some(record) = records.next_ref() {
                let record = record.map_err(|_| CorruptState("an exchanged record is invalid"))?;
                self.receive(record.offset, record.value.unwrap_or_default(), store)?;
                self.entry = Some(records);
            }
        } else if self.has_tick || self.has_advanced {
            if self.source_clock().is_some() && (self.open_steps > 0 || self.has_unwritten) {
                self.clock.require_recent_value();
            }
            // Boundaries are as far apart as ticks, so a cut that has reached one need not wait.
            if (self.has_tick || self.is_whole()) && self.has_open_cut() {
                self.end_cut(store)?;
            }
            (self.has_tick, self.has_advanced) = (false, false);
        } else if let Some(&(savepoint, cut)) = self.savepoints.front()
            && self.stages.iter().all(|stage| stage.next_cut > cut)
        {
            // Only now, since a task stops at the savepoint of a migration.
            self.savepoints.pop_front();
            return Ok(Fed::Savepoint(savepoint));
        } else {
            let Some(stage) = self.ready_stage(store)? else { return Ok(Fed::Nothing) };
            self.send_next_cut(stage, store, out)?;
        }
        Ok(Fed::Events)
    }

    fn receive(&mut self, offset: i64, value: &[u8], store: &mut Store) -> Result<(), StageError> {
        if value == CLOCK_DUE {
            self.clock.is_due = true;
            return Ok(());
        }
        let report = Report::decode(value)?;
        let is_source = self.stages.iter().all(|stage| stage.id != report.step.sender.stage);
        let Some(boundaries) = self.boundaries.as_mut().filter(|_| is_source) else {
            return self.admit((offset, report), store);
        };
        self.pending_offset.get_or_insert(offset);
        if report.position.is_some() {
            return boundaries.push(offset, &report, store);
        }
        self.has_unwritten = true;
        self.admit((offset, report), store)
    }

    fn admit(&mut self, (offset, report): (i64, Report), store: &mut Store) -> Result<(), StageError> {
        if report.cut != 0 {
            self.applied.insert(report.step.sender, report.cut);
        }
        let (reports, aligned) = self.alignment.admit((offset, report), store)?;
        reports.iter().try_for_each(|report| self.add(report, store))?;
        match aligned {
            // It is never partial, since a savepoint has no changes that a sink keeps.
            Some(Aligned::Savepoint(savepoint)) => {
                self.savepoints.push_back((savepoint, self.open_cut));
                let (announced, clock_ms) = self.clock.savepoint;
                self.start_next_cut(clock_ms.filter(|_| announced == savepoint), store)?;
            }
            Some(Aligned::CutBarrier(barrier)) => self.end_cut_at_barrier(barrier, offset, store)?,
            None if self.open_steps >= self.steps_max || self.open_bytes > self.bytes_max => self.end_cut(store)?,
            None => {}
        }
        Ok(())
    }

    /// The cut that a step goes into.
    fn cut_of(&self, report: &Report) -> u64 {
        let sender = report.step.sender;
        if self.stages.iter().all(|stage| stage.id != sender.stage) {
            return self.open_cut;
        }
        // A step between two cuts must be in every cut that their task applies later, above all in a savepoint's.
        let own = if report.cut == 0 { self.applied.get(&sender).map_or(1, |cut| cut + 1) } else { report.cut };
        let receivers = self.stages.iter().filter(|stage| stage.senders.contains(&sender.stage));
        receivers.map(|stage| stage.next_cut).fold(own, u64::max).min(self.open_cut)
    }

    /// Stores a report for each stage that has to apply its step.
    fn add(&mut self, report: &Report, store: &mut Store) -> Result<(), StageError> {
        let (value, cut) = (report.encode(), self.cut_of(report));
        for stage in &self.stages {
            if report.targets.iter().any(|it| stage.partitions.contains(it))
                || report.broadcasts.iter().any(|it| stage.receives(it))
            {
                store.put(Area::Steps.of(stage.id as u64).group(), &key(cut, self.report_count), &value)?;
            }
        }
        self.report_count += 1;
        if cut == self.open_cut {
            (self.open_steps, self.open_bytes) = (self.open_steps + 1, self.open_bytes.saturating_add(report.bytes));
        }
        Ok(())
    }

    /// The index of a stage whose next cut has ended, and has been applied by all its senders.
    fn ready_stage(&self, store: &mut Store) -> Result<Option<usize>, StageError> {
        let mut unapplied: Vec<(StageId, u64)> = Vec::new();
        for (index, stage) in self.stages.iter().enumerate() {
            let senders = unapplied.iter().filter(|(sender, _)| stage.senders.contains(sender));
            let barrier = self.alignment.cut_barriers.first_cut().filter(|_| !stage.reports);
            let end = barrier.map_or(self.open_cut, |cut| cut.number + 1);
            if stage.next_cut < senders.map(|(_, cut)| *cut).fold(end, u64::min) {
                return Ok(Some(index));
            }
            unapplied.push((stage.id, self.first_unapplied_cut(stage, store)?));
        }
        Ok(None)
    }

    fn first_unapplied_cut(&self, stage: &Stage, store: &mut Store) -> Result<u64, StageError> {
        let (place, mut first) = (Area::Outstanding.of(stage.id as u64), Entries::default());
        loop {
            store.scan(place.group(), &[], 1, &mut first)?;
            let Some((key, _)) = first.get(0) else { return Ok(stage.next_cut) };
            let (cut, partition) = split_key(key)?;
            let task = Task { stage: stage.id, partition: partition as usize };
            if self.applied.get(&task).is_none_or(|applied| *applied < cut) {
                return Ok(cut);
            }
            store.delete(place.group(), key)?;
        }
    }

    fn send_next_cut(&mut self, stage: usize, store: &mut Store, out: &mut Vec<Emission>) -> Result<(), StageError> {
        let lookup_tables = Vec::from_iter(self.stages.iter().filter(|it| it.is_lookup_table).map(|it| it.id));
        let stage = &mut self.stages[stage];
        let (number, place, mut page) = (stage.next_cut, Area::Steps.of(stage.id as u64), Entries::default());
        let (mut steps, mut broadcasts) = (BTreeMap::<i32, Vec<Step>>::new(), BTreeMap::new());
        // The first page is short, since most of what follows it can belong to later cuts.
        for limit in std::iter::successors(Some(4), |limit| Some(PAGE_LEN.min(2 * limit))) {
            let has_more = store.scan(place.group(), &[], limit, &mut page)?;
            let (len, end) = (page.len(), key(number + 1, 0));
            page.truncate(page.iter().take_while(|(key, _)| *key < &end[..]).count());
            for (_, value) in page.iter() {
                let report = Report::decode(value)?;
                for &target in report.targets.iter().filter(|it| stage.partitions.contains(it)) {
                    steps.entry(target).or_default().push(report.step);
                }
                for record in report.broadcasts.into_iter().filter(|it| stage.receives(it)) {
                    // A sender's last progress replaces its earlier ones, and precedes all barriers.
                    let (channel, body) = message::decode(&record)?;
                    broadcasts.insert((matches!(body, Body::Barrier { .. }), channel), record);
                }
            }
            store.delete_all(place.group(), &page)?;
            if !has_more || page.len() < len {
                break;
            }
        }
        let is_partial = !stage.reports && self.partial_cuts.front().is_some_and(|cuts| cuts.contains(&number));
        if is_partial && self.partial_cuts.front().is_some_and(|cuts| cuts.end == number + 1) {
            self.partial_cuts.pop_front();
        }
        let (broadcasts, clock_ms) = (broadcasts.into_values().collect(), stage.take_clock(store)?);
        let mut cut = Cut { number, steps: Vec::new(), broadcasts, is_partial, clock_ms };
        for (partition, index) in stage.partitions.clone().zip(0..) {
            cut.steps = steps.remove(&partition).unwrap_or_default();
            cut.steps.sort_by_key(|step| !lookup_tables.contains(&step.sender.stage));
            let must_write = !is_partial && self.keeping_partitions.remove(&partition);
            if must_write || !cut.steps.is_empty() || !cut.broadcasts.is_empty() || clock_ms.is_some() {
                out.push(emission(partition, cut.encode()));
                self.keeping_partitions.extend(is_partial.then_some(partition));
                if stage.reports {
                    store.put(Area::Outstanding.of(stage.id as u64).group(), &key(number, index), &[])?;
                }
            }
        }
        stage.next_cut += 1;
        Ok(())
    }

    pub(in crate::graph_stage) fn save(&self, store: &mut Store) -> Result<(), StageError> {
        let (mut state, next_cuts) = (Vec::new(), self.stages.iter().map(|stage| stage.next_cut));
        let numbers = [self.open_cut, self.open_steps, self.open_bytes, self.report_count].into_iter().chain(next_cuts);
        numbers.for_each(|number| put_uint(&mut state, number));
        put_list(&mut state, self.applied.iter(), |out, (task, &cut)| {
            task.put(out);
            put_uint(out, cut);
        });
        put_list(&mut state, self.savepoints.iter(), |out, &(savepoint, cut)| {
            put_uint(out, savepoint);
            put_uint(out, cut);
        });
        self.alignment.save(&mut state);
        self.clock.save(&mut state);
        if let Some(boundaries) = &self.boundaries {
            boundaries.save(&mut state);
            state.push(self.has_unwritten.into());
            put_int(&mut state, self.pending_offset.unwrap_or(-1));
            put_list(&mut state, self.partial_cuts.iter(), |out, cuts| {
                [cuts.start, cuts.end].into_iter().for_each(|cut| put_uint(out, cut));
            });
            put_list(&mut state, self.keeping_partitions.iter(), put_partition);
        }
        Area::Sequencer.save(store, &state)
    }

    pub(in crate::graph_stage) fn restore(&mut self, store: &mut Store) -> Result<(), StageError> {
        Area::Sequencer.restore(store, |reader: &mut Reader<'_>| {
            for number in [&mut self.open_cut, &mut self.open_steps, &mut self.open_bytes, &mut self.report_count] {
                *number = reader.uint()?;
            }
            for stage in &mut self.stages {
                stage.next_cut = reader.uint()?;
            }
            self.applied = read_list(reader, |reader| Ok((Task::read(reader)?, reader.uint()?)))?;
            self.savepoints = read_list(reader, |reader| Ok((reader.uint()?, reader.uint()?)))?;
            self.alignment.restore(reader)?;
            self.clock = Clock::read(reader)?;
            if let Some(boundaries) = &mut self.boundaries {
                boundaries.restore(reader)?;
                self.has_unwritten = reader.byte()? != 0;
                self.pending_offset = Some(reader.int()?).filter(|offset| *offset >= 0);
                self.partial_cuts = read_list(reader, |reader| Ok(reader.uint()?..reader.uint()?))?;
                self.keeping_partitions = read_list(reader, read_partition)?;
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests;
