//! The plan of a pipeline, in either of its two forms. Outside the linear engine and its planner, code
//! uses these methods, and never looks into a linear plan.

use std::sync::Arc;

use leat_values::value::Type;

use super::{Body, Field, Output, Placement, Plan, Source, Window};
use crate::graph::{Graph, Layout, NodeKind, Phase, SinkField, SinkKey, StageKind};

const GRAPH_INVARIANT: &str = "the graph of a pipeline has a scan and ends in a sink";

/// What a pipeline runs. Cheap to clone.
#[derive(Debug, Clone, PartialEq)]
pub enum PhysicalPlan {
    /// A source stage, and at most one merge stage. It is compiled from the statement's text.
    Linear(Arc<Plan>),
    /// A physical graph that has a scan and ends in a sink. It is stored with the statement.
    Graph(Arc<Graph>),
}

impl From<Plan> for PhysicalPlan {
    fn from(plan: Plan) -> PhysicalPlan {
        PhysicalPlan::Linear(Arc::new(plan))
    }
}

impl From<Graph> for PhysicalPlan {
    fn from(graph: Graph) -> PhysicalPlan {
        PhysicalPlan::Graph(Arc::new(graph))
    }
}

impl PhysicalPlan {
    pub fn linear(&self) -> Option<&Arc<Plan>> {
        if let PhysicalPlan::Linear(plan) = self { Some(plan) } else { None }
    }

    pub fn graph(&self) -> Option<&Arc<Graph>> {
        if let PhysicalPlan::Graph(graph) = self { Some(graph) } else { None }
    }

    /// The sources, in the order of `PipelineTopicIds::inputs`.
    pub fn sources(&self) -> impl Iterator<Item = &Source> {
        let linear = self.linear().into_iter().flat_map(|plan| plan.sources());
        linear.chain(self.graph().into_iter().flat_map(|graph| graph.sources()))
    }

    /// Copies the plan if it is shared.
    pub fn sources_mut(&mut self) -> Vec<&mut Source> {
        match self {
            PhysicalPlan::Linear(plan) => match Arc::make_mut(plan) {
                Plan { source, body: Body::Join(join), .. } => vec![source, &mut join.table],
                Plan { source, .. } => vec![source],
            },
            PhysicalPlan::Graph(graph) => Arc::make_mut(graph).sources_mut().collect(),
        }
    }

    /// The first source.
    pub fn source(&self) -> &Source {
        self.sources().next().expect(GRAPH_INVARIANT)
    }

    pub fn output(&self) -> &Output {
        match self {
            PhysicalPlan::Linear(plan) => &plan.output,
            PhysicalPlan::Graph(graph) => &graph.sink().expect(GRAPH_INVARIANT).output,
        }
    }

    /// Copies the plan if it is shared.
    pub fn output_mut(&mut self) -> &mut Output {
        match self {
            PhysicalPlan::Linear(plan) => &mut Arc::make_mut(plan).output,
            PhysicalPlan::Graph(graph) => Arc::make_mut(graph).output_mut().expect(GRAPH_INVARIANT),
        }
    }

    /// See [`Graph::has_cuts`].
    pub fn has_cuts(&self) -> bool {
        self.graph().is_some_and(|graph| graph.has_cuts)
    }

    /// The same plan with or without cuts. A linear one has none.
    #[must_use]
    pub fn with_cuts(&self, has_cuts: bool) -> PhysicalPlan {
        match self.graph() {
            Some(graph) if graph.has_cuts != has_cuts => Graph { has_cuts, ..Graph::clone(graph) }.into(),
            _ => self.clone(),
        }
    }

    /// The same plan with these [`Graph::boundary_scans`], if it can have any.
    #[must_use]
    pub fn with_boundary_scans(&self, scans: Vec<usize>) -> PhysicalPlan {
        let Some(graph) = self.graph() else { return self.clone() };
        Graph { boundary_scans: if graph.has_boundaries() { scans } else { Vec::new() }, ..Graph::clone(graph) }.into()
    }

    /// The number of partitions of the internal topic; 0 if the pipeline needs none.
    pub fn internal_partitions(&self, output_partitions: i32) -> i32 {
        match self {
            PhysicalPlan::Linear(plan) if plan.body.is_shuffled() => output_partitions,
            PhysicalPlan::Linear(_) => 0,
            PhysicalPlan::Graph(graph) => Layout::new(graph, output_partitions).partition_count(),
        }
    }

    /// The inverse of [`PhysicalPlan::internal_partitions`]; `None` if no stage has a key.
    pub fn output_partitions(&self, internal_partitions: usize) -> Option<i32> {
        let (fewest, internal) = (self.internal_partitions(1), i32::try_from(internal_partitions).ok()?);
        Some((internal - fewest).checked_div(self.internal_partitions(2) - fewest)? + 1)
    }

    /// Whether the pipeline needs an internal topic.
    pub fn is_shuffled(&self) -> bool {
        self.internal_partitions(1) > 0
    }

