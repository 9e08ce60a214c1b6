//! A range of a log file, to be sent with `sendfile` or read. Its checksums are verified first, as
//! are the offsets and terms that they do not cover. A range of a chunk is in memory, and was
//! verified when it was downloaded.

use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use leat_protocol::records::{self, BatchHeader};
use nix::sys::resource::{UsageWho, getrusage};
use rustix::fs::{Advice, fadvise};
use rustix::io::ReadWriteFlags;

use super::OpenSegment;
use crate::checkpoint::EpochEntry;
use crate::error::{Error, Result, is_media_error};
use crate::fs::{self, File};
use crate::remote::cache::PartGuard;
use crate::segment::continuity::ContinuityChecker;
use crate::segment::map::IndexBytes;
use crate::segment::name::FileKind;
use crate::segment::{Segment, index, scan};

/// Distance between the bytes that are probed to guess whether a range is in the page cache: the
/// kernel's usual readahead.
const PROBE_STRIDE_BYTES: u64 = 128 << 10;

/// Maximum size of one disk read for a background scan. A sync that arrives meanwhile waits for it.
pub(super) const CHUNK_BYTES: u64 = 256 << 10;

/// Whole batches in a file that is held open, or in the cache of remote data.
#[derive(Debug, Clone)]
pub struct FileRange {
    pub position: u64,
    pub len: u32,
    origin: Origin,
}

#[derive(Debug, Clone)]
enum Origin {
    Segment(SegmentOrigin),
    /// The part stays in the cache, and in its budget, as long as the range exists.
    Chunk(Arc<PartGuard>),
}

/// What it takes to read and verify a range of a segment.
#[derive(Debug, Clone)]
struct SegmentOrigin {
    file: Arc<dyn File>,
    segment: Arc<Segment>,
    /// Number of frames before this range in the segment, and the position of the last one.
    preceding_frames: (u64, Option<u32>),
    epochs: Arc<Vec<EpochEntry>>,
    /// Whether the range is for a consumer, who must not get control frames.
    excludes_control_frames: bool,
}

