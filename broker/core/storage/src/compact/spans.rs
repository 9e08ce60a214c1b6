//! Spans are runs of frames that the map phase has validated. The rewrite skips a span without
//! reading it again if all its records are superseded. No I/O.

use std::collections::VecDeque;
use std::ops::Range;

use leat_protocol::records::BatchHeader;

use super::cleanable::SourceSegment;
use super::frames::{Bookmark, FrameReader};

/// Bounds the memory to about 400 KiB. A larger log has longer spans.
const SPANS_MAX: u64 = 4096;

/// A segment's base offset, and a position in it.
type Location = (i64, u32);

/// Adjacent frames of one segment.
#[derive(Debug)]
pub(super) struct Span {
    start: Location,
    pub(super) offsets: Range<i64>,
    pub(super) end: Bookmark,
}

/// The spans of the dirty part, in log order.
#[derive(Debug)]
pub(super) struct Spans {
    complete: VecDeque<Span>,
    /// Start and first offset of the span that is still too short.
    open: Option<(Location, i64)>,
    span_bytes_min: u64,
}

impl Spans {
    pub(super) fn new(dirty_bytes: u64) -> Self {
        Self { complete: VecDeque::new(), open: None, span_bytes_min: dirty_bytes.div_ceil(SPANS_MAX) }
    }

    /// Adds the frame that `frames` just returned.
    pub(super) fn extend(&mut self, source: &SourceSegment, frames: &FrameReader, header: &BatchHeader) {
        let frame_start = (source.segment.base_offset, frames.position() - header.size() as u32);
        let (start, first_offset) = *self.open.get_or_insert((frame_start, header.base_offset));
        if u64::from(frames.position() - start.1) >= self.span_bytes_min {
            let offsets = first_offset..header.next_offset();
            self.complete.push_back(Span { start, offsets, end: frames.bookmark() });
            self.open = None;
        }
    }

    /// Discards the open span, at the end of a segment or at a frame that must be read again.
    pub(super) fn interrupt(&mut self) {
        self.open = None;
    }

    /// Removes the span that starts at the next frame, if any. Call it before each frame.
    pub(super) fn take(&mut self, source: &SourceSegment, frames: &FrameReader) -> Option<Span> {
        self.complete.pop_front_if(|span| span.start == (source.segment.base_offset, frames.position()))
    }
}
