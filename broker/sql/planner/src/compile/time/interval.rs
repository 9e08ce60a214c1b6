//! Interval expressions. A value of the type `INTERVAL` has a fixed length, so months exist only
//! while an expression is compiled: in an addition to a time, a bucket's width or an `EXTRACT`.

use super::cast::{convert, is_interval_type};
use super::precision::{call_for, has_micros, narrowest, to_millis_for};
use super::{call, checked, folded, int};
use crate::compile::call::arguments;
use crate::compile::coerce::coerce;
use crate::compile::coercion;
use crate::compile::context::CompileContext;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::DialectRules;
use crate::compile::typer::{Resolver, compile_expr, location_of, when};
use crate::notice::{Code, Notice};
use crate::optimize::expressions::size_of;
use crate::sql::walk::{contains, function_name};
use crate::sql::{Error, interval_ms, to_identifier};
use leat_values::SqlState;
use leat_values::expr::time::{DAY_MS, Interval, MICROS_PER_MS, Unit, fraction_digits, is_microsecond};
use leat_values::expr::{Comparison, Expr, Operator};
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, BinaryOperator, UnaryOperator};
use sqlparser::tokenizer::Location;

/// Both parts of an interval repeat their operands, so nesting could double the size at each level.
const OPERANDS_MAX: usize = 10_000;

pub(super) const AGE_NOTICE: Notice =
    Notice::constant(Code::InexactValue, "AGE has only milliseconds: subtract the times for microseconds.").labeled();

/// An interval that can have months.
pub(super) struct Parts {
    pub(super) months: Expr,
    pub(super) ms: Expr,
}

fn literal_text(expr: &ast::Expr) -> Option<&str> {
    match expr {
        ast::Expr::Value(ast::ValueWithSpan {
            value: ast::Value::SingleQuotedString(text) | ast::Value::Number(text, _),
            ..
        }) => Some(text.trim()),
        _ => None,
    }
}

fn unit_of(field: Option<&ast::DateTimeField>) -> Option<Unit> {
    Unit::parse(&field?.to_string())
}

/// The value of `INTERVAL '1 day'`, `INTERVAL 1 DAY`, `'1 day'::INTERVAL` or a bare `'1 day'`.
pub(super) fn literal(expr: &ast::Expr, context: &CompileContext) -> Option<Interval> {
    let interval = match expr {
        ast::Expr::Interval(interval) => interval,
        ast::Expr::Nested(inner) => return literal(inner, context),
        ast::Expr::Cast { expr, data_type, .. } if is_interval_type(data_type) => return literal(expr, context),
        _ if let Some(bound) = crate::compile::parameters::month_interval(expr, context) => return Some(bound),
        _ => return Interval::parse(literal_text(expr)?),
    };
    let text = literal_text(&interval.value)?;
    let Some(first) = &interval.leading_field else { return Interval::parse(text) };
    let Some(last) = &interval.last_field else { return Interval::parse(&format!("{text} {first}")) };
    // In the SQL standard, a sign applies to all fields.
    let (text, sign) = text.strip_prefix('-').map_or((text, ""), |text| (text, " ago"));
    let is_within = |name: &&str| !name.eq_ignore_ascii_case(&first.to_string());
    let units = ["year", "month", "day", "hour", "minute", "second"].into_iter().skip_while(is_within);
    let numbers: Vec<&str> = text.split([' ', '-', ':']).collect();
    let mut fields: Vec<String> = numbers.iter().zip(units).map(|(number, unit)| format!("{number} {unit}")).collect();
    let is_complete = fields.len() == numbers.len() && fields.last()?.ends_with(&last.to_string().to_lowercase());
    // The seconds of a clock time round their halves to even.
    if let Some(seconds) = fields.last()?.strip_suffix(" second").filter(|it| fraction_digits(it.as_bytes()) > 6) {
        let clock = format!("0:0:{seconds}");
        *fields.last_mut()? = clock;
    }
    Interval::parse(&(fields.join(" ") + sign)).filter(|_| is_complete)
}

