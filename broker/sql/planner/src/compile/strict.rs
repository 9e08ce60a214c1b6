//! Conversions that lose nothing silently, for dialects with [`is_strict`](super::RuleTable::is_strict)
//! and [`has_one_zero`](super::RuleTable::has_one_zero). Other dialects get their values back unchanged.

use super::coerce::{coerce_narrowing, padded_common_type, precision_and_scale};
use super::context::CompileContext;
use super::rule_table::BareDecimal;
use super::scope::TypedExpr;
use super::session::DialectRules;
use crate::notice::{Code, Notice};
use crate::sql::{Error, TypeName};
use leat_values::decimal::{DIGITS_MAX, Decimal, WIDE_SCALE};
use leat_values::expr::function::{CANONICAL, ORDINAL};
use leat_values::expr::{CastRules, Expr};
use leat_values::value::{Type, Value};
use sqlparser::tokenizer::Location;

pub(super) const WIDE_DECIMAL: Type = Type::Decimal(DIGITS_MAX, WIDE_SCALE);

pub(super) const ROUNDED_NUMERIC: Notice = Notice::constant(
    Code::InexactValue,
    "A cast of text or a DOUBLE to NUMERIC rounds to 19 places: DECIMAL(p, s) chooses the places.",
);

/// The functions that compare their arguments, or the elements of those.
const COMPARING_FUNCTIONS: [&str; 13] = [
    "NULLIF",
    "GREATEST",
    "LEAST",
    "ARRAY_CONTAINS",
    "ARRAY_POSITION",
    "ARRAY_DISTINCT",
    "ARRAY_UNION",
    "ARRAY_EXCEPT",
    "ARRAY_INTERSECT",
    "ARRAY_REMOVE",
    "ARRAY_SORT",
    "ARRAY_MIN",
    "ARRAY_MAX",
];

fn convert(value: &mut TypedExpr, to: &Type, casts: CastRules) {
    if value.data_type != *to {
        let operand = Box::new(std::mem::replace(&mut value.expr, Expr::Literal(Value::Null)));
        let from = std::mem::replace(&mut value.data_type, to.clone());
        value.expr = Expr::Cast { operand, from, to: to.clone(), lenient: false, casts };
    }
}

/// The number in a string literal.
fn number_in(value: &TypedExpr) -> Option<Decimal> {
    let Expr::Literal(Value::String(text)) = &value.expr else { return None };
    Decimal::parse(text.trim())
}

/// Prepares values that get a common type. If that needs more than 38 digits, it would round
/// their fractions; here they keep those, and a value that is too large fails.
pub(super) fn align(values: &mut [TypedExpr], rules: DialectRules, context: &CompileContext) {
    super::time::align_literals(values, rules, context);
    if !rules.is_strict || values.iter().any(|value| value.data_type == Type::Double) {
        return;
    }
    if values.iter().any(|value| is_nested(&value.data_type)) {
        return align_nested(values);
    }
    let digits = |value: &TypedExpr| {
        precision_and_scale(&value.data_type).or_else(|| number_in(value).map(|it| (it.precision(), it.scale())))
    };
    let scale = values.iter().filter_map(digits).map(|(_, scale)| scale).max().unwrap_or(0);
    let is_too_wide = |(precision, own_scale): (u8, u8)| precision - own_scale + scale > DIGITS_MAX;
    if values.iter().filter_map(digits).any(is_too_wide) {
        let exact = values.iter().map(|value| &value.data_type).filter(|it| precision_and_scale(it).is_some());
        let to =
            if rules.has_postgres_types { Type::Decimal(DIGITS_MAX, scale) } else { padded_common_type(exact, scale) };
        for value in values.iter_mut().filter(|value| precision_and_scale(&value.data_type).is_some()) {
            convert(value, &to, CastRules::Standard);
        }
    }
}

fn is_nested(data_type: &Type) -> bool {
    matches!(data_type, Type::Array(_) | Type::Map(..) | Type::Struct(_))
}

