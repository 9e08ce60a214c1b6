//! Reads the frames of a `.log` file sequentially, validating length, magic and CRC-32C.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use leat_protocol::records::{self, BatchHeader, HEADER_LEN};

use super::continuity::ContinuityChecker;
use super::index::{self, TimeOffset};
use crate::error::{Error, Result};
use crate::fs::{self, File};

/// Bytes per read. A larger frame is read whole.
const READ_BUFFER_BYTES: usize = 256 << 10;

/// Walks over the frames of a log.
#[derive(Debug)]
pub(crate) struct Scanner {
    path: PathBuf,
    file: Arc<dyn File>,
    position: u64,
    end: u64,
    buffer: Bytes,
    /// Position of the buffer's first byte, and how much of it holds content.
    buffer_position: u64,
    buffer_len: usize,
    read: fn(&dyn File, &mut [u8], u64) -> std::io::Result<()>,
}

/// The result of reading at a position.
#[derive(Debug)]
pub(crate) enum ScanItem<'a> {
    Frame {
        position: u32,
        header: BatchHeader,
        bytes: &'a [u8],
    },
    /// The log ends at a frame boundary.
    End,
    BadFrame(BadFrame),
}

/// An invalid frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BadFrame {
    pub(crate) position: u32,
    pub(crate) reason: String,
}

impl Scanner {
    /// Scans from `position` up to `end`, which is at most the file's length. A segment ends before
    /// 2 GiB: positions have 31 bits.
    pub(crate) fn new(path: &Path, file: Arc<dyn File>, position: u32, end: u64) -> Self {
        let end = end.min(i32::MAX as u64);
        Self {
            path: path.to_owned(),
            file,
            position: position.into(),
            end,
            buffer: Bytes::new(),
            buffer_position: 0,
            buffer_len: 0,
            read: fs::read_exact_at,
        }
    }

    /// Reads from the device instead of the page cache. No other reader may share the open file.
    pub(crate) fn uncached(self) -> Self {
        fs::direct::enable(&*self.file);
        Self { read: fs::direct::read_exact_at, ..self }
    }

    /// The position and header of the next frame, which must be valid and continue the log.
    pub(crate) fn next_valid(&mut self, continuity: &mut ContinuityChecker) -> Result<Option<(u32, BatchHeader)>> {
        let bad_frame = match self.next()? {
            ScanItem::End => return Ok(None),
            ScanItem::Frame { position, header, .. } => match continuity.check_next(&header) {
                Ok(()) => return Ok(Some((position, header))),
                Err(error) => BadFrame { position, reason: error.to_string() },
            },
            ScanItem::BadFrame(bad_frame) => bad_frame,
        };
        Err(Error::corrupt(&self.path, bad_frame.position.into(), bad_frame.reason))
    }

    /// Whether the scanner has reached unused preallocated space: there are only zeros from its
    /// position on.
    pub(crate) fn is_in_preallocated(&self) -> Result<bool> {
        is_zero(&self.path, &*self.file, self.position(), self.end)
    }

    /// Position of the next frame.
    pub(crate) fn position(&self) -> u32 {
        self.position as u32
    }

    /// Continues at another position.
    pub(crate) fn seek(&mut self, position: u32) {
        self.position = position.into();
    }

