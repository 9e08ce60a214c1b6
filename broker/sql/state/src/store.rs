//! A store: its content behind a lock, so that other stores can make it give up memory.
//!
//! The lock is contended only during such a flush, or an export. Sizes are read without it.

use std::fmt::{self, Debug};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use parking_lot::Mutex;

use crate::backend::{BufferOwner, FLUSH_BYTES_MIN, Reservation};
use crate::content::Content;
use crate::export::Exports;
use crate::key::HashedGroup;
use crate::{Backend, Entries, Error, Group, GroupId};

/// The most that an entry's group key, key and value may hold together. Lengths have 32 bits, and
/// a block can hold more than one entry.
pub(crate) const ENTRY_BYTES_MAX: usize = 1 << 30;

/// The most groups that one call of [`Store::prefetch`] loads.
pub const PREFETCH_GROUPS: usize = 32;

/// A smaller write buffer probably stays in the CPU's cache.
const PREFETCH_BUFFER_BYTES_MIN: u64 = if cfg!(test) { 0 } else { 128 << 10 };

/// The state of one stage on one partition.
pub struct Store {
    shared: Arc<Shared>,
    pub(crate) exports: Exports,
}

struct Shared {
    backend: Arc<Backend>,
    /// `None` after an error, which may have left a change half done.
    locked: Mutex<Option<(Content, Reservation)>>,
    buffer_bytes: AtomicU64,
    memory_bytes: AtomicU64,
    disk_bytes: AtomicU64,
    run_count: AtomicUsize,
    needs_maintenance: AtomicBool,
    last_used: AtomicU64,
}

impl Shared {
    /// Publishes the content's sizes. Returns whether its reservation grew.
    #[inline]
    fn publish(&self, content: &Content, reservation: &mut Reservation) -> bool {
        self.buffer_bytes.store(content.buffer_bytes() as u64, Relaxed);
        self.memory_bytes.store(content.memory_bytes() as u64, Relaxed);
        self.disk_bytes.store(content.disk_bytes(), Relaxed);
        self.run_count.store(content.run_count(), Relaxed);
        self.needs_maintenance.store(content.needs_maintenance(), Relaxed);
        reservation.cover(content.memory_bytes())
    }

    /// Frees everything, and makes all further calls fail.
    #[cold]
    fn fail(&self, locked: &mut Option<(Content, Reservation)>) {
        if let Some((_, mut reservation)) = locked.take() {
            self.publish(&Content::new(self.backend.clone(), false), &mut reservation);
        }
    }
}

impl BufferOwner for Shared {
    fn buffer_bytes(&self) -> u64 {
        self.buffer_bytes.load(Relaxed)
    }

    fn last_used(&self) -> u64 {
        self.last_used.load(Relaxed)
    }

    /// A failed flush leaves this store intact. The store that needed the memory fails instead.
    fn release_buffer(&self) -> Result<(), Error> {
        if let Some((content, reservation)) = &mut *self.locked.lock()
            && self.buffer_bytes() >= FLUSH_BYTES_MIN
            && self.backend.excess_bytes() > 0
        {
            content.flush()?;
            self.backend.on_flushed(self.buffer_bytes());
            self.publish(content, reservation);
        }
        Ok(())
    }
}

impl Debug for Store {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (formatter.debug_struct("Store"))
            .field("memory_bytes", &self.memory_bytes())
            .field("disk_bytes", &self.disk_bytes())
            .field("run_count", &self.run_count())
            .finish_non_exhaustive()
    }
}

impl Store {
    pub fn new(backend: Arc<Backend>) -> Store {
        Store::create(backend, false)
    }

    pub fn backend(&self) -> &Arc<Backend> {
        &self.shared.backend
    }

    pub(crate) fn create(backend: Arc<Backend>, is_importing: bool) -> Store {
        let content = Content::new(backend.clone(), is_importing);
        let shared = Arc::new(Shared {
            backend: backend.clone(),
            locked: Mutex::new(Some((content, Reservation::new(backend.clone())))),
            buffer_bytes: AtomicU64::new(0),
            memory_bytes: AtomicU64::new(0),
            disk_bytes: AtomicU64::new(0),
            run_count: AtomicUsize::new(0),
            needs_maintenance: AtomicBool::new(false),
            last_used: AtomicU64::new(backend.flushed_bytes()),
        });
        backend.register(Arc::<Shared>::downgrade(&shared));
        Store { shared, exports: Exports::default() }
    }

    /// Another handle to the same content, which must not write.
    pub(crate) fn reader(&self) -> Store {
        Store { shared: self.shared.clone(), exports: Exports::default() }
    }

    /// An empty store within the same budget.
    pub(crate) fn sibling(&self) -> Store {
        Store::new(self.shared.backend.clone())
    }

