//! Calls of date and time functions.

use super::cast::{convert, from_text, is_record_time, note_milliseconds};
use super::field::{Syntax, extract, require_justified};
use super::interval::{self, Parts};
use super::precision::{has_micros, to_micros, to_millis};
use super::zone::at_time_zone;
use super::{call, constant_text, converted, folded, int, micros, parse, text};
use crate::compile::call::{arguments, function};
use crate::compile::context::CompileContext;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::{Resolver, compile_expr, constant_string, location_of};
use crate::sql::Error;
use crate::sql::walk::called_name;
use leat_values::SqlState;
use leat_values::expr::function::time_overload;
use leat_values::expr::time::{DAY_MS, MICROS_PER_MS, Template, Unit, civil_from_days, days_from_civil};
use leat_values::expr::{Expr, Operator};
use leat_values::value::Type::{self, BigInt, Date, Double, Integer, Interval, Time, Timestamp};
use leat_values::value::Value;
use sqlparser::ast;
use sqlparser::tokenizer::Location;

/// The functions that are compiled here, besides those with a listed overload.
const OTHER_NAMES: [&str; 17] = [
    "AGE",
    "CONVERT_TZ",
    "DATE",
    "DATE_ADD",
    "DATE_FORMAT",
    "DATE_SUB",
    "DATE_TRUNC",
    "FORMAT_DATE",
    "FORMAT_TIMESTAMP",
    "JUSTIFY_HOURS",
    "TIMEZONE",
    "TO_DATE",
    "TO_TIMESTAMP",
    "TO_TIMESTAMP_LTZ",
    "TRY_TO_DATE",
    "TRY_TO_TIMESTAMP",
    "UNIX_TIMESTAMP",
];

/// A call whose arguments are compiled.
pub(super) struct Call<'a> {
    pub(super) name: &'a str,
    pub(super) arguments: Vec<TypedExpr>,
    pub(super) rules: DialectRules,
    pub(super) at: Location,
    pub(super) context: &'a CompileContext,
}

impl Call<'_> {
    pub(super) fn argument(&self, index: usize, data_type: Type) -> Result<Expr, Error> {
        convert(self.arguments[index].clone(), &data_type, self.rules, self.at, self.context)
    }

    /// The millisecond of a timestamp, for a function that rounds it down anyway.
    fn millisecond(&self, index: usize) -> Result<Expr, Error> {
        convert(to_millis(self.arguments[index].clone()), &Timestamp, self.rules, self.at, self.context)
    }

    /// Compiles the call with the overloads of the dialect.
    pub(super) fn resolve(&self) -> Result<TypedExpr, Error> {
        let result = function(self.name, self.rules, self.arguments.clone(), self.at, self.context);
        result.map_err(|error| match time_overload(self.name).filter(|it| it.is_listed()) {
            Some(it) => {
                Error::of(SqlState::UNDEFINED_FUNCTION, self.at, format!("invalid arguments for {}", self.name))
                    .expected(format!("a call like {}", it.example.0))
            }
            None => error,
        })
    }

    /// A pattern, which is checked if it is constant.
    pub(super) fn pattern(&self, index: usize, is_strftime: bool, is_parsed: bool) -> Result<Expr, Error> {
        let expr = self.argument(index, Type::String)?;
        let Some(pattern) = constant_text(&expr) else { return Ok(expr) };
        if is_strftime && !pattern.contains('%') {
            return Err(Error::at(self.at, format!("the time pattern '{pattern}' has no field"))
                .expected("a pattern like '%Y-%m-%d'"));
        }
        let template = if is_strftime { Template::strftime(&pattern) } else { Template::postgres(&pattern) };
        let checked = template.and_then(|it| if is_parsed { it.check_readable() } else { Ok(()) });
        checked.map(|()| expr).map_err(|error| Error::evaluating(self.at, error))
    }

    fn unit(&self) -> Result<Unit, Error> {
        let name = constant_text(&self.arguments[0].expr);
        name.as_deref().and_then(Unit::parse).ok_or_else(|| {
            let message =
                name.map_or("the unit must be a constant".to_owned(), |name| format!("'{name}' is not a time unit"));
            Error::at(self.at, message)
                .expected("'second', 'minute', 'hour', 'day', 'week', 'month', 'quarter' or 'year'")
        })
    }
}

