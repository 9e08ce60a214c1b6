//! Decodes records to rows, and encodes results as records.
//!
//! A decoder builds only the columns that its plan uses, and never an intermediate document.
//!
//! ```text
//!   decode, encode, encoder    between records and values, in every format
//!   row_decoder, row_encoder   between records and binary rows, with the same results
//!   schema                     Avro, Protobuf and JSON Schema
//!   debezium, change_event     change data capture
//!   infer                      columns from sample records
//! ```

#![forbid(unsafe_code)]

pub mod change_event;
pub mod debezium;
mod decode;
mod delimited;
mod display;
mod encode;
pub mod encoder;
mod error;
pub mod infer;
mod iso8601;
mod json;
mod kafka;
mod key_check;
mod lockstep;
mod micros;
mod object;
mod push_result;
mod records;
pub mod row_decoder;
pub mod row_encoder;
mod scalar;
pub mod schema;
mod transcoder;
mod warning;
mod warnings;
mod windowed_key;

pub use decode::{Decoder, Header, RecordInput};
pub use display::to_json;
pub use encode::{encode, encode_unwrapped};
pub use error::DecodeError;
pub use json::from_json;
pub(crate) use json::read_value as read_json_value;
pub(crate) use kafka::{try_read as read_primitive, write as write_primitive};
pub(crate) use key_check::KeyCheck;
pub use lockstep::LANES_MAX;
pub use object::ObjectReader;
pub use push_result::to_push_json;
pub use records::{BATCH_BYTES_MAX, open_records, read_records, utf8_headers};
pub(crate) use scalar::ReadOptions;
pub use transcoder::Transcoder;
pub use warning::{Warning, WarningKind};
pub use warnings::{WarningCounter, Warnings};
pub use windowed_key::append_window;

#[cfg(test)]
mod tests;
