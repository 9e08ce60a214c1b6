//! Compiles the calls of the catalog's functions, and the casts to and from its types.

use super::functions::{self, Call};
use super::marker::{Marker, is_object_name, unmarked};
use super::snapshot::SystemCatalog;
use super::types;
use crate::compile::context::CompileContext;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::{Resolver, compile_expr, location_of};
use crate::compile::{call, parameters, postgresql};
use crate::sql::Error;
use leat_values::SqlState;
use leat_values::expr::function::Arguments;
use leat_values::expr::function::postgresql::system::{Closure, SYSTEM_CALL};
use leat_values::expr::{CallContext, EvalError, Expr, NumericType, Operator};
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::Location;
use std::sync::Arc;

/// The functions that need no parentheses. A column of such a name has precedence.
const KEYWORDS: [&str; 6] =
    ["current_catalog", "current_role", "current_schema", "current_user", "session_user", "user"];

pub(in crate::compile) fn is_keyword(expr: &ast::Expr) -> bool {
    let ast::Expr::Identifier(word) = expr else { return false };
    word.quote_style.is_none() && KEYWORDS.iter().any(|it| word.value.eq_ignore_ascii_case(it))
}

/// Compiles an expression of the postgresql dialect, if it is such a call or cast.
pub(in crate::compile) fn compile(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<Option<TypedExpr>, Error> {
    let context = &resolver.context();
    let (rules, at) = (resolver.rules(), location_of(expr));
    match expr {
        ast::Expr::Identifier(word) if is_keyword(expr) => match resolver.resolve_name(expr) {
            Err(error) if error.state == Some(SqlState::UNDEFINED_COLUMN) => {
                function(&word.value.to_lowercase(), &[], resolver, at)
            }
            column => column.map(Some),
        },
        ast::Expr::Function(written) if written.over.is_none() && written.filter.is_none() => {
            let name = written.name.to_string().replace('"', "").to_lowercase();
            match functions::find(&name) {
                Some(_) => function(&name, &call::arguments(written, at, context)?, resolver, at),
                None => Ok(None),
            }
        }
        ast::Expr::Cast {
            kind: ast::CastKind::Cast | ast::CastKind::DoubleColon, expr: operand, data_type, ..
        } if let Some(to) = types::parse(&data_type.to_string()).filter(|it| types::is_system_type(*it)) => {
            let mut value = compile_expr(operand, resolver)?;
            if crate::sql::walk::function_name(operand).is_some_and(|name| name == "PG_TYPEOF") {
                value = Marker::new(PgType::REGTYPE).typed(value.expr);
            }
            cast(value, to, rules, at, context).map(Some)
        }
        _ => Ok(None),
    }
}

/// A call of `eval`, or its result if that is constant.
pub(super) fn closure(
    name: String,
    arguments: Vec<Expr>,
    at: Location,
    eval: impl Fn(&SystemCatalog, Arguments<'_, '_>) -> Result<Value, EvalError> + Send + Sync + 'static,
    context: &CompileContext,
) -> Result<Expr, Error> {
    let catalog = context.system(&name, at)?;
    let closure = Closure { name, eval: Arc::new(move |values: Arguments<'_, '_>| eval(&catalog, values)) };
    let call = Expr::Call(&SYSTEM_CALL, arguments, Some(Box::new(CallContext::Closure(closure))));
    let constant = if call.is_constant() { call.eval(&[]).ok().map(|value| value.into_owned()) } else { None };
    Ok(constant.map_or(call, Expr::Literal))
}

fn is_literal_text(value: &TypedExpr) -> bool {
    matches!(value.expr, Expr::Literal(Value::String(_)))
}

fn function(
    name: &str,
    written: &[&ast::Expr],
    resolver: &mut dyn Resolver,
    at: Location,
) -> Result<Option<TypedExpr>, Error> {
    let context = &resolver.context();
    let Some(function) = functions::find(name) else { return Ok(None) };
    let undefined =
        || Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("{name} is not defined for these arguments"));
    let required = function.parameters.chars().filter(char::is_ascii_lowercase).count();
    if !(required..=function.parameters.len()).contains(&written.len()) {
        return Err(undefined());
    }
    let mut arguments = Vec::new();
    for (argument, parameter) in written.iter().zip(function.parameters.chars()) {
        let value = compile_expr(argument, resolver)?;
        parameters::infer(
            &value.expr,
            || (parameter == 'o' && !function.takes_names()).then_some(PgType::OID),
            context,
        );
        let target = match (parameter.to_ascii_lowercase(), &value.data_type) {
            ('a', _) | ('o', Type::Integer | Type::BigInt | Type::String | Type::Null) => None,
            ('t', Type::String | Type::Null) => None,
            ('i', Type::Integer | Type::BigInt | Type::Decimal(..) | Type::String | Type::Null) => Some(Type::BigInt),
            ('b', Type::Boolean | Type::String | Type::Null) => Some(Type::Boolean),
            _ => return Err(undefined()),
        };
        arguments.push(match target {
            Some(target) => postgresql::cast(value, &target.into(), false, resolver.rules(), at, context)?.expr,
            None => value.expr,
        });
    }
    if name == "set_config"
        && !(context.system(name, at)?.changes.contains_key(&at) && arguments.iter().all(Expr::is_constant))
    {
        let error = Error::unsupported(at, "set_config is not supported here");
        return Err(error.expected("constant arguments, and the call as an item of the outermost select list"));
    }
    let call = closure(
        name.to_owned(),
        arguments,
        at,
        move |catalog, values| match values.iter().take(function.strict_count()).any(|value| value.is_null()) {
            true => Ok(Value::Null),
            false => (function.eval)(&Call { catalog, values, at }),
        },
        context,
    )?;
    Ok(Some(Marker::new(function.result).typed(call)))
}