/// Compiles a call of a time function, `EXTRACT` or `AT TIME ZONE`.
pub(in crate::compile) fn compile_call(
    expr: &ast::Expr,
    resolver: &mut dyn Resolver,
) -> Result<Option<TypedExpr>, Error> {
    let context = &resolver.context();
    match expr {
        _ if !resolver.rules().corrections.has_time_expressions => Ok(None),
        ast::Expr::Extract { field, expr, .. } => {
            extract(&field.to_string(), expr, Syntax::Extract, resolver).map(Some)
        }
        ast::Expr::AtTimeZone { timestamp, time_zone } => at_time_zone(timestamp, time_zone, resolver).map(Some),
        ast::Expr::Function(call) if call.over.is_none() && call.filter.is_none() && !super::is_clock_call(expr) => {
            let (name, at) = (called_name(call), location_of(expr));
            if name == "MAKE_TIMESTAMPTZ" && resolver.rules().has_postgres_times {
                let local = named("MAKE_TIMESTAMP", &arguments(call, at, context)?, at, resolver)?;
                return Ok(Some(super::to_instant(local, resolver)));
            }
            if name == "MAKE_INTERVAL" {
                return super::make_interval::value(call, at, resolver).map(Some);
            }
            if !OTHER_NAMES.contains(&name.as_str()) && !time_overload(&name).is_some_and(|it| it.is_listed()) {
                return Ok(None);
            }
            named(&name, &arguments(call, at, context)?, at, resolver).map(Some)
        }
        _ => Ok(None),
    }
}

fn named(name: &str, sources: &[&ast::Expr], at: Location, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let mut call = Call { name, arguments: Vec::new(), rules: resolver.rules(), at, context };
    let (mut width, mut width_micros) = (None, None);
    let remaining = match (name, sources) {
        ("AGE", _) => return Err(interval::months_error(at)),
        ("DATE_ADD" | "DATE_SUB", [time, amount]) => {
            let op = if name == "DATE_ADD" { ast::BinaryOperator::Plus } else { ast::BinaryOperator::Minus };
            let (left, right) = (ast::Expr::Nested(Box::new((**time).clone())), (**amount).clone());
            let sum = compile_expr(&ast::Expr::BinaryOp { left: left.into(), op, right: right.into() }, resolver)?;
            let error = || Error::at(at, format!("{name} needs a date or a time"));
            return Some(sum).filter(|sum| super::is_temporal(&sum.data_type)).ok_or_else(error);
        }
        ("DATE_ADD" | "DATE_SUB", _) => {
            return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("invalid arguments for {name}"))
                .expected("a time and an interval"));
        }
        ("TIMEZONE", [zone, time]) => return at_time_zone(time, zone, resolver),
        ("EPOCH", [time]) => return extract("epoch", time, Syntax::DatePart, resolver),
        ("DATE_PART" | "DATEPART", [field, time]) => {
            return extract(&unit_name(field, resolver)?, time, Syntax::DatePart, resolver);
        }
        ("DATE_DIFF" | "DATEDIFF", [unit, _, _]) => {
            call.arguments.push(TypedExpr::new(text(&unit_name(unit, resolver)?), Type::String));
            &sources[1..]
        }
        ("TIME_BUCKET", [first, _] | [first, _, _]) | ("DATE_BIN", [first, _, _]) => {
            width_micros = interval::literal_micros(first, resolver.rules(), context);
            width = width_micros.is_none().then(|| interval::parts(first, resolver)).transpose()?;
            &sources[1..]
        }
        _ => sources,
    };
    for source in remaining {
        let mut argument = compile_expr(source, resolver)?;
        match name {
            "DATE_TRUNC" if argument.data_type.is_interval() => {
                require_justified(source, &argument.expr, call.rules, context)?
            }
            _ if argument.data_type != BigInt => {}
            "DATE_FORMAT" | "FORMAT_DATE" | "FORMAT_TIMESTAMP" => note_milliseconds(source, call.rules, context)?,
            "TIME_BUCKET" | "DATE_BIN" | "DATE_TRUNC" | "DATE_DIFF" | "DATEDIFF" | "DATE" | "STRFTIME" | "TO_CHAR"
                if is_record_time(source) =>
            {
                argument.data_type = Timestamp;
            }
            _ => {}
        }
        call.arguments.push(argument);
    }
    super::zoned_call::compile(call, resolver, |call| {
        let has_micro_origin = call.arguments.get(1).is_some_and(|origin| has_micros(origin, call.rules));
        match (width, width_micros) {
            (_, Some(micros)) => bucket_micros(call, int(micros)),
            (Some(width), _) if has_micro_origin && width.months == int(0) => {
                bucket_micros(call, to_micros(TypedExpr::new(width.ms, Interval)).expr)
            }
            (Some(width), _) => bucket(call, width),
            (None, None) => by_types(call),
        }
    })
}

