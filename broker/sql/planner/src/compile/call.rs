//! Compiles function calls.

use super::catalog::Dialect;
use super::context::CompileContext;
use super::overload::{OverloadError, apply_overload};
use super::postgresql;
use super::scope::TypedExpr;
use super::session::DialectRules;
use super::time;
use super::typer::{Resolver, compile_expr, location_of};
use super::{conventions, strict};
use crate::notice::{Code, Notice};
use crate::sql::walk::{called_name, quoted_built_in};
use crate::sql::{Error, ErrorKind};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::expr::function::{self, Parameter, Semantics};
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, CeilFloorKind, FunctionArg, FunctionArgExpr, FunctionArguments};
use sqlparser::tokenizer::Location;

/// Non-deterministic functions: their result does not depend only on the row.
const NOT_DETERMINISTIC: [&str; 14] = [
    "NOW",
    "RAND",
    "RANDOM",
    "RAND_INTEGER",
    "CURRENT_TIMESTAMP",
    "CURRENT_DATE",
    "CURRENT_TIME",
    "LOCALTIMESTAMP",
    "LOCALTIME",
    "PROCTIME",
    "CURRENT_ROW_TIMESTAMP",
    "CURRENT_DATABASE",
    "CURRENT_WATERMARK",
    "GENERATE_UUID",
];

/// Functions that are deterministic with an argument, but use the clock or randomness without one.
const NOT_DETERMINISTIC_WITHOUT_ARGUMENT: [&str; 3] = ["UNIX_DATE", "UNIX_TIMESTAMP", "UUID"];

/// Whether a table of built-in functions has this name, which is in upper case.
pub(crate) fn is_listed_function(name: &str) -> bool {
    function::all().any(|function| function.names.contains(&name))
        || super::aggregate::is_aggregate(name)
        || super::bind::is_window_function(name)
        || NOT_DETERMINISTIC.contains(&name)
}

/// Refuses the calls that brokers of release 0.4.0 could not compile in a stored statement.
pub(super) fn check_edition(expr: &ast::Expr, corrections: &super::Corrections) -> Result<(), Error> {
    let ast::Expr::Function(call) = expr else { return Ok(()) };
    // Release 0.4.0 accepts quotes around the functions of the system catalog.
    let is_quoted = || quoted_built_in(call).is_some_and(|name| !super::system::has_function(&name));
    let (message, remedy) = if !corrections.has_quoted_calls && is_quoted() {
        (format!("the quoted function name {} needs", call.name), "the name without quotes")
    } else if !corrections.has_random && super::bind::random::is_call(call) {
        (
            format!("{} is not deterministic, and needs a batch query with", called_name(call)),
            "a hash such as MD5(CAST(id AS VARCHAR))",
        )
    } else {
        return Ok(());
    };
    Err(Error::unsupported(location_of(expr), format!("{message} the latest rules and feature level 6"))
        .expected(remedy))
}

/// Returns the arguments of a call; `*` counts as none.
pub(super) fn arguments<'a>(
    call: &'a ast::Function,
    at: Location,
    context: &CompileContext,
) -> Result<Vec<&'a ast::Expr>, Error> {
    let FunctionArguments::List(list) = &call.args else { return Ok(Vec::new()) };
    let mut arguments = Vec::new();
    for argument in &list.args {
        match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => arguments.push(expr),
            FunctionArg::Unnamed(FunctionArgExpr::Wildcard) if list.args.len() == 1 => {}
            FunctionArg::Unnamed(FunctionArgExpr::Wildcard) => {
                context.note(Notice::warning(
                    Code::NoEffect,
                    format!("{} ignores the argument *: name the columns instead.", call.name),
                ));
            }
            _ => return Err(Error::unsupported(at, "named arguments are not supported here")),
        }
    }
    if let Some(clause) = list.clauses.first() {
        return Err(Error::unsupported(at, format!("'{clause}' is not supported")));
    }
    Ok(arguments)
}

