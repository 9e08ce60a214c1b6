//! The scopes of enclosing queries, as a subquery sees them.

use super::Scope;
use crate::compile::bind::{is_aggregate_call, is_subquery};
use crate::compile::logical::Hint;
use crate::compile::logical::lineage::Lineage;
use crate::sql::{Error, ErrorKind, Identifier};
use leat_plan::Field;
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::Type;
use sqlparser::ast;
use std::rc::Rc;

/// The value of a column that a grouped query has only before its aggregation.
pub(super) const UNGROUPED: Expr = Expr::Outer { level: usize::MAX, column: 0 };

fn refer_to_level(expr: &mut Expr, level: usize) {
    match expr {
        Expr::Column(column) => *expr = Expr::Outer { level, column: *column },
        _ => expr.for_each_child_mut(&mut |child| refer_to_level(child, level)),
    }
}

impl Scope {
    /// Returns this scope such that it tries the names of `next` before those of enclosing queries.
    pub(in crate::compile) fn within(mut self, mut next: Scope) -> Scope {
        if let Some(outer) = self.outer.take() {
            next.outer = Some(outer);
        }
        Scope { outer: Some(Rc::new(next)), ..self }
    }

    pub(in crate::compile) fn set_outer(&mut self, outer: Option<Rc<Scope>>) {
        self.outer = outer;
    }

    /// For the scope of a group row: lets subqueries name its keys as the aggregated `rows` do.
    pub(in crate::compile) fn set_grouped_rows(&mut self, mut rows: Scope, keys: &[Field]) {
        rows.for_each_value(&mut |_, value| {
            let key = keys.iter().position(|key| key.expr == value.expr);
            value.expr = key.map_or(UNGROUPED, |key| {
                crate::compile::postgresql::retyped(&value.expr, Expr::Column(key), &self.context)
            });
        });
        self.outer = rows.outer.take();
        self.grouped_rows = Some(Rc::new(rows));
    }

    /// The names that a subquery can use. Without decorrelation, there are no grouped rows.
    pub(in crate::compile) fn for_subquery(&self) -> Scope {
        let mut scope = self.clone();
        match scope.grouped_rows.take() {
            Some(rows) => Scope {
                computed: std::mem::take(&mut scope.computed),
                lineage: scope.lineage.clone(),
                ..Scope::clone(&rows)
            }
            .within(scope),
            None => scope,
        }
    }

    /// This scope with outer references to a level in place of its columns.
    pub(in crate::compile) fn to_outer(&self, level: usize) -> Scope {
        let mut scope = self.for_subquery();
        scope.level = Some(level);
        scope.for_each_value(&mut |_, value| refer_to_level(&mut value.expr, level));
        scope.computed.retain(|(expr, _)| is_aggregate_call(expr));
        scope.computed.iter_mut().for_each(|(_, value)| refer_to_level(&mut value.expr, level));
        if let Some(outer) = scope.outer.as_mut().filter(|outer| outer.level.is_none()) {
            *outer = Rc::new(outer.to_outer(level));
        }
        scope
    }

    /// This scope, and then those in which it looks for the names that it lacks.
    pub(super) fn chain(&self) -> impl Iterator<Item = &Scope> {
        std::iter::successors(Some(self), |scope| scope.outer.as_deref())
    }

    /// The lineage of an expression, also over enclosing queries and the right side of a join.
    pub(in crate::compile) fn hint(&self, expr: &Expr) -> Hint {
        if self.outer.is_none() && self.right_lineage.is_none() {
            return self.lineage.expr(expr);
        }
        self.hint_over(&self.lineage, expr)
    }

    /// Like [`Scope::hint`], with another row in place of its own.
    pub(in crate::compile) fn hint_over(&self, own: &Lineage, expr: &Expr) -> Hint {
        let (mut expr, mut row) = (expr.clone(), Lineage::default());
        self.gather_columns(own, &mut expr, &mut row);
        row.expr(&expr)
    }

    /// Turns each column that an expression refers to, wherever it is, into a column of `row`.
    fn gather_columns(&self, own: &Lineage, expr: &mut Expr, row: &mut Lineage) {
        let hint = match (&*expr, &self.right_lineage) {
            (Expr::Column(column), Some((first, right))) if column >= first => {
                right.expr(&Expr::Column(column - first))
            }
            (Expr::Outer { level, column }, _)
                if let Some(outer) = self.chain().find(|it| it.level == Some(*level)) =>
            {
                outer.lineage.expr(&Expr::Column(*column))
            }
            (Expr::Column(_), _) => own.expr(expr),
            _ => return expr.for_each_child_mut(&mut |child| self.gather_columns(own, child, row)),
        };
        *expr = Expr::Column(row.0.len());
        row.0.push(hint);
    }

    /// The level of the query that has a column.
    pub(in crate::compile) fn level_of(&self, name: &Identifier, own_level: usize) -> Option<usize> {
        self.chain().find(|scope| scope.find(name).is_some()).map(|scope| scope.level.unwrap_or(own_level))
    }

    /// The level of the query that has a table.
    pub(in crate::compile) fn level_of_table(&self, name: &Identifier, own_level: usize) -> Option<usize> {
        let is_named = |table: &Scope| table.qualifiers.iter().any(|qualifier| name.matches(qualifier));
        let scope = self.chain().find(|scope| is_named(scope) || scope.sides.iter().any(is_named))?;
        Some(scope.level.unwrap_or(own_level))
    }

    /// The error for the first part of a name, which could be a table or a struct.
    pub(in crate::compile) fn unknown_qualifier(&self, name: &Identifier) -> Error {
        let tables = self.chain().flat_map(|scope| scope.sides.iter().chain([scope])).flat_map(|it| &it.qualifiers);
        let structs = self.chain().flat_map(|it| &it.columns).filter(|(_, it)| matches!(it.data_type, Type::Struct(_)));
        let error =
            Error::of(SqlState::UNDEFINED_TABLE, name.at, format!("there is no table or column '{}'", name.text))
                .with_kind(ErrorKind::UnknownQualifier(name.text.clone()));
        error.suggest(&name.text, Vec::from_iter(tables.chain(structs.map(|(name, _)| name)).map(String::as_str)))
    }

    /// Adds the remedy to the error of a later table in `FROM` that has named one of these.
    pub(in crate::compile) fn suggest_lateral(&self, error: Error) -> Error {
        let Some(ErrorKind::UnknownQualifier(unknown)) = error.kind.as_deref() else { return error };
        let mut tables = self.sides.iter().chain([self]).flat_map(|table| &table.qualifiers);
        if !tables.any(|name| name.eq_ignore_ascii_case(unknown)) {
            return error;
        }
        let remedy = "LATERAL before a subquery that uses earlier tables, outside of nested, RIGHT and FULL joins";
        Error { nearest: None, ..error }.expected(remedy)
    }

    /// Makes the first columns the first hidden ones, which they remain in further joins.
    pub(in crate::compile) fn hide_first(&mut self, count: usize) {
        self.columns[..self.declared_count].rotate_left(count);
        self.declared_count -= count;
    }

    /// Undoes [`Scope::hide_first`].
    pub(in crate::compile) fn restore_first(&mut self, count: usize) {
        self.declared_count += count;
        self.columns[..self.declared_count].rotate_right(count);
    }

    /// Whether an expression is a subquery whose value the row does not have.
    pub(in crate::compile) fn lacks_subquery(&self, expr: &ast::Expr) -> bool {
        is_subquery(expr) && self.find_computed(expr).is_none()
    }
}
