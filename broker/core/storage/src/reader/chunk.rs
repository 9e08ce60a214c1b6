//! Builds a chunk from local entries (docs/internals/disk.md, "Chunks").

use std::ops::Range;

use bytes::Bytes;
use leat_protocol::records::BatchHeader;

use super::LogReader;
use crate::error::{Error, Result};
use crate::log::tier::count_before;
use crate::log::{LogIdentity, View};
use crate::remote::format::{BLOCK_BYTES, Footer};
use crate::remote::{Buffer, Chunk};
use crate::segment::header::SegmentHeader;
use crate::segment::name::FileKind;

/// A chunk is built in memory, and its positions have 32 bits.
const CHUNK_BYTES_MAX: u64 = 1 << 30;

impl LogReader {
    /// Builds a chunk of at most `bytes_max` bytes from the first of the entries
    /// `first_index..until_index`, which must be committed. It has at least one entry, even if that
    /// is larger. `term` and `nonce` make its name unique.
    ///
    /// Blocks on the disk. Verifies every frame, and leaves none in the page cache that was not there.
    ///
    /// # Errors
    /// The entries are not local, or are corrupt. [`Error::Compacted`] if compaction has replaced
    /// entries that the chunks need: cleaned segments differ between replicas, and are not tiered.
    pub fn build_chunk(
        &self,
        first_index: u64,
        until_index: u64,
        bytes_max: u64,
        term: u64,
        nonce: u64,
    ) -> Result<(Chunk, Bytes)> {
        let (chunk, object) = self.build_chunk_with_blocks(first_index..until_index, bytes_max, BLOCK_BYTES)?;
        Ok((Chunk { term, nonce, ..chunk }, object))
    }

    pub(crate) fn build_chunk_with_blocks(
        &self,
        entries: Range<u64>,
        bytes_max: u64,
        block_bytes: u32,
    ) -> Result<(Chunk, Bytes)> {
        self.with_view(|view| {
            self.build_chunk_in(view, entries.clone(), bytes_max.min(CHUNK_BYTES_MAX), block_bytes, None)
        })
    }

    /// Builds the object of a listed chunk again, byte for byte. `None` if its entries are not all
    /// local, or yield another object. Blocks on the disk.
    ///
    /// # Errors
    /// The entries are corrupt.
    pub fn rebuild_chunk(&self, chunk: &Chunk) -> Result<Option<Bytes>> {
        if chunk.first_index < self.first_index() || chunk.next_index > self.next_index() {
            return Ok(None);
        }
        let (built, object) = self.with_view(|view| {
            self.build_chunk_in(view, chunk.first_index..chunk.next_index, CHUNK_BYTES_MAX, BLOCK_BYTES, Some(chunk))
        })?;
        let content = |it: &Chunk| (it.base_offset, it.end_offset, it.max_timestamp, it.len, it.footer_crc);
        Ok((content(&built) == content(chunk)).then_some(object))
    }

    /// The index and offset at which the local log starts without the segments that end at or before
    /// both `offset` and the end of `chunk`. `None` if there is no such segment.
    pub fn local_start_after(&self, chunk: &Chunk, offset: i64) -> Option<(u64, i64)> {
        let segments = &self.shared.view.load_full().segments;
        let count = count_before(segments, chunk.next_index, chunk.end_offset.min(offset));
        let first = segments.get(count).filter(|_| count > 0)?;
        Some((first.header().ok()?.first_index, first.base_offset))
    }

