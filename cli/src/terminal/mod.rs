//! What all commands of `leat` share: errors and exit codes, standard output, tables, progress
//! bars, signals, and the parsing and formatting of timestamps.

#![forbid(unsafe_code)]

pub mod error;
pub mod escape;
pub mod frame;
pub mod instant;
pub mod output;
pub mod progress;
pub mod signals;
pub mod table;
