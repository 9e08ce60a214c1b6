//! The errors of this crate.

use leat_metadata::ApiError;
use leat_protocol::ErrorCode;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Store(#[from] leat_object_store::Error),
    #[error("object {name} is missing")]
    Missing { name: String },
    #[error("object {name} is damaged: {reason}")]
    Damaged { name: String, reason: String },
    #[error("the backup left out partition {partition}: {reason}")]
    Omitted { partition: String, reason: String },
    #[error("object {name} has format {version}, which a later release of Leat wrote; use that release")]
    NewerFormat { name: String, version: u16 },
    #[error("there is no restore point {id}; `leat backup list` shows the existing ones")]
    UnknownPoint { id: String },
    #[error("there are no restore points; `leat backup` takes one")]
    NoPoints,
    #[error("broker {node} is unreachable")]
    Unreachable { node: i32 },
    /// Another replica leads the partition in the next attempt.
    #[error("broker {node}: {reason}")]
    CorruptLeader { node: i32, reason: String },
    #[error(transparent)]
    Log(#[from] leat_storage::Error),
    /// A backup could not be completed, for the reason given.
    #[error("{0}")]
    Failed(String),
}

impl Error {
    pub(crate) fn damaged(name: &str, reason: impl ToString) -> Error {
        Error::Damaged { name: name.to_owned(), reason: reason.to_string() }
    }

    /// Whether an object is missing or has the wrong content, so that a retry cannot succeed.
    pub fn is_damage(&self) -> bool {
        matches!(self, Error::Missing { .. } | Error::Damaged { .. } | Error::Omitted { .. })
    }
}

/// No code is retryable, so that a client reports the cause instead of a timeout.
impl From<Error> for ApiError {
    fn from(error: Error) -> ApiError {
        let code = match error {
            Error::UnknownPoint { .. } | Error::NoPoints => ErrorCode::RESOURCE_NOT_FOUND,
            _ => ErrorCode::UNKNOWN_SERVER_ERROR,
        };
        ApiError::new(code, error.to_string())
    }
}
