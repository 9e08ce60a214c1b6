//! The plan of a graph. The binder builds a logical plan of these nodes; the optimizer rewrites it,
//! adds the exchanges and assigns the stages. That physical plan is stored with the statement.
//!
//! An edge is append-only, or *changing*: a row with a negative weight retracts an equal row that
//! the edge carried earlier. Nodes refer to the columns of their inputs by index.

mod aggregate;
mod analytic;
mod changelog;
mod counts;
mod fatal_rows;
mod join;
mod join_filter;
mod layout;
mod limits;
mod migration;
mod node;
pub mod pattern;
mod pruning;
mod range;
mod rank;
mod recursion;
mod sink;
mod temporal_filter;
mod time;
mod upserts;
mod values;

pub use self::aggregate::{Aggregate, AggregateWindow, Over, Phase};
pub use self::analytic::{Analytic, Exclusion, Reach, WindowBound, WindowCall, WindowFrame, WindowFunction};
pub use self::changelog::Changelog;
pub use self::counts::NodeCounts;
pub use self::fatal_rows::FatalRows;
pub use self::join::{Expiry, Interval, Join, JoinKind, JoinMode, Lookup, Temporal, Wait};
pub use self::join_filter::JoinFilter;
pub use self::join_filter::{KeyFilter, SharedKeys};
pub use self::layout::Layout;
pub use self::limits::Limits;
pub use self::migration::select_fields;
pub use self::migration::{Mapping, Migration, NodeMigration};
pub use self::node::{Calc, Distribution, LateFilter, Node, NodeKind, Normalize, Scan, Unnest, WindowAssignment};
pub use self::pattern::{MatchRecognize, Measure, Navigation, Pattern, Reference, RowsPerMatch, Skip, Variable};
pub use self::pruning::{RecordValue, ScanPruning};
pub use self::range::ScanRange;
pub use self::rank::{Rank, RankFunction, RankMode, SortKey, Ties};
pub use self::recursion::EncodedRows;
pub use self::recursion::{LoopInput, Recursion};
pub use self::sink::{Sink, SinkField, SinkKey};
pub use self::temporal_filter::{CLOCK_INTERVAL_MS, ClockComparison, TemporalFilter};
pub use self::values::Values;

use serde::{Deserialize, Serialize};

use crate::{Emit, Output, Placement, Source};

/// The index of a node in [`Graph::nodes`].
pub type NodeId = usize;

/// The index of a stage in [`Graph::stages`].
pub type StageId = usize;

/// The maximum number of stages, and so of scans, in any graph but that of a batch query.
pub const STAGES_MAX: usize = 64;

/// The maximum number of nodes in a graph.
pub const NODES_MAX: usize = 2_000;

/// A query plan.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Graph {
    /// Each node follows its inputs. The last one is a `Sink` or `Collect`.
    pub nodes: Vec<Node>,
    /// Empty in a logical plan. The source stages come first, and each stage follows those that
    /// send to it.
    pub stages: Vec<StageKind>,
    /// The graph is that of a batch query: its scans have no watermark until they end.
    #[serde(skip)]
    pub is_batch: bool,
    /// The graph stands for a linear plan, and writes its records: it follows [`Output::placement`],
    /// fires and closes windows between the same rows, and writes every update and every side row.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lowered: bool,
    /// A table's rows are those of a pull query: of a key's upserts in different partitions the later
    /// one wins at any time, and an upsert that is rejected deletes its key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reconciles_tables: bool,
    #[serde(default, skip_serializing_if = "Limits::is_default")]
    pub limits: Limits,
    /// All stages apply the same cuts of the sources, and the sink writes the net changes of each. The pipeline
    /// has a [sequencer](Graph::sequencer) for that. Its readers can use them only if it [`Graph::has_boundaries`].
    /// From feature level 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_cuts: bool,
    /// The source stages of a graph with cuts whose topics have a writer with boundaries, or derive from one topic.
    /// Results are written only for a cut that ends at their boundaries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub boundary_scans: Vec<StageId>,
    /// A condition of a join or of `HAVING` that fails rejects its row, instead of counting as false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_strict: bool,
    /// The graph is that of a batch query that fails at its first rejected row.
    #[serde(skip)]
    pub fails_on_rejection: bool,
    /// The order that the optimizer has chosen for each group of three or more inner-joined inputs. Given
    /// this, it plans the statement alike again.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub join_order: String,
    /// Added when a batch query starts.
    #[serde(skip)]
    pub join_filters: Vec<JoinFilter>,
}

