//! Coordinators: state derived only from one partition's log and held in memory by the partition's
//! leader.
//!
//! ```text
//!   log --replay--> machine --start--> serving: request -> writes -> log -> commits -> responses
//!    ^                                                     |
//!    +------ if leadership is lost with a write pending: drop all state and load again
//! ```
//!
//! There are two coordinators: groups and transactions. `share_partition` is not a coordinator; it
//! holds a partition leader's state for share groups. A state machine does no I/O and never waits.
//! The broker (`coordinators`) appends its writes to the log and passes it the time.

pub mod groups;
mod schema;
pub mod share_partition;
pub mod transactions;

use bytes::Bytes;
use leat_protocol::records::{Marker, MarkerCheck};
use leat_protocol::{ErrorCode, wire};

/// The current time, as supplied to a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Monotonic milliseconds since an arbitrary start, for deadlines.
    pub monotonic_ms: u64,
    /// Milliseconds since 1970, for timestamps in the log.
    pub wall_ms: i64,
    /// How far `wall_ms` may be ahead, while the brokers' clocks do not confirm it.
    pub uncertainty_ms: u64,
}

impl Now {
    /// The time that has certainly been reached, by which data expires.
    pub fn earliest_ms(self) -> i64 {
        self.wall_ms.saturating_sub_unsigned(self.uncertainty_ms)
    }
}

/// Records to append. `completion` is passed back to the state machine once they are committed.
#[derive(Debug)]
pub struct Write<W> {
    /// Keys and values; a record without a value is a tombstone.
    pub records: Vec<(Bytes, Option<Bytes>)>,
    /// The client's transaction that the records belong to, if any.
    pub transaction: Option<WriteTransaction>,
    pub completion: W,
}

/// Identifies the client transaction that a write belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteTransaction {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// Set if this write is the transaction's marker, which has no records.
    pub marker: Option<Marker>,
    /// How the leader recognizes that a marker is a delayed duplicate.
    pub marker_check: Option<MarkerCheck>,
}

/// A coordinator's state machine. It starts empty, is loaded by replaying the log, and is dropped
/// when this broker stops leading the partition.
pub trait StateMachine: Send + 'static {
    type Request: Send;
    type Completion: Send;

    /// Applies a record of the log; `producer_id` is set if the record belongs to a
    /// transaction, and `now.wall_ms` is when it was written. If this fails, the broker logs the
    /// error and skips the record.
    fn replay(
        &mut self,
        key: &Bytes,
        value: Option<&Bytes>,
        producer_id: Option<i64>,
        now: Now,
    ) -> Result<(), wire::Error>;

    /// Applies the marker of a transaction that has records in the log.
    fn replay_marker(&mut self, _producer_id: i64, _committed: bool) {}

    /// Called where the log was rolled back: records after those replayed so far may be lost.
    fn replay_rollback(&mut self) {}

    /// Starts the timers after the log has been replayed.
    fn start(&mut self, now: Now);

    /// Handles a request. The machine responds immediately or later.
    fn step(&mut self, request: Self::Request, now: Now, writes: &mut Vec<Write<Self::Completion>>);

    /// Called when a write is committed, that is, replicated. Writes commit in the order in which
    /// the state machine requested them.
    fn on_committed(&mut self, completion: Self::Completion, now: Now, writes: &mut Vec<Write<Self::Completion>>);

    /// Called when the partition rejected a transactional write, for example because its producer
    /// is fenced. Nothing was written.
    fn on_rejected(&mut self, _completion: Self::Completion, _code: ErrorCode) {}

    /// Runs all timers that are due.
    fn tick(&mut self, now: Now, writes: &mut Vec<Write<Self::Completion>>);

    /// The monotonic time by which `tick` must be called next.
    fn next_tick_ms(&self) -> u64;

    /// Whether the request needs disk space, and so is rejected immediately while the disk is full.
    fn needs_disk_space(request: &Self::Request) -> bool;

    /// Fails a request that this broker cannot serve, or cannot serve yet.
    fn reject(request: Self::Request, code: ErrorCode);
}

/// The coordinator partition for a group id or transactional id, as in Kafka: the absolute value of
/// Java's string hash, modulo the number of partitions.
pub fn partition_of(key: &str, partitions: usize) -> usize {
    let hash = key.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // i32::MIN has no absolute value; Kafka takes 0.
    let hash = if hash == i32::MIN { 0 } else { hash.unsigned_abs() };
    hash as usize % partitions.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_of_matches_kafka() {
        // Computed with Java's String.hashCode; "golden" was also seen on a running broker.
        let cases = [("golden", 43), ("", 0), ("a", 47), ("polygenelubricants", 0), ("grüße", 23), ("😀", 49)];
        for (key, partition) in cases {
            assert_eq!(partition_of(key, 50), partition, "{key}");
        }
    }
}
