//! Binary rows: what formats decode records to, and what operators exchange and store.
//!
//! ```text
//!   codec     the encoding of values and state
//!   row       rows, their batches, and chunks that are processed a column at a time
//!   arrival   the order of rows
//! ```
//! Other crates call these functions for every field, so the small ones are `#[inline]`.

#![forbid(unsafe_code)]

mod arrival;
pub mod codec;
mod row;

pub use self::arrival::{ArrivalOrder, RowPosition};
pub use self::row::{Batch, Meta, NULL, Row, chunk};

/// A time before all others: no time is known yet.
pub const MIN_TIMESTAMP: i64 = i64::MIN;