/// Compiles function calls, including those with special syntax: `EXTRACT(HOUR FROM t)`,
/// `TRIM(BOTH ' ' FROM x)`.
pub(super) fn compile_call(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    if let Some(result) = time::compile_call(expr, resolver)? {
        return Ok(result);
    }
    let (at, rules) = (location_of(expr), resolver.rules());
    let mut compile = |expr: &ast::Expr| compile_expr(expr, resolver);
    let (name, arguments) = match expr {
        ast::Expr::Function(function) => return call(function, at, resolver),
        ast::Expr::Extract { field, .. } if !function::is_time_field(&field.to_string()) => {
            return Err(Error::of(
                SqlState::INVALID_PARAMETER_VALUE,
                at,
                format!("'{field}' is not a date or time field"),
            )
            .expected("YEAR, MONTH, DAY, HOUR ..."));
        }
        ast::Expr::Extract { field, expr, .. } => {
            return extract(&field.to_string(), compile(expr)?, rules, at, context);
        }
        ast::Expr::Ceil { expr, field } => return round("CEIL", compile(expr)?, field, rules, at, context),
        ast::Expr::Floor { expr, field } => return round("FLOOR", compile(expr)?, field, rules, at, context),
        ast::Expr::Position { expr, r#in } => ("POSITION", vec![compile(expr)?, compile(r#in)?]),
        ast::Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
            let mut arguments = vec![compile(expr)?, compile(overlay_what)?, compile(overlay_from)?];
            arguments.extend(overlay_for.as_deref().map(&mut compile).transpose()?);
            ("OVERLAY", arguments)
        }
        ast::Expr::Substring { expr, substring_from, substring_for, .. } => {
            let mut arguments = vec![compile(expr)?];
            if substring_from.is_none() && substring_for.is_some() && rules.corrections.reads_all_arguments {
                arguments.push(TypedExpr::new(Expr::Literal(Value::Int(1)), Type::Integer));
            }
            for part in [substring_from, substring_for].into_iter().flatten() {
                arguments.push(compile(part)?);
            }
            ("SUBSTRING", arguments)
        }
        ast::Expr::Trim { expr, trim_where, trim_what, trim_characters } => {
            let mut arguments = vec![compile(expr)?];
            if trim_characters.is_some() {
                rules.corrections.require_extended_syntax("this form of TRIM", at)?;
            }
            let characters = trim_what.as_deref().or_else(|| trim_characters.as_ref().and_then(|all| all.first()));
            arguments.extend(characters.map(&mut compile).transpose()?);
            let name = match trim_where {
                Some(ast::TrimWhereField::Leading) => "LTRIM",
                Some(ast::TrimWhereField::Trailing) => "RTRIM",
                _ => "TRIM",
            };
            (name, arguments)
        }
        ast::Expr::IsJson { expr, kind, negated, unique_keys: None } => {
            let kind = kind.as_ref().map_or(String::new(), ToString::to_string);
            let is_json = function("IS_JSON", rules, vec![compile(expr)?, value(&kind)], at, context)?;
            return Ok(if *negated {
                TypedExpr::new(Expr::Not(is_json.expr.into()), is_json.data_type)
            } else {
                is_json
            });
        }
        ast::Expr::Subquery(_) | ast::Expr::Exists { .. } | ast::Expr::InSubquery { .. } => {
            return Err(Error::unsupported(at, "a subquery is not supported here")
                .expected("the subquery in the select list or in WHERE of a query"));
        }
        _ => {
            let text = leat_values::expr::shorten(&expr.to_string()).to_string();
            return Err(Error::unsupported(at, format!("the expression '{text}' is not supported")));
        }
    };
    function(name, rules, arguments, at, context)
}

/// Compiles `EXTRACT` of a date or a time.
pub(super) fn extract(
    field: &str,
    operand: TypedExpr,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    // Sunday is 1 in Flink, and 0 in PostgreSQL and DuckDB.
    if field.eq_ignore_ascii_case("DOW") && rules.sunday_is_zero {
        let day = function("DAYOFWEEK", rules, vec![operand], at, context)?;
        let one = TypedExpr::new(Expr::Literal(Value::Int(1)), Type::Integer);
        return super::number::arithmetic(leat_values::expr::Operator::Subtract, day, one, rules, at, context);
    }
    function("EXTRACT", rules, vec![value(field), operand], at, context)
}

