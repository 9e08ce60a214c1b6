//! Lowers the linear plan of a query: the graph of its pipeline, with the client in place of the sink.

use leat_plan::graph::{NodeKind, StageKind};
use leat_plan::{Body, ColumnOrigin, Field, Plan};
use leat_values::expr::Expr;
use leat_values::value::Type;

use super::{lower, projection};
use crate::compile::ResultColumn;
use crate::compile::chain::{Chain, field};

/// `selected` has the fields of `columns`. `upstream_join` is the join whose results the plan reads.
pub(in crate::compile::legacy) fn lower_query(
    plan: &Plan,
    upstream_join: Option<&Plan>,
    columns: &[ResultColumn],
    selected: &[Field],
) -> Chain {
    let results = match (&plan.body, upstream_join) {
        (Body::Project { .. }, _) => return projection::query(plan, selected),
        (_, Some(join)) => after_join(join, plan),
        (_, None) => Chain::without_sink(lower(plan)),
    };
    results.select(columns, plan.body.fields().0.len())
}

/// Puts a join in place of the plan's scan.
fn after_join(join: &Plan, plan: &Plan) -> Chain {
    let (mut chain, key_count) = (Chain::without_sink(lower(join)), join.body.fields().0.len());
    let time = field("event_time", Type::BigInt, Expr::Column(chain.columns().len()));
    // In a joined row, the stream's time follows its keys and values.
    if let Body::Join(join) = &join.body
        && let Some(node) = chain.graph.nodes.last_mut()
        && let NodeKind::Calc(calc) = &mut node.kind
    {
        calc.projection.push(Expr::Column(join.stream_keys.len() + join.stream_projection.len()));
        node.columns.push((time.name.clone(), Type::BigInt));
    }
    let scanned = plan.source.columns.iter().map(|column| match column.origin {
        ColumnOrigin::Key(index) => chain.column(index),
        ColumnOrigin::Value(index) => chain.column(key_count + index),
        _ => time.clone(),
    });
    let fields = scanned.chain([time.clone()]).collect();
    chain.calc(Vec::new(), fields);
    for node in Chain::without_sink(lower(plan)).graph.nodes.into_iter().skip(1) {
        if let NodeKind::Exchange(_) = node.kind {
            chain.graph.stages.push(StageKind::Keyed);
        }
        chain.push(node.kind, node.columns);
    }
    chain
}
