//! Release 0.3.0 inferred `BIGINT` for unsigned 64-bit integers and for Avro's microseconds. A statement
//! that computes with such a column as with a `BIGINT` still reads it as one, with a notice.
//!
//! The choice depends only on the statement and its sources, so a stored statement repeats it.

use leat_pipeline::plan::{ColumnOrigin, Encoding, Format};
use leat_values::expr::Expr;
use leat_values::logical::LogicalType;
use leat_values::value::Type;
use sqlparser::ast;

use super::TypeOrigin;
use crate::compile::catalog::{Catalog, Definition};
use crate::compile::coerce::precision_and_scale;
use crate::compile::{Action, Compiled, ResultType};
use crate::sql::walk::find_all;
use crate::sql::{Error, Query, Statement, StatementKind, parse_type};

/// For this many columns, the statement is compiled once more, to see whether it needs them as `BIGINT`.
const ATTEMPTS_MAX: usize = 16;

/// A column that the statement names, and that release 0.3.0 gave another type.
#[derive(Clone)]
struct ChangedColumn<'a> {
    source: &'a Definition,
    index: usize,
    released_type: LogicalType,
    has_time: bool,
}

/// Compiles a statement with the types of `catalog`, or else with as few released ones as it needs.
pub(in crate::compile) fn with_fallback(
    statement: &Statement,
    catalog: &Catalog,
    compile: impl Fn(&Catalog) -> Result<Compiled, Error>,
) -> Result<Compiled, Error> {
    let mut current = compile(catalog);
    let query: &Query = match &statement.without_explain().kind {
        StatementKind::Select(query) | StatementKind::InsertSelect { query, .. } => query,
        StatementKind::CreateAs(create) => &create.query,
        _ => return current,
    };
    let compile_with = |columns: &[ChangedColumn<'_>]| compile(&with_released_types(catalog, columns)).ok();
    let all = changed_columns(query, &statement.text, catalog);
    let unsigned = all.iter().filter(|column| !column.has_time).cloned().collect();
    let mut choices = [all, unsigned].into_iter().filter(|columns: &Vec<_>| !columns.is_empty());
    let Some((mut chosen, mut columns)) = choices.find_map(|columns| Some((compile_with(&columns)?, columns))) else {
        return current;
    };
    let expected = result_types(&chosen.action);
    let is_counted = |column: &ChangedColumn<'_>| column.has_time && casts_to_number(query, column);
    if let Ok(compiled) = &mut current
        && !columns.iter().any(is_counted)
        && (keeps_results(&mut compiled.action, &expected)
            || columns.iter().all(|column| column.source.type_origin != TypeOrigin::Schema))
    {
        return current;
    }
    for index in (0..columns.len()).rev().take(ATTEMPTS_MAX) {
        let mut others = columns.clone();
        if !is_counted(&others.remove(index))
            && !others.is_empty()
            && let Some(mut compiled) = compile_with(&others)
            && keeps_results(&mut compiled.action, &expected)
        {
            (chosen, columns) = (compiled, others);
        }
    }
    chosen.notices.extend(columns.iter().map(ChangedColumn::notice));
    Ok(chosen)
}

fn changed_columns<'a>(query: &Query, text: &str, catalog: &'a Catalog) -> Vec<ChangedColumn<'a>> {
    let mut sources: Vec<&Definition> = query.source_names().into_iter().filter_map(|it| catalog.find(it)).collect();
    sources.sort_by_key(|source| source.name.clone());
    sources.dedup_by_key(|source| source.name.clone());
    let is_computed = |source: &Definition| source.columns.iter().any(|column| column.computed.is_some());
    let mut changed = Vec::new();
    for source in sources.into_iter().filter(|source| source.view.is_none() && !is_computed(source)) {
        for (index, column) in source.columns.iter().enumerate() {
            let is_key = matches!(column.origin, ColumnOrigin::Key(_));
            let format = if is_key { source.key_format } else { source.value_format };
            let is_avro = format.schema_format().is_some_and(|it| it.encoding == Encoding::Avro);
            let was_bigint = |it: &LogicalType| match it {
                LogicalType::UnsignedBigInt => format != Format::Kafka && !is_avro,
                LogicalType::TimestampMicros | LogicalType::LocalTimestampMicros | LogicalType::TimeMicros => {
                    is_avro && source.type_origin == TypeOrigin::Schema
                }
                _ => false,
            };
            if column.logical_type.contains(&was_bigint) && has_word(text, &column.name) {
                let released = |it: &LogicalType| if was_bigint(it) { LogicalType::BigInt } else { it.clone() };
                let released_type = column.logical_type.map_scalars(&released);
                changed.push(ChangedColumn { source, index, released_type, has_time: is_avro });
            }
        }
    }
    changed
}

