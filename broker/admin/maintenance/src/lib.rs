//! Background work of a broker: retention, compaction, recovery of lost replicas, the controller
//! loop, the scrubber, the watchdog and the audit log writer.

#![forbid(unsafe_code)]

pub mod audit_writer;
pub mod compaction;
mod control_frames;
pub mod controller;
pub mod recovery;
pub mod retention;
pub mod scrub;
pub mod watchdog;
