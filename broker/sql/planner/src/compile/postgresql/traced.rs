//! The types that a plan cannot tell apart, such as `timestamp` and `timestamptz`, or `text` and
//! `jsonb`. The lineage of an expression decides; a marker corrects it.

use leat_plan::Field;
use leat_values::expr::function::{CONFORM, postgresql};
use leat_values::expr::time::parse_date;
use leat_values::expr::{CallContext, Expr};
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};
use sqlparser::tokenizer::Location;

use super::column::narrow_type;
use super::json;
use super::operand::{Kind, Operand, constant};
use crate::compile::context::CompileContext;
use crate::compile::logical::conform;
use crate::compile::logical::lineage::Lineage;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::ConstantResolver;
use crate::compile::typer::Resolver;
use crate::compile::{ResultType, coercion, parameters, time};
use crate::sql::Error;

/// The types that the other operands are converted to, by priority.
const DOMINANT: [PgType; 5] = [PgType::TIMESTAMPTZ, PgType::TIMESTAMP, PgType::UUID, PgType::JSONB, PgType::JSON];

/// Calls an operation of [`postgresql::internal`].
pub(in crate::compile) fn internal<const N: usize>(name: &str, arguments: [Expr; N]) -> Expr {
    Expr::Call(postgresql::internal(name).expect("the compiler names only existing operations"), arguments.into(), None)
}

/// Calls an operation that needs a type and the time zone.
pub(in crate::compile) fn with_type(name: &str, value: Expr, logical_type: LogicalType, rules: DialectRules) -> Expr {
    let mut call = internal(name, [value, time::zone_name(rules)]);
    if let Expr::Call(_, _, context) = &mut call {
        *context = Some(Box::new(CallContext::Logical(logical_type)));
    }
    call
}

pub(in crate::compile) fn logical_type(value: &TypedExpr, resolver: &dyn Resolver) -> LogicalType {
    narrow_type(&value.expr).unwrap_or_else(|| resolver.hint(&value.expr).refine(&value.data_type))
}

pub(in crate::compile) fn pg_type(value: &TypedExpr, resolver: &dyn Resolver) -> PgType {
    PgType::of(&logical_type(value, resolver))
}

pub(in crate::compile) fn result_type(field: &Field, lineage: &Lineage, rules: DialectRules) -> ResultType {
    let hint = lineage.expr(&field.expr);
    let mut result = ResultType::from(hint.refine(&field.data_type));
    if rules.corrections.coerces_inferred_columns {
        result.show_integers(field, &hint);
    }
    match (&field.expr, narrow_type(&field.expr)) {
        (Expr::Call(function, ..), _) if function.name() == "INTERVAL_OUTPUT" => result.with_pg_type(PgType::INTERVAL),
        (_, Some(narrow)) => result.with_pg_type(PgType::of(&narrow)),
        _ => result,
    }
}

/// Gives a value a type with the same representation.
pub(in crate::compile) fn marked_as(value: TypedExpr, pg_type: PgType) -> TypedExpr {
    TypedExpr::new(conform(unmarked(value.expr), pg_type.exactly(None)), value.data_type)
}

/// Like [`marked_as`], unless the value has that type.
pub(in crate::compile) fn ensure_type(value: TypedExpr, to: PgType, resolver: &dyn Resolver) -> TypedExpr {
    if pg_type(&value, resolver) == to { value } else { marked_as(value, to) }
}

/// Gives a column that has no lineage the type of the values that it holds.
pub(in crate::compile) fn marked_like(copy: TypedExpr, original: &Expr, resolver: &dyn Resolver) -> TypedExpr {
    if !resolver.rules().has_postgres_types {
        return copy;
    }
    let unchecked = |it: &LogicalType| {
        if matches!(it, LogicalType::Uuid | LogicalType::SmallInt) { PgType::of(it).exactly(None) } else { it.clone() }
    };
    match resolver.hint(original).refine(&copy.data_type).map_scalars(&unchecked) {
        plain if plain.is_plain() => copy,
        logical_type => TypedExpr::new(conform(copy.expr, logical_type), copy.data_type),
    }
}