fn with_released_types(catalog: &Catalog, columns: &[ChangedColumn<'_>]) -> Catalog {
    let mut catalog = catalog.clone();
    for changed in columns {
        let Some(source) = catalog.get_mut(&changed.source.name) else { continue };
        let column = &mut source.columns[changed.index];
        (column.data_type, column.logical_type) = (changed.released_type.data_type(), changed.released_type.clone());
        if changed.is_event_time() {
            source.time_column = source.columns.iter().position(|column| column.data_type == Type::Timestamp);
            source.event_time = source.time_column.map(Expr::Column);
        }
    }
    catalog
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
/// can show a decimal as the integer or double that it was.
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
            definition.columns.iter().zip(expected).all(|(it, expected)| stands_for(&it.logical_type, expected, false))
        }
        Action::Explain(compiled) => keeps_results(&mut compiled.action, expected),
        _ => true,
    }
}

fn stands_for(current: &LogicalType, released: &Type, is_query: bool) -> bool {
    match (current, released) {
        (LogicalType::Array(current), Type::Array(released))
        | (LogicalType::Map(_, current), Type::Map(_, released)) => stands_for(current, released, is_query),
        (LogicalType::Struct(current), Type::Struct(released)) => {
            current.iter().zip(released).all(|(current, released)| stands_for(&current.1, &released.1, is_query))
        }
        (LogicalType::UnsignedBigInt, Type::BigInt) | (LogicalType::Decimal(..), Type::Decimal(..)) => true,
        (LogicalType::Decimal(_, 0), Type::BigInt) | (LogicalType::Decimal(..), Type::Double) => is_query,
        (time, Type::BigInt) if time.data_type().is_timestamp() || *time == LogicalType::TimeMicros => true,
        _ => current.data_type().in_millis() == released.in_millis(),
    }
}

/// Whether the query casts a time of the column to a number, which would now count milliseconds.
fn casts_to_number(query: &Query, column: &ChangedColumn<'_>) -> bool {
    let is_number = |it: Type| it == Type::Double || precision_and_scale(&it).is_some();
    let is_match = |expr: &ast::Expr| {
        matches!(expr, ast::Expr::Cast { expr, data_type, .. }
            if parse_type(&data_type.to_string()).is_ok_and(is_number) && has_word(&expr.to_string(), column.name()))
    };
    !find_all(query.all_expressions(), is_match).is_empty()
}

fn has_word(text: &str, word: &str) -> bool {
    crate::sql::has_word(&text.to_lowercase(), word)
}

impl ChangedColumn<'_> {
    fn name(&self) -> &str {
        &self.source.columns[self.index].name
    }

    fn is_event_time(&self) -> bool {
        let mut is_used = self.source.time_column == Some(self.index);
        if let Some(time) = &self.source.event_time {
            time.for_each_column(&mut |column| is_used |= column == self.index);
        }
        is_used
    }

    fn notice(&self) -> String {
        let (name, source) = (self.name(), &self.source.name);
        let effect = match (self.has_time, self.is_event_time()) {
            (true, true) => "It has the unit of each record's schema, and is not the event time",
            (true, false) => "It has the unit of each record's schema",
            (false, _) => "Values from 2^63 on do not fit: to keep them, cast it to DECIMAL(20, 0)",
        };
        format!(
            "The statement uses '{name}' of {source} as a BIGINT, so it is read as one, as in release 0.3.0. {effect}."
        )
    }
}
