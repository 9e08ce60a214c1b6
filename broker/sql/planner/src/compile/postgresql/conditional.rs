//! Constructs whose operands get a common type: comparisons, `CASE`, `COALESCE` and `ARRAY`.

use super::cast::{Target, convert};
use super::operand::{Kind, Operand, Scale, WIDE_SCALE, apply, constant, fixed, typed_call};
use super::traced::{align_compared, marked_like};
use crate::compile::coerce::{cast_to, common_type};
use crate::compile::context::CompileContext;
use crate::compile::lambda::with_values;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::strict;
use crate::compile::system::{self, Marker};
use crate::compile::time::{has_micros, is_instant};
use crate::compile::typer::{self, ConstantResolver, Resolver};
use crate::sql::Error;
use leat_values::SqlState;
use leat_values::decimal::DIGITS_MAX;
use leat_values::expr::function::ARGUMENTS_MAX;
use leat_values::expr::function::postgresql::NUMERIC;
use leat_values::expr::function::postgresql::operator::{CHAR, GREATEST, LEAST, NULLIF, SORT_KEY};
use leat_values::expr::{Comparison, Expr};
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};
use sqlparser::tokenizer::Location;

pub(super) const FUNCTIONS: [&str; 4] = ["COALESCE", "NULLIF", "GREATEST", "LEAST"];

fn operands(values: Vec<TypedExpr>) -> Vec<Operand> {
    values.into_iter().map(Operand::from).collect()
}

/// The common type of array elements. Decimals of different scales are padded.
pub(super) fn common_element(a: &Type, b: &Type) -> Option<Type> {
    let scale = |it: &Type| crate::compile::coerce::precision_and_scale(it).map(|(_, scale)| scale);
    match scale(a).zip(scale(b)) {
        Some((a, b)) if a != b => (a.max(b) <= WIDE_SCALE).then_some(Type::Decimal(DIGITS_MAX, WIDE_SCALE)),
        _ => common_type(a, b),
    }
}

fn common_target(values: &[Operand], rules: DialectRules, at: Location) -> Result<Target, Error> {
    let mut known = values.iter().filter(|value| value.kind != Kind::Unknown);
    let Some(first) = known.next() else {
        return Ok(if values.iter().all(|it| it.data_type == Type::Null) { Kind::Unknown } else { Kind::Text }.into());
    };
    let is_precise =
        |it: &Operand| it.kind == Kind::Unknown && has_micros(&TypedExpr::new(it.expr.clone(), Type::String), rules);
    let start: Target = match first.kind {
        Kind::Other if values.iter().any(is_precise) => first.data_type.in_micros().into(),
        Kind::Other => first.data_type.clone().into(),
        kind => kind.into(),
    };
    known.try_fold(start, |common, next| {
        let target = match (&common.data_type, &next.data_type) {
            _ if common.kind.is_number() && next.kind.is_number() => Some(common.kind.max(next.kind).into()),
            _ if common.kind.is_string() && next.kind.is_string() => Some(common.kind.into()),
            (Type::Array(a), Type::Array(b)) => common_element(a, b).map(|it| Type::Array(it.into()).into()),
            (a, b) => common_type(a, b).map(Target::from),
        };
        target.ok_or_else(|| {
            Error::of(
                SqlState::DATATYPE_MISMATCH,
                at,
                format!("{} and {} have no common type", first.type_name(), next.type_name()),
            )
        })
    })
}