/// A unit as a string, or as a bare word.
fn unit_name(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<String, Error> {
    match expr {
        ast::Expr::Identifier(word) if word.value.len() > 2 && !resolver.rules().has_postgres_times => {
            Ok(word.value.clone())
        }
        _ => constant_string(expr, resolver),
    }
}

fn by_types(it: &Call<'_>) -> Result<TypedExpr, Error> {
    let types: Vec<Type> = it.arguments.iter().map(|argument| argument.data_type.clone()).collect();
    if let Some(result) = micros::call_by_types(it, &types)? {
        return Ok(result);
    }
    let types: Vec<Type> = types.iter().map(Type::in_millis).collect();
    let (name, raw) = (it.name, |index: usize| to_millis(it.arguments[index].clone()).expr);
    let (time, whole) = (|index| it.millisecond(index), |index| it.argument(index, BigInt));
    let (expr, data_type) = match (name, &types[..]) {
        ("DATE_TRUNC", [_, Interval]) if it.rules.has_postgres_times => {
            let Unit::Millis(unit @ ..=DAY_MS) = it.unit()? else {
                return Err(Error::at(it.at, "an interval can be truncated to at most a day"));
            };
            let length = &it.arguments[1];
            let divisor = if length.data_type.is_micros() { unit * MICROS_PER_MS } else { unit };
            let count = super::checked(Operator::Divide, length.expr.clone(), int(divisor));
            let whole_units = super::checked(Operator::Multiply, count, int(unit));
            return Ok(TypedExpr::new(call("JUSTIFY_HOURS", [whole_units]), Interval));
        }
        ("DATE_TRUNC", [_, _]) => return truncate(it),
        ("DATE_DIFF" | "DATEDIFF", [_, Time, Time]) => (call(name, [text(it.unit()?.name()), raw(1), raw(2)]), BigInt),
        ("DATE_DIFF" | "DATEDIFF", [_, _, _]) => (call(name, [text(it.unit()?.name()), time(1)?, time(2)?]), BigInt),
        // MySQL and Spark have the end first.
        ("DATEDIFF", [_, _]) => (call(name, [text("day"), time(1)?, time(0)?]), BigInt),
        ("MAKE_DATE", [_, _, _]) => (call(name, [whole(0)?, whole(1)?, whole(2)?]), Date),
        ("MAKE_TIME", [_, _, _]) => (call(name, [whole(0)?, whole(1)?, it.argument(2, Double)?]), Time),
        ("MAKE_TIMESTAMP", [_, _, _, _, _, _]) => {
            (call(name, [whole(0)?, whole(1)?, whole(2)?, whole(3)?, whole(4)?, it.argument(5, Double)?]), Timestamp)
        }
        ("LAST_DAY", [_]) => (call(name, [time(0)?]), Date),
        ("DAYNAME" | "MONTHNAME", [_]) => (call(name, [time(0)?]), Type::String),
        ("EPOCH_MS", [Integer | BigInt]) => (call(name, [raw(0)]), Timestamp),
        ("EPOCH_MS", [Interval | Time]) => return Ok(converted(raw(0), types[0].clone(), BigInt)),
        ("EPOCH_MS", [_]) => return Ok(converted(time(0)?, Timestamp, BigInt)),
        ("TO_TIMESTAMP", [Integer | BigInt | Double | Type::Decimal(..)]) => {
            (call("FROM_SECONDS", [it.argument(0, Double)?]), Timestamp)
        }
        ("DATE", [Type::String]) if it.rules.has_postgres_times || it.resolve().is_err() => {
            (from_text(raw(0), &Date, true, it.rules, it.context), Date)
        }
        ("DATE", [Timestamp | Date]) if it.rules.has_postgres_times => return Ok(converted(time(0)?, Timestamp, Date)),
        ("JUSTIFY_HOURS", [_]) => return Ok(TypedExpr::new(call(name, [it.argument(0, Interval)?]), Interval)),
        ("STRFTIME", [Type::String, Timestamp | Date]) => {
            (call(name, [time(1)?, it.pattern(0, true, false)?]), Type::String)
        }
        ("STRFTIME", [_, _]) => (call(name, [time(0)?, it.pattern(1, true, false)?]), Type::String),
        ("TO_CHAR", [Timestamp | Date, _]) => (call(name, [time(0)?, it.pattern(1, false, false)?]), Type::String),
        ("TO_CHAR", [Time, _]) if is_time_pattern(&raw(1)) => (call(name, [raw(0), raw(1)]), Type::String),
        _ => return parse::parse(it),
    };
    let result = TypedExpr::new(folded(expr), data_type);
    if name.starts_with("MAKE_TIME") { micros::with_micros_of_seconds(it, result) } else { Ok(result) }
}

pub(super) fn is_time_pattern(pattern: &Expr) -> bool {
    constant_text(pattern).is_some_and(|pattern| Template::postgres(&pattern).is_ok_and(|it| it.is_time_of_day()))
}

fn start_of_year(year: i64) -> i64 {
    days_from_civil(year, 1, 1) * DAY_MS
}

fn truncate(it: &Call<'_>) -> Result<TypedExpr, Error> {
    if !it.rules.is_strict || (!it.rules.has_postgres_times && constant_text(&it.arguments[0].expr).is_none()) {
        return it.resolve();
    }
    let time = match it.arguments[1].data_type {
        Type::String | Integer | BigInt | Double if !it.arguments[1].expr.is_constant() => return it.resolve(),
        _ => it.millisecond(1)?,
    };
    match it.unit()? {
        Unit::Months(months) if months > 12 => {
            // PostgreSQL's centuries start with the year 1, and DuckDB's with the year 0.
            let origin = start_of_year(2000 + i64::from(it.rules.has_postgres_times && months > 120));
            Ok(TypedExpr::new(call("MONTH_BUCKET", [int(months), time, int(origin)]), Timestamp))
        }
        unit => {
            let unit = constant_text(&it.arguments[0].expr)
                .filter(|name| name.to_lowercase().starts_with(unit.name()))
                .unwrap_or_else(|| unit.name().to_owned());
            let arguments = vec![TypedExpr::new(text(&unit), Type::String), TypedExpr::new(time, Timestamp)];
            function(
                it.name,
                DialectRules { dialect: crate::compile::Dialect::Standard, ..it.rules },
                arguments,
                it.at,
                it.context,
            )
        }
    }
}

/// `TIME_BUCKET` and `DATE_BIN`. Their arguments after the width are the time, and an origin or offset.
fn bucket(it: &Call<'_>, Parts { months, ms }: Parts) -> Result<TypedExpr, Error> {
    let context = it.context;
    let has_months = months != int(0);
    let default_origin = int(default_origin_ms(has_months));
    let origin = match it.arguments.get(1) {
        None => default_origin,
        Some(offset) if offset.data_type == Interval => {
            super::checked(Operator::Add, default_origin, offset.expr.clone())
        }
        Some(_) => folded(it.argument(1, Timestamp)?),
    };
    let starts_month =
        matches!(origin, Expr::Literal(Value::Int(ms)) if ms % DAY_MS == 0 && civil_from_days(ms / DAY_MS).2 == 1);
    if has_months && (ms != int(0) || !starts_month || it.name == "DATE_BIN") {
        let error = Error::at(it.at, "a bucket of months must start and end on the first of a month");
        return Err(error.expected("TIME_BUCKET(INTERVAL '3' MONTH, time)"));
    }
    let (name, width) = if has_months { ("MONTH_BUCKET", months) } else { ("TIME_BUCKET", ms) };
    if matches!(width, Expr::Literal(Value::Int(..=0))) {
        return Err(Error::at(it.at, "the width of a bucket must be positive"));
    }
    if it.arguments.len() == 1 && it.arguments[0].data_type != Date {
        let length_ms = match &width {
            Expr::Literal(Value::Int(length_ms)) if !has_months => *length_ms,
            _ => DAY_MS,
        };
        super::note_utc_periods(length_ms, it.rules, context);
    }
    let start = call(name, [width, it.millisecond(0)?, origin]);
    let is_date = it.name == "TIME_BUCKET"
        && it.arguments[0].data_type == Date
        && it.arguments.iter().all(|it| it.data_type != Timestamp);
    Ok(if is_date { converted(start, Timestamp, Date) } else { TypedExpr::new(start, Timestamp) })
}

fn default_origin_ms(has_months: bool) -> i64 {
    // 3 January 2000 was a Monday.
    start_of_year(2000) + if has_months { 0 } else { 2 * DAY_MS }
}

/// Like [`bucket`], for buckets that start within a millisecond.
fn bucket_micros(it: &Call<'_>, width: Expr) -> Result<TypedExpr, Error> {
    let default_origin = int(default_origin_ms(false) * MICROS_PER_MS);
    let origin = match it.arguments.get(1) {
        None => default_origin,
        Some(offset) if offset.data_type.is_interval() => {
            super::checked(Operator::Add, default_origin, to_micros(offset.clone()).expr)
        }
        Some(_) => it.argument(1, Type::TimestampMicros)?,
    };
    let start = call("TIME_BUCKET_MICROS", [width, it.argument(0, Type::TimestampMicros)?, origin]);
    Ok(TypedExpr::new(start, Type::TimestampMicros))
}