/// The value of a literal that has more digits than its precision. A single number after `SECOND` is
/// that precision in PostgreSQL, whereas in Flink it counts the digits before the point.
pub(in crate::compile) fn rounded_literal(
    expr: &ast::Expr,
    rules: DialectRules,
    context: &CompileContext,
) -> Option<Interval> {
    let interval = match expr {
        ast::Expr::Interval(interval) if rules.corrections.rounds_intervals => interval,
        ast::Expr::Nested(inner) => return rounded_literal(inner, rules, context),
        ast::Expr::Cast { expr, data_type, .. } if is_interval_type(data_type) => {
            return rounded_literal(expr, rules, context);
        }
        _ => return None,
    };
    let is_fractional = rules.is_strict && interval.leading_field == Some(ast::DateTimeField::Second);
    let precision = interval.fractional_seconds_precision.or(interval.leading_precision.filter(|_| is_fractional))?;
    let (exact, unit) = (literal(expr, context)?, 10_i64.pow(6_u64.checked_sub(precision)? as u32));
    let micros = Interval { days: 0, ..exact }.fixed_micros().filter(|micros| micros % unit != 0)?;
    let micros = micros.checked_add(micros.signum() * unit / 2)? / unit * unit;
    Some(Interval { ms: micros / MICROS_PER_MS, micros: micros % MICROS_PER_MS, ..exact })
}

/// Like [`literal`], within its precision.
pub(super) fn literal_value(expr: &ast::Expr, rules: DialectRules, context: &CompileContext) -> Option<Interval> {
    rounded_literal(expr, rules, context).or_else(|| literal(expr, context))
}

/// The length of a literal without months and microseconds.
pub(in crate::compile) fn literal_ms(expr: &ast::Expr, rules: DialectRules, context: &CompileContext) -> Option<i64> {
    Some(
        literal_value(expr, rules, context).filter(|it| it.months == 0 && it.micros == 0)?.fixed_micros()?
            / MICROS_PER_MS,
    )
}

/// The length of a literal without months, if it needs microseconds.
pub(super) fn literal_micros(expr: &ast::Expr, rules: DialectRules, context: &CompileContext) -> Option<i64> {
    literal_value(expr, rules, context).filter(|it| it.months == 0 && it.micros != 0)?.fixed_micros()
}

/// Whether an expression is an interval with months.
pub(super) fn has_months(expr: &ast::Expr, context: &CompileContext) -> bool {
    let is_interval = |expr: &ast::Expr| {
        matches!(expr, ast::Expr::Interval(_) | ast::Expr::Cast { .. }) && literal(expr, context).is_some()
    };
    match expr {
        ast::Expr::Nested(inner) | ast::Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } => {
            has_months(inner, context)
        }
        ast::Expr::BinaryOp { left, op: BinaryOperator::Multiply, right } => {
            has_months(right, context) || has_months(left, context)
        }
        ast::Expr::BinaryOp { left, op: BinaryOperator::Plus | BinaryOperator::Minus, right } => {
            is_interval(right) && (has_months(left, context) || (is_interval(left) && has_months(right, context)))
        }
        ast::Expr::Interval(it) if matches!(unit_of(it.leading_field.as_ref()), Some(Unit::Months(_))) => true,
        ast::Expr::Function(call) if super::make_interval::has_months(call) => true,
        ast::Expr::Case { conditions, else_result, .. } => conditions
            .iter()
            .map(|it| &it.result)
            .chain(else_result.as_deref())
            .any(|it| is_month_interval(it, context)),
        ast::Expr::Function(_) => function_name(expr).is_some_and(|name| name == "AGE"),
        _ => literal(expr, context).is_some_and(|interval| interval.months != 0),
    }
}

/// Like [`has_months`], where a bare `'1 month'` is only a string.
pub(in crate::compile) fn is_month_interval(expr: &ast::Expr, context: &CompileContext) -> bool {
    has_months(expr, context)
        && contains(expr, |it| matches!(it, ast::Expr::Interval(_) | ast::Expr::Cast { .. } | ast::Expr::Function(_)))
}

