//! Errors in a plan.

use leat_values::value::Type;

/// Why a stage or a decoder cannot be built from a plan.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error("the format KAFKA can't hold '{}', a {}", .column, .of)]
    KafkaFormatType { column: String, of: Type },
    #[error("the format KAFKA holds only one column, but '{}' is an additional one", .column)]
    KafkaFormatColumns { column: String },
    #[error("the plan has no merge stage")]
    NoGrouping,
    #[error("the plan has no join")]
    NoJoin,
    #[error("the window is neither slice-based nor a session")]
    UnsupportedWindow,
    #[error("unknown time zone '{zone}'; use an IANA name such as Europe/Berlin")]
    UnknownTimeZone { zone: String },
    #[error("a window must be at least 1 unit long, not {count}")]
    EmptyWindow { count: i64 },
    #[error("the statement of an earlier generation cannot be compiled")]
    MissingGeneration,
    #[error("the schema of the {part} cannot be used: {reason}")]
    Schema { part: &'static str, reason: String },
    #[error("the plan is invalid: {0}")]
    Invalid(&'static str),
}
