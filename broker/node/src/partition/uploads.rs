//! The state of a partition's uploads to the object store, as published by its leader.

use std::sync::Arc;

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

impl Partition {
    /// `None` unless the partition is tiered and this node leads it.
    pub fn upload_progress(&self) -> Option<Arc<UploadProgress>> {
        self.upload_progress.load_full()
    }

    pub fn set_upload_progress(&self, progress: Option<UploadProgress>) {
        self.upload_progress.store(progress.map(Arc::new));
    }
}
