//! Evaluates the filters and arguments of aggregate calls, each expression at most once per row.

mod chunk;

use std::ops::Range;

use leat_plan::AggregateCall;
use leat_plan::aggregate::Accumulator;
use leat_rows::codec::{note_negative_zero, tag};
use leat_rows::{Meta, Row};
use leat_values::expr::{EvalError, Expr, SuppressedFailures};

pub(crate) use self::chunk::ChunkArguments;
use crate::eval::Evaluator;
use crate::operator::Context;
use crate::side_outputs::Cause;

/// The argument of `COUNT(*)`: any value that is not null.
const WHOLE_ROW: &[u8] = &[tag::TRUE];

#[derive(Debug)]
struct Call {
    call: AggregateCall,
    takes_numbers: bool,
    has_distinct_doubles: bool,
    filter: Option<usize>,
    argument: Option<usize>,
    /// Without a filter, an argument that is just a column is read from the row.
    column: Option<usize>,
    /// The argument of the current row in `fields`; empty if the call skips the row.
    field: Range<usize>,
}

impl Call {
    /// Returns whether the call takes this argument, and notes a distinct value of -0.0.
    #[inline(always)]
    fn admit(&self, field: &[u8]) -> bool {
        if self.has_distinct_doubles {
            note_negative_zero(field);
        }
        !self.call.ignores(field)
    }
}

/// The arguments of one row at a time.
#[derive(Debug)]
pub(crate) struct Arguments {
    calls: Vec<Call>,
    has_expressions: bool,
    /// The distinct filters, and whether the current row passes each.
    filters: Vec<(Evaluator, bool)>,
    /// The distinct arguments, and where they are in `fields` once a call has needed them.
    arguments: Vec<(Evaluator, Option<Range<usize>>)>,
    fields: Vec<u8>,
    failures: SuppressedFailures,
}

/// The index of an expression among the distinct ones, to which it is added if it is new.
fn intern(distinct: &mut Vec<Expr>, expr: &Expr) -> usize {
    distinct.iter().position(|other| other == expr).unwrap_or_else(|| {
        distinct.push(expr.clone());
        distinct.len() - 1
    })
}

fn argument_column(call: &AggregateCall) -> Option<usize> {
    let argument = match call.argument.as_ref()? {
        Expr::Cast { operand, from, to, .. } if from == to => operand,
        argument => argument,
    };
    if let Expr::Column(column) = *argument { Some(column) } else { None }
}

impl Arguments {
    pub(crate) fn new(calls: &[AggregateCall]) -> Arguments {
        let (mut filters, mut arguments) = (Vec::new(), Vec::new());
        let calls = calls.iter().map(|call| Call {
            call: call.clone(),
            takes_numbers: Accumulator::takes_numbers(call),
            has_distinct_doubles: call.function.is_distinct() && call.argument_type.has_double(),
            filter: call.filter.as_ref().map(|filter| intern(&mut filters, filter)),
            argument: call.argument.as_ref().map(|argument| intern(&mut arguments, argument)),
            column: argument_column(call).filter(|_| call.filter.is_none()),
            field: 0..WHOLE_ROW.len(),
        });
        let calls: Vec<Call> = calls.collect();
        Arguments {
            has_expressions: calls.iter().any(|it| it.column.is_none() && it.filter.or(it.argument).is_some()),
            calls,
            filters: filters.iter().map(|filter| (Evaluator::new(filter), false)).collect(),
            arguments: arguments.iter().map(|argument| (Evaluator::new(argument), None)).collect(),
            fields: WHOLE_ROW.to_vec(),
            failures: SuppressedFailures::default(),
        }
    }

    /// Makes `row` the current row. If an expression fails, rejects the row and returns false.
    #[inline(always)]
    pub(crate) fn load(&mut self, row: Row<'_>, meta: &Meta, cx: &mut Context<'_>) -> bool {
        !self.has_expressions || self.evaluate_or_reject(row, meta, cx)
    }

    fn evaluate_or_reject(&mut self, row: Row<'_>, meta: &Meta, cx: &mut Context<'_>) -> bool {
        let outcome = self.evaluate(row);
        if self.failures.take() {
            cx.side.failed(meta);
        }
        outcome.map_err(|reason| reject(row, meta, reason, cx)).is_ok()
    }

    /// Like [`Arguments::load`], for a caller that reports the failure.
    pub(crate) fn evaluate(&mut self, row: Row<'_>) -> Result<(), EvalError> {
        for (filter, passes) in &mut self.filters {
            *passes = filter.is_true(row, &self.failures)?;
        }
        self.fields.truncate(WHOLE_ROW.len());
        self.arguments.iter_mut().for_each(|(_, field)| *field = None);
        for call in self.calls.iter_mut().filter(|call| call.column.is_none()) {
            call.field = 0..0;
            // An argument that would fail is not evaluated for a row that its filter excludes.
            if call.filter.is_some_and(|filter| !self.filters[filter].1) {
                continue;
            }
            let field = match call.argument.map(|argument| &mut self.arguments[argument]) {
                None => 0..WHOLE_ROW.len(),
                Some((_, Some(field))) => field.clone(),
                Some((argument, field)) => {
                    let start = self.fields.len();
                    argument.write(row, &self.failures, &mut self.fields)?;
                    field.insert(start..self.fields.len()).clone()
                }
            };
            if call.admit(&self.fields[field.clone()]) {
                call.field = field;
            }
        }
        Ok(())
    }

    /// A call's encoded argument; empty if the call skips the current row.
    #[inline(always)]
    pub(crate) fn get<'a>(&'a self, row: Row<'a>, call: usize) -> &'a [u8] {
        let call = &self.calls[call];
        match call.column.map(|column| row.field(column)) {
            Some(field) if !call.admit(field) => &[],
            Some(field) => field,
            None => &self.fields[call.field.clone()],
        }
    }

    pub(crate) fn iter<'a>(&'a self, row: Row<'a>) -> impl Iterator<Item = &'a [u8]> {
        (0..self.calls.len()).map(move |call| self.get(row, call))
    }
}

pub(super) fn reject(row: Row<'_>, meta: &Meta, reason: EvalError, cx: &mut Context<'_>) {
    cx.counts.rejected += meta.weight.max(0).unsigned_abs();
    cx.side.push(0, row, meta, Cause::Rejected(reason));
}

/// The time in a column of a row. Rejects the row if it is null.
#[inline]
pub(crate) fn event_time(row: Row<'_>, column: usize, meta: &Meta, cx: &mut Context<'_>) -> Option<i64> {
    let time = row.int(column);
    if time.is_none() {
        reject(row, meta, EvalError::new("the event time is null"), cx);
    }
    time
}
