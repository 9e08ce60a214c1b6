//! A statement that converts a time to its nanoseconds also orders, compares and groups times by them.
//! Otherwise it would show the exact value of the wrong row. Other statements read only the microseconds,
//! and their decoder warns of the rest.

use leat_plan::graph::{
    Graph, JoinMode, Node, NodeId, NodeKind, Recursion, Sink, SortKey, WindowBound, WindowFunction,
};
use leat_plan::{AggregateCall, Function};
use leat_values::expr::function::DESCENDING;
use leat_values::expr::{CastRules, Comparison, Expr, NumericType, Operator};
use leat_values::value::{Type, Value};

use super::row::{Row, shifted_time};
use crate::notice::{Code, Notice};
use crate::optimize::unique_keys;

pub(super) const INEXACT_KEY: Notice = Notice::constant(
    Code::InexactValue,
    "A time in nanoseconds is compared or ordered where only the microseconds count. Use CAST(x AS BIGINT) there to \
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

/// Which columns with a computed time have a companion.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ComputedColumns {
    /// A choice among times that all have one.
    #[default]
    Chosen,
    /// Also a shifted time, whose nanoseconds can overflow.
    Shifted,
    /// Any that may have nanoseconds. Such a graph only shows whether one of them is compared.
    All,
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
                for bound in call.frame.iter().flat_map(|it| [&it.start, &it.end]) {
                    if let WindowBound::Range { key, .. } = bound {
                        row.note_inexact([&key.column]);
                    }
                }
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

    /// The companion of a time, or of a value with times, that has nanoseconds. Those of a choice among shifted times
    /// could overflow.
    fn exact(&self, value: &Expr) -> Option<(Expr, Type)> {
        let companion = (self.outcome.precision != Precision::Nowhere).then(|| self.companion(value))?;
        companion.filter(|it| has_nanos(&it.1) && !chooses_shifted_time(value))
    }

    /// Whether a value can have nanoseconds, if only as one of the times that it is chosen from.
    pub(super) fn may_have_nanos(&self, value: &Expr) -> bool {
        self.exact(value).is_some()
            || choices(value).into_iter().chain(shifted_time(value)).any(|it| self.may_have_nanos(it))
    }

    /// Notes that an operation takes only the microseconds of these values.
    fn note_inexact_values<'e>(&self, values: impl IntoIterator<Item = &'e Expr>) {
        if values.into_iter().any(|it| self.may_have_nanos(it)) {
            self.outcome.nanos_count.update(|count| count + 1);
            self.outcome.has_inexact_key.set(true);
        }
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

    /// Replaces a key by its nanoseconds. Those of a shifted time could overflow.
    fn refine_key(&self, key: &mut Expr, needed: Precision) {
        match self.nanos(self.exact(key).filter(|_| shifted_time(key).is_none()), needed) {
            Some(nanos) => *key = nanos,
            None => self.note_inexact_values([&*key]),
        }
    }

    /// Replaces the times that are compared with each other by their nanoseconds, if all have them. An ordinary time
    /// may be a copy that has lost its own, so beside one only the microseconds count.
    fn refine_operands(&self, mut times: Vec<&mut Expr>) -> bool {
        times.retain(|time| **time != Expr::Literal(Value::Null));
        let nanos = times.iter().map(|it| self.nanos(self.exact(it), Precision::Everywhere));
        let Some(nanos) = Vec::from_iter(nanos).into_iter().collect::<Option<Vec<_>>>() else {
            self.note_inexact_values(times.iter().map(|it| &**it));
            return false;
        };
        let is_shifted = times.iter().any(|it| shifted_time(it).is_some());
        for (time, nanos) in times.into_iter().zip(nanos) {
            *time = match self.dropped_nanos(time).filter(|_| is_shifted) {
                Some(dropped) => decimal_nanos(time.clone(), dropped),
                None => nanos,
            };
        }
        true
    }

    /// Lets an operation take the nanoseconds, or notes that it cannot.
    pub(super) fn refine(&self, expr: &mut Expr) {
        if self.outcome.precision == Precision::Nowhere {
            return;
        }
        let operands: Vec<&mut Expr> = match expr {
            // Nanoseconds never take a time up to the next microsecond.
            Expr::Compare(Comparison::Lt | Comparison::GtEq, time, bound)
            | Expr::Compare(Comparison::Gt | Comparison::LtEq, bound, time)
                if !self.may_have_nanos(bound) && self.is_truncated(time) =>
            {
                return;
            }
            Expr::Compare(_, left, right) | Expr::Distinct(left, right) => vec![left, right],
            Expr::Between(value, low, high) => vec![value, low, high],
            Expr::In(value, list) => [&mut **value].into_iter().chain(list).collect(),
            Expr::Call(..) => return self.refine_function(expr),
            _ => return,
        };
        self.refine_operands(operands);
    }

    /// Whether at most one time with nanoseconds is in a sum, so that its microseconds are the exact value rounded down.
    fn is_truncated(&self, time: &Expr) -> bool {
        match (time, shifted_time(time)) {
            (Expr::Arithmetic(.., other), _) if self.may_have_nanos(other) => false,
            (_, Some(operand)) => self.is_truncated(operand),
            _ => self.exact(time).is_none_or(|it| it.1 == Type::BigInt),
        }
    }

    fn refine_function(&self, call: &mut Expr) {
        let Expr::Call(function, arguments, _) = call else { return };
        match (function.name(), &mut arguments[..]) {
            (_, [key]) if **function == DESCENDING => self.refine_key(key, Precision::Orders),
            ("EPOCH_NS", [time]) => match self.nanos(self.exact(time), Precision::Orders) {
                Some(nanos) => *call = nanos,
                None => self.note_inexact_values([&*time]),
            },
            ("NULLIF", [time, other]) => {
                let (mut left, mut right) = (time.clone(), other.clone());
                if self.refine_operands(vec![&mut left, &mut right]) && left != *time {
                    let is_equal = Expr::Compare(Comparison::Eq, left.into(), right.into());
                    *call = Expr::Case(vec![(is_equal, Expr::Literal(Value::Null))], time.clone().into());
                }
            }
            ("ARRAY_CONTAINS" | "CONTAINS" | "ARRAY_POSITION", [array, time, ..]) => {
                let times = self.exact(array).filter(|it| it.1 == Type::Array(Type::BigInt.into()));
                let sought = self.exact(time).filter(|_| times.is_some() && shifted_time(time).is_none());
                match times.zip(self.nanos(sought, Precision::Everywhere)) {
                    Some(((times, _), sought)) => (*array, *time) = (times, sought),
                    None => self.note_inexact_values([&*array, &*time]),
                }
            }
            (
                "ARRAY_DISTINCT" | "ARRAY_EXCEPT" | "ARRAY_INTERSECT" | "ARRAY_UNION" | "ARRAY_REMOVE"
                | "ARRAY_REPLACE" | "@>" | "<@" | "&&",
                compared,
            ) => self.note_inexact_values(compared.iter().take(2)),
            _ => {}
        }
    }

    /// Pairs the elements of a lambda with their nanoseconds only if its body compares them.
    pub(super) fn refine_lambda(&self, lambda: &mut Expr) {
        if self.outcome.precision != Precision::Nowhere {
            let (count, mut refined) = (self.outcome.nanos_count.get(), lambda.clone());
            self.resolve_lambda(&mut refined);
            if self.outcome.nanos_count.get() > count {
                *lambda = refined;
            }
        }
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
                return self.note_inexact_values([match argument {
                    Expr::Cast { operand, .. } if matches!(function, Function::Histogram { .. }) => &**operand,
                    argument => argument,
                }]);
            }
            // Only the binder constructs the rows of these calls, each with the value after the sort keys.
            (Function::Min | Function::Max | Function::SortedList { .. }, Expr::Struct(values)) => {
                (values.split_last_mut().map_or(&mut [][..], |it| it.1), Precision::Orders)
            }
            _ => return,
        };
        keys.iter_mut().for_each(|key| self.refine_key(key, needed));
    }
}