    /// Whether the pipeline can write to the late-records topic.
    pub fn has_late_output(&self) -> bool {
        match self {
            PhysicalPlan::Linear(plan) => match &plan.body {
                Body::Project { .. } => false,
                Body::Aggregate(aggregate) => aggregate.window != Window::None,
                Body::Over(_) => true,
                Body::Join(join) => join.has_late_output(),
            },
            PhysicalPlan::Graph(graph) => graph.has_late_output(),
        }
    }

    /// Whether the watermark of the results is the minimum over all partitions that write them.
    pub fn forwards_watermark(&self) -> bool {
        match self {
            PhysicalPlan::Linear(plan) => {
                plan.output.placement != Placement::Legacy && plan.body.output_watermark(0).is_some()
            }
            PhysicalPlan::Graph(graph) => graph.sink().is_some_and(|sink| sink.forwards_watermark),
        }
    }

    /// Whether a stage reads a source whose watermark the results wait for.
    pub fn is_timed(&self, stage: usize) -> bool {
        match self {
            PhysicalPlan::Linear(_) if stage > 0 => false,
            PhysicalPlan::Linear(plan) => match &plan.body {
                Body::Join(join) => join.watermark_delay_ms().is_some(),
                body => body.output_watermark(0).is_some(),
            },
            PhysicalPlan::Graph(graph) => {
                matches!(graph.stages.get(stage), Some(StageKind::Source(scan)) if graph.is_watermark_awaited(*scan))
            }
        }
    }

    /// The window and grace period of a plan in which nothing else delays the watermark.
    pub fn only_window(&self) -> Option<(&Window, i64)> {
        match self {
            PhysicalPlan::Linear(plan) => match &plan.body {
                Body::Aggregate(aggregate) => Some((&aggregate.window, aggregate.grace_ms)),
                _ => None,
            },
            PhysicalPlan::Graph(graph) => only_graph_window(graph),
        }
    }

    /// The last window that the plan assigns.
    pub fn last_window(&self) -> Option<&Window> {
        match self {
            PhysicalPlan::Linear(_) => self.only_window().map(|(window, _)| window),
            PhysicalPlan::Graph(graph) => last_graph_window(graph),
        }
    }

    /// Whether a replacement for the same engine has other conditions or expressions.
    pub fn computes_differently(&self, new: &PhysicalPlan) -> bool {
        match (self, new) {
            (PhysicalPlan::Linear(old), PhysicalPlan::Linear(new)) => old.filter != new.filter || old.body != new.body,
            (PhysicalPlan::Graph(old), PhysicalPlan::Graph(new)) => computations(old).ne(computations(new)),
            _ => false,
        }
    }

    /// The fields of the keys and of the values that the plan writes.
    pub fn written_fields(&self) -> [Vec<(String, Type)>; 2] {
        let graph = match self {
            PhysicalPlan::Graph(graph) => graph,
            PhysicalPlan::Linear(plan) => {
                let typed =
                    |fields: &[Field]| fields.iter().map(|it| (it.name.clone(), it.data_type.clone())).collect();
                return <[_; 2]>::from(plan.body.fields()).map(typed);
            }
        };
        let of_sink = graph.nodes.iter().find_map(|node| {
            let NodeKind::Sink(sink) = &node.kind else { return None };
            let columns = &graph.nodes[node.inputs[0]].columns;
            let typed = |fields: &[SinkField]| {
                fields.iter().map(|it| (it.name.clone(), columns[it.column].1.clone())).collect()
            };
            let key = if let SinkKey::Fields { fields, .. } = &sink.key { &fields[..] } else { &[] };
            Some([key, &sink.value].map(typed))
        });
        of_sink.unwrap_or_default()
    }
}

fn only_graph_window(graph: &Graph) -> Option<(&Window, i64)> {
    let mut delaying = graph.nodes.iter().map(|node| &node.kind).filter(|kind| match kind {
        NodeKind::Aggregate(aggregate) if aggregate.phase == Phase::Partial => false,
        NodeKind::LateFilter(_) | NodeKind::Rank(_) => false,
        kind => kind.waits_for_watermark(0),
    });
    let (Some(NodeKind::Aggregate(aggregate)), None) = (delaying.next(), delaying.next()) else { return None };
    // A window of one millisecond stands for a grouping by the windows of the input.
    let window = aggregate.window.as_ref().filter(|it| !matches!(it.window, Window::Hopping { size_ms: 1, .. }))?;
    Some((&window.window, window.grace_ms))
}

/// The last windows that a graph assigns. Those of 1 ms only group rows by the windows they have.
fn last_graph_window(graph: &Graph) -> Option<&Window> {
    let mut windows = graph.nodes.iter().rev().filter_map(|node| match &node.kind {
        NodeKind::Aggregate(aggregate) => Some(&aggregate.window.as_ref()?.window),
        NodeKind::Window(assignment) => Some(&assignment.window),
        _ => None,
    });
    windows.find(|window| !matches!(window, Window::Hopping { size_ms: 1, .. }))
}

fn computations(graph: &Graph) -> impl Iterator<Item = &NodeKind> {
    graph.nodes.iter().map(|node| &node.kind).filter(|kind| !matches!(kind, NodeKind::Scan(_) | NodeKind::Sink(_)))
}
