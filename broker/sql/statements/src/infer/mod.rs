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

    /// Whether a declaration can have the types of feature level 5. That of a query is not stored.
    fn has_level_5(self) -> bool {
        self.server().image().level() >= leat_metadata::INTEGRITY_LEVEL
            || self.settings.contains_key(leat_planner::compile::ENGINE_SETTING)
    }

    /// Inference needs the standard dialect, ISO 8601 timestamps, and leaders that take samples.
    fn can_infer(self) -> bool {
        leat_sql_catalog::rules_version(self.settings) >= leat_sql_catalog::GRAPH_RULES_VERSION
    }
}
