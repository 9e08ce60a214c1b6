//! Binds a subquery again once its names have shown that the first plan does not apply. What an
//! attempt has found is remembered, so nested subqueries do not take exponential time.

use crate::compile::bind::Binder;
use crate::sql::{Error, Query};
use sqlparser::ast;
use std::sync::Arc;

/// A plan that is cheaper than the general one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shortcut {
    Direct,
    /// A subquery in `ON` is computed on this side, before the join.
    Side(usize),
}

/// What earlier attempts have found out about subqueries.
#[derive(Default)]
pub(in crate::compile::bind) struct Attempts {
    failures: Vec<(Arc<Query>, Shortcut)>,
    /// The aggregates within a subquery that belong to its enclosing query.
    outer_aggregates: Vec<(Arc<Query>, ast::Expr)>,
}

impl Attempts {
    pub(super) fn add_outer_aggregate(&mut self, subquery: &Arc<Query>, call: &ast::Expr) {
        if !self.outer_aggregates.iter().any(|(other, known)| Arc::ptr_eq(other, subquery) && known == call) {
            self.outer_aggregates.push((subquery.clone(), call.clone()));
        }
    }

    fn aggregates_of(&self, query: &Query) -> Vec<ast::Expr> {
        let is_own = |subquery: &Arc<Query>| query.subqueries.iter().any(|own| Arc::ptr_eq(own, subquery));
        self.outer_aggregates.iter().filter(|(subquery, _)| is_own(subquery)).map(|(_, call)| call.clone()).collect()
    }
}

impl Binder<'_> {
    /// Removes what `bind` has added if it fails. That still counts for the size of the statement.
    fn undo_on_error<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        let (node_count, scan_count, notice_count) = (self.graph.nodes.len(), self.scans.len(), self.notices.len());
        let windowed_aggregate_count = self.windowed_aggregate_count;
        bind(self).inspect_err(|_| {
            self.graph.nodes.truncate(node_count);
            self.scans.truncate(scan_count);
            self.notices.truncate(notice_count);
            self.unlimited_ranks.retain(|(node, _)| *node < node_count);
            self.windowed_aggregate_count = windowed_aggregate_count;
        })
    }

    /// Returns `None` if a shortcut does not apply. Without decorrelation, there is no other plan.
    pub(super) fn attempt<T>(
        &mut self,
        query: &Arc<Query>,
        shortcut: Shortcut,
        bind: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        if !self.session.corrections().decorrelates_subqueries {
            return bind(self).map(Some);
        }
        if self.attempts.failures.iter().any(|(other, failed)| Arc::ptr_eq(other, query) && *failed == shortcut) {
            return Ok(None);
        }
        Ok(self.undo_on_error(bind).inspect_err(|_| self.attempts.failures.push((query.clone(), shortcut))).ok())
    }

    /// Calls `bind` with the aggregates of a query that are in its subqueries, until all are known.
    pub(in crate::compile::bind) fn with_nested_aggregates<T>(
        &mut self,
        query: &Query,
        bind: impl Fn(&mut Self, &[ast::Expr]) -> Result<T, Error>,
    ) -> Result<T, Error> {
        loop {
            let calls = self.attempts.aggregates_of(query);
            let result = self.undo_on_error(|binder| bind(binder, &calls));
            if result.is_ok() || self.attempts.aggregates_of(query).len() == calls.len() {
                return result;
            }
        }
    }
}
