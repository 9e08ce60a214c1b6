//! Message sets: the record formats before Kafka 0.11. A message set is a sequence of messages.
//!
//! ```text
//! offset i64 | length i32 | CRC-32 | magic i8 | attributes i8 | timestamp i64 | key bytes | value bytes
//!                                  |<-------- covered by the CRC; only format 1 has the timestamp ---->|
//! ```
//!
//! Bits 0 to 2 of the attributes are the codec, and in format 1, bit 3 is the timestamp type. A
//! message with a codec is a *wrapper*: its value is a compressed message set of the same format,
//! and its offset is that of the last inner message. Inner offsets are absolute in format 0, and
//! relative to the first in format 1 (KIP-31, KIP-32).

mod down;
mod lz4;
mod message;
mod stored;
mod up;

pub use self::down::{DownConverter, Limits};
pub use self::stored::stored_batches;
pub use self::up::{is_message_set, to_batch};

/// A message format. The number is the magic byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    V0 = 0,
    /// Adds timestamps.
    V1 = 1,
}
