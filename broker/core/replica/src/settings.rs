//! The settings of a replica, which come from the configuration of its topic and its broker.

/// Settings that may change while a replica runs.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// Whether the topic acknowledges writes before the sync (`flush.messages` above 1). Such a
    /// topic is called "relaxed".
    pub acks_before_sync: bool,
    /// Whether the application state machine consumes the records of committed batches.
    pub applies_records: bool,
    /// Whether the leader omits heartbeats under load, and sends no message for a commit alone: see
    /// [`Event::AnnounceCommit`](crate::Event::AnnounceCommit).
    /// Must not change while the replica runs.
    pub coalesces_messages: bool,
    /// The most bytes of written entries that stay cached for sending to followers.
    pub entry_cache_bytes_max: usize,
    /// In a group of several replicas, batches wait while this many bytes of entries are proposed
    /// and not applied.
    pub unapplied_bytes_max: u64,
    /// `producer.id.expiration.ms`.
    pub producer_expiration_ms: u64,
    /// The minimum election timeout, and the interval at which a leader checks its quorum. A
    /// follower waits up to twice as long before it campaigns. Read only when the replica opens.
    pub election_ticks: usize,
    /// The election timeout is derived from this seed, the replica's id and its term.
    pub election_seed: u64,
    /// `replica.lag.time.max.ms`, in ticks.
    pub lag_ticks_max: usize,
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
}

impl Default for Settings {
    /// The settings of a topic with Kafka's defaults.
    fn default() -> Settings {
        Settings {
            acks_before_sync: false,
            applies_records: false,
            coalesces_messages: false,
            entry_cache_bytes_max: 1 << 20,
            unapplied_bytes_max: 32 << 20,
            producer_expiration_ms: 86_400_000,
            election_ticks: 10,
            election_seed: 0,
            lag_ticks_max: 300,
            min_insync_replicas: 1,
        }
    }
}
