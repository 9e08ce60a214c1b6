//! Builds the state of a lowered graph's stage from the saved states of the linear stages.
//!
//! Groups and rows are replayed through the stage's operators, at the saved watermark, as if they had
//! just been exchanged. The results of that are dropped, because the output has them.

mod items;
mod sections;

use std::sync::Arc;

use bytes::{Buf, Bytes};
use leat_plan::Stage;
use leat_plan::graph::{Layout, NodeCounts, NodeKind, Phase};
use leat_rows::codec::{CorruptState, Reader, put_tagged_int, tag};
use leat_rows::{Batch, MIN_TIMESTAMP, Meta};
use leat_state::{Backend, Store};

use self::items::{Item, bytes_field, read_key};
pub(super) use self::sections::SourceHeader;
use self::sections::{MergeHeader, Section, Sections};
use super::message::{self, Body};
use super::{GraphStage, Input, RunOutcome, StageConfig};
use crate::operator::{Flush, Progress};
use crate::operators::{GroupConverter, Histories, PartialState};
use crate::stage::{Emission, StageError, Target};
use crate::{RestoreError, partition};

/// The number of keys that one step reads.
const STEP_KEYS: usize = 64;

/// In the aggregation of a table: the stage that has its rows, and that stage's `Normalize`.
const ROWS_STAGE: usize = 1;
const NORMALIZE_VERTEX: usize = 1;

#[derive(Debug)]
pub struct StageUpgrade {
    config: StageConfig,
    stage: GraphStage,
    /// The aggregate, join or `OVER`, in whichever stage it is.
    operator: Option<NodeKind>,
    /// The number of saved partitions of the source and of a join's table.
    sources: [usize; 2],
    sections: Sections,
    merge: MergeHeader,
    /// The rows for the first and the second exchange.
    rows: [Vec<(Vec<u8>, Meta)>; 2],
    is_replaying: bool,
    groups: Option<GroupConverter>,
    partial: PartialState,
    histories: Option<Histories>,
    /// For the groups of a table: a stage that aggregates its rows, and the groups to emit.
    rows_stage: Option<GraphStage>,
    changes: Vec<(Vec<u8>, Meta)>,
}

impl StageUpgrade {
    pub fn new(config: StageConfig, backend: &Arc<Backend>, sources: [usize; 2]) -> Result<Self, RestoreError> {
        let graph = config.graph.clone();
        let is_stateful =
            |kind: &NodeKind| matches!(kind, NodeKind::Aggregate(_) | NodeKind::Join(_) | NodeKind::Over(_));
        let id = graph.nodes.iter().rposition(|node| is_stateful(&node.kind));
        let new_stage = |stage| GraphStage::new(StageConfig { stage, ..config.clone() }, Store::new(backend.clone()));
        let (mut groups, mut histories, mut rows_stage) = (None, None, None);
        match id.map(|id| (&graph.nodes[id].kind, config.setups()(id))) {
            Some((NodeKind::Aggregate(plan), setup)) => {
                groups = Some(GroupConverter::new(plan, setup)?);
                rows_stage = (config.stage > ROWS_STAGE).then(|| new_stage(ROWS_STAGE)).transpose()?;
            }
            Some((NodeKind::Over(plan), setup)) => histories = Some(Histories::new(plan, &setup)?),
            _ => {}
        }
        Ok(StageUpgrade {
            stage: new_stage(config.stage)?,
            operator: id.map(|id| graph.nodes[id].kind.clone()),
            sections: Sections::new(),
            merge: MergeHeader::default(),
            rows: Default::default(),
            is_replaying: false,
            partial: PartialState::default(),
            changes: Vec::new(),
            config,
            sources,
            groups,
            histories,
            rows_stage,
        })
    }

    fn is_over_table(&self) -> bool {
        matches!(&self.operator, Some(NodeKind::Aggregate(plan)) if plan.has_changing_input)
    }

    /// The linear tasks whose states this one needs, in order. Keys keep their partitions, but the
    /// rows of an aggregated table were in the source stage.
    pub fn old_tasks(&self) -> Vec<(Stage, i32)> {
        let StageConfig { graph, stage, partition, .. } = &self.config;
        if let Input::Scan(_) = self.stage.input {
            return vec![(if *stage == 0 { Stage::Source } else { Stage::Table }, *partition)];
        }
        let sources = (0..self.sources[0] as i32).filter(|_| self.is_over_table()).map(|it| (Stage::Source, it));
        sources.chain((*stage == graph.last_stage()).then_some((Stage::Merge, *partition))).collect()
    }

