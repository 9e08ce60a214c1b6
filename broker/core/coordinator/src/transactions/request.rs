//! Requests to the transaction coordinator, and the channels for their responses.

use std::collections::BTreeSet;
use std::fmt;

use leat_protocol::records::{Marker, MarkerCheck};
use leat_protocol::{ErrorCode, Str};
use tokio::sync::oneshot;

use super::history::MarkerPositions;
use super::machine::Transactions;

/// The channel for a response. If it is dropped without one, this broker is no longer the
/// coordinator.
pub type ReplySender<R> = oneshot::Sender<R>;

/// A read-only query of the transactions. It receives an error instead if this broker cannot serve
/// them.
pub(crate) type Query = Box<dyn FnOnce(Result<&Transactions, ErrorCode>) + Send>;

/// A producer's id and epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

/// A request about one transactional id, or about all ids of a partition.
pub enum Request {
    Operation {
        id: Str,
        operation: Operation,
    },
    /// All partitions have written the markers of the [`MarkerRequest`] with this
    /// `marker_request_id`.
    MarkersWritten {
        id: Str,
        marker_request_id: u64,
        positions: MarkerPositions,
    },
    Query(Query),
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Request")
    }
}

/// A request to write the markers of an ended transaction to its partitions.
#[derive(Debug, PartialEq, Eq)]
pub struct MarkerRequest {
    pub id: Str,
    pub marker_request_id: u64,
    pub producer: Producer,
    pub marker: Marker,
    pub check: Option<MarkerCheck>,
    pub partitions: Vec<(Str, i32)>,
}

/// A client's operation on its transactional id.
#[derive(Debug)]
pub enum Operation {
    /// InitProducerId: takes over the transactional id and fences earlier producers.
    Init {
        timeout_ms: i32,
        /// The id and epoch that the client had, if any.
        expected: Option<Producer>,
        /// An unused producer id, in case a new one is needed.
        new_producer_id: i64,
        reply: ReplySender<Result<Producer, ErrorCode>>,
    },
    /// AddPartitionsToTxn: adds partitions to the transaction.
    AddPartitions { producer: Producer, partitions: BTreeSet<(Str, i32)>, reply: ReplySender<ErrorCode> },
    /// EndTxn: commits or aborts the transaction.
    End { producer: Producer, committed: bool, reply: ReplySender<ErrorCode> },
    /// Like `End`, and the producer gets a new epoch, or a new id, for its next transaction
    /// (KIP-890).
    EndWithEpochBump {
        producer: Producer,
        committed: bool,
        /// An unused producer id, in case the producer's epochs are exhausted.
        new_producer_id: i64,
        reply: ReplySender<Result<Producer, ErrorCode>>,
    },
}

impl Operation {
    pub(super) fn reject(self, code: ErrorCode) {
        // A send fails only if the client has disconnected.
        match self {
            Operation::Init { reply, .. } | Operation::EndWithEpochBump { reply, .. } => drop(reply.send(Err(code))),
            Operation::AddPartitions { reply, .. } | Operation::End { reply, .. } => drop(reply.send(code)),
        }
    }

    /// Whether the client has stopped waiting for the response.
    pub(super) fn is_closed(&self) -> bool {
        match self {
            Operation::Init { reply, .. } | Operation::EndWithEpochBump { reply, .. } => reply.is_closed(),
            Operation::AddPartitions { reply, .. } | Operation::End { reply, .. } => reply.is_closed(),
        }
    }
}
