//! Type names, casts and implicit conversions.

use super::operand::{Kind, Operand, Scale, WIDE_SCALE, apply, constant, integer, typed_call};
use crate::compile::coerce::{cast_with, precision_and_scale};
use crate::compile::context::CompileContext;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::system::{self, Marker};
use crate::compile::time::{self, is_temporal};
use crate::sql::{Error, parse_type_name};
use leat_values::SqlState;
use leat_values::decimal::DIGITS_MAX;
use leat_values::expr::Expr;
use leat_values::expr::function::postgresql::NUMERIC;
use leat_values::expr::function::postgresql::operator::{CAST, CHAR, REAL, REAL_TO_NUMERIC, REAL_TO_TEXT, SMALLINT};
use leat_values::value::Type;
use sqlparser::tokenizer::Location;

/// The type that a value is converted to.
#[derive(Debug, Clone)]
pub(in crate::compile) struct Target {
    pub(super) kind: Kind,
    pub(in crate::compile) data_type: Type,
    /// The length of `varchar(n)` or `char(n)`.
    pub(super) length: Option<i64>,
}

impl From<Kind> for Target {
    fn from(kind: Kind) -> Target {
        Target { kind, data_type: kind.data_type(), length: None }
    }
}

impl From<Type> for Target {
    fn from(data_type: Type) -> Target {
        Target { kind: Kind::of(&data_type), data_type, length: None }
    }
}