/// Builds a string literal expression.
pub(super) fn value(value: &str) -> TypedExpr {
    TypedExpr::new(Expr::Literal(Value::string(value)), Type::String)
}

/// Compiles `CEIL` or `FLOOR`: of `x`, `x TO HOUR` or `x, scale`.
fn round(
    name: &str,
    operand: TypedExpr,
    field: &CeilFloorKind,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let mut arguments = vec![operand];
    match field {
        CeilFloorKind::DateTimeField(ast::DateTimeField::NoDateTime) => {}
        CeilFloorKind::DateTimeField(unit) => arguments.push(value(&unit.to_string())),
        CeilFloorKind::Scale(scale) if rules.corrections.rounds_to_scale => {
            arguments.push(super::number::literal(scale, rules, context)?);
        }
        CeilFloorKind::Scale(_) => context.note(Notice::warning(
            Code::NoEffect,
            format!(
                "with this statement's rules, {name} ignores its scale: for two digits, write {name}(x * 100) / 100."
            ),
        )),
    }
    function(name, rules, arguments, at, context)
}

fn call(call: &ast::Function, at: Location, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let mut name = called_name(call);
    if resolver.rules().has_postgres_types
        && let Some(bare) = name.strip_prefix("PG_CATALOG.").filter(|it| postgresql::is_function(it, resolver.rules()))
    {
        name = bare.to_owned();
    }
    let rules = resolver.rules();
    conventions::check_name(&name, call, rules, context);
    if let Some(over) = &call.over {
        return resolver.compile_over(call, over, &name, at);
    }
    if let Some(result) = resolver.compile_call(call, &name, at)? {
        return Ok(result);
    }
    let is_unknown = || function::find(&name, Semantics::All).is_empty() && !postgresql::is_function(&name, rules);
    let has_order = matches!(&call.args, FunctionArguments::List(list) if list.duplicate_treatment.is_some()
        || list.clauses.iter().any(|it| matches!(it, ast::FunctionArgumentClause::OrderBy(_))));
    if (has_order || call.filter.is_some()) && is_unknown() {
        return Err(unknown_function(&name, at));
    }
    if call.filter.is_some() {
        return Err(Error::of(SqlState::WRONG_OBJECT_TYPE, at, "FILTER is only allowed on an aggregate"));
    }
    if rules.has_postgres_types && postgresql::json::is_function(&name) {
        let values = arguments(call, at, context)?.into_iter().map(|it| compile_expr(it, resolver));
        return postgresql::json::function(&name, &values.collect::<Result<Vec<_>, _>>()?, resolver, at);
    }
    if let Some(json) = super::json::call(call, &name, at, resolver)? {
        return Ok(json);
    }
    if super::lambda::takes_lambda(&name) {
        return super::lambda::call(call, &name, at, resolver);
    }
    let raw_arguments = arguments(call, at, context)?;
    let now = || Expr::Literal(rules.now.map_or(Value::Null, |now| Value::Int(context.read_time(now))));
    if time::selects_clock(&name, &raw_arguments)
        && let Some(current) = time::current_time(&name, now(), rules, context)
    {
        let message = format!(
            "{name} is not deterministic across replicas and replays, so a continuous statement can only filter by it"
        );
        return rules.now.map(|_| current).ok_or_else(|| Error::at(at, message).expected(time::CLOCK_USAGE));
    }
    if super::bind::random::is_call(call) {
        return super::bind::random::compile(at, resolver);
    }
    if NOT_DETERMINISTIC.contains(&name.as_str())
        || (raw_arguments.is_empty() && NOT_DETERMINISTIC_WITHOUT_ARGUMENT.contains(&name.as_str()))
    {
        let message = format!("{name} is not deterministic across replicas and replays, so it is not supported");
        let remedy = match name.starts_with("RAND") {
            true => "RANDOM() without arguments in a batch query, or a hash such as MD5(CAST(id AS VARCHAR))",
            false => "a column of the row, like ROWTIME",
        };
        return Err(Error::unsupported(at, message).expected(remedy));
    }
    // The arguments of an unknown aggregate would be reported as missing from GROUP BY.
    if is_unknown() {
        return Err(unknown_function(&name, at));
    }
    let mut arguments = Vec::new();
    for (position, argument) in raw_arguments.iter().copied().enumerate() {
        arguments.push(match argument {
            // TIMESTAMPDIFF(MINUTE, a, b): the unit is not a column.
            ast::Expr::Identifier(ident) if function::has_unit(&name, position) => value(&ident.value),
            _ if matches!(name.as_str(), "COALESCE" | "IFNULL" | "NVL") && position + 1 < raw_arguments.len() => {
                time::tolerate_mismatch(argument, compile_expr(argument, resolver)?, rules)
            }
            _ if matches!(name.as_str(), "CONCAT" | "CONCAT_WS" | "FORMAT" | "QUOTE_LITERAL" | "QUOTE_NULLABLE") => {
                postgresql::to_text(argument, compile_expr(argument, resolver)?, resolver)?
            }
            // The statement asks for rounding.
            _ if name == "ROUND" => context.without(&strict::ROUNDED_NUMERIC, || compile_expr(argument, resolver))?,
            _ => compile_expr(argument, resolver)?,
        });
    }
    if let ("NULLIF", [first, second]) = (name.as_str(), &arguments[..])
        && let Some(result) = postgresql::nullif_of_times(first, second, resolver, at)?
    {
        return Ok(result);
    }
    if matches!(name.as_str(), "COALESCE" | "NULLIF" | "GREATEST" | "LEAST")
        || matches!(name.strip_prefix("ARRAY_"), Some("APPEND" | "PREPEND" | "CAT" | "POSITION" | "REMOVE" | "REPLACE"))
    {
        postgresql::align(&mut arguments, resolver, at)?;
    }
    if super::coercion::COMPARING_FUNCTIONS.contains(&name.as_str()) && arguments.len() == 2 {
        super::coercion::match_floats(&mut arguments, resolver);
    }
    if let Some(chosen) = postgresql::json::choice(&name, &arguments, resolver, at)? {
        return Ok(chosen);
    }
    if name == "ARRAY_TO_STRING"
        && rules.has_postgres_types
        && let Some(array) = arguments.first_mut()
        && matches!(&array.data_type, Type::Array(item) if time::is_temporal(item))
        && let Some(cast) = postgresql::Cast::new(raw_arguments[0], "text[]")
    {
        *array = cast.apply(array.clone(), resolver)?;
    }
    time::localize_arguments(&name, &mut arguments, resolver);
    function(&name, rules, arguments, at, context).map(|result| time::keep_parsed_micros(result, rules, context))
}

