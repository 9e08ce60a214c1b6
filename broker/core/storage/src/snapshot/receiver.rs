//! Receives a snapshot into a staging directory next to the replica's partition directory.
//!
//! Sealed segments that the receiver already has are not sent: those from an interrupted attempt,
//! and those of the local log, which are hard-linked. If one segment of a log is corrupt, only that
//! one and the active one are sent.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Fingerprint, SnapshotMeta, StagedSnapshot};
use crate::checkpoint::Checkpoint;
use crate::env::Env;
use crate::error::{Error, Result};
use crate::fs::{self, File, Mode};
use crate::log::manifest::Manifest;
use crate::log::{Log, LogConfig, LogIdentity, OpenHint, SyncTarget};
use crate::ownership::partition::DirContents;
use crate::ownership::{self, TEMP_SUFFIX};
use crate::reader::{LogReader, OpenSegment};
use crate::segment::Segment;
use crate::segment::header::SegmentHeader;
use crate::segment::name::{self, FileKind, FileName};
use crate::segment::rebuild::rebuild;

/// The receiving side of a snapshot transfer.
#[derive(Debug)]
pub struct SnapshotReceiver {
    env: Env,
    directory: PathBuf,
    staging_directory: Arc<Path>,
    identity: LogIdentity,
    /// Segments that need not be sent, by base offset.
    reusable_segments: BTreeMap<i64, LocalSegment>,
    /// Base offsets of this snapshot's complete segments.
    complete_segments: BTreeSet<i64>,
    /// The segment that is being written: base offset, file, and length so far.
    current_segment: Option<(i64, Arc<dyn File>, u64)>,
    /// Index and offset with which the next segment must begin.
    expected_start: Option<(u64, i64)>,
}

/// A complete segment on the local disk, with the index and offset of its first entry and of the
/// entry after its last.
#[derive(Debug)]
struct LocalSegment {
    directory: Arc<Path>,
    start: (u64, i64),
    end: (u64, i64),
}

impl SnapshotReceiver {
    /// Starts receiving a snapshot next to `directory`, or resumes an interrupted transfer.
    pub fn start(env: &Env, directory: &Path, identity: LogIdentity) -> Result<SnapshotReceiver> {
        let staging_dir = super::staging_path(directory, &identity);
        match DirContents::list(env, &staging_dir)? {
            Some(contents) => contents.check(env)?,
            None => {
                env.fs.create_dir_all(&staging_dir).map_err(|e| Error::io("create", &staging_dir, e))?;
                // Until there is a segment, the manifest proves that the directory is Leat's.
                Manifest::default().save(env, &staging_dir, &identity)?;
            }
        }
        let (reusable_segments, complete_segments, current_segment, expected_start) =
            (BTreeMap::new(), BTreeSet::new(), None, None);
        Ok(SnapshotReceiver {
            env: env.clone(),
            directory: directory.to_owned(),
            staging_directory: staging_dir.into(),
            identity,
            reusable_segments,
            complete_segments,
            current_segment,
            expected_start,
        })
    }

    /// Returns the fingerprints of segments that need not be sent. `local` is the replica's log, if
    /// it is readable.
    pub fn fingerprints(&mut self, local: Option<&LogReader>) -> Result<Vec<Fingerprint>> {
        let names =
            self.env.fs.list(&self.staging_directory).map_err(|e| Error::io("list", &self.staging_directory, e))?;
        // `.entries` is written last, so a segment that has it is complete.
        let received = names.iter().filter_map(|entry| match name::parse(&entry.name) {
            FileName::Segment(base, FileKind::Entries) => Some(base),
            _ => None,
        });
        let received =
            received.map(|base| Arc::new(Segment::lazy(&self.env, &self.staging_directory, self.identity, base)));
        let mut segments: Vec<Arc<Segment>> = received.collect();
        let sealed = local.map(|local| {
            local.with_view(|view| Ok(view.segments.split_last().map_or(Vec::new(), |(_, sealed)| sealed.to_vec())))
        });
        let sealed = sealed.transpose()?.unwrap_or_default();
        if sealed.first().is_some_and(|segment| self.can_link(segment)) {
            segments.extend(sealed);
        }
        let mut fingerprints = Vec::new();
        for segment in segments.iter().filter(|segment| !segment.verified.is_corrupt()) {
            // Skip a segment that can't be read or was trimmed meanwhile: it is then sent.
            if let Ok(Some((fingerprint, reusable))) = OpenSegment::new(segment).and_then(|opened| opened.describe())
                && !self.reusable_segments.contains_key(&fingerprint.base_offset)
            {
                self.reusable_segments.insert(fingerprint.base_offset, reusable);
                fingerprints.push(fingerprint);
            }
        }
        Ok(fingerprints)
    }

