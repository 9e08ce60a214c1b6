//! `FROM`: resolves names, inlines views and common tables, and joins the tables from left to right.

use super::join::Condition;
use super::relation::{Relation, WindowResults};
use super::{Binder, Changes, CommonTables, Context};
use crate::compile::View;
use crate::compile::aggregate::add_row_marker;
use crate::compile::catalog::Definition;
use crate::compile::insert::resolve_source;
use crate::compile::postgresql::{ambiguous_case, folded};
use crate::compile::scope::Scope;
use crate::sql::walk::{conjuncts, find_all};
use crate::sql::{CommonTable, Error, FromClause, Hint, Identifier, Join, Query, Setting, TableKind, TableReference};
use leat_plan::graph::JoinKind;
use leat_values::SqlState;
use sqlparser::ast;

/// Maximum number of tables in a `FROM`.
const TABLES_MAX: usize = 64;

/// The parts of a query that its joins take over.
pub(super) struct JoinInputs<'q> {
    pub(super) query: &'q Query,
    /// The operands of the `AND`s of `WHERE`.
    pub(super) conjuncts: Vec<&'q ast::Expr>,
    /// The arguments of `STATE_TTL`.
    pub(super) state_ttls: Vec<Setting>,
    /// Not counting `UNNEST`.
    pub(super) join_count: usize,
    /// `FROM` has a form that ksqlDB has: names, joined by `ON`.
    pub(super) has_ksql_form: bool,
}

impl<'a> Context<'a> {
    /// The common table of a name, and the tables that it can see itself.
    pub(super) fn find_common_table(&self, name: &Identifier) -> Option<(&'a CommonTable, CommonTables<'a>)> {
        std::iter::successors(self.common_tables.filter(|_| name.schema.is_none()), |with| with.outer).find_map(
            |with| {
                let index = with.tables.iter().position(|table| name.matches(&table.name.text))?;
                Some((&with.tables[index], CommonTables { tables: &with.tables[..index], ..*with }))
            },
        )
    }
}

fn check_where_case(query: &Query, scope: &Scope, cx: Context<'_>) -> Result<(), Error> {
    let mut scope = scope.clone();
    cx.enclose(&mut scope);
    let is_name = |it: &ast::Expr| matches!(it, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_));
    find_all(query.select.selection.as_ref(), is_name).into_iter().try_for_each(|name| scope.check_joined_case(name))
}

