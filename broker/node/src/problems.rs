//! The problems that only this broker can know of. Health checks collect them from all brokers.

use std::collections::BTreeMap;

use leat_cluster_api::{Problem, ProblemKind};
use parking_lot::Mutex;

/// At most one problem of each kind.
#[derive(Debug, Default)]
pub struct LocalProblems(Mutex<BTreeMap<ProblemKind, Problem>>);

impl LocalProblems {
    /// Raises, replaces or clears a problem. Its `kind`, `broker` and `since` are filled in. Only
    /// `topics` may name topics, because only that field is filtered by the caller's permissions.
    pub fn set(&self, kind: ProblemKind, problem: Option<Problem>) {
        match problem {
            Some(problem) => self.0.lock().insert(kind, Problem { kind, ..problem }),
            None => self.0.lock().remove(&kind),
        };
    }

    pub fn all(&self) -> Vec<Problem> {
        self.0.lock().values().cloned().collect()
    }
}
