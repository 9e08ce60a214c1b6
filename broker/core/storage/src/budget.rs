//! Limits how many segments can have files and mappings open at once, across all logs in the
//! process.
//!
//! A segment opens on its first read or write and is evicted when another segment needs its slot.
//! The clock (second-chance) algorithm picks the victim; it runs only when a segment opens. Readers
//! still using an evicted segment's files keep them open.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::segment::Segment;

/// Number of open files of an active segment; a sealed segment has one.
const FILES_PER_SEGMENT: usize = 4;
/// With three mappings each, this many segments stay far below the kernel's default limit of 65,530
/// mappings.
const OPEN_SEGMENTS_MAX: usize = 16_384;
/// For each segment that may be open, this many additional files can stay open while they await a
/// sync.
const PERMITS_PER_SEGMENT: usize = 2;

/// The process-wide budget of open segments and of files awaiting a sync.
#[derive(Debug)]
pub struct OpenFiles {
    max: usize,
    eviction_queue: Mutex<VecDeque<Weak<Segment>>>,
    permits_in_use: AtomicUsize,
}

/// Permit to keep one file open until it is synced. Released on drop.
#[derive(Debug)]
pub(crate) struct FilePermit {
    budget: Arc<OpenFiles>,
}

impl Drop for FilePermit {
    fn drop(&mut self) {
        self.budget.permits_in_use.fetch_sub(1, Ordering::Relaxed);
    }
}

impl OpenFiles {
    /// Default maximum number of open segments. Fits the usual limit of 1,024 open files.
    pub const DEFAULT_MAX: usize = 128;

    /// Allows at most `max` open segments (at least one), and twice as many files awaiting a sync.
    pub fn new(max: usize) -> Self {
        Self { max: max.max(1), eviction_queue: Mutex::new(VecDeque::new()), permits_in_use: AtomicUsize::new(0) }
    }

    /// Divides a limit of `files` open files: half for open segments, a quarter for files that wait
    /// for a sync, the rest for everything else.
    pub fn for_file_limit(files: u64) -> Self {
        let files = usize::try_from(files).unwrap_or(usize::MAX);
        Self::new((files / 2 / FILES_PER_SEGMENT).min(OPEN_SEGMENTS_MAX))
    }

    /// Acquires a permit to keep a file open until it is synced. `None` if none is left: the caller
    /// then closes the file and reopens it for the sync.
    pub(crate) fn try_acquire(self: &Arc<Self>) -> Option<FilePermit> {
        let in_use = self.permits_in_use.fetch_add(1, Ordering::Relaxed);
        let permit = FilePermit { budget: self.clone() };
        (in_use < self.max * PERMITS_PER_SEGMENT).then_some(permit)
    }

    /// Whether the remaining permits should be left to syncs that start at once.
    pub(crate) fn are_permits_scarce(&self) -> bool {
        self.permits_in_use.load(Ordering::Relaxed) > self.max * PERMITS_PER_SEGMENT * 3 / 4
    }

    /// Maximum number of open segments.
    pub fn max(&self) -> usize {
        self.max
    }

    /// Number of segments in the eviction queue. It includes closed segments that no sweep has
    /// removed yet.
    pub fn len(&self) -> usize {
        self.eviction_queue.lock().len()
    }

    /// Whether no segment is open.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Registers that `segment` has opened its files, and evicts other segments if over budget.
    pub(crate) fn register_open(&self, segment: &Arc<Segment>) {
        let mut eviction_queue = self.eviction_queue.lock();
        // An entry pins the allocation of a deleted segment, and counts against the budget.
        if eviction_queue.len() == eviction_queue.capacity() {
            eviction_queue.retain(|entry| entry.strong_count() > 0);
            let live = eviction_queue.len();
            eviction_queue.reserve(live);
        }
        eviction_queue.push_back(Arc::downgrade(segment));
        // Each iteration drops or closes a segment or clears its reference bit, so two sweeps
        // suffice.
        for _ in 0..eviction_queue.len() * 2 {
            if eviction_queue.len() <= self.max {
                return;
            }
            let Some(oldest) = eviction_queue.pop_front() else {
                return;
            };
            if let Some(other) = oldest.upgrade()
                && !Arc::ptr_eq(&other, segment)
                && other.is_open()
            {
                if other.take_second_chance() {
                    eviction_queue.push_back(oldest);
                } else {
                    other.close_files();
                }
            } else if oldest.as_ptr() == Arc::as_ptr(segment) {
                eviction_queue.push_back(oldest);
            }
        }
    }
}

/// Raises the process's open file limit to the hard limit, and returns it.
pub fn raise_file_limit() -> io::Result<u64> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum })?;
    }
    Ok(limit.maximum.unwrap_or(u64::MAX))
}
