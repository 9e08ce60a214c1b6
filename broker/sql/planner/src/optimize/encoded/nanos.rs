//! A statement that converts a time to its nanoseconds also orders, compares and groups times by them.
//! Otherwise it would show the exact value of the wrong row. Other statements read only the microseconds,
//! and their decoder warns of the rest.

use leat_plan::graph::{Graph, JoinMode, Node, NodeId, NodeKind, Recursion, Sink, SortKey, WindowFunction};
use leat_plan::{AggregateCall, Function};
use leat_values::expr::Expr;
use leat_values::expr::function::DESCENDING;
use leat_values::value::{Type, Value};

use super::row::{Row, shifted_time};
use crate::notice::{Code, Notice};
use crate::optimize::unique_keys;

pub(super) const INEXACT_KEY: Notice = Notice::constant(
    Code::InexactValue,
    "A time in nanoseconds is a key or an order of which only the microseconds count. Use CAST(x AS BIGINT) there to \
     tell closer times apart.",
);

/// Where the nanoseconds count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd)]
pub(super) enum Precision {
    #[default]
    Nowhere,
    /// They only decide among rows that would be in any order.
    Orders,
    /// Also in keys and comparisons. The binder relies on groups being unique by the keys that join or write them,
    /// so this is right only if all keys have them.
    Everywhere,
}

/// Whether a companion of this type can have nanoseconds.
pub(super) fn has_nanos(companion: &Type) -> bool {
    match companion {
        Type::Array(item) | Type::Map(_, item) => has_nanos(item),
        Type::Struct(fields) => fields.iter().any(|it| has_nanos(&it.1)),
        scalar => *scalar == Type::BigInt,
    }
}

/// Finds the fields of a scanned companion that have integers: each as its struct, its index, and whether they are
/// nanoseconds.
/// `without_nanos` is the same type with times in place of the nanoseconds.
pub(super) fn add_integer_fields(companion: &Type, without_nanos: &Type, out: &mut Vec<(Type, usize, bool)>) {
    match (companion, without_nanos) {
        (Type::Array(item), Type::Array(other)) | (Type::Map(_, item), Type::Map(_, other)) => {
            add_integer_fields(item, other, out);
        }
        (Type::Struct(fields), Type::Struct(others)) => {
            for (index, ((_, field), (_, other))) in fields.iter().zip(others).enumerate() {
                let mut innermost = field;
                while let Type::Array(item) | Type::Map(_, item) = innermost {
                    innermost = item;
                }
                out.extend((*innermost == Type::BigInt).then(|| (companion.clone(), index, field != other)));
                add_integer_fields(field, other, out);
            }
        }
        _ => {}
    }
}