impl<'a> Binder<'a> {
    /// Binds `FROM`, and returns the conjuncts of `WHERE` that no join has taken.
    pub(super) fn bind_from<'q>(
        &mut self,
        query: &'q Query,
        cx: Context<'_>,
    ) -> Result<(Relation, Vec<&'q ast::Expr>), Error> {
        let Some(from) = &query.from else {
            return Ok((
                self.single_row(cx.constant_rules())?,
                query.select.selection.iter().flat_map(conjuncts).collect(),
            ));
        };
        let conjuncts = query.select.selection.iter().flat_map(conjuncts).collect();
        let joins = || from.joins.iter().filter(|join| !join.is_unnest());
        let is_named = |table: &TableReference| matches!(table.kind, TableKind::Named(..));
        let has_ksql_form = is_named(&from.first) && joins().all(|join| is_named(&join.table) && join.on.is_some());
        let state_ttls = self.query_hints(&query.hints)?;
        let mut inputs = JoinInputs { query, conjuncts, state_ttls, join_count: joins().count(), has_ksql_form };
        let mut relation = self.join_tables(from, &mut inputs, true, cx)?;
        self.trace(&mut relation);
        if relation.scope.rules.has_postgres_types {
            self.fallback_names.extend(relation.scope.fallback_names());
            check_where_case(query, &relation.scope, cx)?;
        }
        self.add_input_ttls(query, &relation, inputs.state_ttls)?;
        Ok((relation, inputs.conjuncts))
    }

    /// `may_filter` is false if an outer join can still add nulls in place of these rows.
    fn join_tables(
        &mut self,
        from: &FromClause,
        inputs: &mut JoinInputs<'_>,
        may_filter: bool,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        if let Some(join) = from.joins.get(TABLES_MAX - 1) {
            return Err(Error::of(
                SqlState::STATEMENT_TOO_COMPLEX,
                join.table.at,
                format!("FROM has more than {TABLES_MAX} tables"),
            ));
        }
        // The context of what precedes a join, and whether `WHERE` can apply to it.
        let before = |index: usize| {
            let later = &from.joins[index..];
            let needs_stream = later.iter().any(|it| it.as_of.is_some() || it.within.is_some() || it.wait_ms.is_some());
            let is_padded = later.iter().any(|join| matches!(join.kind, JoinKind::Right | JoinKind::Full));
            (if needs_stream { Context { changes: Changes::Refused, ..cx } } else { cx }, may_filter && !is_padded)
        };
        let (first_cx, may_filter_first) = before(0);
        let mut left = self.table(&from.first, inputs, may_filter_first, first_cx)?;
        for (index, join) in from.joins.iter().enumerate() {
            let (cx, may_filter) = before(index + 1);
            left = self.join_table(left, join, inputs, may_filter, cx)?;
        }
        Ok(left)
    }

    fn join_table(
        &mut self,
        left: Relation,
        join: &Join,
        inputs: &mut JoinInputs<'_>,
        may_filter: bool,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        match &join.table.kind {
            TableKind::Unnest { .. } if !super::unnest::is_row_by_row(join) => {
                self.session.corrections().require_extended_syntax("this join with UNNEST", join.table.at)?;
                let query = std::sync::Arc::new(inputs.query.only_table(&join.table)?);
                self.join_lateral(left, &query, join, inputs, may_filter, cx)
            }
            TableKind::Unnest { arrays, with_ordinality } => {
                self.join_unnest(inputs.query, left, join, arrays, *with_ordinality, cx)
            }
            TableKind::Lateral(query) => self.join_lateral(left, query, join, inputs, may_filter, cx),
            TableKind::Nested(from)
                if self.session.corrections().decorrelates_subqueries && is_lateral_group(join, from) =>
            {
                // `USING` and `NATURAL` must not see the columns before the comma.
                let count = left.scope.declared_columns().count();
                let cx = Context { depth: cx.inner_depth(join.table.at)?, ..cx };
                let mut joined =
                    self.join_table(left, &crate::sql::cross_join(from.first.clone()), inputs, false, cx)?;
                joined.scope.hide_first(count);
                for join in &from.joins {
                    joined = self.join_table(joined, join, inputs, false, cx)?;
                }
                joined.scope.restore_first(count);
                Ok(joined)
            }
            _ => {
                let may_filter = may_filter && join.kind == JoinKind::Inner;
                let right = self.table(&join.table, inputs, may_filter, cx);
                let right = right.map_err(|error| left.scope.suggest_lateral(error))?;
                self.join_on([left, right], Condition::default(), join, inputs, may_filter, cx)
            }
        }
    }

    fn table(
        &mut self,
        table: &TableReference,
        inputs: &mut JoinInputs<'_>,
        may_filter: bool,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let (mut relation, name) = match &table.kind {
            TableKind::Nested(from) if table.alias.is_some() => {
                let mut joined =
                    self.join_tables(from, inputs, false, Context { depth: cx.inner_depth(table.at)?, ..cx })?;
                // The alias hides the names of the joined tables.
                let columns: Vec<_> = joined.scope.declared_columns().map(|(_, column)| column.clone()).collect();
                let has_lost_order = joined.scope.has_lost_order;
                joined.scope = Scope::of_columns(joined.scope.rules, columns, Vec::new(), None, self.context);
                joined.scope.is_aliased_join = true;
                joined.scope.has_lost_order = has_lost_order;
                (joined, None)
            }
            TableKind::Nested(from) => {
                return self.join_tables(from, inputs, may_filter, Context { depth: cx.inner_depth(table.at)?, ..cx });
            }
            TableKind::Named(name, hints) => (self.named_table(name, hints, cx)?, Some(self.table_name(name, cx))),
            TableKind::Subquery(query) | TableKind::Lateral(query) => (self.subquery_table(query, &[], cx)?, None),
            TableKind::SetOperations(first, operations) => (self.set_operations(first, operations, cx)?, None),
            TableKind::Window(input, clause) => {
                let input = self.table(input, inputs, false, Context { changes: Changes::Refused, ..cx })?;
                let name = input.scope.source_alias().to_owned();
                (self.assign_windows(input, clause, cx.session)?, Some(name))
            }
            TableKind::MatchRecognize(input, clause) => {
                let changes = if self.is_batch { cx.changes } else { Changes::Refused };
                let input =
                    self.table(input, inputs, false, Context { changes, depth: cx.inner_depth(table.at)?, ..cx })?;
                (self.match_recognize(inputs.query, input, clause, cx)?, None)
            }
            TableKind::Values(rows) => (self.values(rows, cx.constant_rules())?, None),
            TableKind::Series { arguments, with_ordinality } => {
                (self.series(table, arguments, *with_ordinality, cx)?, None)
            }
            TableKind::Unnest { arrays, with_ordinality } => {
                let row = self.single_row(cx.constant_rules())?;
                let mut join = crate::sql::cross_join(table.clone());
                join.table.alias.get_or_insert_with(|| Identifier {
                    text: "unnest".to_owned(),
                    quoted: false,
                    schema: None,
                    at: table.at,
                });
                let mut rows = self.join_unnest(inputs.query, row, &join, arrays, *with_ordinality, cx)?;
                let position = self.width(rows.node) - 1;
                self.order_by_position(&mut rows, position, cx);
                return Ok(rows);
            }
        };
        relation.scope = self.name_table(relation.scope, table, name, cx)?;
        add_row_marker(inputs.query, &mut relation.scope);
        Ok(relation)
    }

    /// Gives a table its name, its alias, and those of its columns.
    pub(super) fn name_table(
        &self,
        mut scope: Scope,
        table: &TableReference,
        name: Option<String>,
        cx: Context<'_>,
    ) -> Result<Scope, Error> {
        if !table.columns.is_empty() {
            self.check_aliases(&table.columns, scope.declared_columns().count())?;
            let rules = scope.rules;
            scope.rename(table.columns.iter().map(|name| cx.session.column_alias(name, rules)));
        }
        // Within an expression, the name of a table with an alias refers to the enclosing query.
        let name = name.filter(|_| table.alias.is_none() || !cx.is_in_expression);
        let qualifiers = name.into_iter().chain(table.alias.as_ref().map(|alias| folded(alias, scope.rules))).collect();
        scope = scope.qualified(qualifiers);
        scope.ksql_alias = table.alias.as_ref().map(|alias| cx.session.name(alias));
        Ok(scope)
    }

    /// The stream, table or view of a name.
    pub(super) fn definition<'b>(&self, name: &Identifier, cx: Context<'b>) -> Result<&'b Definition, Error>
    where
        'a: 'b,
    {
        let Some(inputs) = cx.view_inputs else { return resolve_source(name, self.catalog) };
        let qualified = cx.session.aliases().resolve(name);
        let exact = inputs.iter().find(|input| input.name == *qualified.as_ref().unwrap_or(&name.text));
        let found = exact.or_else(|| inputs.iter().find(|input| name.matches(&input.name)));
        found.ok_or_else(|| {
            Error::of(SqlState::UNDEFINED_TABLE, name.at, format!("there is no stream or table '{}'", name.text))
        })
    }

    /// A name as spelled in its definition.
    fn table_name(&self, name: &Identifier, cx: Context<'_>) -> String {
        match (cx.find_common_table(name), self.definition(name, cx)) {
            (None, Ok(definition)) if name.matches(&definition.name) => definition.name.clone(),
            (None, Ok(definition)) => definition.declared_name().to_owned(),
            _ => folded(name, cx.constant_rules()),
        }
    }

    /// Fails if PostgreSQL would read another table or common table, whose name differs in case.
    fn check_common_table_case(&self, name: &Identifier, cx: Context<'_>) -> Result<(), Error> {
        let rules = cx.constant_rules();
        if !rules.has_postgres_types || name.schema.is_some() {
            return Ok(());
        }
        let exact = Identifier { text: folded(name, rules), quoted: true, schema: None, at: name.at };
        let mut visible = std::iter::successors(cx.common_tables, |with| with.outer).flat_map(|with| with.tables);
        let expected = visible.find(|table| folded(&table.name, rules) == exact.text).map(|table| &table.name);
        let found = cx.find_common_table(name).map(|(table, _)| &table.name);
        if found != expected && (expected.is_some() || self.definition(&exact, cx).is_ok()) {
            return Err(ambiguous_case(name));
        }
        Ok(())
    }

    fn named_table(&mut self, name: &Identifier, hints: &[Hint], cx: Context<'_>) -> Result<Relation, Error> {
        self.check_common_table_case(name, cx)?;
        let hints = &self.table_hints(hints)?;
        let refuse_hints = || match hints.first() {
            Some(hint) => Err(Error::at(hint.at, format!("'{}' is a query, so it cannot have a hint", name.text))
                .expected("the hint after the name of a table in that query")),
            None => Ok(()),
        };
        if let Some((table, visible)) = cx.find_common_table(name) {
            refuse_hints()?;
            if table.is_recursive {
                return self.recursive_table(table, visible, cx);
            }
            return self.subquery_table(
                &table.query,
                &table.columns,
                Context { common_tables: Some(&visible), enclosing: visible.enclosing, ..cx },
            );
        }
        if cx.view_inputs.is_none() && self.catalog.is_system_name(name) {
            refuse_hints()?;
            return self.system_table(name, cx.constant_rules());
        }
        let definition = self.definition(name, cx)?;
        if cx.view_inputs.is_none() && !self.named.iter().any(|other| other.name == definition.name) {
            self.named.push(definition.clone());
        }
        let Some(view) = &definition.view else { return self.scan(name, definition, hints, cx) };
        refuse_hints()?;
        // Its locations are in the text of another statement.
        self.view(view, cx).map_err(|error| match cx.view_inputs {
            Some(_) => error,
            None => {
                let message = format!("in the view '{}': {}", definition.name, error.message);
                Error { line: name.at.line, column: name.at.column, message, ..error }
            }
        })
    }

    fn view(&mut self, view: &View, cx: Context<'_>) -> Result<Relation, Error> {
        let reader = cx.session;
        let session = view.session.with_time_of(reader);
        let _functions = crate::compile::user_function::enter(&session, self.context)?;
        let cx = Context {
            session: &session,
            view_inputs: Some(&view.inputs),
            constant_dialect: None,
            common_tables: None,
            emit: None,
            is_in_expression: false,
            enclosing: None,
            has_regular_joins: false,
            ..cx
        };
        // A reader's `START FROM` overrides that of the view.
        let query = Query { start: view.query.start.clone().filter(|_| cx.start.is_none()), ..view.query.clone() };
        let mut relation = self.subquery_table(&query, &view.columns, cx)?;
        let own_rules = relation.scope.rules;
        relation.scope.rules = reader.rules(own_rules.dialect);
        relation.scope.rules.has_zoned_columns = own_rules.has_zoned_columns;
        if cx.sees_view_keys {
            relation.scope.add_hidden(&relation.record.key);
        }
        if let Some(WindowResults::Aggregate { is_in_view, .. }) = &mut relation.window_results {
            *is_in_view = true;
        }
        Ok(relation)
    }

    /// Checks the names for the first columns of a table.
    fn check_aliases(&self, names: &[Identifier], column_count: usize) -> Result<(), Error> {
        check_name_count(
            names,
            if self.session.corrections().has_extended_aliases { column_count.min(names.len()) } else { column_count },
        )
    }

    /// Binds a query as a table, whose columns have these names if there are any.
    pub(super) fn subquery_table(
        &mut self,
        query: &Query,
        names: &[Identifier],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let mut selection = self.query(query, cx)?;
        if !names.is_empty() {
            self.check_aliases(names, selection.fields.columns.len())?;
            selection
                .fields
                .rename(names.iter().map(|name| cx.session.column_alias(name, selection.relation.scope.rules)));
        }
        selection.relation.scope.rules.has_zoned_columns |= crate::compile::time::selects_zoned_time(query);
        self.relation_of(selection)
    }
}

