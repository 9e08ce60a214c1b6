//! `ASSERT VALUES`: compiles to a query and the row that it must return.

use super::catalog::{Catalog, Definition, SourceKind};
use super::context::CompileContext;
use super::insert::{eval_constant, resolve_source};
use super::session::Session;
use super::typer::location_of;
use super::{Action, Compiled};
use crate::sql::{self, AssertRow, Error, Identifier, StatementKind};
use leat_formats::to_json;
use leat_plan::ColumnOrigin;
use leat_values::value::{Type, Value};
use serde_json::Value as Json;

/// A row that a stream or table must contain, or must not contain.
#[derive(Debug, Clone, PartialEq)]
pub struct RowAssertion {
    /// The stream or table.
    pub source: String,
    /// The columns that are compared.
    pub columns: Vec<String>,
    /// A bounded `SELECT` of these columns.
    pub query: Action,
    /// The expected row.
    pub expected_row: Vec<Json>,
    /// The assertion holds if the row does not exist.
    pub expect_absent: bool,
    /// How long to wait for the assertion to hold, in milliseconds.
    pub timeout_ms: Option<i64>,
}

impl RowAssertion {
    /// The error message for a failed assertion.
    pub fn failure_message(&self) -> String {
        let problem = if self.expect_absent { "has a row" } else { "has no row" };
        let column_values =
            self.columns.iter().zip(&self.expected_row).map(|(name, value)| format!("{name} = {value}"));
        format!("'{}' {problem} with {}", self.source, column_values.collect::<Vec<_>>().join(", "))
    }
}

pub(super) fn row(
    assert: &AssertRow,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Action, Error> {
    let definition = resolve_source(&assert.source, catalog)?;
    if assert.expect_absent && definition.kind == SourceKind::Stream {
        let error =
            Error::at(assert.source.at, format!("'{}' is a stream, so its rows cannot be deleted", definition.name));
        return Err(error.expected("a table"));
    }
    let columns = columns(assert, definition);
    if columns.len() != assert.values.len() {
        let at = assert.values.first().map_or(assert.source.at, location_of);
        return Err(Error::at(at, format!("there are {} values for {} columns", assert.values.len(), columns.len())));
    }
    let select_sql = format!("SELECT {} FROM {}", columns.join(", "), quoted(&definition.name));
    let at_source_name = |error: Error| Error { line: assert.source.at.line, column: assert.source.at.column, ..error };
    let query = match sql::parse(&select_sql).map_err(at_source_name)?.pop().map(|statement| statement.kind) {
        Some(StatementKind::Select(query)) => query,
        _ => return Err(Error::at(assert.source.at, "invalid stream or table name")),
    };
    let Compiled { action: query, .. } =
        super::statement::select(&query, catalog, session, true, context).map_err(at_source_name)?;
    let rules = session.rules(definition.dialect);
    let mut expected_row = Vec::new();
    for (at, value) in assert.values.iter().enumerate() {
        let data_type = match &query {
            Action::Pull(pull) => pull.columns.get(at).map(|column| &column.data_type),
            Action::Query(query) => query.columns.get(at).map(|(_, data_type)| data_type),
            _ => None,
        };
        let data_type = data_type.cloned().unwrap_or(Type::Null);
        let constant = leat_values::expr::Expr::Literal(eval_constant(value, &data_type, rules, context)?);
        let shown = super::time::displayed(constant, &data_type, rules);
        let expected = shown.eval(&[]).map_err(|error| Error::evaluating(location_of(value), error))?;
        expected_row.push(to_result_json(&query, at, &data_type, &expected));
    }
    let timeout_ms = assert.timeout_ms;
    let (data_type, expect_absent) = (definition.name.clone(), assert.expect_absent);
    let columns = columns.iter().map(|name| name.trim_matches('`').to_owned()).collect();
    Ok(Action::AssertRow(Box::new(RowAssertion {
        source: data_type,
        columns,
        query,
        expected_row,
        expect_absent,
        timeout_ms,
    })))
}

/// The names of the columns to select. Without a column list these are all columns, or only the key
/// columns for a deleted row. The window start and end, which are the last two key columns of a
/// windowed source, are left out.
fn columns(assert: &AssertRow, definition: &Definition) -> Vec<String> {
    if !assert.columns.is_empty() {
        let find_column = |name: &Identifier| definition.columns.iter().find(|column| name.matches(&column.name));
        let name =
            |name: &Identifier| find_column(name).map_or_else(|| name.text.clone(), |column| quoted(&column.name));
        return assert.columns.iter().map(name).collect();
    }
    let key_count = definition.columns.iter().filter(|column| matches!(column.origin, ColumnOrigin::Key(_))).count();
    let key_count = if definition.windowed { key_count.saturating_sub(2) } else { key_count };
    let is_selected = |origin: &ColumnOrigin| match origin {
        ColumnOrigin::Key(key_index) => *key_index < key_count,
        ColumnOrigin::Value(_) => !assert.expect_absent,
        _ => false,
    };
    let selected = definition.columns.iter().filter(|column| column.computed.is_none() && is_selected(&column.origin));
    selected.filter(|column| !super::is_hidden_column(&column.name)).map(|column| quoted(&column.name)).collect()
}

fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Converts a value to the JSON that the query would return for it.
fn to_result_json(query: &Action, column: usize, data_type: &Type, value: &Value) -> Json {
    match query {
        Action::Query(query) => query.result_types[column].to_json(value, query.timestamps),
        Action::Pull(pull) => pull.result_types[column].to_json(value, None),
        _ => to_json(data_type, value),
    }
}