/// `own`, with each scalar type that `replace` changes in view of its counterpart in `other`.
fn replace_scalars(own: &Type, other: &Type, replace: fn(&Type, &Type) -> Option<Type>) -> Type {
    let inner = |own: &Type, other: &Type| replace_scalars(own, other, replace);
    match (own, other) {
        (Type::Array(own), Type::Array(other)) => Type::Array(inner(own, other).into()),
        (Type::Map(key, own), Type::Map(other_key, other)) => {
            Type::Map(inner(key, other_key).into(), inner(own, other).into())
        }
        (Type::Struct(own), Type::Struct(other)) => {
            let field = |(name, own): &(String, Type)| {
                let other = other.iter().find(|(other, _)| other == name);
                (name.clone(), other.map_or_else(|| own.clone(), |(_, other)| inner(own, other)))
            };
            Type::Struct(own.iter().map(field).collect())
        }
        _ => replace(own, other).unwrap_or_else(|| own.clone()),
    }
}

/// The decimal with the fractions of two exact types, if their digits together are too many.
fn with_both_fractions(a: &Type, b: &Type) -> Option<Type> {
    let ((a_precision, a_scale), (b_precision, b_scale)) = precision_and_scale(a).zip(precision_and_scale(b))?;
    let (whole, scale) = ((a_precision - a_scale).max(b_precision - b_scale), a_scale.max(b_scale));
    (whole + scale > DIGITS_MAX).then(|| padded_common_type([a, b], scale))
}

/// Converts the numbers of a value for which `to` has a decimal, so that one that is too large fails.
pub(super) fn convert_decimals(value: &mut TypedExpr, to: &Type) {
    let converted = replace_scalars(&value.data_type, to, |from, to| {
        let is_number = *from == Type::Double || precision_and_scale(from).is_some();
        (is_number && matches!(to, Type::Decimal(..))).then(|| to.clone())
    });
    convert(value, &converted, CastRules::Standard);
}

/// [`align`] for arrays, maps and structs.
fn align_nested(values: &mut [TypedExpr]) {
    let widened = |own: &Type, other: &Type| replace_scalars(own, other, with_both_fractions);
    let merge = |a: Type, b: &Type| super::coerce::common_type(&widened(&a, b), &widened(b, &a));
    let Some(common) = values.iter().map(|value| &value.data_type).try_fold(Type::Null, merge) else { return };
    for value in values {
        convert_decimals(value, &common);
    }
}

/// The common type of two columns, as [`align`] chooses it.
pub(super) fn common_type(a: &Type, b: &Type, rules: DialectRules, context: &CompileContext) -> Option<Type> {
    let mut values = [a, b].map(|data_type| TypedExpr::new(Expr::Column(0), data_type.clone()));
    align(&mut values, rules, context);
    super::coerce::common_type(&values[0].data_type, &values[1].data_type)
}

