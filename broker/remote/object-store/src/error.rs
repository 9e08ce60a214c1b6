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
    #[error("{0}; see `leat cluster health`")]
    Claim(#[from] crate::ClaimError),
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
    /// The server has responded that it is overloaded or has failed.
    #[error("{0}")]
    Unavailable(String),
    /// There was no usable response, which a wrong endpoint also causes.
    #[error("{0}")]
    Transient(String),
    /// A mount or a credential service is absent. That is a mistake, unless it was there before.
    #[error("{0}")]
    Inaccessible(String),
    /// A response that is not understood. Another attempt may succeed, but waiting does not help.
    #[error("{0}")]
    Unexpected(String),
    #[error("{0}")]
    Permanent(String),
}
