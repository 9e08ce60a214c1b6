//! A `SELECT` whose results go to the client.

use super::check::{has_hints, has_unnest, projected_source};
use super::insert::with_lookup_fallback;
use super::relation::Selection;
use super::{Binder, Changes};
use crate::compile::catalog::{Catalog, Dialect, SourceKind};
use crate::compile::context::CompileContext;
use crate::compile::grouped::is_grouped;
use crate::compile::postgresql;
use crate::compile::scope::Scope;
use crate::compile::session::Session;
use crate::compile::statement::savepoint_error;
use crate::compile::{Action, Compiled, GraphQuery};
use crate::sql::{Error, Query};
use leat_plan::graph::{FatalRows, NodeKind, SortKey};
use leat_plan::{Field, StartPosition};

/// Whether a query is served from the state of one table.
pub(in crate::compile) fn is_pull_query(
    query: &Query,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> bool {
    let has_other_clause = query.emit.is_some()
        || query.start.is_some()
        || query.select.having.is_some()
        || !query.partition_by.is_empty();
    let is_plain = !has_other_clause && !has_unnest(query) && !has_hints(query, session);
    projected_source(query, catalog).filter(|_| is_plain).is_some_and(|source| {
        let has_topic = source.view.as_ref().is_none_or(|view| view.is_materialized() || !query.min_offsets.is_empty());
        let (scope, conditions) = (Scope::new(source, None, session, context), Vec::from_iter(&query.select.selection));
        let needs_binder = !matches!(super::aliases::expand(query, &conditions, &scope), Ok(None))
            || super::expressions(query).any(|it| super::random::has_pending(it, &scope))
            || !super::set_functions::selected_calls(query, scope.rules).is_empty();
        // The latest record of a key may be of another type, which does not replace the row.
        let skips_records =
            source.selected_type().is_some() && session.corrections().has_record_types && query.min_offsets.is_empty();
        has_topic
            && !skips_records
            && !needs_binder
            && !source.is_changelog()
            && (source.materialized || source.kind == SourceKind::Table)
    })
}

/// Binds a query. With `reads_existing_rows`, it is bounded whatever it reads.
pub(in crate::compile) fn client_query(
    query: &Query,
    catalog: &Catalog,
    session: &Session,
    reads_existing_rows: bool,
    context: &CompileContext,
) -> Result<Compiled, Error> {
    if matches!(query.start, Some(StartPosition::Savepoint(_))) {
        return Err(savepoint_error(query));
    }
    if crate::compile::parameters::has_binding(&crate::sql::Binding::Generic, context) {
        return Err(Error::unsupported(query.at, "the plan of this query depends on its parameters"));
    }
    let mut query = query.clone();
    if session.has_postgres_client() {
        postgresql::select_exact_intervals(&mut query, context);
    }
    // A limit without an order only ends the query.
    let only_ends = query.order_by.is_empty() && query.offset == 0 && (query.limit.is_none() || query.fetch.is_none());
    let limit = if only_ends { query.limit.take().or(query.fetch.take()) } else { None };
    let source = projected_source(&query, catalog);
    let is_table = source.is_some_and(|source| source.kind == SourceKind::Table);
    let retracts_all = session.retracts_all() && !reads_existing_rows;
    let copies_records = is_table
        && (reads_existing_rows || !super::temporal_filter::filters_by_clock(&query))
        && !retracts_all
        && query.emit.is_some()
        && source.is_some_and(|source| source.view.is_none() && !source.has_change_events());
    let (mut binder, mut selection) = bind_query(&query, catalog, session, copies_records, context)?;
    let is_analyzed = session.is_analyzed();
    if limit != Some(0)
        && !is_analyzed
        && let Some(action) = binder.fold_to_row(&query, &selection)?
    {
        return Ok(Compiled { action, notices: binder.notices });
    }
    let is_bounded = reads_existing_rows || binder.is_batch;
    let shows_only_new_rows = binder.is_flat && !retracts_all;
    if !is_bounded {
        selection = binder.sort_unbounded(&query, selection)?;
        if shows_only_new_rows {
            binder.make_stream(&mut selection.relation)?;
        }
    }
    let Selection { relation, fields, order_by, .. } = selection;
    let relation = binder.normalize(relation)?;
    let is_changing = !binder.is_append_only(&relation);
    let definition = binder.source(&relation);
    // Releases before semantics version 3 ran this as a push query that ends.
    let is_stream_snapshot = binder.is_flat && definition.dialect == Dialect::Ksql && is_row_by_row(&query);
    let has_table_rows = is_changing || is_table || (binder.is_batch && !is_stream_snapshot);
    let timestamps =
        Some(definition.timestamps).filter(|_| !(definition.dialect.is_standard() || (is_bounded && has_table_rows)));
    binder.keeps_event_time |= is_stream_snapshot;

    let mut all = fields.selected();
    all.iter().for_each(|field| postgresql::note_interval(field, relation.scope.rules, context));
    let columns = all
        .iter()
        .map(|field| (postgresql::result_name(&field.name, relation.scope.rules), field.data_type.clone()))
        .collect();
    let lineage = binder.lineage(relation.node);
    let result_types = all.iter().map(|field| postgresql::result_type(field, &lineage, relation.scope.rules)).collect();
    let result_key = |key: &SortKey| {
        Some(SortKey {
            column: all.iter().position(|field| postgresql::is_column(&field.expr, key.column, context))?,
            ..*key
        })
    };
    let client_order = order_by.iter().filter(|_| retracts_all && !is_bounded).map_while(result_key).collect();
    let mut order = Vec::new();
    let has_groups = binder.graph.nodes.iter().any(|node| match &node.kind {
        NodeKind::Analytic(analytic) => !analytic.order.is_empty(),
        kind => matches!(kind, NodeKind::Aggregate(_) | NodeKind::Rank(_)),
    });
    let ties = if is_bounded && (is_changing || has_groups && binder.is_batch) { all.len() } else { 0 };
    for key in order_by.into_iter().filter(|_| is_bounded) {
        order.push(SortKey { column: all.len(), ..key });
        all.push(binder.field(&relation, key.column));
    }
    // Groups, ranks and tables have no order of their own, and are easier to read by their values.
    order.extend((0..ties).map(SortKey::ascending));
    for column in (0..fields.columns.len()).filter(|_| is_bounded) {
        let field = all[column].clone();
        let expr = crate::compile::time::displayed(field.expr.clone(), &field.data_type, relation.scope.rules);
        if expr != field.expr {
            // The text does not sort like its value.
            order.iter_mut().filter(|key| key.column == column).for_each(|key| key.column = all.len());
            all[column] = Field { name: field.name.clone(), data_type: leat_values::value::Type::String, expr };
            all.push(field);
        }
    }
    let all: Vec<Field> = all.into_iter().map(|it| Field { expr: postgresql::displayed(it.expr), ..it }).collect();
    let mut node = binder.project(relation, &all)?;
    if !order.is_empty() {
        node = binder.add(NodeKind::Sort(order), vec![node], binder.columns(node).to_vec())?;
    }
    binder.add(NodeKind::Collect, vec![node], binder.columns(node).to_vec())?;
    let shows_retractions = !is_bounded && is_changing && !shows_only_new_rows;
    let (graph, notices) = binder.finish(is_bounded)?;
    let fatal_rows = match graph.fails_on_rejection {
        true => FatalRows::All,
        false if graph.is_batch && !session.skips_errors() => FatalRows::CardinalityViolations,
        false => FatalRows::None,
    };
    let query = GraphQuery {
        graph,
        columns,
        result_types,
        limit,
        is_bounded,
        shows_retractions,
        client_order,
        timestamps,
        is_analyzed,
        fatal_rows,
    };
    Ok(Compiled { action: Action::Query(Box::new(query)), notices })
}

fn is_row_by_row(query: &Query) -> bool {
    !is_grouped(query) && !query.has_over
}

/// Binds a query as a batch query or as a continuous one, which can depend on its sources.
fn bind_query<'a>(
    query: &Query,
    catalog: &'a Catalog,
    session: &'a Session,
    copies_records: bool,
    context: &'a CompileContext,
) -> Result<(Binder<'a>, Selection), Error> {
    let bind = |is_batch| {
        with_lookup_fallback(query, Changes::Allowed, |changes| {
            let mut binder = Binder { is_batch, ..Binder::new(catalog, session, copies_records, context) };
            let selection = binder.query(query, binder.outermost(changes))?;
            Ok((binder, selection))
        })
    };
    if query.emit.is_some() {
        // Constant rows never change.
        return bind(false).and_then(|bound| if bound.0.scans.is_empty() { bind(true) } else { Ok(bound) });
    }
    // A view that aggregates is a table, although it scans streams.
    let is_table = projected_source(query, catalog).is_some_and(|source| source.kind == SourceKind::Table);
    if session.is_batch_mode() || !query.order_by.is_empty() || is_table {
        return bind(true);
    }
    match bind(true) {
        Ok((binder, selection)) if !binder.is_continuous_by_default() => Ok((binder, selection)),
        batch => match bind(false) {
            // Window functions over the windows of a table are continuous only by event time.
            Ok((binder, _)) if binder.reads_only_tables() && binder.has_analytic() => batch,
            Ok((binder, selection)) if binder.is_continuous_by_default() => Ok((binder, selection)),
            Err(error) if batch.as_ref().is_ok_and(|(binder, _)| !binder.reads_only_tables()) => Err(error),
            _ => batch,
        },
    }
}

impl Binder<'_> {
    /// Whether the query is continuous without `EMIT`, as in Flink. Windows over the final results
    /// of a windowed table are a stream.
    fn is_continuous_by_default(&self) -> bool {
        // In the forms of earlier releases, the first source decides.
        let deciding = if self.is_flat { 1 } else { self.scans.len() };
        self.scans
            .iter()
            .take(deciding)
            .all(|site| self.session.rules(site.definition.dialect).is_continuous_by_default)
            && !self.scans.is_empty()
            && (self.windowed_aggregate_count > 0 || !self.reads_only_tables())
    }

    fn reads_only_tables(&self) -> bool {
        self.scans.iter().all(|site| site.definition.kind == SourceKind::Table)
    }
}
