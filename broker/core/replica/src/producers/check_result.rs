//! The result of checking a client's batch, and the reasons for rejecting one.

use std::fmt;

use leat_protocol::ErrorCode;

/// The result of [`super::ProducerState::check`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Assign offsets and append the batch.
    Append,
    /// The batch is already in the log: respond with these values and append nothing.
    Duplicate {
        base_offset: i64,
        /// Returned as `log_append_time_ms`. As in Kafka, it is the largest record timestamp of the
        /// batch in the log, even if the topic keeps the producer's timestamps.
        timestamp: i64,
        /// The index of the entry that must be committed before responding; `None` if it already
        /// is.
        pending: Option<u64>,
    },
    Reject(Rejection),
}

/// Why a batch of an idempotent producer is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejection {
    /// The batch has a producer id but no sequence.
    NegativeSequence { sequence: i32 },
    /// The producer has been replaced by one with a newer epoch.
    StaleEpoch { epoch: i16, current: i16 },
    /// The rows that a migration moves would overwrite newer results.
    FencedMigration,
    /// A newer epoch does not start at sequence 0.
    EpochNotFromZero { epoch: i16, sequence: i32 },
    /// The first batch of a transactional producer in this partition has not been appended.
    FirstBatchMissing { sequence: i32, first: i32 },
    /// The producer has an open transaction, and the batch is not part of it.
    NotTransactional,
    /// A newer coordinator has taken over the producer's transactions.
    StaleCoordinator { epoch: i32, current: i32 },
    /// The marker belongs to the transaction before the open one.
    LateMarker { epoch: i16 },
    /// The batch has the sequence of an aborted one. librdkafka reuses the sequences of the batches
    /// that it purges in an abort, even if they were appended.
    AbortedDuplicate { sequence: i32 },
    /// Neither the next sequence nor a duplicate of one of the last five batches.
    OutOfOrder { sequence: i32, last: i32 },
}

impl Rejection {
    /// The Kafka error code.
    #[must_use]
    pub fn error_code(self) -> ErrorCode {
        match self {
            Self::NegativeSequence { .. } => ErrorCode::INVALID_RECORD,
            Self::StaleEpoch { .. } | Self::LateMarker { .. } | Self::FencedMigration => {
                ErrorCode::INVALID_PRODUCER_EPOCH
            }
            // Clients then abort and bump their epoch. A sequence error would be fatal.
            Self::AbortedDuplicate { .. } => ErrorCode::UNKNOWN_PRODUCER_ID,
            Self::NotTransactional => ErrorCode::INVALID_TXN_STATE,
            Self::StaleCoordinator { .. } => ErrorCode::TRANSACTION_COORDINATOR_FENCED,
            Self::EpochNotFromZero { .. } | Self::FirstBatchMissing { .. } | Self::OutOfOrder { .. } => {
                ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
            }
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NegativeSequence { sequence } => {
                write!(f, "a batch with a producer id needs a base sequence of 0 or more, not {sequence}")
            }
            Self::StaleEpoch { epoch, current } => {
                write!(f, "producer epoch {epoch} is older than {current}, the last one seen here")
            }
            Self::FencedMigration => write!(f, "the partition has results from after the migration"),
            Self::EpochNotFromZero { epoch, sequence } => {
                write!(f, "the first batch of producer epoch {epoch} must have base sequence 0, not {sequence}")
            }
            Self::FirstBatchMissing { sequence, first } => {
                write!(
                    f,
                    "the producer's first batch in this partition must have base sequence {first}, not {sequence}"
                )
            }
            Self::LateMarker { epoch } => {
                write!(f, "the marker belongs to a transaction before the one that is open in producer epoch {epoch}")
            }
            Self::AbortedDuplicate { sequence } => {
                write!(f, "base sequence {sequence} was used in an aborted transaction; the producer needs a new epoch")
            }
            Self::NotTransactional => {
                write!(f, "the producer has an open transaction on this partition, and the batch is not part of it")
            }
            Self::StaleCoordinator { epoch, current } => {
                write!(
                    f,
                    "coordinator epoch {epoch} is older than {current}, the last one that ended a transaction here"
                )
            }
            Self::OutOfOrder { sequence, last } => {
                write!(
                    f,
                    "base sequence {sequence} does not follow {last}, the partition's last sequence, and is \
                     not a duplicate of the last five batches"
                )
            }
        }
    }
}