/// Makes a stored `smallint` or `real` an operand of that type.
pub(in crate::compile) fn narrowed(value: TypedExpr, resolver: &dyn Resolver) -> TypedExpr {
    let may_be_narrow = resolver.rules().has_postgres_types && matches!(value.data_type, Type::Integer | Type::Double);
    let kind = match may_be_narrow.then(|| pg_type(&value, resolver)) {
        Some(PgType::INT2) => Kind::SmallInt,
        Some(PgType::FLOAT4) => Kind::Real,
        _ => return value,
    };
    Operand { kind, ..Operand::from(value) }.into_typed()
}

/// The optimizer recognizes only bare columns and literals.
pub(in crate::compile) fn unmarked(expr: Expr) -> Expr {
    match expr {
        Expr::Call(function, mut arguments, Some(context))
            if *function == CONFORM && matches!(&*context, CallContext::Logical(it) if !it.is_checked()) =>
        {
            arguments.remove(0)
        }
        other => other,
    }
}

pub(super) fn is_unknown(value: &TypedExpr) -> bool {
    value.data_type == Type::String && matches!(value.expr, Expr::Literal(Value::String(_)))
}

/// Parses text. An invalid literal is an error wherever it stands.
pub(in crate::compile) fn parsed(
    text: Expr,
    to: PgType,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let is_literal = matches!(text, Expr::Literal(_));
    let mut expr = with_type("INPUT", text, to.exactly(None), rules);
    if is_literal {
        let value = expr.eval(&[]).map_err(|error| Error::evaluating(at, error))?.into_owned();
        expr = Expr::Literal(value);
    }
    Ok(ensure_type(
        time::narrowest(TypedExpr::new(expr, to.logical_type().data_type())),
        to,
        &ConstantResolver(rules, context),
    ))
}

/// For an array of times: its element in a lambda.
fn time_element(array: &TypedExpr, resolver: &dyn Resolver) -> Option<TypedExpr> {
    let Type::Array(item) = &array.data_type else { return None };
    (item.is_timestamp() || **item == Type::Date)
        .then(|| super::element_of(&array.expr, Type::clone(item), 0, resolver))
}

/// The type that the values next to this one, or their elements, are converted to.
pub(in crate::compile) fn dominant_type(value: &TypedExpr, resolver: &dyn Resolver) -> Option<PgType> {
    if let Some(element) = time_element(value, resolver) {
        return dominant_type(&element, &ConstantResolver(resolver.rules(), &resolver.context()));
    }
    let may_differ = value.data_type.is_timestamp() || value.data_type == Type::String;
    (may_differ && resolver.rules().has_postgres_types)
        .then(|| pg_type(value, resolver))
        .filter(|it| DOMINANT.contains(it))
}

pub(in crate::compile) fn common_dominant(types: impl IntoIterator<Item = Option<PgType>>) -> Option<PgType> {
    types.into_iter().flatten().min_by_key(|it| DOMINANT.iter().position(|other| other == it))
}

/// Converts a value implicitly to a [`dominant_type`]. One that does not convert is left to the general rules.
pub(in crate::compile) fn converted(
    value: TypedExpr,
    to: Option<PgType>,
    resolver: &dyn Resolver,
    at: Location,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let Some(to) = to else { return Ok(value) };
    parameters::infer(&value.expr, || Some(to), context);
    Ok(match to {
        PgType::TIMESTAMP | PgType::TIMESTAMPTZ if let Some(element) = time_element(&value, resolver) => {
            let element = converted(element, Some(to), &ConstantResolver(resolver.rules(), &resolver.context()), at)?;
            TypedExpr::new(json::transformed(value.expr, element.expr), Type::Array(element.data_type.into()))
        }
        _ if is_unknown(&value) => {
            let is_array = matches!(&value.expr, Expr::Literal(Value::String(text)) if text.starts_with('{'));
            parsed(
                value.expr,
                to.array().filter(|_| is_array && to.category() == 'D').unwrap_or(to),
                resolver.rules(),
                at,
                context,
            )?
        }
        PgType::TIMESTAMPTZ => time::to_instant(value, resolver),
        PgType::TIMESTAMP => time::to_local(value, resolver),
        PgType::JSONB if pg_type(&value, resolver) == to => json::to_document(value, to, resolver),
        _ => value,
    })
}