/// Where the bytes of a [`FileRange`] are.
#[derive(Debug, Clone, Copy)]
pub enum RangeSource<'a> {
    /// The file that has them at [`FileRange::position`].
    File(BorrowedFd<'a>),
    /// Exactly the range's bytes.
    Memory(&'a [u8]),
}

impl FileRange {
    /// Creates a range of consecutive frames of a segment. `entries` is the content of the
    /// segment's `.entries` file.
    pub(crate) fn new(opened: &OpenSegment, entries: &IndexBytes, position: u32, len: u32) -> Self {
        Self { position: position.into(), len, origin: Origin::Segment(SegmentOrigin::new(opened, entries, position)) }
    }

    /// Like [`FileRange::new`], for frames that `entries` lists as record batches.
    pub(super) fn of_batches(opened: &OpenSegment, entries: &IndexBytes, position: u32, len: u32) -> Self {
        let origin = SegmentOrigin { excludes_control_frames: true, ..SegmentOrigin::new(opened, entries, position) };
        Self { position: position.into(), len, origin: Origin::Segment(origin) }
    }

    /// Creates a range of consecutive frames of a downloaded part.
    pub(super) fn remote(part: Arc<PartGuard>, positions: Range<u32>) -> Self {
        let (position, len) = (positions.start.into(), positions.end - positions.start);
        Self { position, len, origin: Origin::Chunk(part) }
    }

    /// Whether to copy the range instead of keeping it until a client has read it, so that stalled
    /// clients hold at most half of the cache of remote data.
    pub fn must_be_copied(&self) -> bool {
        matches!(&self.origin, Origin::Chunk(part) if part.is_cache_mostly_held())
    }

    pub fn source(&self) -> RangeSource<'_> {
        match &self.origin {
            Origin::Segment(origin) => RangeSource::File(origin.file.as_fd()),
            Origin::Chunk(part) => RangeSource::Memory(part.bytes(self.positions())),
        }
    }

    /// Reads the range into memory. Blocks if it is not in the page cache. Verifies each frame,
    /// unless this process wrote or already verified it.
    ///
    /// # Errors
    /// Fails if the range is unreadable or corrupt.
    pub fn read_to_bytes(&self) -> Result<Bytes> {
        let bytes = self.read()?;
        let unwanted = if self.is_verified() { Vec::new() } else { self.verify(&bytes)? };
        if unwanted.is_empty() {
            return Ok(bytes);
        }
        let mut batches = Vec::from(bytes);
        unwanted.into_iter().rev().for_each(|frame| drop(batches.drain(frame)));
        Ok(batches.into())
    }

    /// Reads the range for one-time use: it is evicted from the page cache afterwards unless it was
    /// already cached. Verifies each frame, even if this process wrote it.
    ///
    /// # Errors
    /// Same as [`FileRange::read_to_bytes`].
    pub fn read_once(&self) -> Result<Bytes> {
        self.without_caching(|| self.read().and_then(|bytes| self.verify(&bytes).map(|_| bytes)))
    }

    /// Like [`FileRange::read_once`], into a buffer of the range's length.
    pub(super) fn read_once_into(&self, buffer: &mut [u8]) -> Result<()> {
        self.without_caching(|| {
            match &self.origin {
                Origin::Segment(origin) => {
                    fs::read_exact_at(&*origin.file, buffer, self.position).map_err(|e| origin.read_error(e))?;
                }
                Origin::Chunk(part) => buffer.copy_from_slice(part.bytes(self.positions())),
            }
            self.verify(buffer).map(drop)
        })
    }

    fn without_caching<R>(&self, read: impl FnOnce() -> R) -> R {
        // A probe starts readahead, which a fast disk can complete before the probe returns.
        let blocks_before = blocks_read();
        let was_resident = self.is_resident();
        let result = read();
        if !was_resident || blocks_read() > blocks_before {
            self.advise(Advice::DontNeed);
        }
        result
    }

    /// Reads the range for a sequential scan and prefetches the next chunk. Data that came from the
    /// disk does not stay in the page cache.
    ///
    /// The kernel's own readahead, which is far larger, starts only when a read misses the page
    /// cache. Each chunk is therefore requested before it is read.
    pub(super) fn read_chunk(&self, before_disk_read: &dyn Fn()) -> Result<Bytes> {
        let Origin::Segment(origin) = &self.origin else { return self.read() };
        let (end, was_cold) =
            (self.position + u64::from(self.len), origin.segment.last_read_missed_cache.load(Ordering::Relaxed));
        let blocks_before = blocks_read();
        for from in (self.position..end).step_by(CHUNK_BYTES as usize) {
            let to = end.min(from + CHUNK_BYTES);
            if was_cold && from > self.position {
                before_disk_read();
            }
            self.advise_on(from..to, Advice::WillNeed);
            if to < end {
                // This waits for the chunk. Any error is reported by the read of the whole range.
                let _ = origin.file.read_at(&mut [0], to - 1);
            }
        }
        let bytes = self.read_to_bytes()?;
        if was_cold {
            before_disk_read();
        }
        self.advise_on(end..end + CHUNK_BYTES, Advice::WillNeed);
        let is_cold = blocks_read() > blocks_before;
        origin.segment.last_read_missed_cache.store(is_cold, Ordering::Relaxed);
        if was_cold && is_cold {
            // This range stays cached until the next read, which needs its last header for
            // verification. Each chunk is advised twice, since partial pages are not dropped.
            let previous_frame_start = origin.preceding_frames.1.map_or(self.position, u64::from);
            self.advise_on(previous_frame_start.saturating_sub(2 * CHUNK_BYTES)..self.position, Advice::DontNeed);
        }
        Ok(bytes)
    }

    /// Reads the range into the page cache and verifies it, even if this process wrote it: the disk
    /// may have corrupted it.
    ///
    /// # Errors
    /// Same as [`FileRange::read_to_bytes`].
    pub fn load_and_verify(&self) -> Result<()> {
        match &self.origin {
            Origin::Segment(origin) if !self.verify(&self.read()?)?.is_empty() => Err(origin.outdated_error()),
            _ => Ok(()),
        }
    }

    /// Reads the range without verifying it, after [`FileRange::is_ready`] or
    /// [`FileRange::load_and_verify`].
    pub fn read(&self) -> Result<Bytes> {
        match &self.origin {
            Origin::Segment(origin) => fs::read_to_vec(&*origin.file, self.len as usize, self.position)
                .map(Bytes::from)
                .map_err(|e| origin.read_error(e)),
            Origin::Chunk(part) => Ok(part.read(self.positions())),
        }
    }

    /// Whether the range can be sent right away: it is verified and appears to be in the page
    /// cache. Never blocks.
    pub fn is_ready(&self) -> bool {
        self.is_verified() && self.is_resident()
    }

    fn is_verified(&self) -> bool {
        let Range { start: from, end: to } = self.positions();
        match &self.origin {
            Origin::Segment(SegmentOrigin { file, segment, excludes_control_frames, .. }) => {
                let verified = &segment.verified;
                let is_covered = if *excludes_control_frames {
                    verified.covers_batches(from, to)
                } else {
                    verified.covers(from, to)
                };
                is_covered && file.stat().is_ok_and(|stat| !verified.is_foreign_write(stat.modified_ms))
            }
            Origin::Chunk(_) => true,
        }
    }

    /// The start and end positions; log positions fit in 31 bits.
    fn positions(&self) -> Range<u32> {
        let from = u32::try_from(self.position).unwrap_or(u32::MAX);
        from..from.saturating_add(self.len)
    }

    /// Returns where `bytes` has control frames that a damaged index did not exclude.
    fn verify(&self, bytes: &[u8]) -> Result<Vec<Range<usize>>> {
        let Origin::Segment(origin) = &self.origin else { return Ok(Vec::new()) };
        let Range { start: from, end: to } = self.positions();
        let (mut start, mut continuity, mut control_frames) = (0, origin.continuity(from)?, Vec::new());
        while start < bytes.len() {
            let (rest, at) = (&bytes[start..], from + start as u32);
            let Some(frame) = BatchHeader::parse(rest).ok().and_then(|header| rest.get(..header.size())) else {
                // The index may have ended the range within a frame.
                origin.rebuild_indexes()?;
                return Err(origin.outdated_error());
            };
            let header = records::check(frame).map_err(|e| origin.corruption_error(at, &e.to_string()))?;
            // The segment header at position 0 is not an entry.
            if at > 0 {
                continuity.check_next(&header).map_err(|error| origin.corruption_error(at, &error.to_string()))?;
            }
            if header.is_entry() {
                control_frames.push(start..start + frame.len());
            }
            start += frame.len();
        }
        // Control frames never count as verified, so that a fetch that includes one gets here.
        if control_frames.is_empty() {
            origin.segment.verified.add(from, to);
        } else if origin.excludes_control_frames {
            origin.rebuild_indexes()?;
            return Ok(control_frames);
        }
        Ok(Vec::new())
    }

    /// Whether the range seems to be in the page cache: its first and last byte are, and one in
    /// every 128 KiB between. Never blocks.
    pub fn is_resident(&self) -> bool {
        let Origin::Segment(origin) = &self.origin else { return true };
        let Some(last) = (self.position + u64::from(self.len)).checked_sub(1) else {
            return true;
        };
        let mut position = self.position;
        while position < last {
            if !origin.byte_is_resident(position) {
                return false;
            }
            position += PROBE_STRIDE_BYTES;
        }
        origin.byte_is_resident(last)
    }

    /// Starts reading the range into the page cache, and returns immediately.
    pub fn read_ahead(&self) {
        self.advise(Advice::WillNeed);
    }

    fn advise(&self, advice: Advice) {
        self.advise_on(self.position..self.position + u64::from(self.len), advice);
    }

    fn advise_on(&self, bytes: Range<u64>, advice: Advice) {
        let Some(len) = std::num::NonZeroU64::new(bytes.end.saturating_sub(bytes.start)) else { return };
        let RangeSource::File(file) = self.source() else { return };
        #[cfg(test)]
        tests::EVICTIONS.set(tests::EVICTIONS.get() + u32::from(advice == Advice::DontNeed));
        if let Err(error) = fadvise(file, bytes.start, Some(len), advice) {
            tracing::debug!(%error, ?advice, "fadvise failed");
        }
    }
}

