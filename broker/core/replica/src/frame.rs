//! Converts between raft entries and frames. A frame is an entry as the log stores it: one Kafka
//! record batch.
//!
//! A data entry is its batch, byte for byte. raft's internal entries (the no-op that starts a term,
//! a membership change) are framed as control batches when written, and unframed when raft reads
//! them back.

use bytes::Bytes;
use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{BatchError, BatchHeader};
use raft::eraftpb::{Entry, EntryType};

use super::store::{CachedEntry, Kind};

/// Kafka's leader epoch is an i32, so higher terms are rejected.
pub(crate) const TERM_MAX: u64 = i32::MAX as u64;

/// The frame to write for an entry, and its in-memory form. `end_offset` is the log end before the
/// entry.
pub(crate) fn entry_to_frame(entry: &Entry, end_offset: i64) -> Result<(Bytes, CachedEntry), BatchError> {
    let term = i32::try_from(entry.term).unwrap_or(i32::MAX);
    let internal_kind = match entry.get_entry_type() {
        EntryType::EntryNormal if entry.data.is_empty() => Some(EntryKind::NoOp),
        EntryType::EntryNormal => None,
        EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => Some(EntryKind::Membership),
    };
    if let Some(kind) = internal_kind {
        let frame = entry::frame(kind, end_offset, term, &entry.data);
        let cached = cached_entry(Kind::Control(kind), end_offset, &frame, entry.data.clone());
        return Ok((frame, cached));
    }
    let frame = entry.data.clone();
    let cached = cached_entry_from_frame(&frame, end_offset)?;
    Ok((frame, cached))
}

/// The in-memory form of a frame that is in the log.
pub(crate) fn cached_entry_from_frame(frame: &Bytes, end_offset: i64) -> Result<CachedEntry, BatchError> {
    Ok(match entry::parse(frame)? {
        None => cached_entry(Kind::Data, BatchHeader::parse(frame)?.next_offset(), frame, frame.clone()),
        Some((kind @ (EntryKind::NoOp | EntryKind::Membership), body)) => {
            cached_entry(Kind::Control(kind), end_offset, frame, frame.slice_ref(body))
        }
        Some((kind, _)) => cached_entry(Kind::Control(kind), end_offset, frame, frame.clone()),
    })
}

/// The in-memory form of a frame found by log recovery. The payload is retained if applying the
/// entry needs it.
pub fn cached_entry_from_recovered(
    header: &BatchHeader,
    frame: &[u8],
    end_offset: i64,
    keep_records: bool,
) -> CachedEntry {
    let kind = match entry::parse(frame) {
        Ok(Some((kind, _))) => Kind::Control(kind),
        // Entries of unknown kinds were rejected when the log was opened.
        Ok(None) | Err(_) => Kind::Data,
    };
    let data = (kind != Kind::Data || keep_records).then(|| Bytes::copy_from_slice(frame));
    let end_offset = if kind == Kind::Data { header.next_offset() } else { end_offset };
    match data.as_ref().map(|frame| cached_entry_from_frame(frame, end_offset)) {
        Some(Ok(cached)) => cached,
        _ => CachedEntry { kind, end_offset, len: u32::try_from(frame.len()).unwrap_or(u32::MAX), data: None },
    }
}

/// Rebuilds the raft entry from its frame in the log.
pub(crate) fn entry_from_frame(index: u64, frame: &Bytes) -> Result<Entry, BatchError> {
    let header = BatchHeader::parse(frame)?;
    let term = u64::try_from(header.partition_leader_epoch).unwrap_or(0);
    let mut entry = Entry { index, term, ..Entry::default() };
    match entry::parse(frame)? {
        Some((EntryKind::NoOp, _)) => {}
        Some((EntryKind::Membership, body)) => {
            entry.set_entry_type(EntryType::EntryConfChangeV2);
            entry.data = frame.slice_ref(body);
        }
        _ => entry.data = frame.clone(),
    }
    Ok(entry)
}

fn cached_entry(kind: Kind, end_offset: i64, frame: &Bytes, data: Bytes) -> CachedEntry {
    CachedEntry { kind, end_offset, len: u32::try_from(frame.len()).unwrap_or(u32::MAX), data: Some(data) }
}

/// The body of a trim entry: the new log start, big-endian.
pub fn trim_payload(offset: i64) -> Bytes {
    Bytes::copy_from_slice(&offset.to_be_bytes())
}

/// The body of a trim entry that also drops the entries before `first_index`. From feature level 6.
pub fn trim_entries_payload(offset: i64, first_index: u64) -> Bytes {
    [offset.to_be_bytes(), first_index.to_be_bytes()].concat().into()
}

pub fn trim_offset(frame: &[u8]) -> Option<i64> {
    let (_, body) = entry::parse(frame).ok()??;
    body.first_chunk().copied().map(i64::from_be_bytes)
}

/// The first entry that a trim entry leaves, if it names one.
pub fn trim_first_index(frame: &[u8]) -> Option<u64> {
    let (EntryKind::Trim, body) = entry::parse(frame).ok()?? else { return None };
    Some(u64::from_be_bytes(body.get(8..)?.try_into().ok()?))
}
