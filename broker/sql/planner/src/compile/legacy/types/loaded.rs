//! Columns whose types come from the header of a loaded file. Release 0.3.0 inferred `BIGINT` for all
//! integers and `STRING` for bytes, so a statement that computes with them reads them as those.
//!
//! The choice depends only on the statement and its sources, so a stored statement repeats it.

use std::sync::Arc;

use leat_plan::ColumnOrigin;
use leat_values::logical::LogicalType;
use leat_values::value::Type;
use sqlparser::ast;

use super::RELEASED_TYPES_SETTING;
use super::released::has_word;
use crate::compile::catalog::{Catalog, Definition, DefinitionColumn};
use crate::compile::logical::{TypeOrigin, conform};
use crate::compile::scope::TypedExpr;
use crate::compile::{Action, Compiled, Session};
use crate::notice::{Code, Notice};
use crate::sql::walk::{contains, find_all, function_name, operands};
use crate::sql::{Error, Query, Statement, StatementKind, TableKind, parse_type};

/// This many columns of bytes are tried as text on their own, before all are.
const ATTEMPTS_MAX: usize = 8;

/// Compiles a statement with wide integers where it computes, and with text for bytes where it needs text.
pub(super) fn with_computed_types(
    statement: &Statement,
    catalog: &Catalog,
    session: &Session,
    compile: impl Fn(&Catalog) -> Result<Compiled, Error>,
) -> Result<Compiled, Error> {
    let query: &Query = match &statement.without_explain().kind {
        StatementKind::Select(query) | StatementKind::InsertSelect { query, .. } => query,
        StatementKind::CreateAs(create) => &create.query,
        _ => return compile(catalog),
    };
    let mut sources: Vec<&Definition> = Vec::new();
    for source in query.source_names().into_iter().filter_map(|name| catalog.find(name)) {
        sources.push(source);
        sources.extend(source.view.iter().flat_map(|view| view.inputs()));
    }
    let (integers, bytes) = (columns_with(&sources, &Type::Integer), columns_with(&sources, &Type::Bytes));
    if integers.is_empty() && bytes.is_empty() {
        return compile(catalog);
    }
    let mut computed = integers.clone();
    if let Some(text) = computations(query, &sources).filter(|_| session.get(RELEASED_TYPES_SETTING).is_none()) {
        computed.retain(|name| has_word(&text, name));
    }
    let with_texts = |texts: &[&str]| -> Result<Compiled, Error> {
        let with_wide = |wide: &[&str]| compile(&retyped(query, catalog, wide, texts));
        let mut result = with_wide(&computed);
        if computed.len() < integers.len() && !result.as_ref().is_ok_and(|it| can_stay_narrow(&it.action)) {
            result = with_wide(&integers).or(result);
        }
        // Some of PostgreSQL's functions take no BIGINT.
        result.or_else(|error| if computed.is_empty() { Err(error) } else { with_wide(&[]) })
    };
    let with_notice =
        |texts: &[&str]| -> Option<Compiled> {
            texts.first()?;
            let mut compiled = with_texts(texts).ok()?;
            compiled.notices.push(Notice::new(Code::Compatibility, format!(
            "The statement uses the bytes of '{}' as text, so they are read as UTF-8, or else with escapes such as \
             \\xff.",
            texts.join("', '")
        )));
            Some(compiled)
        };
    let operations = find_all(query.all_expressions(), is_string_operation);
    let operands = find_all(operations.into_iter().flat_map(operands), |expr| is_name(expr) || takes_bytes(expr));
    let operands =
        operands.into_iter().filter(|expr| is_name(expr)).map(|expr| expr.to_string()).collect::<Vec<_>>().join(" ");
    let preferred: Vec<&str> = bytes.iter().copied().filter(|name| has_word(&operands, name)).collect();
    if let Some(compiled) = with_notice(&preferred) {
        return Ok(compiled);
    }
    with_texts(&[]).or_else(|error| {
        let named: Vec<&str> = bytes.iter().copied().filter(|name| has_word(&statement.text, name)).collect();
        let mut choices: Vec<Vec<&str>> = Vec::new();
        choices.extend(named.chunks(1).take(ATTEMPTS_MAX).map(|name| [name, &preferred[..]].concat()));
        choices.extend([named, bytes.clone()]);
        choices.dedup();
        choices.iter().find_map(|texts| with_notice(texts)).ok_or(error)
    })
}

fn is_name(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_))
}

/// These accept bytes too, with other results than for their text.
fn is_string_operation(expr: &ast::Expr) -> bool {
    const FUNCTIONS: [&str; 6] = ["CONCAT", "CONCAT_WS", "SUBSTRING", "SUBSTR", "LPAD", "RPAD"];
    match expr {
        ast::Expr::BinaryOp { op: ast::BinaryOperator::StringConcat, .. } | ast::Expr::Substring { .. } => true,
        ast::Expr::Cast { data_type, .. } => parse_type(&data_type.to_string()).is_ok_and(|it| it == Type::String),
        _ => function_name(expr).is_some_and(|name| FUNCTIONS.contains(&name.as_str())),
    }
}

