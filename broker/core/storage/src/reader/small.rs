//! Reads a few batches with one non-blocking system call, and verifies them in memory. It never
//! diagnoses a failure: the caller falls back to [`LogReader::try_read`], which does.

use std::io::IoSliceMut;
use std::ops::Range;

use bytes::Bytes;
use leat_protocol::records::{self, BatchHeader};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

use super::{LogReader, OpenSegment};
use crate::checkpoint::term_at;
use crate::segment::index::{self, OFFSET_INDEX_ENTRY_LEN};

/// Bounds the bytes that are copied and checksummed to save the system calls of a file range.
const SMALL_READ_BYTES_MAX: u32 = 64 << 10;

/// Consecutive frames, as the unvalidated indexes describe them.
struct Span {
    positions: Range<u32>,
    first_index: u64,
    base_offset: i64,
}

impl LogReader {
    /// All data batches of `offsets`. `None` unless they are small, within `max_bytes`, intact, in
    /// the page cache, and in one open segment that is not compacted.
    pub fn read_small(&self, offsets: Range<i64>, max_bytes: u32) -> Option<Bytes> {
        let view = self.view().ok()?;
        let segment = &view.segments[view.segment_index_of(offsets.start)?];
        if offsets.start < self.log_start_offset() || !view.gaps.is_empty() || !segment.is_open() {
            return None;
        }
        let opened = self.open_with(segment, false).ok()?;
        let span = opened.span_of(&offsets)?;
        let Range { start, end } = span.positions;
        if end.checked_sub(start)? > max_bytes.min(SMALL_READ_BYTES_MAX) || !segment.verified.covers(start, end) {
            return None;
        }
        let (file, mut frames) = (&opened.files.log, vec![0; span.positions.len()]);
        let len = match preadv2(file.as_fd(), &mut [IoSliceMut::new(&mut frames)], start.into(), ReadWriteFlags::NOWAIT)
        {
            // As in `FileRange::is_ready`, verified bytes then count as cached.
            Err(Errno::OPNOTSUPP) => file.read_at(&mut frames, start.into()).ok()?,
            result => result.ok()?,
        };
        frames.truncate(len);
        opened.verified_batches(frames, &span, &offsets)
    }
}

impl OpenSegment {
    /// The frames between the last indexed batch before `offsets` and the first one after them.
    fn span_of(&self, offsets: &Range<i64>) -> Option<Span> {
        let Self { segment, files, extent, .. } = self;
        let header = segment.header().ok().filter(|it| it.cleaned.is_none() && offsets.end <= extent.end_offset)?;
        let (offset_index, entries) = (segment.index(files, extent).ok()?, segment.entries(files, extent).ok()?);
        let count = offset_index.len() / OFFSET_INDEX_ENTRY_LEN;
        let position = |n| index::offset_at(&offset_index, n).position;
        let last_offset = |n| segment.base_offset + i64::from(index::offset_at(&offset_index, n).offset);
        let [first, after] =
            [offsets.start, offsets.end].map(|offset| index::partition_point(count, |n| last_offset(n) < offset));
        let (slot, base_offset) = match first.checked_sub(1) {
            Some(n) => (index::first_entry_at_or_after(&entries, position(n)) + 1, last_offset(n) + 1),
            None => (0, segment.base_offset),
        };
        let end = if after < count { position(after).min(extent.log_len) } else { extent.log_len };
        Some(Span {
            positions: self.listed_position(&entries, slot)..end,
            first_index: header.first_index + slot as u64,
            base_offset,
        })
    }

    /// Keeps the data batches of `offsets`. No checksum covers offsets and terms, so the former must
    /// continue from the index entry, and the latter must be those of the log's epochs.
    fn verified_batches(&self, mut frames: Vec<u8>, span: &Span, offsets: &Range<i64>) -> Option<Bytes> {
        let (mut start, mut kept_len, mut entry_index, mut offset) = (0, 0, span.first_index, span.base_offset);
        while offset < offsets.end {
            let end = start + BatchHeader::parse(&frames[start..]).ok()?.size();
            let header = records::check(frames.get(start..end)?).ok()?;
            let term = u64::try_from(header.partition_leader_epoch).ok()?;
            if header.base_offset != offset || term_at(&self.epochs, entry_index) != Some(term) {
                return None;
            }
            if !header.is_entry() && header.next_offset() > offsets.start {
                if kept_len < start {
                    frames.copy_within(start..end, kept_len);
                }
                kept_len += end - start;
            }
            (start, entry_index, offset) = (end, entry_index + 1, header.next_offset());
        }
        frames.truncate(kept_len);
        (offset == offsets.end).then(|| frames.into())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use crate::env::Env;
    use crate::log::testing::{NOW, control, identity, sized_batch};
    use crate::log::{Log, LogConfig};
    use crate::segment::name::{self, FileKind};

    #[test]
    fn a_small_read_returns_exactly_the_intact_batches() {
        let temp = tempfile::tempdir().unwrap();
        let mut log = Log::create(&Env::default(), temp.path(), identity(), LogConfig::default(), 1, 0).unwrap();
        let batches: Vec<_> = (0..12).map(|offset| sized_batch(offset, 1, NOW, 1500)).collect();
        log.append(&[&batches[..5], &[control(5, 1)], &batches[5..]].concat(), NOW).unwrap();
        let reader = log.reader();
        let last = reader.read(11, 12, 1, true).unwrap().ranges.remove(0);
        let _locked = last.lock_in_memory();
        for (from, until) in (0..12).flat_map(|from| (from + 1..=12).map(move |until| (from, until))) {
            assert!(reader.read_small(from as i64..until as i64, u32::MAX).unwrap() == batches[from..until].concat());
        }
        assert_eq!(reader.read_small(0..2, 2000), None);
        let file = std::fs::File::options().write(true).open(name::path(temp.path(), 0, FileKind::Log)).unwrap();
        for (at, byte) in (last.position..).zip(&batches[11][..100]) {
            file.write_all_at(&[byte ^ 1], at).unwrap();
            assert_eq!(reader.read_small(11..12, u32::MAX), None, "position {at}");
            file.write_all_at(&[*byte], at).unwrap();
        }
    }
}
