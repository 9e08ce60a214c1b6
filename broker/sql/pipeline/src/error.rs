//! Errors in a partition's log.

/// Why a control entry in a partition's log cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum EntryError {
    #[error("a {kind:?} entry: {error}")]
    Payload { kind: leat_protocol::records::entry::EntryKind, error: bytes::TryGetError },
    #[error(transparent)]
    Frame(#[from] leat_protocol::records::BatchError),
}
