//! The blocks of one ranged read, verified. They stay in the buffer that the download filled, so a
//! full disk does not stop reads.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;

use super::format::{Block, is_pipeline_frame};

/// What a frame contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FrameKind {
    Records,
    Pipeline,
    OtherControl,
}

/// An entry of a part.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Frame {
    /// In the part's bytes.
    pub(crate) position: u32,
    pub(crate) base_offset: i64,
    pub(crate) kind: FrameKind,
}

/// Consecutive blocks of a chunk.
pub(crate) struct Part {
    bytes: Bytes,
    pub(crate) entries: Range<u64>,
    /// One for each entry, and a last one with the end position and the end offset.
    pub(crate) frames: Vec<Frame>,
}

impl Part {
    /// The memory that the part of these blocks takes.
    pub(crate) fn memory_bytes(blocks: &[Block]) -> u64 {
        blocks.iter().map(|block| block.bytes.len() as u64).sum::<u64>()
            + (frame_count(blocks) * size_of::<Frame>()) as u64
    }

    /// Verifies `bytes`, which must be as long as the blocks.
    pub(crate) fn new(blocks: &[Block], bytes: Bytes) -> Result<Self, String> {
        let (first, last) = (&blocks[0], &blocks[blocks.len() - 1]);
        let (mut frames, mut position) = (Vec::with_capacity(frame_count(blocks)), 0);
        for block in blocks {
            block.verify(&bytes[position as usize..][..block.bytes.len()], |header, frame| {
                let kind = match header.is_entry() {
                    false => FrameKind::Records,
                    true if is_pipeline_frame(frame) => FrameKind::Pipeline,
                    true => FrameKind::OtherControl,
                };
                frames.push(Frame { position, base_offset: header.base_offset, kind });
                position += frame.len() as u32;
            })?;
        }
        frames.push(Frame { position, base_offset: last.offsets.end, kind: FrameKind::OtherControl });
        Ok(Self { bytes, entries: first.entries.start..last.entries.end, frames })
    }

    /// The frame that follows the last entry.
    pub(crate) fn end(&self) -> Frame {
        self.frames[self.frames.len() - 1]
    }

    /// The position in `frames` of an entry of this part, or of the one after it.
    pub(crate) fn slot_of_entry(&self, index: u64) -> usize {
        (index - self.entries.start) as usize
    }

    /// The position in `frames` of the batch with `offset`, which must not be below the part; of
    /// the end if it is above.
    pub(crate) fn slot_of_offset(&self, offset: i64) -> usize {
        self.frames.partition_point(|frame| frame.base_offset <= offset) - 1
    }

    /// The end of the longest prefix of `slots` that has at most `max_bytes`.
    pub(crate) fn end_within(&self, slots: Range<usize>, max_bytes: u64) -> usize {
        let start = self.frames[slots.start].position;
        let ends = &self.frames[slots.start + 1..=slots.end];
        slots.start + ends.partition_point(|end| u64::from(end.position - start) <= max_bytes)
    }

    /// The positions of consecutive frames in the bytes.
    pub(crate) fn positions(&self, slots: Range<usize>) -> Range<u32> {
        self.frames[slots.start].position..self.frames[slots.end].position
    }

    pub(crate) fn bytes(&self, positions: Range<u32>) -> &[u8] {
        &self.bytes[positions.start as usize..positions.end as usize]
    }

    /// Copies bytes, so that they do not keep the part's memory after its eviction.
    pub(crate) fn read(&self, positions: Range<u32>) -> Bytes {
        Bytes::copy_from_slice(self.bytes(positions))
    }
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Part").field("entries", &self.entries).finish_non_exhaustive()
    }
}

fn frame_count(blocks: &[Block]) -> usize {
    blocks.iter().map(|block| (block.entries.end - block.entries.start) as usize).sum::<usize>() + 1
}
