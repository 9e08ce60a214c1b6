//! Reads by offset and by index from chunks, for what is no longer on the local disk. Nothing here
//! blocks: data that is not cached is [`Error::NotCached`]. A call needs at most one part, so it
//! ends with a cache of any size.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use leat_protocol::records::{BatchHeader, HEADER_LEN};

use super::{FetchSlice, FileRange, LogReader};
use crate::error::{Error, Result};
use crate::log::View;
use crate::remote::cache::{Cache, PartGuard};
use crate::remote::format::{Block, Footer};
use crate::remote::part::FrameKind;
use crate::remote::{Chunk, RemoteLog};

impl View {
    /// The base offset of the first segment.
    pub(super) fn local_base_offset(&self) -> i64 {
        self.segments.first().map_or(i64::MAX, |segment| segment.base_offset)
    }

    /// The chunk that serves `offset`, if no segment does.
    pub(super) fn chunk_for_offset(&self, offset: i64) -> Option<&Chunk> {
        let is_local = offset >= self.local_base_offset() && self.check_gap(offset).is_ok();
        if is_local { None } else { self.remote.chunk_of_offset(offset) }
    }

    /// The chunk that serves entry `index`, if no segment does.
    pub(super) fn chunk_for_entry(&self, index: u64) -> Option<&Chunk> {
        if index >= self.first_index { None } else { self.remote.chunk_of_entry(index) }
    }

    /// The chunks that have entries below the first local one.
    pub(super) fn remote_only_chunks(&self) -> &[Chunk] {
        let chunks = self.remote.chunks();
        &chunks[..chunks.partition_point(|chunk| chunk.first_index < self.first_index)]
    }

    pub(super) fn first_readable_index(&self) -> u64 {
        self.remote_only_chunks().first().map_or(self.first_index, |chunk| chunk.first_index)
    }
}

impl LogReader {
    /// The log's chunks.
    pub fn remote(&self) -> RemoteLog {
        self.shared.view.load().remote.clone()
    }

    /// The first offset that can be read from the local disk.
    pub fn local_start_offset(&self) -> i64 {
        self.shared.view.load().local_base_offset().min(self.end_offset()).max(self.log_start_offset())
    }

    /// Raft index of the first entry in either tier.
    pub fn first_readable_index(&self) -> u64 {
        self.shared.view.load().first_readable_index()
    }

    /// Whether a read at this offset is served from a chunk.
    pub fn is_remote(&self, offset: i64) -> bool {
        self.shared.view.load().chunk_for_offset(offset).is_some() && offset >= self.log_start_offset()
    }

    /// Whether a read at this offset would have to wait for the object store.
    pub fn needs_download(&self, offset: i64) -> bool {
        let is_cached =
            |chunk: &Chunk| self.cache(chunk).is_ok_and(|it| it.has_offset(self.shared.group, chunk, offset));
        self.shared.view.load().chunk_for_offset(offset).is_some_and(|chunk| !is_cached(chunk))
    }

    pub(super) fn cache(&self, chunk: &Chunk) -> Result<&Arc<Cache>> {
        let what = "this broker has no object store; set leat.remote.url as on the broker that uploaded the chunk";
        self.shared.env.remote_cache().ok_or_else(|| Error::remote(self.shared.group, chunk, what))
    }

    pub(super) fn footer(&self, chunk: &Chunk) -> Result<Arc<Footer>> {
        self.cache(chunk)?.footer(self.shared.group, chunk)
    }

    /// The part with the first block for which `is_before` is false; the last block must be one.
    fn part(&self, chunk: &Chunk, is_before: impl Fn(&Block) -> bool) -> Result<PartGuard> {
        let footer = self.footer(chunk)?;
        self.cache(chunk)?.part(self.shared.group, chunk, &footer, footer.blocks.partition_point(is_before))
    }

