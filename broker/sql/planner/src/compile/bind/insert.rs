//! `INSERT INTO ... SELECT`.

use super::check::{is_flat, projected_source};
use super::relation::{Record, Selection};
use super::sink::copies_records;
use super::{Binder, Changes, PlainWindow};
use crate::compile::catalog::{Catalog, Definition, Dialect, SourceKind};
use crate::compile::coerce::coerce_narrowing;
use crate::compile::coercion;
use crate::compile::context::CompileContext;
use crate::compile::insert::resolve_target;
use crate::compile::insert_select::{match_by_name, match_by_position, set_target};
use crate::compile::scope::TypedExpr;
use crate::compile::session::Session;
use crate::compile::typer::RowResolver;
use crate::compile::{Action, Compiled, legacy};
use crate::sql::{Error, Identifier, Query};
use leat_connector_descriptors::Role;
use leat_values::expr::Expr;
use leat_values::postgres::PgType;
use leat_values::value::Type;

pub(in crate::compile) fn insert(
    into: &Identifier,
    columns: &[Identifier],
    query: &Query,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    let target = resolve_target(into, catalog)?;
    if query.limit.is_none()
        && session.rules(target.dialect).zone.is_utc()
        && !rounds_times(target, session)
        && !target.is_changelog()
        && target.connector.is_none()
        && target.row_checks().is_empty()
        && let Some(window) = PlainWindow::bind(query, catalog, session, context)
        && let Some(window) = window.with_target(target, columns, session, context)
    {
        let (plan, notices) = legacy::window_plan(window, session);
        return Ok(Compiled {
            action: Action::Insert { plan, into: target.name.clone(), selected: Vec::new() },
            notices,
        });
    }
    let is_stream = target.kind == SourceKind::Stream;
    let source = projected_source(query, catalog).filter(|_| !target.is_changelog());
    // A database would get a further row for each update of a table.
    let takes_versions = is_stream && target.connector_role() != Some(Role::TableSink);
    let copies = source.is_some_and(|source| copies_records(query, source, takes_versions));
    let changes = if is_stream { Changes::Refused } else { Changes::Expected };
    let (mut binder, selection) = with_lookup_fallback(query, changes, |changes| {
        let mut binder = Binder::new(catalog, session, copies, context);
        let selection = binder.query(query, binder.outermost(changes))?;
        Ok((binder, selection))
    })?;
    let mut selection = binder.sort_unbounded(query, selection)?;
    let accepts_changes = target.is_changelog() || (!is_stream && !target.key_fields().is_empty());
    binder.is_flat &= takes_versions || !is_stream || selection.relation.upsert_key.is_none();
    if !accepts_changes && !binder.make_stream(&mut selection.relation)? {
        return Err(binder.suggest_event_time(append_only_error(query, target)));
    }
    let mut output = binder.default_output(&selection);
    set_target(&mut output, target, session);
    binder.compute_lenient_fields(&mut selection)?;
    binder.trace(&mut selection.relation);
    if columns.is_empty() && selection.fields.columns.len() > target.columns.len() {
        let names = Vec::from_iter(target.columns.iter().map(|it| it.name.clone()));
        let omitted =
            coercion::output::empty_records(&selection.fields.value, &selection.relation.scope.lineage, &names);
        binder.omit_empty_records(&mut selection, &omitted);
    }
    binder.assign_zones(&mut selection, target, columns, query)?;
    if rounds_times(target, session) {
        round_times(&mut selection, target, columns)?;
    }
    let lineage = binder.lineage(selection.relation.node);
    let types = Vec::from_iter(selection.fields.selected().iter().map(|field| lineage.type_of(field)));
    match_columns(&mut selection, target, columns, query, session, context)?;
    let written = target.connector.as_ref().and_then(|_| crate::compile::insert::resolve_columns(columns, target).ok());
    let named = |(column, data_type): (Option<usize>, _)| Some((target.columns[column?].name.clone(), data_type));
    let selected = written.into_iter().flatten().zip(types).filter_map(named).collect();
    binder.filter(&mut selection.relation, target.field_checks(&selection.fields.key, &selection.fields.value))?;
    if accepts_changes && !binder.is_flat {
        binder.require_record_key(&mut selection, &output)?;
    }
    binder.write(selection, output)?;
    let (graph, notices) = binder.finish(false)?;
    Ok(Compiled { action: Action::Insert { plan: graph.into(), into: target.name.clone(), selected }, notices })
}

