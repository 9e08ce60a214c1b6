//! Why an operation of a mirror has failed.

use std::fmt::{self, Display};

use leat_metadata::{ApiError, RecordError};
use leat_protocol::ErrorCode;

#[derive(Debug, Clone)]
pub(crate) struct Error {
    code: ErrorCode,
    message: String,
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// No client repeats a request after it.
    pub(crate) fn new(message: impl Display) -> Error {
        Error { code: ErrorCode::POLICY_VIOLATION, message: message.to_string() }
    }

    /// The command repeats its request.
    pub(crate) fn not_yet(message: impl Display) -> Error {
        Error { code: ErrorCode::OPERATION_NOT_ATTEMPTED, message: message.to_string() }
    }

    pub(crate) fn of_source(error: impl Display) -> Error {
        Error::new(format!("the source: {error}"))
    }

    pub(crate) fn of_target(error: impl Display) -> Error {
        Error::new(format!("this cluster: {error}"))
    }
}

impl Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Error {
        Error { code: error.code, message: error.message.to_string() }
    }
}

impl From<RecordError> for Error {
    fn from(error: RecordError) -> Error {
        Error { code: error.error_code(), message: error.to_string() }
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> ApiError {
        ApiError::new(error.code, error.message)
    }
}
