//! Calls with `OVER`: aggregates over the preceding rows by event time, and ranks.

use super::check::expressions;
use super::rank::rank_function;
use super::relation::{Record, Relation};
use super::{Binder, Context};
use crate::compile::fields::ResultFields;
use crate::compile::named_window::window_spec;
use crate::compile::over::{compile_over, partition_keys};
use crate::compile::query::{Item, ItemValue};
use crate::compile::scope::TypedExpr;
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::sql::walk::find_all;
use crate::sql::{Error, Query};
use leat_plan::graph::{NodeKind, Over, RankFunction};
use leat_values::expr::Expr;
use leat_values::value::Type;
use sqlparser::ast::{self, WindowSpec};

pub(super) fn is_over_call(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::Function(call) if call.over.is_some())
}

/// Whether a query has a call with `OVER` other than a rank.
pub(super) fn has_frames(query: &Query) -> bool {
    find_all(expressions(query), is_over_call).into_iter().any(|call| rank_function(call).is_none())
}

fn spec_of(query: &Query, call: &ast::Expr, cx: Context<'_>) -> Result<WindowSpec, Error> {
    match call {
        ast::Expr::Function(ast::Function { over: Some(over), .. }) => {
            window_spec(query, over, cx.session.corrections().chains_named_windows)
        }
        _ => Err(Error::at(location_of(call), "this call has no OVER")),
    }
}