/// Converts a value to its [`common_type`] with others.
pub(super) fn coerce(
    value: TypedExpr,
    to: &Type,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Expr, Error> {
    let value = super::time::round_literal(value, to, rules, at, context)?;
    let can_overflow = rules.is_strict && (is_nested(to) || matches!(to, Type::Decimal(DIGITS_MAX.., _)));
    if can_overflow { assign(value, to, at, context) } else { super::coerce::coerce(value, to, at, context) }
}

/// Like [`align`], for values that are compared. Text that is compared with a number or a time
/// must be one.
pub(super) fn align_compared(values: &mut [TypedExpr], rules: DialectRules, context: &CompileContext) {
    let target = |other: &TypedExpr| match other.data_type {
        Type::Double | Type::Timestamp | Type::Date | Type::Time | Type::TimestampMicros | Type::TimeMicros => {
            Some(other.data_type.clone())
        }
        // A lookup needs the type of its key.
        Type::Integer | Type::BigInt if !other.expr.is_constant() => Some(other.data_type.clone()),
        Type::Integer | Type::BigInt | Type::Decimal(..) => Some(WIDE_DECIMAL),
        _ => None,
    };
    if let Some(to) = values.iter().find_map(target).filter(|_| rules.is_strict) {
        for text in values.iter_mut().filter(|it| it.data_type == Type::String && !matches!(it.expr, Expr::Literal(_)))
        {
            convert(text, &to, CastRules::V1);
        }
    }
    align(values, rules, context);
}

/// An operand of a comparison in which NaN equals itself and is greater than any number.
pub(super) fn comparable(expr: Expr, data_type: &Type, rules: DialectRules) -> Expr {
    match data_type {
        Type::Double if rules.has_one_zero => Expr::Call(&ORDINAL, vec![expr], None),
        _ => canonical(expr, data_type, rules),
    }
}

/// A value whose bytes are the same as those of every equal value.
pub(super) fn canonical(expr: Expr, data_type: &Type, rules: DialectRules) -> Expr {
    if rules.has_one_zero && data_type.has_double() { Expr::Call(&CANONICAL, vec![expr], None) } else { expr }
}

/// An argument of a function, once it has the type of its parameter.
pub(super) fn argument(function: &str, expr: Expr, data_type: &Type, rules: DialectRules) -> Expr {
    if COMPARING_FUNCTIONS.contains(&function) { canonical(expr, data_type, rules) } else { expr }
}

/// Gives a call a type that holds each of its results.
pub(super) fn fit_result(mut call: TypedExpr, types: &[Type], rules: DialectRules) -> TypedExpr {
    let (true, Expr::Call(function, ..)) = (rules.is_strict, &call.expr) else { return call };
    match (function.name(), call.data_type.clone()) {
        // 9.9 becomes 10.0.
        ("ROUND" | "CEIL" | "FLOOR", Type::Decimal(precision @ ..DIGITS_MAX, scale)) => {
            call.data_type = Type::Decimal(precision + 1, scale);
        }
        ("GENERATE_SERIES", _) if types.get(1) == Some(&Type::BigInt) => {
            call.data_type = Type::Array(Box::new(Type::BigInt));
        }
        _ => {}
    }
    call
}

/// The type that `CAST` gives a value. A bare `NUMERIC` can depend on the value.
pub(super) fn cast_target(value: &TypedExpr, name: &TypeName, rules: DialectRules, context: &CompileContext) -> Type {
    let digits = match number_in(value) {
        Some(number) => Some((number.precision(), number.scale())),
        None => precision_and_scale(&value.data_type),
    };
    match (&name.data_type, rules.bare_decimal, digits) {
        // With its trailing zeros, a result of so many digits would be a JSON string.
        (Type::Decimal(0, _), BareDecimal::Padded, Some((16.., scale @ 1..))) => Type::padded_decimal(0, scale),
        (Type::Decimal(0, _), BareDecimal::Fractional(_) | BareDecimal::Padded, Some((precision, scale))) => {
            Type::Decimal(precision, scale)
        }
        (Type::Decimal(0, _), BareDecimal::Fractional(_) | BareDecimal::Padded, None) if can_lose_places(value) => {
            context.note(ROUNDED_NUMERIC);
            rules.resolve_type(name, context)
        }
        _ => rules.resolve_type(name, context),
    }
}

/// Whether a value can have more places than [`WIDE_DECIMAL`].
fn can_lose_places(value: &TypedExpr) -> bool {
    let constant = value.expr.is_constant().then(|| value.expr.eval(&[]).ok()?.as_double()).flatten();
    let digits = constant.and_then(|double| Decimal::parse(&double.to_string()));
    matches!(value.data_type, Type::Double | Type::String) && digits.is_none_or(|it| it.scale() > WIDE_SCALE)
}

/// Gives equal keys the same bytes, and so the same partition and row.
pub(super) fn canonicalize_key(key: &mut [leat_plan::Field], rules: DialectRules) {
    for field in key {
        field.expr = canonical(field.expr.clone(), &field.data_type, rules);
    }
}

/// Like [`coerce_narrowing`], but a number that is too large for a `DECIMAL` column fails.
pub(super) fn assign(mut value: TypedExpr, to: &Type, at: Location, context: &CompileContext) -> Result<Expr, Error> {
    convert_decimals(&mut value, to);
    coerce_narrowing(value, to, at, context)
}
