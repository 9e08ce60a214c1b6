//! The body of a linear plan over one source: a projection, an aggregation or `OVER`.

use crate::compile::ResultColumn;
use crate::compile::catalog::{Definition, SourceKind};
use crate::compile::fields::ResultFields;
use crate::compile::grouped::{Grouping, check_descriptor, compile_aggregate, keeps_empty_groups};
use crate::compile::output::key_format_of;
use crate::compile::over::compile_over;
use crate::compile::query::{Item, check_ungrouped, partition_key, with_source_key_last};
use crate::compile::scope::Scope;
use crate::compile::session::Session;
use crate::compile::typer::RowResolver;
use crate::notice::Notice;
use crate::sql::{Error, Query};
use leat_plan::{Body, Format};
use leat_values::expr::Expr;

pub(super) type CompiledBody = (Body, Vec<ResultColumn>, Format);

/// Compiles a projection: each row becomes one record.
pub(super) fn project(
    query: &Query,
    definition: &Definition,
    scope: &Scope,
    items: &[Item<'_>],
    session: &Session,
) -> Result<CompiledBody, Error> {
    check_ungrouped(query, "WHERE")?;
    if let Some(window) = &query.window {
        return Err(Error::at(window.at, "this window needs GROUP BY or an aggregate").expected("GROUP BY"));
    }
    let rules = session.rules(definition.dialect);
    let mut resolver = RowResolver(scope);
    let mut key = partition_key(query, scope, session)?;
    let keeps_key = query.partition_by.is_empty();
    let source_key = definition.key_fields();
    if keeps_key {
        key.clone_from(&source_key);
    }
    let mut fields = ResultFields::new(key);
    for item in if keeps_key { items.to_vec() } else { with_source_key_last(items, &source_key, rules) } {
        let typed = item.compile(&mut resolver)?;
        // Selecting a key column names the key field. `AS_VALUE(column)` is a different expression,
        // so it becomes a copy in the value.
        fields.add(&item.name, typed, true);
    }
    let ResultFields { key, value, columns, .. } = fields;
    let key_format = if keeps_key { definition.key_format } else { key_format_of(definition, &key) };
    Ok((Body::Project { key, value }, columns, key_format))
}

/// Compiles the body of a grouped query.
pub(super) fn aggregate(
    query: &Query,
    definition: &Definition,
    scope: &Scope,
    items: &[Item<'_>],
    session: &Session,
    notices: &mut Vec<Notice>,
) -> Result<(Body, Vec<ResultColumn>, Format), Error> {
    let is_over_table = is_updating(query, definition)?;
    check_descriptor(query, definition, scope)?;
    let Grouping { mut aggregate, columns, sets: None, .. } =
        compile_aggregate(query, is_over_table, scope, items, &[], session, notices)?
    else {
        return Err(Error::at(query.at, "grouping sets need an operator graph"));
    };
    if is_over_table && !keeps_empty_groups(&aggregate, scope.rules) {
        let has_rows = crate::compile::aggregate::has_rows(&mut aggregate);
        aggregate.having = Some(match aggregate.having {
            Some(having) => Expr::And(having.into(), has_rows.into()),
            None => has_rows,
        });
    }
    for key in &mut aggregate.keys {
        key.expr = crate::compile::strict::canonical(key.expr.clone(), &key.data_type, scope.rules);
    }
    Ok((Body::Aggregate(Box::new(aggregate)), columns, Format::Json))
}

/// Compiles the body of a query with `OVER`.
pub(super) fn over(
    query: &Query,
    definition: &Definition,
    scope: &Scope,
    items: &[Item<'_>],
    session: &Session,
) -> Result<CompiledBody, Error> {
    check_append_only(query, definition)?;
    let rowtime = crate::sql::Identifier { text: "ROWTIME".to_owned(), quoted: false, schema: None, at: query.at };
    let (over, columns) = compile_over(query, scope, &[scope.column(&rowtime)?.expr], items, session)?;
    let key_format = key_format_of(definition, &over.key);
    Ok((Body::Over(Box::new(over)), columns, key_format))
}

/// Whether the source's rows update earlier rows. Rejects clauses that are not supported over an
/// updating source.
fn is_updating(query: &Query, definition: &Definition) -> Result<bool, Error> {
    if definition.kind == SourceKind::Stream || definition.has_final_results() {
        return Ok(false);
    }
    if query.window.is_some() || query.unnest().is_some() {
        check_append_only(query, definition)?;
    }
    Ok(true)
}

/// Rejects a source that is not append-only.
fn check_append_only(query: &Query, definition: &Definition) -> Result<(), Error> {
    if definition.kind == SourceKind::Stream || definition.has_final_results() {
        return Ok(());
    }
    let at = query.window.as_ref().map_or(query.at, |window| window.at);
    let error = Error::at(at, "this TABLE is not append-only, so it cannot be used with a window, OVER or UNNEST");
    Err(error.expected("a STREAM, or a windowed table, whose final results are read; or CREATE MATERIALIZED VIEW"))
}
