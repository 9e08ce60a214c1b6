//! Errors in the bytes of a key, a value or a header.

use leat_values::expr::EvalError;
use leat_values::value::Type;

/// Why bytes cannot be decoded in their format.
#[derive(Debug, thiserror::Error)]
pub(super) enum FormatError {
    #[error("not UTF-8")]
    NotUtf8,
    #[error("a quote is not closed")]
    UnclosedQuote,
    #[error("text follows a closing quote")]
    TextAfterQuote,
    #[error("there are only {place} fields")]
    TooFewFields { place: usize },
    #[error("field '{}': expected {}, found '{part}'", .name, .of)]
    FieldType { name: String, of: Type, part: String },
    #[error("expected {of}, found {} bytes", .length)]
    Length { of: Type, length: usize },
    #[error("expected {of}, found invalid UTF-8")]
    NotAString { of: Type },
    #[error("field '{}': {why}", .name)]
    InField { name: String, why: Box<FormatError> },
    #[error("it is too short to end in a window")]
    NoWindow,
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Payload(#[from] leat_schema::InvalidPayload),
}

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
