//! Tracks the memory of a stage's state. The state is measured only when it may exceed its limit,
//! because measuring visits every group.

use leat_metadata::Image;
use leat_node::server::Server;
use leat_protocol::Uuid;

/// The `max.message.bytes` of a topic.
pub fn max_message_bytes(server: &Server, topic: Uuid) -> usize {
    max_message_bytes_in(server, &server.image(), topic)
}

/// The same in an image that is not committed yet.
pub fn max_message_bytes_in(server: &Server, image: &Image, topic: Uuid) -> usize {
    let configured = image.topic_by_id(topic).and_then(|it| it.configs.get("max.message.bytes")?.parse().ok());
    configured.unwrap_or_else(|| server.config().topic_defaults().max_message_bytes as usize)
}

/// What `leat.pipeline.state.bytes` limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateLimit {
    /// The key is set: all state on this broker.
    Broker(u64),
    /// The key has its default: the state of each linear pipeline, whose snapshots are built in
    /// memory.
    Pipeline(u64),
}

impl StateLimit {
    /// The limit for a linear plan or a graph; `None` if only the disk limits its state.
    pub fn of(server: &Server, is_graph: bool) -> Option<StateLimit> {
        let config = server.config();
        match config.is_set("leat.pipeline.state.bytes") {
            true => Some(StateLimit::Broker(config.leat_pipeline_state_bytes)),
            false => (!is_graph).then_some(StateLimit::Pipeline(config.leat_pipeline_state_bytes)),
        }
    }

    pub fn bytes(self) -> u64 {
        let (StateLimit::Broker(bytes) | StateLimit::Pipeline(bytes)) = self;
        bytes
    }

    /// The message for a stage that stopped because `bytes` exceed this limit.
    pub fn exceeded_message(self, bytes: u64) -> String {
        match self {
            StateLimit::Pipeline(limit) => exceeded_message(bytes, limit),
            StateLimit::Broker(limit) => format!(
                "the state of all pipelines takes {bytes} bytes on this broker, and leat.pipeline.state.bytes is \
                 {limit}: it resumes when that is raised, or other state is freed"
            ),
        }
    }
}

/// The last measured size of a stage's state, and the bytes of log entries applied since then.
#[derive(Debug, Default)]
pub struct Budget {
    measured_bytes: u64,
    applied_since_measured: u64,
    /// Bytes applied since the last spill check.
    applied_since_spill_check: u64,
}

/// One byte of an entry usually grows the state by at most this many bytes. Faster growth is only
/// detected a little later.
const GROWTH_FACTOR: u64 = 8;

impl Budget {
    /// Records that entries of this size were applied.
    pub fn record_applied(&mut self, bytes: usize) {
        self.applied_since_measured += bytes as u64;
        self.applied_since_spill_check += bytes as u64;
    }

    pub fn measured_bytes(&self) -> u64 {
        self.measured_bytes
    }

    /// By how much the state may have grown since it was measured.
    pub(crate) fn growth_bytes(&self) -> u64 {
        self.applied_since_measured.saturating_mul(GROWTH_FACTOR)
    }

    /// Stores the measured size of the state, and resets the count of bytes applied since the last
    /// measurement.
    pub fn set_measured(&mut self, bytes: u64) {
        (self.measured_bytes, self.applied_since_measured) = (bytes, 0);
    }

    /// Whether it is time to check for state to spill, so that memory stays near `limit`. State
    /// that was not touched between two checks is considered cold.
    pub(crate) fn is_spill_check_due(&mut self, limit: u64) -> bool {
        let is_due = self.applied_since_spill_check > limit / GROWTH_FACTOR;
        if is_due {
            self.applied_since_spill_check = 0;
        }
        is_due
    }

    /// Whether this state and `other_stages_bytes` may together exceed `limit`, in which case the
    /// state has to be measured.
    pub fn may_exceed(&self, limit: u64, other_stages_bytes: impl FnOnce() -> u64) -> bool {
        // Avoids measuring after every entry when the state is near the limit.
        let has_grown_enough = self.applied_since_measured > limit / 256;
        has_grown_enough
            && self
                .measured_bytes
                .saturating_add(self.applied_since_measured.saturating_mul(GROWTH_FACTOR))
                .saturating_add(other_stages_bytes())
                > limit
    }
}

/// The message for a stage that stopped because its state is too large.
pub fn exceeded_message(bytes: u64, limit: u64) -> String {
    format!(
        "its state takes {bytes} bytes on this broker, and leat.pipeline.state.bytes is {limit}: it resumes \
         when that is raised"
    )
}

/// The message for a query that fails because its state exceeds the limit.
pub fn query_exceeded_message(bytes: u64, limit: u64) -> String {
    format!(
        "its state takes {bytes} bytes on this broker, and leat.pipeline.state.bytes is {limit}: raise that, \
         or narrow the query, and run it again"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_measured_when_it_may_be_too_large_and_not_at_each_entry() {
        let mut budget = Budget::default();
        budget.record_applied(10_000);
        assert!(!budget.may_exceed(1_000_000, || 0), "far below the limit");
        assert!(budget.may_exceed(1_000_000, || 950_000), "other stages use most of the limit");
        budget.set_measured(999_000);
        assert!(!budget.may_exceed(1_000_000, || 0), "nothing was applied");
        budget.record_applied(3_000);
        assert!(!budget.may_exceed(1_000_000, || 0), "it would be measured too often");
        budget.record_applied(1_000);
        assert!(budget.may_exceed(1_000_000, || 0));
        budget.set_measured(500_000);
        assert!(!budget.may_exceed(1_000_000, || 0), "windows have closed");
    }
}
