//! Writes the files of a cleaned segment, under temporary names.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use leat_protocol::records::BatchHeader;

use super::pacer::{Pacer, WRITE_BYTES_MIN};
use crate::env::Env;
use crate::error::{Error, Result};
use crate::fs::{self, File, Mode};
use crate::ownership;
use crate::segment::Segment;
use crate::segment::header::SegmentHeader;
use crate::segment::index::{ENTRY_LEN, OFFSET_INDEX_ENTRY_LEN, TIME_INDEX_ENTRY_LEN};
use crate::segment::indexer::{Indexer, IndexerState};
use crate::segment::map::IndexFile;
use crate::segment::name::{self, FileKind};

/// Index entries are buffered up to this size, since each write is a handoff to the I/O proxy.
const INDEX_BUFFER_BYTES: usize = 64 << 10;

/// Writes one cleaned segment. Removes its files if dropped before [`UncommittedSegment::persist`].
#[derive(Debug)]
pub(super) struct CleanedSegmentWriter {
    env: Env,
    directory: Arc<Path>,
    header: SegmentHeader,
    /// The files of [`FileKind::ALL`], in this order.
    files: [Arc<dyn File>; 4],
    indexer: Indexer,
    index_interval_bytes: u32,
    /// The indexer's state when the indexes were last written.
    written: IndexerState,
    /// The end of the log file, which is not written yet.
    buffer: Vec<u8>,
    is_persisted: bool,
}

impl CleanedSegmentWriter {
    pub(super) fn create(
        env: &Env,
        directory: &Arc<Path>,
        header: SegmentHeader,
        index_interval_bytes: u32,
    ) -> Result<Self> {
        let create = |file_kind| {
            let path = name::cleaned_path(directory, header.base_offset, file_kind);
            env.fs.open(&path, Mode::Replace).map_err(|e| Error::io("create", &path, e))
        };
        let files = [
            create(FileKind::Log)?,
            create(FileKind::Index)?,
            create(FileKind::TimeIndex)?,
            create(FileKind::Entries)?,
        ];
        let frame = header.encode();
        let empty = IndexerState::empty(frame.len() as u32, header.base_offset);
        Ok(Self {
            env: env.clone(),
            directory: directory.clone(),
            indexer: Indexer::new(header.base_offset, empty),
            header,
            files,
            index_interval_bytes,
            written: empty,
            buffer: frame.to_vec(),
            is_persisted: false,
        })
    }

    pub(super) fn append(&mut self, header: &BatchHeader, batch: &[u8], pacer: &mut Pacer) -> Result<()> {
        if i32::try_from(u64::from(self.indexer.state.position) + batch.len() as u64).is_err() {
            // Cleaning can grow a batch by a few bytes: with a delete horizon as its base
            // timestamp, its timestamp deltas get longer.
            return Err(Error::InvalidFrame {
                what: "a cleaned segment would exceed 2 GiB; lower segment.bytes".into(),
            });
        }
        self.indexer.add(header, self.index_interval_bytes);
        self.buffer.extend_from_slice(batch);
        let Indexer { entries, index, timeindex, .. } = &self.indexer;
        if entries.len() + index.len() + timeindex.len() >= INDEX_BUFFER_BYTES {
            self.write_indexes()?;
        }
        if self.buffer.len() < WRITE_BYTES_MIN {
            return Ok(());
        }
        self.write_log(pacer, false)
    }

    /// Writes and syncs the buffer in chunks. A partial chunk stays buffered, unless it is the last.
    fn write_log(&mut self, pacer: &mut Pacer, is_final: bool) -> Result<()> {
        let (log, mut rest) = (&self.files[0], &self.buffer[..]);
        while !rest.is_empty() {
            let write_bytes = pacer.write_bytes(self.env.append_syncs(), Instant::now());
            if rest.len() < write_bytes && !is_final {
                break;
            }
            let position = u64::from(self.indexer.state.position) - rest.len() as u64;
            let (chunk, after) = rest.split_at(rest.len().min(write_bytes));
            fs::write_all_at(&**log, chunk, position).map_err(|e| Error::io("write", &self.path(FileKind::Log), e))?;
            let started = Instant::now();
            self.sync(FileKind::Log, log)?;
            pacer.record_sync(chunk.len(), started.elapsed());
            rest = after;
        }
        self.buffer.drain(..self.buffer.len() - rest.len());
        Ok(())
    }