    /// Reads the next frame. A bad frame does not advance the position.
    pub(crate) fn next(&mut self) -> Result<ScanItem<'_>> {
        let remaining = self.end.saturating_sub(self.position);
        let position = self.position as u32;
        let bad_frame = |reason: String| Ok(ScanItem::BadFrame(BadFrame { position, reason }));
        if remaining == 0 {
            return Ok(ScanItem::End);
        }
        if remaining < HEADER_LEN as u64 {
            return bad_frame(format!("only {remaining} bytes of a {HEADER_LEN}-byte batch header"));
        }
        self.fill(HEADER_LEN)?;
        let header = match BatchHeader::parse(self.buffered(HEADER_LEN)) {
            Ok(header) => header,
            Err(e) => return bad_frame(e.to_string()),
        };
        let size = header.size();
        if size as u64 > remaining {
            return bad_frame(format!("a batch of {size} bytes, of which the file has only {remaining}"));
        }
        self.fill(size)?;
        let at = (self.position - self.buffer_position) as usize;
        let bytes = &self.buffer[at..at + size];
        if let Err(e) = records::check(bytes) {
            return bad_frame(e.to_string());
        }
        self.position += size as u64;
        Ok(ScanItem::Frame { position, header, bytes })
    }

    /// The frame that [`next`](Self::next) just returned, without a copy. Drop it before the next
    /// call, which otherwise cannot reuse the buffer.
    pub(crate) fn share(&self, header: &BatchHeader) -> Bytes {
        let end = (self.position - self.buffer_position) as usize;
        self.buffer.slice(end - header.size()..end)
    }

    fn buffered(&self, len: usize) -> &[u8] {
        let at = (self.position - self.buffer_position) as usize;
        &self.buffer[at..at + len]
    }

    /// Makes sure that `len` bytes from the position on are in the buffer; they are known to be in
    /// the file.
    fn fill(&mut self, len: usize) -> Result<()> {
        let buffered_range = self.buffer_position..self.buffer_position + self.buffer_len as u64;
        let unread = match buffered_range.contains(&self.position) {
            true => (self.position - self.buffer_position) as usize..self.buffer_len,
            false => 0..0,
        };
        if len <= unread.len() {
            return Ok(());
        }
        // Including the next header lets a run of large frames take one read each.
        let buffer_len = (len + HEADER_LEN).max(READ_BUFFER_BYTES).min((self.end - self.position) as usize);
        let mut buffer = BytesMut::from(std::mem::take(&mut self.buffer));
        self.buffer_len = 0;
        buffer.copy_within(unread.clone(), 0);
        if buffer.len() < buffer_len {
            buffer.resize(buffer_len, 0);
        }
        match (self.read)(&*self.file, &mut buffer[unread.len()..buffer_len], self.position + unread.len() as u64) {
            Err(e) if e.kind() == std::io::ErrorKind::UnexpectedEof => {
                return Err(Error::corrupt(&self.path, self.position, format!("it must have {} bytes", self.end)));
            }
            read => read.map_err(|e| Error::io("read", &self.path, e))?,
        }
        (self.buffer, self.buffer_position, self.buffer_len) = (buffer.freeze(), self.position, buffer_len);
        Ok(())
    }
}

/// Whether a log has only zeros from `position` to `end`, i.e. unused preallocated space.
pub(crate) fn is_zero(path: &Path, file: &dyn File, position: u32, end: u64) -> Result<bool> {
    let (mut position, mut buffer) = (u64::from(position), [0; 4096]);
    while position < end {
        let chunk = &mut buffer[..usize::try_from(end - position).unwrap_or(usize::MAX).min(4096)];
        fs::read_exact_at(file, chunk, position).map_err(|e| Error::io("read", path, e))?;
        if chunk.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
        position += chunk.len() as u64;
    }
    Ok(true)
}

/// Parses the header of the frame at `position`, without further validation.
pub(crate) fn header_at(file: &dyn File, position: u32) -> std::io::Result<BatchHeader> {
    let mut header_bytes = [0; HEADER_LEN];
    fs::read_exact_at(file, &mut header_bytes, position.into())?;
    BatchHeader::parse(&header_bytes).map_err(std::io::Error::other)
}

