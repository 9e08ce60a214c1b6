//! Chooses the engine of a statement that was compiled to a linear plan: the graph, wherever that
//! writes the same records.

use leat_pipeline::plan::{Aggregate, Body, Emit, Plan, Window};
use leat_values::expr::Expr;

use super::fields::selected;
use super::grouped::has_too_many_windows;
use super::{Action, GraphQuery};
use crate::optimize::{lower, lower_query};

const LINEAR_NOTICE: &str = "To write what its rules version always has, this pipeline runs on the linear engine, and \
    stops if its state does not fit in memory. Rules version 3 has no such limit.";

/// Replaces the linear plan of an action by its graph. After `UPGRADE`, that may differ in details.
pub(super) fn prefer_graph(action: &mut Action, is_upgraded: bool, notices: &mut Vec<String>) {
    match action {
        Action::Create { plan, .. } | Action::Insert { plan, .. } => {
            let Some(linear) = plan.linear() else { return };
            match (has_equivalent_graph(linear) || is_upgraded && is_upgradable(linear)).then(|| lower(linear)) {
                Some(graph) => *plan = graph.into(),
                None => notices.push(LINEAR_NOTICE.to_owned()),
            }
        }
        Action::Push { plan, columns, limit, .. } if has_equivalent_graph(plan) => {
            let fields = selected(plan.body.fields(), columns);
            let Some(graph) = lower_query(plan, &fields) else { return };
            *action = Action::Query(Box::new(GraphQuery {
                graph,
                columns: fields.into_iter().map(|field| (field.name, field.data_type)).collect(),
                limit: *limit,
                is_bounded: plan.source.bounded,
                shows_retractions: false,
                client_order: Vec::new(),
                timestamps: Some(plan.output.timestamps),
            }));
        }
        Action::AssertRow(assertion) => prefer_graph(&mut assertion.query, false, notices),
        _ => {}
    }
}

/// A linear pipeline is compiled from its text at every start, so no release may accept more here.
fn has_equivalent_graph(plan: &Plan) -> bool {
    !plan.source.upstream_watermark
        && match &plan.body {
            Body::Project { .. } => true,
            Body::Aggregate(it) => !it.is_over_table && !has_too_many_windows(&it.window) && keeps_its_keys(it),
            Body::Over(_) | Body::Join(_) => false,
        }
}

fn is_upgradable(plan: &Plan) -> bool {
    let is_supported = |it: &Aggregate| !has_too_many_windows(&it.window) && keeps_its_keys(it);
    !plan.source.upstream_watermark && !matches!(&plan.body, Body::Aggregate(it) if !is_supported(it))
}

/// Whether no result is replaced by one with another key, or by that of another group. A graph
/// would delete such a result.
fn keeps_its_keys(aggregate: &Aggregate) -> bool {
    let (start, end) = (aggregate.keys.len(), aggregate.keys.len() + 1);
    let has = |column| aggregate.key.iter().any(|field| field.expr == Expr::Column(column));
    let has_window = match aggregate.window {
        Window::None => true,
        Window::Cumulate { .. } => has(end),
        _ => has(start) || has(end),
    };
    let mut has_result = false;
    aggregate.key.iter().for_each(|field| field.expr.for_each_column(&mut |column| has_result |= column > end));
    (aggregate.emit == Emit::Final && aggregate.retention_ms.is_none())
        || ((0..start).all(has) && has_window && !has_result)
}