fn convert_all(
    values: Vec<Operand>,
    to: &Target,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Vec<Operand>, Error> {
    values.into_iter().map(|value| convert(value, to, rules, at, context)).collect()
}

fn unify(
    values: Vec<Operand>,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Vec<Operand>, Error> {
    let target = common_target(&values, rules, at)?;
    convert_all(values, &target, rules, at, context)
}

/// Converts the operands of an operator, which works on `real` or `char(n)` only if all are that.
pub(super) fn unify_operands(
    values: Vec<Operand>,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Vec<Operand>, Error> {
    let common = common_target(&values, rules, at).map_err(|error| match error.state {
        state if state == Some(SqlState::DATATYPE_MISMATCH) => error.with_state(SqlState::UNDEFINED_FUNCTION),
        _ => error,
    })?;
    let target = match common.kind {
        kind if values.iter().all(|value| value.kind == kind || value.kind == Kind::Unknown) => common,
        Kind::Real => Kind::Double.into(),
        Kind::Char => Kind::Text.into(),
        _ => common,
    };
    convert_all(values, &target, rules, at, context)
}

/// Converts values so that they compare as in PostgreSQL.
pub(in crate::compile) fn compared<const N: usize>(
    values: [TypedExpr; N],
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<[Expr; N], Error> {
    let mut keys = keys(unify_operands(operands(values.into()), rules, at, context)?, rules).into_iter();
    Ok(std::array::from_fn(|_| keys.next().unwrap_or(Expr::Literal(Value::Null))))
}

/// Like [`compared`], for the operand and the list of `IN`, where several constants form an array.
pub(in crate::compile) fn listed(
    mut values: Vec<TypedExpr>,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Vec<Expr>, Error> {
    system::align(&mut values, rules, at, context)?;
    let is_array = values.iter().skip(1).filter(|value| value.expr.is_constant()).count() > 1;
    let unified = if is_array {
        unify(operands(values), rules, at, context)
    } else {
        unify_operands(operands(values), rules, at, context)
    };
    Ok(keys(unified?, rules))
}

fn keys(values: Vec<Operand>, rules: DialectRules) -> Vec<Expr> {
    let places = values.iter().map(Operand::places).max().unwrap_or(0);
    let is_padded = values.iter().any(|value| value.scale == Scale::Padded);
    let key = |value: Operand| match value.kind {
        // A number has to equal itself after it was rounded for a column.
        Kind::Numeric if is_padded => fixed(value.expr, WIDE_SCALE),
        Kind::Numeric if places >= WIDE_SCALE => typed_call(&SORT_KEY, vec![value.expr], vec![NUMERIC]),
        Kind::Numeric if value.scale == Scale::Varying || value.places() < places => {
            let rescaled = fixed(value.expr, places);
            constant(&rescaled).map_or(rescaled, Expr::Literal)
        }
        Kind::Char => apply(&CHAR, value.expr),
        _ if matches!(value.data_type, Type::Array(_)) => typed_call(&SORT_KEY, vec![value.expr], Vec::new()),
        _ => strict::comparable(value.expr, &value.data_type, rules),
    };
    values.into_iter().map(key).collect()
}

/// What `ORDER BY` sorts by: in an array too, null is the greatest value.
pub(in crate::compile) fn sorted(value: TypedExpr, resolver: &dyn Resolver) -> TypedExpr {
    let (value, rules) = (super::json::sort_key(value, resolver), resolver.rules());
    let (true, Type::Array(element)) = (rules.has_postgres_types, &value.data_type) else { return value };
    let key = Type::Struct(vec![("is_null".to_owned(), Type::Boolean), ("element".to_owned(), (**element).clone())]);
    TypedExpr::new(typed_call(&SORT_KEY, vec![value.expr], Vec::new()), Type::Array(key.into()))
}

/// An expression that returns one of these values, which have one kind.
fn choice(values: Vec<Operand>, build: impl FnOnce(Vec<Expr>) -> Expr) -> Operand {
    let kind = values.first().map_or(Kind::Unknown, |first| first.kind);
    let data_type = values.iter().fold(Type::Null, |common, it| common_type(&common, &it.data_type).unwrap_or(common));
    let places = values.iter().map(Operand::places).max().unwrap_or(0);
    let is_padded = values.iter().any(|value| value.scale == Scale::Padded);
    let is_fixed =
        |it: &Operand| it.expr == Expr::Literal(Value::Null) || (it.scale, it.places()) == (Scale::Fixed, places);
    let is_varying = !values.iter().all(is_fixed);
    let marker = Marker::common(values.iter().map(|value| &value.expr));
    let expr = build(values.into_iter().map(|value| value.expr).collect());
    let expr = if let Some(marker) = marker { marker.apply(expr) } else { expr };
    match data_type {
        _ if is_padded => Operand::padded(expr),
        _ if is_varying => Operand::varying(expr, places),
        Type::Decimal(precision, _) => Operand::new(expr, Type::Decimal(precision, places)),
        _ => Operand { kind, ..Operand::new(expr, data_type) },
    }
}

/// Compiles `CASE`. The last value is that of `ELSE`, which comes first in choosing the type.
pub(in crate::compile) fn case(
    conditions: Vec<Expr>,
    mut values: Vec<TypedExpr>,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    values.rotate_right(1);
    let build = |mut results: Vec<Expr>| {
        let otherwise = results.remove(0);
        Expr::Case(conditions.into_iter().zip(results).collect(), otherwise.into())
    };
    Ok(choice(unify(operands(values), rules, at, context)?, build).into_typed())
}

/// Compiles a call of one of [`FUNCTIONS`].
pub(super) fn function(
    name: &str,
    values: Vec<Operand>,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Operand, Error> {
    let function = match (name, values.len()) {
        ("COALESCE", 1..) => return Ok(choice(unify(values, rules, at, context)?, Expr::Coalesce)),
        ("NULLIF", 2) => return nullif(values, rules, at, context),
        ("GREATEST", 1..=ARGUMENTS_MAX) => &GREATEST,
        ("LEAST", 1..=ARGUMENTS_MAX) => &LEAST,
        (_, count) => return Err(Error::at(at, format!("{name} can't take {count} arguments"))),
    };
    let values = unify(values, rules, at, context)?;
    let types = compared_type(name, &values[0], at)?;
    Ok(choice(values, |arguments| typed_call(function, arguments, types)))
}

/// The result has the type that the equality operator gives its first operand.
fn nullif(values: Vec<Operand>, rules: DialectRules, at: Location, context: &CompileContext) -> Result<Operand, Error> {
    let (written, is_date) = (values[0].kind, values[0].data_type == Type::Date);
    let mut values = unify_operands(values, rules, at, context)?;
    let mut first = values.remove(0);
    if written == Kind::Real || (written.is_integer() && first.kind.is_integer()) {
        (first.kind, first.data_type) = (written, written.data_type());
    }
    let types = compared_type("NULLIF", &first, at)?;
    let result = Operand { expr: typed_call(&NULLIF, vec![first.expr, values.remove(0).expr], types), ..first };
    if is_date { cast_to(result.into_typed(), &Type::Date, false, at).map(Operand::from) } else { Ok(result) }
}

/// Compiles `NULLIF` of a date or a `timestamp` that is converted only for the comparison. Converting
/// it back would move a local time that the zone skips.
pub(in crate::compile) fn nullif_of_times(
    first: &TypedExpr,
    second: &TypedExpr,
    resolver: &dyn Resolver,
    at: Location,
) -> Result<Option<TypedExpr>, Error> {
    let (rules, context) = (resolver.rules(), &resolver.context());
    let is_converted = match &first.data_type {
        Type::Date => second.data_type.is_timestamp(),
        own => own.is_timestamp() && !is_instant(first, resolver) && is_instant(second, resolver),
    };
    if !(is_converted && rules.has_postgres_times && rules.corrections.nullif_keeps_time_types) {
        return Ok(None);
    }
    let field = |index: usize| Expr::Field(Expr::Column(0).into(), index);
    let like = |value: &TypedExpr, expr: Expr| {
        marked_like(TypedExpr::new(expr, value.data_type.clone()), &value.expr, resolver)
    };
    let operands =
        align_compared([like(first, field(0)), like(second, field(1))], &ConstantResolver(rules, context), at)?;
    let [left, right] = typer::compared(operands, rules, at, context)?.map(Box::new);
    let chosen =
        Expr::Case(vec![(Expr::Compare(Comparison::Eq, left, right), Expr::Literal(Value::Null))], field(0).into());
    let both = Expr::Struct(vec![first.expr.clone(), second.expr.clone()]);
    Ok(Some(like(first, with_values(both, Vec::new(), chosen))))
}

fn compared_type(name: &str, value: &Operand, at: Location) -> Result<Vec<Type>, Error> {
    match value.kind {
        Kind::Char => {
            Err(Error::unsupported(at, format!("{name} is not supported for CHAR(n)")).expected("a cast to TEXT"))
        }
        kind => Ok(vec![kind.data_type()]),
    }
}

/// Compiles `ARRAY[...]`.
pub(super) fn array(
    values: Vec<TypedExpr>,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let values = unify(operands(values), rules, at, context)?;
    let mut element = Type::Null;
    for value in values.iter().filter(|it| it.kind != Kind::Numeric || it.expr != Expr::Literal(Value::Null)) {
        let unsupported = || Error::unsupported(at, format!("an array of this {} is not supported", value.type_name()));
        element = element_type(value).and_then(|it| common_element(&element, &it)).ok_or_else(unsupported)?;
    }
    if let (Type::Null, Some(first)) = (&element, values.first()) {
        element = first.data_type.clone();
    }
    let elements = values.into_iter().map(|value| to_element(value, &element, rules, at, context).map(|it| it.expr));
    Ok(TypedExpr::new(Expr::Array(elements.collect::<Result<_, _>>()?), Type::Array(element.into())))
}

/// The type of a value in an array, if an array can hold it.
pub(super) fn element_type(value: &Operand) -> Option<Type> {
    match (value.kind, &value.data_type) {
        (Kind::Real | Kind::Char, _) | (_, Type::Array(_)) => None,
        _ if value.scale == Scale::Varying => Some(Type::Decimal(DIGITS_MAX, WIDE_SCALE)),
        (_, data_type) => Some(data_type.clone()),
    }
}

/// Converts a value to the type of an array's elements.
pub(super) fn to_element(
    value: Operand,
    element: &Type,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Operand, Error> {
    if *element == Type::Decimal(DIGITS_MAX, WIDE_SCALE) {
        return Ok(Operand::padded(convert(value, &Kind::Numeric.into(), rules, at, context)?.expr));
    }
    convert(value, &element.clone().into(), rules, at, context)
}

/// Like [`array`], and keeps the type of elements that are all `smallint` or `real`.
pub(in crate::compile) fn narrow_array(
    values: Vec<TypedExpr>,
    resolver: &dyn Resolver,
    at: Location,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let rules = resolver.rules();
    let narrow = operands(values.iter().map(|it| super::narrowed(it.clone(), resolver)).collect());
    let (kind, pg_type) = match common_target(&narrow, rules, at).map(|it| it.kind) {
        Ok(kind @ Kind::SmallInt) => (kind, PgType::INT2_ARRAY),
        Ok(kind @ Kind::Real) => (kind, PgType::FLOAT4_ARRAY),
        _ => return array(values, rules, at, context),
    };
    let elements =
        unify(narrow, rules, at, context)?.into_iter().map(|it| super::displayed(it.into_typed().expr)).collect();
    Ok(super::marked_as(TypedExpr::new(Expr::Array(elements), Type::Array(kind.data_type().into())), pg_type))
}