fn scalar_type(data_type: &Type) -> &Type {
    if let Type::Array(element) = data_type { element } else { data_type }
}

/// The `reg*` type of a value, or of its elements.
fn object_kind(value: &TypedExpr) -> Option<PgType> {
    let marker =
        if let Expr::Array(elements) = &value.expr { Marker::common(elements) } else { Marker::of(&value.expr) };
    marker.map(|it| it.pg_type.element().unwrap_or(it.pg_type)).filter(|it| is_object_name(*it))
}

/// Converts a value or its elements. `from` says what a name refers to.
fn convert(catalog: &SystemCatalog, value: &Value, from: PgType, to: PgType) -> Result<Value, EvalError> {
    Ok(match (value, to) {
        (Value::Array(elements), _) => {
            Value::Array(elements.iter().map(|it| convert(catalog, it, from, to)).collect::<Result<_, _>>()?)
        }
        // A name is not truncated, since that of a topic can be longer than PostgreSQL's.
        (Value::Null, _) | (_, PgType::NAME | PgType::ACLITEM | PgType::INT2) => value.clone(),
        (Value::String(text), PgType::CHAR) => Value::String(text.chars().take(1).collect()),
        (_, PgType::OID | PgType::XID) => Value::Int(catalog.oid_of(from, value)?.into()),
        _ => Value::string(&catalog.name_of(to, catalog.oid_of(from, value)?)),
    })
}

