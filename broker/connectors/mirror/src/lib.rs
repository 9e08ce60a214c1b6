//! Mirrors topics, group offsets and schemas from another cluster, at the same offsets (docs/internals/mirrors.md).
//!
//! ```text
//!   service ─┬─ commands, describe     requests of `leat mirror`, on any broker
//!            ├─ sync                   on the metadata leader: topics, groups, schemas
//!            └─ fetcher ─ follower     on each partition's leader: records
//! ```

#![forbid(unsafe_code)]

mod batches;
mod commands;
mod describe;
mod error;
mod fetcher;
mod follower;
mod groups;
mod link;
mod patterns;
mod promotion;
mod schemas;
mod service;
mod status;
mod sync;
mod topics;

pub use service::MirrorService;
