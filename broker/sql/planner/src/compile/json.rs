//! JSON functions with special syntax: `JSON_OBJECT('k' VALUE v)`,
//! `JSON_VALUE(j, '$.a' DEFAULT 0 ON EMPTY)`.

use super::coerce::cast_to;
use super::scope::TypedExpr;
use super::typer::{Resolver, compile_expr};
use crate::sql::walk::called_name;
use crate::sql::{Error, parse_type_name};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::expr::function::{JSON_ITEMS, NO_JSON};
use leat_values::value::{Type, Value};
use sqlparser::ast::{
    self, FunctionArg, FunctionArgExpr, FunctionArgOperator, FunctionArgumentList, FunctionArguments,
};
use sqlparser::ast::{FunctionArgumentClause, JsonNullClause};
use sqlparser::tokenizer::Location;

/// Compiles a call that uses this syntax; returns `None` for any other call.
pub(super) fn call(
    call: &ast::Function,
    name: &str,
    at: Location,
    resolver: &mut dyn Resolver,
) -> Result<Option<TypedExpr>, Error> {
    let FunctionArguments::List(list) = &call.args else { return Ok(None) };
    if list.args.iter().any(|argument| matches!(argument, FunctionArg::Named { .. })) {
        return path_call(name, list, at, resolver).map(Some);
    }
    let null_clause = match &list.clauses[..] {
        [] => None,
        [FunctionArgumentClause::JsonNullClause(null_clause)] => Some(null_clause),
        _ => return Ok(None),
    };
    let name = match (name, null_clause) {
        ("JSON_OBJECT", Some(JsonNullClause::AbsentOnNull)) => "JSON_OBJECT ABSENT ON NULL",
        ("JSON_OBJECT", _) => "JSON_OBJECT",
        ("JSON_ARRAY", Some(JsonNullClause::NullOnNull)) => "JSON_ARRAY NULL ON NULL",
        ("JSON_ARRAY", _) => "JSON_ARRAY",
        _ => return Ok(None),
    };
    let mut values = Vec::new();
    for argument in &list.args {
        let (key, value) = match argument {
            FunctionArg::Unnamed(value) if name.starts_with("JSON_ARRAY") => (None, value),
            FunctionArg::ExprNamed { name, arg, operator: FunctionArgOperator::Value } => (Some(name), arg),
            _ => {
                return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("invalid arguments for {name}"))
                    .expected("'key' VALUE value"));
            }
        };
        let FunctionArgExpr::Expr(value) = value else { return Err(Error::at(at, "'*' is not a value")) };
        if let Some(key) = key {
            values.push(compile_expr(key, resolver)?);
        }
        let typed = compile_expr(value, resolver)?;
        // The result of a nested `JSON_OBJECT` or `JSON_ARRAY` is already JSON. `Type::Null` marks
        // it, so that it is not quoted as a string.
        values.push(if is_json_constructor(value) { TypedExpr::new(typed.expr, Type::Null) } else { typed });
    }
    super::call::function(name, resolver.rules(), values, at, &resolver.context()).map(Some)
}

/// Compiles `JSON_VALUE` and related functions with clauses, which `sql/json.rs` has turned into
/// named arguments.
fn path_call(
    name: &str,
    list: &FunctionArgumentList,
    at: Location,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let (mut values, mut clauses) = (Vec::new(), Vec::new());
    for argument in &list.args {
        match argument {
            FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. } => clauses.push((&name.value, value)),
            FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => values.push(compile_expr(value, resolver)?),
            _ => return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("invalid arguments for {name}"))),
        }
    }
    let clause = |clause_name: &str| clauses.iter().find(|(name, _)| *name == clause_name).map(|(_, value)| *value);
    let rules = resolver.rules();
    let result_type = match clause("RETURNING") {
        Some(operand) => {
            rules.resolve_type(&parse_type_name(&super::typer::constant_string(operand, resolver)?, at)?, context)
        }
        None if name == "JSON_EXISTS" => Type::Boolean,
        None => Type::String,
    };
    let mut fallback_for = |condition: &str| match clause(&format!("ON {condition}")) {
        _ if clause(&format!("ERROR ON {condition}")).is_some() => Ok(Expr::Call(&NO_JSON, Vec::new(), None)),
        Some(value) => match compile_expr(value, resolver)? {
            operand if matches!(result_type, Type::Array(_)) && operand.data_type == Type::String => {
                Ok(Expr::Array(Vec::new()))
            }
            operand => cast_to(operand, &result_type, false, at).map(|operand| operand.expr),
        },
        None if name == "JSON_EXISTS" => Ok(Expr::Literal(Value::Bool(false))),
        None => Ok(Expr::Literal(Value::Null)),
    };
    let (on_empty, on_error) = (fallback_for("EMPTY")?, fallback_for("ERROR")?);
    // A path is strict unless it starts with `lax`. In strict mode a missing value is an error.
    let path = values.get(1).map(|path| &path.expr);
    let is_lax =
        matches!(path, Some(Expr::Literal(path)) if path.as_str().is_some_and(|path| path.starts_with("lax ")));
    let on_missing = if is_lax { on_empty } else { on_error.clone() };
    let json = values.first().map_or(Expr::Literal(Value::Null), |json| json.expr.clone());
    if let Some(wrapper) = clause("WRAPPER") {
        values.push(compile_expr(wrapper, resolver)?);
    }
    let is_null = |operand: &Expr| Expr::IsNull(operand.clone().into());
    let null_input_case = (is_null(&json), Expr::Literal(Value::Null));
    let path_call = super::call::function(name, rules, values, at, context)?;
    if name == "JSON_EXISTS" {
        let exists_case = (path_call.expr, Expr::Literal(Value::Bool(true)));
        return Ok(TypedExpr::new(Expr::Case(vec![null_input_case, exists_case], on_missing.into()), result_type));
    }
    let is_missing = is_null(&path_call.expr);
    let value = match &result_type {
        Type::Array(_) => {
            TypedExpr::new(Expr::Call(&JSON_ITEMS, vec![path_call.expr], None), Type::Array(Type::String.into()))
        }
        _ => path_call,
    };
    let value = Expr::Coalesce(vec![cast_to(value, &result_type, true, at)?.expr, on_error]);
    Ok(TypedExpr::new(Expr::Case(vec![null_input_case, (is_missing, on_missing)], value.into()), result_type))
}

fn is_json_constructor(expr: &ast::Expr) -> bool {
    let ast::Expr::Function(call) = expr else { return false };
    matches!(called_name(call).as_str(), "JSON_OBJECT" | "JSON_ARRAY")
}
