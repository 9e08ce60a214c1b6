//! Retention holds: offsets of a partition's log from which retention, compaction and DeleteRecords
//! must not remove records.

use std::fmt::Debug;
use std::sync::Arc;

use futures_util::future::{self, BoxFuture};
use leat_disk::Pool;
use leat_metadata::Image;

use crate::partition::Partition;

/// What would remove records that are held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    Retention,
    Compaction,
    DeleteRecords,
}

/// A reader of logs, such as the pipelines, that still needs old records.
pub trait RetentionHold: Debug + Send + Sync {
    /// The first offset that must be retained in the partition; `i64::MAX` if there is none, and
    /// `None` if it cannot be determined now. Reads of the log run on `pool`.
    fn first_offset<'a>(
        self: Arc<Self>,
        image: &'a Image,
        pool: &'a Pool,
        partition: &'a Arc<Partition>,
    ) -> BoxFuture<'a, Option<i64>>;

    /// Requests that the records before `offset` be released. Returns whether a reader is about to
    /// release some.
    fn release<'a>(&'a self, _partition: &'a Arc<Partition>, _offset: i64, _removal: Removal) -> BoxFuture<'a, bool> {
        Box::pin(future::ready(false))
    }

    /// For a partition without records: requests that the entries before `index` be released, and returns the first that
    /// must be retained, as of the last [`RetentionHold::first_offset`].
    fn release_entries<'a>(&'a self, partition: &'a Arc<Partition>, index: u64) -> BoxFuture<'a, u64> {
        Box::pin(future::ready(if self.needs_local_segments(partition) { 0 } else { index }))
    }

    /// The offsets from which running readers replay the partition after a restart, as of the last
    /// [`RetentionHold::first_offset`].
    fn replay_offsets(&self, _image: &Image, _partition: &Partition) -> Vec<i64> {
        Vec::new()
    }

    /// Whether the reader needs the partition's local segments, even those that are uploaded.
    fn needs_local_segments(&self, _partition: &Partition) -> bool {
        false
    }
}