impl Binder<'_> {
    /// Converts between local times and instants where a column of the target has the other type.
    fn assign_zones(
        &self,
        selection: &mut Selection,
        target: &Definition,
        columns: &[Identifier],
        query: &Query,
    ) -> Result<(), Error> {
        if selection.relation.scope.rules.zone.is_utc() {
            return Ok(());
        }
        let (row, columns) =
            (RowResolver(&selection.relation.scope), crate::compile::insert::resolve_columns(columns, target)?);
        for (index, (field, column)) in selection.fields.selected().into_iter().zip(columns).enumerate() {
            let value = TypedExpr::new(field.expr, field.data_type);
            let value = match column.map(|it| PgType::of(&target.columns[it].logical_type)) {
                Some(PgType::DATE | PgType::TIME) => crate::compile::time::wall_clock(value, &row),
                to => {
                    crate::compile::postgresql::converted(value, to.filter(|it| it.category() == 'D'), &row, query.at)?
                }
            };
            selection.fields.replace(index, value);
        }
        Ok(())
    }

    /// Computes the fields that are null if they fail, so that a row is rejected only if a value
    /// does not fit its column.
    fn compute_lenient_fields(&mut self, Selection { relation, fields, .. }: &mut Selection) -> Result<(), Error> {
        if relation.lenient_from.is_some() {
            for fields in [&mut fields.key, &mut fields.value] {
                let columns = self.append(relation, fields)?;
                fields.iter_mut().zip(columns).for_each(|(field, column)| field.expr = Expr::Column(column));
            }
            relation.lenient_from = None;
        }
        Ok(())
    }
}

fn rounds_times(target: &Definition, session: &Session) -> bool {
    session.rules(target.dialect).has_postgres_times && target.columns.iter().any(|it| it.time_digits.is_some())
}

/// Rounds times to the precision of their columns.
fn round_times(selection: &mut Selection, target: &Definition, columns: &[Identifier]) -> Result<(), Error> {
    let columns = crate::compile::insert::resolve_columns(columns, target)?;
    for (index, (field, column)) in selection.fields.selected().into_iter().zip(columns).enumerate() {
        let digits = column.and_then(|it| target.columns[it].time_digits);
        if digits.is_some() && matches!(field.data_type.in_millis(), Type::Timestamp | Type::Time) {
            let rounded = crate::compile::time::round_to(field.expr, &field.data_type, digits);
            selection.fields.replace(index, TypedExpr::new(rounded, field.data_type));
        }
    }
    Ok(())
}

fn append_only_error(query: &Query, target: &Definition) -> Error {
    let (message, remedy) = match target.dialect {
        _ if target.connector.is_some() => (
            format!("results of this SELECT replace earlier ones, and '{}' has no primary key", target.name),
            "PRIMARY KEY (...) NOT ENFORCED after its columns, or a window and EMIT FINAL",
        ),
        Dialect::Ksql | Dialect::Standard | Dialect::Postgres => (
            "INSERT INTO a stream does not support aggregation or other results that replace earlier ones".to_owned(),
            "CREATE TABLE ... AS SELECT, or a window and EMIT FINAL",
        ),
        Dialect::Flink => (
            format!("results of this SELECT replace earlier ones, and '{}' has no primary key", target.name),
            "'connector' = 'upsert-kafka' and PRIMARY KEY (...) NOT ENFORCED",
        ),
    };
    Error::at(query.at, message).expected(remedy)
}

