//! Chooses how much compaction writes per sync. Another log's sync may queue behind one such write,
//! so writes are small while other logs sync. No I/O, and nothing here reads the clock.

use std::time::{Duration, Instant};

/// Bytes per write and sync while other logs sync, unless syncs are slow.
pub(super) const WRITE_BYTES_MIN: usize = 64 << 10;
const WRITE_BYTES_MAX: usize = 512 << 10;
/// A sync slower than this is dominated by fixed latency rather than size, so the next writes are
/// made larger.
const SLOW_SYNC_THRESHOLD: Duration = Duration::from_millis(2);
/// How long writes stay small after another log's sync.
const CONTENTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The write size of one pass.
#[derive(Debug)]
pub(super) struct Pacer {
    /// The last seen value of [`Env::append_syncs`](crate::Env::append_syncs).
    append_syncs: u64,
    contended_until: Option<Instant>,
    contended_write_bytes: usize,
}

impl Pacer {
    pub(super) fn new(append_syncs: u64) -> Self {
        Self { append_syncs, contended_until: None, contended_write_bytes: WRITE_BYTES_MIN }
    }

    /// The size of the next write: a whole number of pages, so that no page is written twice.
    pub(super) fn write_bytes(&mut self, append_syncs: u64, now: Instant) -> usize {
        if std::mem::replace(&mut self.append_syncs, append_syncs) != append_syncs {
            self.contended_until = Some(now + CONTENTION_TIMEOUT);
        }
        let is_contended = self.contended_until.is_some_and(|until| now < until);
        if is_contended { self.contended_write_bytes } else { WRITE_BYTES_MAX }
    }

    /// Records how long the sync of a write took.
    pub(super) fn record_sync(&mut self, written_bytes: usize, duration: Duration) {
        // A write of another size says little about this one.
        if written_bytes == self.contended_write_bytes {
            let next = if duration > SLOW_SYNC_THRESHOLD { written_bytes * 2 } else { written_bytes / 2 };
            self.contended_write_bytes = next.clamp(WRITE_BYTES_MIN, WRITE_BYTES_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_large_only_while_no_other_log_syncs() {
        let (mut pacer, start) = (Pacer::new(5), Instant::now());
        let mut write_bytes = |append_syncs, ms| pacer.write_bytes(append_syncs, start + Duration::from_millis(ms));
        assert_eq!(write_bytes(5, 0), WRITE_BYTES_MAX);
        assert_eq!(write_bytes(6, 10), WRITE_BYTES_MIN);
        assert_eq!(write_bytes(6, 1009), WRITE_BYTES_MIN);
        assert_eq!(write_bytes(6, 1010), WRITE_BYTES_MAX);
    }

    #[test]
    fn contended_writes_grow_only_while_their_syncs_are_slow() {
        let (mut pacer, now) = (Pacer::new(0), Instant::now());
        pacer.record_sync(WRITE_BYTES_MAX, Duration::from_secs(1));
        let kibibytes = [3, 3, 3, 3, 1, 1, 1, 1, 1].map(|sync_ms| {
            let write_bytes = pacer.write_bytes(1, now);
            pacer.record_sync(write_bytes, Duration::from_millis(sync_ms));
            write_bytes >> 10
        });
        assert_eq!(kibibytes, [64, 128, 256, 512, 512, 256, 128, 64, 64]);
    }
}
