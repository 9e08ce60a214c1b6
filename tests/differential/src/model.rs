//! What the runner needs to know about a protocol.

use std::fmt::Debug;

use crate::rng::Rng;
use crate::session::{Result, Session};

/// The clients of one sequence on one broker. The runner creates one value per broker and applies
/// the same steps to both, each at its own pace. A model cannot tell which broker it talks to.
pub(crate) trait Model: Sized {
    /// What a sequence fixes at its start, such as protocol versions and group configuration.
    type Setup: Debug + Sync;

    /// A step names things by role ("member 1, with its previous epoch"), never by a value that a
    /// broker chooses. It must be valid in every state, because shrinking removes steps.
    type Step: Clone + Debug + Sync;

    fn generate(rng: &mut Rng) -> (Self::Setup, Vec<Self::Step>);

    fn start(session: &mut Session, setup: &Self::Setup) -> Result<Self>;

    /// Applies a step, waits for its asynchronous effects, and returns what clients observed, with
    /// only the arbitrary parts normalized. Error codes are observations, not errors.
    fn apply(&mut self, session: &mut Session, step: &Self::Step) -> Result<String>;

    /// Whether Leat differs on purpose at the last of `steps`. docs/reference/clients.md lists each reason.
    fn intended(_setup: &Self::Setup, _steps: &[Self::Step], _leat: &str, _kafka: &str) -> Option<Intended> {
        None
    }
}

/// A difference that is not a bug.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Intended {
    pub(crate) reason: &'static str,
    /// Whether the brokers' states differ afterwards, so that later steps cannot be compared.
    pub(crate) diverges: bool,
}
