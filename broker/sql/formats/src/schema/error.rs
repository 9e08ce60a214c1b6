//! Errors in relating a schema to columns.

use leat_schema::{InvalidPayload, SchemaType};
use leat_values::logical::ParseTypeError;

/// Why a schema cannot be used for columns, or be derived from them. Callers name the schema.
#[derive(Debug, thiserror::Error)]
pub enum SchemaError {
    #[error("it is not registered")]
    NotRegistered,
    /// The schema cannot be found or parsed.
    #[error("{0}")]
    Unresolved(String),
    #[error("its type is {}, not {}", .found.name(), .expected.name())]
    OtherType { found: SchemaType, expected: SchemaType },
    /// A Protobuf file has no message of this name.
    #[error(transparent)]
    UnknownMessage(InvalidPayload),
    #[error(transparent)]
    UnknownColumnType(#[from] ParseTypeError),
    /// A type or a name has no counterpart on the other side.
    #[error("{0}")]
    Incompatible(String),
}
