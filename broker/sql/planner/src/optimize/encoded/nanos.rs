//! A statement that converts a time to its nanoseconds also orders, compares and groups times by them.
//! Otherwise it would show the exact value of the wrong row. Other statements read only the microseconds,
//! and their decoder warns of the rest.

use leat_plan::graph::{Aggregate, JoinMode, Node, NodeKind, Sink, SinkKey, SortKey, WindowFunction};
use leat_plan::{AggregateCall, Function};
use leat_values::expr::function::DESCENDING;
use leat_values::expr::{Expr, Operator};
use leat_values::value::Type;

use super::row::Row;
use crate::notice::{Code, Notice};

pub(super) const INEXACT_KEY: Notice = Notice::constant(
    Code::InexactValue,
    "A time in nanoseconds is a key or an order of which only the microseconds count. Use CAST(x AS BIGINT) there to \
     tell closer times apart.",
);

/// Adds the nanoseconds to the keys of a node, except to those that it emits.
pub(super) fn refine_keys(node: &mut Node, rows: &[Row<'_>]) {
    let Some(row) = rows.first().filter(|it| it.outcome.compares_nanos) else { return };
    match &mut node.kind {
        NodeKind::Sort(order) => row.refine_order(order),
        NodeKind::Rank(rank) => {
            row.refine_partition(&mut rank.partition);
            row.refine_order(&mut rank.order);
        }
        NodeKind::Analytic(analytic) => {
            row.refine_partition(&mut analytic.partition);
            row.refine_order(&mut analytic.order);
            for call in &mut analytic.calls {
                let (WindowFunction::Aggregate(aggregate), [argument, ..]) =
                    (&mut call.function, &mut call.arguments[..])
                else {
                    continue;
                };
                match row.column(*argument) {
                    Some((nanos, Type::BigInt)) if aggregate.function == Function::CountDistinct => *argument = nanos,
                    Some((_, Type::Struct(fields))) if fields.iter().rev().skip(1).any(|it| it.1 == Type::BigInt) => {
                        row.outcome.has_inexact_key.set(true);
                    }
                    _ => {}
                }
            }
        }
        NodeKind::Over(over) => {
            row.refine_partition(&mut over.keys);
            row.note_inexact(&over.micros_time);
        }
        NodeKind::MatchRecognize(plan) => {
            row.refine_order(&mut plan.order);
            row.note_inexact(plan.keys.iter().chain(&plan.micros_time));
        }
        NodeKind::Join(join) => match &join.mode {
            JoinMode::Regular(_) | JoinMode::Interval(_) => {
                for index in 0..join.nulls_match.len() {
                    if let [Some(left), Some(right)] = [0, 1].map(|side| rows[side].nanos(join.keys[side][index])) {
                        join.keys[0].push(left);
                        join.keys[1].push(right);
                        join.nulls_match.push(join.nulls_match[index]);
                    }
                }
            }
            JoinMode::Temporal(temporal) => rows[1].note_inexact(join.keys[1].iter().chain(&temporal.micros_times[1])),
            JoinMode::Lookup(_) => rows[1].note_inexact(&join.keys[1]),
        },
        NodeKind::Normalize(normalize) => row.note_inexact(&normalize.key),
        _ => {}
    }
}

/// Whether the key of the written records has a time without its nanoseconds. Finer groups would overwrite each other.
pub(super) fn truncates_key(sink: &Sink, row: &Row<'_>) -> bool {
    let SinkKey::Fields { fields, .. } = &sink.key else { return false };
    fields.iter().any(|it| row.column(it.column).is_some_and(|it| has_nanos(&it.1)))
}

/// Whether a companion of this type has nanoseconds.
pub(super) fn has_nanos(companion: &Type) -> bool {
    match companion {
        Type::Array(item) | Type::Map(_, item) => has_nanos(item),
        Type::Struct(fields) => fields.iter().any(|it| has_nanos(&it.1)),
        scalar => *scalar == Type::BigInt,
    }
}

/// Appends the nanoseconds to the keys of an aggregate, and returns the positions of the keys that they belong to.
pub(super) fn refine_groups(aggregate: &mut Aggregate, row: &Row<'_>) -> Vec<usize> {
    let found = aggregate.keys.iter().enumerate().filter_map(|(index, &key)| Some((index, row.nanos(key)?)));
    let (positions, nanos): (Vec<_>, Vec<_>) = found.unzip();
    aggregate.keys.extend(nanos);
    positions
}

impl Row<'_> {
    /// The column with the nanoseconds of a time, if the statement compares those.
    fn nanos(&self, column: usize) -> Option<usize> {
        self.if_nanos(|| self.column(column))
    }

    fn nanos_of(&self, time: &Expr) -> Option<Expr> {
        self.if_nanos(|| self.companion(time).filter(|_| !self.is_difference(time)))
    }

    /// Whether an expression is computed from the difference of two times, which can be a number of microseconds.
    fn is_difference(&self, expr: &Expr) -> bool {
        let Expr::Arithmetic(op, _, left, right) = expr else { return false };
        (*op == Operator::Subtract && self.companion(right).is_some()) || self.is_difference(left)
    }

    fn if_nanos<T>(&self, companion: impl FnOnce() -> Option<(T, Type)>) -> Option<T> {
        let (nanos, _) = self.outcome.compares_nanos.then(companion)?.filter(|it| it.1 == Type::BigInt)?;
        self.outcome.nanos_count.update(|count| count + 1);
        Some(nanos)
    }

    fn note_inexact<'c>(&self, columns: impl IntoIterator<Item = &'c usize>) {
        if columns.into_iter().any(|&column| self.nanos(column).is_some()) {
            self.outcome.has_inexact_key.set(true);
        }
    }

    fn refine_partition(&self, keys: &mut Vec<usize>) {
        keys.extend(Vec::from_iter(keys.iter().filter_map(|&key| self.nanos(key))));
    }

    fn refine_order(&self, order: &mut Vec<SortKey>) {
        let with_nanos = |key: &SortKey| [Some(*key), self.nanos(key.column).map(|column| SortKey { column, ..*key })];
        *order = order.iter().flat_map(with_nanos).flatten().collect();
    }

    /// Lets an operation take the nanoseconds if all its operands have them. Beside an ordinary time, only
    /// the microseconds count.
    pub(super) fn refine(&self, expr: &mut Expr) {
        let operands: Vec<&mut Expr> = match expr {
            Expr::Compare(_, left, right) | Expr::Distinct(left, right) => vec![left, right],
            Expr::Between(value, low, high) => vec![value, low, high],
            Expr::In(value, list) => [&mut **value].into_iter().chain(list).collect(),
            Expr::Call(function, key, _) if **function == DESCENDING => key.iter_mut().collect(),
            Expr::Call(function, arguments, _) if function.name() == "EPOCH_NS" => {
                if let Some(nanos) = arguments.first().and_then(|time| self.nanos_of(time)) {
                    *expr = nanos;
                }
                return;
            }
            _ => return,
        };
        if let Some(nanos) = operands.iter().map(|it| self.nanos_of(it)).collect::<Option<Vec<_>>>() {
            operands.into_iter().zip(nanos).for_each(|(operand, nanos)| *operand = nanos);
        }
    }

    /// For the calls that count times, or order by them without returning them. A time is an integer to the
    /// engine, so the types can stay.
    pub(super) fn refine_call(&self, call: &mut AggregateCall) {
        let (keys, is_guarded) = match (call.function, &mut call.argument) {
            (Function::CountDistinct, Some(Expr::Struct(values))) => (&mut values[..], true),
            (Function::CountDistinct, Some(value)) => (std::slice::from_mut(value), true),
            (Function::Min | Function::Max | Function::SortedList { .. }, Some(argument)) => {
                let is_guarded = matches!(argument, Expr::Case(..));
                let row = if let Expr::Case(_, row) = argument { &mut **row } else { argument };
                let Expr::Struct(values) = row else { return };
                let Some((_, keys)) = values.split_last_mut() else { return };
                (keys, is_guarded || matches!(call.function, Function::SortedList { .. }))
            }
            _ => return,
        };
        // `ANY_VALUE` returns its struct, and can look like a row that starts with sort keys.
        let is_descending = |key: &Expr| matches!(key, Expr::Call(function, ..) if **function == DESCENDING);
        let is_sort_row = is_guarded || keys.iter().any(|key| is_descending(key) || matches!(key, Expr::IsNull(_)));
        for key in keys {
            match self.nanos_of(key) {
                Some(nanos) if is_sort_row => *key = nanos,
                Some(_) => self.outcome.has_inexact_key.set(true),
                None => {}
            }
        }
    }
}
