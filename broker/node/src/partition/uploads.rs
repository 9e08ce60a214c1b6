//! The state of a partition's uploads to the object store, as published by its leader.

use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use super::Partition;

/// What the leader found when it last checked for entries to upload.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UploadProgress {
    /// Bytes of the entries that can be uploaded.
    pub pending_bytes: u64,
    /// Since when records have waited for their upload, in Unix milliseconds.
    pub pending_since_ms: Option<i64>,
    /// Why the last attempt failed; `None` after a success.
    pub error: Option<String>,
    /// The number of consecutive failed attempts.
    pub failures: u32,
}

pub(super) type ChunkCheck = Mutex<Weak<OnceLock<()>>>;

impl Partition {
    /// Asks the tiering thread to verify the chunks whose records are also on this disk. The result is
    /// set once it has; dropping it cancels the request.
    pub(crate) fn request_chunk_check(&self) -> Arc<OnceLock<()>> {
        let check = Arc::default();
        *self.chunk_check.lock() = Arc::downgrade(&check);
        check
    }

    /// The request to verify the local chunks, if one is open.
    pub fn pending_chunk_check(&self) -> Option<Arc<OnceLock<()>>> {
        self.chunk_check.lock().upgrade().filter(|check| check.get().is_none())
    }

    /// `None` unless the partition is tiered and this node leads it.
    pub fn upload_progress(&self) -> Option<Arc<UploadProgress>> {
        self.upload_progress.load_full()
    }

    pub fn set_upload_progress(&self, progress: Option<UploadProgress>) {
        self.upload_progress.store(progress.map(Arc::new));
    }
}
