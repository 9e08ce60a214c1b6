//! `pg_catalog` and `information_schema`, as constant relations, with their types and functions.
//!
//! ```text
//!   snapshot                                 what one client may see, taken for one statement
//!   relation, relations.txt                  the columns of the client's relations and of the catalog's own
//!   pg_catalog, information_schema, types    their rows, collected in a `table`
//!   routine                                  the rows about functions
//!   marker, object_name                      `oid`, `regclass` and the other types that plans lack
//!   functions, expression                    calls and casts
//! ```
//!
//! A stored statement gets no snapshot, so its plan never depends on one.

mod client;
mod expression;
mod functions;
mod information_schema;
mod marker;
mod object_name;
mod pg_catalog;
mod relation;
mod routine;
mod snapshot;
mod table;
mod types;

pub use client::{ClientInfo, CursorInfo, ParameterChange, StatementInfo};
pub(super) use expression::{align, cast_from, compile, is_keyword, shift_index};
pub(super) use marker::{Marker, remove_markers, unmarked};
pub(super) use relation::find;
pub use relation::{Column, Relation};
pub use snapshot::SystemCatalog;
pub(super) use table::column_expr;

use crate::sql::{Identifier, Statement};

/// Whether a name refers to the system catalog, if a statement has that.
pub fn is_system_name(name: &Identifier) -> bool {
    name.has_system_schema() || find(name).is_some()
}

/// Whether a statement reads a relation that lists the columns of others.
pub fn lists_columns(statement: &Statement) -> bool {
    let mut relations = statement.kind.source_names().into_iter().filter_map(find);
    relations.any(|it| ["pg_attribute", "columns", "column_privileges"].contains(&it.name.as_str()))
}

/// Whether the catalog has a function of this name, in any case.
pub(super) fn has_function(name: &str) -> bool {
    functions::find(&name.to_lowercase()).is_some()
}