impl SegmentOrigin {
    fn new(opened: &OpenSegment, entries: &IndexBytes, position: u32) -> Self {
        let frames = index::first_entry_at_or_after(entries, position);
        let position_before = |count| frames.checked_sub(count).map(|slot| index::entry_at(entries, slot).0);
        // A damaged slot may point at the previous frame or the header, and the count is then too high.
        let last = position_before(1).filter(|last| position_before(2).unwrap_or(0) < *last);
        Self {
            file: opened.files.log.clone(),
            segment: opened.segment.clone(),
            preceding_frames: (frames as u64, last),
            epochs: opened.epochs.clone(),
            excludes_control_frames: false,
        }
    }

    fn byte_is_resident(&self, position: u64) -> bool {
        let mut byte = [0];
        let read = rustix::io::preadv2(
            self.file.as_fd(),
            &mut [io::IoSliceMut::new(&mut byte)],
            position,
            ReadWriteFlags::NOWAIT,
        );
        match read {
            Ok(read) => read == 1,
            // If the file system does not support the probe, assume the byte is cached: the read
            // then blocks if it has to.
            Err(rustix::io::Errno::OPNOTSUPP) => true,
            Err(_) => false,
        }
    }

    fn read_error(&self, source: io::Error) -> Error {
        let is_unreadable = is_media_error(&source) || source.kind() == io::ErrorKind::UnexpectedEof;
        let error = Error::io("read", &self.segment.path(FileKind::Log), source);
        if is_unreadable {
            self.segment.mark_corrupt(&error);
        }
        error
    }

