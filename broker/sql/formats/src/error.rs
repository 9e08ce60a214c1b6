//! Errors in the bytes of a key, a value or a header.

use leat_values::expr::{Diagnosis, EvalError};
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
    /// The JSON parser's error also has the position in the record.
    #[error("{}", .json.as_ref().map_or_else(|| format!("field '{column}': {mismatch}"), ToString::to_string))]
    FieldType { column: String, mismatch: String, json: Option<serde_json::Error> },
    #[error("expected {of}, found {} bytes", .length)]
    Length { of: Type, length: usize },
    #[error("expected {of}, found invalid UTF-8")]
    NotAString { of: Type },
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
pub struct DecodeError(pub String, pub Box<Diagnosis>);

impl DecodeError {
    pub fn new(reason: String) -> DecodeError {
        DecodeError(reason, Box::default())
    }

    /// `part` is "key" or "value".
    pub(super) fn unreadable(part: &str, reason: &str) -> DecodeError {
        DecodeError(format!("the {part}: {reason}"), Box::new(Diagnosis::Unreadable))
    }
}

impl FormatError {
    /// `part` is "key" or "value".
    pub(super) fn in_part(self, part: &str) -> DecodeError {
        let reason = format!("the {part}: {self}");
        let diagnosis = match self {
            FormatError::FieldType { column, mismatch, .. } => Diagnosis::TypeMismatch { column, mismatch },
            _ => Diagnosis::Unreadable,
        };
        DecodeError(reason, Box::new(diagnosis))
    }

    pub(super) fn field_type(column: &str, mismatch: String) -> FormatError {
        FormatError::FieldType { column: column.to_owned(), mismatch, json: None }
    }
}

impl From<EvalError> for DecodeError {
    fn from(EvalError(reason, class): EvalError) -> Self {
        DecodeError(reason, Box::new(class.diagnosis))
    }
}

impl From<DecodeError> for EvalError {
    fn from(DecodeError(reason, diagnosis): DecodeError) -> Self {
        EvalError::new(reason).with_diagnosis(*diagnosis)
    }
}
