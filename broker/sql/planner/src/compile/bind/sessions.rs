//! The window function `SESSION`, where the aggregation after it cannot form the sessions itself.

use super::Binder;
use super::check::group_by;
use super::group::window_column;
use super::materialized_view::not_maintainable;
use super::relation::{Relation, field_of};
use crate::compile::session::Session;
use crate::notice::{Code, Notice};
use crate::sql::{Error, Identifier, Query, TableKind, WindowClause};
use leat_plan::graph::{NodeKind, Over};
use leat_plan::{Field, Window};
use sqlparser::ast;

/// The first table of a query, if that is the function `SESSION`.
pub(super) fn session_function(query: &Query) -> Option<&WindowClause> {
    match &query.from.as_ref()?.first.kind {
        TableKind::Window(_, clause) if matches!(clause.shape, Window::Session { .. }) => Some(clause),
        _ => None,
    }
}

/// Whether a query has sessions by other columns than those of its groups. In early editions,
/// `PARTITION BY` is ignored.
pub(super) fn regroups_sessions(query: &Query, session: &Session) -> bool {
    let Some(clause) = session_function(query).filter(|_| session.corrections().has_partitioned_sessions) else {
        return false;
    };
    let table = query.alias().or(query.source());
    let is_column = |key: &ast::Expr, column: &Identifier| match key {
        ast::Expr::Identifier(name) => column.matches(&name.value),
        ast::Expr::CompoundIdentifier(parts) => matches!(&parts[..], [qualifier, name]
            if column.matches(&name.value) && table.is_some_and(|table| table.matches(&qualifier.value))),
        _ => false,
    };
    let keys = || group_by(query).iter().filter(|key| window_column(key).is_none());
    keys().any(|key| !clause.partition_by.iter().any(|column| is_column(key, column)))
        || clause.partition_by.iter().any(|column| !keys().any(|key| is_column(key, column)))
}

impl Binder<'_> {
    /// The operator that appends the bounds of each row's session.
    pub(super) fn sessions(
        &mut self,
        input: &mut Relation,
        clause: &WindowClause,
        time: usize,
        gap_ms: i64,
    ) -> Result<NodeKind, Error> {
        if self.is_materialized_view {
            let error = not_maintainable(clause.at, "the single rows of a SESSION");
            return Err(error.expected("GROUP BY window_start, window_end and the columns of PARTITION BY"));
        }
        if !self.session.corrections().has_partitioned_sessions {
            let error = Error::at(clause.at, "SESSION is only supported as the input of an aggregation");
            return Err(error.expected("GROUP BY window_start, window_end, and neither in WHERE, ON or an aggregate"));
        }
        let columns: Vec<&str> = clause.partition_by.iter().map(|name| name.text.as_str()).collect();
        self.context.note(match columns.is_empty() {
            true => Notice::new(Code::Semantics, "SESSION has no PARTITION BY, so all rows share its sessions."),
            false => Notice::new(
                Code::Semantics,
                format!("Sessions are formed by PARTITION BY {}, not by GROUP BY.", columns.join(", ")),
            ),
        });
        let keys = clause.partition_by.iter().map(|name| Ok(field_of(name.text.clone(), input.scope.column(name)?)));
        let keys: Vec<Field> = keys.collect::<Result<_, Error>>()?;
        let keys = self.append(input, &keys)?;
        // As in an aggregation, a row is late only if a session of its own would have ended.
        let (grace_ms, session_gap_ms) = (gap_ms, Some(gap_ms));
        let over = Over {
            keys,
            time,
            micros_time: None,
            grace_ms,
            frames: Vec::new(),
            lags: Vec::new(),
            session_gap_ms,
            ttl_ms: None,
        };
        Ok(NodeKind::Over(Box::new(over)))
    }
}