    /// Starts with the state of a task, once [`StageUpgrade::step`] has returned false.
    pub fn add(&mut self, stage: Stage, state: &Bytes) -> Result<(), RestoreError> {
        let mut progress = Progress { watermark: MIN_TIMESTAMP, is_loaded: true };
        if let (Stage::Merge, Some(operator)) = (stage, &self.operator) {
            (self.merge, self.sections) = sections::of_merge(state, operator)?;
            progress = Progress { watermark: self.merge.watermark, is_loaded: self.merge.is_loaded };
        } else {
            let has_idle_period = self.config.graph.sources().next().is_some_and(|it| it.idle_keeps_empty_windows);
            let header;
            (header, self.sections) =
                sections::of_source(state, self.operator.as_ref(), stage == Stage::Table, has_idle_period)?;
            if let Input::Scan(scan) = &mut self.stage.input {
                scan.upgrade(header);
            }
        }
        if self.is_over_table() {
            let is_exchange = self.config.stage >= ROWS_STAGE;
            self.sections.retain(|(section, _)| is_exchange && !matches!(section, Section::Slice(_)));
        }
        if let Input::Exchange(receiver) = &mut self.stage.input {
            receiver.assume_progress(progress, self.sources, &mut self.stage.dataflow);
            receiver.rescale(&self.config);
        }
        self.is_replaying = true;
        Ok(())
    }

