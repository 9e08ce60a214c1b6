//! A log's `.log` files as a repair sees them: also those that are quarantined or missing, and
//! those without a readable header.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::{Advice, fadvise};

use super::COPY_BYTES;
use crate::checkpoint::{EpochEntry, term_at};
use crate::error::{Error, Result};
use crate::fs::{self, File, Mode};
use crate::log::manifest::Manifest;
use crate::ownership;
use crate::reader::LogReader;
use crate::segment::Segment;
use crate::segment::header::SegmentHeader;
use crate::segment::index::{self, ENTRY_LEN};
use crate::segment::name::{self, FileKind, FileName};
use crate::segment::rebuild::rebuild;
use crate::segment::scan::{ScanItem, Scanner};

/// More than the membership of any header takes.
const PADDING_BYTES_MAX: u32 = 64 << 10;

pub(super) struct SegmentFile {
    pub(super) segment: Arc<Segment>,
    /// Whether the open log lacks the segment. A missing one is written under its quarantined name.
    pub(super) is_quarantined: bool,
    pub(super) is_header_derived: bool,
    header: Result<SegmentHeader>,
}

impl SegmentFile {
    /// The files in the order of their offsets.
    pub(super) fn list(reader: &LogReader) -> Result<Vec<Self>> {
        let view = reader.view()?;
        let Some((env, directory, identity)) = view.segments.last().map(|segment| segment.location()) else {
            return Ok(Vec::new());
        };
        view.try_flush_indexes();
        let mut absent: Vec<i64> = view.gaps.iter().map(|gap| gap.from).collect();
        if !absent.is_empty() {
            for entry in env.fs.list(&directory).map_err(|e| Error::io("list", &directory, e))? {
                if let FileName::Quarantined(base, FileKind::Log) = name::parse(&entry.name) {
                    absent.extend(view.check_gap(base).is_err().then_some(base));
                }
            }
        }
        let absent = absent.into_iter().map(|base| (Arc::new(Segment::lazy(&env, &directory, identity, base)), true));
        let all = absent.chain(view.segments.iter().map(|segment| (segment.clone(), false)));
        let by_offset: BTreeMap<_, _> = all.map(|file| (file.0.base_offset, file)).collect();
        let mut files: Vec<Self> =
            by_offset.into_values().map(|(segment, is_absent)| Self::new(segment, is_absent)).collect();
        for n in 0..files.len() {
            let is_lost = files[n].header.as_ref().is_err_and(|error| error.is_damage() || error.is_not_found());
            // Only its own header tells where a cleaned segment ends.
            if is_lost
                && let Some(header) = files[n].derive_header(files[..n].last(), files.get(n + 1), &reader.epochs())
                && Manifest::load(&env, &directory, &identity)
                    .is_ok_and(|it| it.is_none_or(|it| it.first_index <= header.first_index))
            {
                (files[n].header, files[n].is_header_derived) = (Ok(header), true);
            }
        }
        Ok(files)
    }

    fn new(segment: Arc<Segment>, is_quarantined: bool) -> Self {
        let mut file = Self { header: segment.header().cloned(), segment, is_quarantined, is_header_derived: false };
        if is_quarantined {
            file.header = file.stored_header();
        }
        file
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.is_quarantined || self.segment.verified.is_corrupt()
    }

    pub(super) fn header(&self) -> Result<&SegmentHeader> {
        self.header.as_ref().map_err(Error::clone)
    }

    pub(super) fn stored_header(&self) -> Result<SegmentHeader> {
        let path = self.path(FileKind::Log);
        let (header, _) = SegmentHeader::read(&path, &*self.open(FileKind::Log, Mode::Read)?)?;
        header.check(&path, &self.segment.location().2, self.segment.base_offset).map(|()| header)
    }

    /// A header in place of a lost one. It is written only if the frames then end where the next
    /// segment begins.
    fn derive_header(
        &self,
        previous: Option<&Self>,
        next: Option<&Self>,
        epochs: &[EpochEntry],
    ) -> Option<SegmentHeader> {
        let first_index = match previous {
            Some(previous) => previous.listed_next_index()?,
            None if self.segment.base_offset == 0 => 1,
            None => next?.header().ok()?.first_index.checked_sub(self.entry_count()?)?,
        };
        let previous_index = first_index.checked_sub(1)?;
        let header = SegmentHeader {
            identity: self.segment.location().2,
            base_offset: self.segment.base_offset,
            first_index,
            previous_index,
            previous_term: if previous_index == 0 { 0 } else { term_at(epochs, previous_index)? },
            log_start_offset: 0,
            created_ms: 0,
            producers_checksum: 0,
            membership_index: 0,
            membership: Bytes::new(),
            cleaned: None,
        };
        // The frames keep their positions. A membership of entry 0 is never read.
        let padding = self.listed_position(0).map_or(Some(0), |first| first.checked_sub(header.frame_len()))?;
        (padding <= PADDING_BYTES_MAX)
            .then(|| SegmentHeader { membership: vec![0u8; padding as usize].into(), ..header })
    }

    fn listed_next_index(&self) -> Option<u64> {
        let header = self.header().ok()?;
        header.cleaned.map(|end| end.next_index).or_else(|| Some(header.first_index + self.entry_count()?))
    }

