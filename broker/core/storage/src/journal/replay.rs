//! Writes the journal's records back into their segments, and syncs those. A replay can be
//! interrupted and repeated: it changes nothing in the journal.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::thread;

use super::files::{Manifest, data_path};
use super::format::{self, Record, SegmentId};
use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame::FieldReader;
use crate::fs::{self, File, Mode};
use crate::log::SyncTarget;
use crate::segment::header::SegmentHeader;
use crate::segment::name::{self, FileKind};
use crate::segment::scan;

/// Records are collected up to this size, so that a segment gets few, large writes.
const BUFFERED_BYTES_MAX: usize = 16 << 20;

const SYNC_THREADS_MAX: usize = 32;
const SYNCS_PER_THREAD_MIN: usize = 16;

/// Consecutive bytes of a segment, with their position.
type Run = (u64, Vec<u8>);

/// What the journal has of one log since its last revocation.
#[derive(Debug, Default)]
struct LiveRecords {
    /// The number of the first of these records, counted over the whole journal.
    first: u64,
    /// The bytes that wait to be written. `None` once a segment has turned out to be another one.
    segments: BTreeMap<SegmentId, Option<Vec<Run>>>,
}

#[derive(Debug)]
pub(super) struct Replay<'a> {
    env: &'a Env,
    directory: &'a Path,
    manifest: Manifest,
    logs: BTreeMap<String, LiveRecords>,
    /// A revocation may have been lost.
    is_journal_damaged: bool,
    /// The first damage to the journal.
    pub(super) loss: Option<Error>,
}

impl<'a> Replay<'a> {
    /// Reads the journal, and finds the segments of the selected logs.
    pub(super) fn prepare(
        env: &'a Env,
        directory: &'a Path,
        manifest: Manifest,
        is_selected: impl Fn(&str) -> bool,
    ) -> Result<Self> {
        let mut logs = BTreeMap::<String, LiveRecords>::new();
        let loss = read(env, directory, manifest, |number, record| {
            match record {
                Record::Append { log, segment, .. } if is_selected(log) && manifest.logs.contains(log) => {
                    let live =
                        logs.entry(log.to_owned()).or_insert(LiveRecords { first: number, ..Default::default() });
                    live.segments.insert(segment, Some(Vec::new()));
                }
                Record::Revoke { log } => drop(logs.remove(log)),
                Record::Append { .. } | Record::PreviousEnd(_) => {}
            }
            Ok(())
        })?;
        let is_journal_damaged = loss.is_some() || manifest.has_lost_writes;
        Ok(Self { env, directory, manifest, logs, is_journal_damaged, loss })
    }

    pub(super) fn log_count(&self) -> usize {
        self.logs.len()
    }

    /// Writes the records into their segments, and syncs those. Bytes that are already there are written
    /// only after a failed sync, when the page cache may have them without ever writing them.
    pub(super) fn run(&mut self) -> Result<()> {
        let mut buffered_bytes = 0;
        let damage = read(self.env, self.directory, self.manifest, |number, record| {
            let Record::Append { log, segment, position, bytes } = record else { return Ok(()) };
            let live = self.logs.get_mut(log).filter(|live| live.first <= number);
            let Some(Some(runs)) = live.and_then(|live| live.segments.get_mut(&segment)) else { return Ok(()) };
            match runs.last_mut() {
                Some((start, run)) if *start + run.len() as u64 == u64::from(position) => run.extend_from_slice(bytes),
                _ => runs.push((position.into(), bytes.to_vec())),
            }
            buffered_bytes += bytes.len();
            if buffered_bytes >= BUFFERED_BYTES_MAX {
                buffered_bytes = 0;
                self.write_buffered()?;
            }
            Ok(())
        })?;
        self.loss = self.loss.take().or(damage);
        self.write_buffered()?;
        self.sync()
    }

