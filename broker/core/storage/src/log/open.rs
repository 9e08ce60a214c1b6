//! Creates and opens logs: lists the directory once, recovers the entries after the checkpoint, and
//! opens the other segments lazily.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use leat_protocol::records::BatchHeader;

use super::manifest::{Manifest, SwapRange};
use super::recover::{RecoveredLog, Recovery};
use super::tier::RemoteTier;
use super::{Log, LogConfig, LogIdentity, RecoveryReport, Shared, SoleReplica, View, sync};
use crate::checkpoint::Checkpoint;
use crate::env::Env;
use crate::error::{Error, Result};
use crate::fs::FencedFs;
use crate::hard_state::GroupId;
use crate::ownership;
use crate::ownership::partition::DirContents;
use crate::segment::name::{self, FileKind, FileName};

/// What recovery can assume about the files when a log is opened.
#[derive(Debug, Clone, Default)]
pub struct OpenHint {
    /// The partition's saved state: everything up to its `applied` was synced.
    pub checkpoint: Option<Checkpoint>,
    /// All earlier writes are still there, synced or not
    /// ([`DataDir::same_boot`](crate::DataDir::same_boot)).
    pub same_boot: bool,
}

/// What a broker knows of a log from outside its directory.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReplicaHint {
    pub sole_replica: Option<SoleReplica>,
    /// The entries up to this one were synced, even if they follow the checkpoint.
    pub synced_index: u64,
}

/// Called for each entry after the checkpoint with its index, header and whole frame.
pub(super) type OnEntry<'a> = dyn FnMut(u64, &BatchHeader, &[u8]) + 'a;

/// The contents of a partition directory.
#[derive(Debug, Default)]
pub(super) struct SegmentListing {
    /// Base offsets of the segments that have a `.log` file; `quarantined` has those of quarantined
    /// segments.
    pub(super) segments: BTreeSet<i64>,
    pub(super) quarantined: BTreeSet<i64>,
    pub(super) manifest: Option<Manifest>,
}

impl Log {
    /// Creates a log that begins at `first_index` and `first_offset`. The first append creates its
    /// files.
    ///
    /// # Errors
    /// Fails if the directory already has segments.
    pub fn create(
        env: &Env,
        directory: &Path,
        identity: LogIdentity,
        config: LogConfig,
        first_index: u64,
        first_offset: i64,
    ) -> Result<Self> {
        let listing = SegmentListing::read(env, directory, &identity)?;
        if !listing.segments.is_empty() || !listing.quarantined.is_empty() {
            return Err(Error::io("create a log in", directory, io::ErrorKind::AlreadyExists.into()));
        }
        let recovered = RecoveredLog::empty(first_index.max(1), first_offset, 0);
        let (env, fs) = env.for_log();
        Ok(Self::assemble(&env, fs, directory.into(), identity, config, recovered))
    }

    /// Opens the log in `directory`; an absent or empty directory is an empty log. Calls `on_entry`
    /// in order for each entry after the checkpoint, or for all entries if there is no checkpoint.
    ///
    /// Entries after the checkpoint may be in the page cache only: they count as persisted after
    /// the next sync.
    pub fn open(
        env: &Env,
        directory: &Path,
        identity: LogIdentity,
        config: LogConfig,
        hint: OpenHint,
        on_entry: &mut OnEntry<'_>,
    ) -> Result<Self> {
        Self::open_with(env, directory, identity, config, hint, ReplicaHint::default(), on_entry)
    }

    /// Like [`Log::open`]. The log of a sole replica has its damaged epochs corrected.
    pub fn open_with(
        env: &Env,
        directory: &Path,
        identity: LogIdentity,
        config: LogConfig,
        hint: OpenHint,
        replica: ReplicaHint,
        on_entry: &mut OnEntry<'_>,
    ) -> Result<Self> {
        let start = Instant::now();
        let directory: Arc<Path> = directory.into();
        let listing = SegmentListing::read(env, &directory, &identity)?;
        let applied = hint.checkpoint.as_ref().map_or(u64::MAX, |checkpoint| checkpoint.applied);
        let tier = hint.checkpoint.as_ref().map(RemoteTier::from_checkpoint).unwrap_or_default();
        let (env, fs) = env.for_log();
        let recovered = Recovery::new(&env, &directory, identity, config, hint, replica, listing).run(on_entry)?;
        let mut log = Self::assemble(&env, fs, directory, identity, config, recovered);
        log.shared.saved_tier.store(Arc::new(tier));
        log.roll_after_quarantine()?;
        log.publish_saved_tier();
        log.delete_below_start(applied)?;
        log.check_chain();
        log.report.duration = start.elapsed();
        Ok(log)
    }

