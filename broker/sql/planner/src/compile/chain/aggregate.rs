//! The aggregation of a stream. Its keys and calls keep their order, which stored state depends on.
//!
//! ```text
//!   [scan > unnest > calc > partial] ==> [final > calc > sink]
//! ```

use leat_plan::graph::{Aggregate, AggregateWindow, Distribution, Graph, NodeKind, Phase, StageKind};
use leat_plan::{AggregateCall, Field, Output, Window};
use leat_values::expr::Expr;
use leat_values::value::Type;

use super::{Chain, Input, TRUE, append, field, sink};
use crate::optimize::expressions::{can_fail, columns_of, conjunction};

pub(in crate::compile) fn pipeline(input: &Input, aggregate: &leat_plan::Aggregate, output: &Output) -> Graph {
    let (mut sink, mut fields) = sink(output, (&aggregate.key, &aggregate.value), aggregate.window != Window::None);
    if aggregate.window != Window::None {
        let is_final = Expr::Column(aggregate.keys.len() + 2 + aggregate.calls.len());
        sink.is_final = Some(append(&mut fields, field("is_final", Type::Boolean, is_final)));
    }
    Graph { reconciles_tables: true, ..results(input, aggregate, fields).write(sink) }
}

/// Aggregates the rows, and computes these fields of each group row.
fn results(input: &Input, aggregate: &leat_plan::Aggregate, fields: Vec<Field>) -> Chain {
    let keys = aggregate.keys.iter().filter_map(|key| evaluate(&key.expr));
    let all = keys.chain(aggregate.calls.iter().filter_map(evaluate_call)).collect();
    let succeeds = evaluate_if(input.filter.as_ref(), conjunction(all));
    let mut chain = Chain::scan(input, Vec::new(), watermark_filter(input, succeeds));
    let partial = select_input(&mut chain, input, aggregate);
    merge(chain, partial, fields)
}

/// Appends both phases of an aggregate, whose keys are the first columns, and computes `fields`.
pub(in crate::compile) fn merge(mut chain: Chain, partial: Aggregate, fields: Vec<Field>) -> Chain {
    let mut columns = chain.columns()[..partial.keys.len()].to_vec();
    let exchanged: Vec<_> = columns.iter().cloned().chain([("partial".to_owned(), Type::Bytes)]).collect();
    chain.push(NodeKind::Aggregate(Box::new(partial.clone())), exchanged.clone());
    chain.graph.stages.push(StageKind::Keyed);
    chain.push(NodeKind::Exchange(Distribution::Hash(partial.keys.clone())), exchanged);

    columns.extend(["window_start", "window_end"].map(|name| (name.to_owned(), Type::BigInt)));
    let calls = partial.calls.iter().enumerate();
    columns.extend(calls.map(|(index, call)| (format!("aggregate_{index}"), call.result_type.clone())));
    columns.push(("is_final".to_owned(), Type::Boolean));
    chain.push(NodeKind::Aggregate(Box::new(Aggregate { phase: Phase::Final, ..partial })), columns);
    let is_strict = chain.graph.is_strict;
    chain.calc(Vec::new(), fields.into_iter().map(|field| if is_strict { field } else { or_null(field) }).collect());
    chain
}

/// Filters the rows, and keeps their keys, the columns that the calls read, and their time. Returns
/// the partial phase that reads these.
fn select_input(chain: &mut Chain, input: &Input, aggregate: &leat_plan::Aggregate) -> Aggregate {
    let mut filters = Vec::from_iter(input.filter.clone());
    if input.source.drops_null_keys {
        // A failing argument rejects even a row that belongs to no group.
        filters.extend(aggregate.calls.iter().filter_map(evaluate_call));
        filters.extend(aggregate.keys.iter().map(|key| is_not_null(&key.expr)));
    }
    let mut fields: Vec<Field> = aggregate.keys.iter().map(|key| chain.field(key)).collect();
    let mut calls = aggregate.calls.clone();
    for expr in calls.iter_mut().flat_map(|call| call.argument.iter_mut().chain(&mut call.filter)) {
        *expr = chain.expr(expr);
        for column in columns_of(expr) {
            if fields.iter().all(|field| field.expr != Expr::Column(column)) {
                fields.push(chain.column(column));
            }
        }
        expr.map_columns(&|column| fields.iter().take_while(|field| field.expr != Expr::Column(column)).count());
    }
    let window = (aggregate.window != Window::None).then(|| AggregateWindow {
        window: aggregate.window.clone(),
        time: append(&mut fields, chain.column(chain.time)),
        grace_ms: aggregate.grace_ms,
        is_grace_explicit: aggregate.is_grace_explicit,
        emit: aggregate.emit,
        retention_ms: aggregate.retention_ms,
        kafka_streams_windows: aggregate.kafka_streams_windows,
    });
    let filters = filters.iter().map(|filter| chain.expr(filter)).collect();
    chain.calc(filters, fields);
    Aggregate {
        keys: (0..aggregate.keys.len()).collect(),
        calls,
        window,
        having: aggregate.having.clone(),
        has_changing_input: false,
        keeps_empty_groups: false,
        emits_empty_result: false,
        ttl_ms: None,
        is_batch: false,
        phase: Phase::Partial,
    }
}

/// Neither a row that an expression rejects nor a record without elements advances the watermark.
/// `succeeds` fails for such a row. The scan can evaluate it only if it reads no element.
pub(in crate::compile) fn watermark_filter(input: &Input, succeeds: Option<Expr>) -> Option<Expr> {
    let has_elements = |array: &Expr| {
        let is_not_empty = Expr::Distinct(array.clone().into(), Expr::Array(Vec::new()).into());
        Expr::And(is_not_null(array).into(), is_not_empty.into())
    };
    let has_rows = input.explode.iter().map(has_elements).reduce(|a, b| Expr::Or(a.into(), b.into()));
    let succeeds = succeeds.filter(|it| columns_of(it).iter().all(|&column| column < input.source.columns.len()));
    conjunction(has_rows.into_iter().chain(succeeds).collect())
}

/// After an exchange, there is no record that could be rejected.
pub(in crate::compile) fn or_null(field: Field) -> Field {
    if can_fail(&field.expr) { Field { expr: Expr::OrNull(field.expr.into()), ..field } } else { field }
}

pub(in crate::compile) fn is_not_null(expr: &Expr) -> Expr {
    Expr::Not(Expr::IsNull(expr.clone().into()).into())
}

/// A condition that is true unless it fails as `expr` does; `None` if that cannot fail.
pub(in crate::compile) fn evaluate(expr: &Expr) -> Option<Expr> {
    can_fail(expr).then(|| Expr::Case(vec![(Expr::IsNull(expr.clone().into()), TRUE)], TRUE.into()))
}

/// Like [`evaluate`], for a filter, and a condition on the rows that pass it.
pub(in crate::compile) fn evaluate_if(filter: Option<&Expr>, then: Option<Expr>) -> Option<Expr> {
    match (filter, then) {
        (Some(filter), Some(then)) => Some(Expr::Case(vec![(filter.clone(), then)], TRUE.into())),
        (Some(filter), None) => evaluate(filter),
        (None, then) => then,
    }
}

fn evaluate_call(call: &AggregateCall) -> Option<Expr> {
    evaluate_if(call.filter.as_ref(), call.argument.as_ref().and_then(evaluate))
}
