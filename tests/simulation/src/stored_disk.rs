//! The real log, hard state store and checkpoint, on a file system that loses unsynced data.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use bytes::Bytes;
use leat_protocol::Uuid;
use leat_protocol::records::split;
use leat_replica::Write;
use leat_replica::producers::ProducerState;
use leat_replica::{Corruption, Replay, ReplicaMetadata};
use leat_storage::compact::{CompactionRequest, Config, Limit, Step};
use leat_storage::fs::fault::{Call, FaultFs};
use leat_storage::fs::{Fs, Mode};
use leat_storage::{
    Checkpoint, Compaction, DataDir, Env, GroupId, HardStateStore, Log, LogConfig, LogIdentity, LogReader, OpenHint,
    SnapshotReceiver, SyncRound,
};
use tempfile::TempDir;

use super::InjectedBug;
use super::disk::{Disk, LogSnapshot, OpenOutcome, OpenParams};
use super::random::Random;

const GROUP: GroupId = GroupId { topic_id: Uuid::from_u128(1), partition: 0 };

/// Small, so that segments roll and their indexes fill within a run.
const CONFIG: LogConfig =
    LogConfig { segment_bytes: 3000, segment_ms: u64::MAX, segment_index_bytes: 1024, index_interval_bytes: 300 };

/// Cleans everything that can be cleaned, in several passes if there are many keys. Tombstones are
/// retained.
const CLEANER_CONFIG: Config = Config {
    min_lag_ms: 0,
    max_lag_ms: u64::MAX,
    min_dirty_ratio: 0.0,
    delete_retention_ms: u64::MAX >> 2,
    map_bytes_max: 24 * 16,
    map_load_factor: 0.9,
};

#[derive(Debug)]
pub(super) struct StoredDisk {
    bug: Option<InjectedBug>,
    directory: TempDir,
    fault_fs: FaultFs,
    env: Env,
    open_log: Option<OpenLog>,
    replica_id: u64,
    queue: VecDeque<Write>,
    last_queued: u64,
    last_written: u64,
    last_synced: u64,
    next_checkpoint: Option<(u64, Checkpoint)>,
    /// The log start once the next checkpoint is stored.
    next_log_start: Option<i64>,
    truncations: u64,
    failed: bool,
}

/// State that is lost when the process ends.
#[derive(Debug)]
struct OpenLog {
    log: Log,
    hard_states: HardStateStore,
    /// Holds the lock on the data directory.
    _data_dir: DataDir,
    syncing: Option<(u64, SyncRound)>,
}

impl OpenLog {
    fn write(&mut self, write: &Write) -> leat_storage::Result<()> {
        if let Some(hard_state) = write.hard_state {
            self.hard_states.record(GROUP, hard_state);
            self.hard_states.sync()?;
        }
        if let Some(from) = write.truncate_from {
            self.log.truncate_from(from)?;
        }
        self.log.append(&write.frames, 0)
    }
}

fn error_message(error: leat_storage::Error) -> String {
    error.to_string()
}

