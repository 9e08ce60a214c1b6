//! `CREATE STREAM | TABLE | VIEW ... AS`.

use super::check::{has_unnest, projected_source};
use super::from::check_name_count;
use super::relation::{Record, Selection, column_of};
use super::sink::{copies_records, holds_null_key};
use super::{Binder, Changes, PlainWindow};
use crate::compile::catalog::DefinitionColumn;
use crate::compile::catalog::{Catalog, Definition};
use crate::compile::context::CompileContext;
use crate::compile::grouped::is_grouped;
use crate::compile::output::topic_definition;
use crate::compile::session::{MATERIALIZED_SETTING, Session};
use crate::compile::source::Options;
use crate::compile::statement::{ResultWindow, check_no_limit, configure_output, existing};
use crate::compile::windowed_source::key_window_kind;
use crate::compile::{Action, Compiled, View, legacy};
use crate::notice::{Code, Notice};
use crate::optimize::unique_keys;
use crate::sql::{CreateAs, Error, ObjectKind, TableKind};
use leat_plan::ColumnOrigin;
use leat_plan::graph::NodeKind;
use leat_plan::{Field, Format, KeyWindowKind, Output, StartPosition};
use leat_values::logical::LogicalType;
use std::sync::Arc;

pub(in crate::compile) fn create(
    create: &CreateAs,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    if create.is_materialized_view {
        return super::materialized_view::create(create, catalog, session, context);
    }
    let (already_exists, replaces) = existing(&create.name, create.if_not_exists, create.or_replace, catalog)?;
    let query = &create.query;
    // A savepoint is the state of a pipeline, which its readers cannot inline.
    let is_view = create.is_view && !matches!(query.start, Some(StartPosition::Savepoint(_)));
    let has_pipeline = !is_view || session.get(MATERIALIZED_SETTING) == Some("true");
    let view = |inputs| {
        let (query, columns, session) = ((**query).clone(), create.columns.clone(), session.clone());
        is_view.then(|| Arc::new(View { query, columns, session, inputs }))
    };
    if query.order_by.is_empty() {
        check_no_limit(query)?;
    }
    let action = |plan, definition| {
        let has_start_position = query.start.is_some();
        Action::Create { plan, definition, already_exists, replaces, has_start_position, upstream_join: None }
    };
    if has_pipeline
        && create.columns.is_empty()
        && let Some(mut window) =
            PlainWindow::bind(query, catalog, session, context).and_then(|it| it.with_output_types(session))
        && !(session.corrections().hides_keys && window.has_shadowed_key())
    {
        let definition =
            Definition { view: view(vec![window.source.clone()]), ..window.define_output(create, session, context)? };
        let (plan, notices) = legacy::window_plan(window, session);
        return Ok(Compiled { action: action(plan, definition), notices });
    }
    let missing_key = if has_pipeline { MissingKey::Refused } else { MissingKey::Allowed };
    let bound = super::insert::with_lookup_fallback(query, Changes::Allowed, |changes| {
        bind(create, catalog, session, changes, missing_key, context)
    });
    // Each reader of a view brings its own current time; any time gives the same columns.
    let batch_session = session.clone().at_time(0);
    // A hidden key comes last, so that a statement of an earlier release keeps its lookup.
    let (mut binder, mut selection) = match bound {
        Err(_) if has_pipeline && session.corrections().hides_keys => {
            bind(create, catalog, session, Changes::Allowed, MissingKey::Hidden, context)?
        }
        // Batch queries and materialized views can read a view that no continuous query can.
        Err(error) if session.corrections().has_batch_views => {
            let (mut binder, selection) = bind_for_batch(create, catalog, &batch_session, context)?;
            binder.notice(Notice::new(
                Code::Topic,
                format!("The view cannot have a topic or be read with EMIT: {}.", error.message),
            ));
            (binder, selection)
        }
        bound => bound?,
    };
    if session.corrections().hides_keys && selection.relation.record.is_key_unique {
        selection.hide_shadowed_keys();
    }
    if has_pipeline {
        binder.coerce_output(create, &mut selection);
    }
    let (output, definition) = binder.define_output(create, &selection)?;
    let definition = Definition { view: view(std::mem::take(&mut binder.named)), ..definition };
    if !has_pipeline {
        let action = Action::DefineView { definition, already_exists, replaces };
        return Ok(Compiled { action, notices: binder.notices });
    }
    // Protobuf would write the null in a group's key as a default value, which is another group.
    let merges_groups = selection.relation.deleted.is_none() && super::sink::writes_null_as_default(output.key_format);
    if output.is_table && (selection.relation.record.has_nullable_key() || merges_groups) {
        binder.require_record_key(&mut selection, &output)?;
    } else if output.is_table
        && is_grouped(query)
        && !selection.relation.scope.rules.drops_null_groups
        && !holds_null_key(&output, &selection.fields.key)
    {
        let notice = Notice::new(
            Code::RejectedRows,
            "A group whose key is null is missing from the table, because the key's format has no null. To keep it, \
             use COALESCE in GROUP BY.",
        );
        binder.notice(notice);
    }
    binder.write(selection, output)?;
    let (graph, notices) = binder.finish(false)?;
    Ok(Compiled { action: action(graph.into(), definition), notices })
}