    fn write_buffered(&mut self) -> Result<()> {
        for (log, live) in &mut self.logs {
            for (segment, slot) in &mut live.segments {
                let Some(runs) = slot.take_if(|runs| !runs.is_empty()) else { continue };
                let path = segment_path(self.directory, log, *segment);
                let file = match self.env.fs.open(&path, Mode::Write) {
                    // Retention, compaction or a deletion has removed it.
                    Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => continue,
                    file => file.map_err(|e| Error::io("open", &path, e))?,
                };
                match self.env.with_reserve(|| write(self.env, &path, &*file, *segment, &runs, self.is_journal_damaged))
                {
                    Ok(is_same_segment) => *slot = is_same_segment.then(Vec::new),
                    // The segment has lost synced bytes, which the recovery of its log handles.
                    Err(error @ Error::Corrupt { .. }) => {
                        tracing::error!(%error, "the journal's records do not fit a segment")
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        let segments =
            self.logs.iter().flat_map(|(log, live)| live.segments.keys().map(move |segment| (log, *segment)));
        let paths: BTreeSet<_> = segments.map(|(log, segment)| segment_path(self.directory, log, segment)).collect();
        let targets: Vec<_> = paths.into_iter().map(|path| SyncTarget::by_path(self.env, path)).collect();
        let shares = targets.chunks(targets.len().div_ceil(SYNC_THREADS_MAX).max(SYNCS_PER_THREAD_MIN));
        let result = thread::scope(|scope| {
            let threads: Vec<_> = shares.map(|it| scope.spawn(|| it.iter().try_for_each(SyncTarget::run))).collect();
            threads.into_iter().try_for_each(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        result.inspect_err(|_| self.env.record_sync_failure())
    }
}

fn segment_path(directory: &Path, log: &str, segment: SegmentId) -> PathBuf {
    name::path(&directory.join(log), segment.base_offset, FileKind::Log)
}

/// Returns false if the file is another segment. With `only_fills_holes`, no other byte than 0 is changed.
fn write(
    env: &Env,
    path: &Path,
    file: &dyn File,
    segment: SegmentId,
    runs: &[Run],
    only_fills_holes: bool,
) -> Result<bool> {
    if scan::header_at(file, 0).ok().is_none_or(|header| header.crc != segment.header_crc) {
        return SegmentHeader::read(path, file).map(|_| false);
    }
    for (position, bytes) in runs {
        let file_len = file.stat().map_err(|e| Error::io("stat", path, e))?.len;
        if file_len < *position {
            return Err(Error::corrupt(path, file_len, format!("the journal continues it at byte {position}")));
        }
        // A write may repair what cannot be read.
        let existing =
            fs::read_to_vec(file, bytes.len().min((file_len - position) as usize), *position).unwrap_or_default();
        if only_fills_holes && existing.iter().zip(bytes).any(|(old, new)| *old != 0 && old != new) {
            return Err(Error::corrupt(path, *position, "it differs from the damaged journal"));
        }
        if existing != *bytes || env.is_page_cache_suspect() {
            fs::write_all_at(file, bytes, *position).map_err(|e| Error::io("replay the journal into", path, e))?;
        }
    }
    Ok(true)
}

/// Passes the records of both live generations to `on_record`, with their numbers. Returns the first damage.
fn read(
    env: &Env,
    directory: &Path,
    manifest: Manifest,
    mut on_record: impl FnMut(u64, Record<'_>) -> Result<()>,
) -> Result<Option<Error>> {
    let (mut damage, mut number, mut previous) = (None, 0, None::<(PathBuf, u64)>);
    for generation in [manifest.first_generation, manifest.first_generation.wrapping_add(1)] {
        let path = data_path(directory, generation);
        let file = match env.fs.open(&path, Mode::Read) {
            Err(e) if e.kind() == ErrorKind::NotFound => {
                damage.get_or_insert(Error::io("open", &path, e));
                continue;
            }
            file => file.map_err(|e| Error::io("open", &path, e))?,
        };
        let len = file.stat().map_err(|e| Error::io("stat", &path, e))?.len;
        if len < manifest.len_of(generation) {
            damage.get_or_insert(Error::corrupt(&path, len, "it was cut off"));
        }
        let scanned = format::scan(&path, &*file, generation, &mut |commit| {
            let mut fields = FieldReader::new(&path, commit);
            while !fields.is_at_end() {
                number += 1;
                match (format::decode(&path, &mut fields), &previous) {
                    (Ok(Record::PreviousEnd(expected)), Some((path, end))) if *end < expected => {
                        damage.get_or_insert(Error::corrupt(path, *end, "its last commits are missing"));
                    }
                    (Ok(record), _) => on_record(number, record)?,
                    (Err(error), _) => {
                        damage.get_or_insert(error);
                        break;
                    }
                }
            }
            Ok(())
        })?;
        damage = damage.or(scanned.damaged_at.map(|at| Error::corrupt(&path, at, "a commit cannot be read")));
        previous = Some((path, scanned.end));
    }
    Ok(damage)
}
