//! Errors of the store. They name the cause and the remedy, and never contain credentials.

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("invalid object store configuration: {0}")]
    Config(String),
    #[error("{0:?} is not a valid object name")]
    InvalidName(String),
    /// The store was reached and has no such object.
    #[error("the object store has no object {0}")]
    NotFound(String),
    /// `request` is the operation and the object's URL.
    #[error("cannot {request}: {cause}")]
    Request { request: String, cause: String },
    #[error("the object store's client has shut down")]
    Closed,
}

impl Error {
    /// Whether the object does not exist. A missing bucket or directory is a different error.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::NotFound(_))
    }
}

/// Why one attempt of a request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("no such object")]
    NotFound,
    /// Another attempt may succeed.
    #[error("{0}")]
    Transient(String),
    #[error("{0}")]
    Permanent(String),
}