/// Compiles `left || right`.
pub(super) fn concat(
    left: TypedExpr,
    right: TypedExpr,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    function("||", rules, vec![left, right], at, context)
}

/// Compiles `left + right` on strings. The result is null if either operand is null, even in a
/// dialect whose `||` skips nulls.
pub(super) fn concat_strict(
    left: TypedExpr,
    right: TypedExpr,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    concat(left, right, DialectRules { dialect: Dialect::Flink, ..rules }, at, context)
}

/// Builds an expression that parses a string with a date-time pattern into milliseconds since the
/// Unix epoch.
pub(super) fn parse_time(
    operand: Expr,
    pattern: &str,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Expr, Error> {
    function("STRINGTOTIMESTAMP", rules, vec![TypedExpr::new(operand, Type::String), value(pattern)], at, context)
        .map(|time| time.expr)
}

/// Compiles a call of a scalar function to the first overload that matches the arguments.
pub(super) fn function(
    name: &str,
    rules: DialectRules,
    arguments: Vec<TypedExpr>,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    if let Some(call) = time::call_overload(name, &arguments, rules, at, context)? {
        return Ok(call);
    }
    if let Some(call) = postgresql::function(name, &arguments, rules, at, context)? {
        return Ok(call);
    }
    let operands = Vec::from_iter(arguments.iter().map(|it| (&it.expr, &it.data_type)));
    let overloads = rules.library().candidates(name, &operands);
    let mut mismatch = None;
    for &function in &overloads {
        match apply_overload(function, arguments.clone(), rules, at, context) {
            Ok(call) => {
                conventions::check_call(function.name(), &arguments, rules, context);
                return Ok(call);
            }
            // The overload matches, but an argument such as a pattern is invalid. Report that
            // instead of the mismatches of other overloads.
            Err(OverloadError::InvalidValue(error)) => return Err(error),
            Err(OverloadError::Mismatch(error)) => mismatch = mismatch.or(error),
        }
    }
    if postgresql::is_function(name, rules) && (overloads.is_empty() || rules.is_strict) {
        let borrowed = postgresql::borrowed_function(name, &arguments, rules, at, context);
        if borrowed.is_ok() || overloads.is_empty() {
            return borrowed;
        }
    }
    let Some(first) = overloads.first() else { return Err(unknown_function(name, at)) };
    let mut usages: Vec<String> = Vec::new();
    for function in
        overloads.iter().filter(|function| function.semantics != Semantics::V1 || first.semantics == Semantics::V1)
    {
        let usage = function.usage();
        if !usages.contains(&usage) {
            usages.push(usage);
        }
    }
    let error = mismatch
        .unwrap_or_else(|| Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("invalid arguments for {name}")));
    let takes_time = first.parameters.iter().any(|it| matches!(it, Parameter::Timestamp | Parameter::Temporal));
    let remedy = arguments.last().filter(|_| takes_time).map_or("", time_conversion);
    Err(error.expected(format!("{}{remedy}", usages.join(" or "))))
}

