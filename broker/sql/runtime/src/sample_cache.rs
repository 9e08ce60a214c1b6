//! Caches what statements compute from the samples of a topic, until any of its logs changes. Only a
//! broker that leads all of the topic's partitions knows that, so no other caches anything.

use std::any::Any;
use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;

use leat_metadata::Topic;
use leat_node::partition::{LogId, Partition, State};
use leat_node::server::Server;
use leat_protocol::Uuid;
use leat_storage::GroupId;
use parking_lot::Mutex;

use crate::log;

/// Beyond this size, the cache is emptied. That also removes the entries of deleted topics.
const BYTES_MAX: usize = 8 << 20;

/// Changes with appends, the ends of transactions, retention, compaction and recovery.
#[derive(Debug, PartialEq, Eq)]
struct LogVersion {
    id: LogId,
    leader_epoch: i32,
    start_offset: i64,
    stable_offset: i64,
    /// The first entry that is not compacted, and the log's size.
    files: Option<((u64, i64), u64)>,
}

impl LogVersion {
    /// Blocks on the disk.
    fn of(partition: &Arc<Partition>) -> Option<LogVersion> {
        let files = match partition.reader() {
            Some(reader) => Some((reader.first_entry().ok()?, reader.size_bytes().ok()?)),
            None => None,
        };
        (partition.state() == State::Open).then(|| LogVersion {
            id: partition.log_id(),
            leader_epoch: partition.leader_epoch(),
            start_offset: partition.log_start(),
            stable_offset: partition.last_stable_offset(),
            files,
        })
    }
}

/// Identifies a result. It must be created before the sample is taken.
#[derive(Debug)]
pub struct SampleKey {
    id: (Uuid, String),
    offset_count: u64,
    /// `None` if nothing can be cached.
    logs: Option<Vec<LogVersion>>,
}

impl SampleKey {
    /// `parameters` names the result, and everything that it depends on besides the records.
    /// `offset_count` is what the caller knows of the topic, which may have grown since.
    pub async fn new(server: &Server, topic: &Topic, parameters: String, offset_count: u64) -> SampleKey {
        let led = |partition| {
            server.partition_of(GroupId { topic_id: topic.id, partition }).filter(|it| it.is_local_leader())
        };
        let partitions: Option<Vec<_>> = (0..topic.partition_count()).map(led).collect();
        let mut logs = None;
        if let Some(partitions) = partitions {
            let read = move || Ok(partitions.iter().map(LogVersion::of).collect::<Option<Vec<_>>>());
            logs = log::on_pool(&server.pool, read).await.ok().flatten();
        }
        SampleKey { id: (topic.id, parameters), offset_count, logs }
    }
}

#[derive(Debug)]
struct Entry {
    offset_count: u64,
    logs: Vec<LogVersion>,
    value: Arc<dyn Any + Send + Sync>,
    bytes: usize,
}

/// The caller checks that its client may read the topic.
#[derive(Debug, Default)]
pub struct SampleCache(Mutex<HashMap<(Uuid, String), Entry>>);

impl SampleCache {
    pub fn get<T: Any + Clone>(&self, key: &SampleKey) -> Option<T> {
        let is_current =
            |entry: &&Entry| entry.offset_count == key.offset_count && Some(&entry.logs) == key.logs.as_ref();
        let value = self.0.lock().get(&key.id).filter(is_current)?.value.clone();
        value.downcast_ref::<T>().cloned()
    }

    /// Takes time in proportion to the value, so it belongs on the thread that has computed that.
    pub fn put<T: Any + Clone + Debug + Send + Sync>(&self, key: SampleKey, value: &T) {
        let Some(logs) = key.logs else { return };
        // The text of a value is a rough measure of its memory that omits no nested string.
        let bytes = 2 * format!("{value:?}").len() + key.id.1.len() + size_of_val(logs.as_slice());
        if bytes > BYTES_MAX / 4 {
            return;
        }
        let entry = Entry { offset_count: key.offset_count, logs, value: Arc::new(value.clone()), bytes };
        let mut entries = self.0.lock();
        if entries.values().map(|entry| entry.bytes).sum::<usize>() + bytes > BYTES_MAX {
            entries.clear();
        }
        entries.insert(key.id, entry);
    }
}
