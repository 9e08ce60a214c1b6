//! `EXPLAIN` of a linear plan.

use leat_plan::{Body, PhysicalPlan, Plan, Window};

/// The name and the description of each step of a pipeline, in either engine.
pub fn explain(plan: &PhysicalPlan) -> Vec<(String, String)> {
    match plan {
        PhysicalPlan::Linear(plan) => steps(plan),
        PhysicalPlan::Graph(graph) => crate::optimize::explain(graph),
    }
}

fn steps(plan: &Plan) -> Vec<(String, String)> {
    let source = &plan.source;
    let columns: Vec<&str> = source.columns.iter().map(|column| column.name.as_str()).collect();
    let mut rows = vec![
        ("read", format!("topic {}, from {:?}, columns {}", source.topic, source.start, columns.join(", "))),
        (
            "time",
            match &source.event_time {
                None => format!("the record's timestamp, disorder {} ms", source.out_of_orderness_ms),
                Some(_) => format!("a column, disorder {} ms", source.out_of_orderness_ms),
            },
        ),
    ];
    if source.final_results_only {
        rows.push(("finals", "only the last result of each window is a row".to_owned()));
    }
    if plan.filter.is_some() {
        let next_step = if matches!(plan.body, Body::Join(_)) { "joined" } else { "grouped" };
        rows.push(("filter", format!("WHERE, before anything is {next_step}")));
    }
    match &plan.body {
        Body::Project { value, .. } => {
            rows.push(("project", value.iter().map(|field| field.name.as_str()).collect::<Vec<_>>().join(", ")));
        }
        Body::Join(join) => {
            let keys: Vec<&str> = join.stream_keys.iter().map(|field| field.name.as_str()).collect();
            let topic = format!("{}-partials", plan.output.topic);
            let columns: Vec<&str> = join.table.columns.iter().map(|column| column.name.as_str()).collect();
            rows.push(("shuffle", format!("rows by {} to {topic}", keys.join(", "))));
            let table = &join.table;
            rows.push((
                "table",
                format!("topic {}, all of it, columns {}, to {topic}", table.topic, columns.join(", ")),
            ));
            let kind = if join.is_left_join { "LEFT: nulls where there is none" } else { "INNER" };
            rows.push(match join.version_retention_ms {
                None => ("join", format!("with the newest row of the table in the order of {topic}; {kind}")),
                Some(ms) => (
                    "join",
                    format!(
                        "with the table's version at the row's time, once the minimum watermark has passed it; \
                     {kind}; older rows are kept {ms} ms"
                    ),
                ),
            });
            if let Some(wait_ms) = join.grace_ms {
                rows.push((
                    "wait",
                    format!("for the table's row until the minimum watermark is {wait_ms} ms past the row"),
                ));
            }
            if join.filter.is_some() {
                rows.push(("filter", "WHERE, the conditions on the table's columns".to_owned()));
            }
        }
        Body::Over(over) => {
            let keys: Vec<&str> = over.keys.iter().map(|field| field.name.as_str()).collect();
            rows.push(("shuffle", format!("rows by {} to {}-partials", keys.join(", "), plan.output.topic)));
            rows.push(("wait", format!("until the minimum watermark passes the row's time by {} ms", over.grace_ms)));
            for frame in &over.frames {
                let aggregate_functions: Vec<String> =
                    frame.calls.iter().map(|call| format!("{:?}", call.function)).collect();
                rows.push(("over", format!("{:?} before each row: {}", frame.bound, aggregate_functions.join(", "))));
            }
        }
        Body::Aggregate(aggregate) => {
            let keys: Vec<&str> = aggregate.keys.iter().map(|field| field.name.as_str()).collect();
            let aggregate_functions: Vec<String> =
                aggregate.calls.iter().map(|call| format!("{:?}", call.function)).collect();
            rows.push((
                "group",
                format!(
                    "by {}, pre-aggregated per source partition: {}",
                    keys.join(", "),
                    aggregate_functions.join(", ")
                ),
            ));
            rows.push(("window", describe_window(&aggregate.window, aggregate.grace_ms)));
            rows.push(("shuffle", format!("partials, not rows, by group to {}-partials", plan.output.topic)));
            rows.push((
                "merge",
                format!("when the minimum watermark of all source partitions passes; emits {:?}", aggregate.emit),
            ));
        }
    }
    rows.push((
        "write",
        format!("topic {}{}", plan.output.topic, if plan.output.is_table { ", compacted" } else { "" }),
    ));
    rows.into_iter().map(|(step, description)| (step.to_owned(), description)).collect()
}

fn describe_window(window: &Window, grace_ms: i64) -> String {
    let slices = match window {
        Window::None => return "none: one running group for all time".to_owned(),
        Window::Hopping { size_ms, advance_ms, .. } if size_ms == advance_ms => "one slice for each window".to_owned(),
        Window::Hopping { size_ms, advance_ms, .. } => {
            format!("{} slices for each window, one update for each row", (size_ms + advance_ms - 1) / advance_ms)
        }
        Window::Cumulate { size_ms, step_ms, .. } => format!("up to {} slices for each window", size_ms / step_ms),
        Window::Session { .. } => "a fragment for each session and source partition".to_owned(),
        Window::Civil { .. } => "one slice for each window".to_owned(),
    };
    format!("{window:?}, grace {grace_ms} ms: {slices}")
}