/// The values of which an expression returns one, or makes an array.
fn choices(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Coalesce(values) | Expr::Array(values) => values.iter().collect(),
        Expr::Case(branches, otherwise) => branches.iter().map(|it| &it.1).chain([&**otherwise]).collect(),
        Expr::OrNull(value) => vec![value],
        Expr::Call(function, values, _) if matches!(function.name(), "GREATEST" | "LEAST") => values.iter().collect(),
        Expr::Call(function, values, _) if function.name() == "NULLIF" => values.iter().take(1).collect(),
        _ => Vec::new(),
    }
}

fn chooses_shifted_time(expr: &Expr) -> bool {
    let is_shifted = |it: &Expr| shifted_time(it).is_some() || chooses_shifted_time(it);
    shifted_time(expr).map_or_else(|| choices(expr).into_iter().any(is_shifted), chooses_shifted_time)
}

/// The nanoseconds of a time or an interval of any size.
fn decimal_nanos(micros: Expr, dropped: Expr) -> Expr {
    let [micros, thousand, dropped] = [micros, Expr::Literal(Value::Int(1_000)), dropped].map(|it| {
        let (from, to) = (Type::BigInt, Type::Decimal(38, 0));
        Box::new(Expr::Cast { operand: it.into(), from, to, lenient: false, casts: CastRules::V1 })
    });
    let whole = Expr::Arithmetic(Operator::Multiply, NumericType::Decimal(38, 0), micros, thousand);
    Expr::Arithmetic(Operator::Add, NumericType::Decimal(38, 0), whole.into(), dropped)
}
