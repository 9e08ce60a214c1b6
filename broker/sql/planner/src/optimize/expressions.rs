//! What the rewrites do with expressions, and with the column references of nodes.

use leat_plan::AggregateCall;
use leat_plan::graph::{
    Calc, Graph, JoinMode, MatchRecognize, Node, NodeId, NodeKind, RankMode, Reference, RowsPerMatch, SinkKey,
};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

/// The columns that an expression reads, each as often as it does.
pub(crate) fn columns_of(expr: &Expr) -> Vec<usize> {
    let mut columns = Vec::new();
    expr.for_each_column(&mut |column| columns.push(column));
    columns
}

/// Whether repeating an expression costs next to nothing.
pub(crate) fn is_trivial(expr: &Expr) -> bool {
    match expr {
        Expr::Column(_) | Expr::Literal(_) => true,
        Expr::Field(operand, _) => is_trivial(operand),
        _ => false,
    }
}

/// Whether an expression might fail for some row.
pub(crate) fn can_fail(expr: &Expr) -> bool {
    match expr {
        Expr::Column(_) | Expr::Literal(_) | Expr::OrNull(_) => false,
        Expr::Call(function, arguments, _) if function.is_comparison_key() => arguments.iter().any(can_fail),
        Expr::Compare(..)
        | Expr::And(..)
        | Expr::Or(..)
        | Expr::Not(_)
        | Expr::IsNull(_)
        | Expr::Distinct(..)
        | Expr::Between(..)
        | Expr::In(..)
        | Expr::Field(..)
        | Expr::Matches(..) => {
            let mut has_failing_operand = false;
            expr.for_each_child(&mut |child| has_failing_operand |= can_fail(child));
            has_failing_operand
        }
        _ => true,
    }
}

pub(crate) fn depth(expr: &Expr) -> usize {
    let mut deepest = 0;
    expr.for_each_child(&mut |child| deepest = deepest.max(depth(child)));
    deepest + 1
}

/// The number of operands and operators.
pub(crate) fn size_of(expr: &Expr) -> usize {
    let mut size = 1;
    expr.for_each_child(&mut |child| size += size_of(child));
    size
}

/// Replaces each column by the expression that computes it.
pub(crate) fn substitute(expr: &mut Expr, projection: &[Expr]) {
    match expr {
        Expr::Column(column) => *expr = projection[*column].clone(),
        _ => expr.for_each_child_mut(&mut |child| substitute(child, projection)),
    }
}

/// Appends the operands of a chain of `AND`, in order.
pub(crate) fn split_conjuncts(expr: Expr, conjuncts: &mut Vec<Expr>) {
    match expr {
        Expr::And(left, right) => [left, right].into_iter().for_each(|operand| split_conjuncts(*operand, conjuncts)),
        other => conjuncts.push(other),
    }
}

/// The conjunction of conditions, as a balanced tree.
pub(crate) fn conjunction(mut conjuncts: Vec<Expr>) -> Option<Expr> {
    if conjuncts.len() < 2 {
        return conjuncts.pop();
    }
    let right = conjuncts.split_off(conjuncts.len() / 2);
    Some(Expr::And(conjunction(conjuncts)?.into(), conjunction(right)?.into()))
}

/// True for an upsert that deletes its key, or that no longer passes a condition.
pub(crate) fn deleted_unless(deleted: Expr, condition: Expr) -> Expr {
    let literal = |value| Expr::Literal(Value::Bool(value));
    Expr::Case(vec![(deleted, literal(true)), (condition, literal(false))], literal(true).into())
}

/// Appends a `Calc` that passes on some columns of the rows of `input` that meet the filters.
pub(super) fn push_selection(graph: &mut Graph, input: NodeId, filters: Vec<Expr>, columns: &[usize]) -> NodeId {
    let calc = Calc { filters, projection: columns.iter().map(|&column| Expr::Column(column)).collect() };
    let columns = columns.iter().map(|&column| graph.nodes[input].columns[column].clone()).collect();
    graph.push(Node::new(NodeKind::Calc(calc), vec![input], columns))
}

/// Appends a `Calc` that passes on the rows of `input` that meet the filters.
pub(super) fn push_filter(graph: &mut Graph, input: NodeId, filters: Vec<Expr>) -> NodeId {
    let columns: Vec<usize> = (0..graph.nodes[input].columns.len()).collect();
    push_selection(graph, input, filters, &columns)
}

/// Appends a `Calc` with the columns of `input`, and further ones after them.
pub(super) fn push_columns(graph: &mut Graph, input: NodeId, further: Vec<(Expr, (String, Type))>) -> NodeId {
    let own = graph.nodes[input].columns.iter().enumerate().map(|(at, column)| (Expr::Column(at), column.clone()));
    let (projection, columns) = own.chain(further).unzip();
    graph.push(Node::new(NodeKind::Calc(Calc { filters: Vec::new(), projection }), vec![input], columns))
}

