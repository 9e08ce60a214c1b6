//! A statement that computes with a column as with the type that release 0.3.0 inferred still reads it as
//! that, with a notice.
//!
//! The choice depends only on the statement and its sources, so a stored statement repeats it.

use std::collections::BTreeSet;

use leat_plan::Format;
use leat_values::logical::LogicalType;
use leat_values::value::Type;
use sqlparser::ast;

use super::RELEASED_TYPES_SETTING;
use crate::compile::catalog::{Catalog, Definition};
use crate::compile::coerce::precision_and_scale;
use crate::compile::logical::TypeOrigin;
use crate::compile::logical::changed::ChangedColumn;
use crate::compile::{Action, Compiled, ResultType, Session};
use crate::sql::walk::{find_all, function_name};
use crate::sql::{Error, Query, Statement, StatementKind, parse_type};

/// For this many columns, the statement is compiled once more, to see whether it needs their released type.
const ATTEMPTS_MAX: usize = 16;

/// Compiles a statement with the types of `catalog`, or else with as few released ones as it needs.
pub(super) fn with_fallback(
    statement: &Statement,
    catalog: &Catalog,
    session: &Session,
    compile: impl Fn(&Catalog) -> Result<Compiled, Error>,
) -> Result<Compiled, Error> {
    let mut current = compile(catalog);
    let query: &Query = match &statement.without_explain().kind {
        StatementKind::Select(query) | StatementKind::InsertSelect { query, .. } => query,
        StatementKind::CreateAs(create) => &create.query,
        _ => return current,
    };
    let compile_with = |columns: &[ChangedColumn<'_>]| compile(&with_released_types(query, catalog, columns)).ok();
    let needs_all = session.get(RELEASED_TYPES_SETTING).is_some();
    // The target of an INSERT has types for the columns of `*` too.
    let text = (!needs_all && statement.without_explain().kind.insert_target().is_none()).then_some(&*statement.text);
    let all = changed_columns(query, text, catalog);
    let unsigned = all.iter().filter(|column| column.is_unsigned).cloned().collect();
    let mut without_empty = Vec::new();
    if text.is_none() && all.iter().any(|column| column.without_empty_records().is_some()) {
        without_empty.extend(all.iter().map(|it| it.without_empty_records().unwrap_or_else(|| it.clone())));
    }
    let mut choices = [without_empty, all, unsigned].into_iter().filter(|columns: &Vec<_>| !columns.is_empty());
    let Some((mut chosen, mut columns)) = choices.find_map(|columns| Some((compile_with(&columns)?, columns))) else {
        return current;
    };
    let expected = result_types(&chosen.action);
    let is_needed = |column: &ChangedColumn<'_>| needs_all || (!column.is_unsigned && casts_to_number(query, column));
    // A selected interval cannot be told from a difference of times.
    let prefers_current = columns.iter().any(ChangedColumn::has_interval)
        || columns.iter().all(|column| !matches!(column.source.type_origin, TypeOrigin::Schema(_)));
    if let Ok(compiled) = &mut current
        && !columns.iter().any(is_needed)
        && (keeps_results(&mut compiled.action, &expected) || prefers_current)
    {
        return current;
    }
    for index in (0..columns.len()).rev().take(ATTEMPTS_MAX) {
        let mut others = columns.clone();
        if !is_needed(&others.remove(index))
            && !others.is_empty()
            && let Some(mut compiled) = compile_with(&others)
            && keeps_results(&mut compiled.action, &expected)
        {
            (chosen, columns) = (compiled, others);
        }
    }
    chosen.notices.extend(columns.iter().map(ChangedColumn::notice));
    if let Ok(Compiled { action: Action::Create { definition, .. }, .. }) = &current
        && has_unsigned_kafka_key(definition)
    {
        chosen.notices.push(crate::compile::coercion::output::SIGNED_KEY);
    }
    Ok(chosen)
}

/// The changed columns that are in `text`, if that is given, and all those of views, which can rename them.
fn changed_columns<'a>(query: &Query, text: Option<&str>, catalog: &'a Catalog) -> Vec<ChangedColumn<'a>> {
    let mut changed = Vec::new();
    for source in query.source_names().into_iter().filter_map(|name| catalog.find(name)) {
        changed.extend(
            ChangedColumn::all(source)
                .into_iter()
                .filter(|column| text.is_none_or(|text| has_word(text, column.name()))),
        );
        changed.extend(source.view.iter().flat_map(|view| view.inputs()).flat_map(ChangedColumn::all));
    }
    let mut seen = BTreeSet::new();
    changed.retain(|column| seen.insert((column.source.name.clone(), column.name().to_owned())));
    changed
}