/// Parses the name of a type; `None` in other dialects, and for a type of time or a logical one such as `UUID`.
pub(in crate::compile) fn parse_target(
    text: &str,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Option<Target>, Error> {
    if !rules.has_postgres_types || parse_type_name(text, at).is_ok_and(|name| name.is_extension) {
        return Ok(None);
    }
    let compact = text.replace(' ', "").to_uppercase();
    let compact = compact.trim_start_matches("PG_CATALOG.");
    let element = compact.strip_suffix("[]");
    let scalar = element.unwrap_or(compact);
    let unsupported = || Error::unsupported(at, format!("the type {} is not supported", text.trim()));
    let (name, sizes) = scalar.strip_suffix(')').and_then(|it| it.split_once('(')).unwrap_or((scalar, ""));
    let sizes: Vec<i64> = sizes.split_terminator(',').map(|size| size.parse().unwrap_or(-1)).collect();
    let target: Target = match (name, &sizes[..]) {
        ("SMALLINT" | "INT2", []) => Kind::SmallInt.into(),
        ("REAL" | "FLOAT4", []) | ("FLOAT", [1..=24]) => Kind::Real.into(),
        ("DOUBLEPRECISION", []) | ("FLOAT", [25..=53]) => Kind::Double.into(),
        ("NUMERIC" | "DECIMAL" | "DEC", sizes) => match *sizes {
            [] => Kind::Numeric.into(),
            [precision @ 1..=1000] => Type::Decimal(precision.min(38) as u8, 0).into(),
            [precision @ 1..=1000, scale @ 0..=38] if scale <= precision => {
                Type::Decimal(precision.min(38) as u8, scale as u8).into()
            }
            _ => return Err(unsupported()),
        },
        ("VARCHAR" | "CHARACTERVARYING", [] | [1..=i64::MAX]) => {
            Target { length: sizes.first().copied(), ..Kind::Text.into() }
        }
        ("CHAR" | "CHARACTER", []) => Target { length: Some(1), ..Kind::Char.into() },
        ("CHAR" | "CHARACTER" | "BPCHAR", [] | [1..=i64::MAX]) => {
            Target { length: sizes.first().copied(), ..Kind::Char.into() }
        }
        ("BYTEA", []) => Type::Bytes.into(),
        ("VARCHAR" | "CHAR" | "\"CHAR\"" | "TINYINT", _) => return Err(unsupported()),
        _ if element.is_none() && ["TIME", "DATE", "INTERVAL"].iter().any(|it| name.starts_with(it)) => {
            return Ok(None);
        }
        _ => rules
            .resolve_type(&parse_type_name(if scalar.contains(['<', '(']) { text } else { scalar }, at)?, context)
            .into(),
    };
    Ok(Some(match (element, target.data_type.clone()) {
        (None, _) => target,
        (_, data_type) if target.kind != Kind::of(&data_type) || target.length.is_some() => return Err(unsupported()),
        (_, Type::Decimal(0, _)) => Type::Array(Type::Decimal(DIGITS_MAX, WIDE_SCALE).into()).into(),
        (_, data_type) => Type::Array(data_type.into()).into(),
    }))
}

/// Compiles `CAST`, or `TRY_CAST` if it is `lenient`.
pub(in crate::compile) fn cast(
    value: TypedExpr,
    to: &Target,
    lenient: bool,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    if Marker::of(&value.expr).is_some() {
        return system::cast_from(
            value,
            &to.data_type,
            rules,
            at,
            &|plain| cast(plain, to, lenient, rules, at, context),
            context,
        );
    }
    let mut operand = Operand::from(value);
    if lenient && operand.kind == Kind::Unknown {
        operand.kind = Kind::of(&operand.data_type);
    }
    // An error of the operand is not one of the cast, so the operand is evaluated first.
    let is_computed = lenient && !matches!(operand.expr, Expr::Column(_) | Expr::Literal(_));
    let computed = is_computed.then(|| std::mem::replace(&mut operand.expr, Expr::Column(0)));
    operand = convert(operand, to, rules, at, context)?;
    if let Some(length) = to.length {
        let name = if to.kind == Kind::Char { "RPAD" } else { "LEFT" };
        operand = Operand {
            kind: to.kind,
            ..super::call::resolve(name, vec![operand, integer(length)], rules, at, context)?
        };
    }
    if lenient {
        operand.expr = Expr::OrNull(operand.expr.into());
    }
    if let Some(computed) = computed {
        operand.expr = crate::compile::lambda::with_values(computed, Vec::new(), operand.expr);
    }
    Ok(operand.into_typed())
}

/// Converts a value as a cast does. Callers decide whether that may happen implicitly.
pub(super) fn convert(
    value: Operand,
    to: &Target,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Operand, Error> {
    crate::compile::parameters::infer(&value.expr, || super::parameter::type_of_kind(to.kind, &to.data_type), context);
    let from = value.value_type();
    let result = |expr| Ok(Operand { kind: to.kind, ..Operand::new(expr, to.data_type.clone()) });
    let through = |expr, data_type| convert(Operand::new(expr, data_type), to, rules, at, context);
    match (value.kind, to.kind) {
        (kind, _) if kind == to.kind && (from == to.data_type || to.data_type == NUMERIC) => Ok(value),
        (_, Kind::Numeric) if from == Type::Null && to.data_type == NUMERIC => {
            Ok(Operand::new(value.expr, Type::Decimal(1, 0)))
        }
        _ if from == Type::Null => result(value.expr),
        (Kind::Char, Kind::Other) => through(value.expr, Type::String),
        (Kind::Char, _) => through(apply(&CHAR, value.expr), Type::String),
        _ if is_temporal(&to.data_type) => {
            result(time::convert(value.into_typed(), &to.data_type, rules, at, context)?)
        }
        _ if matches!(to.data_type, Type::Map(..) | Type::Struct(_))
            || matches!((&from, &to.data_type), (Type::Array(a), Type::Array(b)) if is_temporal(a) && is_temporal(b)) =>
        {
            result(cast_with(rules.casts, value.into_typed(), &to.data_type, false, at)?.expr)
        }
        (Kind::SmallInt, Kind::Other) | (Kind::Other, Kind::SmallInt) => Err(impossible(&value, to, at)),
        _ if !can_cast(&from, &to.data_type) => Err(impossible(&value, to, at)),
        (Kind::Real, Kind::Char | Kind::Text) => result(apply(&REAL_TO_TEXT, value.expr)),
        (Kind::Real, Kind::Numeric) => {
            convert(Operand::varying(apply(&REAL_TO_NUMERIC, value.expr), WIDE_SCALE), to, rules, at, context)
        }
        (_, Kind::Real) => result(apply(&REAL, value.expr)),
        (_, Kind::SmallInt) => result(apply(&SMALLINT, cast_value(value, &Type::Integer, at)?)),
        _ if to.data_type == NUMERIC => match precision_and_scale(&from) {
            Some((precision, scale)) => convert(value, &Type::Decimal(precision, scale).into(), rules, at, context),
            None => Ok(Operand::varying(cast_value(value, &NUMERIC, at)?, WIDE_SCALE)),
        },
        _ => {
            if to.kind.is_string() || to.data_type == Type::Array(Type::String.into()) {
                check_text(&value, at)?;
            }
            result(cast_value(value, &to.data_type, at)?)
        }
    }
}

fn impossible(value: &Operand, to: &Target, at: Location) -> Error {
    let name = Operand { kind: to.kind, data_type: to.data_type.clone(), ..integer(0) }.type_name();
    Error::of(SqlState::CANNOT_COERCE, at, format!("a {} can't be cast to {name}", value.type_name()))
}

fn cast_value(value: Operand, to: &Type, at: Location) -> Result<Expr, Error> {
    let from = value.value_type();
    if from == *to || (from == Type::Integer && *to == Type::BigInt) {
        return Ok(value.expr);
    }
    let is_literal = matches!(value.expr, Expr::Literal(_));
    let cast = typed_call(&CAST, vec![value.expr], vec![from, to.clone()]);
    if value.kind == Kind::Unknown {
        cast.eval(&[]).map_err(|error| Error::evaluating(at, error))?;
    }
    Ok(if is_literal { constant(&cast).map_or(cast, Expr::Literal) } else { cast })
}

fn can_cast(from: &Type, to: &Type) -> bool {
    let is_plain = |it: &Type| Kind::of(it) != Kind::Other || matches!(it, Type::Boolean | Type::Bytes);
    match (from, to) {
        (Type::Null, _) | (Type::Boolean, Type::Integer) | (Type::Integer, Type::Boolean) => true,
        (Type::Array(from), Type::Array(to)) => **from == Type::Null || (is_plain(from) && can_cast(from, to)),
        (Type::Array(element), Type::String) | (Type::String, Type::Array(element)) => is_plain(element),
        (other, Type::String) | (Type::String, other) => is_plain(other),
        _ => Kind::of(from).is_number() && Kind::of(to).is_number(),
    }
}

/// Fails unless the text that PostgreSQL has for a value is known.
pub(super) fn check_text(value: &Operand, at: Location) -> Result<(), Error> {
    if value.scale == Scale::Padded || value.data_type == Type::Array(Type::Decimal(DIGITS_MAX, WIDE_SCALE).into()) {
        let message = "the scale of this NUMERIC is not known in a column without one, or after an aggregate, a subquery \
                       or an array";
        let error = Error::unsupported(at, message);
        return Err(error.expected("ROUND(x, places) or TRIM_SCALE(x)"));
    }
    if can_cast(&value.data_type, &Type::String) { Ok(()) } else { Err(impossible(value, &Kind::Text.into(), at)) }
}
