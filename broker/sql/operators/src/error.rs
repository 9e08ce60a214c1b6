//! Errors in restoring a stage.

use leat_plan::PlanError;
use leat_rows::codec::CorruptState;

use crate::stage::StageError;

/// Why an operator cannot be restored from a state snapshot.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("its state was saved by another release")]
    UnknownFormat,
    #[error("a part of its saved state is missing")]
    Incomplete,
    #[error(transparent)]
    Store(#[from] leat_state::Error),
    #[error(transparent)]
    Stage(#[from] StageError),
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error(transparent)]
    Corrupt(#[from] CorruptState),
}