/// Binds a statement. A flat one whose aggregates cannot handle the retractions of a regular join
/// gets a lookup join instead, as in semantics version 2.
pub(super) fn with_lookup_fallback<T>(
    query: &Query,
    changes: Changes,
    bind: impl Fn(Changes) -> Result<T, Error>,
) -> Result<T, Error> {
    bind(changes).or_else(|error| match is_flat(query) && query.join().is_some() {
        true => bind(Changes::Refused).map_err(|_| error),
        false => Err(error),
    })
}

/// Replaces the fields of the results by the target's.
fn match_columns(
    selection: &mut Selection,
    target: &Definition,
    columns: &[Identifier],
    query: &Query,
    session: &Session,
    context: &CompileContext,
) -> Result<(), Error> {
    let selected = selection.fields.selected();
    selection.select_join_key();
    let Selection { relation, fields, .. } = selection;
    let mut names = columns.to_vec();
    let rules = relation.scope.rules;
    let convert = if rules.is_strict { crate::compile::strict::assign } else { coerce_narrowing };
    let assign = |mut value: TypedExpr, to: &Type, at| {
        if rules.has_coercible_columns {
            let hint = relation.scope.hint(&value.expr);
            value = coercion::assigned(value, &hint, to);
        }
        let mut value = crate::compile::time::round_literal(value, to, rules, at, context)?;
        // PostgreSQL assigns any number to an integer column, such as the `numeric` sum of a `bigint`.
        if rules.has_postgres_types
            && matches!((&value.data_type, to), (Type::Decimal(..) | Type::Double, Type::Integer | Type::BigInt))
        {
            value = crate::compile::postgresql::cast(value, &to.clone().into(), false, rules, at, context)?;
        }
        // Without a cast, a key stays the same key while a source and its sink are widened one after the other.
        if let (Type::Decimal(precision, scale), Type::Decimal(wider, same)) = (&value.data_type, to)
            && target.connector.is_some()
            && session.corrections().widens_decimals_without_cast
            && wider >= precision
            && same == scale
        {
            return Ok(value.expr);
        }
        convert(value, to, at, context)
    };
    if columns.is_empty() && !session.rules(target.dialect).inserts_by_position {
        // ksqlDB matches columns by name, and the results keep their key.
        let (mut key, mut value) = (fields.key.clone(), fields.value.clone());
        let result = match_by_name((&mut key, &mut value), target, query, &assign);
        let target_key = target.key_fields();
        let is_selected = |name: &str| selected.iter().any(|field| field.name.eq_ignore_ascii_case(name));
        // The values of a sink have the key columns too.
        let has_other_key = result.is_err() || target.connector.is_some() || key.len() != target_key.len();
        let selects_all = target.columns.iter().all(|column| is_selected(&column.name));
        if !has_other_key || target_key.is_empty() || !selects_all {
            if relation.record.key_window.is_some() && target.key_window.is_none() && !target_key.is_empty() {
                let error = format!("the key of the results has a window, unlike that of '{}'", target.name);
                return Err(Error::at(query.at, error).expected("a column list, or a target with a window_type"));
            }
            relation.record.is_windowed = false;
            (fields.key, fields.value) = (key, value);
            return result;
        }
        let name = |text: &String| Identifier { text: text.clone(), quoted: false, schema: None, at: query.at };
        names = selected.iter().map(|field| name(&field.name)).collect();
    }
    (fields.key, fields.value) = match_by_position(&selected, target, &names, query, &assign)?;
    crate::compile::strict::canonicalize_key(&mut fields.key, session.declared_rules(target.dialect));
    let Record { headers, is_final, omits_null_key, .. } = relation.record;
    // Null is a value of a primary key, and a compacted topic refuses a record without a key.
    let omits_null_key = omits_null_key && target.kind == SourceKind::Stream;
    relation.record = Record { headers, is_final, omits_null_key, ..Record::default() };
    Ok(())
}
