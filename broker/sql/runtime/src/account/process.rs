//! Compares the process's anonymous memory, which the kernel cannot reclaim, with its limit.

use std::fs;
use std::time::{Duration, Instant};

/// A measurement takes some microseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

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

#[derive(Debug)]
pub(super) struct Monitor {
    limit_bytes: u64,
    due: Instant,
    /// The lowest use since the pressure was last critical.
    lowest_bytes: u64,
}

impl Monitor {
    pub(super) fn new(limit_bytes: u64) -> Monitor {
        Monitor { limit_bytes, due: Instant::now(), lowest_bytes: 0 }
    }

    /// The pressure, if a measurement is due.
    pub(super) fn poll(&mut self) -> Option<Pressure> {
        let now = Instant::now();
        (now >= self.due).then(|| {
            self.due = now + POLL_INTERVAL;
            self.observe(anonymous_bytes().unwrap_or(0))
        })
    }

    /// The allocator keeps freed memory for a while, so only further growth is critical again.
    pub(super) fn observe(&mut self, used_bytes: u64) -> Pressure {
        let percent = self.limit_bytes / 100;
        if used_bytes >= (CRITICAL_PERCENT * percent).max(self.lowest_bytes + GROWTH_PERCENT * percent) {
            self.lowest_bytes = used_bytes;
            return Pressure::Critical { used_bytes };
        }
        self.lowest_bytes = self.lowest_bytes.min(used_bytes);
        if used_bytes >= HIGH_PERCENT * percent { Pressure::High } else { Pressure::Low }
    }
}

/// The second and third fields of `statm` are the resident pages, and those of them that files back.
pub(super) fn anonymous_bytes() -> Option<u64> {
    let statm = fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = statm.split(' ').skip(1).map_while(|field| field.parse::<u64>().ok());
    Some(pages.next()?.saturating_sub(pages.next()?) * rustix::param::page_size() as u64)
}

pub(super) fn machine_bytes() -> u64 {
    let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let kibibytes =
        meminfo.strip_prefix("MemTotal:").and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    kibibytes.map_or(DEFAULT_MACHINE_BYTES, |kibibytes| kibibytes << 10)
}
