//! Flat queries: one `SELECT` over a named source, with at most one `UNNEST` and one join with a
//! named table. Semantics versions 1 and 2 have no others.

use super::{AsOf, FromClause, Identifier, Join, Query, TableKind, TableReference};
use leat_plan::graph::JoinKind;
use sqlparser::ast::Expr;
use sqlparser::tokenizer::Location;

/// The join of a flat query: `[LEFT] JOIN table [alias] [WAIT duration] ON condition`.
#[derive(Debug, Clone, PartialEq)]
pub struct JoinClause {
    /// The joined table.
    pub table: Identifier,
    /// Its alias.
    pub alias: Option<Identifier>,
    /// `LEFT JOIN`.
    pub outer: bool,
    /// `ON`.
    pub on: Box<Expr>,
    /// The duration of `WAIT`, in milliseconds.
    pub wait_ms: Option<i64>,
    /// `FOR SYSTEM_TIME AS OF column [RETENTION duration]`.
    pub as_of: Option<AsOf>,
}

impl TableReference {
    /// The name of the table, or of the table in its window function.
    fn name(&self) -> Option<&Identifier> {
        match &self.kind {
            TableKind::Named(name, _) => Some(name),
            TableKind::Window(input, _) => input.name(),
            _ => None,
        }
    }
}

impl Join {
    /// Whether the right side is `UNNEST`.
    pub fn is_unnest(&self) -> bool {
        matches!(self.table.kind, TableKind::Unnest { .. })
    }

    /// Whether the join uses all columns that both sides have.
    pub fn is_natural(&self) -> bool {
        matches!(&self.using[..], [name] if name.text == "*" && !name.quoted)
    }

    /// What a flat query cannot have of this join.
    fn nested_form(&self) -> Option<&'static str> {
        let is_cross_join = self.kind == JoinKind::Inner && self.on.is_none() && self.using.is_empty();
        match &self.table.kind {
            TableKind::Unnest { arrays, with_ordinality } => {
                let is_simple = arrays.len() == 1 && self.table.columns.len() == 1 && !with_ordinality;
                (!is_cross_join || !is_simple).then_some("this form of UNNEST")
            }
            TableKind::Named(..) => match self.kind {
                JoinKind::Right => Some("RIGHT JOIN"),
                JoinKind::Full => Some("FULL JOIN"),
                _ if self.within.is_some() => Some("WITHIN"),
                _ if self.on.is_none() => Some("a join without ON"),
                _ => None,
            },
            _ => Some("a join with anything but a named table"),
        }
    }
}

impl Query {
    /// The joins of `FROM`.
    pub fn joins(&self) -> &[Join] {
        self.from.as_ref().map_or(&[], |from| &from.joins)
    }

    /// The name of the first table.
    pub fn source(&self) -> Option<&Identifier> {
        self.from.as_ref()?.first.name()
    }

    /// The alias of the first table.
    pub fn alias(&self) -> Option<&Identifier> {
        self.from.as_ref()?.first.alias.as_ref()
    }

    /// The join of a flat query.
    pub fn join(&self) -> Option<JoinClause> {
        let join = self.joins().iter().find(|join| !join.is_unnest())?;
        Some(JoinClause {
            table: join.table.name()?.clone(),
            alias: join.table.alias.clone(),
            outer: join.kind == JoinKind::Left,
            on: join.on.clone()?,
            wait_ms: join.wait_ms,
            as_of: join.as_of.clone(),
        })
    }

    /// The array and the column of a flat query's `CROSS JOIN UNNEST(array) AS t (column)`.
    pub fn unnest(&self) -> Option<(&Expr, &Identifier)> {
        self.joins().iter().rev().find_map(|join| match &join.table.kind {
            TableKind::Unnest { arrays, .. } => arrays.first().zip(join.table.columns.first()),
            _ => None,
        })
    }

    /// The first part of the query that makes it other than flat.
    pub fn nested_form(&self) -> Option<(Location, &'static str)> {
        if let Some(form) = self.extended_form {
            return Some((self.at, form));
        }
        if let Some(table) = self.with.first() {
            return Some((table.name.at, "WITH"));
        }
        if let Some(subquery) = self.subqueries.first() {
            return Some((subquery.at, "a subquery"));
        }
        if !self.order_by.is_empty() {
            return Some((self.at, "ORDER BY"));
        }
        let FromClause { first, joins } = self.from.as_ref()?;
        match first.kind {
            TableKind::SetOperations(..) => return Some((first.at, "UNION, INTERSECT or EXCEPT")),
            _ if first.name().is_none() => return Some((first.at, "this form of FROM")),
            _ => {}
        }
        let second_join = joins.iter().filter(|join| !join.is_unnest()).nth(1);
        let second_join = second_join.map(|join| (join.table.at, "a second join"));
        joins.iter().find_map(|join| Some((join.table.at, join.nested_form()?))).or(second_join)
    }

    /// The same query with nothing but its items. Without `FROM`, versions 1 and 2 ignore the rest.
    pub(crate) fn only_items(&self) -> Result<Query, super::Error> {
        let mut query = super::nested::select_all(self.at)?;
        query.select.projection.clone_from(&self.select.projection);
        Ok(query)
    }

    /// `SELECT *` from one of this query's tables.
    pub(crate) fn only_table(&self, table: &TableReference) -> Result<Query, super::Error> {
        let from = Some(FromClause { first: table.clone(), joins: Vec::new() });
        Ok(Query { from, subqueries: self.subqueries.clone(), ..super::nested::select_all(table.at)? })
    }

    /// The same query with the window function of its first table, if any, as its window clause.
    pub fn with_window_clause(&self) -> Query {
        let mut query = self.clone();
        if let Some(FromClause { first, .. }) = &mut query.from
            && let TableKind::Window(input, window) = first.kind.clone()
        {
            first.kind = input.kind;
            query.window.get_or_insert(*window);
        }
        query
    }
}
