//! Whether this broker is fenced: unable to follow the cluster, so that clients should use another.
//! No guarantee depends on this state; Raft alone decides what a partition may acknowledge.

use arc_swap::ArcSwapOption;

/// Why a broker is fenced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FenceReason {
    #[error("it cannot reach a majority of the metadata voters")]
    NoMajority,
    #[error("its disk does not complete writes")]
    DiskFailed,
}

#[derive(Debug, Default)]
pub struct Fence(ArcSwapOption<FenceReason>);

impl Fence {
    /// `None` unless the broker is fenced.
    pub fn reason(&self) -> Option<FenceReason> {
        self.0.load().as_deref().copied()
    }

    pub(crate) fn set(&self, reason: Option<FenceReason>) {
        self.0.store(reason.map(Into::into));
    }
}
