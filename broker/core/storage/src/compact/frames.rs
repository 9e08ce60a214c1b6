//! Reads the frames of a source segment. No frame is returned without being validated.

use bytes::Bytes;
use leat_protocol::records::BatchHeader;

use super::cleanable::SourceSegment;
use crate::error::Result;
use crate::segment::continuity::ContinuityChecker;
use crate::segment::header::SegmentHeader;
use crate::segment::name::FileKind;
use crate::segment::scan::Scanner;

/// Iterates over the frames after a segment's header.
#[derive(Debug)]
pub(super) struct FrameReader {
    scanner: Scanner,
    continuity: ContinuityChecker,
}

/// A frame boundary that a reader has reached, at which another reader of the segment can continue.
#[derive(Debug)]
pub(super) struct Bookmark {
    position: u32,
    continuity: ContinuityChecker,
}

impl FrameReader {
    pub(super) fn open(source: &SourceSegment) -> Result<Self> {
        let path = source.segment.path(FileKind::Log);
        let files = source.segment.open()?;
        let (header, header_len) = SegmentHeader::read(&path, &*files.log)?;
        let len = source.segment.extent().log_len;
        let scanner = Scanner::new(&path, files.log.clone(), header_len, len.into());
        Ok(Self { scanner, continuity: ContinuityChecker::new(&header, source.epochs.clone()) })
    }

    /// Returns the next validated frame; corruption ends the pass.
    pub(super) fn next(&mut self, source: &SourceSegment) -> Result<Option<(BatchHeader, Bytes)>> {
        let frame = self.scanner.next_valid(&mut self.continuity).inspect_err(|error| {
            if error.is_damage() {
                source.segment.mark_corrupt(error);
            }
        })?;
        Ok(frame.map(|(_, header)| (header, self.scanner.share(&header))))
    }

    /// Position of the next frame.
    pub(super) fn position(&self) -> u32 {
        self.scanner.position()
    }

    pub(super) fn bookmark(&self) -> Bookmark {
        Bookmark { position: self.position(), continuity: self.continuity.clone() }
    }

    pub(super) fn seek(&mut self, bookmark: Bookmark) {
        self.scanner.seek(bookmark.position);
        self.continuity = bookmark.continuity;
    }
}
