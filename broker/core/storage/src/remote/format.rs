//! The format of a chunk (docs/internals/disk.md, "Chunks"). Nothing from the object store is trusted until
//! it matches a checksum that leads back to the replicated [`Chunk`].
//!
//! ```text
//!   [ segment header ][ block ][ block ] ... [ footer ]
//!   Chunk::footer_crc covers the footer, which has the checksums of everything before it
//! ```

use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{self, BatchHeader, HEADER_LEN};

use super::Chunk;
use crate::error::{Error, Result};
use crate::frame::FieldReader;
use crate::segment::header::SegmentHeader;

const VERSION: u16 = 1;
/// The size of a block, unless it consists of one larger frame.
pub(crate) const BLOCK_BYTES: u32 = 1 << 20;
/// Bytes of a footer without blocks, and of each block in it.
const FOOTER_FIXED_LEN: u64 = HEADER_LEN as u64 + 11;
const FOOTER_BLOCK_LEN: u64 = 40;
/// Three times the footer of the largest possible chunk.
const FOOTER_BYTES_MAX: u32 = 1 << 20;
/// In place of the index of a block's first pipeline frame, if it has none.
const NO_INDEX: u64 = u64::MAX;

/// Consecutive frames that have one checksum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Block {
    /// Positions in the object.
    pub(crate) bytes: Range<u32>,
    pub(crate) entries: Range<u64>,
    pub(crate) offsets: Range<i64>,
    /// -1 if no record has a timestamp.
    pub(crate) max_timestamp: i64,
    pub(crate) first_pipeline_index: Option<u64>,
    pub(crate) crc: u32,
}

/// The index of a chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Footer {
    pub(crate) header_crc: u32,
    /// At least one; each starts where the previous one ends.
    pub(crate) blocks: Vec<Block>,
}

/// Whether a frame is one that pipelines search for when they recover. Ticks are not.
pub(crate) fn is_pipeline_frame(frame: &[u8]) -> bool {
    matches!(entry::parse(frame), Ok(Some((EntryKind::Advance | EntryKind::Pipeline | EntryKind::Base, _))))
}

/// Removes the first frame from `bytes`.
fn take_frame<'a>(bytes: &mut &'a [u8]) -> Result<(BatchHeader, &'a [u8]), String> {
    let header = BatchHeader::parse(bytes).map_err(|error| error.to_string())?;
    let (frame, rest) = bytes.split_at_checked(header.size()).ok_or("a frame is longer than its block")?;
    *bytes = rest;
    Ok((header, frame))
}

impl Block {
    /// Verifies the block's bytes, and passes each frame with its header to `visit`.
    pub(crate) fn verify(&self, mut bytes: &[u8], mut visit: impl FnMut(&BatchHeader, &[u8])) -> Result<(), String> {
        let position = self.bytes.start;
        if crc32fast::hash(bytes) != self.crc {
            return Err(format!("the block at byte {position} does not match its checksum"));
        }
        let mismatch = || format!("the block at byte {position} does not have the entries that the footer lists");
        let (mut index, mut offset) = (self.entries.start, self.offsets.start);
        while !bytes.is_empty() {
            let (header, frame) = take_frame(&mut bytes)?;
            let is_next = header.base_offset == offset && header.next_offset() >= offset;
            if !is_next || index == self.entries.end || header.is_entry() != (header.next_offset() == offset) {
                return Err(mismatch());
            }
            (index, offset) = (index + 1, header.next_offset());
            visit(&header, frame);
        }
        if (index, offset) == (self.entries.end, self.offsets.end) { Ok(()) } else { Err(mismatch()) }
    }
}

impl Footer {
    /// An upper bound on the size of the footer for this many bytes of frames. Any two adjacent
    /// blocks together are larger than `block_bytes`.
    pub(crate) fn len_max(frame_bytes: u64, block_bytes: u32) -> u64 {
        FOOTER_FIXED_LEN + (2 * frame_bytes / u64::from(block_bytes) + 1) * FOOTER_BLOCK_LEN
    }