impl Binder<'_> {
    /// Computes the calls with `OVER` in some expressions.
    pub(super) fn over(
        &mut self,
        query: &Query,
        mut input: Relation,
        exprs: &[&ast::Expr],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let has_frames = has_frames(query);
        let (mut framed, mut ranks) = (Vec::<&ast::Expr>::new(), Vec::new());
        let calls = find_all(exprs.iter().copied(), is_over_call);
        // A rank operator keeps only the rows that a later condition can accept.
        let is_plain_rank = |call: &&ast::Expr| {
            rank_function(call).is_some()
                && spec_of(query, call, cx).is_ok_and(|spec| !spec.order_by.is_empty() && spec.window_frame.is_none())
        };
        if self.is_batch && !calls.iter().all(is_plain_rank) {
            return self.analytic(query, input, &calls, cx);
        }
        for call in calls {
            let spec = spec_of(query, call, cx)?;
            match rank_function(call) {
                Some(function) if !self.numbers_by_event_time(&input, function, &spec, has_frames, cx)? => {
                    ranks.push((call, function, spec));
                }
                _ => framed.push(call),
            }
        }
        let first_node = self.graph.nodes.len();
        let specs: Vec<WindowSpec> = framed.iter().map(|call| spec_of(query, call, cx)).collect::<Result<_, _>>()?;
        if self.is_materialized_view {
            let (totals, ordered): (Vec<_>, Vec<_>) =
                framed.into_iter().zip(specs).partition(|(_, spec)| spec.order_by.is_empty());
            input = self.changing_over(query, input, &Vec::from_iter(ordered.into_iter().map(|(call, _)| call)), cx)?;
            input = self.join_partition_totals(input, totals, cx)?;
        } else if self.has_changing_frames(&input, &specs) {
            input = self.changing_over(query, input, &framed, cx)?;
        } else if !framed.is_empty() {
            input = self.add_over(query, input, &framed, cx)?;
        }
        for (call, function, spec) in ranks {
            if input.scope.find_computed(call).is_none() {
                input = self.rank(input, call, function, &spec, cx)?;
            }
        }
        self.expire_keys(first_node, query, cx)?;
        Ok(input)
    }

    /// Whether a rank counts rows in the order of event time. No later row changes such a rank.
    fn numbers_by_event_time(
        &self,
        input: &Relation,
        function: RankFunction,
        spec: &WindowSpec,
        has_frames: bool,
        cx: Context<'_>,
    ) -> Result<bool, Error> {
        let ([order], false) = (spec.order_by.as_slice(), self.has_batch_results()) else { return Ok(false) };
        let time = compile_expr(&order.expr, &mut RowResolver(&input.scope))?.expr;
        let keys = partition_keys(&spec.partition_by, &input.scope, cx.session)?;
        let is_processing_time = input.time.is_processing_time(&time);
        Ok(function == RankFunction::RowNumber
            && matches!(order.options.sort, None | Some(ast::OrderBySort::Asc))
            && order.options.nulls_first.is_none()
            && if is_processing_time { has_frames } else { input.time.is_event_time(&time) }
            && (self.is_append_only(input) || input.window_results.is_some())
            && (has_frames || input.time.window_among(keys.iter().map(|key| &key.expr)).is_none()))
    }

    fn add_over(
        &mut self,
        query: &Query,
        mut input: Relation,
        calls: &[&ast::Expr],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        self.require_append_only(&mut input, "OVER", location_of(calls[0]))?;
        input.scope.lineage = self.lineage(input.node);
        let spec = spec_of(query, calls[0], cx)?;
        let order =
            spec.order_by.first().map(|order| compile_expr(&order.expr, &mut RowResolver(&input.scope))).transpose()?;
        let time = order.and_then(|order| self.await_time(&mut input.time, &order.expr));
        let micros_time = time.and_then(|time| input.time.micros_of(time));
        let items: Vec<Item<'_>> =
            calls.iter().map(|call| Item { name: String::new(), value: ItemValue::Expr(call) }).collect();
        // The caller binds these clauses.
        let mut own = Query { window: None, emit: None, ..query.clone() };
        (own.select.having, own.select.qualify) = (None, None);
        let (plan, result_columns) =
            compile_over(&own, &input.scope, micros_time.or(time).map(Expr::Column).as_slice(), &items, cx.session)?;
        let time = time.ok_or_else(|| Error::at(query.at, "OVER must be ordered by event time, ascending"))?;
        let keys = self.append(&mut input, &plan.keys)?;

        self.drop_null_keys(&mut input, &keys)?;
        let mut columns = self.columns(input.node).to_vec();
        let first_result = columns.len();
        let frame_results = plan.frames.iter().flat_map(|frame| &frame.calls).map(|call| call.result_type.clone());
        let results = frame_results.chain(plan.lags.iter().map(|_| Type::Null)).enumerate();
        columns.extend(results.map(|(index, data_type)| (format!("over_{index}"), data_type)));
        let mut values = ResultFields::of(plan.key, plan.value, result_columns).selected();
        for value in &mut values {
            value.expr.map_columns(&|column| first_result + column - plan.keys.len());
            // The result of a `LAG` is always such a column.
            if let Expr::Column(column) = value.expr {
                columns[column].1 = value.data_type.clone();
            }
        }
        let over = Over {
            keys,
            time,
            micros_time,
            grace_ms: plan.grace_ms,
            frames: plan.frames,
            lags: plan.lags,
            session_gap_ms: None,
            ttl_ms: None,
        };
        let node = self.add(NodeKind::Over(Box::new(over)), vec![input.node], columns)?;
        let mut relation = input.ordered_by_time(node, time);
        relation.record = Record::keyed_by(plan.keys);
        relation.lenient_from = relation.lenient_from.or(Some(first_result));
        for (call, value) in calls.iter().zip(values) {
            relation.scope.add_computed(call, TypedExpr::new(value.expr, value.data_type));
        }
        Ok(relation)
    }
}

impl Relation {
    /// The output of a node that emits each row once the watermark has passed a time column.
    pub(super) fn ordered_by_time(self, node: usize, column: usize) -> Relation {
        let mut time = self.time.clone();
        // Columns that equal it stay time attributes; an earlier time is now behind the watermark.
        if time.is_delayed || !time.windows.is_empty() {
            time.event = vec![column];
            time.windows.retain(|window| window.time == column);
        }
        time.is_delayed |= !time.windows.is_empty();
        (time.row, time.unused_scans) = (Some(column), Vec::new());
        self.subset(node, time)
    }
}