    /// Whether the file system supports hard links; not every one does.
    fn can_link(&self, segment: &Segment) -> bool {
        let mut link_path = name::path(&self.staging_directory, segment.base_offset, FileKind::Log).into_os_string();
        link_path.push(TEMP_SUFFIX);
        let linked = self.env.fs.link(&segment.path(FileKind::Log), Path::new(&link_path));
        linked.is_ok() && ownership::remove(&*self.env.fs, Path::new(&link_path)).is_ok()
    }

    /// Uses an existing segment as the next one, instead of receiving it.
    pub fn reuse_segment(&mut self, base_offset: i64) -> Result<()> {
        self.finish_segment()?;
        let Some(LocalSegment { directory, start, end }) = self.reusable_segments.remove(&base_offset) else {
            return Err(Error::corrupt(&self.staging_directory, 0, format!("segment {base_offset} is missing")));
        };
        if directory != self.staging_directory {
            self.remove(base_offset)?;
            for file_kind in FileKind::ALL {
                let (from, to) = (
                    name::path(&directory, base_offset, file_kind),
                    name::path(&self.staging_directory, base_offset, file_kind),
                );
                match self.env.fs.link(&from, &to) {
                    // A missing index is rebuilt when it is needed.
                    Err(e) if file_kind != FileKind::Log && e.kind() == std::io::ErrorKind::NotFound => continue,
                    linked => linked.map_err(|e| Error::io("link", &from, e))?,
                }
                SyncTarget::by_path(&self.env, to).run()?;
            }
        }
        self.record_complete_segment(base_offset, start, end)
    }

    /// Starts a segment; the following writes are its `.log` file.
    pub fn start_segment(&mut self, base_offset: i64) -> Result<()> {
        self.finish_segment()?;
        // Remove the old file rather than overwrite it: it may be a hard link into the local log.
        self.remove(base_offset)?;
        let path = name::path(&self.staging_directory, base_offset, FileKind::Log);
        let file = self.env.fs.open(&path, Mode::Replace).map_err(|e| Error::io("create", &path, e))?;
        self.current_segment = Some((base_offset, file, 0));
        Ok(())
    }