/// A definition with exactly the selected columns, in their order. It has the key that a materialized view
/// would, unless that is hidden.
pub(in crate::compile) fn sink_of_query(
    create: &CreateAs,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    let (already_exists, replaces) = existing(&create.name, create.if_not_exists, create.or_replace, catalog)?;
    let view = &CreateAs { is_view: true, ..create.clone() };
    let (mut binder, mut selection) =
        super::insert::with_lookup_fallback(&create.query, Changes::Allowed, |changes| {
            bind(view, catalog, session, changes, MissingKey::Allowed, context)
        })?;
    binder.coerce_output(view, &mut selection);
    let ((_, mut definition), selected) = (binder.define_output(view, &selection)?, selection.fields.selected());
    let materialized = CreateAs { is_materialized_view: true, ..create.clone() };
    let key = match super::materialized_view::create(&materialized, catalog, session, context).map(|it| it.action) {
        Ok(Action::Create { definition, .. }) => {
            let key = definition.key_columns().into_iter().map(|index| &definition.columns[index].name);
            key.map(|name| selected.iter().position(|it| it.name == *name)).collect::<Option<Vec<_>>>()
        }
        _ => None,
    };
    let columns = selected.iter().enumerate().map(|(index, field)| {
        let column = definition
            .columns
            .iter()
            .find(|it| it.name == field.name && !it.logical_type.contains(&|it| *it == LogicalType::Null))
            .cloned();
        let part = key.iter().flatten().position(|it| *it == index);
        column
            .map(|it| DefinitionColumn {
                origin: part.map_or(ColumnOrigin::Value(index), ColumnOrigin::Key),
                computed: None,
                ..it
            })
            .ok_or_else(|| {
                Error::at(create.query.at, format!("'{}' cannot be a column", field.name))
                    .expected("a CAST of each NULL to a type")
            })
    });
    definition.columns = columns.collect::<Result<_, _>>()?;
    Ok(Compiled { action: Action::DefineView { definition, already_exists, replaces }, notices: Vec::new() })
}

/// What happens to changing results that no selected columns identify.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MissingKey {
    Allowed,
    Refused,
    Hidden,
}

/// Binds the query of a view as a batch query. Its results count as a table.
fn bind_for_batch<'a>(
    create: &CreateAs,
    catalog: &'a Catalog,
    session: &'a Session,
    context: &'a CompileContext,
) -> Result<(Binder<'a>, Selection), Error> {
    let mut binder = Binder { is_batch: true, ..Binder::new(catalog, session, false, context) };
    let mut selection = binder.query(&create.query, binder.outermost(Changes::Allowed))?;
    rename_columns(create, session, &mut selection)?;
    selection.relation.record.is_key_unique = true;
    Ok((binder, selection))
}

/// Applies the list of columns of a view.
pub(super) fn rename_columns(create: &CreateAs, session: &Session, selection: &mut Selection) -> Result<(), Error> {
    check_name_count(&create.columns, selection.fields.columns.len())?;
    selection
        .fields
        .rename(create.columns.iter().map(|name| session.column_alias(name, selection.relation.scope.rules)));
    Ok(())
}