    /// Runs an operation, and then enforces the budget. Any error makes the store unusable.
    #[inline]
    pub(crate) fn with_content<T>(
        &mut self,
        operation: impl FnOnce(&mut Content) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let shared = &*self.shared;
        let mut locked = shared.locked.lock();
        let Some((content, reservation)) = &mut *locked else {
            return Err(Error::Corrupt("the state is unusable after an earlier error"));
        };
        let result = match operation(content) {
            Ok(result) => result,
            Err(error) => {
                shared.fail(&mut locked);
                return Err(error);
            }
        };
        shared.last_used.store(shared.backend.flushed_bytes(), Relaxed);
        let has_grown = shared.publish(content, reservation);
        drop(locked);
        if has_grown {
            shared.backend.enforce_budget().inspect_err(|_| self.fail())?;
        }
        Ok(result)
    }

    pub(crate) fn fail(&self) {
        self.shared.fail(&mut self.shared.locked.lock());
    }

    /// Replaces `value` with the value of a key. Returns false if the group does not have the key.
    pub fn get(&mut self, group: Group<'_>, key: &[u8], value: &mut Vec<u8>) -> Result<bool, Error> {
        value.clear();
        self.with_content(|content| content.get(HashedGroup::new(group), key, value))
    }

    /// Loads the first groups from the write buffer into the CPU's cache. Their cache misses overlap
    /// here, while each lookup would wait for its own. Has no other effect.
    #[inline]
    pub fn prefetch(&mut self, groups: impl Iterator<Item = GroupId>) {
        if self.shared.buffer_bytes() > PREFETCH_BUFFER_BYTES_MIN {
            let mut ids = [0; PREFETCH_GROUPS];
            let count = ids.iter_mut().zip(groups).fold(0, |count, (id, group)| {
                *id = group.0;
                count + 1
            });
            self.prefetch_ids(&ids[..count]);
        }
    }

    fn prefetch_ids(&self, ids: &[u64]) {
        if let Some((content, _)) = &*self.shared.locked.lock() {
            content.prefetch(ids);
        }
    }

    /// Fails if the group's key, the key and the value exceed 1 GiB together.
    pub fn put(&mut self, group: Group<'_>, key: &[u8], value: &[u8]) -> Result<(), Error> {
        self.exports.before_write(group, key)?;
        self.with_content(|content| {
            let bytes = group.key.len() + key.len() + value.len();
            if bytes > ENTRY_BYTES_MAX {
                let message = format!("a state entry of {bytes} bytes exceeds the maximum of {ENTRY_BYTES_MAX}");
                return Err(io::Error::new(io::ErrorKind::InvalidInput, message).into());
            }
            content.put(HashedGroup::new(group), key, value)
        })
    }

    pub fn delete(&mut self, group: Group<'_>, key: &[u8]) -> Result<(), Error> {
        self.exports.before_write(group, key)?;
        self.with_content(|content| content.delete(HashedGroup::new(group), key))
    }

    /// Deletes the keys that a scan has returned.
    pub fn delete_all(&mut self, group: Group<'_>, entries: &Entries) -> Result<(), Error> {
        entries.iter().try_for_each(|(key, _)| self.exports.before_write(group, key))?;
        let group = HashedGroup::new(group);
        self.with_content(|content| content.delete_all(group, entries))
    }

    /// Replaces `entries` with a group's first entries whose keys are at least `from`, in key
    /// order: `limit` of them, or fewer once they hold 1 MiB. Returns false if the group ended
    /// before either bound was reached. To continue, append a zero byte to the last key.
    pub fn scan(&mut self, group: Group<'_>, from: &[u8], limit: usize, entries: &mut Entries) -> Result<bool, Error> {
        entries.clear();
        if limit > 0 {
            self.with_content(|content| content.scan(HashedGroup::new(group), from, limit, entries))?;
        }
        Ok(entries.is_full(limit))
    }

    /// The memory of the write buffer and of the runs' top-level indexes; all other indexes and
    /// the filters are in the backend's cache. Takes constant time.
    pub fn memory_bytes(&self) -> u64 {
        self.shared.memory_bytes.load(Relaxed)
    }

    /// The size of the files.
    pub fn disk_bytes(&self) -> u64 {
        self.shared.disk_bytes.load(Relaxed)
    }

    /// The number of sorted runs that a read may have to consult.
    pub fn run_count(&self) -> usize {
        self.shared.run_count.load(Relaxed)
    }

    /// Whether [`Store::maintain`] has work to do.
    pub fn needs_maintenance(&self) -> bool {
        self.shared.needs_maintenance.load(Relaxed) || self.is_over_budget()
    }

    fn is_over_budget(&self) -> bool {
        self.shared.buffer_bytes() >= FLUSH_BYTES_MIN && self.shared.backend.excess_bytes() > 0
    }

    /// Does deferred work: merges runs for a few milliseconds, or flushes one write buffer after
    /// the budget was lowered or many entries were deleted. A store stays correct and bounded
    /// without it. It may be called during an export.
    pub fn maintain(&mut self) -> Result<(), Error> {
        if self.is_over_budget() {
            self.shared.backend.flush_one().map(drop).inspect_err(|_| self.fail())
        } else if self.needs_maintenance() {
            self.with_content(Content::maintain)
        } else {
            Ok(())
        }
    }
}
