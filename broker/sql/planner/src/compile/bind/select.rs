//! Binds one `SELECT`, clause by clause.

use super::check::{check_query, is_flat};
use super::group::LateItems;
use super::relation::{Record, Relation, Selection};
use super::{Binder, Changes, CommonTables, Context};
use crate::compile::fields::ResultFields;
use crate::compile::grouped::is_grouped;
use crate::compile::query::{Item, ItemValue, implicit_name, items_in_scopes, partition_key, with_source_key_last};
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::typer::{RowResolver, location_of};
use crate::compile::windowed_source::WINDOW_BOUNDS;
use crate::sql::walk::{conjuncts, contains, find_all};
use crate::sql::{Error, Identifier, Query};
use leat_plan::{Emit, KeyWindow, StartPosition};
use leat_values::SqlState;
use sqlparser::ast;

impl Binder<'_> {
    pub(super) fn query(&mut self, query: &Query, cx: Context<'_>) -> Result<Selection, Error> {
        let omits_constants = self.omits_constant_keys(query);
        self.within_query(query, cx, |binder, query, cx| {
            let (mut input, conjuncts) = binder.bind_from(query, cx)?;
            cx.enclose(&mut input.scope);
            // Within an expression, an unknown name can belong to an enclosing query.
            let expansion =
                if cx.is_in_expression { None } else { super::aliases::expand(query, &conjuncts, &input.scope)? };
            let (query, conjuncts) = match &expansion {
                Some(expansion) => (&*expansion.query, expansion.conjuncts.iter().collect()),
                None => (query, conjuncts),
            };
            let total = if omits_constants { super::group_keys::without_constants(query, &input.scope) } else { None };
            binder.select_from(total.as_deref().unwrap_or(query), input, conjuncts, cx)
        })
    }

    /// Constants are no keys of `GROUP BY ALL`, except in a pipeline, whose records have them in their keys.
    pub(super) fn omits_constant_keys(&self, query: &Query) -> bool {
        matches!(query.select.group_by, ast::GroupByExpr::All(_))
            && self.has_batch_results()
            && self.session.corrections().has_by_all
    }

    /// Checks a query, and calls `bind` with the query's own context.
    pub(super) fn within_query<T>(
        &mut self,
        query: &Query,
        cx: Context<'_>,
        bind: impl FnOnce(&mut Self, &Query, Context<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        check_query(query)?;
        // Some calls become operators without being compiled as expressions.
        for call in find_all(super::expressions(query), |it| matches!(it, ast::Expr::Function(_))) {
            crate::compile::call::check_edition(call, self.session.corrections())?;
        }
        check_position(query, cx)?;
        query
            .extended_form
            .map_or(Ok(()), |form| self.session.corrections().require_extended_syntax(form, query.at))?;
        self.is_flat &= is_flat(query);
        let common_tables =
            CommonTables { tables: &query.with, outer: cx.common_tables, enclosing: cx.enclosing, working_table: None };
        let own_emit = query.emit.filter(|(emit, _)| *emit != Emit::Changes);
        if let Some((_, at)) = own_emit.filter(|_| self.is_materialized_view && cx.view_inputs.is_none()) {
            return Err(super::materialized_view::not_maintainable(at, "EMIT FINAL or ON TIME"));
        }
        let mut cx = Context {
            common_tables: Some(&common_tables),
            start: query.start.as_ref().or(cx.start),
            emit: own_emit.or(cx.emit),
            sees_view_keys: is_flat(query) && !cx.is_in_expression,
            constant_dialect: cx.constant_dialect.or_else(|| Some(self.constant_dialect(query, cx))),
            depth: cx.inner_depth(query.at)?,
            ..cx
        };
        let mut query = Box::new(query.clone());
        if !query.select.named_window.is_empty() && cx.constant_rules().has_postgres_types {
            crate::compile::named_window::fold_names(&mut query.select.named_window);
        }
        if !self.groups_with_wildcard(&query, cx) {
            if self.has_batch_results() {
                super::group_keys::resolve_positions(&mut query, self.session)?;
            }
            super::group_keys::resolve_all(&mut query)?;
        }
        *query = self.with_window_as_clause(&query, cx);
        query.emit = if query.window.is_some() { query.emit.or(cx.emit) } else { None };
        if !self.is_materialized_view || query.window.is_some() {
            cx.changes = input_changes(&query, cx.changes);
        }
        let earlier_count = self.windowed_aggregate_count;
        let result = bind(self, &query, cx)?;
        match own_emit.filter(|_| self.windowed_aggregate_count == earlier_count && !self.is_materialized_view) {
            Some((emit, at)) => Err(Error::at(at, format!("{emit} needs a window")).expected("EMIT CHANGES")),
            None => Ok(result),
        }
    }

    /// Whether `GROUP BY ALL` and positions have to wait until `*` is expanded.
    fn groups_with_wildcard(&self, query: &Query, cx: Context<'_>) -> bool {
        let has_wildcard = query.select.projection.iter().any(|item| crate::sql::walk::item_expr(item).is_none());
        has_wildcard && self.has_batch_results() && !cx.is_in_expression && is_grouped(query)
    }

    /// Binds the clauses after `FROM`. `conjuncts` are those of `WHERE`.
    pub(super) fn select_from(
        &mut self,
        query: &Query,
        mut input: Relation,
        conjuncts: Vec<&ast::Expr>,
        cx: Context<'_>,
    ) -> Result<Selection, Error> {
        input.scope.rules.has_zoned_columns |= crate::compile::time::reads_zoned_time(query);
        if let Some(ast::Distinct::On(on)) = &query.select.distinct {
            return self.select_distinct_on(query, on, input, conjuncts, cx);
        }
        let has_groups = self.has_own_groups(query, &mut input.scope, cx)?;
        let input = self.explode(query, input, cx)?;
        let input = self.filter_and_sample(query, input, conjuncts, cx)?;
        let mut input = self.select_series(query, input, cx)?;
        super::group_keys::separate_copies(query, &mut input.scope, self.context);
        let items = items(query, &input.scope, cx)?;
        let grouped = match self.groups_with_wildcard(query, cx) {
            true => Some(super::group_keys::resolve_by_items(query, &items, &mut input.scope, self.session)?),
            false => None,
        };
        let query = grouped.as_deref().unwrap_or(query);
        let ordered = super::order::with_order_by_all(query, &items, &input.scope);
        let query = ordered.as_deref().unwrap_or(query);
        let exact = super::order::with_exact_names(query, &items, &input.scope);
        let query = exact.as_deref().unwrap_or(query);
        let input = self.expand_keys(query, input, &items, cx)?;
        let mut selection = self.with_nested_aggregates(query, |binder, nested| {
            let selection = if has_groups || !nested.is_empty() {
                let (groups, late) = binder.group(query, input.clone(), &items, nested, cx)?;
                binder.select_from_groups(query, groups, &items, &late, cx)?
            } else {
                binder.select_from_rows(query, input.clone(), &items, cx)?
            };
            binder.compute_last_subqueries(query, selection, cx)
        })?;
        self.qualify(query, &mut selection)?;
        self.sort(query, &mut selection)?;
        if query.select.distinct == Some(ast::Distinct::Distinct) {
            selection = self.select_distinct(query, selection, cx)?;
        } else if query.order_by.is_empty() && query.joins().is_empty() {
            // As in PostgreSQL and DuckDB, a plain query keeps the order of its subquery.
            selection.order_by.clone_from(&selection.relation.order);
        }
        self.limit(query, selection, cx)
    }

    /// Applies the conditions with `RANDOM()` last, so that the others can still move into joins and scans.
    fn filter_and_sample(
        &mut self,
        query: &Query,
        input: Relation,
        conjuncts: Vec<&ast::Expr>,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let (random, others): (Vec<_>, Vec<_>) =
            conjuncts.into_iter().partition(|it| super::random::has_pending(it, &input.scope));
        let input = self.filter_by(query, input, others, cx)?;
        if random.is_empty() {
            return Ok(input);
        }
        let input = self.compute_random(input, &random, cx)?;
        self.filter_by(query, input, random, cx)
    }

    fn select_from_rows(
        &mut self,
        query: &Query,
        mut input: Relation,
        items: &[Item<'_>],
        cx: Context<'_>,
    ) -> Result<Selection, Error> {
        if let Some(having) = &query.select.having {
            let error =
                Error::of(SqlState::GROUPING_ERROR, location_of(having), "HAVING needs GROUP BY or an aggregate");
            return Err(error.expected(if query.has_over { "QUALIFY" } else { "WHERE" }));
        }
        match &query.window {
            Some(window) if query.has_over => {
                let error = Error::at(window.at, "a window cannot be combined with OVER");
                return Err(error.expected("OVER (...), or GROUP BY"));
            }
            Some(window) => {
                return Err(Error::at(window.at, "this window needs GROUP BY or an aggregate").expected("GROUP BY"));
            }
            None => {}
        }

        if query.select.qualify.is_some() && cx.enclosing.is_none() && self.session.corrections().has_extended_aliases {
            add_aliases(&mut input.scope, items);
        }
        let mut relation = self.compute_late_values(query, input, items, cx)?;
        let mut items = items.to_vec();
        if !query.partition_by.is_empty() {
            relation = self.compute_operand_subqueries(query, relation, &Vec::from_iter(&query.partition_by), cx)?;
            items = with_source_key_last(&items, &relation.record.key, relation.scope.rules);
            let mut key = partition_key(query, &relation.scope, cx.session)?;
            // As in ksqlDB, the new key keeps a binary window.
            let key_window = relation.record.key_window.filter(|_| !key.is_empty());
            let key_window = key_window.map(|window| KeyWindow { key_columns: key.len(), ..window });
            key.extend(key_window.and(relation.record.window_bounds()).into_iter().flatten().cloned());
            let Record { headers, source_record, .. } = relation.record;
            relation.record = Record { headers, source_record, key_window, ..Record::keyed_by(key) };
        }
        let mut fields = ResultFields::new(relation.record.key.clone());
        for item in &items {
            let value = item.compile(&mut RowResolver(&relation.scope))?;
            if is_copy_of_bound(item, &value, &relation.record, cx) {
                fields.add_to_value(&item.name, value);
                continue;
            }
            let synonym = relation.record.key_synonyms.iter().find(|(expr, _)| *expr == value.expr);
            fields.add(&item.name, synonym.map_or(value, |(_, key)| key.clone()), true);
        }
        if !query.partition_by.is_empty() {
            crate::compile::strict::canonicalize_key(&mut fields.key, relation.scope.rules);
            crate::compile::strict::canonicalize_key(&mut relation.record.key, relation.scope.rules);
        }
        Ok(Selection::new(relation, fields))
    }

    /// Computes what follows the aggregation: a `HAVING` with subqueries, and the late items.
    fn select_from_groups(
        &mut self,
        query: &Query,
        groups: Selection,
        items: &[Item<'_>],
        late: &LateItems<'_>,
        cx: Context<'_>,
    ) -> Result<Selection, Error> {
        let Selection { relation, mut fields, .. } = groups;
        let relation =
            self.filter_and_sample(query, relation, late.having.into_iter().flat_map(conjuncts).collect(), cx)?;
        let late_items: Vec<Item<'_>> = late.indexes.iter().map(|&index| items[index].clone()).collect();
        let relation = self.compute_late_values(query, relation, &late_items, cx)?;
        for (&index, item) in late.indexes.iter().zip(&late_items) {
            fields.replace(index, item.compile(&mut RowResolver(&relation.scope))?);
        }
        Ok(Selection::new(relation, fields))
    }

    /// Computes the subqueries of some items, and their calls with `OVER` and those of `QUALIFY` and
    /// `ORDER BY`.
    fn compute_late_values(
        &mut self,
        query: &Query,
        input: Relation,
        items: &[Item<'_>],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let items =
            items.iter().filter_map(|item| if let ItemValue::Expr(expr) = item.value { Some(expr) } else { None });
        let order_by = query.order_by.iter().map(|order| &order.expr);
        let items: Vec<&ast::Expr> = items.collect();
        let exprs: Vec<&ast::Expr> = items.iter().copied().chain(&query.select.qualify).chain(order_by).collect();
        let mut windows = find_all(exprs.iter().copied(), super::over::is_over_call);
        windows.extend(super::group::named_window_exprs(query));
        let input = self.compute_random(input, &windows, cx)?;
        let input = self.compute_operand_subqueries(query, input, &windows, cx)?;
        let input = self.over(query, input, &exprs, cx)?;
        let input = self.expand_calls(query, input, &exprs, cx)?;
        let input = self.compute_random(input, &exprs, cx)?;
        self.compute_subqueries(query, input, &items, cx)
    }

    /// Computes the subqueries of `QUALIFY` and `ORDER BY`, which can use the names of the results.
    fn compute_last_subqueries(
        &mut self,
        query: &Query,
        mut selection: Selection,
        cx: Context<'_>,
    ) -> Result<Selection, Error> {
        let exprs = Vec::from_iter(query.select.qualify.iter().chain(query.order_by.iter().map(|order| &order.expr)));
        if self.session.corrections().decorrelates_subqueries
            && exprs.iter().any(|expr| contains(expr, super::is_subquery))
        {
            selection.relation.scope = selection.scope_with_aliases();
        }
        selection.relation = self.compute_subqueries(query, selection.relation, &exprs, cx)?;
        Ok(selection)
    }

    fn qualify(&mut self, query: &Query, selection: &mut Selection) -> Result<(), Error> {
        let Some(qualify) = &query.select.qualify else { return Ok(()) };
        let scope = selection.scope_with_aliases();
        let conditions = conjuncts(qualify).into_iter();
        let conditions = conditions.map(|it| crate::compile::typer::condition(it, &mut RowResolver(&scope)));
        let conditions = conditions.collect::<Result<_, _>>()?;
        self.filter(&mut selection.relation, conditions)
    }
}

impl Selection {
    /// The relation's scope, in which the names of the results are visible too.
    pub(super) fn scope_with_aliases(&self) -> Scope {
        let aliases = self.fields.selected().into_iter();
        let aliases = aliases.map(|field| (field.name, TypedExpr::new(field.expr, field.data_type))).collect();
        let scope = &self.relation.scope;
        scope.clone().within(Scope::of_columns(scope.rules, aliases, Vec::new(), None, &self.relation.scope.context))
    }
}

/// Lets the windows of `QUALIFY` use the names of results that need no operator.
fn add_aliases(scope: &mut Scope, items: &[Item<'_>]) {
    let alias = |item: &Item<'_>| {
        let name = Identifier { text: item.name.clone(), quoted: false, schema: None, at: super::STATEMENT };
        let value = item.compile(&mut RowResolver(scope)).ok().filter(|_| scope.find(&name).is_none())?;
        Some(super::relation::field_of(name.text, value))
    };
    let aliases: Vec<_> = items.iter().filter_map(alias).collect();
    scope.add_hidden(&aliases);
}

/// Whether an item puts a bound of the key's window into the value, as ksqlDB's `WINDOWSTART AS x`
/// does. Selecting any other field of the key renames it.
fn is_copy_of_bound(item: &Item<'_>, value: &TypedExpr, record: &Record, cx: Context<'_>) -> bool {
    let name = if let ItemValue::Expr(expr) = item.value { implicit_name(expr, cx.session) } else { None };
    let has_ksql_name = name.is_some_and(|name| WINDOW_BOUNDS.iter().any(|bound| bound.eq_ignore_ascii_case(&name)));
    let mut bounds = record.window_bounds().into_iter().flatten();
    (has_ksql_name || record.key_window.is_some())
        && bounds.any(|bound| bound.expr == value.expr && !bound.name.eq_ignore_ascii_case(&item.name))
}

/// Refuses the clauses that a query cannot have where it is.
fn check_position(query: &Query, cx: Context<'_>) -> Result<(), Error> {
    if !query.min_offsets.is_empty() {
        return Err(Error::at(query.at, "AT LEAST OFFSET is only allowed in a pull query, without EMIT"));
    }
    if cx.depth > 0 && matches!(query.start, Some(StartPosition::Savepoint(_))) {
        return Err(Error::at(query.at, "START FROM SAVEPOINT is only allowed at the end of a statement"));
    }
    Ok(())
}

/// Whether a query can handle retractions in its input, given whether its reader can.
fn input_changes(query: &Query, changes: Changes) -> Changes {
    let has_changing_results = is_grouped(query) || query.select.distinct.is_some() || !query.order_by.is_empty();
    match changes {
        _ if query.window.is_some() || super::over::has_frames(query) => Changes::Refused,
        Changes::Allowed
            if has_changing_results || super::temporal_filter::filters_by_clock(query) || query.has_over =>
        {
            Changes::Expected
        }
        changes => changes,
    }
}

/// The items of a `SELECT`, with `*` expanded.
fn items<'q>(query: &'q Query, scope: &Scope, cx: Context<'_>) -> Result<Vec<Item<'q>>, Error> {
    if let Some(item) =
        query.select.projection.iter().find(|item| !scope.sides().is_empty() && !scope.matches_wildcard(item))
    {
        return Err(Error::of(SqlState::UNDEFINED_TABLE, query.at, format!("'{item}' matches no source in FROM")));
    }
    let mut items = items_in_scopes(query, &super::join::naming_scopes(query, scope), cx.session, &scope.context)?;
    // `*` starts with the key of a join if that is no column of a source.
    if let Some((name, key)) = scope.synthetic_key()
        && query.select.projection.iter().any(|item| matches!(item, ast::SelectItem::Wildcard(_)))
        && items.iter().all(|item| item.name != *name)
    {
        items.insert(0, Item { name: name.clone(), value: ItemValue::Column(usize::MAX, key.clone()) });
    }
    // A source that was declared over an empty topic has no columns.
    let copies_source =
        || query.from.is_some() && query.select.projection.iter().any(|it| it.to_string().ends_with('*'));
    if items.is_empty() && scope.rules.corrections.checks_query_size && !copies_source() {
        return Err(Error::at(query.at, "this SELECT has no columns").expected("an expression, or * with FROM"));
    }
    Ok(items)
}
