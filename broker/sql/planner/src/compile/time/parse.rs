//! The functions that parse a time. In the strict dialects, a string that does not match is an
//! error, unless the statement shows that it expects a null.

use super::cast::from_text;
use super::function::Call;
use super::micros::{keep_parsed_micros, note_nanoseconds};
use super::precision::{call_for, has_micros, narrowest};
use super::{call, constant_text, converted};
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::notice::{Code, Notice};
use crate::sql::Error;
use crate::sql::walk::function_name;
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::expr::function::{Semantics, time_overload};
use leat_values::expr::time::Template;
use leat_values::value::Type;
use sqlparser::ast;

pub(super) fn parse(it: &Call<'_>) -> Result<TypedExpr, Error> {
    let context = it.context;
    if let Some(name) = it.name.strip_prefix("TRY_") {
        let parsed = parse(&Call { name, arguments: it.arguments.clone(), ..*it })?;
        return Ok(TypedExpr::new(Expr::OrNull(parsed.expr.into()), parsed.data_type));
    }
    let (text, rules) = (|| it.argument(0, Type::String), it.rules);
    let has_text = it.arguments.first().is_some_and(|first| first.data_type == Type::String);
    let result = if it.name == "TO_DATE" { Type::Date } else { Type::Timestamp };
    match (it.name, it.arguments.len()) {
        ("STRPTIME", 2) => with_template(it, it.name),
        ("TO_DATE" | "TO_TIMESTAMP", 2) if rules.has_postgres_times => {
            let time = with_template(it, "FROM_CHAR")?;
            Ok(if result == Type::Date { converted(time.expr, time.data_type, result) } else { time })
        }
        ("TO_DATE" | "TO_TIMESTAMP", _) if rules.has_postgres_times => {
            // With this type, the next attempt finds `TO_TIMESTAMP(seconds)`.
            it.arguments
                .iter()
                .for_each(|seconds| crate::compile::parameters::infer_as(&seconds.expr, &Type::Double, context));
            let error = Error::of(SqlState::UNDEFINED_FUNCTION, it.at, format!("invalid arguments for {}", it.name));
            Err(error.expected(format!("{}(text, 'YYYY-MM-DD')", it.name)))
        }
        ("DATE_FORMAT", 2)
            if has_text
                && !rules.is_strict
                && rules.corrections.has_micros
                && constant_text(&it.arguments[1].expr).is_some_and(|pattern| pattern.contains("SSSS")) =>
        {
            let time = crate::compile::coerce::cast_to(it.arguments[0].clone(), &Type::TimestampMicros, true, it.at)?;
            Call { arguments: vec![time, it.arguments[1].clone()], rules, ..*it }.resolve()
        }
        _ if !rules.is_strict || !has_text => Ok(keep_parsed_micros(it.resolve()?, rules, context)),
        ("TO_DATE", 1) => Ok(TypedExpr::new(call("LEADING_DATE", [text()?]), result)),
        ("TO_TIMESTAMP", 1) => {
            let result = if has_micros(&it.arguments[0], rules) { Type::TimestampMicros } else { result };
            if !it.arguments[0].expr.is_constant() {
                context.note(Notice::new(
                    Code::InexactValue,
                    "TO_TIMESTAMP(text) keeps only milliseconds: CAST(text AS TIMESTAMP(6)) keeps microseconds.",
                ));
            }
            Ok(TypedExpr::new(from_text(text()?, &result, true, rules, context), result))
        }
        ("DATE_FORMAT", 2) => {
            let time =
                TypedExpr::new(from_text(text()?, &Type::TimestampMicros, true, rules, context), Type::TimestampMicros);
            Call { arguments: vec![time, it.arguments[1].clone()], rules, ..*it }.resolve()
        }
        _ => {
            let mut resolved = it.resolve()?;
            if let Expr::Call(function, ..) = &mut resolved.expr
                && function.semantics == Semantics::V3
                && let Some(strict) = time_overload(it.name)
            {
                *function = strict;
            }
            Ok(keep_parsed_micros(resolved, rules, context))
        }
    }
}

/// Parses with a pattern of `strftime` or PostgreSQL, in the precision that the pattern can have.
fn with_template(it: &Call<'_>, name: &str) -> Result<TypedExpr, Error> {
    let is_strftime = name == "STRPTIME";
    let (text, pattern) = (it.argument(0, Type::String)?, it.pattern(1, is_strftime, true)?);
    let digits = constant_text(&pattern).map_or(6, |pattern| {
        let template = if is_strftime { Template::strftime(&pattern) } else { Template::postgres(&pattern) };
        template.map_or(0, |template| template.fraction_digits())
    });
    note_nanoseconds(digits > 6, it.context);
    let to = if digits > 3 { Type::TimestampMicros } else { Type::Timestamp };
    Ok(narrowest(TypedExpr::new(call_for(&to, name, [text, pattern]), to)))
}

/// For the operand of `IS NULL`, and one that `COALESCE` has an alternative for. Released statements
/// try several patterns that way.
pub(in crate::compile) fn tolerate_mismatch(source: &ast::Expr, operand: TypedExpr, rules: DialectRules) -> TypedExpr {
    let parses = || {
        function_name(source)
            .is_some_and(|name| ["TO_DATE", "TO_TIMESTAMP", "TO_TIMESTAMP_LTZ"].contains(&name.as_str()))
    };
    if rules.is_strict && !rules.has_postgres_times && parses() {
        crate::compile::number::or_null(operand)
    } else {
        operand
    }
}