/// Binds the query, and gives its results the key that the kind of output needs.
fn bind<'a>(
    create: &CreateAs,
    catalog: &'a Catalog,
    session: &'a Session,
    changes: Changes,
    missing_key: MissingKey,
    context: &'a CompileContext,
) -> Result<(Binder<'a>, Selection), Error> {
    let (query, at) = (&*create.query, create.name.at);
    let is_stream = create.kind == ObjectKind::Stream;
    // A table's rows with another key, or several for each, form a stream.
    let loses_key = !query.partition_by.is_empty() || has_unnest(query);
    let copies =
        projected_source(query, catalog).is_some_and(|source| copies_records(query, source, is_stream || loses_key));
    let mut binder = Binder::new(catalog, session, copies, context);
    let mut selection = binder.query(query, binder.outermost(if is_stream { Changes::Refused } else { changes }))?;
    if !is_stream
        && session.corrections().has_batch_views
        && !selection.is_limited
        && !binder.has_time_order(&selection)
    {
        binder.ignore_order(&mut selection);
    } else {
        selection = binder.sort_unbounded(query, selection)?;
    }
    if !create.is_view {
        selection.select_join_key();
    }
    rename_columns(create, session, &mut selection)?;
    if is_stream {
        if is_grouped(query) {
            return Err(Error::at(at, "a SELECT that aggregates creates a TABLE"));
        }
        if !binder.make_stream(&mut selection.relation)? {
            let error = Error::at(at, "results of this SELECT replace earlier ones, so it creates a TABLE");
            let error = error.expected("CREATE TABLE, or only windows, WITHIN and lookups, whose results are final");
            return Err(binder.suggest_event_time(error));
        }
        (selection.relation.record.is_key_unique, selection.relation.record.is_windowed) = (false, false);
        return Ok((binder, selection));
    }
    let is_changing = !binder.is_append_only(&selection.relation);
    let source = binder.source(&selection.relation);
    let needs_key = is_changing
        || (session.rules(source.dialect).creates_tables_by_key
            && !create.is_view
            && !(copies && loses_key && source.kind == crate::compile::SourceKind::Table));
    // ksqlDB refuses its own joins unless their key is selected.
    let is_ksql_join = session.rules(source.dialect).has_ksql_joins
        && !create.is_view
        && query.joins().iter().any(|join| join.on.is_some() && matches!(join.table.kind, TableKind::Named(..)));
    if is_changing && !query.partition_by.is_empty() {
        // Of several rows with this key, the sink keeps the latest.
        selection.relation.record.is_key_unique = true;
    }
    if needs_key && !binder.choose_unique_key(&mut selection)? && missing_key != MissingKey::Allowed {
        if is_changing && missing_key == MissingKey::Hidden && !is_ksql_join {
            let selection = binder.add_hidden_key(selection)?;
            return Ok((binder, selection));
        }
        return Err(match is_changing {
            true => Error::at(at, "results of this SELECT replace earlier ones, but no selected columns identify them")
                .expected("the key of each input, or the partition and the rank; or CREATE MATERIALIZED VIEW"),
            false => Error::at(at, "a SELECT without GROUP BY over a STREAM creates a STREAM"),
        });
    }
    Ok((binder, selection))
}

