//! The plan of a pipeline, in either of its two forms.

use std::sync::Arc;

use super::{Body, Output, Plan, Source, Window};
use crate::graph::{Graph, Layout};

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
}
