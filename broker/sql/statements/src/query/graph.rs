//! The stages of a query that runs as a graph. Their state is in the broker's state backend.

use std::sync::Arc;
use std::time::Instant;

use leat_formats::Warning;
use leat_metadata::ErrorKind;
use leat_node::clock::now_ms;
use leat_operators::stage::{Emission, Target, TickDemand};
use leat_operators::{GraphStage, LocalConfig, LocalGraph, RunOutcome, ScanDecoder};
use leat_plan::Source;
use leat_plan::graph::{Graph, Limits, Node, NodeId, NodeKind, Phase};
use leat_sql_runtime::account::Reservation;
use leat_sql_runtime::budget::{self, StateLimit};
use leat_sql_runtime::query::Cursors;
use leat_sql_runtime::scalar_json;

use super::Context;
use super::input::{Input, Priority, Scan};
use super::profile::Profile;
use super::queue::{EntryQueue, known_schemas};
use super::worker::{Step, Steps};
use crate::{Event, Failure, ScriptError};

/// How far a query continues after its last row, to learn of the rows that it has dropped.
const REPORT_STEPS_MAX: usize = 64;

/// The buffer of an aggregate in a batch query, however little memory is free.
const BUFFER_BYTES_MIN: u64 = 128 << 10;

/// Scans of up to this many records are read in the order of the plan.
const SMALL_SCAN_RECORDS: u64 = 2048;

/// A join spools the fewest rows if its smaller input ends first, but a union returns the rows of its
/// inputs in the order in which they are read.
fn allows_any_scan_order(node: &Node) -> bool {
    node.inputs.len() < 2 || matches!(node.kind, NodeKind::Join(_))
}

fn scans(graph: &Graph) -> impl Iterator<Item = (NodeId, &Source)> {
    let nodes = graph.nodes.iter().enumerate();
    nodes.filter_map(|(id, node)| if let NodeKind::Scan(scan) = &node.kind { Some((id, &scan.source)) } else { None })
}

pub(super) async fn open(
    cx: Context<'_>,
    cursors: &mut Cursors<'_>,
    mut graph: Graph,
    is_bounded: bool,
    emits_every_update: bool,
) -> Result<(Vec<Input>, Box<GraphStages>), ScriptError> {
    let pipelines = cx.pipelines;
    leat_planner::optimize::add_join_filters(&mut graph);
    let buffers = limit_buffers(cx, &mut graph);
    graph.limits.applies_each_partial = emits_every_update && !graph.is_batch;
    let (server, graph) = (&pipelines.server, Arc::new(graph));
    let (mut inputs, mut scan_partitions) = (Vec::new(), Vec::new());
    let orders_by_size = graph.is_batch && graph.nodes.iter().all(allows_any_scan_order);
    for (index, (node, source)) in scans(&graph).enumerate() {
        let mut scan = Scan::new(index, source, is_bounded || source.bounded);
        if graph.is_batch {
            scan.priority = Priority::Sequential { rank: 0 };
        } else if graph.is_watermark_awaited(node) {
            scan.priority = Priority::EventTime;
        } else {
            (scan.idle_timeout, scan.follows_writer) = (None, false);
        }
        if graph.feeds_table(node) {
            scan.priority = Priority::Table;
        }
        let mut partitions = Input::open_all(cx, cursors, source, scan, &graph.scan_range(node)).await?;
        cursors.prune(inputs.len(), &graph.scan_pruning(node));
        if orders_by_size && scan.priority != Priority::Table {
            let records: u64 = cursors.all()[inputs.len()..].iter().map(|cursor| cursor.progress().1).sum();
            let priority = Priority::Sequential { rank: records.max(SMALL_SCAN_RECORDS) };
            partitions.iter_mut().for_each(|input| input.scan.priority = priority);
        }
        scan_partitions.push(i32::try_from(partitions.len()).unwrap_or(i32::MAX));
        inputs.extend(partitions);
    }
    let local = LocalConfig {
        scan_partitions,
        flush_rows: if emits_every_update { 1 } else { server.config().leat_pipeline_flush_rows },
        wall_ms: now_ms(),
        scalar_json: scalar_json(),
        schemas: pipelines.schemas.clone(),
    };
    let mut graph = LocalGraph::new(&graph, &local, &pipelines.backend)?;
    (0..inputs.len()).for_each(|input| graph.set_visible_schemas(input, known_schemas(&pipelines.schemas)));
    let stages = GraphStages {
        graph,
        buffers,
        limit: StateLimit::of(server, true),
        queue: EntryQueue::default(),
        profile: None,
    };
    Ok((inputs, Box::new(stages)))
}

