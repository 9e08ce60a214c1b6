//! The errors of this crate.

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request is contradictory or ambiguous.
    #[error("{0}")]
    Invalid(String),
    /// The cluster, restore point or topic that the request names does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The directory or the cluster id is already in use.
    #[error("{0}")]
    InUse(String),
    /// A partition's leader cannot append for now. A later attempt continues.
    #[error("{0}")]
    Interrupted(String),
    /// The checksums of a restore point are right, but its contents are not.
    #[error("the restore point is inconsistent: {0}")]
    Inconsistent(String),
    #[error(transparent)]
    Backup(#[from] crate::Error),
    #[error(transparent)]
    Store(#[from] leat_object_store::Error),
    #[error(transparent)]
    Storage(#[from] leat_storage::Error),
    #[error("cannot start a thread: {0}")]
    Thread(#[from] std::io::Error),
}

impl From<leat_protocol::records::BatchError> for Error {
    fn from(error: leat_protocol::records::BatchError) -> Error {
        Error::Inconsistent(error.to_string())
    }
}
