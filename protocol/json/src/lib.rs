//! JSON's tokens, for readers that need more speed or more control than `serde_json` gives.
//!
//! [`string`] and [`number`] have the grammar, and mostly test 16 bytes at a time with SIMD. What runs
//! for each token is marked `#[inline]`, because release builds have no link-time optimization.
//!
//! - [`Cursor`] reads any valid JSON from a `str`, and locates errors.
//! - [`Scanner`] reads the usual JSON from bytes, converts numbers, and allocates nothing per value.
//! - [`Quoting`] only finds strings, in text that may be malformed or arrive in pieces.

#![forbid(unsafe_code)]

mod cursor;
mod error;
mod load;
pub mod number;
mod prefix;
mod quoting;
mod scanner;
pub mod string;
#[cfg(test)]
mod tests;

pub use cursor::Cursor;
pub use error::{Error, Expected};
pub use prefix::Prefix;
pub use quoting::{Quoting, compact};
pub use scanner::{Scanner, plain_string, skip_plain};
pub use string::write_string;
