//! Why an operator can't continue.

use leat_operators::RestoreError;
use leat_operators::stage::StageError;
use leat_plan::PlanError;
use leat_protocol::records::BatchError;

#[derive(Debug, PartialEq, Eq)]
pub enum OperatorError {
    /// Spilled state can't be read or written. It can be rebuilt from the log.
    SpillUnreadable(String),
    /// Continuing would give wrong results, on this replica and on any other.
    Fatal(String),
    /// The results of one entry exceed the memory of a linear stage.
    EntryTooLarge(String),
}

impl From<StageError> for OperatorError {
    fn from(error: StageError) -> OperatorError {
        match error {
            StageError::SpillUnreadable(reason) => OperatorError::SpillUnreadable(reason),
            StageError::EntryTooLarge(_) => OperatorError::EntryTooLarge(error.to_string()),
            StageError::Overflow(_)
            | StageError::RecursionLimit(_)
            | StageError::PatternLimit(_)
            | StageError::InvalidMatch(_)
            | StageError::Corrupt(_) => OperatorError::Fatal(error.to_string()),
        }
    }
}

impl From<BatchError> for OperatorError {
    fn from(error: BatchError) -> OperatorError {
        OperatorError::Fatal(error.to_string())
    }
}

impl From<PlanError> for OperatorError {
    fn from(error: PlanError) -> OperatorError {
        OperatorError::Fatal(error.to_string())
    }
}

impl From<RestoreError> for OperatorError {
    fn from(error: RestoreError) -> OperatorError {
        match error {
            RestoreError::Store(leat_state::Error::Io(error)) => OperatorError::SpillUnreadable(error.to_string()),
            RestoreError::Stage(error) => error.into(),
            _ => OperatorError::Fatal(error.to_string()),
        }
    }
}

impl From<OperatorError> for String {
    fn from(error: OperatorError) -> String {
        match error {
            OperatorError::SpillUnreadable(reason)
            | OperatorError::Fatal(reason)
            | OperatorError::EntryTooLarge(reason) => reason,
        }
    }
}
