//! Runs all stages of a graph in short steps, for a query. Each exchange stage has one
//! partition, and receives its records directly instead of through a topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leat_formats::schema::{Schemas, VisibleSchemas};
use leat_plan::PlanError;
use leat_plan::graph::{Graph, Layout, NodeId, StageId, StageKind};
use leat_state::{Backend, Store};

use super::{DecodedEntry, GraphStage, RunOutcome, ScanDecoder, StageConfig};
use crate::graph_stage::LocalMessage;
use crate::stage::{Emission, StageError, Target, emission_bytes, header};

/// The records for other stages are passed on once they have this size, or their sender is idle.
const EXCHANGE_BYTES_MAX: usize = 256 << 10;

/// What a query feeds to one partition of a scan.
#[derive(Debug, Clone)]
pub enum ScanInput {
    /// The records of a batch from an offset on.
    Batch {
        batch: Bytes,
        first_offset: i64,
        /// This process has verified the checksum of these bytes.
        is_verified: bool,
    },
    /// What a [`ScanDecoder`] has made of a batch.
    Decoded(DecodedEntry),
    Tick {
        elapsed_ms: i64,
        wall_ms: i64,
    },
    Advance(i64),
    /// All records that the partition held when the query started have been fed.
    Loaded,
    /// The partition has ended. Its watermark passes everything.
    End,
}

/// The settings of a [`LocalGraph`]; see [`StageConfig`].
#[derive(Debug, Clone)]
pub struct LocalConfig {
    /// The number of partitions of each scan's topic.
    pub scan_partitions: Vec<i32>,
    pub flush_rows: u64,
    pub wall_ms: i64,
    pub scalar_json: bool,
    pub schemas: Schemas,
}

/// The stages of a query. An *input* is the index of a partition among those of all scans.
#[derive(Debug)]
pub struct LocalGraph {
    graph: Arc<Graph>,
    config: LocalConfig,
    backend: Arc<Backend>,
    /// The exchange stages in the order of the layout, then the inputs.
    stages: Vec<GraphStage>,
    exchange_count: usize,
    /// The stages that have work, some with messages that they have yet to receive. The last one runs.
    /// Stages send only to later ones, so a receiver is always idle.
    stack: Vec<(usize, Option<Vec<LocalMessage>>)>,
    /// The inputs that report the rejected records of their table, before its end causes any result.
    reporting: Vec<usize>,
    /// What the running stage has emitted for other stages, and its size.
    unsent: BTreeMap<i32, Vec<LocalMessage>>,
    unsent_bytes: usize,
    /// The stage of the last step, unless the graph was idle.
    last_stage: Option<usize>,
    delay: Option<Duration>,
}

impl LocalGraph {
    /// A graph without scans starts with all its work to do.
    pub fn new(graph: &Arc<Graph>, config: &LocalConfig, backend: &Arc<Backend>) -> Result<LocalGraph, PlanError> {
        let mut local = LocalGraph {
            graph: graph.clone(),
            config: config.clone(),
            backend: backend.clone(),
            stages: Vec::new(),
            exchange_count: 0,
            stack: Vec::new(),
            reporting: Vec::new(),
            unsent: BTreeMap::new(),
            unsent_bytes: 0,
            last_stage: None,
            delay: None,
        };
        let layout = Layout::new(graph, 1);
        for (stage, partition) in (0..layout.partition_count()).filter_map(|partition| layout.locate(partition)) {
            local.stages.push(local.new_stage(stage, partition)?);
        }
        local.exchange_count = local.stages.len();
        if let (true, Some(stage)) = (config.scan_partitions.is_empty(), local.stages.first_mut()) {
            stage.push_flush();
            local.stack.push((0, None));
        }
        for (stage, &partitions) in config.scan_partitions.iter().enumerate() {
            debug_assert!(matches!(graph.stages.get(stage), Some(StageKind::Source(_))));
            for partition in 0..partitions {
                local.stages.push(local.new_stage(stage, partition)?);
            }
        }
        Ok(local)
    }

    fn stage_config(&self, stage: StageId, partition: i32) -> StageConfig {
        let LocalConfig { flush_rows, wall_ms, scalar_json, .. } = self.config;
        StageConfig {
            graph: self.graph.clone(),
            stage,
            partition,
            source_partitions: self.config.scan_partitions.get(stage).copied().unwrap_or(0),
            output_partitions: 1,
            flush_rows,
            wall_ms,
            scalar_json,
            schemas: self.config.schemas.clone(),
        }
    }

    fn new_stage(&self, stage: StageId, partition: i32) -> Result<GraphStage, PlanError> {
        let mut stage = GraphStage::new(self.stage_config(stage, partition), Store::new(self.backend.clone()))?;
        stage.use_short_runs();
        Ok(stage)
    }

    /// Appends an input for the next partition of a scan. It holds back the watermark, and its rows
    /// for windows that have closed are late. Like [`LocalGraph::push`], it leaves work to do.
    pub fn add_input(&mut self, scan: StageId) -> Result<(), PlanError> {
        let partition = self.config.scan_partitions[scan];
        self.config.scan_partitions[scan] += 1;
        let mut stage = self.new_stage(scan, partition)?;
        let receivers = &mut self.stages[..self.exchange_count];
        receivers.iter_mut().for_each(|receiver| receiver.add_senders(scan, partition.unsigned_abs() as usize + 1));
        if let Some(watermark) = receivers.iter().filter_map(|receiver| Some(receiver.senders(scan)?.1)).max() {
            stage.push_initial_watermark(watermark);
            self.stack.push((self.stages.len(), None));
        }
        self.stages.push(stage);
        Ok(())
    }

