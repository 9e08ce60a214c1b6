//! The request versions and message formats that Apache Kafka 3.9 served and Kafka 4 removed
//! (KIP-896), without I/O.
//!
//! A legacy request is translated to the oldest version that `leat_protocol` has, and its response
//! is translated back. Legacy clients therefore share the handlers of all other clients, including
//! their authorization, and the log holds only record batches.
//!
//! ```text
//! versions      the table of legacy versions: how each differs from the oldest current version
//! transcode     rewrites a message from one version to the other, by that table
//! produce       Produce requests and Fetch responses, which are not transcoded, so that their
//! fetch         records are not copied
//! list_offsets  ListOffsets version 0, which differs in meaning too
//! message_set   message formats 0 and 1, to and from record batches
//! ```

#![forbid(unsafe_code)]

pub mod fetch;
pub mod list_offsets;
pub mod message_set;
pub mod produce;
mod transcode;
mod versions;

pub use self::versions::LegacyVersion;

use leat_protocol::Str;
use leat_protocol::wire::{Error, ErrorKind, Reader, Writer};

fn read_string(reader: &mut Reader) -> Result<Str, Error> {
    let len = reader.string_len(false)?.ok_or(ErrorKind::Null)?;
    reader.string(len)
}

/// Reads an array. It grows with the elements that are present, not by the length that it claims.
fn read_array<T>(
    reader: &mut Reader,
    mut read_element: impl FnMut(&mut Reader) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    let len = reader.len(false)?.ok_or(ErrorKind::Null)?;
    (0..len).map(|_| read_element(reader)).collect()
}

fn write_string(writer: &mut Writer, string: &str) -> Result<(), Error> {
    writer.string_len(Some(string.len()), false)?;
    writer.slice(string.as_bytes());
    Ok(())
}
