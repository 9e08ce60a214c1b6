//! `NOW()` and its relatives, and the conditions on them that a continuous statement can maintain:
//! those that compare a value of the row with one that moves in a single direction.

use super::{call, checked, constant_text, converted, folded, int};
use crate::compile::context::CompileContext;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::ConstantResolver;
use crate::sql::walk::{function_name, operands};
use leat_plan::graph::ClockComparison;
use leat_values::expr::function::Semantics;
use leat_values::expr::time::{DAY_MS, Unit};
use leat_values::expr::{Expr, NumericType, Operator};
use leat_values::value::{Type, Value};
use sqlparser::ast;

/// What errors about the current time suggest.
pub(in crate::compile) const CLOCK_USAGE: &str = "a comparison in WHERE or HAVING, like t > NOW() - INTERVAL '1' HOUR or t >= CURRENT_DATE; ROWTIME is the time of a row";

/// The column that stands for the current time until the operator's columns are known.
pub(in crate::compile) const CLOCK: usize = usize::MAX / 2;

const CLOCK_FUNCTIONS: [&str; 10] = [
    "NOW",
    "STATEMENT_TIMESTAMP",
    "TRANSACTION_TIMESTAMP",
    "CURRENT_TIMESTAMP",
    "LOCALTIMESTAMP",
    "CURRENT_DATE",
    "TODAY",
    "LOCALTIME",
    "UNIX_TIMESTAMP",
    "UNIX_DATE",
];

pub(in crate::compile) fn is_clock_call(expr: &ast::Expr) -> bool {
    function_name(expr).is_some_and(|name| selects_clock(&name, &operands(expr)))
}

/// Whether a call reads the clock. A precision of milliseconds or more changes nothing.
pub(in crate::compile) fn selects_clock(name: &str, arguments: &[&ast::Expr]) -> bool {
    match arguments {
        [] => CLOCK_FUNCTIONS.contains(&name),
        [ast::Expr::Value(precision)] if matches!(name, "NOW" | "CURRENT_TIMESTAMP" | "LOCALTIMESTAMP") => {
            precision.to_string().parse::<u8>().is_ok_and(|digits| digits >= 3)
        }
        _ => false,
    }
}

/// The value of a function without arguments, if it reads the clock.
pub(in crate::compile) fn current_time(
    name: &str,
    now: Expr,
    rules: DialectRules,
    context: &CompileContext,
) -> Option<TypedExpr> {
    let local = |now| super::wall_clock(TypedExpr::new(now, Type::Timestamp), &ConstantResolver(rules, context));
    Some(match name {
        "NOW" | "CURRENT_TIMESTAMP" | "STATEMENT_TIMESTAMP" | "TRANSACTION_TIMESTAMP" => {
            TypedExpr::new(now, Type::Timestamp)
        }
        "LOCALTIMESTAMP" => super::with_zone(local(now), false, &ConstantResolver(rules, context)),
        "CURRENT_DATE" | "TODAY" => converted(local(now).expr, Type::Timestamp, Type::Date),
        "LOCALTIME" => TypedExpr::new(folded(call("TIME_OF_DAY", [local(now).expr])), Type::Time),
        "UNIX_TIMESTAMP" if rules.functions == Semantics::Ksql => TypedExpr::new(now, Type::BigInt),
        "UNIX_TIMESTAMP" => TypedExpr::new(checked(Operator::Divide, now, int(1_000)), Type::BigInt),
        "UNIX_DATE" => TypedExpr::new(checked(Operator::Divide, now, int(DAY_MS)), Type::Integer),
        _ => return None,
    })
}

/// How a value moves with the clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Motion {
    /// The clock, shifted by whole days.
    Clock,
    /// In one direction, by whole days.
    Days,
    /// In one direction.
    Monotonic,
    /// See [`ClockComparison::adds_months`].
    Months,
    /// A local time. It goes back when daylight saving time ends, but its date does not.
    Local,
}

impl Motion {
    /// After a function that keeps or reverses the order of its arguments.
    fn mapped(self) -> Option<Motion> {
        match self {
            Motion::Local => None,
            Motion::Months => Some(self),
            _ => Some(Motion::Monotonic),
        }
    }

    fn truncated_to_days(self) -> Option<Motion> {
        Some(if self == Motion::Months { self } else { Motion::Days })
    }

    fn shifted(self, is_whole_days: bool) -> Option<Motion> {
        if is_whole_days || self == Motion::Days { Some(self) } else { self.mapped() }
    }

    fn shifted_by_months(self) -> Option<Motion> {
        match self {
            Motion::Clock => Some(Motion::Months),
            Motion::Days => Some(self),
            _ => None,
        }
    }
}

fn reads(expr: &Expr, is_wanted: fn(usize) -> bool) -> bool {
    let mut is_read = false;
    expr.for_each_column(&mut |column| is_read |= is_wanted(column));
    is_read
}

fn reads_clock(expr: &Expr) -> bool {
    reads(expr, |column| column == 0)
}

fn children(expr: &Expr) -> Vec<&Expr> {
    let mut children = Vec::new();
    expr.for_each_child(&mut |child| children.push(child));
    children
}

/// The motion of the only operand that reads the clock, and its position.
fn moving_operand(operands: &[&Expr]) -> Option<(Motion, usize)> {
    let mut moving = (0..operands.len()).filter(|&index| reads_clock(operands[index]));
    let (Some(index), None) = (moving.next(), moving.next()) else { return None };
    Some((motion(operands[index])?, index))
}

