//! Views: named queries that their readers inline.

use super::catalog::Definition;
use super::session::{MATERIALIZED_SETTING, Session};
use crate::sql::{Identifier, Query};

/// A view's query, with everything that gave it its meaning when it was defined.
#[derive(Debug, Clone, PartialEq)]
pub struct View {
    pub(super) query: Query,
    /// The names of its columns; empty for those of the query.
    pub(super) columns: Vec<Identifier>,
    pub(super) session: Session,
    /// The streams, tables and views that the query names.
    pub(super) inputs: Vec<Definition>,
}

impl View {
    /// Whether the view also has its own pipeline and topic.
    pub fn is_materialized(&self) -> bool {
        self.session.get(MATERIALIZED_SETTING) == Some("true")
    }

    /// The streams, tables and views that the view reads, directly or through other views.
    pub fn inputs(&self) -> Vec<&Definition> {
        let nested = self.inputs.iter().filter_map(|input| input.view.as_deref()).flat_map(View::inputs);
        self.inputs.iter().chain(nested).collect()
    }
}
