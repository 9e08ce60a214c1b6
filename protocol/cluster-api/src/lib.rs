//! The cluster operations that Kafka's protocol lacks. The client library, the broker and the HTTP
//! API share these types, which are JSON on the wire.
//!
//! ```text
//! health   what is wrong, and whether a broker can be restarted
//! status   brokers, the metadata quorum, moves in progress, the balancer
//! change   what an operator can change, and the plan that shows its effect
//! backup   restore points, and the jobs that create and verify them
//! restore  the restore of one topic
//! details  what partial backups and restores leave out, and outages of the store
//! offsets  the rules for the lag of a group and the reset of its offsets
//! wire     requests and responses on a Kafka connection
//! ```
//!
//! Times are epoch milliseconds. A later release may add fields to the JSON of responses, but only
//! the types that are `#[non_exhaustive]` gain fields or variants.

#![forbid(unsafe_code)]

mod backup;
mod change;
mod details;
mod health;
mod mirror;
#[doc(hidden)]
pub mod offsets;
mod restore;
mod status;
pub mod wire;

pub use backup::{
    BackupJob, BackupRequest, BackupResponse, DamagedObject, JobState, LISTED_DAMAGE_MAX, RestorePoint, TopicBackup,
    Verification,
};
pub use change::{Assignment, BrokerPlan, Change, Move, Plan};
pub use details::{Details, Omission};
pub use health::{Health, Problem, ProblemKind, RestartCheck, Severity};
pub use mirror::{ClientProperties, MirrorDescription, MirrorRequest, MirroredGroup, MirroredTopic, NewMirror};
pub use restore::{RestoreProgress, RestoreTopic, TopicRestore};
pub use status::{
    BalancerState, BalancerStatus, BrokerMode, BrokerStatus, ClusterStatus, Disk, MoveProgress, QuorumRole,
};

/// The most moves that a [`Plan`] or a [`ClusterStatus`] lists. Their totals count all.
pub const LISTED_MOVES_MAX: usize = 1000;