/// Compiles a comparison with an interval of months. As in PostgreSQL and DuckDB, they have 30 days.
pub(in crate::compile) fn compare_with_months(
    expr: &ast::Expr,
    resolver: &mut dyn Resolver,
) -> Option<Result<TypedExpr, Error>> {
    let context = &resolver.context();
    let ast::Expr::BinaryOp { left, op, right } = expr else { return None };
    let comparison = match op {
        BinaryOperator::Eq => Comparison::Eq,
        BinaryOperator::NotEq => Comparison::NotEq,
        BinaryOperator::Lt => Comparison::Lt,
        BinaryOperator::LtEq => Comparison::LtEq,
        BinaryOperator::Gt => Comparison::Gt,
        BinaryOperator::GtEq => Comparison::GtEq,
        _ => return None,
    };
    if !resolver.rules().corrections.has_time_expressions
        || !(is_month_interval(left, context) || is_month_interval(right, context))
    {
        return None;
    }
    let length =
        |it: Parts| Box::new(checked(Operator::Add, checked(Operator::Multiply, it.months, int(30 * DAY_MS)), it.ms));
    let compared = parts(left, resolver)
        .and_then(|left| Ok(Expr::Compare(comparison, length(left), length(parts(right, resolver)?))));
    Some(compared.map(|expr| TypedExpr::new(expr, Type::Boolean)))
}

/// Whether an expression is a part of a time expression that has no value of its own.
pub(in crate::compile) fn is_unit_or_months(expr: &ast::Expr, scope: &Scope) -> bool {
    match expr {
        ast::Expr::Identifier(word) => {
            (Unit::parse(&word.value).is_some() || is_microsecond(&word.value))
                && scope.find(&to_identifier(word)).is_none()
        }
        _ => has_months(expr, &scope.context),
    }
}

