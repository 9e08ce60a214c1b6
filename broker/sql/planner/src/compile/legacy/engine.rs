//! Chooses the engine of a statement that the linear engine can run: the graph, wherever that
//! writes the same records.

use leat_plan::graph::{Graph, NodeKind};
use leat_plan::{Aggregate, Body, Emit, PhysicalPlan, Plan, Window};
use leat_values::expr::Expr;

use super::lower::lower;
use crate::compile::bind::PlainWindow;
use crate::compile::chain::Input;
use crate::compile::grouped::has_too_many_windows;
use crate::compile::{GraphQuery, Session};
use crate::notice::{Code, Notice};
use crate::optimize::encode;

const LINEAR_NOTICE: Notice = Notice::constant(
    Code::Compatibility,
    "To write what its rules version always has, this pipeline runs on the linear engine, and stops if its state does \
     not fit in memory. Rules version 3 has no such limit.",
);

const TOO_LARGE_NOTICE: Notice = Notice::constant(
    Code::Compatibility,
    "The expressions are too long or too deeply nested for a stored graph, so this pipeline runs on the linear \
     engine, and stops if its state does not fit in memory.",
);

/// The metadata's limit for a stored plan.
const LOWERED_BYTES_MAX: usize = 1 << 20;

const MANY_WINDOWS_NOTICE: Notice = Notice::constant(
    Code::SlowPlan,
    "each row is in more than 100,000 windows, so this query is slow and can reach its limit of state. Use a smaller \
     size, or a larger advance, slide or step.",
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

/// The graph of a linear plan, or else that plan.
pub(super) fn choose(plan: Plan, session: &Session, notices: &mut Vec<Notice>) -> PhysicalPlan {
    let is_equivalent =
        !plan.source.upstream_watermark && !matches!(&plan.body, Body::Aggregate(it) if !is_supported(it));
    usable(|| lower(&plan), is_equivalent, session, notices).map_or_else(|| plan.into(), PhysicalPlan::from)
}

/// The graph of a plain window, unless an earlier release ran the statement on the linear engine.
pub(in crate::compile) fn window_plan(window: PlainWindow<'_>, session: &Session) -> (PhysicalPlan, Vec<Notice>) {
    let mut notices = window.notices.clone();
    if let Some(graph) = usable(|| window.graph(), is_supported(&window.aggregate), session, &mut notices) {
        return (graph.into(), notices);
    }
    let PlainWindow { input: Input { source, explode, filter }, aggregate, output, .. } = window;
    (Plan { source, filter, explode, body: Body::Aggregate(Box::new(aggregate)), output }.into(), notices)
}

fn usable(
    graph: impl FnOnce() -> Graph,
    is_equivalent: bool,
    session: &Session,
    notices: &mut Vec<Notice>,
) -> Option<Graph> {
    if !session.corrections().lowers_linear_plans {
        return None;
    }
    match is_equivalent.then(graph) {
        Some(graph) if encode(&graph).is_ok_and(|it| it.len() <= LOWERED_BYTES_MAX) => return Some(graph),
        Some(_) => notices.push(TOO_LARGE_NOTICE),
        None => notices.push(LINEAR_NOTICE),
    }
    None
}

fn is_supported(aggregate: &Aggregate) -> bool {
    !has_too_many_windows(&aggregate.window) && keeps_its_keys(aggregate)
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
