//! Watches the tasks from outside, so that it also notices what they cannot report themselves.
//!
//! ```text
//! stalls    on every broker: tasks that have work and make no progress
//! feedback  on every broker: cycles of topics that do not converge; the metadata leader pauses them
//! ```

mod feedback;
mod stalls;

pub(crate) use self::feedback::InputCounts;
use crate::Pipelines;

/// Runs until the broker stops.
pub(crate) async fn run(pipelines: &Pipelines) {
    tokio::join!(stalls::watch(pipelines), feedback::watch(pipelines));
}