impl Binder<'_> {
    /// Whether `ORDER BY` names only a time attribute, by which a stream can be sorted.
    fn has_time_order(&self, Selection { relation, order_by, .. }: &Selection) -> bool {
        let is_time = |column| {
            relation.time.event.contains(&relation.time.in_millis(column)) || relation.time.processing.contains(&column)
        };
        matches!(order_by[..], [key] if !key.is_descending && is_time(key.column)) && self.is_append_only(relation)
    }

    pub(super) fn ignore_order(&mut self, selection: &mut Selection) {
        if !std::mem::take(&mut selection.order_by).is_empty() {
            self.notice(Notice::new(
                Code::NoEffect,
                "Stored results have no order: repeat ORDER BY in the queries that read them.",
            ));
        }
    }

    /// Makes the key of the results one that identifies them. Returns false if there is none.
    pub(super) fn choose_unique_key(&mut self, selection: &mut Selection) -> Result<bool, Error> {
        selection
            .fields
            .selected()
            .iter()
            .for_each(|field| crate::compile::postgresql::note_stored(field, self.context));
        if selection.relation.record.is_key_unique {
            return Ok(true);
        }
        let Selection { relation, fields, .. } = selection;
        let all: Vec<Field> = fields.key.iter().chain(&fields.value).cloned().collect();
        // Ask for the keys of exactly these fields, so that equal columns can stand for each other.
        let node = self.project(relation.clone(), &all)?;
        let mut candidates = unique_keys(&self.graph, node);
        if candidates.iter().any(|candidate| candidate.iter().all(|&column| column < fields.key.len())) {
            relation.record.is_key_unique = true;
            return Ok(true);
        }
        candidates.sort_by_key(Vec::len);
        let Some(mut key) = candidates.into_iter().next() else { return Ok(false) };
        key.sort_unstable();
        *fields = fields.with_key(key.into_iter().map(|column| all[column].clone()).collect());
        relation.record = Record { is_key_unique: true, ..Record::keyed_by(fields.key.clone()) };
        Ok(true)
    }

    /// The kind of the statement's windows, if it aggregates by windows once and reads no others.
    fn only_window_kind(&self) -> Option<KeyWindowKind> {
        let mut windows = self.graph.nodes.iter().filter_map(|node| match &node.kind {
            NodeKind::Aggregate(aggregate) => Some(&aggregate.window.as_ref()?.window),
            NodeKind::Window(assignment) => Some(&assignment.window),
            _ => None,
        });
        let window = windows.next().filter(|_| windows.next().is_none())?;
        key_window_kind(window).filter(|_| self.scans.iter().all(|site| !site.definition.windowed))
    }

    /// The output of the results, and its definition for their readers.
    pub(super) fn define_output(
        &mut self,
        create: &CreateAs,
        selection: &Selection,
    ) -> Result<(Output, Definition), Error> {
        let Selection { relation, fields, .. } = selection;
        let source = &self.source(relation).clone();
        let (record, all) = (&relation.record, (fields.key.as_slice(), fields.value.as_slice()));
        let mut output = self.default_output(selection);
        output.is_table = record.is_key_unique || !self.is_append_only(relation);
        let has_nullable_key = output.is_table && record.has_nullable_key();
        if has_nullable_key {
            output.key_format = Format::Json;
        }
        let window = record.window_bounds().map(|_| ResultWindow { kind: self.only_window_kind() });
        let replicas = configure_output(create, source, &mut output, all, window, self.session, self.context)?;
        output.unwrapped.key &= !(has_nullable_key && output.key_format == Format::Json);
        let orders_rows = |kind: &NodeKind| matches!(kind, NodeKind::Aggregate(_) | NodeKind::Over(_));
        let is_ordered = self.graph.nodes.iter().any(|node| orders_rows(&node.kind));
        let time_column = match &output.time {
            Some(time) => column_of(crate::compile::time::micros_operand(time).unwrap_or(time))
                .filter(|&column| Some(column) == selection.time_field()),
            None => selection.time_field(),
        };
        let mut definition = Definition {
            replicas,
            retention_ms: Options(&create.settings).number("retention_ms")?,
            event_time: output.time.clone().filter(|_| self.is_shuffled()),
            time_column,
            out_of_orderness_ms: if is_ordered { 0 } else { source.out_of_orderness_ms },
            idle_timeout_ms: source.idle_timeout_ms,
            has_idle_option: false,
            max_future_ms: source.max_future_ms,
            windowed: record.window_bounds().is_some(),
            materialized: output.is_table,
            watermark_from_writer: relation.time.row.is_some() && output.time.is_none(),
            ..topic_definition(&output, all, source.dialect)
        };
        definition.inherit_types(all, &self.lineage(relation.node), &self.sources(), self.session);
        Ok((output, definition))
    }
}