fn cast(
    mut value: TypedExpr,
    to: PgType,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let (mut marker, scalar) = (Marker::new(to), to.element().unwrap_or(to));
    let is_literal = is_literal_text(&value);
    if marker.is_zero_based && value.data_type == Type::String {
        value = call::function("STRING_TO_ARRAY", rules, vec![value, call::value(" ")], at, context)?;
    }
    let is_text = matches!(scalar, PgType::NAME | PgType::ACLITEM);
    if is_text || marker.is_zero_based || (scalar != to && value.data_type == Type::String) {
        value = postgresql::cast(value, &marker.value_type().into(), false, rules, at, context)?;
    }
    let is_convertible = match scalar_type(&value.data_type) {
        Type::Integer | Type::BigInt => scalar != PgType::CHAR,
        other => matches!(other, Type::String | Type::Null),
    };
    if !is_convertible || (value.data_type != Type::Null && matches!(value.data_type, Type::Array(_)) == (scalar == to))
    {
        let message = format!("a {} can't be cast to {}", value.data_type, to.sql_name());
        return Err(Error::of(SqlState::CANNOT_COERCE, at, message));
    }
    marker.is_zero_based |= is_zero_based(&value.expr);
    let from = object_kind(&value).unwrap_or(scalar);
    let name = if from == scalar { scalar.name().to_owned() } else { format!("{} of {}", scalar.name(), from.name()) };
    let expr = closure(
        name,
        vec![value.expr],
        at,
        move |catalog, values| convert(catalog, &values[0], from, scalar),
        context,
    )?;
    if is_literal {
        expr.eval(&[]).map_err(|error| Error::evaluating(at, error))?;
    }
    Ok(marker.typed(expr))
}

fn to_oid(value: TypedExpr, rules: DialectRules, at: Location, context: &CompileContext) -> Result<TypedExpr, Error> {
    let to = if matches!(value.data_type, Type::Array(_)) { PgType::OID_ARRAY } else { PgType::OID };
    cast(value, to, rules, at, context)
}

fn has_integers(data_type: &Type) -> bool {
    matches!(scalar_type(data_type), Type::Integer | Type::BigInt)
}

/// Prepares the operands of a comparison: the name of an object is compared with a number as its OID.
pub(in crate::compile) fn align(
    values: &mut [TypedExpr],
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<(), Error> {
    let Some(kind) = values.iter().find_map(object_kind) else { return Ok(()) };
    let has_number = values.iter().any(|value| has_integers(&value.data_type));
    for value in values {
        if let Expr::Literal(Value::String(text)) = &value.expr {
            let to = kind.array().filter(|_| text.starts_with('{')).unwrap_or(kind);
            *value = cast(value.clone(), to, rules, at, context)?;
        }
        if has_number && object_kind(value).is_some() {
            *value = to_oid(value.clone(), rules, at, context)?;
        }
    }
    Ok(())
}

/// Casts a value of the catalog to an ordinary type. `cast_plain` casts one that has such a type.
pub(in crate::compile) fn cast_from(
    mut value: TypedExpr,
    to: &Type,
    rules: DialectRules,
    at: Location,
    cast_plain: &dyn Fn(TypedExpr) -> Result<TypedExpr, Error>,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let is_vector = is_zero_based(&value.expr);
    if object_kind(&value).is_some() && has_integers(to) {
        value = to_oid(value, rules, at, context)?;
    }
    value.expr = unmarked(value.expr);
    if is_vector && *to == Type::String {
        return cast_plain(call::function("ARRAY_TO_STRING", rules, vec![value, call::value(" ")], at, context)?);
    }
    let TypedExpr { expr, data_type } = cast_plain(value)?;
    let marker = Marker { pg_type: PgType::of(&to.into()), is_zero_based: is_vector };
    // A bare column would get its old type back.
    Ok(TypedExpr::new(if is_vector || matches!(expr, Expr::Column(_)) { marker.apply(expr) } else { expr }, data_type))
}

fn is_zero_based(array: &Expr) -> bool {
    Marker::of(array).is_some_and(|it| it.is_zero_based)
}

/// Adds `offset` to an index of an array, if that starts at 0.
pub(in crate::compile) fn shift_index(array: &Expr, index: Expr, offset: i64) -> Expr {
    match is_zero_based(array) {
        true => {
            Expr::Arithmetic(Operator::Add, NumericType::Int64, index.into(), Expr::Literal(Value::Int(offset)).into())
        }
        false => index,
    }
}