    /// Appends bytes to the segment.
    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        let Some((_, file, position)) = &mut self.current_segment else {
            return Err(Error::corrupt(&self.staging_directory, 0, "bytes arrived before a segment began"));
        };
        fs::write_all_at(&**file, bytes, *position).map_err(|e| Error::io("write", &self.staging_directory, e))?;
        *position += bytes.len() as u64;
        Ok(())
    }

    /// Finishes the current segment: validates every frame, builds the indexes, and syncs all
    /// files.
    fn finish_segment(&mut self) -> Result<()> {
        let Some((base_offset, file, _)) = self.current_segment.take() else { return Ok(()) };
        let path = name::path(&self.staging_directory, base_offset, FileKind::Log);
        let (mut header, header_len) = SegmentHeader::read(&path, &*file)?;
        // The sender's header has the sender's replica id. Replacing it does not change the
        // header's length.
        header.identity.replica_id = self.identity.replica_id;
        header.check(&path, &self.identity, base_offset)?;
        let frame = header.encode();
        if frame.len() != header_len as usize {
            return Err(Error::corrupt(&path, 0, "its header cannot be rewritten in place"));
        }
        fs::write_all_at(&*file, &frame, 0).map_err(|e| Error::io("write", &path, e))?;
        file.sync_data().map_err(|e| Error::io("sync", &path, e))?;
        let (entries, end_offset) = rebuild(&*self.env.fs, &self.staging_directory, &header, file)?;
        let end = match header.cleaned {
            Some(cleaned) => (cleaned.next_index, cleaned.end_offset),
            None => (header.first_index + u64::from(entries), end_offset),
        };
        self.record_complete_segment(base_offset, (header.first_index, base_offset), end)
    }

    fn record_complete_segment(&mut self, base_offset: i64, start: (u64, i64), end: (u64, i64)) -> Result<()> {
        if self.expected_start.is_some_and(|next| next != start) {
            let reason = format!("segment {base_offset} does not begin where the previous one ends");
            return Err(Error::corrupt(&self.staging_directory, 0, reason));
        }
        self.expected_start = Some(end);
        self.complete_segments.insert(base_offset);
        Ok(())
    }

    fn remove(&self, base_offset: i64) -> Result<()> {
        FileKind::ALL.into_iter().try_for_each(|file_kind| {
            ownership::remove(&*self.env.fs, &name::path(&self.staging_directory, base_offset, file_kind))
        })
    }

    /// Opens the received files as a log.
    ///
    /// # Errors
    /// Fails if the files do not form a log that ends at the checkpoint. They are then all removed.
    pub fn finish(mut self, meta: SnapshotMeta, checkpoint: &Checkpoint, config: LogConfig) -> Result<StagedSnapshot> {
        match self.validate(meta, checkpoint, config) {
            Ok(()) => {
                let (applied, term) = (checkpoint.applied, checkpoint.term_at_applied);
                let local_start_offset = self.complete_segments.first().copied().unwrap_or(i64::MAX);
                let SnapshotReceiver { env, directory, identity, .. } = self;
                Ok(StagedSnapshot {
                    env,
                    directory,
                    identity,
                    config,
                    applied,
                    term,
                    log_start_offset: checkpoint.log_start_offset,
                    remote: checkpoint.remote.clone(),
                    local_start_offset,
                    epochs: checkpoint.epochs.clone(),
                    must_keep_old_log: true,
                })
            }
            Err(error) => {
                self.abort()?;
                Err(error)
            }
        }
    }

    fn validate(&mut self, meta: SnapshotMeta, checkpoint: &Checkpoint, config: LogConfig) -> Result<()> {
        self.finish_segment()?;
        for entry in
            self.env.fs.list(&self.staging_directory).map_err(|e| Error::io("list", &self.staging_directory, e))?
        {
            let is_stale_segment = matches!(name::parse(&entry.name), FileName::Segment(base, _) if !self.complete_segments.contains(&base));
            if is_stale_segment {
                ownership::remove(&*self.env.fs, &self.staging_directory.join(entry.name))?;
            }
        }
        let SnapshotMeta { first_index, previous_term, clean_end } = meta;
        Manifest { first_index, previous_term, clean_end, swap: None }.save(
            &self.env,
            &self.staging_directory,
            &self.identity,
        )?;
        let hint = OpenHint { checkpoint: Some(checkpoint.clone()), same_boot: true };
        let log = Log::open(&self.env, &self.staging_directory, self.identity, config, hint, &mut |_, _, _| {})?;
        let end = (log.next_index(), log.end_offset());
        let is_intact = log.report().truncated_bytes == 0 && log.report().quarantined.is_empty();
        if end != (checkpoint.applied + 1, checkpoint.end_offset_at_applied) || !is_intact {
            let reason =
                format!("a snapshot up to entry {} is complete only up to entry {}", checkpoint.applied, end.0 - 1);
            return Err(Error::corrupt(&self.staging_directory, 0, reason));
        }
        log.close()?;
        checkpoint.save(&self.env, &self.staging_directory)?;
        self.env.fs.sync_dir(&self.staging_directory).map_err(|e| Error::io("sync", &self.staging_directory, e))
    }

    /// Removes everything that was received.
    pub fn abort(self) -> Result<()> {
        ownership::partition::clear(&self.env, &self.staging_directory).map(drop)
    }
}

impl OpenSegment {
    /// Describes a sealed segment to the sender. `None` if it has no Raft entries, as after
    /// compaction.
    fn describe(&self) -> Result<Option<(Fingerprint, LocalSegment)>> {
        let Some(fingerprint) = self.fingerprint(self.extent.log_len)? else { return Ok(None) };
        let header = self.segment.header()?;
        let (_, directory, _) = self.segment.location();
        let start = (header.first_index, header.base_offset);
        let end = (header.first_index + self.extent.entries as u64, self.extent.end_offset);
        Ok(Some((fingerprint, LocalSegment { directory, start, end })))
    }
}
