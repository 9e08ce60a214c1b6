//! The per-record code of `leat load`, `leat produce`, `leat consume` and `leat sql`.
//!
//! ```text
//!   input/ --InputRecord--> produce/    consume --> decode, record, template    render: SQL results
//! ```
//!
//! Release builds optimize this crate, but not its caller `leat-cli`. The body of an `async fn` is
//! compiled in the crate that polls it, so the loops here return boxed futures.

#![forbid(unsafe_code)]
// `Out` and `report!` escape control characters, and do not panic on a closed pipe.
#![warn(clippy::print_stderr, clippy::print_stdout)]

pub mod consume;
pub mod decode;
pub mod input;
pub mod produce;
mod record;
pub mod render;
pub mod template;

pub use record::InputRecord;
