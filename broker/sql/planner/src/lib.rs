//! The SQL front end: parses statements and compiles them to the plans of `leat-plan`.
//!
//! ```text
//!   text --sql::parse--> statements --compile::compile--> actions and plans
//! ```
//!
//! This crate does no I/O and reads no clock. It runs once per statement, never per row: per-row
//! code belongs in `leat-operators` or `leat-values`.

#![forbid(unsafe_code)]

pub mod compile;
pub mod notice;
pub mod optimize;
pub mod sql;

#[cfg(test)]
mod tests;