/// Adds the nanoseconds to the keys of a node, except to those that it emits.
pub(super) fn refine_keys(node: &mut Node, rows: &[Row<'_>]) {
    let Some(row) = rows.first().filter(|it| it.outcome.precision != Precision::Nowhere) else { return };
    match &mut node.kind {
        NodeKind::Sort(order) => row.refine_order(order),
        NodeKind::Rank(rank) => {
            row.refine_partition(&mut rank.partition);
            row.refine_order(&mut rank.order);
        }
        NodeKind::Analytic(analytic) => {
            row.refine_partition(&mut analytic.partition);
            row.refine_order(&mut analytic.order);
            for call in &analytic.calls {
                let (WindowFunction::Aggregate(aggregate), [argument, ..]) = (&call.function, &call.arguments[..])
                else {
                    continue;
                };
                let has_sort_keys =
                    |it: Type| matches!(it, Type::Struct(it) if it.iter().rev().skip(1).any(|it| has_nanos(&it.1)));
                if aggregate.function.is_distinct() || row.column(*argument).is_some_and(|it| has_sort_keys(it.1)) {
                    row.note_inexact([argument]);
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
        NodeKind::Join(join) => {
            let takes_keys = matches!(join.mode, JoinMode::Regular(_) | JoinMode::Interval(_));
            for index in 0..join.nulls_match.len() {
                match [0, 1].map(|side| rows[side].key(join.keys[side][index])) {
                    [Some(left), Some(right)] if takes_keys => {
                        join.keys[0].push(left);
                        join.keys[1].push(right);
                        join.nulls_match.push(join.nulls_match[index]);
                    }
                    [None, None] => {}
                    _ => row.outcome.has_mixed_keys.set(true),
                }
            }
            if let JoinMode::Temporal(temporal) = &join.mode {
                rows[1].note_inexact(&temporal.micros_times[1]);
            }
        }
        NodeKind::Normalize(normalize) => row.note_inexact(&normalize.key),
        NodeKind::Recursion(Recursion::Union { distinct_columns: Some(count) }) => {
            row.note_inexact(&Vec::from_iter(0..*count));
        }
        _ => {}
    }
}

/// Whether the rows of finer groups cannot replace each other in the output. A written time has no nanoseconds.
pub(super) fn keeps_groups_apart(graph: &Graph, input: NodeId, sink: &Sink) -> bool {
    let (written, writes_upserts) = (sink.key.columns(), sink.output.is_table || graph.is_changing(input));
    !writes_upserts || unique_keys(graph, input).iter().any(|key| key.iter().all(|it| written.contains(it)))
}

impl Row<'_> {
    /// The nanoseconds of a time, if they count in a use that needs this precision.
    fn nanos<T>(&self, companion: Option<(T, Type)>, needed: Precision) -> Option<T> {
        let (nanos, data_type) =
            companion.filter(|it| self.outcome.precision != Precision::Nowhere && has_nanos(&it.1))?;
        self.outcome.nanos_count.update(|count| count + 1);
        let is_exact = data_type == Type::BigInt && self.outcome.precision >= needed;
        self.outcome.has_inexact_key.update(|has| has || !is_exact);
        is_exact.then_some(nanos)
    }

    fn key(&self, column: usize) -> Option<usize> {
        let companion = self.column(column);
        // The nanoseconds in a nested key would be those of any row of its group.
        let is_nested = companion.as_ref().is_some_and(|it| it.1 != Type::BigInt && has_nanos(&it.1));
        self.outcome.has_mixed_keys.update(|has| has || is_nested);
        self.nanos(companion, Precision::Everywhere)
    }

    /// A shifted time is an ordinary one: its nanoseconds could overflow, and a difference looks the same.
    fn unshifted_companion(&self, time: &Expr) -> Option<(Expr, Type)> {
        (self.outcome.precision != Precision::Nowhere && shifted_time(time).is_none()).then(|| self.companion(time))?
    }

    fn note_inexact<'c>(&self, columns: impl IntoIterator<Item = &'c usize>) {
        if columns.into_iter().any(|&column| self.nanos(self.column(column), Precision::Orders).is_some()) {
            self.outcome.has_inexact_key.set(true);
        }
    }

    /// Appends the nanoseconds of some keys, and returns the positions of those.
    pub(super) fn refine_partition(&self, keys: &mut Vec<usize>) -> Vec<usize> {
        let found = keys.iter().enumerate().filter_map(|(index, &key)| Some((index, self.key(key)?)));
        let (positions, nanos): (Vec<_>, Vec<_>) = found.unzip();
        self.outcome.has_finer_groups.update(|has| has || !nanos.is_empty());
        keys.extend(nanos);
        positions
    }

    fn refine_order(&self, order: &mut Vec<SortKey>) {
        let nanos = |key: &SortKey| self.nanos(self.column(key.column), Precision::Orders);
        let with_nanos = |key: &SortKey| [Some(*key), nanos(key).map(|column| SortKey { column, ..*key })];
        *order = order.iter().flat_map(with_nanos).flatten().collect();
    }

    /// Replaces some times by their nanoseconds, if all have them.
    fn refine_all(&self, mut times: Vec<&mut Expr>, needed: Precision) {
        times.retain(|time| **time != Expr::Literal(Value::Null));
        let companions = times.iter().map(|it| self.unshifted_companion(it)).collect::<Option<Vec<_>>>();
        let nanos = companions.and_then(|all| all.into_iter().map(|it| self.nanos(Some(it), needed)).collect());
        times.into_iter().zip::<Vec<_>>(nanos.unwrap_or_default()).for_each(|(time, nanos)| *time = nanos);
    }

    /// Lets an operation take the nanoseconds. Beside an ordinary time, only the microseconds count.
    pub(super) fn refine(&self, expr: &mut Expr) {
        let operands: Vec<&mut Expr> = match expr {
            Expr::Compare(_, left, right) | Expr::Distinct(left, right) => vec![left, right],
            Expr::Between(value, low, high) => vec![value, low, high],
            Expr::In(value, list) => [&mut **value].into_iter().chain(list).collect(),
            Expr::Call(function, key, _) if **function == DESCENDING => {
                return self.refine_all(key.iter_mut().collect(), Precision::Orders);
            }
            Expr::Call(function, arguments, _) if function.name() == "EPOCH_NS" => {
                let companion = arguments.first().and_then(|time| self.unshifted_companion(time));
                return self.nanos(companion, Precision::Orders).map_or((), |nanos| *expr = nanos);
            }
            _ => return,
        };
        self.refine_all(operands, Precision::Everywhere);
    }

    /// For the calls that count times, or order by them without returning them. A time is an integer to the
    /// engine, so the types can stay.
    pub(super) fn refine_call(&self, call: &mut AggregateCall) {
        let Some(argument) = &mut call.argument else { return };
        // A guard skips the rows with nulls.
        let is_guard = |(_, result): &(Expr, Expr)| *result == Expr::Literal(Value::Null);
        let is_guarded = matches!(argument, Expr::Case(guards, _) if guards.iter().all(is_guard));
        let argument = match (argument, is_guarded) {
            (Expr::Case(_, row), true) => &mut **row,
            (argument, _) => argument,
        };
        let (keys, needed) = match (call.function, argument) {
            (Function::CountDistinct, Expr::Struct(values) | Expr::Array(values)) => {
                (&mut values[..], Precision::Everywhere)
            }
            (Function::CountDistinct | Function::ApproxCountDistinct, value) => {
                (std::slice::from_mut(value), Precision::Everywhere)
            }
            (function, argument)
                if function.is_distinct() || matches!(function, Function::Histogram { .. } | Function::Mode { .. }) =>
            {
                let has_times = self.unshifted_companion(argument).is_some_and(|it| has_nanos(&it.1));
                return self.outcome.has_inexact_key.update(|has| has || has_times);
            }
            // Only the binder constructs the rows of these calls, each with the value after the sort keys.
            (Function::Min | Function::Max | Function::SortedList { .. }, Expr::Struct(values)) => {
                (values.split_last_mut().map_or(&mut [][..], |it| it.1), Precision::Orders)
            }
            _ => return,
        };
        keys.iter_mut().for_each(|key| self.refine_all(vec![key], needed));
    }
}