/// Escapes would change the results of these.
fn takes_bytes(expr: &ast::Expr) -> bool {
    const FUNCTIONS: [&str; 6] = ["HEX", "TO_BASE64", "FROM_BYTES", "MD5", "LEN", "LENGTH"];
    function_name(expr).is_some_and(|name| name.starts_with("SHA") || FUNCTIONS.contains(&name.as_str()))
}

/// The value of a column with [`DefinitionColumn::is_read_as_text`].
pub(in crate::compile) fn as_text(value: TypedExpr) -> TypedExpr {
    let text = LogicalType::from(&value.data_type).replacing(&Type::Bytes, &LogicalType::String);
    let data_type = text.data_type();
    TypedExpr::new(conform(value.expr, text), data_type)
}

fn has_loaded_types(source: &Definition) -> bool {
    source.type_origin == TypeOrigin::Header && source.view.is_none()
}

fn has_scalar(column: &DefinitionColumn, scalar: &Type) -> bool {
    column.logical_type.contains(&|it: &LogicalType| it.data_type() == *scalar)
}

/// The names of the loaded columns that have this type, at any depth.
fn columns_with<'a>(sources: &[&'a Definition], scalar: &Type) -> Vec<&'a str> {
    let columns = sources.iter().copied().filter(|it| has_loaded_types(it)).flat_map(|it| &it.columns);
    let mut names: Vec<&str> = columns.filter(|it| has_scalar(it, scalar)).map(|it| it.name.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// The text of the expressions that do more than move or compare values. `None` if they can refer to
/// a column by another name.
fn computations(query: &Query, sources: &[&Definition]) -> Option<String> {
    let exprs = find_all(query.all_expressions(), |expr| !only_moves_values(expr));
    let text = exprs.iter().map(|expr| expr.to_string()).collect::<Vec<_>>().join(" ");
    let mut tables =
        query.from.iter().flat_map(|from| std::iter::once(&from.first).chain(from.joins.iter().map(|it| &it.table)));
    let uses_alias = query.select.projection.iter().any(|item| {
        matches!(item, ast::SelectItem::ExprWithAlias { expr, alias }
            if has_word(&text, &alias.value) && contains(expr, is_name))
    });
    let renames = uses_alias
        || !(query.with.is_empty() && query.subqueries.is_empty())
        || sources.iter().any(|source| source.view.is_some())
        || tables.any(|table| !matches!(table.kind, TableKind::Named(..)) || !table.columns.is_empty());
    (exprs.is_empty() || !renames).then_some(text)
}

fn only_moves_values(expr: &ast::Expr) -> bool {
    use ast::BinaryOperator::{And, Arrow, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    match expr {
        ast::Expr::Identifier(_)
        | ast::Expr::CompoundIdentifier(_)
        | ast::Expr::Value(_)
        | ast::Expr::Nested(_)
        | ast::Expr::IsNull(_)
        | ast::Expr::IsNotNull(_)
        | ast::Expr::Between { .. }
        | ast::Expr::InList { .. }
        | ast::Expr::UnaryOp { op: ast::UnaryOperator::Not, .. }
        | ast::Expr::BinaryOp { op: And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq | Arrow, .. } => true,
        _ => function_name(expr).is_some_and(|name| ["COUNT", "MIN", "MAX"].contains(&name.as_str())),
    }
}

/// A key has other bytes with another width, and the readers of an output widen only loaded types.
fn can_stay_narrow(action: &Action) -> bool {
    match action {
        Action::Create { definition, .. } => {
            definition.type_origin == TypeOrigin::Header
                && !definition.key_columns().iter().any(|&key| has_scalar(&definition.columns[key], &Type::Integer))
        }
        Action::Explain(compiled) => can_stay_narrow(&compiled.action),
        _ => true,
    }
}

fn retyped(query: &Query, catalog: &Catalog, wide: &[&str], texts: &[&str]) -> Catalog {
    let mut retyped = catalog.clone();
    for name in query.source_names() {
        if let Some(source) = catalog.find(name).and_then(|source| retyped.get_mut(&source.name)) {
            retype(source, wide, texts);
        }
    }
    retyped
}

fn retype(source: &mut Definition, wide: &[&str], texts: &[&str]) {
    if let Some(view) = &mut source.view {
        Arc::make_mut(view).inputs.iter_mut().for_each(|input| retype(input, wide, texts));
    }
    if !has_loaded_types(source) {
        return;
    }
    for column in &mut source.columns {
        if wide.contains(&column.name.as_str()) && matches!(column.origin, ColumnOrigin::Value(_)) {
            column.logical_type = column.logical_type.replacing(&Type::Integer, &LogicalType::BigInt);
            column.data_type = column.logical_type.data_type();
        }
        if texts.contains(&column.name.as_str()) && has_scalar(column, &Type::Bytes) {
            column.is_read_as_text = true;
        }
    }
}