    /// [`LogReader::read`] for non-empty `offsets` that start in `chunk`. Stops at the end of a part.
    pub(super) fn read_remote(
        &self,
        view: &View,
        chunk: &Chunk,
        offsets: Range<i64>,
        max_bytes: u32,
        at_least_one: bool,
    ) -> Result<FetchSlice> {
        let mut slice = FetchSlice { next_offset: offsets.start, ..FetchSlice::default() };
        if max_bytes < HEADER_LEN as u32 && !at_least_one {
            return Ok(slice);
        }
        let part = Arc::new(self.part(chunk, |block| block.offsets.end <= offsets.start)?);
        let (first, limit) = (part.slot_of_offset(offsets.start), part.slot_of_offset(offsets.end));
        let end = part.end_within(first..limit, max_bytes.into()).max(first + usize::from(at_least_one)).min(limit);
        if end == first {
            part.read_ahead(0, false, std::iter::empty());
            return Ok(slice);
        }
        let mut slot = first;
        for run in part.frames[first..end].split(|frame| frame.kind != FrameKind::Records) {
            if !run.is_empty() {
                let positions = part.positions(slot..slot + run.len());
                slice.len += positions.len() as u64;
                slice.ranges.push(FileRange::remote(part.clone(), positions));
            }
            slot += run.len() + 1;
        }
        slice.next_offset = part.frames[end].base_offset;
        let next_chunk =
            |chunk: &Chunk| view.chunk_for_offset(chunk.end_offset).filter(|_| chunk.end_offset < offsets.end);
        let next_chunks = std::iter::successors(next_chunk(chunk), |chunk| next_chunk(chunk));
        let is_at_end =
            slice.next_offset == part.end().base_offset || view.chunk_for_offset(slice.next_offset).is_none();
        part.read_ahead(slice.len, is_at_end, next_chunks);
        Ok(slice)
    }

    /// [`LogReader::read_entries`] for `entries` that start in `chunk`. Stops at the end of a part.
    pub(super) fn read_remote_entries(
        &self,
        view: &View,
        chunk: &Chunk,
        entries: Range<u64>,
        max_bytes: u64,
    ) -> Result<Vec<Bytes>> {
        if entries.is_empty() {
            return Ok(Vec::new());
        }
        let part = self.part(chunk, |block| block.entries.end <= entries.start)?;
        let (first, limit) = (part.slot_of_entry(entries.start), part.slot_of_entry(entries.end.min(part.entries.end)));
        let end = part.end_within(first..limit, max_bytes).max(first + 1);
        let mut bytes = part.read(part.positions(first..end));
        // Single entries are requested by backward scans.
        if entries.end - entries.start > 1 {
            let next_chunk =
                |chunk: &Chunk| view.chunk_for_entry(chunk.next_index).filter(|_| chunk.next_index < entries.end);
            let next_chunks = std::iter::successors(next_chunk(chunk), |chunk| next_chunk(chunk));
            part.read_ahead(bytes.len() as u64, end == part.slot_of_entry(part.entries.end), next_chunks);
        }
        Ok((first..end).map(|slot| bytes.split_to(part.positions(slot..slot + 1).len())).collect())
    }

    pub(super) fn remote_entry_header(&self, chunk: &Chunk, index: u64) -> Result<BatchHeader> {
        let part = self.part(chunk, |block| block.entries.end <= index)?;
        let position = part.frames[part.slot_of_entry(index)].position;
        let bytes = part.read(position..position + HEADER_LEN as u32);
        BatchHeader::parse(&bytes).map_err(|error| part.error(error))
    }

    /// The index of the last pipeline frame in chunks before entry `index`. Downloads only the block
    /// that has it.
    pub(super) fn last_remote_pipeline_frame_before(
        &self,
        view: &View,
        first_index: u64,
        index: u64,
    ) -> Result<Option<u64>> {
        let chunks = view.remote_only_chunks();
        let earlier = &chunks[..chunks.partition_point(|chunk| chunk.first_index < index)];
        for chunk in earlier.iter().rev().filter(|chunk| chunk.has_pipeline_frames && chunk.next_index > first_index) {
            let footer = self.footer(chunk)?;
            let has_frame = |block: &Block| block.first_pipeline_index.is_some_and(|first| first < index);
            let Some(block) = footer.blocks.iter().rposition(has_frame) else { continue };
            let part = self.cache(chunk)?.part(self.shared.group, chunk, &footer, block)?;
            let frames = &part.frames[..part.slot_of_entry(index.min(part.entries.end))];
            return match frames.iter().rposition(|frame| frame.kind == FrameKind::Pipeline) {
                Some(slot) => Ok(Some(part.entries.start + slot as u64)),
                None => Err(part.error("a block lacks the pipeline frame that the footer lists")),
            };
        }
        Ok(None)
    }

    /// [`LogReader::entry_index_of`] among the entries of chunks; `None` if they end below `offset`.
    pub(super) fn remote_entry_index_of(&self, view: &View, offset: i64) -> Result<Option<u64>> {
        let chunks = view.remote_only_chunks();
        let Some(chunk) = chunks.get(chunks.partition_point(|chunk| chunk.end_offset < offset)) else {
            return Ok(None);
        };
        if offset <= chunk.base_offset {
            return Ok(Some(chunk.first_index));
        }
        let part = self.part(chunk, |block| block.offsets.end < offset)?;
        let previous = part.slot_of_offset(offset - 1);
        let is_batch_before = part.frames[previous + 1].base_offset == offset;
        Ok(Some(part.entries.start + previous as u64 + u64::from(is_batch_before)))
    }
}
