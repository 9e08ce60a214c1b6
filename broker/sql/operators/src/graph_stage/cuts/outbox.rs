//! Divides what a task sends into steps. Rows go to their receivers at once. Progress and barriers go with
//! the step's report, so they cost one record however many receivers there are.

use std::collections::BTreeSet;

use leat_plan::graph::{Layout, StageId};
use leat_rows::codec::{put_int, put_uint};
use leat_state::Store;

use super::Area;
use super::message::{
    CLOCK_DUE, CutBarrier, Position, Report, Step, Task, put_list, put_partition, put_records, read_list,
    read_partition, read_records,
};
use crate::graph_stage::StageConfig;
use crate::graph_stage::exchange::emission;
use crate::stage::{Emission, StageError, Target};

#[derive(Debug)]
pub(in crate::graph_stage) struct Outbox {
    sequencer: i32,
    last_step: Step,
    /// Those of the current step.
    targets: BTreeSet<i32>,
    bytes: u64,
    broadcasts: Vec<Vec<u8>>,
    /// Only in a source with boundaries.
    source: Option<SourcePosition>,
    /// Only within the entry that has it.
    cut_barrier: Option<CutBarrier>,
}

#[derive(Debug, Clone, Copy, Default)]
struct SourcePosition {
    /// The end of the current log entry.
    offset: i64,
    reported: Position,
}

/// Asks the sequencer for a cut with its current clock.
pub(in crate::graph_stage) fn clock_request(sequencer: i32) -> Emission {
    emission(sequencer, CLOCK_DUE.to_vec())
}

impl Outbox {
    /// `None` if the graph has no cuts, or the stage sends to no other.
    pub(in crate::graph_stage) fn new(config: &StageConfig) -> Option<Outbox> {
        let sequencer = Layout::new(&config.graph, config.output_partitions).sequencer()?;
        let sender = Task { stage: config.stage, partition: config.partition.unsigned_abs() as usize };
        (config.stage != config.graph.last_stage() && Some(config.stage) != config.graph.sequencer()).then(|| Outbox {
            sequencer,
            last_step: Step { sender, number: 0 },
            targets: BTreeSet::new(),
            bytes: 0,
            broadcasts: Vec::new(),
            source: config.boundary_scans().contains(&config.stage).then(SourcePosition::default),
            cut_barrier: None,
        })
    }

    pub(in crate::graph_stage) fn stage(&self) -> StageId {
        self.last_step.sender.stage
    }

    /// Notes the end of the next log entry. Returns whether steps report it.
    pub(in crate::graph_stage) fn set_offset(&mut self, offset: i64) -> bool {
        self.source.as_mut().map(|source| source.offset = offset).is_some()
    }

    /// Whether the sequencer waits for a position that no further record may bring, as after a savepoint.
    pub(in crate::graph_stage) fn owes_position(&self) -> bool {
        self.source.is_some_and(|source| !source.reported.is_complete)
    }

    /// Makes the current step end at a barrier.
    pub(in crate::graph_stage) fn set_cut_barrier(&mut self, barrier: CutBarrier) {
        self.cut_barrier = Some(barrier);
    }

    /// Makes the current step go to all its receivers and have a position. That releases whatever waits for a lost step,
    /// report or cut.
    pub(in crate::graph_stage) fn accept_loss(&mut self, receivers: impl Iterator<Item = i32>) {
        self.targets.extend(receivers);
        self.source.iter_mut().for_each(|source| source.reported = Position::default());
    }

    /// Adds the emissions from `first` on to the current step, and takes the broadcasts out of them.
    pub(in crate::graph_stage) fn add(&mut self, out: &mut Vec<Emission>, first: usize) {
        let broadcasts = out.extract_if(first.., |it| it.target == Target::Merge(self.sequencer));
        self.broadcasts.extend(broadcasts.filter_map(|it| it.value));
        let partition = |it: &Emission| if let Target::Merge(partition) = it.target { Some(partition) } else { None };
        for (partition, rows) in out[first..].iter().filter_map(|it| Some((partition(it)?, &it.value))) {
            self.targets.insert(partition);
            self.bytes += rows.as_ref().map_or(0, Vec::len) as u64;
        }
    }

    /// Ends the current step. See [`Report::cut`]: the sequencer waits for those of a cut, even if they are empty.
    /// See also [`Position::is_complete`].
    pub(in crate::graph_stage) fn end_step(&mut self, cut: u64, is_complete: bool, out: &mut Vec<Emission>) {
        let position = self.source.map(|source| Position { offset: source.offset, is_complete });
        let has_moved = self.source.as_mut().zip(position);
        let has_moved = has_moved.is_some_and(|(source, it)| std::mem::replace(&mut source.reported, it) != it);
        let cut_barrier = self.cut_barrier.take();
        if cut == 0 && self.targets.is_empty() && self.broadcasts.is_empty() && !has_moved && cut_barrier.is_none() {
            return;
        }
        self.last_step.number += 1;
        let (step, targets) = (self.last_step, Vec::from_iter(std::mem::take(&mut self.targets)));
        out.extend(targets.iter().map(|&partition| emission(partition, step.encode_end())));
        let (bytes, broadcasts) = (std::mem::take(&mut self.bytes), std::mem::take(&mut self.broadcasts));
        let report = Report { step, cut, targets, bytes, broadcasts, position, cut_barrier };
        out.push(emission(self.sequencer, report.encode()));
    }

    pub(in crate::graph_stage) fn save(&self, store: &mut Store) -> Result<(), StageError> {
        let mut state = Vec::new();
        put_uint(&mut state, self.last_step.number);
        put_list(&mut state, self.targets.iter(), put_partition);
        put_uint(&mut state, self.bytes);
        put_records(&mut state, &self.broadcasts);
        if let Some(source) = self.source {
            put_int(&mut state, source.offset);
            source.reported.put(&mut state);
        }
        Area::Outbox.save(store, &state)
    }

    pub(in crate::graph_stage) fn restore(&mut self, store: &mut Store) -> Result<(), StageError> {
        Area::Outbox.restore(store, |reader| {
            (self.last_step.number, self.targets) = (reader.uint()?, read_list(reader, read_partition)?);
            (self.bytes, self.broadcasts) = (reader.uint()?, read_records(reader)?);
            if let Some(source) = &mut self.source {
                *source = SourcePosition { offset: reader.int()?, reported: Position::read(reader)? };
            }
            Ok(())
        })
    }
}