    /// Writes the buffered index entries. They are synced at the end.
    fn write_indexes(&mut self) -> Result<()> {
        let Indexer { entries, index, timeindex, .. } = &self.indexer;
        let indexes: [(&[u8], u64); 3] = [
            (index, u64::from(self.written.index) * OFFSET_INDEX_ENTRY_LEN as u64),
            (timeindex, u64::from(self.written.timeindex) * TIME_INDEX_ENTRY_LEN as u64),
            (entries, u64::from(self.written.entries) * ENTRY_LEN as u64),
        ];
        for ((file_kind, file), (bytes, at)) in FileKind::INDEXES.into_iter().zip(&self.files[1..]).zip(indexes) {
            if !bytes.is_empty() {
                fs::write_all_at(&**file, bytes, at).map_err(|e| Error::io("write", &self.path(file_kind), e))?;
            }
        }
        self.written = self.indexer.state;
        self.indexer.reset(self.written);
        Ok(())
    }

    fn sync(&self, file_kind: FileKind, file: &Arc<dyn File>) -> Result<()> {
        file.sync_data().map_err(|e| Error::io("sync", &self.path(file_kind), e))
    }

    /// Syncs the files and their directory. Call [`UncommittedSegment::persist`] before the
    /// manifest refers to them.
    pub(super) fn finish(mut self, pacer: &mut Pacer) -> Result<UncommittedSegment> {
        self.indexer.add_time_index_entry();
        self.write_log(pacer, true)?;
        self.write_indexes()?;
        for (file_kind, file) in FileKind::INDEXES.into_iter().zip(&self.files[1..]) {
            self.sync(file_kind, file)?;
        }
        self.env.fs.sync_dir(&self.directory).map_err(|e| Error::io("sync", &self.directory, e))?;
        let map = |n: usize, entries: u32, entry_len: usize| {
            let path = self.path(FileKind::ALL[n]);
            IndexFile::fixed(&*self.files[n], entries as usize * entry_len).map_err(|e| Error::io("map", &path, e))
        };
        let IndexerState { index, timeindex, entries, .. } = self.written;
        let indexes = [
            map(1, index, OFFSET_INDEX_ENTRY_LEN)?,
            map(2, timeindex, TIME_INDEX_ENTRY_LEN)?,
            map(3, entries, ENTRY_LEN)?,
        ];
        let end_offset = self.header.cleaned.map_or(self.header.base_offset, |cleaned| cleaned.end_offset);
        let header = self.header.clone();
        let log = self.files[0].clone();
        let segment = Segment::pinned(&self.env, &self.directory, header, &self.written, end_offset, log, indexes);
        Ok(UncommittedSegment { segment: Arc::new(segment), writer: self })
    }

    fn path(&self, file_kind: FileKind) -> std::path::PathBuf {
        name::cleaned_path(&self.directory, self.header.base_offset, file_kind)
    }
}

/// A cleaned segment that the manifest does not refer to yet.
#[derive(Debug)]
pub(super) struct UncommittedSegment {
    segment: Arc<Segment>,
    writer: CleanedSegmentWriter,
}

impl UncommittedSegment {
    /// Keeps the files, which are otherwise removed on drop.
    pub(super) fn persist(mut self) -> Arc<Segment> {
        self.writer.is_persisted = true;
        self.segment
    }
}

impl Drop for CleanedSegmentWriter {
    fn drop(&mut self) {
        if self.is_persisted {
            return;
        }
        for file_kind in FileKind::ALL {
            if let Err(error) = ownership::remove(&*self.env.fs, &self.path(file_kind)) {
                tracing::debug!(%error, "cannot remove a cleaned file; it remains until the next startup");
            }
        }
    }
}