    fn build_chunk_in(
        &self,
        view: &View,
        entries: Range<u64>,
        bytes_max: u64,
        block_bytes: u32,
        original: Option<&Chunk>,
    ) -> Result<(Chunk, Bytes)> {
        let first_index = entries.start;
        self.check_not_compacted(view, first_index)?;
        let mut header = self.chunk_header(first_index);
        let header_len = header.encode().len();
        let footer_len_max = Footer::len_max(bytes_max, block_bytes);
        let frame_bytes_max = bytes_max.saturating_sub(header_len as u64 + footer_len_max);

        // The first pass reads only indexes, so that the second can read straight into the object.
        let (mut len, mut next_index, mut last_run) = (header_len, first_index, None);
        self.for_each_run(view, entries, frame_bytes_max, &mut |run| {
            (len, next_index) = (len + run.range.len as usize, next_index + run.slots.len() as u64);
            last_run = Some((run.segment.clone(), run.frame_lens().last().unwrap_or(0)));
            Ok(())
        })?;
        let Some((last_segment, last_frame_len)) = last_run else {
            return Err(Error::IndexOutOfRange {
                index: first_index,
                first: view.first_index,
                next: self.next_index(),
            });
        };
        let (mut object, mut position) = (Buffer::with_capacity(len + footer_len_max as usize), header_len);
        object.resize(len, 0);
        let corrupt = |what: String| Error::corrupt(&last_segment.path(FileKind::Log), 0, what);
        let changed = || last_segment.index_mismatch(FileKind::Entries);
        let mut read_last_frame_len = 0;
        self.for_each_run(view, first_index..next_index, u64::MAX, &mut |run| {
            let buffer = object.get_mut(position..position + run.range.len as usize).ok_or_else(changed)?;
            position += buffer.len();
            read_last_frame_len = run.frame_lens().last().unwrap_or(0);
            run.range.read_once_into(buffer)?;
            run.check(buffer)
        })?;
        if position != len || read_last_frame_len != last_frame_len {
            return Err(changed());
        }

        let parse_at =
            |position: usize| BatchHeader::parse(&object[position..]).map_err(|error| corrupt(error.to_string()));
        let (first, last) = (parse_at(header_len)?, parse_at(len - last_frame_len)?);
        (header.base_offset, header.created_ms) = (first.base_offset, last_segment.written_ms()?);
        let mut footer = Footer::index(&object, header_len, first_index, block_bytes).map_err(corrupt)?;
        if footer.blocks.last().is_none_or(|block| block.entries.end != next_index) {
            return Err(corrupt(format!("entries {first_index} up to {next_index} do not match their index")));
        }
        let mut encode_footer = |header: &SegmentHeader| {
            footer.header_crc = crc32fast::hash(&header.encode());
            footer.encode(last.partition_leader_epoch)
        };
        if let Some(original) = original {
            header.created_ms = original.written_ms;
            // Release 0.3.0 wrote the log start at the time of the upload, which only the checksum records.
            let checksum = |log_start_offset: i64| {
                crc32fast::hash(&encode_footer(&SegmentHeader { log_start_offset, ..header.clone() }))
            };
            header.log_start_offset = invert_crc(checksum, original.footer_crc, self.log_start_offset());
        }
        let footer_frame = encode_footer(&header);
        object[..header_len].copy_from_slice(&header.encode());
        object.extend_from_slice(&footer_frame);
        let chunk = Chunk {
            first_index,
            next_index,
            base_offset: first.base_offset,
            end_offset: last.next_offset(),
            max_timestamp: footer.blocks.iter().map(|block| block.max_timestamp).max().unwrap_or(-1),
            written_ms: header.created_ms,
            len: object.len() as u32,
            footer_len: footer_frame.len() as u32,
            footer_crc: crc32fast::hash(&footer_frame),
            has_pipeline_frames: footer.blocks.iter().any(|block| block.first_pipeline_index.is_some()),
            ..Chunk::default()
        };
        Ok((chunk, object.into()))
    }

    /// Fails if a chunk from `first_index` could never be listed, because records before it exist
    /// only in cleaned segments.
    fn check_not_compacted(&self, view: &View, first_index: u64) -> Result<()> {
        let is_gap_before = first_index < view.first_index || first_index == view.first_index && view.remote.is_empty();
        let Some(oldest) = view.segments.first().filter(|_| is_gap_before) else { return Ok(()) };
        if oldest.header()?.first_index >= view.first_index {
            return Ok(());
        }
        let until = self.first_local_entry_offset(view)?;
        if until > self.log_start_offset() { Err(Error::Compacted { until }) } else { Ok(()) }
    }

    /// The header of a chunk, without its base offset and time.
    fn chunk_header(&self, first_index: u64) -> SegmentHeader {
        let (group, previous_index) = (self.shared.group, first_index.saturating_sub(1));
        SegmentHeader {
            identity: LogIdentity { topic_id: group.topic_id, partition: group.partition, replica_id: 0 },
            base_offset: 0,
            first_index,
            previous_index,
            previous_term: self.term_of(previous_index).unwrap_or(0),
            log_start_offset: 0,
            created_ms: 0,
            producers_checksum: 0,
            membership_index: 0,
            membership: Bytes::new(),
            cleaned: None,
        }
    }
}

/// A value with no more bits than `max` for which `crc` returns `target`, if there is one. Nested
/// CRCs are affine over GF(2), so this is Gaussian elimination on the effects of the single bits.
fn invert_crc(mut crc: impl FnMut(i64) -> u32, target: u32, max: i64) -> i64 {
    /// Each row has a change of the checksum, and the bits that cause it.
    fn reduce(rows: &[(u32, i64)], row: (u32, i64)) -> (u32, i64) {
        rows.iter().fold(row, |row, pivot| row.min((row.0 ^ pivot.0, row.1 ^ pivot.1)))
    }
    let (zero, mut rows) = (crc(0), Vec::new());
    for bit in (0..63).map(|shift| 1i64 << shift).take_while(|bit| *bit <= max) {
        let row = reduce(&rows, (crc(bit) ^ zero, bit));
        rows.extend((row.0 != 0).then_some(row));
    }
    reduce(&rows, (target ^ zero, 0)).1
}
