//! The bytes of a journal file: commits of records, cut into sectors (docs/internals/disk.md, "The journal").
//!
//! A disk writes a sector whole or not at all, and each has its own checksum. So a torn commit has
//! sectors of an older generation or of zeros, whereas a sector with a wrong checksum is damage.

use std::io;
use std::path::Path;

use bytes::Bytes;

use crate::error::{Error, Result, is_media_error};
use crate::frame::FieldReader;
use crate::fs::{self, File, direct};
use crate::ownership::data::{self, DataDirEntry};

const SECTOR_BYTES: usize = 512;
const HEADER_BYTES: usize = 12;
const CRC_AT: usize = SECTOR_BYTES - 4;
const PAYLOAD_BYTES: usize = CRC_AT - HEADER_BYTES;

/// Commits start at multiples of this, so that none rewrites a block of an earlier one.
const BLOCK_BYTES: usize = 4096;

const READ_BYTES: usize = 256 << 10;

/// Each write waits for the device, so most commits should need only one.
const WRITE_BYTES_MAX: usize = 2 << 20;

const APPEND: u8 = 1;
const REVOKE: u8 = 2;
const PREVIOUS_END: u8 = 3;

/// Identifies a segment in its directory. No later segment of the same name has the same header,
/// unless the log's records were revoked in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentId {
    pub(crate) base_offset: i64,
    pub(crate) header_crc: u32,
}

#[derive(Debug)]
pub(super) enum Record<'a> {
    Append {
        log: &'a str,
        segment: SegmentId,
        position: u32,
        bytes: &'a [u8],
    },
    /// The earlier records of this log must not be replayed.
    Revoke {
        log: &'a str,
    },
    /// Where the commits of the previous generation end.
    PreviousEnd(u64),
}

/// The records of one commit. Frames are copied only once, into their sectors.
#[derive(Debug, Default)]
pub(super) struct Records {
    fields: Vec<u8>,
    /// Each frame, with the length of the `fields` that precede it.
    frames: Vec<(usize, Bytes)>,
    frame_bytes: usize,
}

impl Records {
    pub(super) fn len(&self) -> usize {
        self.fields.len() + self.frame_bytes
    }

    pub(super) fn append(&mut self, log: &str, segment: SegmentId, position: u32, frames: &mut Vec<Bytes>) {
        let len: usize = frames.iter().map(Bytes::len).sum();
        self.start(APPEND, log);
        self.fields.extend_from_slice(&segment.base_offset.to_be_bytes());
        for field in [segment.header_crc, position, len as u32] {
            self.fields.extend_from_slice(&field.to_be_bytes());
        }
        self.frames.extend(frames.drain(..).map(|frame| (self.fields.len(), frame)));
        self.frame_bytes += len;
    }

    pub(super) fn revoke(&mut self, log: &str) {
        self.start(REVOKE, log);
    }

    pub(super) fn previous_end(&mut self, end: u64) {
        self.fields.push(PREVIOUS_END);
        self.fields.extend_from_slice(&end.to_be_bytes());
    }

    fn start(&mut self, kind: u8, log: &str) {
        self.fields.push(kind);
        crate::frame::put_string(&mut self.fields, log);
    }

    /// Writes the records as the commit at `start`, and returns where the next one starts.
    pub(super) fn write(&self, file: &dyn File, generation: u32, start: u64, buffer: &mut Vec<u8>) -> io::Result<u64> {
        let header = [generation, (start / SECTOR_BYTES as u64) as u32, self.len() as u32].map(u32::to_be_bytes);
        let commit_len = (self.len().div_ceil(PAYLOAD_BYTES) * SECTOR_BYTES).next_multiple_of(BLOCK_BYTES);
        let buffer = direct::aligned(buffer, commit_len.next_power_of_two().min(WRITE_BYTES_MAX));
        let (mut position, mut copied, mut len) = (start, 0, 0);
        let mut put = |mut bytes: &[u8]| {
            while !bytes.is_empty() {
                if len == buffer.len() {
                    direct::write_all_at(file, buffer, position)?;
                    position += std::mem::take(&mut len) as u64;
                }
                if len.is_multiple_of(SECTOR_BYTES) {
                    buffer[len..len + HEADER_BYTES].copy_from_slice(header.as_flattened());
                    len += HEADER_BYTES;
                }
                let (part, rest) = bytes.split_at(bytes.len().min(CRC_AT - len % SECTOR_BYTES));
                buffer[len..len + part.len()].copy_from_slice(part);
                len += part.len();
                if len % SECTOR_BYTES == CRC_AT {
                    let crc = crc32fast::hash(&buffer[len - CRC_AT..len]);
                    buffer[len..len + 4].copy_from_slice(&crc.to_be_bytes());
                    len += 4;
                }
                bytes = rest;
            }
            io::Result::Ok(())
        };
        for (fields_len, frame) in &self.frames {
            put(&self.fields[std::mem::replace(&mut copied, *fields_len)..*fields_len])?;
            put(frame)?;
        }
        put(&self.fields[copied..])?;
        put(&[0; PAYLOAD_BYTES][..self.len().next_multiple_of(PAYLOAD_BYTES) - self.len()])?;
        let blocks = &mut buffer[..len.next_multiple_of(BLOCK_BYTES)];
        blocks[len..].fill(0);
        direct::write_all_at(file, blocks, position)?;
        Ok(start + commit_len as u64)
    }
}

