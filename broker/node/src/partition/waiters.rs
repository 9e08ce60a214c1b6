//! Requests that wait for a partition to change. They do not poll: a change wakes them, and wakeups
//! are never lost.
//!
//! If the awaited batch is small, it is cached until the fetches have read it, which saves them a
//! log lookup.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use leat_protocol::records::BatchHeader;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Partition;

/// One waiting request. It may watch many partitions; the first that changes wakes it.
pub type Wakeup = Arc<Notify>;

/// Collects the watched partitions that have changed, so that a fetch need not read the others.
#[derive(Debug, Default)]
pub struct ChangeQueue {
    changes: Mutex<Vec<Change>>,
    wakeup: Notify,
}

/// A partition that has changed, and the key under which it was watched.
#[derive(Debug)]
pub struct Change {
    pub key: u64,
    pub partition: Weak<Partition>,
}

impl ChangeQueue {
    pub fn take(&self) -> Vec<Change> {
        std::mem::take(&mut self.changes.lock())
    }

    /// Waits until the queue is not empty. Only one task may wait.
    pub async fn changed(&self) {
        while self.changes.lock().is_empty() {
            self.wakeup.notified().await;
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Waiters(Mutex<WaiterList>);

#[derive(Debug, Default)]
struct WaiterList {
    wakeups: Vec<Wakeup>,
    /// Emptied by each change, so that an abandoned fetch session costs nothing afterwards.
    watches: Vec<(Weak<ChangeQueue>, Change)>,
    cached_batch: Option<CachedBatch>,
}

/// The last batch of the log.
#[derive(Debug)]
struct CachedBatch {
    base_offset: i64,
    next_offset: i64,
    batch: Bytes,
    remaining_reads: usize,
}

impl CachedBatch {
    /// Copies the encoded log entry so that it does not pin the request buffer. Returns `None`
    /// unless it is a record batch.
    fn from_frame(frame: &Bytes, remaining_reads: usize) -> Option<CachedBatch> {
        let header = BatchHeader::parse(frame).ok().filter(|header| !header.is_entry())?;
        let (base_offset, next_offset) = (header.base_offset, header.next_offset());
        Some(CachedBatch { base_offset, next_offset, batch: Bytes::copy_from_slice(frame), remaining_reads })
    }
}

/// Unregisters the waiter when dropped.
#[derive(Debug)]
pub struct Registration {
    partition: Arc<Partition>,
    wakeup: Wakeup,
}

impl Waiters {
    pub(super) fn register(&self, partition: &Arc<Partition>, wakeup: &Wakeup) -> Registration {
        self.0.lock().wakeups.push(wakeup.clone());
        Registration { partition: partition.clone(), wakeup: wakeup.clone() }
    }

    pub(super) fn watch_once(&self, queue: &Arc<ChangeQueue>, change: Change) {
        let watches = &mut self.0.lock().watches;
        if let Some((_, existing)) = watches.iter_mut().find(|(other, _)| other.as_ptr() == Arc::as_ptr(queue)) {
            *existing = change;
            return;
        }
        if watches.len() == watches.capacity() {
            watches.retain(|(queue, _)| queue.strong_count() > 0);
        }
        watches.push((Arc::downgrade(queue), change));
    }

    pub(super) fn wake(&self) {
        let mut list = self.0.lock();
        list.wakeups.iter().for_each(|wakeup| wakeup.notify_one());
        for (queue, change) in list.watches.drain(..) {
            if let Some(queue) = queue.upgrade() {
                queue.changes.lock().push(change);
                queue.wakeup.notify_one();
            }
        }
    }

    /// Replaces the cached batch. It is kept for one read by each fetch that watches the partition.
    pub(super) fn set_last_frame(&self, frame: Option<&Bytes>) {
        let mut list = self.0.lock();
        let reads = list.watches.iter().filter(|(queue, _)| queue.strong_count() > 0).count();
        list.cached_batch = frame.filter(|_| reads > 0).and_then(|frame| CachedBatch::from_frame(frame, reads));
    }

    /// The batch that spans exactly the given offsets, if it is cached.
    pub(super) fn cached_batch(&self, base_offset: i64, next_offset: i64) -> Option<Bytes> {
        let slot = &mut self.0.lock().cached_batch;
        let cached = slot.as_mut().filter(|cached| cached.next_offset == next_offset)?;
        // A fetch that also needs earlier batches reads this one from the log.
        let batch = (cached.base_offset == base_offset).then(|| cached.batch.clone());
        cached.remaining_reads -= 1;
        slot.take_if(|cached| cached.remaining_reads == 0);
        batch
    }

    fn remove(&self, wakeup: &Wakeup) {
        let wakeups = &mut self.0.lock().wakeups;
        if let Some(index) = wakeups.iter().position(|other| Arc::ptr_eq(other, wakeup)) {
            wakeups.swap_remove(index);
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.partition.waiters.remove(&self.wakeup);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use leat_config::{Config, TopicConfig};
    use leat_protocol::records::entry::{self, EntryKind};
    use leat_protocol::records::{Builder, Compression, set_base_offset};
    use leat_storage::GroupId;

    use super::super::PartitionParams;
    use super::*;

    fn batch(base_offset: i64) -> Bytes {
        let mut builder = Builder::new(Compression::None, None);
        builder.push(0, None, Some(b"value"), &[]);
        let mut batch = builder.finish().unwrap().to_vec();
        set_base_offset(&mut batch, base_offset);
        batch.into()
    }

    fn partition() -> Arc<Partition> {
        let params = PartitionParams {
            group: GroupId::METADATA,
            topic: "t".into(),
            node_id: 1,
            replica_id: 1,
            placement: leat_metadata::Partition::default(),
            shard: 0,
            leader_epoch: 1,
        };
        let settings = TopicConfig::resolve(&BTreeMap::new(), &Config::default());
        Arc::new(Partition::new(params, Arc::new(settings)))
    }

    #[test]
    fn a_watch_reports_one_change_under_its_last_key() {
        let (partition, queue) = (partition(), Arc::<ChangeQueue>::default());
        let keys_after_trim = |offset| {
            partition.set_log_start(offset);
            queue.take().iter().map(|change| change.key).collect::<Vec<_>>()
        };
        partition.watch_once(&queue, 1);
        partition.watch_once(&queue, 2);
        assert_eq!([0, 5, 6].map(keys_after_trim), [vec![], vec![2], vec![]]);
    }

    #[test]
    fn last_batch_is_cached_only_until_the_waiters_have_read_it() {
        let partition = partition();
        partition.on_append(Some(&batch(0)));
        let queues: [Arc<ChangeQueue>; 2] = Default::default();
        queues.iter().for_each(|queue| partition.watch_once(queue, 0));
        assert_eq!(partition.cached_batch(0, 1), None, "there was no waiter");
        partition.on_append(Some(&batch(1)));
        assert_eq!([(); 3].map(|()| partition.cached_batch(1, 2)), [Some(batch(1)), Some(batch(1)), None]);
        partition.on_append(Some(&batch(1)));
        assert_eq!(
            [partition.cached_batch(0, 2), partition.cached_batch(1, 3)],
            [None, None],
            "there are more records"
        );
        partition.on_append(None);
        assert_eq!(partition.cached_batch(1, 2), None, "there are newer ones");
        partition.on_append(Some(&entry::frame(EntryKind::NoOp, 4, 1, &[])));
        assert_eq!(partition.cached_batch(4, 4), None, "control frames never reach clients");
        drop(queues);
        partition.on_append(Some(&batch(4)));
        assert_eq!(partition.cached_batch(4, 5), None, "all waiters have left");
    }
}