impl StoredDisk {
    pub(super) fn new(seed: u64, bug: Option<InjectedBug>) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let fault_fs = FaultFs::new(directory.path(), seed);
        let env = Env::with_fs(Arc::new(fault_fs.clone()));
        Self {
            bug,
            directory,
            fault_fs,
            env,
            open_log: None,
            replica_id: 0,
            queue: VecDeque::new(),
            last_queued: 0,
            last_written: 0,
            last_synced: 0,
            next_checkpoint: None,
            next_log_start: None,
            truncations: 0,
            failed: false,
        }
    }

    /// The environment of the running process, or of the next one.
    pub(super) fn env(&self) -> &Env {
        &self.env
    }

    pub(super) fn reader(&self) -> Option<LogReader> {
        self.open_log.as_ref().map(|running| running.log.reader())
    }

    /// Deletes segments that are remote, and returns whether there were any.
    pub(super) fn trim_local(&mut self, offset: i64, first_retained_index: u64) -> Result<bool, String> {
        let Some(OpenLog { log, .. }) = &mut self.open_log else { return Ok(false) };
        let first_index = log.reader().first_index();
        log.trim_local(offset, first_retained_index).map_err(error_message)?;
        Ok(log.reader().first_index() > first_index)
    }

    /// Converts a storage result. If a file is unreadable, marks the log as failed and returns
    /// `None`.
    fn check_result<T>(&mut self, result: leat_storage::Result<T>) -> Result<Option<T>, String> {
        match result {
            Err(error) if error.is_damage() => {
                self.failed = true;
                Ok(None)
            }
            // The log failed earlier and has not been reopened yet.
            Err(_) if self.failed => Ok(None),
            result => result.map(Some).map_err(error_message),
        }
    }

    fn log_dir(&self) -> PathBuf {
        self.directory.path().join("log-0")
    }

    fn identity(&self) -> LogIdentity {
        LogIdentity { topic_id: GROUP.topic_id, partition: GROUP.partition, replica_id: self.replica_id }
    }

    fn store_checkpoint(&mut self) -> Result<(), String> {
        let synced = self.last_synced;
        let Some((ready_number, checkpoint)) =
            self.next_checkpoint.take_if(|(ready_number, _)| *ready_number <= synced)
        else {
            return Ok(());
        };
        // The directory does not exist before the first entry.
        if self.next_index() == 1 {
            return Ok(());
        }
        let Some(running) = &mut self.open_log else { return Ok(()) };
        let synced = running.log.sync_indexes();
        if self.check_result(synced)?.is_none() {
            return Ok(());
        }
        let Some(running) = &mut self.open_log else { return Ok(()) };
        match running.log.checkpoint_file().save(&checkpoint) {
            // The save is retried after the next sync.
            Err(error) if error.is_full() => {
                self.next_checkpoint = Some((ready_number, checkpoint));
                return Ok(());
            }
            saved => saved.map_err(error_message)?,
        }
        match self.next_log_start.take() {
            Some(offset) => {
                let trimmed = running.log.trim_applied(offset, checkpoint.applied);
                self.check_result(trimmed).map(drop)
            }
            None => Ok(()),
        }
    }

    /// Drops all in-memory state, as a process exit does.
    fn close(&mut self) {
        self.open_log = None;
        self.failed = false;
        self.env = Env::with_fs(Arc::new(self.fault_fs.clone()));
        self.queue.clear();
        (self.next_checkpoint, self.next_log_start) = (None, None);
        (self.last_queued, self.last_written, self.last_synced) = (0, 0, 0);
    }
}

/// Copies a directory recursively, and returns the path and contents of each copied file.
fn copy_files(from: &Path, to: &Path) -> io::Result<Vec<(PathBuf, Vec<u8>)>> {
    fs::create_dir_all(to)?;
    let mut copied = Vec::new();
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copied.extend(copy_files(&path, &copy)?);
        } else {
            let bytes = fs::read(&path)?;
            fs::write(&copy, &bytes)?;
            copied.push((copy, bytes));
        }
    }
    Ok(copied)
}

impl Disk for StoredDisk {
    fn queue(&mut self, write: Write) {
        self.last_queued = write.ready_number;
        self.queue.push_back(write);
    }

    fn save_checkpoint(&mut self, checkpoint: Checkpoint) -> Result<(), String> {
        self.next_checkpoint = Some((self.last_queued, checkpoint));
        self.store_checkpoint()
    }

    fn trim(&mut self, offset: i64, checkpoint: Checkpoint) -> Result<(), String> {
        self.next_log_start = self.next_log_start.max(Some(offset));
        self.save_checkpoint(checkpoint)
    }