    /// Returns a checker that expects the offset and term that the range's first frame must have.
    fn continuity(&self, position: u32) -> Result<ContinuityChecker> {
        let header = self.segment.header()?;
        let after = |(frame_count, previous_start): (u64, Option<u32>)| {
            let continuity = ContinuityChecker::new(header, self.epochs.clone());
            let Some(start) = previous_start else {
                return [0, header.frame_len()].contains(&position).then_some(continuity);
            };
            let previous = scan::header_at(&*self.file, start).ok()?;
            (start as usize + previous.size() == position as usize).then(|| continuity.after(frame_count, &previous))
        };
        if let Some(continuity) = after(self.preceding_frames) {
            return Ok(continuity);
        }
        self.rebuild_indexes()?;
        let opened = OpenSegment::new(&self.segment)?;
        let entries = self.segment.entries(&opened.files, &opened.extent)?;
        after(Self::new(&opened, &entries, position).preceding_frames).ok_or_else(|| self.outdated_error())
    }

    fn rebuild_indexes(&self) -> Result<()> {
        self.segment.index_mismatch(FileKind::Entries);
        self.segment.repair_indexes()
    }

    /// The error of a range that came from an index that has since been rebuilt.
    fn outdated_error(&self) -> Error {
        Error::IndexMismatch { path: self.segment.path(FileKind::Entries) }
    }

    fn corruption_error(&self, position: u32, reason: &str) -> Error {
        let error = Error::corrupt(&self.segment.path(FileKind::Log), position.into(), reason);
        self.segment.mark_corrupt(&error);
        error
    }
}

