//! Operator actions on real broker processes. No acknowledged record may be lost, and no two
//! replicas' logs may diverge.
//!
//! ```text
//! wiped        empty data directories, and deleted directories of partitions or the metadata
//! restored     backups and snapshots, of one broker or of all
//! segments     deleted segment files, and directories that are deleted under a running broker
//! forced_recovery   partitions that have lost their majority, and `leat topic recover`
//! membership   reassignments and unregistrations while brokers are down; what is in sync
//! identity     clones, and members that are started with the wrong addresses
//! disks        full disks
//! deletion     what deleted topics leave behind
//! feature_levels    the upgrade of a cluster below feature level 5
//! random       random sequences of actions under load: `just operator`
//!
//! topic, admin, files   what these tests share: a topic with its acknowledged records, requests and commands, directories
//! ```

mod admin;
mod deletion;
mod disks;
mod feature_levels;
pub(crate) mod files;
mod forced_recovery;
mod groups;
mod identity;
mod membership;
mod metadata_log;
mod random;
mod restored;
mod segments;
mod topic;
mod wiped;
