//! Window functions in a continuous statement whose rows change, or are not ordered by event time.
//! Each call must read a bounded number of neighbors, which then bounds the work for a change.

use super::relation::{Record, Relation};
use super::time::Time;
use super::values::evaluate;
use super::{Binder, Context};
use crate::compile::typer::{RowResolver, compile_expr};
use crate::notice::{Code, Notice};
use crate::sql::{Error, Query};
use leat_plan::Field;
use leat_plan::graph::{JoinMode, NodeId, NodeKind, Reach, WindowBound, WindowCall, WindowFunction};
use sqlparser::ast::{self, WindowSpec};
use sqlparser::tokenizer::Location;

const REACH_ROWS_MAX: u64 = 1000;
const COLLECTING_REACH_ROWS_MAX: u64 = 100;

/// How far a call can read on each side of its row. If it collects the values of each frame, the work
/// for a change is quadratic in that.
fn reach_rows_max(call: &WindowCall) -> u64 {
    match &call.function {
        WindowFunction::Aggregate(aggregate) if aggregate.function.collects_values() => COLLECTING_REACH_ROWS_MAX,
        _ => REACH_ROWS_MAX,
    }
}

/// The offsets of the first and the last row that a call reads, if they are constant.
fn offsets(call: &WindowCall, inputs: &[Field], at: Location) -> Option<[i64; 2]> {
    let number = || {
        let expr = Some(&inputs[call.arguments[1]].expr).filter(|expr| expr.is_constant())?;
        evaluate(expr, &[], at).ok()?.as_int()
    };
    match (&call.function, call.frame.map(|frame| (frame.start, frame.end))) {
        (WindowFunction::Lag, _) if call.filter.is_none() => Some([number()?.saturating_neg(); 2]),
        (WindowFunction::Lead, _) if call.filter.is_none() => Some([number()?; 2]),
        (WindowFunction::NthValue, _) if number()? < 1 => None,
        (_, Some((WindowBound::Rows(start), WindowBound::Rows(end)))) => Some([start, end]),
        _ => None,
    }
}

impl Binder<'_> {
    /// Whether later rows can change the results of calls with these windows.
    pub(super) fn has_changing_frames(&self, input: &Relation, specs: &[WindowSpec]) -> bool {
        let value = |order: &ast::OrderByExpr| compile_expr(&order.expr, &mut RowResolver(&input.scope));
        let has_value_order = |spec: &WindowSpec| {
            spec.order_by.first().is_some_and(|it| value(it).is_ok_and(|it| !input.time.is_processing_time(&it.expr)))
        };
        let has_time_order = |spec: &WindowSpec| {
            let [order] = spec.order_by.as_slice() else { return false };
            matches!(order.options.sort, None | Some(ast::OrderBySort::Asc))
                && order.options.nulls_first.is_none()
                && value(order).is_ok_and(|it| input.time.is_event_time(&it.expr))
        };
        let is_stream = self.is_append_only(input) || input.window_results.is_some();
        self.session.corrections().has_changing_over
            && specs.iter().all(has_value_order)
            && !(is_stream && specs.iter().all(has_time_order))
    }

    pub(super) fn changing_over(
        &mut self,
        query: &Query,
        input: Relation,
        calls: &[&ast::Expr],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        if calls.is_empty() {
            return Ok(input);
        }
        if self.is_append_only(&input) && !self.is_materialized_view {
            self.notice(Notice::warning(
                Code::StateGrowth,
                "OVER is not ordered by event time, so its state grows with every row, and later rows change its \
                 results. To avoid both, order it only by ROWTIME or the column of timestamp= or WATERMARK FOR, \
                 ascending.",
            ));
        }
        if self.reads_lookup(input.node) {
            let notice = Notice::new(
                Code::Semantics,
                "The join before OVER is a lookup, so a change of its table does not update earlier results. In a \
                 MATERIALIZED VIEW it does.",
            );
            self.notice(notice);
        }
        let input = self.normalize(input)?;
        let mut output = self.analytic(query, input, calls, cx)?;
        (self.is_flat, output.time, output.record.is_final) = (false, Time::default(), None);
        if !output.record.is_key_unique {
            output.record = Record::default();
        }
        Ok(output)
    }

    pub(super) fn has_analytic(&self) -> bool {
        self.graph.nodes.iter().any(|node| matches!(node.kind, NodeKind::Analytic(_)))
    }

    /// Extends the remedy of an error about changing results, which a missing event time can cause.
    pub(super) fn suggest_event_time(&self, mut error: Error) -> Error {
        if let Some(expected) = error.expected.as_mut().filter(|_| self.has_analytic()) {
            expected.push_str("; or OVER on a STREAM in the order of ROWTIME, timestamp= or WATERMARK FOR");
        }
        error
    }

    fn reads_lookup(&self, node: NodeId) -> bool {
        let (mut reads, constant) = (Vec::<bool>::new(), self.graph.constant());
        for node in &self.graph.nodes[..=node] {
            let is_lookup = matches!(&node.kind, NodeKind::Join(join) if matches!(join.mode, JoinMode::Lookup(_)));
            reads.push((is_lookup && !constant[node.inputs[1]]) || node.inputs.iter().any(|&input| reads[input]));
        }
        reads[node]
    }

    /// Extends `reach` to the rows that a call reads. Its arguments are indexes of `inputs`.
    pub(super) fn extend_reach(
        &self,
        reach: &mut Reach,
        call: &WindowCall,
        inputs: &[Field],
        at: Location,
    ) -> Result<(), Error> {
        let rows_max = reach_rows_max(call);
        let is_near = |offsets: &[i64; 2]| offsets.iter().all(|offset| offset.unsigned_abs() <= rows_max);
        let Some([first, last]) = offsets(call, inputs, at).filter(is_near) else {
            let (subject, remedy) = match self.is_materialized_view {
                true => ("in a materialized view, OVER with ORDER BY", "CREATE STREAM ... AS"),
                false => (
                    "OVER that is not append-only and ordered by event time",
                    "a STREAM in the order of ROWTIME, timestamp= or WATERMARK FOR",
                ),
            };
            let message = format!("{subject} can read only a fixed number of rows, up to {rows_max} on each side");
            return Err(Error::unsupported(at, message).expected(format!(
                "a frame like ROWS 10 PRECEDING; LAG or LEAD by a constant, without IGNORE NULLS; {remedy}; or a batch query"
            )));
        };
        reach.preceding = reach.preceding.max(first.min(0).unsigned_abs());
        reach.following = reach.following.max(last.max(0).unsigned_abs());
        Ok(())
    }
}