/// Up to this many partitions, sending something to each of them is cheap.
pub const BROADCAST_TARGETS_MAX: i32 = 4;

/// What a stage reads, and so on how many partitions it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StageKind {
    /// The topic of this `Scan` node.
    Source(NodeId),
    /// As many partitions of the internal topic as the output has.
    Keyed,
    /// One partition of the internal topic.
    Singleton,
}

impl Graph {
    /// Appends a node and returns its id.
    pub fn push(&mut self, node: Node) -> NodeId {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// The scans, in the order of their stages.
    pub fn scans(&self) -> impl Iterator<Item = &Scan> + Clone {
        self.nodes.iter().filter_map(|node| if let NodeKind::Scan(scan) = &node.kind { Some(&**scan) } else { None })
    }

    /// The sources that the graph reads, in the order of their stages.
    pub fn sources(&self) -> impl Iterator<Item = &Source> + Clone {
        self.scans().map(|scan| &scan.source)
    }

    pub fn sources_mut(&mut self) -> impl Iterator<Item = &mut Source> {
        self.nodes.iter_mut().filter_map(|node| match &mut node.kind {
            NodeKind::Scan(scan) => Some(&mut scan.source),
            _ => None,
        })
    }

    /// The sink; `None` if the results go to a client.
    pub fn sink(&self) -> Option<&Sink> {
        if let NodeKind::Sink(sink) = &self.nodes.last()?.kind { Some(sink) } else { None }
    }

    pub fn output_mut(&mut self) -> Option<&mut Output> {
        if let NodeKind::Sink(sink) = &mut self.nodes.last_mut()?.kind { Some(&mut sink.output) } else { None }
    }

    /// The stage that writes the results.
    pub fn last_stage(&self) -> StageId {
        self.nodes.last().map_or(0, |node| node.stage)
    }

    /// Whether a new pipeline gets cuts: it updates keys, with rows that pass through an exchange.
    pub fn needs_cuts(&self) -> bool {
        let writes_upserts = self.sink().is_some_and(|sink| sink.output.schemas.envelope.is_none());
        writes_upserts && !self.is_lowered && self.stages.len() > 1 && self.is_changing(self.nodes.len() - 1)
    }

    /// Whether each sender would broadcast its watermarks to so many partitions that a sequencer is cheaper. A source
    /// can simply send them less often if they only go on to the output.
    pub fn needs_sequencer_for_progress(&self, source_partitions: i32, output_partitions: i32) -> bool {
        let broadcasts = |(id, node): (NodeId, &Node)| {
            let follows_exchange =
                |&input: &NodeId| !matches!(self.stages[self.nodes[input].stage], StageKind::Source(_));
            matches!(node.kind, NodeKind::Exchange(_))
                && self.stages[node.stage] == StageKind::Keyed
                && self.needs_watermark(id)
                && (self.is_watermark_awaited(id) || node.inputs.iter().any(follows_exchange))
        };
        // A lowered graph closes windows between the same rows as a linear plan, but several senders have no common order.
        let is_plain_window = self.sink().is_some_and(|sink| sink.output.placement == Placement::GroupKey);
        let may_reorder = !self.is_lowered || (is_plain_window && source_partitions > BROADCAST_TARGETS_MAX);
        output_partitions > BROADCAST_TARGETS_MAX && may_reorder && self.nodes.iter().enumerate().any(broadcasts)
    }

    /// Whether the pipeline gives boundaries to the readers of its output, and can wait for those of its sources.
    pub fn has_boundaries(&self) -> bool {
        self.has_cuts && self.needs_cuts()
    }

    /// The stage that decides the cuts. It has no nodes, and its id follows those of the others.
    pub fn sequencer(&self) -> Option<StageId> {
        self.has_cuts.then_some(self.stages.len())
    }

    /// The name of a stage in `EXPLAIN`, counts and metrics: `source`, `table` for the table of a
    /// lookup or temporal join, `merge` or `sequencer`; from the second of each on, with a number.
    pub fn stage_name(&self, stage: StageId) -> String {
        let base_name = |stage: StageId| match self.stages.get(stage) {
            None if self.has_cuts => "sequencer",
            Some(StageKind::Source(scan)) if stage > 0 && self.feeds_table(*scan) => "table",
            Some(StageKind::Source(_)) => "source",
            _ => "merge",
        };
        let name = base_name(stage);
        match (0..stage).filter(|&earlier| base_name(earlier) == name).count() {
            0 => name.to_owned(),
            earlier => format!("{name}{}", earlier + 1),
        }
    }

    /// The nodes that read a node, each with the index of that input.
    pub fn consumers(&self, id: NodeId) -> impl Iterator<Item = (NodeId, usize)> {
        self.nodes.iter().enumerate().skip(id + 1).flat_map(move |(consumer, node)| {
            node.inputs
                .iter()
                .enumerate()
                .filter(move |(_, input)| **input == id)
                .map(move |(port, _)| (consumer, port))
        })
    }

    /// For each node, whether its output can have retractions.
    pub fn changing(&self) -> Vec<bool> {
        let mut changing: Vec<bool> = Vec::with_capacity(self.nodes.len());
        for node in &self.nodes {
            let any_input = node.inputs.iter().any(|&input| changing[input]);
            changing.push(match &node.kind {
                NodeKind::Normalize(normalize) => !normalize.keeps_upserts,
                NodeKind::Materialize { .. } | NodeKind::TemporalFilter(_) => true,
                NodeKind::Aggregate(aggregate) => match (&aggregate.phase, &aggregate.window) {
                    (Phase::Partial, _) => false,
                    _ if aggregate.is_batch => false,
                    (_, Some(window)) => window.emit != Emit::Final || window.retention_ms.is_some(),
                    (_, None) => aggregate.has_changing_input || !aggregate.calls.is_empty() || self.is_lowered,
                },
                NodeKind::Recursion(_) | NodeKind::Sort(_) => false,
                NodeKind::Analytic(analytic) => any_input || analytic.reach.is_some(),
                NodeKind::Rank(rank) => rank.mode == RankMode::Changes,
                NodeKind::Join(join) => match join.mode {
                    JoinMode::Regular(_) => any_input || !matches!(join.kind, JoinKind::Inner | JoinKind::Semi),
                    JoinMode::Interval(_) | JoinMode::Lookup(_) | JoinMode::Temporal(_) => false,
                },
                _ => any_input,
            });
        }
        changing
    }

    /// For each node, whether its rows come only from constant rows.
    pub fn constant(&self) -> Vec<bool> {
        let mut constant: Vec<bool> = Vec::with_capacity(self.nodes.len());
        for node in &self.nodes {
            constant.push(match node.inputs.as_slice() {
                [] => matches!(node.kind, NodeKind::Values(_)),
                inputs => inputs.iter().all(|&input| constant.get(input) == Some(&true)),
            });
        }
        constant
    }

    /// Whether a node's output can have retractions.
    pub fn is_changing(&self, id: NodeId) -> bool {
        self.changing()[id]
    }

    /// Identifies a node in the state and in exchanged records. `Calc` nodes are not counted, so
    /// `CREATE OR REPLACE` can add and remove them.
    pub fn slot(&self, id: NodeId) -> u32 {
        self.nodes[..id].iter().filter(|node| !matches!(node.kind, NodeKind::Calc(_))).count() as u32
    }
}