/// Sizes the buffers of aggregates and joins. A batch query is faster with large ones, if memory is free.
fn limit_buffers(cx: Context<'_>, graph: &mut Graph) -> Reservation {
    let has_buffer = |kind: &NodeKind| match kind {
        NodeKind::Aggregate(aggregate) => aggregate.phase == Phase::Partial,
        kind => matches!(kind, NodeKind::Join(_)),
    };
    let count = graph.nodes.iter().filter(|node| graph.is_batch && has_buffer(&node.kind)).count();
    let reservation = cx.account.reserve_up_to((count * Limits::BATCH_BUFFER_BYTES) as u64);
    let bytes = match reservation.bytes().checked_div(count as u64) {
        Some(bytes) => bytes.max(BUFFER_BYTES_MIN),
        None => cx.pipelines.server.config().memory_budget(Limits::BUFFER_BYTES as u64),
    };
    graph.limits = Limits::new(bytes as usize, None);
    reservation
}

pub(super) struct GraphStages {
    /// What is reserved in advance for the buffers.
    buffers: Reservation,
    graph: LocalGraph,
    limit: Option<StateLimit>,
    queue: EntryQueue,
    profile: Option<Profile>,
}

impl Steps for GraphStages {
    fn step(&mut self, out: &mut Vec<Emission>) -> Result<Step, Failure> {
        let timer = self.profile.as_mut().map(|profile| (profile, Instant::now()));
        let outcome = self.graph.step(out)?;
        if let Some((profile, started)) = timer
            && let Some(node) = self.graph.last_node()
        {
            profile.add(node, started.elapsed());
        }
        match outcome {
            RunOutcome::AwaitsSchemas => return Ok(Step::AwaitsSchemas),
            RunOutcome::Idle => match self.queue.entries.pop_front() {
                Some(entry) => self.graph.push(self.queue.input, entry)?,
                None => return Ok(Step::Idle),
            },
            _ => {}
        }
        Ok(self.graph.take_delay().map_or(Step::Paused, Step::Sleeps))
    }

    fn set_latest_schemas(&mut self, sequence_max: u64) {
        self.graph.set_visible_schemas(self.queue.input, self.queue.latest_schemas(sequence_max));
    }

    fn measure(&mut self, reservation: &mut Reservation) -> Result<(), Failure> {
        let sum = |bytes: fn(&GraphStage) -> u64| self.graph.stages().iter().map(bytes).sum::<u64>();
        let disk_bytes = sum(|stage| stage.store().disk_bytes());
        reservation.set(sum(GraphStage::buffer_bytes).saturating_sub(self.buffers.bytes()));
        reservation.set_state(sum(|stage| stage.store().memory_bytes()), disk_bytes);
        match self.limit.map(|limit| (sum(GraphStage::memory_bytes) + disk_bytes, limit.bytes())) {
            Some((bytes, limit)) if bytes > limit => {
                Err(Failure::new(ErrorKind::Exhausted, budget::query_exceeded_message(bytes, limit)))
            }
            _ => Ok(()),
        }
    }

    fn warnings(&self) -> Vec<Warning> {
        Warning::sum(self.graph.stages().iter().flat_map(GraphStage::warnings))
    }

    fn has_ties(&self) -> bool {
        self.graph.stages().iter().any(GraphStage::has_ties)
    }

    fn report_dropped(&mut self, out: &mut Vec<Emission>) {
        self.graph.skip_entry();
        for _ in 0..REPORT_STEPS_MAX {
            let outcome = self.graph.step(out);
            out.retain(|emission| matches!(emission.target, Target::Late | Target::Rejected));
            if !matches!(outcome, Ok(RunOutcome::Paused)) {
                break;
            }
        }
    }
}

/// `input` is an index into the driver's inputs.
impl GraphStages {
    pub(super) fn start_profile(&mut self) {
        self.profile = Some(Profile::new(self.graph.graph().nodes.len()));
    }

    /// The result of `EXPLAIN ANALYZE`; empty for another query.
    pub(super) fn profile_events(&self) -> Vec<Event> {
        self.profile.as_ref().map_or_else(Vec::new, |profile| profile.events(&self.graph))
    }

    /// `EXPLAIN ANALYZE` has no decoders, since only the stages count and time their operators.
    pub(super) fn scan_decoder(&self, input: usize) -> Option<ScanDecoder> {
        self.graph.scan_decoder(input).filter(|_| self.profile.is_none())
    }

    /// Queues entries. The stages must be idle.
    pub(super) fn push(&mut self, entries: EntryQueue) {
        self.queue = entries;
    }

    /// Appends an input for the next partition of a scan.
    pub(super) fn add_input(&mut self, scan: usize) -> Result<(), Failure> {
        Ok(self.graph.add_input(scan)?)
    }

    pub(super) fn reads_clock(&self) -> bool {
        self.graph.stages().iter().any(|stage| stage.clock_deadline().is_some())
    }

    /// Queues the current time for the temporal filters.
    pub(super) fn push_clock(&mut self) {
        self.graph.push_clock(now_ms());
    }

    pub(super) fn watermark(&self, input: usize) -> i64 {
        self.graph.input(input).watermark()
    }

    pub(super) fn wall_ms(&self, input: usize) -> i64 {
        self.graph.input(input).wall_ms()
    }

    pub(super) fn tick_demand(&self, input: usize) -> TickDemand {
        self.graph.input(input).tick_demand()
    }
}