/// The input columns with which the output of a pattern starts.
pub(crate) fn passed_columns(plan: &MatchRecognize, arity: usize) -> Vec<usize> {
    if plan.rows == RowsPerMatch::One { plan.keys.clone() } else { (0..arity).collect() }
}

/// Replaces each reference of a logical node to a column of an input by `map(port, column)`. A
/// join's condition is left alone, since it spans both inputs. The aggregates of a pattern also
/// refer to two columns after those of the input.
pub(crate) fn map_references(kind: &mut NodeKind, map: &dyn Fn(usize, usize) -> usize) {
    let left = |column: &mut usize| *column = map(0, *column);
    let right = |column: &mut usize| *column = map(1, *column);
    let expr = |expr: &mut Expr| expr.map_columns(&|column| map(0, column));
    let call = |call: &mut AggregateCall| call.argument.iter_mut().chain(&mut call.filter).for_each(expr);
    match kind {
        NodeKind::Scan(_)
        | NodeKind::Values(_)
        | NodeKind::Union
        | NodeKind::Recursion(_)
        | NodeKind::Exchange(_)
        | NodeKind::Collect => {}
        NodeKind::Calc(calc) => calc.filters.iter_mut().chain(&mut calc.projection).for_each(expr),
        NodeKind::Unnest(unnest) => unnest.arrays.iter_mut().for_each(left),
        NodeKind::Window(window) => left(&mut window.time),
        NodeKind::TemporalFilter(it) => it.columns.iter_mut().chain(&mut it.key).for_each(left),
        NodeKind::Sleep { seconds } => left(seconds),
        NodeKind::LateFilter(filter) => left(&mut filter.time),
        NodeKind::Changelog(it) => it.key.iter_mut().chain([&mut it.deleted, &mut it.event]).for_each(left),
        NodeKind::Normalize(it) => it.key.iter_mut().chain([&mut it.deleted]).chain(&mut it.timestamp).for_each(left),
        NodeKind::Materialize { key } => key.iter_mut().for_each(left),
        NodeKind::Analytic(analytic) => analytic.for_each_column(left),
        NodeKind::Sort(order) => order.iter_mut().map(|key| &mut key.column).for_each(left),
        NodeKind::Aggregate(aggregate) => {
            aggregate.keys.iter_mut().chain(aggregate.window.as_mut().map(|window| &mut window.time)).for_each(left);
            aggregate.calls.iter_mut().for_each(call);
        }
        NodeKind::Over(over) => {
            over.keys.iter_mut().chain([&mut over.time]).chain(&mut over.micros_time).for_each(left);
            over.frames.iter_mut().flat_map(|frame| &mut frame.calls).for_each(call);
            over.lags.iter_mut().map(|lag| &mut lag.argument).for_each(expr);
        }
        NodeKind::MatchRecognize(plan) => {
            plan.keys.iter_mut().chain(&mut plan.time).chain(&mut plan.micros_time).for_each(left);
            plan.order.iter_mut().map(|key| &mut key.column).for_each(left);
            for reference in plan.references_mut() {
                match reference {
                    Reference::Column(_, column) => left(column),
                    Reference::Aggregate(_, aggregate) => call(aggregate),
                    _ => {}
                }
            }
        }
        NodeKind::Rank(rank) => {
            rank.partition.iter_mut().chain(rank.order.iter_mut().map(|key| &mut key.column)).for_each(left);
            if let RankMode::AtWatermark { time } = &mut rank.mode {
                left(time);
            }
        }
        NodeKind::Join(join) => {
            join.keys[0].iter_mut().for_each(left);
            join.keys[1].iter_mut().for_each(right);
            let (times, deleted, wait) = match &mut join.mode {
                JoinMode::Regular(_) => (None, None, None),
                JoinMode::Interval(interval) => (Some(&mut interval.times), None, None),
                JoinMode::Lookup(lookup) => (None, lookup.deleted.as_mut(), lookup.wait.as_mut()),
                JoinMode::Temporal(it) => {
                    it.micros_times[0].iter_mut().for_each(left);
                    it.micros_times[1].iter_mut().for_each(right);
                    (Some(&mut it.times), it.deleted.as_mut(), it.wait.as_mut())
                }
            };
            if let Some([left_time, right_time]) = times {
                left(left_time);
                right(right_time);
            }
            deleted.into_iter().for_each(right);
            if let Some(wait) = wait {
                wait.record.iter_mut().flatten().chain([&mut wait.time]).for_each(left);
            }
        }
        NodeKind::Sink(sink) => {
            match &mut sink.key {
                SinkKey::None => {}
                SinkKey::Raw(column) => left(column),
                SinkKey::Fields { fields, unless_null, .. } => {
                    fields.iter_mut().map(|field| &mut field.column).chain(unless_null).for_each(left);
                }
            }
            sink.value.iter_mut().map(|field| &mut field.column).for_each(left);
            let optional = [&mut sink.deleted, &mut sink.headers, &mut sink.is_final, &mut sink.timestamp];
            optional.into_iter().flatten().for_each(left);
        }
    }
}
