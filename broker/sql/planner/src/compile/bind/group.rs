//! `GROUP BY` and `DISTINCT`.

use super::calc::{is_null, not};
use super::check::{expressions, group_by};
use super::relation::{Record, Relation, Selection, WindowResults};
use super::time::{Time, WindowColumns};
use super::{Binder, Context};
use crate::compile::aggregate::{is_aggregate, needs_final_rows, window_time};
use crate::compile::catalog::SourceKind;
use crate::compile::context::CompileContext;
use crate::compile::fields::ResultFields;
use crate::compile::grouped::{Grouping, compile_aggregate, keeps_empty_groups, wait_for_session_end};
use crate::compile::postgresql;
use crate::compile::query::{Item, ItemValue};
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::typer::location_of;
use crate::sql::walk::{conjuncts, contains, find_all, function_name};
use crate::sql::{Error, Identifier, Join, Query, TableKind, to_identifier};
use leat_plan::graph::{Aggregate, AggregateWindow, JoinKind, NodeKind, Phase};
use leat_plan::{Emit, Field, Format, Window};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::Type;
use sqlparser::ast;

const WINDOW_COLUMNS: [&str; 3] = ["window_start", "window_end", "window_time"];

/// The parts of a grouped query that need operators after the aggregation.
pub(super) struct LateItems<'q> {
    /// The items with `OVER` or a subquery.
    pub(super) indexes: Vec<usize>,
    /// A `HAVING` with a subquery.
    pub(super) having: Option<&'q ast::Expr>,
}

/// The expressions of `WINDOW name AS (...)`.
pub(super) fn named_window_exprs(query: &Query) -> Vec<&ast::Expr> {
    let mut exprs = Vec::new();
    for ast::NamedWindowDefinition(_, window) in &query.select.named_window {
        if let ast::NamedWindowExpr::WindowSpec(spec) = window {
            exprs.extend(spec.partition_by.iter().chain(spec.order_by.iter().map(|order| &order.expr)));
        }
    }
    exprs
}

pub(in crate::compile) fn is_aggregate_call(expr: &ast::Expr) -> bool {
    !super::over::is_over_call(expr) && function_name(expr).is_some_and(|name| is_aggregate(&name))
}

/// Which of a window function's columns a name is.
pub(super) fn window_column(expr: &ast::Expr) -> Option<&'static str> {
    let name = match expr {
        ast::Expr::Identifier(name) => name,
        ast::Expr::CompoundIdentifier(parts) => parts.last()?,
        _ => return None,
    };
    WINDOW_COLUMNS.into_iter().find(|column| name.value.eq_ignore_ascii_case(column))
}

/// Windows of rows that already have theirs: 1 ms, at the last millisecond of each.
fn window_of_columns(columns: WindowColumns, emit: Emit) -> AggregateWindow {
    AggregateWindow {
        window: Window::Hopping { size_ms: 1, advance_ms: 1, offset_ms: 0 },
        time: columns.time,
        grace_ms: 0,
        is_grace_explicit: true,
        emit,
        retention_ms: None,
        kafka_streams_windows: false,
    }
}