/// Compiles an interval that can have months.
pub(super) fn parts(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<Parts, Error> {
    let context = &resolver.context();
    let (at, rules) = (location_of(expr), resolver.rules());
    if !has_months(expr, context) {
        let length = coercion::Usage::Time.preferred(compile_expr(expr, resolver)?, resolver);
        let length = to_millis_for("a computed width, or an interval next to months,", length, context);
        return Ok(Parts { months: int(0), ms: convert(length, &Type::Interval, rules, at, context)? });
    }
    check_postgres_form(expr, rules)?;
    let times = |parts: Parts, factor: Expr| {
        let scale = |part: Expr| if part == int(0) { part } else { checked(Operator::Multiply, part, factor.clone()) };
        Parts { months: scale(parts.months), ms: scale(parts.ms) }
    };
    let result = match expr {
        ast::Expr::Nested(inner) => parts(inner, resolver)?,
        ast::Expr::UnaryOp { expr, .. } => times(parts(expr, resolver)?, int(-1)),
        ast::Expr::BinaryOp { left, op: BinaryOperator::Multiply, right } => {
            let (interval, factor) = if has_months(right, context) { (right, left) } else { (left, right) };
            times(parts(interval, resolver)?, whole_number(factor, resolver)?)
        }
        ast::Expr::BinaryOp { left, op, right } => {
            let op = if *op == BinaryOperator::Plus { Operator::Add } else { Operator::Subtract };
            let (left, right) = (parts(left, resolver)?, parts(right, resolver)?);
            Parts { months: checked(op, left.months, right.months), ms: checked(op, left.ms, right.ms) }
        }
        ast::Expr::Function(call) if super::make_interval::has_months(call) => {
            super::make_interval::parts(call, at, resolver)?
        }
        ast::Expr::Case { operand, conditions, else_result, .. } => {
            case(operand.as_deref(), conditions, else_result.as_deref(), resolver)?
        }
        ast::Expr::Function(function) => age(function, at, resolver)?,
        ast::Expr::Interval(interval)
            if let (None, Some(Unit::Months(months))) =
                (literal_text(&interval.value), unit_of(interval.leading_field.as_ref())) =>
        {
            times(Parts { months: int(months), ms: int(0) }, whole_number(&interval.value, resolver)?)
        }
        _ => {
            let (months, ms) =
                literal(expr, context).and_then(|it| Some((it.months, it.fixed_ms()?))).ok_or_else(|| invalid(at))?;
            Parts { months: int(months), ms: int(ms) }
        }
    };
    if size_of(&result.months) + size_of(&result.ms) > OPERANDS_MAX {
        return Err(Error::at(at, format!("the interval has more than {OPERANDS_MAX} operands")));
    }
    Ok(result)
}

fn case(
    operand: Option<&ast::Expr>,
    branches: &[ast::CaseWhen],
    otherwise: Option<&ast::Expr>,
    resolver: &mut dyn Resolver,
) -> Result<Parts, Error> {
    let operand = operand.map(|operand| compile_expr(operand, resolver)).transpose()?;
    let tests =
        branches.iter().map(|it| when(operand.as_ref(), &it.condition, resolver)).collect::<Result<Vec<_>, _>>()?;
    let results = branches.iter().map(|it| &it.result).chain(otherwise);
    let (mut months, mut ms) = (Vec::new(), Vec::new());
    for (test, result) in tests.into_iter().chain([Expr::Literal(Value::Bool(true))]).zip(results) {
        let result = parts(result, resolver)?;
        let zero_or_null = checked(Operator::Multiply, result.ms.clone(), int(0));
        months.push((test.clone(), checked(Operator::Add, result.months, zero_or_null)));
        ms.push((test, result.ms));
    }
    let [months, ms] = [months, ms].map(|branches| Expr::Case(branches, Expr::Literal(Value::Null).into()));
    Ok(Parts { months, ms })
}

/// Whether the months, days and hours of an interval are known apart.
pub(in crate::compile) fn has_interval_parts(expr: &ast::Expr, context: &CompileContext) -> bool {
    is_month_interval(expr, context)
        || (matches!(expr, ast::Expr::Interval(_) | ast::Expr::Cast { .. }) && literal(expr, context).is_some())
}

/// The text of an interval of [`has_interval_parts`].
pub(in crate::compile) fn interval_text(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    check_postgres_form(expr, resolver.rules())?;
    let micros = |ms| checked(Operator::Multiply, ms, int(MICROS_PER_MS));
    let arguments = if let Some(it) = literal_value(expr, resolver.rules(), context) {
        [int(it.months), int(it.days), checked(Operator::Add, micros(int(it.ms)), int(it.micros))]
    } else {
        let Parts { months, ms } = parts(expr, resolver)?;
        [months, checked(Operator::Divide, ms.clone(), int(DAY_MS)), micros(checked(Operator::Modulo, ms, int(DAY_MS)))]
    };
    Ok(TypedExpr::new(crate::compile::postgresql::internal("INTERVAL_OUTPUT", arguments), Type::String))
}

fn whole_number(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<Expr, Error> {
    let number = coerce(compile_expr(expr, resolver)?, &Type::BigInt, location_of(expr), &resolver.context());
    number.map_err(|error| error.expected("a whole number of months"))
}

fn age(function: &ast::Function, at: Location, resolver: &mut dyn Resolver) -> Result<Parts, Error> {
    let context = &resolver.context();
    let [end, start] = arguments(function, at, context)?[..] else {
        return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, "invalid arguments for AGE")
            .expected("AGE(end, start), such as AGE(CURRENT_DATE, born)"));
    };
    let rules = resolver.rules();
    let mut times = [compile_expr(end, resolver)?, compile_expr(start, resolver)?];
    crate::compile::postgresql::align(&mut times, resolver, at)?;
    let times = times.map(|time| super::wall_clock(time, &*resolver));
    let to = if times.iter().any(|it| has_micros(it, rules)) { Type::TimestampMicros } else { Type::Timestamp };
    if to.is_micros() {
        context.note(AGE_NOTICE);
    }
    let [end, start] = times.map(|time| convert(time, &to, rules, at, context));
    let times = [end?, start?];
    Ok(Parts { months: call_for(&to, "AGE_MONTHS", times.clone()), ms: call_for(&to, "AGE_REMAINDER", times) })
}

