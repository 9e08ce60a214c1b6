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
    Request { request: String, cause: String, kind: RequestErrorKind },
    #[error("{0}; see `leat cluster health`")]
    Claim(#[from] crate::ClaimError),
    #[error("the object store's client has shut down")]
    Closed,
}

/// What a failed request shows about the store and the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestErrorKind {
    /// The store is unreachable or overloaded.
    Outage,
    /// The disk of a directory reports that it has lost the data.
    Media,
    /// Such as a refusal. The object may be intact.
    Other,
}

impl Error {
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Request { kind: RequestErrorKind::Outage, .. })
    }

    pub fn is_media_error(&self) -> bool {
        matches!(self, Self::Request { kind: RequestErrorKind::Media, .. })
    }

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
    #[error("the object exists")]
    Exists,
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
    /// An I/O error of a directory's disk.
    #[error("{0}")]
    Media(String),
}

impl Failure {
    pub(crate) fn kind(&self) -> RequestErrorKind {
        match self {
            Self::Unavailable(_) | Self::Transient(_) | Self::Inaccessible(_) => RequestErrorKind::Outage,
            Self::Media(_) => RequestErrorKind::Media,
            Self::NotFound | Self::Exists | Self::Unexpected(_) | Self::Permanent(_) => RequestErrorKind::Other,
        }
    }
}
