//! The limits that a graph takes from its broker and its output topic. They decide what a stage
//! emits, so a pipeline stores them with its plan. The format of the state does not depend on them.

use leat_values::expr::Expr;
use leat_values::value::Type;
use serde::{Deserialize, Serialize};

use super::{Aggregate, Graph, NodeKind};
use crate::{Emit, Source};

/// The default is that of plans from before feature level 5.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// The size at which the partial phase of an aggregate emits its groups, and that of a batch
    /// join's hash table.
    pub buffer_bytes: Option<usize>,
    /// The output's `max.message.bytes`. A larger result is rejected.
    pub record_bytes: Option<usize>,
    /// How many of its missed windows a late row lists.
    pub late_windows: Option<u64>,
    /// Open sessions that do not fit in memory move to the store, instead of being forgotten.
    #[serde(default)]
    pub spills_sessions: bool,
    /// Windows with `EMIT FINAL` keep their partial aggregates until a tick, or until they are due or
    /// fill the buffer, however many rows arrive.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub defers_final_windows: bool,
    /// A source stage flushes before each transaction. Those that are older than the pipeline have no tick.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub flushes_before_transactions: bool,
    /// No source is idle while any pipeline upstream of it owes results, and a lookup join waits for those
    /// that its table lacks. From feature level 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_upstream: bool,
    /// A lowered graph emits a result for each partial aggregate, also if one log entry has several. From feature level 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub applies_each_partial: bool,
    /// With [`Limits::defers_final_windows`], a row within a session is due only when that session is, and not at its own
    /// time. From feature level 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub defers_sessions: bool,
    /// The output is a connector's. So an unchanged row is not written again. From feature level 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub writes_only_changes: bool,
    /// Only a connector reads the output. So a row that is rejected leaves the previous one. From feature level 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_previous_rows: bool,
    /// The copy of a table deletes only keys that it has written. From feature level 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletes_only_own_rows: bool,
}

impl Limits {
    /// The buffer of an aggregate on a broker with ample memory.
    pub const BUFFER_BYTES: usize = 4 << 20;

    /// The same in a batch query, which reads one partition at a time.
    pub const BATCH_BUFFER_BYTES: usize = 96 << 20;

    /// The largest batch that the protocol allows.
    pub const RECORD_BYTES_MAX: usize = i32::MAX as usize;

    /// The limits of a new plan.
    pub fn new(buffer_bytes: usize, record_bytes: Option<usize>) -> Limits {
        Limits {
            buffer_bytes: Some(buffer_bytes),
            record_bytes,
            late_windows: Some(256),
            spills_sessions: true,
            defers_final_windows: true,
            flushes_before_transactions: true,
            awaits_upstream: false,
            applies_each_partial: false,
            defers_sessions: true,
            writes_only_changes: false,
            keeps_previous_rows: false,
            deletes_only_own_rows: false,
        }
    }

    /// Whether [`Limits::defers_final_windows`] applies to an aggregate.
    pub fn defers(&self, aggregate: &Aggregate) -> bool {
        self.defers_final_windows
            && !aggregate.is_batch
            && aggregate.window.as_ref().is_some_and(|window| window.emit == Emit::Final)
    }

    /// Whether [`Limits::awaits_upstream`] applies to a source. No row is late by processing time.
    pub fn awaits_upstream_of(&self, source: &Source) -> bool {
        self.awaits_upstream && !source.uses_log_append_time
    }

    pub(super) fn is_default(&self) -> bool {
        *self == Limits::default()
    }
}

impl Graph {
    /// Whether it computes no value that can be larger than those of its sources.
    pub fn only_copies_large_values(&self) -> bool {
        let can_grow = |expr: &Expr, data_type: &Type| {
            matches!(data_type, Type::String | Type::Bytes | Type::Array(_) | Type::Map(..) | Type::Struct(_))
                && !matches!(expr, Expr::Column(_) | Expr::Literal(_))
        };
        !self.nodes.iter().any(|node| match &node.kind {
            NodeKind::Calc(calc) => {
                calc.projection.iter().zip(&node.columns).any(|(expr, column)| can_grow(expr, &column.1))
            }
            NodeKind::Aggregate(_) | NodeKind::Over(_) | NodeKind::MatchRecognize(_) => true,
            NodeKind::Analytic(analytic) => analytic.reach.is_some(),
            _ => false,
        })
    }
}
