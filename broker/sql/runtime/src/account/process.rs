//! Compares the process's anonymous and kernel memory, which cannot be reclaimed, with its limit.

use std::cell::RefCell;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use super::kernel;

/// A measurement takes some microseconds.
const POLL_INTERVAL_MS: u64 = 5;

/// How often memory is purged under high pressure. Reusing it then costs page faults. The kernel's
/// memory is measured as often.
const PURGE_INTERVAL_MS: u64 = 100;

static PURGE: OnceLock<fn()> = OnceLock::new();

/// Sets the function that makes the global allocator return unused memory to the kernel. Near
/// `leat.memory.bytes`, brokers call it before they stop SQL statements.
pub fn set_allocator_purge(purge: fn()) {
    PURGE.get_or_init(|| purge);
}

/// The memory that a machine without `/proc` is assumed to have.
const DEFAULT_MACHINE_BYTES: u64 = 4 << 30;

/// Percentages of the limit.
const HIGH_PERCENT: u64 = 65;
const CRITICAL_PERCENT: u64 = 80;
const GROWTH_PERCENT: u64 = 1;

/// How near the process is to its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pressure {
    Low,
    /// State spills, and large units of work run one at a time.
    High,
    /// Statements must be cancelled.
    Critical {
        used_bytes: u64,
    },
}

/// It has no lock, because a thread with idle priority could hold one for seconds.
#[derive(Debug)]
pub(super) struct Monitor {
    percent_bytes: u64,
    started_at: Instant,
    poll_due_ms: AtomicU64,
    purge_due_ms: AtomicU64,
    /// The lowest use since the pressure was last critical.
    lowest_bytes: AtomicU64,
}

impl Monitor {
    pub(super) fn new(limit_bytes: u64) -> Monitor {
        let (poll_due_ms, purge_due_ms, lowest_bytes) = Default::default();
        Monitor {
            percent_bytes: limit_bytes / 100,
            started_at: Instant::now(),
            poll_due_ms,
            purge_due_ms,
            lowest_bytes,
        }
    }

    /// The pressure, if a measurement is due.
    pub(super) fn poll(&self) -> Option<Pressure> {
        let now_ms = self.started_at.elapsed().as_millis() as u64;
        let is_due = |due_ms: &AtomicU64, interval_ms: u64| {
            due_ms.load(Relaxed) <= now_ms && due_ms.swap(now_ms + interval_ms, Relaxed) <= now_ms
        };
        is_due(&self.poll_due_ms, POLL_INTERVAL_MS).then(|| {
            self.observe(purge_from(match is_due(&self.purge_due_ms, PURGE_INTERVAL_MS) {
                true => {
                    kernel::measure();
                    HIGH_PERCENT * self.percent_bytes
                }
                false => self.critical_bytes(),
            }))
        })
    }

    /// Whether the process can allocate this much more before the pressure is critical.
    pub(super) fn can_allocate(&self, bytes: u64) -> bool {
        let used_bytes_max = (CRITICAL_PERCENT * self.percent_bytes).saturating_sub(bytes);
        purge_from(used_bytes_max) < used_bytes_max
    }

    /// Cancelled statements take a while to free their memory, so only growth is critical again.
    fn critical_bytes(&self) -> u64 {
        (CRITICAL_PERCENT * self.percent_bytes)
            .max(self.lowest_bytes.load(Relaxed) + GROWTH_PERCENT * self.percent_bytes)
    }

    pub(super) fn observe(&self, used_bytes: u64) -> Pressure {
        if used_bytes >= self.critical_bytes() {
            self.lowest_bytes.store(used_bytes, Relaxed);
            return Pressure::Critical { used_bytes };
        }
        self.lowest_bytes.fetch_min(used_bytes, Relaxed);
        if used_bytes >= HIGH_PERCENT * self.percent_bytes { Pressure::High } else { Pressure::Low }
    }
}

/// The process's memory, after a purge if it had reached `threshold_bytes`.
fn purge_from(threshold_bytes: u64) -> u64 {
    let used_bytes = || anonymous_bytes().unwrap_or(0) + kernel::excess_bytes();
    let bytes = used_bytes();
    let Some(purge) = PURGE.get().filter(|_| bytes >= threshold_bytes) else { return bytes };
    purge();
    used_bytes()
}

/// The second and third fields of `statm` are the resident pages, and those of them that files back.
pub(super) fn anonymous_bytes() -> Option<u64> {
    thread_local! {
        // Opening costs more than reading. A shared file would have a lock in the kernel.
        static STATM: RefCell<Option<File>> = const { RefCell::new(None) };
    }
    let mut buffer = [0; 160];
    let len = STATM.with_borrow_mut(|file| {
        if file.is_none() {
            *file = File::open("/proc/self/statm").ok();
        }
        file.as_ref()?.read_at(&mut buffer, 0).ok()
    })?;
    let statm = str::from_utf8(&buffer[..len]).ok()?;
    let mut pages = statm.split(' ').skip(1).map_while(|field| field.parse::<u64>().ok());
    Some(pages.next()?.saturating_sub(pages.next()?) * rustix::param::page_size() as u64)
}

/// The machine's physical memory.
pub fn machine_bytes() -> u64 {
    let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let kibibytes =
        meminfo.strip_prefix("MemTotal:").and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    kibibytes.map_or(DEFAULT_MACHINE_BYTES, |kibibytes| kibibytes << 10)
}
