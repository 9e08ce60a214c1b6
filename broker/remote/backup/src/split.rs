//! Splits a segment into pieces, and skips those that the previous restore point has. Blocks on the
//! disk.
//!
//! Pieces are matched by their Raft entries, which are the same on every replica, so neither a new
//! leader nor different segment boundaries cause a second upload.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use leat_protocol::records::BatchHeader;
use leat_storage::SnapshotPart;
use sha2::{Digest as _, Sha256};

use crate::{Error, Part, Piece, Result};

/// The size of a piece, unless a single frame is larger.
pub(crate) const PIECE_BYTES: u32 = 8 << 20;

/// A smaller piece of control frames is uploaded again with what follows it. Those frames roll no
/// segment, so an idle partition would otherwise gain objects forever.
const PIECE_BYTES_MIN: u32 = 4 << 10;

/// A partition's pieces in the previous restore point that still exist.
#[derive(Debug, Default)]
pub(crate) struct Reusable {
    by_first_index: BTreeMap<u64, Piece>,
    /// Segments written by compaction, by base offset.
    compacted: BTreeMap<i64, Part>,
}

impl Reusable {
    pub(crate) fn new(parts: &[Part], exists: impl Fn(&Piece) -> bool) -> Reusable {
        let with_entries = parts.iter().flat_map(|part| &part.pieces).filter(|piece| piece.first_index > 0);
        let is_compacted = |part: &&Part| part.pieces.iter().all(|piece| piece.first_index == 0 && exists(piece));
        Reusable {
            by_first_index: with_entries.filter(|it| exists(it)).map(|it| (it.first_index, it.clone())).collect(),
            compacted: parts.iter().filter(is_compacted).map(|part| (part.base_offset, part.clone())).collect(),
        }
    }
}

/// The next piece of a segment.
pub(crate) enum Split {
    Reused(Piece),
    /// The piece has no origin yet.
    Read(Piece, Bytes),
    /// Frames that cannot be read, with their offsets and the cause.
    Lost(Piece, Range<i64>, String),
}

pub(crate) struct Splitter {
    pub(crate) part: SnapshotPart,
    pub(crate) header: Bytes,
    position: u32,
    /// The Raft index at `position`; `None` in a segment written by compaction.
    index: Option<u64>,
    /// The offset at `position`.
    offset: i64,
    /// Whether unreadable frames are left out instead of failing.
    salvages: bool,
}

impl Splitter {
    pub(crate) fn new(part: SnapshotPart, salvages: bool) -> Result<Splitter> {
        let (header, index) = part.header()?;
        Ok(Splitter { offset: part.base_offset, part, position: header.len() as u32, header, index, salvages })
    }

    /// The pieces of a segment written by compaction, if it is unchanged. Its header names the
    /// replica and the entries that it replaces, and a later pass changes it only by removing records.
    pub(crate) fn unchanged_pieces(&self, reusable: &Reusable) -> Option<Vec<Piece>> {
        let earlier = reusable.compacted.get(&self.part.base_offset).filter(|_| self.index.is_none())?;
        let len: u64 = earlier.pieces.iter().map(|piece| u64::from(piece.len)).sum();
        let is_same = earlier.header == self.header && len + u64::from(self.position) == u64::from(self.part.len);
        is_same.then(|| earlier.pieces.clone())
    }

    pub(crate) fn next(&mut self, reusable: &Reusable) -> Result<Option<Split>> {
        if self.position >= self.part.len {
            return Ok(None);
        }
        if let Some(piece) = self.index.and_then(|index| reusable.by_first_index.get(&index))
            && let Some(last) = self.last_frame_if_next(piece)
            && !self.should_extend(piece, &last)
        {
            self.advance(piece, &last);
            return Ok(Some(Split::Reused(piece.clone())));
        }
        // Stop where a reusable piece starts.
        let next_reusable = self.index.and_then(|index| reusable.by_first_index.range(index + 1..).next());
        let stop = next_reusable.and_then(|(index, _)| self.part.entry(*index).ok()?);
        let mut bytes_max = stop.map_or(PIECE_BYTES, |(stop, _)| stop.saturating_sub(self.position).min(PIECE_BYTES));
        loop {
            match self.part.read(self.position, bytes_max) {
                Ok(bytes) => return self.add_frames(bytes).map(Some),
                Err(error) if !self.salvages || !error.is_loss() => return Err(error.into()),
                Err(error) if bytes_max == 0 => return self.skip_lost_frames(error.to_string()).map(Some),
                Err(_) => bytes_max /= 2,
            }
        }
    }

    fn should_extend(&self, piece: &Piece, last: &BatchHeader) -> bool {
        let (has_records, is_last) = (last.next_offset() > self.offset, self.position + piece.len == self.part.len);
        piece.len < PIECE_BYTES_MIN && !has_records && !is_last && !self.salvages
    }

    fn advance(&mut self, piece: &Piece, last: &BatchHeader) {
        self.position += piece.len;
        (self.index, self.offset) = (self.index.map(|_| piece.last_index + 1), last.next_offset());
    }

    /// Raft logs are equal up to an entry with the same index and term. The size and the CRC also
    /// distinguish a log that was rolled back with its disk and then written again.
    fn last_frame_if_next(&self, piece: &Piece) -> Option<BatchHeader> {
        // The read that follows reports any error.
        let (position, last) = self.part.entry(piece.last_index).ok()??;
        let has_same_end = u64::from(position) + last.size() as u64 == u64::from(self.position) + u64::from(piece.len);
        let is_same = (last.partition_leader_epoch, last.crc) == (piece.last_term, piece.last_crc);
        (has_same_end && piece.len > 0 && is_same).then_some(last)
    }

    /// Continues at the next frame that can be read.
    fn skip_lost_frames(&mut self, cause: String) -> Result<Split> {
        let (first_index, first_offset) = (self.index, self.offset);
        self.offset = loop {
            self.position = self.part.skip_frame(self.position)?;
            self.index = self.index.map(|index| index + 1);
            if self.position >= self.part.len {
                break self.part.segment_end_offset();
            }
            match self.part.read(self.position, 0).map(|frame| BatchHeader::parse(&frame)) {
                Ok(Ok(header)) => break header.base_offset,
                Err(error) if !error.is_loss() => return Err(error.into()),
                _ => {}
            }
        };
        let piece = Piece::lost(first_index.zip(self.index).map(|(first, next)| first..next));
        Ok(Split::Lost(piece, first_offset..self.offset, cause))
    }

    fn add_frames(&mut self, bytes: Bytes) -> Result<Split> {
        let unreadable =
            || Error::Failed(format!("segment {} has no frame at {}", self.part.base_offset, self.position));
        let (mut rest, mut frames, mut last) = (&bytes[..], 0, None);
        while !rest.is_empty() {
            let header = BatchHeader::parse(rest).map_err(|_| unreadable())?;
            rest = rest.get(header.size()..).ok_or_else(unreadable)?;
            (frames, last) = (frames + 1, Some(header));
        }
        let last = last.ok_or_else(unreadable)?;
        let mut piece = describe(&bytes);
        if let Some(index) = self.index {
            (piece.first_index, piece.last_index) = (index, index + frames - 1);
            (piece.last_term, piece.last_crc) = (last.partition_leader_epoch, last.crc);
        }
        self.advance(&piece, &last);
        Ok(Split::Read(piece, bytes))
    }
}

/// The piece with this content, without an origin.
pub(crate) fn describe(bytes: &[u8]) -> Piece {
    Piece { sha256: Sha256::digest(bytes).to_vec(), len: bytes.len() as u32, ..Piece::default() }
}