    /// Divides the frames that follow the header of `object` into blocks.
    pub(crate) fn index(object: &[u8], header_len: usize, first_index: u64, block_bytes: u32) -> Result<Self, String> {
        let (segment_header, mut rest) = object.split_at(header_len);
        let (mut blocks, mut position, mut index) = (Vec::<Block>::new(), header_len as u32, first_index);
        while !rest.is_empty() {
            let (header, frame) = take_frame(&mut rest)?;
            let (offset, end) = (header.base_offset, position + frame.len() as u32);
            if let Some(last) = blocks.last().filter(|last| last.offsets.end != offset) {
                return Err(format!("entry {index} has offset {offset}, expected {}", last.offsets.end));
            }
            let mut block = blocks.pop_if(|last| end - last.bytes.start <= block_bytes).unwrap_or(Block {
                bytes: position..position,
                entries: index..index,
                offsets: offset..offset,
                max_timestamp: -1,
                first_pipeline_index: None,
                crc: 0,
            });
            (block.bytes.end, block.entries.end, block.offsets.end) = (end, index + 1, header.next_offset());
            if header.records_count != 0 {
                block.max_timestamp = block.max_timestamp.max(header.max_timestamp);
            } else if is_pipeline_frame(frame) {
                block.first_pipeline_index.get_or_insert(index);
            }
            blocks.push(block);
            (position, index) = (end, index + 1);
        }
        for block in &mut blocks {
            block.crc = crc32fast::hash(&object[block.bytes.start as usize..block.bytes.end as usize]);
        }
        Ok(Self { header_crc: crc32fast::hash(segment_header), blocks })
    }

    /// Encodes the footer as a control frame that follows an entry of `last_term`.
    pub(crate) fn encode(&self, last_term: i32) -> Bytes {
        let mut payload = VERSION.to_be_bytes().to_vec();
        payload.extend_from_slice(&self.header_crc.to_be_bytes());
        payload.extend_from_slice(&(self.blocks.len() as u32).to_be_bytes());
        for block in &self.blocks {
            payload.extend_from_slice(&block.bytes.start.to_be_bytes());
            payload.extend_from_slice(&block.entries.start.to_be_bytes());
            payload.extend_from_slice(&block.offsets.start.to_be_bytes());
            payload.extend_from_slice(&block.max_timestamp.to_be_bytes());
            payload.extend_from_slice(&block.first_pipeline_index.unwrap_or(NO_INDEX).to_be_bytes());
            payload.extend_from_slice(&block.crc.to_be_bytes());
        }
        let end_offset = self.blocks.last().map_or(0, |last| last.offsets.end);
        entry::frame(EntryKind::Seal, end_offset, last_term, &payload)
    }

    /// The positions of a chunk's footer.
    pub(crate) fn range(chunk: &Chunk) -> Result<Range<u32>, String> {
        match chunk.len.checked_sub(chunk.footer_len) {
            Some(start) if (1..=FOOTER_BYTES_MAX).contains(&chunk.footer_len) => Ok(start..chunk.len),
            _ => Err(format!("it is listed with {} bytes, and a footer of {}", chunk.len, chunk.footer_len)),
        }
    }

    /// Verifies and decodes the bytes at [`Footer::range`].
    pub(crate) fn decode(chunk: &Chunk, frame: &[u8]) -> Result<Self, String> {
        if crc32fast::hash(frame) != chunk.footer_crc {
            return Err("its footer does not match its checksum".into());
        }
        let malformed = || "its footer is malformed".to_owned();
        let Ok(Some((EntryKind::Seal, payload))) = entry::parse(frame) else { return Err(malformed()) };
        let mut fields = FieldReader::new(Path::new("footer"), payload);
        let version = fields.u16().map_err(|_| malformed())?;
        if version > VERSION {
            return Err(format!(
                "it has format version {version}, this release supports up to {VERSION}; upgrade Leat"
            ));
        }
        let mut footer = Self::decode_fields(fields).map_err(|_| malformed())?;
        // Only the starts are stored: each block ends where the next one starts.
        let mut next = (Self::range(chunk)?.start, chunk.next_index, chunk.end_offset);
        for block in footer.blocks.iter_mut().rev() {
            (block.bytes.end, block.entries.end, block.offsets.end) = next;
            next = (block.bytes.start, block.entries.start, block.offsets.start);
        }
        let is_valid = |block: &Block| {
            !block.entries.is_empty()
                && block.entries.end - block.entries.start <= (block.bytes.len() / HEADER_LEN) as u64
                && block.offsets.start <= block.offsets.end
                && block.first_pipeline_index.is_none_or(|index| block.entries.contains(&index))
        };
        let covers_chunk = !footer.blocks.is_empty() && (next.1, next.2) == (chunk.first_index, chunk.base_offset);
        if covers_chunk && footer.blocks.iter().all(is_valid) { Ok(footer) } else { Err(malformed()) }
    }

