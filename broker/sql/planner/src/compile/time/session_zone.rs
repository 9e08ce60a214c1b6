//! Conversions between `timestamp` and `timestamptz` in the time zone of the session. In the other
//! dialects, everything here leaves its operand as it is.

use super::cast::convert;
use super::interval::{self, Parts};
use super::precision::{has_micros, to_micros};
use super::{checked, converted, folded, int, text};
use crate::compile::context::CompileContext;
use crate::compile::postgresql::{self, ensure_type, internal, pg_type, unmarked};
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::{Resolver, location_of};
use crate::notice::{Code, Notice};
use crate::sql::Error;
use crate::sql::walk::find_all;
use leat_values::expr::time::DAY_MS;
use leat_values::expr::{Expr, Operator};
use leat_values::postgres::PgType;
use leat_values::value::Type;
use sqlparser::ast::{self, BinaryOperator};

pub(in crate::compile) fn zone_name(rules: DialectRules) -> Expr {
    text(&rules.zone.to_string())
}

pub(super) fn units_per_second(time: &Type) -> Expr {
    int(if time.is_micros() { 1_000_000 } else { 1_000 })
}

/// Calls an operation on a time and a zone.
pub(super) fn in_zone(name: &str, time: TypedExpr, zone: Expr) -> TypedExpr {
    TypedExpr::new(
        folded(internal(name, [unmarked(time.expr), units_per_second(&time.data_type), zone])),
        time.data_type,
    )
}

/// Whether a value is a `timestamptz`.
pub(in crate::compile) fn is_instant(value: &TypedExpr, resolver: &dyn Resolver) -> bool {
    resolver.rules().has_postgres_times
        && value.data_type.is_timestamp()
        && pg_type(value, resolver) == PgType::TIMESTAMPTZ
}

/// Decides which of the two types a computed timestamp has.
pub(in crate::compile) fn with_zone(value: TypedExpr, is_zoned: bool, resolver: &dyn Resolver) -> TypedExpr {
    if !resolver.rules().has_postgres_times || !value.data_type.is_timestamp() {
        return value;
    }
    ensure_type(value, if is_zoned { PgType::TIMESTAMPTZ } else { PgType::TIMESTAMP }, resolver)
}

/// The local time of an instant, for an operation that does not ask for its type.
pub(in crate::compile) fn wall_clock(value: TypedExpr, resolver: &dyn Resolver) -> TypedExpr {
    let rules = resolver.rules();
    if !rules.zone.is_utc() && is_instant(&value, resolver) {
        in_zone("TO_LOCAL", value, zone_name(rules))
    } else {
        value
    }
}

/// Converts a date or a `timestamptz` to a `timestamp`.
pub(in crate::compile) fn to_local(value: TypedExpr, resolver: &dyn Resolver) -> TypedExpr {
    let local = match value.data_type {
        Type::Date if resolver.rules().has_postgres_times => converted(value.expr, Type::Date, Type::Timestamp),
        _ => wall_clock(value, resolver),
    };
    with_zone(local, false, resolver)
}

/// Converts a date or a `timestamp` to a `timestamptz`.
pub(in crate::compile) fn to_instant(value: TypedExpr, resolver: &dyn Resolver) -> TypedExpr {
    if is_instant(&value, resolver) { value } else { from_wall_clock(to_local(value, resolver), resolver) }
}

/// The inverse of [`wall_clock`].
pub(in crate::compile) fn from_wall_clock(local: TypedExpr, resolver: &dyn Resolver) -> TypedExpr {
    let rules = resolver.rules();
    let is_shifted = !rules.zone.is_utc() && local.data_type.is_timestamp();
    with_zone(if is_shifted { in_zone("TO_INSTANT", local, zone_name(rules)) } else { local }, true, resolver)
}

/// Whether an interval counts days of the calendar. Only its literals tell `1 day` from `24 hours`.
pub(in crate::compile) fn counts_days(source: &ast::Expr, context: &CompileContext) -> bool {
    let is_literal = |it: &ast::Expr| {
        matches!(it, ast::Expr::Interval(_) | ast::Expr::Cast { .. }) && interval::literal(it, context).is_some()
    };
    let literals =
        find_all([source], is_literal).into_iter().chain([source]).filter_map(|it| interval::literal(it, context));
    let parts = literals.map(|it| (it.months != 0 || it.days != 0, it.ms != 0 || it.micros != 0));
    let (has_days, has_time) = parts.fold((false, false), |a, b| (a.0 || b.0, a.1 || b.1));
    if has_days == has_time && interval::literal(source, context).is_none() {
        postgresql::note("each 24 hours of a computed interval are a day of the calendar in this time zone", context);
    }
    has_days || !has_time
}