impl Binder<'_> {
    /// If a query only groups by the windows of its window function, the aggregation assigns them
    /// itself, which does not repeat rows. Returns the query in that form, or else with its window function.
    pub(super) fn with_window_as_clause(&self, query: &Query, cx: Context<'_>) -> Query {
        let mentions_window = |expr: &ast::Expr| contains(expr, |expr| window_column(expr).is_some());
        let is_grouped_by = |name| group_by(query).iter().any(|expr| window_column(expr) == Some(name));
        let keeps_rows = |join: &Join| match &join.table.kind {
            TableKind::Named(name, _) if matches!(join.kind, JoinKind::Inner | JoinKind::Left) => {
                let table = self.definition(name, cx).ok().filter(|_| cx.find_common_table(name).is_none());
                table.is_some_and(|table| table.kind == SourceKind::Table && !table.windowed)
            }
            _ => join.is_unnest(),
        };
        let other_keys = group_by(query).iter().filter(|expr| window_column(expr).is_none());
        let conditions = query.joins().iter().filter_map(|join| join.on.as_deref()).chain(&query.select.selection);
        let aggregates = find_all(expressions(query), is_aggregate_call);
        let can_assign = query
            .from
            .as_ref()
            .is_some_and(|from| matches!(from.first.kind, TableKind::Window(..)) && from.first.columns.is_empty())
            && is_grouped_by("window_start")
            && is_grouped_by("window_end")
            && query.joins().iter().all(keeps_rows)
            && !other_keys.chain(conditions).chain(aggregates).any(mentions_window);
        // Only a separate assignment can have a changing input.
        let is_separate = self.is_materialized_view && super::sessions::session_function(query).is_none();
        if !can_assign || is_separate || super::sessions::regroups_sessions(query, cx.session) {
            // The bounds determine `window_time`, so it can be selected without being grouped by.
            let times = find_all(expressions(query), |expr| window_column(expr) == Some("window_time"));
            let mut grouped = query.clone();
            if let ast::GroupByExpr::Expressions(exprs, _) = &mut grouped.select.group_by
                && can_assign
                && !is_grouped_by("window_time")
            {
                exprs.extend(times.into_iter().take(1).cloned());
            }
            return grouped;
        }
        let mut query = query.with_window_clause();
        if let ast::GroupByExpr::Expressions(exprs, _) = &mut query.select.group_by {
            for expr in exprs {
                if let Some(name) = window_column(expr) {
                    *expr = ast::Expr::Identifier(ast::Ident::new(name));
                }
            }
        }
        // The descriptor names a column of the first table, whatever is joined with it.
        let table = query.alias().or(query.source()).filter(|_| !query.joins().is_empty()).cloned();
        if let Some(window) = &mut query.window {
            window.qualifier = table;
        }
        query
    }

    /// Aggregates the rows. In the result, the late items are null. `nested` are the query's
    /// aggregates within its subqueries.
    pub(super) fn group<'q>(
        &mut self,
        query: &'q Query,
        mut input: Relation,
        items: &[Item<'q>],
        nested: &'q [ast::Expr],
        cx: Context<'_>,
    ) -> Result<(Selection, LateItems<'q>), Error> {
        let mut early_query = query.clone();
        if !self.has_batch_results() && input.scope.rules.groups_by_position {
            super::group_keys::resolve_positions(&mut early_query, self.session)?;
        }
        let names = find_all(group_by(&early_query), |it| matches!(it, ast::Expr::Identifier(_)));
        let mut operands: Vec<&ast::Expr> = group_by(&early_query).iter().collect();
        operands.extend(
            names.into_iter().filter_map(|name| crate::compile::grouped::resolve_alias(name, &input.scope, items)),
        );
        operands.extend(find_all(expressions(query), is_aggregate_call));
        input = self.compute_random(input, &operands, cx)?;
        input = self.compute_operand_subqueries(query, input, &operands, cx)?;
        input.scope.rules.is_in_materialized_view = self.is_materialized_view;
        let row_scope = input.scope.clone();
        let time = query.window.as_ref().map(|clause| self.window_time(&mut input, clause)).transpose()?;
        if !matches!(input.window_results, Some(WindowResults::Aggregate { is_in_view: false, .. })) {
            self.read_final_results(&mut input)?;
        }
        let mut input = self.normalize(input)?;
        let mut calls = find_all(expressions(query), is_aggregate_call).into_iter();
        if self.is_batch && !self.is_append_only(&input) && calls.any(|call| needs_final_rows(call, &input.scope)) {
            self.keep_final_rows(&mut input)?;
        }
        input.scope.lineage = self.lineage(input.node);
        let is_changing = !self.is_append_only(&input);
        let null = ast::Expr::value(ast::Value::Null);
        let (late, early_items, mut leaves) = split_late(query, items, &input.scope, &null);
        leaves.extend(nested);
        early_query.select.having.take_if(|_| late.having.is_some());
        let mut notices = Vec::new();
        let Grouping { aggregate: mut plan, columns, further: leaf_values, sets } = compile_aggregate(
            &early_query,
            is_changing,
            &input.scope,
            &early_items,
            &leaves,
            cx.session,
            &mut notices,
        )?;
        if self.is_batch {
            (plan.emit, plan.retention_ms) = (Emit::Final, None);
        } else {
            notices.into_iter().for_each(|notice| self.notice(notice));
        }
        wait_for_session_end(&mut plan);

        let rules = input.scope.rules;
        let has_one_row = plan.keys.is_empty()
            && time.is_none()
            && (rules.has_row_without_input
                || self.is_materialized_view
                || (rules.corrections.aggregates_empty_subqueries && cx.is_in_expression));
        let keeps_empty_groups =
            sets.is_none() && !self.has_batch_results() && keeps_empty_groups(&plan, input.scope.rules);
        let leat_plan::Aggregate { keys, calls, having, key, value, .. } = plan;
        let is_in_all_sets = |key: &usize| sets.as_ref().is_none_or(|it| key + 1 < keys.len() && it.all_contain(*key));
        let common_keys = (0..keys.len()).filter(is_in_all_sets).map(|key| &keys[key].expr);
        let grouped_window = input.time.window_among(common_keys).filter(|_| !is_changing);
        let window = match (time, grouped_window) {
            (Some(time), _) => Some(AggregateWindow {
                window: plan.window,
                time,
                grace_ms: plan.grace_ms,
                is_grace_explicit: plan.is_grace_explicit,
                emit: plan.emit,
                retention_ms: plan.retention_ms,
                kafka_streams_windows: plan.kafka_streams_windows,
            }),
            (None, Some(columns)) if self.is_batch => Some(window_of_columns(columns, Emit::Final)),
            (None, Some(columns)) => Some(window_of_columns(columns, cx.emit.map_or(Emit::Final, |(emit, _)| emit))),
            (None, None) => None,
        };
        let rows = crate::compile::typer::RowResolver(&input.scope);
        let normalized: Vec<Field> = keys.iter().map(|key| postgresql::json::group_key(key, &rows)).collect();
        let key_columns = self.append(&mut input, &normalized)?;
        if sets.is_none() {
            self.drop_null_keys(&mut input, &key_columns)?;
        }
        let mut aggregate = Aggregate {
            keys: key_columns,
            calls,
            window,
            having,
            has_changing_input: is_changing,
            keeps_empty_groups: keeps_empty_groups || has_one_row,
            emits_empty_result: has_one_row,
            ttl_ms: None,
            is_batch: self.is_batch,
            phase: Phase::Complete,
        };
        let first_node = self.graph.nodes.len();
        let mut groups = match &sets {
            Some(sets) if time.is_none() && sets.empty_count() > 0 => {
                self.aggregate_with_totals(input, aggregate, &keys, sets)?
            }
            _ => {
                if let Some(sets) = &sets {
                    aggregate.keys = self.expand_sets(&mut input, &aggregate.keys, sets, sets.count())?;
                }
                self.add_aggregate(input, aggregate, &keys, grouped_window.filter(|_| time.is_none()))?
            }
        };
        self.expire_keys(first_node, query, cx)?;
        let mut fields = ResultFields::of(key, value, columns);
        match (time, groups.time.windows.first().copied()) {
            (None, Some(window)) => fields = with_window_last(&fields, window, &groups.time),
            _ => use_window_time_column(&mut fields, keys.len(), &groups.time),
        }
        groups.record.key.clone_from(&fields.key);
        let mut selection = Selection::new(groups, fields);
        selection.relation.scope = group_scope(&selection, &late.indexes, self.context);
        if rules.corrections.decorrelates_subqueries {
            selection.relation.scope.set_grouped_rows(row_scope, &keys);
        }
        leaves
            .into_iter()
            .zip(leaf_values)
            .for_each(|(leaf, value)| selection.relation.scope.add_computed(leaf, value));
        Ok((selection, late))
    }

    /// In ksqlDB, a row with a null in its key belongs to no group. A batch query drops no row.
    pub(super) fn drop_null_keys(&mut self, input: &mut Relation, keys: &[usize]) -> Result<(), Error> {
        let keys = keys.iter().filter(|_| input.scope.rules.drops_null_groups && !self.has_batch_results());
        let conditions = keys.map(|&key| not(is_null(Expr::Column(key)))).collect();
        self.filter(input, conditions)
    }

    /// Adds the node, and returns the relation of its group rows, still without names and key.
    /// `grouped_window` has the columns of the input's window, if the keys include its bounds.
    pub(super) fn add_aggregate(
        &mut self,
        input: Relation,
        mut aggregate: Aggregate,
        keys: &[Field],
        grouped_window: Option<WindowColumns>,
    ) -> Result<Relation, Error> {
        let rules = input.scope.rules;
        if let Some(window) = aggregate.window.as_mut().filter(|_| self.is_materialized_view) {
            super::materialized_view::keep_open(window);
        }
        self.note_document_keys(&input, aggregate.keys.iter().copied());
        let time_type = rules.window_bound_type();
        let mut columns: Vec<_> = keys.iter().map(|key| (key.name.clone(), key.data_type.clone())).collect();
        columns.extend(["window_start", "window_end"].map(|name| (name.to_owned(), time_type.clone())));
        let results = aggregate.calls.iter().enumerate();
        columns.extend(results.map(|(index, call)| (format!("aggregate_{index}"), call.result_type.clone())));
        columns.push(("is_final".to_owned(), Type::Boolean));
        let (window, key_columns) = (aggregate.window.clone(), aggregate.keys.clone());
        let is_final = window.is_some().then_some(columns.len() - 1);
        let node = self.add(NodeKind::Aggregate(Box::new(aggregate)), vec![input.node], columns)?;
        let mut groups = Relation::new(node, Scope::empty(rules, self.context), input.scan);
        let key_of = |column: usize| key_columns.iter().position(|&key| key == column);
        if let Some(window) = &window {
            self.windowed_aggregate_count += 1;
            groups.window_results = Some(WindowResults::Aggregate { node, is_in_view: false });
            let own = self.window_columns(&mut groups, keys.len(), time_type)?;
            groups.time =
                match grouped_window.and_then(|it| Some((key_of(it.start)?, key_of(it.end)?, key_of(it.time)))) {
                    Some((start, end, time)) => {
                        Time::of_window(WindowColumns { start, end, time: time.unwrap_or(own.time) })
                    }
                    // ksqlDB's session ends with its last row, which is not when it closes.
                    None if rules.has_ksql_window_bounds && matches!(window.window, Window::Session { .. }) => {
                        Time::of_row(own.time)
                    }
                    None => Time::of_window(own),
                };
        }
        groups.lenient_from = Some(0);
        groups.record = Record {
            key_format: Some(Format::Json),
            is_key_unique: true,
            is_windowed: window.is_some(),
            is_final,
            ..Record::default()
        };
        Ok(groups)
    }

    /// Gives a notice if rows are matched by the text of a document in one of these columns.
    pub(super) fn note_document_keys(&self, input: &Relation, keys: impl Iterator<Item = usize>) {
        if input.scope.rules.has_postgres_types {
            let lineage = self.lineage(input.node);
            for key in keys.map(|column| self.field(input, column)) {
                postgresql::json::note_text_equality(&lineage.expr(&key.expr).refine(&key.data_type), self.context);
            }
        }
    }

    /// Keeps one of the rows that are equal in these fields. They are the result's first columns.
    pub(super) fn distinct(&mut self, input: Relation, fields: &[Field]) -> Result<Relation, Error> {
        let mut input = self.normalize(input)?;
        let is_changing = !self.is_append_only(&input);
        let window = input.time.window_among(fields.iter().map(|field| &field.expr)).filter(|_| !is_changing);
        let aggregate = Aggregate {
            keys: self.append(&mut input, fields)?,
            calls: Vec::new(),
            window: window.map(|window| window_of_columns(window, Emit::Final)),
            having: None,
            has_changing_input: is_changing,
            keeps_empty_groups: false,
            emits_empty_result: false,
            ttl_ms: None,
            is_batch: self.is_batch,
            phase: Phase::Complete,
        };
        let groups = self.add_aggregate(input, aggregate, fields, window)?;
        Ok(Relation { record: Record::default(), lenient_from: None, ..groups })
    }

    pub(super) fn select_distinct(
        &mut self,
        query: &Query,
        mut selection: Selection,
        cx: Context<'_>,
    ) -> Result<Selection, Error> {
        let selected = selection.fields.selected();
        for (key, order) in selection.order_by.iter_mut().zip(&query.order_by) {
            let position =
                selected.iter().position(|field| postgresql::is_column(&field.expr, key.column, self.context));
            let at = location_of(&order.expr);
            key.column = position.ok_or_else(|| {
                Error::of(SqlState::INVALID_COLUMN_REFERENCE, at, "with DISTINCT, ORDER BY must name a selected column")
            })?;
        }
        let first_node = self.graph.nodes.len();
        let mut relation = self.distinct(selection.relation, &selected)?;
        self.expire_keys(first_node, query, cx)?;
        self.trace(&mut relation);
        for key in &mut selection.order_by {
            let field = super::order::sort_field(self.field(&relation, key.column), &relation.scope);
            key.column = self.append(&mut relation, &[field])?[0];
        }
        let mut fields = ResultFields::new(Vec::new());
        for (column, field) in selected.into_iter().enumerate() {
            let expr = postgresql::retyped(&field.expr, Expr::Column(column), self.context);
            fields.add_to_value(&field.name, TypedExpr::new(expr, field.data_type));
        }
        Ok(Selection { relation, fields, ..selection })
    }
}

