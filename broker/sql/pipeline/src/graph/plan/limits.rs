//! The limits that a graph takes from its broker and its output topic. They decide what a stage
//! emits, so a pipeline stores them with its plan. The format of the state does not depend on them.

use serde::{Deserialize, Serialize};

/// The default is that of plans from before feature level 5.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// The size at which the partial phase of an aggregate emits its groups.
    pub buffer_bytes: Option<usize>,
    /// The output's `max.message.bytes`. A larger result is rejected.
    pub record_bytes: Option<usize>,
    /// How many of its missed windows a late row lists.
    pub late_windows: Option<u64>,
}

impl Limits {
    /// The buffer of an aggregate on a broker with ample memory.
    pub const BUFFER_BYTES: usize = 4 << 20;

    /// The same in a batch query, which reads one partition at a time.
    pub const BATCH_BUFFER_BYTES: usize = 96 << 20;

    /// The limits of a new plan.
    pub fn new(buffer_bytes: usize, record_bytes: Option<usize>) -> Limits {
        Limits { buffer_bytes: Some(buffer_bytes), record_bytes, late_windows: Some(256) }
    }

    pub(super) fn is_default(&self) -> bool {
        *self == Limits::default()
    }
}