/// Whether the joins after a comma can refer to the tables before it, and can follow them one by one.
fn is_lateral_group(join: &Join, group: &FromClause) -> bool {
    let is_cross_join = join.on.is_none() && join.using.is_empty() && join.table.alias.is_none();
    is_cross_join
        && group.joins.len() < TABLES_MAX
        && group.joins.iter().all(|join| matches!(join.kind, JoinKind::Inner | JoinKind::Left))
        && (matches!(group.first.kind, TableKind::Lateral(_) | TableKind::Unnest { .. })
            || group.joins.iter().any(|join| matches!(join.table.kind, TableKind::Lateral(_))))
}

/// Checks a list of names for the columns of a table.
pub(super) fn check_name_count(names: &[Identifier], column_count: usize) -> Result<(), Error> {
    for (index, name) in names.iter().enumerate() {
        if names.len() != column_count {
            return Err(Error::of(
                SqlState::INVALID_COLUMN_REFERENCE,
                name.at,
                format!("there are {} names for {column_count} columns", names.len()),
            ));
        }
        if names[..index].iter().any(|other| other.text == name.text) {
            return Err(Error::of(
                SqlState::DUPLICATE_COLUMN,
                name.at,
                format!("there are two columns '{}'", name.text),
            ));
        }
    }
    Ok(())
}