    /// A length that the `.log` file has at least, according to `.entries`.
    pub(super) fn listed_len_min(&self) -> u64 {
        let last = self.entry_count().and_then(|count| self.listed_position(count.checked_sub(1)?));
        last.map_or(0, |position| u64::from(position) + 1)
    }

    /// The position after an entry's frame, according to `.entries`.
    pub(super) fn listed_end(&self, index: u64) -> Option<u32> {
        self.listed_position(index + 1 - self.header().ok()?.first_index)
    }

    fn entry_count(&self) -> Option<u64> {
        Some(self.open(FileKind::Entries, Mode::Read).ok()?.stat().ok()?.len / ENTRY_LEN as u64)
    }

    fn listed_position(&self, slot: u64) -> Option<u32> {
        let (entries, mut bytes) = (self.open(FileKind::Entries, Mode::Read).ok()?, [0; ENTRY_LEN]);
        fs::read_exact_at(&*entries, &mut bytes, slot.checked_mul(ENTRY_LEN as u64)?).ok()?;
        Some(index::entry_at(&bytes, 0).0)
    }

    pub(super) fn path(&self, kind: FileKind) -> PathBuf {
        match self.is_quarantined {
            true => name::quarantined_path(&self.segment.location().1, self.segment.base_offset, kind),
            false => self.segment.path(kind),
        }
    }

    pub(super) fn open(&self, kind: FileKind, mode: Mode) -> Result<Arc<dyn File>> {
        let path = self.path(kind);
        self.segment.location().0.fs.open(&path, mode).map_err(|e| Error::io("open", &path, e))
    }

    /// A scanner up to the end of the file, and that end.
    pub(super) fn scan(&self, position: u32) -> Result<(Scanner, u64)> {
        let (path, log) = (self.path(FileKind::Log), self.open(FileKind::Log, Mode::Read)?);
        let len = log.stat().map_err(|e| Error::io("stat", &path, e))?.len;
        Ok((Scanner::new(&path, log, position, len), len))
    }

    pub(super) fn read_entries(&self, first_index: u64) -> Result<Vec<Bytes>> {
        let (header, mut frames) = (self.header()?, Vec::new());
        let slot = first_index - header.first_index;
        let is_usable = header.cleaned.is_none() && !self.segment.verified.has_diverged();
        let Some(start) = self.listed_position(slot).filter(|_| is_usable) else { return Ok(frames) };
        let (mut scanner, _) = self.scan(start)?;
        while scanner.position() - start < COPY_BYTES
            && let ScanItem::Frame { bytes, .. } = scanner.next()?
        {
            frames.push(Bytes::copy_from_slice(bytes));
        }
        let first_end = frames.first().map(|frame| start + frame.len() as u32);
        let is_listed = self.listed_position(slot + 1).is_none_or(|next| Some(next) == first_end);
        Ok(if is_listed && self.segment.owns_files() { frames } else { Vec::new() })
    }

    pub(super) fn write(&self, bytes: &[u8], position: u32) -> Result<()> {
        self.change(|log| fs::write_all_at(log, bytes, position.into()))
    }

    fn change(&self, change: impl FnOnce(&dyn File) -> std::io::Result<()>) -> Result<()> {
        self.segment.while_owning_files(|| {
            // The writer would go on appending to a deleted file.
            let log = self.open(FileKind::Log, if self.segment.is_active() { Mode::Write } else { Mode::Create })?;
            change(&*log).map_err(|e| Error::io("write", &self.path(FileKind::Log), e))
        })
    }

    pub(super) fn remove(&self) -> Result<()> {
        let (env, ..) = self.segment.location();
        self.segment.supersede();
        FileKind::ALL.into_iter().try_for_each(|kind| ownership::remove(&*env.fs, &self.path(kind)))
    }

    /// Makes the file durable and usable, once all its frames are valid.
    pub(super) fn finish(&self, sealed_len: Option<u32>) -> Result<()> {
        let ((env, directory, _), path) = (self.segment.location(), self.path(FileKind::Log));
        if self.stored_header().is_err() {
            self.write(&self.header()?.encode(), 0)?;
        }
        if let Some(len) = sealed_len {
            self.change(|log| log.truncate(len.into()))?;
        }
        let log = self.open(FileKind::Log, Mode::Write)?;
        log.sync_data()
            .map_err(|e| Error::io("sync", &path, e))
            .inspect_err(|_| self.segment.location().0.record_sync_failure())?;
        // The damage may have been in the page cache only. If this fails, the rebuild finds it.
        let _ = fadvise(log.as_fd(), 0, None, Advice::DontNeed);
        if !self.is_quarantined {
            return self.segment.accept_repair(sealed_len);
        }
        rebuild(&*env.fs, &directory, self.header()?, log)?;
        ownership::rename(&*env.fs, &path, &self.segment.path(FileKind::Log))?;
        FileKind::INDEXES.into_iter().try_for_each(|kind| ownership::remove(&*env.fs, &self.path(kind)))?;
        ownership::sync_parent(&*env.fs, &path)
    }
}