/// Like [`converted`], for an operand of a comparison.
pub(in crate::compile) fn comparison_key(
    value: TypedExpr,
    to: Option<PgType>,
    resolver: &dyn Resolver,
    at: Location,
) -> Result<TypedExpr, Error> {
    let value = converted(value, to, resolver, at)?;
    Ok(match to {
        None => value,
        Some(PgType::JSON | PgType::JSONB) => json::sort_key(value, resolver),
        Some(_) => {
            TypedExpr::new(constant(&value.expr).map_or_else(|| unmarked(value.expr), Expr::Literal), value.data_type)
        }
    })
}

/// Next to an array, only the operation knows whether a parameter is an array or an element.
fn has_array(values: &[TypedExpr]) -> bool {
    values.iter().any(|it| matches!(it.data_type, Type::Array(_)))
}

/// Converts the alternatives of a value, such as those of `CASE`.
pub(in crate::compile) fn align(values: &mut [TypedExpr], resolver: &dyn Resolver, at: Location) -> Result<(), Error> {
    let to = common_dominant(values.iter().map(|value| dominant_type(value, resolver)));
    let has_array = has_array(values);
    for value in values.iter_mut().filter(|it| to.is_some() && !(has_array && it.data_type == Type::Null)) {
        *value = converted(value.clone(), to, resolver, at)?;
    }
    Ok(())
}

/// Converts values that are compared with each other.
pub(in crate::compile) fn align_compared<T: AsMut<[TypedExpr]>>(
    mut values: T,
    resolver: &dyn Resolver,
    at: Location,
) -> Result<T, Error> {
    let all = values.as_mut();
    all.iter_mut().filter(|it| it.data_type == Type::Double).for_each(|it| *it = narrowed(it.clone(), resolver));
    coercion::match_floats(all, resolver);
    let needs_zone = |it: &TypedExpr| match &it.expr {
        Expr::Literal(Value::String(text)) if text.get(..10).and_then(parse_date).is_some() => {
            let rules = resolver.rules();
            (rules.has_postgres_times && rules.corrections.compares_rowtime_with_text) || !rules.zone.is_utc()
        }
        _ => (it.data_type == Type::Date || it.data_type.is_timestamp()) && !resolver.rules().zone.is_utc(),
    };
    // ROWTIME is a number that is compared as an instant.
    let has_record_time = all.iter().any(|it| it.data_type == Type::BigInt) && all.iter().any(needs_zone);
    let types = all.iter().map(|value| dominant_type(value, resolver));
    let to = common_dominant(types.chain([has_record_time.then_some(PgType::TIMESTAMPTZ)]));
    let has_array = has_array(all);
    for value in all.iter_mut().filter(|it| to.is_some() && !(has_array && it.data_type == Type::Null)) {
        *value = comparison_key(value.clone(), to, resolver, at)?;
    }
    Ok(values)
}

/// Like [`align_compared`], for values of two rows.
pub(in crate::compile) fn align_across(
    values: [TypedExpr; 2],
    rows: [&dyn Resolver; 2],
    at: Location,
) -> Result<[TypedExpr; 2], Error> {
    let [left, right] = coercion::align(values, rows);
    let to = common_dominant([dominant_type(&left, rows[0]), dominant_type(&right, rows[1])]);
    Ok([comparison_key(left, to, rows[0], at)?, comparison_key(right, to, rows[1], at)?])
}