/// Separates what the aggregation cannot compute. Also returns the items with `null` in place of
/// the late ones, and the parts of the late expressions that the aggregation can compute.
fn split_late<'q: 'n, 'n>(
    query: &'q Query,
    items: &[Item<'q>],
    scope: &Scope,
    null: &'n ast::Expr,
) -> (LateItems<'q>, Vec<Item<'n>>, Vec<&'q ast::Expr>) {
    let needs_operator = |expr: &ast::Expr| {
        scope.lacks_subquery(expr)
            || super::random::is_pending(expr, scope)
            || super::set_functions::is_pending(expr, scope)
            || super::over::is_over_call(expr)
    };
    let is_timed = |expr: &ast::Expr| super::temporal_filter::follows_clock(expr, scope.rules);
    let having = query.select.having.as_ref().filter(|having| contains(having, needs_operator) || is_timed(having));
    let mut late = LateItems { indexes: Vec::new(), having };
    let mut roots: Vec<&ast::Expr> = having.into_iter().chain(&query.select.qualify).collect();
    if scope.rules.corrections.decorrelates_subqueries {
        // These conditions are compiled conjunct by conjunct, so no leaf may span several.
        roots = roots.into_iter().flat_map(conjuncts).collect();
    }
    let mut early_items: Vec<Item<'n>> = items.to_vec();
    for (index, item) in items.iter().enumerate() {
        if let ItemValue::Expr(expr) = item.value
            && contains(expr, needs_operator)
        {
            late.indexes.push(index);
            roots.push(expr);
            early_items[index].value = ItemValue::Expr(null);
        }
    }
    let alias = |expr: &ast::Expr| -> Option<Identifier> {
        let ast::Expr::Identifier(ident) = expr else { return None };
        Some(to_identifier(ident)).filter(|name| items.iter().any(|item| name.matches(&item.name)))
    };
    roots.extend(query.order_by.iter().map(|order| &order.expr).filter(|expr| alias(expr).is_none()));
    roots.extend(named_window_exprs(query));
    let is_late =
        |expr: &ast::Expr| needs_operator(expr) || alias(expr).is_some_and(|name| scope.find(&name).is_none());
    let mut leaves = find_all(roots, |expr| is_aggregate_call(expr) || !(contains(expr, is_late) || is_timed(expr)));
    leaves.retain(|leaf| !(having.is_some_and(is_timed) && crate::compile::time::is_unit_or_months(leaf, scope)));
    leaves.retain(|leaf| !matches!(leaf, ast::Expr::Value(_) | ast::Expr::Interval(_)));
    (late, early_items, leaves)
}

