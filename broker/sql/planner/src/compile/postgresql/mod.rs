//! Types expressions as PostgreSQL does. Dates, times and intervals are left to [`super::time`].
//!
//! The other dialects use the functions and operators here that they lack.

mod assignment;
mod call;
mod cast;
mod column;
mod conditional;
pub(super) mod json;
mod name;
mod operand;
mod operator;
mod parameter;
mod pattern;
mod precedence;
mod result;
mod traced;
mod traced_cast;

pub(super) use assignment::Assignment;
pub(super) use call::{borrowed_function, function, is_function};
pub(super) use cast::{cast, parse_target};
pub(super) use column::{
    aggregate_keeps_type, is_column, note, note_interval, note_stored, note_widened, representative, retyped,
};
pub(super) use conditional::{case, compared, listed, narrow_array, nullif_of_times, sorted};
pub(super) use name::{alias_name, ambiguous_case, column_name, folded};
pub(super) use operand::WIDE_SCALE;
pub(super) use operand::{constant as small_constant, displayed, numeric, wrapped_mut};
pub(super) use operator::{arithmetic, binary, is_own_operator, subscript, unary};
pub(super) use parameter::{infer_alike, infer_operands, parameter, type_next_to};
pub(super) use precedence::regroup;
pub(super) use result::{REPEATED, exact_digits, result_name, select_exact_intervals};
pub(super) use traced::{
    align, align_across, align_compared, common_dominant, converted, dominant_type, ensure_type, internal, marked_as,
    marked_like, narrowed, pg_type, result_type, unmarked,
};
pub(super) use traced_cast::{Cast, element_of, to_text};

use super::scope::TypedExpr;
use super::session::DialectRules;
use super::time::{self, is_temporal};
use super::typer::{Resolver, location_of};
use crate::sql::Error;
use crate::sql::walk::called_name;

use sqlparser::ast;

/// Functions of the other dialects that mean something else in PostgreSQL.
const HOMONYMS: [&str; 6] = ["GENERATE_SERIES", "REGEXP_MATCHES", "ISFINITE", "JSON_OBJECT", "JSON_ARRAY", "ROW"];

/// The types whose names can be called in place of a cast.
const CAST_FUNCTIONS: [&str; 9] = ["BOOL", "FLOAT4", "FLOAT8", "INT2", "INT4", "INT8", "NAME", "OID", "TEXT"];

/// Whether an operation on these values is compiled here.
pub(super) fn applies<'a>(rules: DialectRules, values: impl IntoIterator<Item = &'a TypedExpr>) -> bool {
    rules.has_postgres_types && !values.into_iter().any(|value| is_temporal(&value.data_type))
}

/// Compiles the forms whose syntax alone has another meaning in PostgreSQL.
pub(super) fn compile(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<Option<TypedExpr>, Error> {
    let context = &resolver.context();
    let (rules, at) = (resolver.rules(), location_of(expr));
    if !rules.has_postgres_types {
        return Ok(None);
    }
    parameter::infer_cast(expr, context);
    if let Some(typed) = super::system::compile(expr, resolver)? {
        return Ok(Some(typed));
    }
    let cast_text = |text: &str, type_name: &str| {
        parse_target(type_name, rules, at, context)?
            .map(|to| cast(super::call::value(text), &to, false, rules, at, context))
            .transpose()
    };
    match expr {
        ast::Expr::Value(value) => match &value.value {
            ast::Value::Number(text, _) if text.parse::<i64>().is_err() => cast_text(text, "NUMERIC"),
            ast::Value::NationalStringLiteral(text) => cast_text(text, "BPCHAR"),
            ast::Value::HexStringLiteral(_) => {
                Err(Error::unsupported(at, "bit strings are not supported").expected(r"'\x1f'::bytea"))
            }
            _ => Ok(None),
        },
        ast::Expr::Cast { expr: interval, data_type, .. } if *data_type == result::EXACT_INTERVAL => {
            time::interval_text(interval, resolver).map(Some)
        }
        ast::Expr::TypedString(literal)
            if let Some(cast) =
                Cast::new(expr, &literal.data_type.to_string()).filter(|it| matches!(it.to.category(), 'D' | 'U')) =>
        {
            cast.apply(super::call::value(&literal.value.value.clone().into_string().unwrap_or_default()), resolver)
                .map(Some)
        }
        ast::Expr::TypedString(literal) => {
            // Unlike in a cast, the length of CHAR is not 1 by default.
            let is_char = matches!(literal.data_type, ast::DataType::Char(None) | ast::DataType::Character(None));
            let type_name = if is_char { "BPCHAR".to_owned() } else { literal.data_type.to_string() };
            cast_text(&literal.value.value.clone().into_string().unwrap_or_default(), &type_name)
        }
        ast::Expr::Like { any: false, .. } | ast::Expr::ILike { any: false, .. } | ast::Expr::SimilarTo { .. } => {
            check_collation(expr)?;
            pattern::compile(expr, resolver)
        }
        ast::Expr::InList { expr: operand, .. } | ast::Expr::Between { expr: operand, .. }
            if precedence::is_comparison(operand) =>
        {
            Err(Error::at(at, "a comparison is followed by IN or BETWEEN").expected("parentheses"))
        }
        ast::Expr::Function(call) => match called_name(call).trim_start_matches("PG_CATALOG.") {
            name if json::is_set_function(name) || (name != "UNNEST" && super::bind::SET_FUNCTIONS.contains(&name)) => {
                let error = Error::unsupported(at, format!("{name} is not supported here in the postgresql dialect"));
                Err(error.expected("it in FROM, or in the select list outside of aggregates"))
            }
            name if CAST_FUNCTIONS.contains(&name)
                && let [operand] = crate::sql::walk::operands(expr)[..] =>
            {
                let data_type = ast::DataType::Custom(call.name.clone(), Vec::new());
                let cast = ast::Expr::Cast {
                    kind: ast::CastKind::Cast,
                    expr: operand.clone().into(),
                    data_type,
                    format: None,
                };
                super::typer::compile_expr(&cast, resolver).map(Some)
            }
            // Without `IN`, the string comes first.
            "POSITION" => {
                let call = crate::sql::plain_call("STRPOS", &crate::sql::walk::operands(expr), at);
                super::typer::compile_expr(&call, resolver).map(Some)
            }
            name if HOMONYMS.contains(&name) => {
                Err(Error::unsupported(at, format!("{name} is not supported here in the postgresql dialect")))
            }
            name if ["UPPER", "LOWER", "INITCAP"].contains(&name) || name.starts_with("REGEXP") => {
                check_collation(expr).map(|()| None)
            }
            _ => Ok(None),
        },
        ast::Expr::Collate { expr: operand, collation } => {
            match collation.to_string().trim_start_matches("pg_catalog.").trim_matches('"') {
                "default" | "C" | "POSIX" => super::typer::compile_expr(operand, resolver).map(Some),
                _ => Err(Error::unsupported(location_of(operand), "text always sorts as in the collation \"C\"")),
            }
        }
        _ => Ok(None),
    }
}

/// With an explicit collation "C", only ASCII characters would be letters.
pub(super) fn check_collation(expr: &ast::Expr) -> Result<(), Error> {
    let is_explicit = |it: &ast::Expr| matches!(it, ast::Expr::Collate { collation, .. } if !collation.to_string().contains("default"));
    if crate::sql::walk::contains(expr, is_explicit) {
        return Err(Error::unsupported(location_of(expr), "COLLATE is supported only for sorting and comparing"));
    }
    Ok(())
}