    /// Does a bounded amount of work. Returns false once the current state is done.
    pub fn step(&mut self) -> Result<bool, RestoreError> {
        if self.is_replaying {
            self.is_replaying = self.stage.run(&mut Vec::new())? != RunOutcome::Idle;
            self.stage.store.maintain()?;
        } else if let Some(inlet) = self.rows.iter().rposition(|rows| !rows.is_empty()) {
            let rows = std::mem::take(&mut self.rows[inlet]);
            self.replay(inlet, &rows)?;
        } else if let Some((section, mut list)) = self.sections.pop_front() {
            let (mut reader, mut items) = (Reader::new(&list), Vec::new());
            for _ in 0..STEP_KEYS {
                let Some(operator) = self.operator.as_ref().filter(|_| !reader.is_empty()) else { break };
                let key = read_key(section, operator, &mut reader, &mut items)?;
                items.drain(..).try_for_each(|item| self.add_item(key, item))?;
            }
            let read_bytes = list.len() - reader.remaining();
            list.advance(read_bytes);
            if !list.is_empty() {
                self.sections.push_front((section, list));
            }
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn add_item(&mut self, key: &[u8], item: Item) -> Result<(), StageError> {
        let owns = |key: &[u8]| partition::for_key(key, self.config.output_partitions) == self.config.partition;
        let has_table_rows = self.is_over_table() && self.config.stage == ROWS_STAGE;
        let GraphStage { store, dataflow, .. } = &mut self.stage;
        match (item, &self.groups, &mut self.histories) {
            (Item::Group(group), Some(groups), _) => {
                let ((slice, partial), meta) = (groups.partial(&group), Meta::new(1, group.time));
                match self.config.stage {
                    0 => self.partial.add_group(key, slice, &meta, &partial),
                    _ => self.rows[0].push(([key, &bytes_field(&partial)].concat(), meta)),
                }
            }
            (Item::OpenSession(times), Some(groups), _) => self.partial.add_session(key, groups.session(times)),
            (Item::Change(_), ..) if has_table_rows || !owns(key) => {}
            (Item::Change(time), Some(groups), _) => {
                self.changes.push(([key, &bytes_field(&groups.empty_partial())].concat(), Meta::new(1, time)));
            }
            (Item::Emitted(window), Some(groups), _) => {
                dataflow.vertices[1].counts.kept[0] += u64::from(groups.mark_emitted(store, key, window)?);
            }
            (Item::Retained(window), Some(groups), _) => groups.retain(store, key, window)?,
            (Item::Row(..), ..) if has_table_rows && !owns(&bytes_field(key)) => {}
            (Item::Row(row, meta), ..) => self.rows[0].push((row, meta)),
            (Item::Version(time, values), ..) => {
                let Some(NodeKind::Join(join)) = &self.operator else { return Err(UNEXPECTED_ITEM.into()) };
                let arity = self.config.graph.nodes[dataflow.vertices[1].node].columns.len();
                let is_deleted = if values.is_some() { tag::FALSE } else { tag::TRUE };
                let mut row =
                    [key, &values.unwrap_or_else(|| vec![tag::NULL; arity - join.keys[1].len() - 2])].concat();
                put_tagged_int(&mut row, time.max(0));
                row.push(is_deleted);
                self.rows[1].push((row, Meta::new(1, time.max(0))));
            }
            (Item::History(history), _, Some(histories)) => histories.upgrade(store, key, &history)?,
            _ => return Err(UNEXPECTED_ITEM.into()),
        }
        Ok(())
    }

    /// Queues rows as those of an exchange. The exchanges are the first vertices of their stage.
    fn replay(&mut self, inlet: usize, rows: &[(Vec<u8>, Meta)]) -> Result<(), StageError> {
        let mut batch = self.stage.dataflow.batch_for(inlet);
        if let Some(rows_stage) = &mut self.rows_stage {
            let StageConfig { graph, stage, partition, output_partitions, .. } = &self.config;
            let own = Target::Merge(Layout::new(graph, *output_partitions).partitions(*stage).start + partition);
            for record in rows_stage.process(NORMALIZE_VERTEX, rows)?.iter().filter(|record| record.target == own) {
                if let (_, Body::Rows(rows)) = message::decode(record.value.as_deref().unwrap_or_default())? {
                    message::read_rows(rows, &mut batch)?;
                }
            }
        } else {
            push_all(rows, &mut batch)?;
        }
        self.stage.dataflow.send_rows(inlet, batch);
        self.stage.dataflow.start_flush(Flush::All);
        self.is_replaying = true;
        Ok(())
    }

    /// The stage, and the results that the linear stages had not emitted.
    pub fn finish(mut self) -> Result<(GraphStage, Vec<Emission>), RestoreError> {
        let results = self.stage.process(0, &self.changes)?;
        let header = self.stage.header(true)?;
        let source = if let Input::Scan(scan) = &self.stage.input { scan.outcomes.counts } else { Default::default() };
        let (vertices, MergeHeader { counts: merge, rejected, .. }) = (self.stage.dataflow.vertices, self.merge);
        // New operators see the entries that were stored without them.
        let mut stage = GraphStage::new(self.config.clone(), self.stage.store)?;
        stage.restore_with(&header, &mut |index, counts, saved| {
            let kind = &self.config.graph.nodes[vertices[index].node].kind;
            *counts = NodeCounts { kept: counts.kept, ..NodeCounts::default() };
            match kind {
                NodeKind::Aggregate(plan) if plan.phase == Phase::Partial => {
                    (counts.assigned, counts.late) = (source.assigned, [source.late, source.window_late]);
                    saved.clear();
                    self.partial.save(saved);
                }
                NodeKind::Aggregate(_) | NodeKind::Join(_) | NodeKind::Over(_) => {
                    (counts.added_in, counts.assigned) = ([merge.rows, counts.kept[1]], merge.aggregated);
                    counts.freed[0] = merge.closed;
                }
                NodeKind::Sink(_) => {
                    (counts.added_in[0], counts.rejected) = (merge.closed.saturating_sub(merge.filtered), rejected);
                }
                _ => {}
            }
            if let (NodeKind::Over(_), Some(histories)) = (kind, &self.histories) {
                // The ids of the sets follow a time and a sequence number.
                let mut ids = Reader::new(saved);
                (0..2).try_for_each(|_| ids.skip_number())?;
                let len = saved.len() - ids.remaining();
                saved.truncate(len);
                histories.save(saved);
            }
            Ok(())
        })?;
        Ok((stage, results))
    }
}

const UNEXPECTED_ITEM: CorruptState = CorruptState("a linear state does not match the plan");

fn push_all(rows: &[(Vec<u8>, Meta)], batch: &mut Batch) -> Result<(), CorruptState> {
    rows.iter().try_for_each(|(row, meta)| batch.push_encoded(row).and_then(|()| batch.finish_row(*meta)))
}

impl GraphStage {
    /// Runs the operators after a vertex on a few rows, and returns what they emit.
    fn process(&mut self, vertex: usize, rows: &[(Vec<u8>, Meta)]) -> Result<Vec<Emission>, StageError> {
        let (mut batch, mut out) = (self.dataflow.batch_for(vertex), Vec::new());
        push_all(rows, &mut batch)?;
        self.dataflow.send_rows(vertex, batch);
        self.dataflow.start_flush(Flush::All);
        while self.run(&mut out)? != RunOutcome::Idle {}
        Ok(out)
    }
}