/// The names that are visible after the aggregation: those of the results and of the key.
fn group_scope(groups: &Selection, late_indexes: &[usize], context: &CompileContext) -> Scope {
    let selected = groups.fields.selected().into_iter().enumerate();
    let early = selected.filter(|(index, _)| !late_indexes.contains(index)).map(|(_, field)| field);
    let columns = early.chain(groups.fields.key.clone()).map(|it| (it.name, TypedExpr::new(it.expr, it.data_type)));
    Scope::of_columns(groups.relation.scope.rules, Vec::new(), columns.collect(), None, context)
}

/// Replaces the expression of `window_time` by its column, which is a time attribute.
fn use_window_time_column(fields: &mut ResultFields, key_count: usize, time: &Time) {
    let Some(column) = time.row else { return };
    let expr = window_time(key_count);
    fields.value.iter_mut().filter(|field| field.expr == expr).for_each(|field| field.expr = Expr::Column(column));
}

/// Gives groups of window columns the key of any other window: its bounds come last, and its time
/// is no part of it.
fn with_window_last(fields: &ResultFields, window: WindowColumns, time: &Time) -> ResultFields {
    let mut key: Vec<Field> = fields.key.iter().filter(|field| !time.is_event_time(&field.expr)).cloned().collect();
    key.sort_by_key(|field| [window.start, window.end].iter().position(|&bound| field.expr == Expr::Column(bound)));
    fields.with_key(key)
}
