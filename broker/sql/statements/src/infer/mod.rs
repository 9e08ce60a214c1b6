//! Infers columns from a sample of a topic's records.
//!
//! ```text
//!   topic --sample--> schema --declaration--> text of CREATE STREAM --planner--> definition
//! ```
//!
//! The result is always statement text, so a stored statement never depends on records. Nothing here
//! reads a topic without READ permission, or reveals that it exists without DESCRIBE permission.

mod absent_columns;
mod debezium;
mod declaration;
mod hidden_topics;
mod names;
mod outliers;
mod registered;
mod sample;
pub(super) mod stored_streams;
mod undeclared;
mod usage;

pub(super) use self::absent_columns::{list, report as report_absent_columns};
pub(super) use self::declaration::{add_columns, has_header_types};
pub(super) use self::hidden_topics::report as report_hidden_topics;
pub(super) use self::names::suggest_quotes;
pub(super) use self::registered::record_types;
pub(super) use self::undeclared::{UndeclaredTopics, definition_of, widening_hint};

use leat_config::Overrides;
use leat_node::server::Server;

use crate::EventSender;
use crate::authorization::SqlAuthorizer;

/// The client and the statement that columns are inferred for.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) authorizer: &'a SqlAuthorizer<'a>,
    /// The effective settings of the statement.
    pub(super) settings: &'a Overrides,
    pub(super) out: &'a EventSender,
    pub(super) pipelines: &'a leat_sql_runtime::Pipelines,
}

impl<'a> Context<'a> {
    fn server(self) -> &'a Server {
        self.authorizer.server
    }

    /// Inference needs the standard dialect and ISO 8601 timestamps.
    fn can_infer(self) -> bool {
        leat_planner::compile::Corrections::of(self.settings).infers_columns
    }
}
