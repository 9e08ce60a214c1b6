//! Why an upload or a sweep failed. All of them are retried.

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Store(#[from] leat_object_store::Error),
    #[error(transparent)]
    Log(#[from] leat_storage::Error),
    #[error(transparent)]
    Read(#[from] leat_node::remote_read::ReadError),
    #[error(transparent)]
    Append(#[from] crate::appender::Error),
    #[error(
        "the records below offset {0} are compacted or unreadable, and cannot be uploaded; uploads start once \
         retention or DeleteRecords has removed them"
    )]
    NoEntriesAtLogStart(i64),
    #[error(
        "the first upload of a log with aborted transactions needs every replica, but broker {0} has failed: {1}. \
         Start that broker, or move its replica"
    )]
    UnknownCleanEnd(i32, String),
    #[error("disabling tiering waits for {0}")]
    DisablingWaits(String),
    #[error("this replica does not have all entries of the chunk")]
    NoLocalCopy,
    #[error("the change was not committed: {0}")]
    NotCommitted(String),
    #[error("{0} is damaged, so no chunk next to it is deleted; delete it unless a restore point needs it")]
    UnreadablePin(String),
    #[error(
        "the pin of restore point {0} is missing, so no chunk of the partition is deleted until it is written again"
    )]
    MissingPin(String),
}

pub(crate) type Result<T> = std::result::Result<T, Error>;