    pub fn graph(&self) -> &Graph {
        &self.graph
    }

    /// The node that the last step has worked for.
    pub fn last_node(&self) -> Option<NodeId> {
        self.last_stage.map(|stage| self.stages[stage].last_node())
    }

    /// How long the query has to wait before its next step, because of `PG_SLEEP`.
    pub fn take_delay(&mut self) -> Option<Duration> {
        self.delay.take()
    }

    pub fn stages(&self) -> &[GraphStage] {
        &self.stages
    }

    /// The source stage of an input.
    pub fn input(&self, input: usize) -> &GraphStage {
        &self.stages[self.exchange_count + input]
    }

    /// Extends the schemas that the records of an input see.
    pub fn set_visible_schemas(&mut self, input: usize, visible: VisibleSchemas) {
        self.stages[self.exchange_count + input].set_visible_schemas(visible);
    }

    /// A decoder for an input, if its entries can be decoded ahead.
    pub fn scan_decoder(&self, input: usize) -> Option<ScanDecoder> {
        let (scan, partition) = self.input(input).independent_scan()?;
        Some(ScanDecoder::new(
            self.stage_config(scan, partition),
            self.input(input).visible_schemas(),
            self.backend.clone(),
        ))
    }

    /// For a batch query that has its last row: makes the running scan read no further records. So
    /// the rejected ones that it still reports do not depend on what was decoded ahead.
    pub fn skip_entry(&mut self) {
        if let Some((index, _)) = self.stack.first().filter(|_| self.graph.is_batch) {
            self.stages[*index].skip_entry();
        }
    }

    /// Feeds an input. The graph must be idle.
    pub fn push(&mut self, input: usize, entry: ScanInput) -> Result<(), StageError> {
        self.stack.push((self.exchange_count + input, None));
        let stage = &mut self.stages[self.exchange_count + input];
        match entry {
            ScanInput::Batch { batch, first_offset, is_verified } => {
                stage.push_records(&batch, first_offset, is_verified)?
            }
            ScanInput::Decoded(entry) => stage.push_decoded(entry),
            ScanInput::Tick { elapsed_ms, wall_ms } => stage.push_tick(elapsed_ms, wall_ms),
            ScanInput::Advance(watermark) => stage.push_advance(watermark),
            ScanInput::Loaded => stage.push_start(),
            ScanInput::End => self.push_end(input),
        }
        Ok(())
    }

    fn push_end(&mut self, input: usize) {
        let inputs = &mut self.stages[self.exchange_count..];
        inputs[input].push_end();
        let Some(scan) = inputs[input].table_scan() else { return };
        let partitions = Vec::from_iter((0..inputs.len()).rev().filter(|&it| inputs[it].table_scan() == Some(scan)));
        if partitions.iter().all(|&it| inputs[it].watermark() == i64::MAX) {
            self.reporting = partitions;
        }
    }

    /// Sets the clock of the temporal filters. Like [`LocalGraph::push`], it leaves work to do.
    pub fn push_clock(&mut self, wall_ms: i64) {
        let is_waiting = |stage: &GraphStage| stage.is_idle() && stage.clock_deadline().is_some();
        for (index, stage) in self.stages.iter_mut().enumerate().filter(|(_, stage)| is_waiting(stage)) {
            stage.push_tick(0, wall_ms);
            self.stack.push((index, None));
        }
    }

    /// Makes one call of an operator, and appends its results and side outputs. After an error the
    /// graph cannot continue.
    pub fn step(&mut self, out: &mut Vec<Emission>) -> Result<RunOutcome, StageError> {
        self.last_stage = self.stack.last().map(|(index, _)| *index);
        if let Some(&input) = self.reporting.last() {
            let (exchanges, inputs) = self.stages.split_at_mut(self.exchange_count);
            if !inputs[input].report_rejected_upserts(exchanges, out)? {
                self.reporting.pop();
            }
            return Ok(RunOutcome::Paused);
        }
        let Some((index, messages)) = self.stack.pop() else { return Ok(RunOutcome::Idle) };
        let (stage, mut emissions) = (&mut self.stages[index], Vec::new());
        if let Some(messages) = messages {
            stage.push_messages(messages);
        }
        let outcome = stage.run(&mut emissions)?;
        if stage.store().needs_maintenance() {
            stage.store_mut().maintain()?;
        }
        if let Some((partition, rows)) = stage.take_sent_rows() {
            self.unsent_bytes += rows.bytes();
            self.unsent.entry(partition).or_default().push(rows);
        }
        for mut emission in emissions {
            if let Some(delay) = super::operators::requested_delay(&emission) {
                self.delay = Some(delay);
                continue;
            }
            let Target::Merge(partition) = emission.target else {
                let topic = stage.topic().filter(|_| matches!(emission.target, Target::Rejected | Target::Late));
                emission.headers.extend(topic.map(|topic| header("leat.topic", topic)));
                out.push(emission);
                continue;
            };
            self.unsent_bytes += emission_bytes(&emission);
            self.unsent.entry(partition).or_default().extend(emission.value.map(LocalMessage::Record));
        }
        self.stack.extend((outcome != RunOutcome::Idle).then_some((index, None)));
        let is_due = self.unsent_bytes >= EXCHANGE_BYTES_MAX || self.graph.limits.applies_each_partial;
        if outcome == RunOutcome::Idle || is_due {
            self.unsent_bytes = 0;
            while let Some((partition, messages)) = self.unsent.pop_last() {
                self.stack.push((partition.unsigned_abs() as usize, Some(messages)));
            }
        }
        Ok(if outcome == RunOutcome::AwaitsSchemas { outcome } else { RunOutcome::Paused })
    }
}