fn unknown_function(name: &str, at: Location) -> Error {
    if super::bind::is_window_function(name) {
        return Error::of(SqlState::WRONG_OBJECT_TYPE, at, format!("{name} is a window function"))
            .expected("OVER (...) after the call");
    }
    let kind = ErrorKind::UnknownFunction(name.to_owned());
    if name.ends_with("PARSE_JSON") {
        let error = Error::of(
            SqlState::UNDEFINED_FUNCTION,
            at,
            format!("there is no function '{name}', because JSON is handled as a string"),
        );
        return error.with_kind(kind).expected("JSON_VALUE, JSON_QUERY or JSON_EXISTS with a path");
    }
    let error = Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("there is no function '{name}'")).with_kind(kind);
    // The names of other databases.
    error.clone().expected(match name {
        "FORMAT" => "PRINTF",
        "JSON_GROUP_ARRAY" => "JSON_ARRAYAGG",
        "TO_NUMBER" => "a cast to NUMERIC, after REPLACE for any separators",
        "ROLLUP" | "CUBE" | "GROUPING SETS" => "it as an element of GROUP BY",
        _ => {
            let names = function::all().flat_map(|function| function.names.iter().copied());
            return error
                .suggest(name, names.chain(super::aggregate::AGGREGATE_FUNCTIONS.iter().map(|(name, _)| *name)));
        }
    })
}

/// How to turn a column of another type into a timestamp.
fn time_conversion(argument: &TypedExpr) -> &'static str {
    match argument.data_type {
        _ if argument.expr.is_constant() => "",
        Type::Integer | Type::BigInt => {
            "; TO_TIMESTAMP_LTZ(x, 3) converts milliseconds since 1970, and TO_TIMESTAMP_LTZ(x, 0) seconds"
        }
        Type::Double => "; TO_TIMESTAMP_LTZ(CAST(x * 1000 AS BIGINT), 3) converts seconds since 1970",
        Type::String => "; CAST(x AS TIMESTAMP) or TO_TIMESTAMP(x, 'dd.MM.yyyy HH:mm') converts a string",
        _ => "",
    }
}

/// The value of an integer literal.
pub(super) fn integer_literal(typed: TypedExpr) -> Option<i64> {
    match typed.expr {
        Expr::Literal(Value::Int(int)) => Some(int),
        _ => None,
    }
}