    fn assemble(
        env: &Env,
        fs: Arc<FencedFs>,
        directory: Arc<Path>,
        identity: LogIdentity,
        config: LogConfig,
        recovered: RecoveredLog,
    ) -> Self {
        let RecoveredLog { segments, gaps, active, epochs, log_start, first_index, previous_term, clean_end, .. } =
            recovered;
        let view = View { segments, gaps, first_index, previous_term, clean_end, remote: Default::default() };
        let group = GroupId { topic_id: identity.topic_id, partition: identity.partition };
        let shared =
            Shared::new(env.clone(), group, view, epochs, log_start, recovered.end_offset, recovered.next_index);
        let synced_index_lengths = active.as_ref().filter(|_| recovered.indexes_durable).map(sync::index_lengths);
        let mut sync_state = sync::SyncState::from_synced(recovered.first_unsynced_index, synced_index_lengths);
        for path in recovered.unsynced_files {
            sync_state.add_recovered_file(env, path);
        }
        Self {
            env: env.clone(),
            fs,
            directory,
            identity,
            config,
            shared: Arc::new(shared),
            active,
            next_index: recovered.next_index,
            end_offset: recovered.end_offset,
            last_term: recovered.last_term,
            membership: recovered.membership,
            now_ms: 0,
            sync: sync_state,
            report: recovered.report,
        }
    }

    /// If the last segment was quarantined, rolls a new one after it.
    fn roll_after_quarantine(&mut self) -> Result<()> {
        if self.active.is_none() && !self.report.quarantined.is_empty() {
            self.roll_and_publish()?;
            self.sync()?;
        }
        Ok(())
    }
}

impl SegmentListing {
    /// Lists `directory`, and completes or removes operations that an earlier process left
    /// unfinished.
    fn read(env: &Env, directory: &Path, identity: &LogIdentity) -> Result<Self> {
        env.detach_from_journal(directory)?;
        let Some(contents) = DirContents::list(env, directory)? else { return Ok(Self::default()) };
        // A swap renames `.log` first and `.entries` last. Before that, it can be abandoned.
        let is_cleaned = |kind: FileKind| {
            contents.recognized_files.iter().any(|(name, _)| matches!(name, FileName::Cleaned(_, it) if *it == kind))
        };
        let is_swapping = is_cleaned(FileKind::Entries) && !is_cleaned(FileKind::Log);
        let manifest = match Manifest::load(env, directory, identity) {
            Err(error @ Error::Corrupt { .. }) if !is_swapping => {
                tracing::warn!(%error, "ignoring a corrupt manifest; the next compaction cleans the whole log");
                None
            }
            manifest => manifest?,
        };
        let mut listing = Self { manifest, ..Self::default() };
        let swap = manifest.and_then(|manifest| manifest.swap);
        let (mut indexes, mut cleaned_file_kinds) = (Vec::new(), Vec::new());
        contents.check(env)?;
        let fs = &*env.fs;
        for (name, file) in contents.recognized_files {
            match name {
                FileName::Segment(base, FileKind::Log) => {
                    listing.segments.insert(base);
                }
                FileName::Segment(base, file_kind) => indexes.push((base, file_kind)),
                FileName::Quarantined(base, FileKind::Log) => {
                    listing.quarantined.insert(base);
                }
                FileName::Cleaned(base, file_kind) if swap.is_some_and(|swap| swap.base_offset == base) => {
                    cleaned_file_kinds.push(file_kind)
                }
                FileName::TempFile | FileName::Cleaned(..) => ownership::remove(fs, &directory.join(file))?,
                FileName::Quarantined(..) | FileName::Metadata | FileName::Other => {}
            }
        }
        if let Some(swap) = swap {
            listing.finish_swap(env, directory, &swap, cleaned_file_kinds)?;
        }
        for (base, file_kind) in indexes {
            if !listing.segments.contains(&base) {
                ownership::remove(fs, &name::path(directory, base, file_kind))?;
            }
        }
        Ok(listing)
    }
}

impl SegmentListing {
    fn finish_swap(
        &mut self,
        env: &Env,
        directory: &Path,
        swap: &SwapRange,
        cleaned_file_kinds: Vec<FileKind>,
    ) -> Result<()> {
        let replaced: Vec<i64> = self.segments.iter().copied().filter(|base| swap.covers(*base)).collect();
        if cleaned_file_kinds.contains(&FileKind::Log) {
            self.segments.insert(swap.base_offset);
        }
        self.segments.retain(|base| !swap.covers(*base));
        if cleaned_file_kinds.is_empty() && replaced.is_empty() {
            return Ok(());
        }
        swap.finish(env, directory, cleaned_file_kinds, replaced)?;
        env.fs.sync_dir(directory).map_err(|e| Error::io("sync", directory, e))
    }
}

impl RecoveredLog {
    /// A log without entries.
    pub(super) fn empty(first_index: u64, first_offset: i64, previous_term: u64) -> Self {
        Self {
            segments: Vec::new(),
            gaps: Vec::new(),
            active: None,
            epochs: Vec::new(),
            log_start: first_offset,
            first_index,
            previous_term,
            clean_end: first_offset,
            next_index: first_index,
            end_offset: first_offset,
            last_term: previous_term,
            membership: (0, bytes::Bytes::new()),
            unsynced_files: Vec::new(),
            first_unsynced_index: first_index,
            indexes_durable: false,
            report: RecoveryReport::default(),
        }
    }
}
