//! `LIKE`, `SIMILAR TO` and `~`.

use super::call::resolve;
use super::cast::convert;
use super::operand::{Kind, Operand, constant};
use crate::compile::call::value;
use crate::compile::context::CompileContext;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::{Resolver, compile_expr, constant_string, location_of};
use crate::sql::Error;
use leat_values::SqlState;
use leat_values::expr::function::LIKE;
use leat_values::expr::function::postgresql::operator::SIMILAR;
use leat_values::expr::{Expr, Pattern};
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::Location;

const DEFAULT_ESCAPE: &str = "\\";

pub(super) fn compile(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<Option<TypedExpr>, Error> {
    let context = &resolver.context();
    let (ast::Expr::Like { negated, expr: text, pattern, escape_char, .. }
    | ast::Expr::ILike { negated, expr: text, pattern, escape_char, .. }
    | ast::Expr::SimilarTo { negated, expr: text, pattern, escape_char }) = expr
    else {
        return Ok(None);
    };
    let (rules, at) = (resolver.rules(), location_of(expr));
    let escape = escape_char.as_ref().map(|escape| constant_string(escape, resolver)).transpose()?;
    let escape = escape.as_deref().unwrap_or(DEFAULT_ESCAPE);
    let ignores_case = matches!(expr, ast::Expr::ILike { .. });
    if escape.chars().count() > 1 || (ignores_case && escape.contains(char::is_alphabetic)) {
        return Err(Error::at(at, "the escape must be one character, and for ILIKE not a letter"));
    }
    let [text, pattern] =
        strings(compile_expr(text, resolver)?.into(), compile_expr(pattern, resolver)?.into(), rules, at, context)?;
    let matches = if matches!(expr, ast::Expr::SimilarTo { .. }) {
        let regex = Operand::new(Expr::Call(&SIMILAR, vec![pattern.expr, value(escape).expr], None), Type::String);
        resolve("REGEXP_LIKE", vec![text, regex], rules, at, context)?.expr
    } else {
        like([text, pattern], escape, ignores_case, rules, at, context)?
    };
    Ok(Some(condition(matches, *negated)))
}

/// Compiles `~`, or `~~` for `LIKE`, each with `!` before it to negate and `*` after it to ignore case.
pub(super) fn operator(
    symbol: &str,
    text: Operand,
    pattern: Operand,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    let ([text, pattern], ignores_case) = (strings(text, pattern, rules, at, context)?, symbol.ends_with('*'));
    let matches = if symbol.contains("~~") {
        like([text, pattern], DEFAULT_ESCAPE, ignores_case, rules, at, context)?
    } else {
        resolve(
            "REGEXP_LIKE",
            vec![text, pattern, value(if ignores_case { "i" } else { "" }).into()],
            rules,
            at,
            context,
        )?
        .expr
    };
    Ok(condition(matches, symbol.starts_with('!')))
}

fn condition(matches: Expr, is_negated: bool) -> TypedExpr {
    TypedExpr::new(if is_negated { Expr::Not(matches.into()) } else { matches }, Type::Boolean)
}

/// A `char(n)` is matched with its padding.
fn strings(
    text: Operand,
    pattern: Operand,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<[Operand; 2], Error> {
    if let Some(other) = [&text, &pattern].into_iter().find(|it| !it.kind.is_string() && it.kind != Kind::Unknown) {
        return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("this is a {}", other.type_name()))
            .expected("a STRING"));
    }
    Ok([Operand::new(text.expr, Type::String), convert(pattern, &Kind::Text.into(), rules, at, context)?])
}

fn like(
    operands: [Operand; 2],
    escape: &str,
    ignores_case: bool,
    rules: DialectRules,
    at: Location,
    context: &CompileContext,
) -> Result<Expr, Error> {
    let [text, pattern] =
        operands.map(|it| if ignores_case { resolve("LOWER", vec![it], rules, at, context) } else { Ok(it) });
    let (text, pattern) = (text?.expr, pattern?.expr);
    Ok(match constant(&pattern).and_then(|it| Pattern::like(it.as_str()?, escape.chars().next(), false).ok()) {
        Some(compiled) => Expr::Matches(text.into(), compiled),
        None => Expr::Call(&LIKE, vec![text, pattern, value(escape).expr, Expr::Literal(Value::Bool(false))], None),
    })
}
