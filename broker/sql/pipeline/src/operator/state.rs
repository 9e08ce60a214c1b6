//! The header of a snapshot: the operator's own state, which precedes that of its stage.
//!
//! ```text
//! warning flags u4, version u4: 5 | generation u32 | last savepoint u64 | channels u32 | channel ... | the stage's state
//! channel: target u8, partition i32, next sequence u32 | length u32 | emissions to send after the snapshot, as a record batch
//! ```
//!
//! Only a graph has warning flags. Replicas can differ in them, so they are not compared, and do not
//! change the state's size, which decides when the next snapshot is due.

use bytes::{Buf, BufMut, Bytes};
use leat_formats::BATCH_BYTES_MAX;
use leat_operators::stage::{Emission, Target};
use leat_protocol::records::{self, BatchError, Builder, Compression};

/// Increment on every format change, including changes to the stages' state: replicas compare their
/// states byte for byte.
const VERSION: u8 = 5;

/// The first byte of a graph's state. It shares its sequence of numbers with `VERSION`.
pub(super) const GRAPH_VERSION: u8 = 6;

/// The bits of a header's first byte that are not warning flags.
pub(super) const VERSION_MASK: u8 = 0x0f;

/// The header of a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SnapshotHeader {
    pub(super) warning_flags: u8,
    /// The generation (plan version) that the state belongs to.
    pub(super) generation: u32,
    /// The id of the latest savepoint whose barrier was applied.
    pub(super) last_savepoint: u64,
    pub(super) channels: Vec<OutputChannel>,
}

/// The stream of records from a stage to one target: its position, and the records not yet
/// acknowledged.
#[derive(Debug, PartialEq, Eq)]
pub struct OutputChannel {
    pub target: Target,
    /// The sequence number of the first record in `pending`, or of the next emission if there is
    /// none.
    pub next_sequence: u32,
    /// Unsent records, starting at that sequence number.
    pub pending: Vec<Emission>,
}

pub(super) fn encode(generation: u32, last_savepoint: u64, channels: &[OutputChannel]) -> Result<Vec<u8>, BatchError> {
    let mut out = Vec::new();
    out.put_u8(VERSION);
    out.put_u32(generation);
    out.put_u64(last_savepoint);
    out.put_u32(u32::try_from(channels.len()).unwrap_or(u32::MAX));
    for OutputChannel { target, next_sequence, pending } in channels {
        let (kind, partition) = match *target {
            Target::Merge(partition) => (0, partition),
            Target::Output(partition) => (1, partition),
            Target::Late => (2, 0),
            Target::Rejected => (3, 0),
        };
        out.put_u8(kind);
        out.put_i32(partition);
        out.put_u32(*next_sequence);
        let mut batch = Builder::new(Compression::None, None);
        for emission in pending {
            batch.push(emission.timestamp, emission.key.as_deref(), emission.value.as_deref(), &emission.headers);
        }
        let batch = if batch.is_empty() { Bytes::new() } else { batch.finish()? };
        // A batch is shorter than 2 GiB.
        out.put_u32(batch.len() as u32);
        out.put_slice(&batch);
    }
    Ok(out)
}

pub(super) fn set_warning_flags(header: &mut [u8], flags: u8) {
    header[0] = (flags << 4) | VERSION;
}

/// Whether a state has the format of this release.
pub(super) fn is_current_version(bytes: &[u8]) -> bool {
    matches!(bytes.first(), Some(&(VERSION | GRAPH_VERSION)))
}

/// Returns the header and the bytes after it; `None` if another release wrote it.
pub(super) fn decode(bytes: &Bytes) -> Option<(SnapshotHeader, Bytes)> {
    let mut cursor = bytes.clone();
    let first = cursor.try_get_u8().ok()?;
    if first & VERSION_MASK != VERSION {
        return None;
    }
    let (generation, last_savepoint) = (cursor.try_get_u32().ok()?, cursor.try_get_u64().ok()?);
    let mut channels = Vec::new();
    for _ in 0..cursor.try_get_u32().ok()? {
        let (kind, partition) = (cursor.try_get_u8().ok()?, cursor.try_get_i32().ok()?);
        let target = match kind {
            0 => Target::Merge(partition),
            1 => Target::Output(partition),
            2 => Target::Late,
            3 => Target::Rejected,
            _ => return None,
        };
        let (next_sequence, len) = (cursor.try_get_u32().ok()?, cursor.try_get_u32().ok()? as usize);
        let batch = (len <= cursor.len()).then(|| cursor.split_to(len))?;
        channels.push(OutputChannel { target, next_sequence, pending: decode_emissions(target, &batch)? });
    }
    Some((SnapshotHeader { warning_flags: first >> 4, generation, last_savepoint, channels }, cursor))
}

fn decode_emissions(target: Target, batch: &Bytes) -> Option<Vec<Emission>> {
    if batch.is_empty() {
        return Some(Vec::new());
    }
    let records = records::records(batch, BATCH_BYTES_MAX).ok()?;
    let emission = |record: records::Record| {
        let (key, value) = (record.key.map(Vec::from), record.value.map(Vec::from));
        Emission { target, timestamp: record.timestamp, key, value, headers: record.headers }
    };
    records.map(|record| record.ok().map(emission)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_round_trips_and_truncation_never_panics() {
        let channel = |target, next_sequence| OutputChannel { target, next_sequence, pending: Vec::new() };
        let emission = |value: &str| Emission {
            target: Target::Merge(2),
            timestamp: 5,
            key: None,
            value: Some(value.into()),
            headers: vec![records::Header { key: "a".into(), value: None }],
        };
        let pending =
            OutputChannel { target: Target::Merge(2), next_sequence: 7, pending: vec![emission("x"), emission("")] };
        let channels =
            vec![pending, channel(Target::Output(0), 1), channel(Target::Late, 0), channel(Target::Rejected, 9)];
        let mut bytes = encode(4, 5, &channels).unwrap();
        set_warning_flags(&mut bytes, 6);
        let len = bytes.len();
        bytes.extend([1, 2]);
        let bytes = Bytes::from(bytes);
        assert_eq!(
            decode(&bytes),
            Some((
                SnapshotHeader { warning_flags: 6, generation: 4, last_savepoint: 5, channels },
                Bytes::from_static(&[1, 2])
            ))
        );
        assert!((0..len).all(|len| decode(&bytes.slice(..len)).is_none()));
    }
}
