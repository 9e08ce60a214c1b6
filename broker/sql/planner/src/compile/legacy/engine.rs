//! Chooses the engine of a statement that was compiled to a linear plan: the graph, wherever that
//! writes the same records.

use leat_plan::graph::NodeKind;
use leat_plan::{Aggregate, Body, Emit, Plan, Window};
use leat_values::expr::Expr;

use super::lower::{lower, lower_query};
use crate::compile::fields::selected;
use crate::compile::grouped::has_too_many_windows;
use crate::compile::logical::lineage::Lineage;
use crate::compile::{Action, Catalog, GraphQuery};
use crate::notice::{Code, Notice};
use crate::optimize::encode;

const LINEAR_NOTICE: Notice = Notice::constant(
    Code::Compatibility,
    "To write what its rules version always has, this pipeline runs on the linear engine, and \
    stops if its state does not fit in memory. Rules version 3 has no such limit.",
);

const TOO_LARGE_NOTICE: Notice = Notice::constant(
    Code::Compatibility,
    "The expressions are too long or too deeply nested for a stored graph, so this \
    pipeline runs on the linear engine, and stops if its state does not fit in memory.",
);

/// The metadata's limit for a stored plan.
const LOWERED_BYTES_MAX: usize = 1 << 20;

const MANY_WINDOWS_NOTICE: Notice = Notice::constant(
    Code::SlowPlan,
    "each row is in more than 100,000 windows, so this query is slow and can \
    reach its limit of state. Use a smaller size, or a larger advance, slide or step.",
)
.labeled();

impl GraphQuery {
    /// The warning for windows that only rules versions 1 and 2 accept.
    pub fn windows_notice(&self) -> Option<Notice> {
        let mut windows = self.graph.nodes.iter().filter_map(|node| match &node.kind {
            NodeKind::Aggregate(aggregate) => aggregate.window.as_ref(),
            _ => None,
        });
        windows.any(|it| has_too_many_windows(&it.window)).then_some(MANY_WINDOWS_NOTICE)
    }
}

/// Replaces the linear plan of an action by its graph.
pub(in crate::compile) fn prefer_graph(action: &mut Action, catalog: &Catalog, notices: &mut Vec<Notice>) {
    match action {
        Action::Create { plan, .. } | Action::Insert { plan, .. } => {
            let Some(linear) = plan.linear() else { return };
            match has_equivalent_graph(linear).then(|| lower(linear)) {
                Some(graph) if encode(&graph).is_ok_and(|it| it.len() <= LOWERED_BYTES_MAX) => *plan = graph.into(),
                Some(_) => notices.push(TOO_LARGE_NOTICE),
                None => notices.push(LINEAR_NOTICE),
            }
        }
        Action::Push { plan, upstream_join, columns, limit } => {
            let fields = selected(plan.body.fields(), columns);
            let graph = lower_query(plan, upstream_join.as_deref(), columns, &fields);
            let is_bounded = graph.sources().next().is_some_and(|source| source.bounded);
            let lineage = catalog.get(&plan.source.name).map(|it| Lineage::of_plan(plan, it)).unwrap_or_default();
            *action = Action::Query(Box::new(GraphQuery {
                fatal_rows: crate::compile::FatalRows::None,
                graph,
                result_types: fields.iter().map(|field| lineage.type_of(field).into()).collect(),
                columns: fields.into_iter().map(|field| (field.name, field.data_type)).collect(),
                limit: *limit,
                is_bounded,
                shows_retractions: false,
                client_order: Vec::new(),
                is_analyzed: false,
                timestamps: Some(plan.output.timestamps),
            }));
        }
        Action::AssertRow(assertion) => prefer_graph(&mut assertion.query, catalog, notices),
        _ => {}
    }
}

fn has_equivalent_graph(plan: &Plan) -> bool {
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