/// The bound of a continuous filter must not move back when the clocks change.
pub(super) fn stays_in_utc(time: &TypedExpr, context: &CompileContext) -> bool {
    let is_clock = time.expr == Expr::Column(super::CLOCK);
    if is_clock {
        postgresql::note("a continuous filter adds the days and months of UTC to now()", context);
    }
    is_clock
}

/// Adds a notice if periods of this length would start at other times in the zone of the session.
pub(in crate::compile) fn note_utc_periods(length_ms: i64, rules: DialectRules, context: &CompileContext) {
    const WINTER_AND_SUMMER_SECONDS: [i64; 2] = [1_767_225_600, 1_782_864_000];
    let is_shifted =
        |seconds: i64| (rules.zone.offset_at(seconds) * 1_000).checked_rem(length_ms).is_some_and(|it| it != 0);
    if WINTER_AND_SUMMER_SECONDS.into_iter().any(is_shifted) {
        context.note(Notice::warning(
            Code::Semantics,
            format!(
                "windows and TIME_BUCKET of instants are aligned in UTC, not in {}: use DATE_TRUNC, or give the \
                 window a time zone.",
                rules.zone
            ),
        ));
    }
}

/// Adds the months and days of `source` to the local time of an instant, and then its hours to the instant.
pub(super) fn add_parts(
    op: Operator,
    time: TypedExpr,
    source: &ast::Expr,
    Parts { months, ms }: Parts,
    rules: DialectRules,
    context: &CompileContext,
) -> TypedExpr {
    let days = match interval::literal(source, context) {
        Some(literal) if literal.ms == 0 => ms.clone(),
        Some(literal) => checked(Operator::Multiply, int(literal.days), int(DAY_MS)),
        None if ms == int(0) || rules.zone.is_fixed() || counts_days(source, context) => ms.clone(),
        None => int(0),
    };
    let is_micros = time.data_type.is_micros();
    let [days, length] =
        [days, ms].map(|it| if is_micros { to_micros(TypedExpr::new(it, Type::Interval)).expr } else { it });
    let sum = add(op, time, months, days.clone(), rules);
    if days == length {
        return sum;
    }
    TypedExpr::new(checked(op, sum.expr, checked(Operator::Subtract, length, days)), sum.data_type)
}

fn add(op: Operator, time: TypedExpr, months: Expr, length: Expr, rules: DialectRules) -> TypedExpr {
    let [months, length] = [months, length].map(|amount| checked(op, int(0), amount));
    let arguments = [time.expr, units_per_second(&time.data_type), months, length, zone_name(rules)];
    TypedExpr::new(folded(internal("ADD_IN_ZONE", arguments)), time.data_type)
}

/// Compiles the sum or difference of an instant and an interval, if not all of its days have 24 hours.
pub(in crate::compile) fn add_days(
    op: &BinaryOperator,
    [left, right]: [(&ast::Expr, &TypedExpr); 2],
    resolver: &dyn Resolver,
) -> Result<Option<TypedExpr>, Error> {
    let context = &resolver.context();
    let rules = resolver.rules();
    let (op, (_, time), (source, length)) = match op {
        _ if rules.zone.is_fixed() => return Ok(None),
        BinaryOperator::Plus if right.1.data_type.is_timestamp() => (Operator::Add, right, left),
        BinaryOperator::Plus => (Operator::Add, left, right),
        BinaryOperator::Minus => (Operator::Subtract, left, right),
        _ => return Ok(None),
    };
    let is_interval = length.data_type.is_interval() || length.data_type == Type::String;
    if !is_interval || !is_instant(time, resolver) || !counts_days(source, context) || stays_in_utc(time, context) {
        return Ok(None);
    }
    let (time, to, day) = match time.data_type.is_micros() || has_micros(length, rules) {
        true => (to_micros(time.clone()), Type::IntervalMicros, DAY_MS * 1_000),
        false => (time.clone(), Type::Interval, DAY_MS),
    };
    let length = convert(length.clone(), &to, rules, location_of(source), context)?;
    let Some(literal) = interval::literal(source, context) else {
        return Ok(Some(add(op, time, int(0), length, rules)));
    };
    let days = checked(Operator::Multiply, int(literal.days), int(day));
    let sum = add(op, time, int(0), days.clone(), rules);
    Ok(Some(TypedExpr::new(checked(op, sum.expr, checked(Operator::Subtract, length, days)), sum.data_type)))
}