/// Number of blocks this thread has requested from disks; always 0 if the kernel does not count
/// them. Probing the page cache would be unreliable, since the disk may finish before the probe.
fn blocks_read() -> impl Ord {
    getrusage(UsageWho::RUSAGE_THREAD).map_or(0, |usage| usage.block_reads())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::env::Env;
    use crate::log::testing::{NOW, create, identity, sized_batch};
    use crate::log::{Log, LogConfig};

    thread_local! {
        /// How often this thread has asked the kernel to drop pages.
        pub(super) static EVICTIONS: Cell<u32> = const { Cell::new(0) };
    }

    impl FileRange {
        /// Keeps the file in the page cache, from which the kernel may otherwise evict it at any time.
        pub(crate) fn lock_in_memory(&self) -> memmap2::MmapRaw {
            let len = self.positions().end as usize;
            let pages = memmap2::MmapOptions::new().len(len).map_raw_read_only(&file_of(self).as_fd()).unwrap();
            pages.lock().expect("raise `ulimit -l` to 8192");
            pages
        }
    }

    /// Reads a cached range, and asserts that this does not try to evict it.
    fn read_cached<R>(range: &FileRange, read: impl Fn() -> R) -> R {
        let _locked = range.lock_in_memory();
        // The thread's block count includes the code and file metadata that a first call loads.
        read();
        EVICTIONS.set(0);
        let result = read();
        assert_eq!(EVICTIONS.get(), 0, "it was cached before");
        result
    }

    fn file_of(range: &FileRange) -> &dyn File {
        let Origin::Segment(origin) = &range.origin else { panic!("a remote range") };
        &*origin.file
    }

    #[test]
    #[ignore = "needs a disk-backed temporary directory and block I/O accounting"]
    fn read_once_does_not_pollute_the_page_cache() {
        let temp = tempfile::tempdir().unwrap();
        let mut log = create(&Env::default(), &temp.path().join("t-0"));
        log.append(&[sized_batch(0, 1, NOW, 1 << 20)], NOW).unwrap();
        log.sync().unwrap();
        let range = log.reader().read(0, i64::MAX, 1, true).unwrap().ranges.remove(0);
        read_cached(&range, || range.read_once().unwrap());
        // A probe starts readahead, so only the block count tells reliably that a read was cold.
        let is_cold = || {
            let blocks = blocks_read();
            range.read_to_bytes().unwrap();
            blocks_read() > blocks
        };
        file_of(&range).drop_page_cache().unwrap();
        assert!(is_cold(), "no block I/O was counted");
        assert_eq!(EVICTIONS.get(), 0, "an ordinary read stays cached");
        file_of(&range).drop_page_cache().unwrap();
        range.read_once().unwrap();
        assert!(is_cold(), "it was not cached before");
    }

    #[test]
    #[ignore = "needs a disk-backed temporary directory and block I/O accounting"]
    fn chunks_match_the_entries_and_do_not_pollute_the_page_cache() {
        let temp = tempfile::tempdir().unwrap();
        let mut log =
            Log::create(&Env::default(), &temp.path().join("t-0"), identity(), LogConfig::default(), 1, 0).unwrap();
        let batches: Vec<_> =
            (0..60).map(|at| sized_batch(at, 1, NOW, if at % 30 == 7 { 700_000 } else { 100_000 })).collect();
        log.append(&batches, NOW).unwrap();
        log.sync().unwrap();
        let reader = log.reader();
        let read_all = || {
            let (mut read, announced) = (Vec::new(), Cell::new(false));
            while read.len() < batches.len() {
                let chunk = reader
                    .read_chunk(reader.first_index() + read.len() as u64, u64::MAX, &|| announced.set(true))
                    .unwrap();
                assert!(chunk.len() == 1 || chunk.concat().len() as u64 <= CHUNK_BYTES);
                read.extend(chunk);
            }
            assert!(read == batches);
            announced.get()
        };
        let range = reader.read(0, i64::MAX, u32::MAX, true).unwrap().ranges.remove(0);
        assert!(!read_cached(&range, read_all), "the disk has nothing to do");
        file_of(&range).drop_page_cache().unwrap();
        let blocks = blocks_read();
        file_of(&range).read_at(&mut [0], range.position + u64::from(range.len) - 1).unwrap();
        assert!(blocks_read() > blocks, "no block I/O was counted");
        assert!(read_all(), "the caller is notified before disk reads");
        let blocks = blocks_read();
        file_of(&range).read_at(&mut [0], u64::from(range.len) / 2).unwrap();
        assert!(blocks_read() > blocks, "it was not cached before");
    }
}
