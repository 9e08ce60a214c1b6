//! Decodes records to rows, and encodes results as records.
//!
//! A decoder builds only the columns that its plan uses, and never an intermediate document.

pub mod debezium;
mod decode;
mod delimited;
mod display;
mod encode;
mod error;
pub mod infer;
pub(crate) mod iso8601;
mod json;
mod kafka;
mod key_check;
pub(crate) mod lockstep;
pub(crate) mod micros;
mod object;
mod push_result;
mod scalar;
pub mod schema;
mod transcoder;
mod warning;
mod warnings;
mod windowed_key;

pub use decode::{Decoder, Header, RecordInput};
pub use display::to_json;
pub use encode::{encode, encode_unwrapped};
pub use json::from_json;
pub(crate) use json::read_value as read_json_value;
pub(crate) use kafka::{try_read as read_primitive, write as write_primitive};
pub(crate) use key_check::KeyCheck;
pub use object::ObjectReader;
pub use push_result::{object_to_push_json, to_push_json};
pub(crate) use scalar::ReadOptions;
pub use transcoder::Transcoder;
pub use warning::{Warning, WarningKind};
pub use warnings::{WarningCounter, Warnings};
pub use windowed_key::append_window;

use leat_values::expr::EvalError;

/// Why a record cannot be decoded to a row. The record goes to the rejected-records topic with this
/// reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(pub String);

impl DecodeError {
    /// If a reason says that a value does not fit its column: the column, and what was expected and
    /// found. It takes the text, because that is all that the side output of a record has.
    pub fn type_mismatch(reason: &str) -> Option<(&str, &str)> {
        let field = reason.strip_prefix("the value: field '").or_else(|| reason.strip_prefix("the key: field '"))?;
        let (column, mismatch) = field.split_once("': ")?;
        // The JSON parser appends its position in the record.
        let mismatch = mismatch.rsplit_once(" at line ").map_or(mismatch, |(mismatch, _)| mismatch);
        (mismatch.starts_with("expected ") && mismatch.contains(", found ")).then_some((column, mismatch))
    }
}

impl From<EvalError> for DecodeError {
    fn from(EvalError(reason, _): EvalError) -> Self {
        DecodeError(reason)
    }
}

impl From<DecodeError> for EvalError {
    fn from(DecodeError(reason): DecodeError) -> Self {
        EvalError::new(reason)
    }
}

#[cfg(test)]
pub(crate) mod tests;