/// Decodes the next record of a commit.
pub(super) fn decode<'a>(path: &Path, fields: &mut FieldReader<'a>) -> Result<Record<'a>> {
    let kind = fields.u8()?;
    if kind == PREVIOUS_END {
        return fields.u64().map(Record::PreviousEnd);
    }
    let name_len = fields.u16()?;
    let log = std::str::from_utf8(fields.take(name_len.into())?).unwrap_or_default();
    match (kind, data::parse(log)) {
        (REVOKE, DataDirEntry::Partition { .. }) => Ok(Record::Revoke { log }),
        (APPEND, DataDirEntry::Partition { .. }) => {
            let segment = SegmentId { base_offset: fields.i64()?, header_crc: fields.u32()? };
            Ok(Record::Append { log, segment, position: fields.u32()?, bytes: fields.bytes()? })
        }
        _ => Err(Error::corrupt(path, 0, "it has an unknown record")),
    }
}

/// The generation, the commit's first sector and the commit's length, if the checksum matches.
fn sector_header(sector: &[u8; SECTOR_BYTES]) -> Option<[u32; 3]> {
    let word = |at: usize| u32::from_be_bytes([sector[at], sector[at + 1], sector[at + 2], sector[at + 3]]);
    (crc32fast::hash(&sector[..CRC_AT]) == word(CRC_AT)).then(|| [0, 4, 8].map(word))
}

/// The generation that has written a file last.
pub(super) fn generation_of(file: &dyn File) -> Option<u32> {
    let mut sector = [0; SECTOR_BYTES];
    fs::read_exact_at(file, &mut sector, 0).ok()?;
    sector_header(&sector).map(|[generation, ..]| generation)
}

/// What a scan has found besides the commits.
#[derive(Debug, Default)]
pub(super) struct ScanEnd {
    /// The position after the last complete commit.
    pub(super) end: u64,
    /// The position of the first commit that may have been synced, and cannot be read.
    pub(super) damaged_at: Option<u64>,
}

/// Passes each complete commit of a generation to `on_commit`, including those that follow damage.
pub(super) fn scan(
    path: &Path,
    file: &dyn File,
    generation: u32,
    on_commit: &mut dyn FnMut(&[u8]) -> Result<()>,
) -> Result<ScanEnd> {
    let file_len = file.stat().map_err(|e| Error::io("stat", path, e))?.len;
    let (mut result, mut buffer, mut payload) = (ScanEnd::default(), vec![0; READ_BYTES], Vec::new());
    // Of the commit that starts at `result.end`.
    let (mut known_len, mut first_bad_sector) = (SECTOR_BYTES as u64, None);
    for buffer_start in (0..file_len).step_by(READ_BYTES) {
        let read = match fs::read_full_at(file, &mut buffer, buffer_start) {
            Err(e) if is_media_error(&e) => {
                result.damaged_at.get_or_insert(buffer_start);
                continue;
            }
            read => read.map_err(|e| Error::io("read", path, e))?,
        };
        for (position, sector) in (buffer_start..).step_by(SECTOR_BYTES).zip(buffer[..read].as_chunks().0) {
            if position < result.end || *sector == [0; SECTOR_BYTES] {
                continue;
            }
            let Some([sector_generation, first_sector, len]) = sector_header(sector) else {
                first_bad_sector.get_or_insert(position);
                continue;
            };
            if sector_generation != generation {
                continue;
            }
            let (start, len) = (u64::from(first_sector) * SECTOR_BYTES as u64, len as usize);
            if start != result.end {
                // A commit is written only after the previous one is synced.
                result.damaged_at.get_or_insert(result.end);
                result.end = start.min(position);
                payload.clear();
            }
            known_len = (len.div_ceil(PAYLOAD_BYTES) * SECTOR_BYTES) as u64;
            if position == start + (payload.len() / PAYLOAD_BYTES * SECTOR_BYTES) as u64 {
                payload.extend_from_slice(&sector[HEADER_BYTES..CRC_AT]);
            }
            if payload.len() >= len {
                on_commit(&payload[..len])?;
                payload.clear();
                result.end = (position + 1).next_multiple_of(BLOCK_BYTES as u64);
                (known_len, first_bad_sector) = (SECTOR_BYTES as u64, None);
            }
        }
    }
    if first_bad_sector.is_some_and(|position| position < result.end + known_len) {
        result.damaged_at.get_or_insert(result.end);
    }
    Ok(result)
}
