//! Carries `smallint`, `real` and `char(n)` through columns, which have only the types of a plan.
//! Where a column cannot hold what PostgreSQL has, the statement gets a notice.

use super::operand::{Kind, apply, opaque};
use crate::compile::context::CompileContext;
use crate::compile::session::DialectRules;
use crate::compile::system::{Marker, unmarked};
use crate::notice::{Code, Notice};
use leat_plan::Field;
use leat_values::expr::Expr;
use leat_values::expr::function::postgresql::operator::{CHAR, REAL, SMALLINT};
use leat_values::expr::time::DAY_MS;
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};

/// The aggregates that have the type of their first argument.
const TYPE_PRESERVING: [&str; 10] =
    ["MIN", "MAX", "ANY_VALUE", "FIRST_VALUE", "LAST_VALUE", "MODE", "PERCENTILE_DISC", "BIT_AND", "BIT_OR", "BIT_XOR"];

pub(in crate::compile) fn note(difference: &str, context: &CompileContext) {
    context.note(Notice::new(Code::Semantics, format!("Unlike in PostgreSQL, {difference}.")));
}

fn narrow_kind(expr: &Expr) -> Option<Kind> {
    match expr {
        Expr::Call(function, ..) if **function == SMALLINT => Some(Kind::SmallInt),
        Expr::Call(function, ..) if **function == REAL => Some(Kind::Real),
        Expr::Call(function, ..) if **function == CHAR => Some(Kind::Char),
        _ => None,
    }
}

/// The type of a `smallint`, `real` or `char(n)`.
pub(super) fn narrow_type(expr: &Expr) -> Option<LogicalType> {
    narrow_kind(expr).map(|kind| match kind {
        Kind::SmallInt => LogicalType::SmallInt,
        Kind::Real => LogicalType::Float,
        _ => PgType::BPCHAR.exactly(None),
    })
}

/// Gives `copy`, which reads a value of `original` from a column, the type of `original`.
pub(in crate::compile) fn retyped(original: &Expr, copy: Expr, context: &CompileContext) -> Expr {
    if let Some(marker) = Marker::of(original) {
        return marker.apply(copy);
    }
    match (narrow_kind(original), original) {
        (Some(Kind::SmallInt), _) => apply(&SMALLINT, copy),
        (Some(Kind::Real), _) => apply(&REAL, copy),
        (Some(_), Expr::Call(_, padded, _)) => {
            if let Expr::Call(pad, arguments, _) = &padded[0]
                && let ("RPAD", [_, length @ Expr::Literal(_)]) = (pad.name(), &arguments[..])
            {
                return apply(&CHAR, Expr::Call(pad, vec![copy, length.clone()], None));
            }
            note("a CHAR of unknown length loses its padding in a column: cast it to CHAR(n)", context);
            apply(&CHAR, copy)
        }
        _ => copy,
    }
}

/// Whether an expression is a column, possibly [`retyped`].
pub(in crate::compile) fn is_column(expr: &Expr, column: usize, context: &CompileContext) -> bool {
    *expr == retyped(expr, Expr::Column(column), context)
}

/// The first of the values of one column, with its type only if the others have that too.
pub(in crate::compile) fn representative(values: &[Expr], data_type: &Type, context: &CompileContext) -> Expr {
    let type_of = |value: &Expr| retyped(value, Expr::Column(0), context);
    let first = &values[0];
    if values.iter().all(|it| matches!(it, Expr::Literal(Value::Null)) || type_of(it) == type_of(first)) {
        return first.clone();
    }
    values.iter().for_each(|value| note_widened(value, "in a column with other types", context));
    if narrow_kind(first).is_some() { opaque(first.clone(), data_type) } else { unmarked(first.clone()) }
}

/// Reports that a value loses its type in some place.
pub(in crate::compile) fn note_widened(value: &Expr, place: &str, context: &CompileContext) {
    let change = match narrow_kind(value) {
        None => return,
        Some(Kind::SmallInt) => "a SMALLINT becomes an INTEGER",
        Some(Kind::Real) => "a REAL becomes DOUBLE PRECISION",
        Some(_) => "a CHAR(n) becomes TEXT without padding",
    };
    note(&format!("{change} {place}"), context);
}

pub(in crate::compile) fn note_stored(field: &Field, context: &CompileContext) {
    note_widened(&field.expr, "in a topic", context);
}

/// Whether the result of an aggregate has to be [`retyped`] like its argument.
pub(in crate::compile) fn aggregate_keeps_type(name: &str, argument: &Expr, context: &CompileContext) -> bool {
    match (name, narrow_kind(argument)) {
        (_, None) => Marker::of(argument).is_some() && TYPE_PRESERVING.contains(&name),
        ("SUM", Some(Kind::Real)) => {
            note("a sum of REAL values is rounded once, not after each row", context);
            true
        }
        ("ARRAY_AGG", _) => {
            note_widened(argument, "in an array", context);
            false
        }
        _ => TYPE_PRESERVING.contains(&name),
    }
}

/// Reports a result column that PostgreSQL could show with other days and hours.
pub(in crate::compile) fn note_interval(field: &Field, rules: DialectRules, context: &CompileContext) {
    let is_justified = match &field.expr {
        Expr::Call(function, ..) => function.name() == "JUSTIFY_HOURS",
        Expr::Literal(value) => value.as_int().is_none_or(|ms| ms / DAY_MS == 0),
        _ => false,
    };
    let scalar = if let Type::Array(element) = &field.data_type { &**element } else { &field.data_type };
    if rules.has_postgres_times && scalar.is_interval() && !is_justified {
        note("an interval is always shown as by JUSTIFY_HOURS, so 36 hours are 1 day 12:00:00", context);
    }
}