fn invalid(at: Location) -> Error {
    Error::of(SqlState::INVALID_DATETIME_FORMAT, at, "invalid interval").expected(
        "INTERVAL '5' SECOND or INTERVAL '1 day 2 hours', in whole microseconds, or whole months and milliseconds",
    )
}

pub(super) fn months_error(at: Location) -> Error {
    Error::at(at, "an interval of months or years has no fixed length, so it is not a value of its own")
        .expected("time + INTERVAL '1' MONTH, EXTRACT(YEAR FROM AGE(a, b)), or an interval of days")
}

/// Compiles `INTERVAL ...` as a value.
pub(in crate::compile) fn interval_value(
    expr: &ast::Expr,
    interval: &ast::Interval,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let (at, rules) = (location_of(expr), resolver.rules());
    check_postgres_form(expr, rules)?;
    let ms = match (interval_ms(interval), literal_text(&interval.value), unit_of(interval.leading_field.as_ref())) {
        (Some(ms), ..) if rounded_literal(expr, rules, context).is_none() => int(ms),
        _ if !rules.corrections.has_time_expressions => return Err(invalid(at)),
        _ if has_months(expr, context) => return Err(months_error(at)),
        _ if let Some(micros) = literal_micros(expr, rules, context) => {
            return Ok(TypedExpr::new(int(micros), Type::IntervalMicros));
        }
        (_, None, None) if interval.leading_field.as_ref().is_some_and(|unit| is_microsecond(&unit.to_string())) => {
            let micros = scaled(int(1), compile_expr(&interval.value, resolver)?, at, context)?;
            return Ok(TypedExpr::new(micros, Type::IntervalMicros));
        }
        (_, None, Some(Unit::Millis(unit))) if interval.last_field.is_none() => {
            let count = compile_expr(&interval.value, resolver)?;
            if matches!(count.data_type, Type::Double | Type::Decimal(_, 1..)) {
                return Ok(narrowest(TypedExpr::new(
                    scaled(int(unit * MICROS_PER_MS), count, at, context)?,
                    Type::IntervalMicros,
                )));
            }
            scaled(int(unit), count, at, context)?
        }
        _ => int(literal_value(expr, rules, context).and_then(Interval::fixed_ms).ok_or_else(|| invalid(at))?),
    };
    Ok(TypedExpr::new(ms, Type::Interval))
}

/// Refuses the literals that have another value in PostgreSQL: `INTERVAL '2' HOURS` is two seconds
/// with an alias there.
fn check_postgres_form(expr: &ast::Expr, rules: DialectRules) -> Result<(), Error> {
    let ast::Expr::Interval(interval) = expr else { return Ok(()) };
    let (Some(text), Some(field)) = (literal_text(&interval.value), &interval.leading_field) else { return Ok(()) };
    let differs = match (field.to_string().as_str(), &interval.last_field) {
        (unit, Some(_)) => text.starts_with('-') && unit == "DAY",
        ("YEAR" | "MONTH" | "DAY" | "HOUR" | "MINUTE", None) => text.contains('.'),
        (unit, None) => unit != "SECOND",
    };
    if !rules.has_postgres_times || !differs {
        return Ok(());
    }
    let message = "PostgreSQL would drop the fraction or the unit of this interval, or split its sign";
    Err(Error::at(location_of(expr), message).expected("the units within the string, as in INTERVAL '1.5 weeks'"))
}

/// An interval times a number.
pub(super) fn scaled(interval: Expr, factor: TypedExpr, at: Location, context: &CompileContext) -> Result<Expr, Error> {
    Ok(match factor.data_type {
        Type::Integer | Type::BigInt => checked(Operator::Multiply, interval, factor.expr),
        _ => folded(call("MULTIPLY_INTERVAL", [interval, coerce(factor, &Type::Double, at, context)?])),
    })
}