fn with_released_types(query: &Query, catalog: &Catalog, columns: &[ChangedColumn<'_>]) -> Catalog {
    let mut released = catalog.clone();
    for name in query.source_names() {
        if let Some(source) = catalog.find(name).and_then(|source| released.get_mut(&source.name)) {
            columns.iter().for_each(|column| column.apply(source));
        }
    }
    released
}

fn result_types(action: &Action) -> Vec<Type> {
    match action {
        Action::Query(query) => query.columns.iter().map(|(_, it)| it.clone()).collect(),
        Action::Pull(pull) => pull.columns.iter().map(|it| it.data_type.clone()).collect(),
        Action::Create { definition, .. } | Action::DefineView { definition, .. } => {
            definition.columns.iter().map(|it| it.data_type.clone()).collect()
        }
        Action::Explain(compiled) => result_types(&compiled.action),
        _ => Vec::new(),
    }
}

/// Whether the results are the `expected` ones, except for the changed columns themselves. A query
/// can show a decimal as the integer that it was.
fn keeps_results(action: &mut Action, expected: &[Type]) -> bool {
    let show = |results: &mut Vec<ResultType>| {
        let mut is_kept = results.len() == expected.len();
        for (result, expected) in results.iter_mut().zip(expected) {
            is_kept &= stands_for(&result.logical_type, expected, true);
            result.show_as(expected);
        }
        is_kept
    };
    match action {
        Action::Query(query) => show(&mut query.result_types),
        Action::Pull(pull) => show(&mut pull.result_types),
        Action::Create { definition, .. } | Action::DefineView { definition, .. } => {
            // That format has other bytes for a decimal.
            !has_unsigned_kafka_key(definition)
                && definition
                    .columns
                    .iter()
                    .zip(expected)
                    .all(|(it, expected)| stands_for(&it.logical_type, expected, false))
        }
        Action::Explain(compiled) => keeps_results(&mut compiled.action, expected),
        _ => true,
    }
}

fn has_unsigned_kafka_key(definition: &Definition) -> bool {
    let is_unsigned = |key: &usize| definition.columns[*key].logical_type == LogicalType::UnsignedBigInt;
    definition.key_format == Format::Kafka && definition.key_columns().iter().any(is_unsigned)
}

fn stands_for(current: &LogicalType, released: &Type, is_query: bool) -> bool {
    match (current, released) {
        (LogicalType::Array(current), Type::Array(released))
        | (LogicalType::Map(_, current), Type::Map(_, released)) => stands_for(current, released, is_query),
        (LogicalType::Struct(current), Type::Struct(released)) => {
            current.iter().zip(released).all(|(current, released)| stands_for(&current.1, &released.1, is_query))
        }
        (LogicalType::UnsignedBigInt, Type::BigInt) | (LogicalType::Decimal(..), Type::Decimal(..)) => true,
        (LogicalType::Decimal(_, 0), Type::BigInt) => is_query,
        (LogicalType::Json | LogicalType::Uuid, _)
        | (LogicalType::String, Type::Decimal(..))
        | (_, Type::Struct(_)) => true,
        // The difference of two times was a number.
        (time, Type::Integer | Type::BigInt | Type::String)
            if matches!(time.data_type().in_millis(), Type::Timestamp | Type::Date | Type::Time) =>
        {
            true
        }
        _ => current.data_type().in_millis() == released.in_millis(),
    }
}

/// Whether the query casts a time of the column to a number, which would now count milliseconds.
fn casts_to_number(query: &Query, column: &ChangedColumn<'_>) -> bool {
    let is_number = |it: Type| it == Type::Double || precision_and_scale(&it).is_some();
    let is_conversion = |expr: &ast::Expr| {
        matches!(expr, ast::Expr::Extract { .. } | ast::Expr::Case { .. })
            || function_name(expr).is_some_and(|name| !["MIN", "MAX"].contains(&name.as_str()))
    };
    let is_time =
        |expr: &ast::Expr| has_word(&expr.to_string(), column.name()) && find_all([expr], is_conversion).is_empty();
    let is_match = |expr: &ast::Expr| {
        matches!(expr, ast::Expr::Cast { expr, data_type, .. }
            if parse_type(&data_type.to_string()).is_ok_and(is_number) && is_time(expr))
    };
    !find_all(query.all_expressions(), is_match).is_empty()
}

pub(super) fn has_word(text: &str, word: &str) -> bool {
    crate::sql::has_word(&text.to_lowercase(), word)
}