    fn decode_fields(mut fields: FieldReader<'_>) -> Result<Self> {
        let mut footer = Self { header_crc: fields.u32()?, blocks: Vec::new() };
        for _ in 0..fields.u32()? {
            footer.blocks.push(Block {
                bytes: fields.u32().map(|start| start..start)?,
                entries: fields.u64().map(|start| start..start)?,
                offsets: fields.i64().map(|start| start..start)?,
                max_timestamp: fields.i64()?,
                first_pipeline_index: Some(fields.u64()?).filter(|index| *index != NO_INDEX),
                crc: fields.u32()?,
            });
        }
        fields.finish().map(|()| footer)
    }

    /// The blocks that are downloaded together with `block`. They have at most `part_bytes`, unless
    /// there is only one.
    pub(crate) fn part_of(&self, block: usize, part_bytes: u32) -> Range<usize> {
        let mut part = 0..0;
        while part.end <= block {
            let (start, rest) = (self.blocks[part.end].bytes.start, &self.blocks[part.end..]);
            part = part.end..part.end + rest.partition_point(|block| block.bytes.end - start <= part_bytes).max(1);
        }
        part
    }
}

/// Verifies every byte of a chunk's object, and returns the frames of its entries.
///
/// # Errors
/// [`Error::Remote`] if the object differs from what was uploaded.
pub fn verify_chunk(chunk: &Chunk, object: &Bytes) -> Result<Vec<Bytes>> {
    verify_object(chunk, object).map_err(|what| Error::Remote { object: chunk.name(), what })
}

/// Like [`verify_chunk`], for a chunk of which only [its name](Chunk::from_name) is known. The
/// checksum of the footer's frame takes the place of the one in the list.
///
/// # Errors
/// [`Error::Remote`] if the object is damaged.
pub fn verify_unlisted_chunk(named: &Chunk, object: &Bytes) -> Result<Vec<Bytes>> {
    let malformed = || Error::Remote { object: named.name(), what: "it is malformed".to_owned() };
    verify_chunk(&list_entry(named, object).ok_or_else(malformed)?, object)
}

fn list_entry(named: &Chunk, object: &Bytes) -> Option<Chunk> {
    let frames: Vec<Bytes> = records::split(object).map(|frame| Some(frame.ok()?.1)).collect::<Option<_>>()?;
    let [header, entries @ .., footer] = &frames[..] else { return None };
    let first_index = SegmentHeader::decode(Path::new("chunk"), header).ok()?.first_index;
    Some(Chunk {
        first_index,
        next_index: first_index.checked_add(entries.len() as u64)?,
        end_offset: records::check(footer).ok()?.base_offset,
        len: u32::try_from(object.len()).ok()?,
        footer_len: u32::try_from(footer.len()).ok()?,
        footer_crc: crc32fast::hash(footer),
        ..*named
    })
}

fn verify_object(chunk: &Chunk, object: &Bytes) -> Result<Vec<Bytes>, String> {
    if object.len() != chunk.len as usize {
        return Err(format!("it has {} bytes, expected {}", object.len(), chunk.len));
    }
    let bytes_at = |range: Range<u32>| &object[range.start as usize..range.end as usize];
    let footer = Footer::decode(chunk, bytes_at(Footer::range(chunk)?))?;
    if crc32fast::hash(bytes_at(0..footer.blocks[0].bytes.start)) != footer.header_crc {
        return Err("its header does not match its checksum".into());
    }
    let mut frames = Vec::new();
    for block in &footer.blocks {
        block.verify(bytes_at(block.bytes.clone()), |_, frame| frames.push(object.slice_ref(frame)))?;
    }
    Ok(frames)
}