fn motion(expr: &Expr) -> Option<Motion> {
    if *expr == Expr::Column(0) {
        return Some(Motion::Clock);
    }
    let operands = children(expr);
    let (inner, position) = moving_operand(&operands)?;
    match (expr, position) {
        (Expr::OrNull(_) | Expr::Cast { from: Type::Date | Type::Timestamp, to: Type::Timestamp, .. }, _) => {
            Some(inner)
        }
        (Expr::Cast { from, to, .. }, _) if to.is_micros() && (*from == Type::Date || from.in_micros() == *to) => {
            inner.mapped()
        }
        (Expr::Cast { to: Type::Date, .. }, _) => inner.truncated_to_days(),
        (
            Expr::Cast { to: Type::Timestamp | Type::BigInt | Type::Double | Type::Decimal(..), .. } | Expr::Negate(..),
            _,
        ) => inner.mapped(),
        (Expr::Arithmetic(Operator::Add, ..), _) | (Expr::Arithmetic(Operator::Subtract, ..), 0) => {
            inner.shifted(matches!(operands[1 - position], Expr::Literal(Value::Int(ms)) if ms % DAY_MS == 0))
        }
        (Expr::Arithmetic(Operator::Subtract, ..), _) | (Expr::Arithmetic(Operator::Divide, ..), 0) => inner.mapped(),
        // A product with a value of the row could overflow both before and after it is valid.
        (Expr::Arithmetic(Operator::Multiply, ..), _) if !reads(expr, |column| column > 0) => inner.mapped(),
        (Expr::Call(function, ..), _) => motion_of_call(function.name(), &operands, inner, position),
        _ => None,
    }
}

fn motion_of_call(name: &str, operands: &[&Expr], inner: Motion, position: usize) -> Option<Motion> {
    let field = operands.iter().find_map(|operand| constant_text(operand)).unwrap_or_default().to_lowercase();
    let unit = Unit::parse(&field);
    let is_whole_days = matches!(unit, Some(Unit::Months(_) | Unit::Millis(DAY_MS..)));
    match (name, position) {
        ("DATE_TRUNC", 1) | ("FLOOR", 0) if is_whole_days => inner.truncated_to_days(),
        ("DATE" | "LAST_DAY" | "ADD_DAYS", 0) | ("MONTH_BUCKET", 1) => inner.truncated_to_days(),
        ("ADD_MONTHS", 0) => inner.shifted_by_months(),
        ("TIMESTAMPADD" | "TIMESTAMPSUB" | "DATEADD" | "DATESUB", 2) => match unit? {
            Unit::Months(_) => inner.shifted_by_months(),
            Unit::Millis(_) => inner.shifted(is_whole_days),
        },
        ("CONFORM", 0) => Some(inner),
        ("LOCAL_HOUR", 0) => inner.mapped(),
        ("ADD_IN_ZONE", 0) if inner == Motion::Days => Some(inner),
        ("TO_INSTANT", 0) if inner == Motion::Days => Some(inner),
        ("UTC_TO_LOCAL" | "TO_LOCAL", 0) if inner == Motion::Clock => Some(Motion::Local),
        ("LOCAL_TO_UTC", 0) if inner == Motion::Days => Some(Motion::Monotonic),
        ("TIMESTAMPDIFF", _) if matches!(unit, Some(Unit::Millis(_))) => inner.mapped(),
        ("EXTRACT" | "DATE_PART", 1) if field == "epoch" || field == "year" => inner.mapped(),
        ("DATE_TRUNC" | "TIME_BUCKET", 1) | ("DATE_DIFF", _) => inner.mapped(),
        ("FLOOR" | "CEIL" | "YEAR" | "ROUND_TIME" | "JUSTIFY_HOURS" | "TO_TIMESTAMP_LTZ" | "FROM_SECONDS", 0) => {
            inner.mapped()
        }
        ("EPOCH_US" | "EPOCH_NS" | "FROM_EPOCH" | "MICROS_TO_DECIMAL" | "ROUND_TIME_MICROS", 0) => inner.mapped(),
        ("ORDINAL" | "EPOCH" | "EPOCH_MS" | "EXACT_SECONDS" | "UNIX_MILLIS" | "UNIX_TIMESTAMP" | "UNIX_DATE", 0) => {
            inner.mapped()
        }
        _ => None,
    }
}

/// A number that wraps around would change its direction.
fn check_overflow(expr: &mut Expr) {
    if !reads_clock(expr) {
        return;
    }
    if let Expr::Arithmetic(_, numeric_type @ (NumericType::Int32 | NumericType::Int64), ..) = expr {
        *numeric_type = NumericType::BigInt;
    }
    expr.for_each_child_mut(&mut check_overflow);
}

/// The comparisons through which a condition reads the clock, which is its column 0. `None` if it
/// reads the clock in another way.
pub(in crate::compile) fn clock_comparisons(condition: &mut Expr) -> Option<Vec<ClockComparison>> {
    check_overflow(condition);
    let (mut comparisons, mut pending) = (Vec::new(), vec![&*condition]);
    while let Some(expr) = pending.pop() {
        if *expr == Expr::Column(0) {
            return None;
        }
        match comparisons_of(expr) {
            Some(found) => comparisons.extend(found),
            None => pending.extend(children(expr)),
        }
    }
    Some(comparisons)
}

fn comparisons_of(expr: &Expr) -> Option<Vec<ClockComparison>> {
    if !matches!(expr, Expr::Compare(..) | Expr::Distinct(..) | Expr::Between(..) | Expr::In(..)) {
        return None;
    }
    let operands = children(expr);
    let pairs = operands[1..].iter().map(|other| [operands[0], *other]);
    let comparison = |pair: [&Expr; 2]| {
        let adds_months = moving_operand(&pair)?.0.mapped()? == Motion::Months;
        Some(ClockComparison { operands: pair.map(Expr::clone), adds_months })
    };
    pairs.filter(|pair| pair.iter().any(|operand| reads_clock(operand))).map(comparison).collect()
}
