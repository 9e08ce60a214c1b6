//! What all commands of `leat` share: errors and exit codes, standard output, tables, progress
//! bars, signals, and the parsing and formatting of timestamps.

pub(crate) mod error;
pub(crate) mod escape;
pub(crate) mod frame;
pub(crate) mod instant;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod signals;
pub(crate) mod table;

pub(crate) use self::output::report;