    fn compact(&mut self, high_watermark: i64, now_ms: i64) -> Result<bool, String> {
        let Some(checkpoint) = self.stored_checkpoint()? else { return Ok(false) };
        let Some(running) = &mut self.open_log else { return Ok(false) };
        let producers = ProducerState::decode(&checkpoint.producers).unwrap_or_default();
        let request = CompactionRequest {
            limit: Limit { applied: checkpoint.applied, last_stable_offset: high_watermark },
            now_ms,
            producers: producers.last_offsets(),
            aborted: (&producers.aborted()).into(),
            hash_key: [7; 16],
        };
        let mut pass = match Compaction::start(&running.log.reader(), CONFIG, &CLEANER_CONFIG, request) {
            // The log is corrupt and is left unchanged.
            Err(error) if error.is_damage() => return Ok(false),
            started => match started.map_err(error_message)? {
                Some(pass) => pass,
                None => return Ok(false),
            },
        };
        loop {
            match pass.step(1) {
                Err(error) if error.is_damage() => return Ok(false),
                Ok(Step::More { .. }) => {}
                Ok(Step::Swap(swap)) => match running.log.swap_in(*swap) {
                    Err(error) if error.is_damage() => {
                        self.failed = true;
                        return Ok(false);
                    }
                    swapped => swapped.map_err(error_message)?,
                },
                Ok(Step::Done(_)) => return Ok(true),
                Err(error) => return Err(error_message(error)),
            }
        }
    }

    fn write(&mut self) -> Result<Option<u64>, String> {
        let Some(running) = &mut self.open_log else { return Ok(None) };
        let Some(write) = self.queue.front() else { return Ok(None) };
        let (written, truncates, ready_number) =
            (running.write(write), write.truncate_from.is_some(), write.ready_number);
        if written.as_ref().is_err_and(leat_storage::Error::is_full) || self.check_result(written)?.is_none() {
            return Ok(None);
        }
        self.last_written = ready_number;
        self.truncations += u64::from(truncates);
        self.queue.pop_front();
        Ok(Some(self.last_written))
    }

    fn set_free_space(&mut self, bytes: Option<u64>) {
        self.fault_fs.set_space(bytes);
    }

    fn sync(&mut self) -> Result<Option<u64>, String> {
        let Some(running) = &mut self.open_log else { return Ok(None) };
        match running.syncing.take() {
            None => {
                if self.last_written > self.last_synced {
                    let round = running.log.start_sync();
                    let (round, written) = (self.check_result(round)?, self.last_written);
                    if let Some(running) = &mut self.open_log {
                        running.syncing = round.map(|round| (written, round));
                    }
                }
                Ok(None)
            }
            Some((ready_number, round)) => {
                let outcome = round.run();
                let result = running.log.finish_sync(round, outcome);
                if self.check_result(result)?.is_none() {
                    return Ok(None);
                }
                self.last_synced = ready_number;
                self.store_checkpoint()?;
                Ok(Some(ready_number))
            }
        }
    }

    fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.last_written == self.last_synced
    }

    fn kill(&mut self, _random: &mut Random) {
        self.close();
        self.fault_fs.kill();
    }

    fn fail_sync(&mut self, _random: &mut Random) -> Result<(), String> {
        if let Some(running) = &mut self.open_log
            && let Ok(round) = running.log.start_sync()
        {
            self.fault_fs.fail(Call::Sync, 1, io::ErrorKind::Other);
            let outcome = round.run();
            if self.bug != Some(InjectedBug::SyncFailureIgnored) {
                // Ignore the error, which is expected if there was something to sync.
                let _ = running.log.finish_sync(round, outcome);
            }
        }
        self.close();
        self.fault_fs.kill();
        Ok(())
    }

    fn lose_power(&mut self, _random: &mut Random) -> Result<(), String> {
        self.close();
        self.fault_fs.crash().map_err(|error| error.to_string())
    }

    fn lose_hard_state(&mut self) -> Result<(), String> {
        match self.fault_fs.remove_file(&self.directory.path().join("ballots")) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.to_string()),
            _ => Ok(()),
        }
    }

    fn make_file_unreadable(&mut self, random: &mut Random) -> Result<bool, String> {
        let directory = self.log_dir();
        let Ok(entries) = fs::read_dir(&directory) else { return Ok(false) };
        let mut files: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        files.sort();
        if files.is_empty() {
            return Ok(false);
        }
        self.fault_fs.make_unreadable(&files[random.below(files.len())]);
        Ok(true)
    }

    fn has_failed(&self) -> bool {
        self.failed
    }

    fn is_corrupt(&self) -> bool {
        self.open_log.as_ref().is_some_and(|running| running.log.reader().is_corrupt())
    }

    fn copy_with_bit_flip(&self, random: &mut Random) -> Result<Option<Box<dyn Disk>>, String> {
        let copy = Self::new(random.next(), None);
        let mut files = copy_files(self.directory.path(), copy.directory.path()).map_err(|error| error.to_string())?;
        files.retain(|(path, bytes)| path.starts_with(copy.log_dir()) && !bytes.is_empty());
        files.sort();
        if files.is_empty() {
            return Ok(None);
        }
        let (path, mut bytes) = files.swap_remove(random.below(files.len()));
        let at = random.below(bytes.len());
        bytes[at] ^= 1 << random.below(8);
        fs::write(path, bytes).map_err(|error| error.to_string())?;
        Ok(Some(Box::new(copy)))
    }

    fn backup(&self, random: &mut Random) -> Result<Box<dyn Disk>, String> {
        let copy = Self::new(random.next(), self.bug);
        // Make the copy durable, and register each file with its file system.
        let copy_and_sync = || {
            for (path, _) in copy_files(self.directory.path(), copy.directory.path())? {
                copy.fault_fs.open(&path, Mode::Read)?;
                copy.fault_fs.sync_dir(path.parent().unwrap_or(&path))?;
            }
            io::Result::Ok(())
        };
        copy_and_sync().map_err(|error| error.to_string())?;
        Ok(Box::new(copy))
    }

    fn open(&mut self, params: &OpenParams) -> Result<OpenOutcome, String> {
        self.replica_id = params.replica_id;
        let directory = self.log_dir();
        let mut data_dir =
            DataDir::open(&self.env, self.directory.path(), Some("cluster"), 0).map_err(error_message)?;
        data_dir.confirm_boot().map_err(error_message)?;
        let hard_states =
            HardStateStore::open(&self.env, self.directory.path(), data_dir.same_boot()).map_err(error_message)?;
        let checkpoint = match Checkpoint::load(&self.env, &directory) {
            Err(error) if error.is_damage() => return Ok(OpenOutcome::Corrupt(Corruption::Unreadable)),
            checkpoint => checkpoint.map_err(error_message)?,
        };
        let mut replay =
            Replay::from_checkpoint(checkpoint.clone().unwrap_or_default(), params.has_state_machine, true)
                .map_err(|error| error.to_string())?;
        let hint = OpenHint { checkpoint, same_boot: data_dir.same_boot() };
        let mut on_entry = |index: u64, header: &_, frame: &[u8]| replay.entry(index, header, frame);
        let mut log = match Log::open(&self.env, &directory, self.identity(), CONFIG, hint, &mut on_entry) {
            Err(error) if error.is_damage() => return Ok(OpenOutcome::Corrupt(Corruption::Unreadable)),
            log => log.map_err(error_message)?,
        };
        // What a killed process wrote may be in the page cache only, and is about to count as
        // persisted.
        if self.bug != Some(InjectedBug::NoSyncOnOpen) {
            log.sync().map_err(error_message)?;
        }
        let origin = ReplicaMetadata {
            replica_id: params.replica_id,
            hard_state: hard_states.get(GROUP).unwrap_or_default(),
            initial_members: params.initial_voters.clone(),
            committed_change: params.committed_change,
            is_replicated: true,
        };
        if replay.ends_after_term(origin.hard_state) {
            return Ok(OpenOutcome::Corrupt(Corruption::Unreadable));
        }
        match replay.into_initial_state(&log, origin) {
            Ok(start) => {
                self.open_log = Some(OpenLog { log, hard_states, _data_dir: data_dir, syncing: None });
                Ok(OpenOutcome::Intact(Box::new(start)))
            }
            Err((damage, _)) => Ok(OpenOutcome::Corrupt(damage)),
        }
    }

    fn read_entries(&self, first: u64, until: u64) -> Vec<Bytes> {
        let Some(running) = &self.open_log else { return Vec::new() };
        let until = until.min(running.log.next_index());
        if first >= until {
            return Vec::new();
        }
        running.log.reader().read_local_entries(first, until, u64::MAX).unwrap_or_default()
    }

    fn read_batches(&self, from: i64, until: i64) -> Result<(Vec<Bytes>, i64), String> {
        let (mut batches, mut next) = (Vec::new(), from);
        let Some(running) = &self.open_log else { return Ok((batches, next)) };
        let reader = running.log.reader();
        while next < until.min(reader.end_offset()) {
            let read = reader.read(next, until, u32::MAX >> 1, true).and_then(|slice| {
                let bytes = slice.ranges.iter().map(|range| range.read_to_bytes());
                Ok((bytes.collect::<leat_storage::Result<Vec<_>>>()?, slice))
            });
            let (ranges, slice) = match read {
                // A corrupt range must produce an error instead of data. The read stops there.
                Err(error) if error.is_damage() => break,
                read => read.map_err(error_message)?,
            };
            for batch in ranges.iter().flat_map(split) {
                batches.push(batch.map_err(|error| error.to_string())?.1);
            }
            if slice.next_offset <= next {
                break;
            }
            next = slice.next_offset;
        }
        Ok((batches, next))
    }

    fn log_start(&self) -> (u64, i64) {
        let reader = self.open_log.as_ref().map(|running| running.log.reader());
        reader.map_or((1, 0), |reader| (reader.first_index(), reader.log_start_offset()))
    }

    fn next_index(&self) -> u64 {
        self.open_log.as_ref().map_or(1, |running| running.log.next_index())
    }

    fn stored_checkpoint(&self) -> Result<Option<Checkpoint>, String> {
        match Checkpoint::load(&self.env, &self.log_dir()) {
            Err(error) if error.is_damage() => Ok(None),
            saved => saved.map_err(error_message),
        }
    }

    fn log_snapshot(&self) -> Result<LogSnapshot, String> {
        let checkpoint = self.stored_checkpoint()?.ok_or("no checkpoint is stored")?;
        let running = self.open_log.as_ref().ok_or("the log is not open")?;
        let snapshot = running.log.reader().snapshot(&checkpoint).map_err(error_message)?;
        let parts =
            snapshot.parts.iter().map(|part| Ok((part.base_offset, part.read(0, part.len).map_err(error_message)?)));
        Ok(LogSnapshot::Stored { meta: snapshot.meta, parts: parts.collect::<Result<_, String>>()?, checkpoint })
    }

    fn install_snapshot(&mut self, snapshot: LogSnapshot, replica_id: u64) -> Result<(), String> {
        let LogSnapshot::Stored { meta, parts, checkpoint } = snapshot else {
            return Err("cannot install a model snapshot on a file disk".to_owned());
        };
        self.replica_id = replica_id;
        let mut receiver =
            SnapshotReceiver::start(&self.env, &self.log_dir(), self.identity()).map_err(error_message)?;
        for (base_offset, bytes) in parts {
            receiver.start_segment(base_offset).map_err(error_message)?;
            receiver.write(&bytes).map_err(error_message)?;
        }
        let staged = receiver.finish(meta, &checkpoint, CONFIG).map_err(error_message)?;
        let local_reader = self.open_log.as_ref().map(|running| running.log.reader());
        let tail_copy_result = local_reader.map_or(Ok(()), |local_reader| staged.copy_local_tail(&local_reader, 0));
        self.close();
        match tail_copy_result {
            Err(error) if error.is_damage() => Ok(()),
            tail_copy_result => tail_copy_result.and_then(|()| staged.install()).map_err(error_message),
        }
    }

    fn truncations(&self) -> u64 {
        self.truncations
    }
}
