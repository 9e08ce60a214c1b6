//! Log settings, each documented with its Kafka name.

/// When segments roll and how dense their indexes are. Can be changed while a log is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`: maximum segment size, unless a single batch is larger.
    pub segment_bytes: u32,
    /// `segment.ms`: the batches of a segment are at most this far apart in time.
    pub segment_ms: u64,
    /// `segment.index.bytes`: largest size of `.index` and of `.timeindex`.
    pub segment_index_bytes: u32,
    /// `index.interval.bytes`: log bytes between two index entries.
    pub index_interval_bytes: u32,
}

impl Default for LogConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3600 * 1000,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
        }
    }
}
