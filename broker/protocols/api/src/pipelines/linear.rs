//! A linear plan in the form of an operator graph. Such a plan counts rows for each stage, so all
//! that a stage does to its rows is one node.

use leat_plan::{AggregateCall, Body, Emit, Field, Plan, Source, Window};

use super::graph::{OperatorEdge, OperatorGraph, OperatorNode};
use super::tasks::StageProgress;

pub(super) fn describe(plan: &Plan, stages: &[StageProgress<'_>]) -> OperatorGraph {
    let mut graph = OperatorGraph::default();
    let mut inputs = Vec::new();
    for (index, (source, stage)) in plan.sources().zip(stages).enumerate() {
        let rows_out = stage.sum(|status| status.counts.rows.saturating_sub(status.counts.rejected));
        let read = OperatorNode {
            topic: Some(source.topic.clone()),
            rows_in: stage.sum(|status| status.counts.rows),
            rows_out,
            rejected: stage.sum(|status| status.counts.rejected),
            ..node(stage, ("read", describe_source(source)))
        };
        let step = if index == 0 { source_step(plan) } else { ("shuffle", "the table's rows, by key".to_owned()) };
        let step = OperatorNode {
            rows_in: rows_out,
            rows_out: stage.sum(|status| status.counts.applied),
            late: stage.sum(|status| status.counts.late),
            filtered: stage.sum(|status| status.counts.filtered),
            ..node(stage, step)
        };
        let read = push(&mut graph, read, &[]);
        inputs.push(push(&mut graph, step, &[read]));
    }
    let Some(last) = stages.last() else { return graph };
    if let Some(step) = merge_step(&plan.body) {
        let merge = OperatorNode {
            rows_in: last.sum(|status| status.merge_counts.rows),
            filtered: last.sum(|status| status.merge_counts.filtered),
            rejected: last.sum(|status| status.counts.rejected),
            ..node(last, step)
        };
        inputs = vec![push(&mut graph, merge, &inputs)];
    }
    let output = &plan.output;
    let write = OperatorNode {
        topic: Some(output.topic.clone()),
        ..node(last, ("write", format!("topic {}{}", output.topic, if output.is_table { ", compacted" } else { "" })))
    };
    push(&mut graph, write, &inputs);
    graph
}

fn node(stage: &StageProgress<'_>, (operator, description): (&'static str, String)) -> OperatorNode {
    OperatorNode { operator, description, stage: stage.layout.name.clone(), ..OperatorNode::default() }
}

fn push(graph: &mut OperatorGraph, node: OperatorNode, inputs: &[usize]) -> usize {
    let id = graph.nodes.len();
    graph.nodes.push(OperatorNode { id, ..node });
    graph.edges.extend(inputs.iter().map(|&from| OperatorEdge { from, to: id, has_retractions: false }));
    id
}

fn describe_source(source: &Source) -> String {
    let columns: Vec<&str> = source.columns.iter().map(|column| column.name.as_str()).collect();
    let time = if source.event_time.is_some() { "a column" } else { "the record's timestamp" };
    let (topic, disorder_ms) = (&source.topic, source.out_of_orderness_ms);
    format!("topic {topic}, columns {}; time: {time}, disorder {disorder_ms} ms", list(&columns))
}

fn source_step(plan: &Plan) -> (&'static str, String) {
    let columns: Vec<String> = plan.source.columns.iter().map(|column| column.name.clone()).collect();
    let (operator, description) = match &plan.body {
        Body::Project { value, .. } => {
            (if plan.filter.is_some() { "filter" } else { "project" }, format!("columns {}", names(value)))
        }
        Body::Aggregate(aggregate) => {
            let (keys, calls) = (names(&aggregate.keys), calls(&aggregate.calls, &columns));
            ("group", format!("by {keys}, pre-aggregated per partition: {calls}"))
        }
        Body::Over(over) => ("shuffle", format!("by {}", names(&over.keys))),
        Body::Join(join) => ("shuffle", format!("by {}", names(&join.stream_keys))),
    };
    match &plan.filter {
        Some(filter) => (operator, format!("WHERE {}; {description}", filter.display(&columns))),
        None => (operator, description),
    }
}

fn merge_step(body: &Body) -> Option<(&'static str, String)> {
    Some(match body {
        Body::Project { .. } => return None,
        Body::Aggregate(aggregate) if aggregate.window == Window::None => {
            ("merge", format!("partials by {}", names(&aggregate.keys)))
        }
        Body::Aggregate(aggregate) => {
            let emits = match aggregate.emit {
                Emit::Changes => "changes",
                Emit::Final => "final results",
                Emit::OnTime => "on time",
            };
            ("merge", format!("{}, grace {} ms; emits {emits}", describe_window(&aggregate.window), aggregate.grace_ms))
        }
        Body::Over(over) => {
            ("over", format!("by {}, in event-time order; grace {} ms", names(&over.keys), over.grace_ms))
        }
        Body::Join(join) => {
            let kind = if join.is_left_join { "LEFT" } else { "INNER" };
            let row = if join.version_retention_ms.is_some() { "version at the row's time" } else { "newest row" };
            ("join", format!("{kind} by {}, with the table's {row}", names(&join.stream_keys)))
        }
    })
}

fn describe_window(window: &Window) -> String {
    match window {
        Window::Hopping { size_ms, advance_ms, .. } if size_ms == advance_ms => format!("TUMBLING {size_ms} ms"),
        Window::Hopping { size_ms, advance_ms, .. } => format!("HOPPING {size_ms} ms, every {advance_ms} ms"),
        Window::Cumulate { size_ms, step_ms, .. } => format!("CUMULATE {size_ms} ms, in steps of {step_ms} ms"),
        Window::Session { gap_ms } => format!("SESSION with a gap of {gap_ms} ms"),
        Window::Civil { unit, count, zone } => format!("TUMBLING {count} {unit:?} in {zone}"),
        Window::None => "no window".to_owned(),
    }
}

fn calls(calls: &[AggregateCall], columns: &[String]) -> String {
    let call = |call: &AggregateCall| {
        let argument = call.argument.as_ref().map_or("*".to_owned(), |argument| argument.display(columns));
        format!("{:?}({argument})", call.function)
    };
    calls.iter().map(call).collect::<Vec<_>>().join(", ")
}

fn names(fields: &[Field]) -> String {
    list(&fields.iter().map(|field| field.name.as_str()).collect::<Vec<_>>())
}

fn list(names: &[&str]) -> String {
    if names.is_empty() { "nothing".to_owned() } else { names.join(", ") }
}