/// Whether a segment, whose entries are at `positions`, has the batch that an entry of its
/// `.timeindex` describes.
pub(crate) fn has_batch(
    file: &dyn File,
    positions: std::ops::Range<u32>,
    offset_index: &(impl index::IndexSlice + ?Sized),
    base_offset: i64,
    time: TimeOffset,
) -> bool {
    let start = index::floor_offset(offset_index, time.offset, positions.end).map_or(positions.start, |it| it.position);
    let mut headers = HeaderScanner::new(Path::new(""), file, start, positions.end);
    let last_offset = base_offset + i64::from(time.offset);
    std::iter::from_fn(|| headers.next().ok().flatten())
        .find(|(_, header)| !header.is_entry() && header.last_offset() >= last_offset)
        .is_some_and(|(_, header)| header.last_offset() == last_offset && header.max_timestamp == time.timestamp)
}

/// Iterates over frame headers only, several per read.
#[derive(Debug)]
pub(crate) struct HeaderScanner<'a> {
    path: &'a Path,
    file: &'a dyn File,
    position: u32,
    end: u32,
    buffer: [u8; 4096],
    buffer_position: u32,
    buffer_len: u32,
}

impl<'a> HeaderScanner<'a> {
    pub(crate) fn new(path: &'a Path, file: &'a dyn File, position: u32, end: u32) -> Self {
        Self { path, file, position, end, buffer: [0; 4096], buffer_position: 0, buffer_len: 0 }
    }

    /// The next header and its position; `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<(u32, BatchHeader)>> {
        if self.position >= self.end {
            return Ok(None);
        }
        let (position, header_len) = (self.position, HEADER_LEN as u32);
        if position < self.buffer_position || position + header_len > self.buffer_position + self.buffer_len {
            let read_len = (self.end - position).min(self.buffer.len() as u32) as usize;
            let read = fs::read_full_at(self.file, &mut self.buffer[..read_len], position.into());
            self.buffer_len = read.map_err(|e| Error::io("read", self.path, e))? as u32;
            self.buffer_position = position;
        }
        let from = (position - self.buffer_position) as usize;
        let header_bytes = self.buffer[from..self.buffer_len as usize].get(..HEADER_LEN);
        let header = header_bytes.ok_or_else(|| "it ends within a batch".to_owned());
        let header = header.and_then(|header_bytes| BatchHeader::parse(header_bytes).map_err(|e| e.to_string()));
        let header = header.map_err(|reason| Error::corrupt(self.path, position.into(), reason))?;
        let next = u64::from(position) + header.size() as u64;
        if next > self.end.into() {
            return Err(Error::corrupt(self.path, position.into(), "a batch is longer than the log"));
        }
        self.position = next as u32;
        Ok(Some((position, header)))
    }
}

#[cfg(test)]
mod tests {
    use leat_protocol::records::Compression;

    use super::*;
    use crate::fs::{Fs, Mode, RealFs};
    use crate::log::testing::{NOW, keyed_batch};

    #[test]
    fn frames_of_any_size_are_read_whole_and_shared_frames_stay_intact() {
        let sizes = [1, 100_000, 100_000, 100_000, READ_BUFFER_BYTES - 100, 600_000, 600_000, 1, 300_000, 1];
        let frames = sizes.map(|size| {
            keyed_batch(0, 1, Compression::None, None, &[(NOW, Some(&size.to_string()), Some(&"x".repeat(size)))])
        });
        let (temp, content) = (tempfile::tempdir().unwrap(), frames.concat());
        let path = temp.path().join("0.log");
        std::fs::write(&path, &content).unwrap();
        let mut scanner = Scanner::new(&path, RealFs.open(&path, Mode::Read).unwrap(), 0, content.len() as u64);
        for holds_frames in [false, true] {
            let mut shared = Vec::new();
            for frame in &frames {
                let ScanItem::Frame { header, bytes, .. } = scanner.next().unwrap() else { panic!("not a frame") };
                assert!(bytes == frame);
                shared.extend(holds_frames.then(|| scanner.share(&header)));
            }
            assert!(matches!(scanner.next().unwrap(), ScanItem::End));
            assert!(!holds_frames || shared == frames);
            scanner.seek(0);
        }
    }
}
