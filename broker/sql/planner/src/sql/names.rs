//! Finds the names in a statement that must refer to a stream, table or view.

use super::{FromClause, Identifier, Query, StatementKind, TableKind, TableReference};
use sqlparser::ast::{Expr, GroupByExpr, SelectItem};
use std::sync::Arc;

impl StatementKind {
    /// The name after `INSERT INTO`.
    pub fn insert_target(&self) -> Option<&Identifier> {
        match self {
            StatementKind::InsertSelect { into, .. } | StatementKind::InsertValues { into, .. } => Some(into),
            _ => None,
        }
    }

    /// The names whose columns the statement needs, without those that its `WITH` clauses define.
    pub fn source_names(&self) -> Vec<&Identifier> {
        self.collect(NameCollector::default()).names
    }

    /// Like [`StatementKind::source_names`], without the names in common tables that nothing reads.
    pub fn used_source_names(&self) -> Vec<&Identifier> {
        self.collect(NameCollector { skips_unused: true, ..NameCollector::default() }).names
    }

    /// The tables in `FROM` that have one of the [`StatementKind::source_names`].
    pub(super) fn named_tables(&self) -> Vec<(&Identifier, &TableReference)> {
        self.collect(NameCollector::default()).tables
    }

    fn collect<'a>(&'a self, mut collector: NameCollector<'a>) -> NameCollector<'a> {
        match self {
            StatementKind::Select(query) => collector.query(query),
            StatementKind::CreateAs(create) => collector.query(&create.query),
            StatementKind::InsertSelect { into, query, .. } => {
                collector.names.push(into);
                collector.query(query);
            }
            StatementKind::InsertValues { into: name, .. }
            | StatementKind::CreateIndex { table: name, .. }
            | StatementKind::Describe { name, .. }
            | StatementKind::Refresh(name)
            | StatementKind::ShowCreate { name, is_stream: true } => collector.names.push(name),
            StatementKind::AssertRow(assert) => collector.names.push(&assert.source),
            StatementKind::Define(define) => collector.names.extend(&define.input),
            StatementKind::Explain(statement) => return statement.kind.collect(collector),
            _ => {}
        }
        collector
    }
}

impl Query {
    /// The expressions of this query and of all queries in it.
    pub(crate) fn all_expressions(&self) -> Vec<&Expr> {
        let mut collector = NameCollector::default();
        collector.query(self);
        collector.exprs
    }

    /// Like [`StatementKind::source_names`], for a query.
    pub(crate) fn source_names(&self) -> Vec<&Identifier> {
        let mut collector = NameCollector::default();
        collector.query(self);
        collector.names
    }
}

#[derive(Default)]
struct NameCollector<'a> {
    names: Vec<&'a Identifier>,
    tables: Vec<(&'a Identifier, &'a TableReference)>,
    exprs: Vec<&'a Expr>,
    /// The common tables that are in scope, each with the names that count once it is read.
    common_tables: Vec<(&'a Identifier, Vec<&'a Identifier>)>,
    skips_unused: bool,
}

impl<'a> NameCollector<'a> {
    fn query(&mut self, query: &'a Query) {
        let select = &query.select;
        self.exprs.extend(select.projection.iter().filter_map(super::walk::item_expr));
        for item in &select.projection {
            if let SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options) = item {
                self.exprs.extend(options.opt_replace.iter().flat_map(|replace| &replace.items).map(|it| &it.expr));
            }
        }
        self.exprs.extend([&select.selection, &select.having, &select.qualify].into_iter().flatten());
        self.exprs.extend(query.partition_by.iter().chain(query.order_by.iter().map(|order| &order.expr)));
        if let GroupByExpr::Expressions(keys, _) = &select.group_by {
            self.exprs.extend(keys);
        }
        let outer_count = self.common_tables.len();
        for table in &query.with {
            self.common_tables.extend(table.is_recursive.then_some((&table.name, Vec::new())));
            let first = self.names.len();
            self.query(&table.query);
            let mut names = if self.skips_unused { self.names.split_off(first) } else { Vec::new() };
            // Duplicates would multiply in a chain of common tables.
            names.sort_by_key(|name| std::ptr::from_ref(*name));
            names.dedup_by(|a, b| std::ptr::eq(*a, *b));
            self.common_tables.push((&table.name, names));
        }
        if let Some(from) = &query.from {
            self.tables(from, query);
        }
        query.subqueries.iter().for_each(|subquery| self.query(subquery));
        self.common_tables.truncate(outer_count);
    }

    fn tables(&mut self, from: &'a FromClause, query: &Query) {
        self.exprs.extend(from.joins.iter().filter_map(|join| join.on.as_deref()));
        self.table(&from.first, query);
        from.joins.iter().for_each(|join| self.table(&join.table, query));
    }

    fn table(&mut self, table: &'a TableReference, query: &Query) {
        match &table.kind {
            TableKind::Named(name, _)
                if name.schema.is_none() && self.common_tables.iter().any(|(common, _)| name.matches(&common.text)) =>
            {
                let tables = self.common_tables.iter().filter(|(common, _)| name.matches(&common.text));
                self.names.extend(tables.flat_map(|(_, names)| names.iter().copied()));
            }
            TableKind::Named(name, _) => {
                self.names.push(name);
                self.tables.push((name, table));
            }
            TableKind::Subquery(subquery) | TableKind::Lateral(subquery) => self.operand(subquery, query),
            TableKind::Window(input, _) => self.table(input, query),
            TableKind::MatchRecognize(input, clause) => {
                self.exprs.extend(clause.expressions());
                self.table(input, query);
            }
            TableKind::Nested(from) => self.tables(from, query),
            TableKind::SetOperations(first, operations) => {
                self.operand(first, query);
                operations.iter().for_each(|operation| self.operand(&operation.query, query));
            }
            TableKind::Values(_) | TableKind::Series { .. } => {}
            TableKind::Unnest { arrays, .. } => self.exprs.extend(arrays),
        }
    }

    /// Visiting a query in `FROM` that is also in [`Query::subqueries`] would take exponential time.
    fn operand(&mut self, operand: &'a Arc<Query>, query: &Query) {
        if !query.subqueries.iter().any(|subquery| Arc::ptr_eq(subquery, operand)) {
            self.query(operand);
        }
    }
}

/// Whether a text in lower case has a word, in any case.
pub fn has_word(text: &str, word: &str) -> bool {
    let (word, is_in_word) = (word.to_lowercase(), |char: char| char.is_alphanumeric() || char == '_');
    text.match_indices(&word)
        .any(|(at, _)| !text[..at].ends_with(is_in_word) && !text[at + word.len()..].starts_with(is_in_word))
}
