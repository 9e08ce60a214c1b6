//! Drops the first entries of a log without records. Its segment cannot be rolled, since the next would have the same
//! name, so it is replaced by a shorter one.

use super::manifest::Manifest;
use super::truncate::reopen_as_active;
use super::{ActiveSegment, Log, SyncTarget};
use crate::error::Result;
use crate::fs::{self, File};
use crate::ownership;
use crate::reader::OpenSegment;
use crate::segment::Segment;
use crate::segment::header::SegmentHeader;
use crate::segment::name::FileKind;

const COPY_BYTES: u64 = 1 << 20;

impl Log {
    /// Makes `index` the first entry, if the log is one intact segment without records, and else does nothing. The
    /// saved checkpoint must cover that entry.
    pub fn drop_entries_before(&mut self, index: u64) -> Result<()> {
        self.shared.check_online()?;
        let (view, reader) = (self.shared.view.load_full(), self.reader());
        let Some(previous_term) = self.shared.term_of(index.saturating_sub(1)) else { return Ok(()) };
        let [old] = &view.segments[..] else { return Ok(()) };
        if !reader.has_only_control_frames() || !(view.first_index + 1..self.next_index).contains(&index) {
            return Ok(());
        }
        let slot = (index - old.header()?.first_index) as usize;
        let (start, _) = reader.with_view(|_| OpenSegment::new(old)?.frame(slot))?;
        let header = SegmentHeader {
            first_index: index,
            previous_index: index - 1,
            previous_term,
            membership_index: self.membership.0,
            membership: self.membership.1.clone(),
            ..old.header()?.clone()
        };
        let (path, frames) = (old.path(FileKind::Log), u64::from(start)..old.log_len()?);
        let staged = old.open().and_then(|files| {
            self.env.detach_from_journal(&self.directory)?;
            ownership::stage(&*self.env.fs, &path, |file| copy(&header.encode(), &*files.log, frames, file))
        });
        // Readers continue with the old files until they see the new segment.
        let staged = match staged.and_then(|staged| old.pin().map(|()| staged)) {
            Err(error) if error.is_retryable() => return Ok(()),
            staged => staged?,
        };
        self.require_sync_round();
        let active = self.replace_files(old, &staged).inspect_err(|error| {
            self.shared.take_offline(&format!("dropping the entries before {index} failed half-way: {error}"));
        })?;
        self.publish_view(|view| {
            view.segments = vec![active.segment.clone()];
            (view.first_index, view.previous_term) = (index, previous_term);
        });
        old.retire();
        let mut epochs = Vec::clone(&self.shared.epochs.load());
        epochs.drain(..epochs.partition_point(|epoch| epoch.first_index < index).saturating_sub(1));
        self.shared.epochs.store(epochs.into());
        self.sync.truncated_to(self.next_index);
        self.sync.log_written(&self.env, &active.segment, &*active.segment.open()?);
        self.active = Some(active);
        // If the header is lost, only this says that the segment at offset 0 does not start with entry 1.
        if old.base_offset == 0 {
            Manifest::from_view(&self.shared.view.load()).save(&self.env, &self.directory, &self.identity)?;
        }
        Ok(())
    }

    /// The indexes go first: a missing one is rebuilt, while one of the other file would look like damage.
    fn replace_files(&self, old: &Segment, staged: &std::path::Path) -> Result<ActiveSegment> {
        let (env, directory) = (&self.env, SyncTarget::directory(&self.env, &self.directory));
        old.supersede();
        FileKind::INDEXES.into_iter().try_for_each(|kind| ownership::remove(&*env.fs, &old.path(kind)))?;
        directory.run()?;
        ownership::rename(&*env.fs, staged, &old.path(FileKind::Log))?;
        directory.run()?;
        let new = Segment::lazy(env, &self.directory, self.identity, old.base_offset);
        reopen_as_active(env, &self.directory, &new, self.config.index_interval_bytes, None)
    }
}

fn copy(header: &[u8], from: &dyn File, frames: std::ops::Range<u64>, to: &dyn File) -> std::io::Result<()> {
    fs::write_all_at(to, header, 0)?;
    frames.clone().step_by(COPY_BYTES as usize).try_for_each(|at| {
        let bytes = fs::read_to_vec(from, COPY_BYTES.min(frames.end - at) as usize, at)?;
        fs::write_all_at(to, &bytes, header.len() as u64 + at - frames.start)
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::super::*;
    use crate::checkpoint::Checkpoint;

    /// 100 entries, of which each ten have a term.
    fn filled(env: &Env, directory: &Path) -> (Log, Checkpoint) {
        let mut log = create(env, directory);
        log.append(&Vec::from_iter((0..100).map(|n| control(0, n / 10 + 1))), NOW).unwrap();
        log.sync().unwrap();
        log.sync_indexes().unwrap();
        let epochs = log.reader().epochs();
        (log, Checkpoint { applied: 90, commit: 90, term_at_applied: 9, epochs, ..Checkpoint::default() })
    }

    fn check_entries(log: &Log) {
        let reader = log.reader();
        assert!(!reader.is_corrupt() && !log.report().is_tail_damaged && reader.next_index() == 101);
        for index in reader.first_index()..101 {
            let term = (index - 1) / 10 + 1;
            assert_eq!(reader.entry_header(index).unwrap().partition_leader_epoch as u64, term);
            assert_eq!(reader.term_of(index), Some(term));
        }
    }

    #[test]
    fn the_later_entries_stay_and_the_first_record_has_offset_0() {
        let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
        let (mut log, checkpoint) = filled(&env, temp.path());
        let bytes = log.reader().size_bytes().unwrap();
        log.drop_entries_before(85).unwrap();
        check_entries(&log);
        assert_eq!(
            (log.reader().first_index(), log.reader().term_of(84), log.reader().epochs().len()),
            (85, Some(9), 2)
        );
        assert!(log.reader().size_bytes().unwrap() < bytes / 4);
        log.append(&[sized_batch(0, 10, NOW, 200)], NOW).unwrap();
        log.drop_entries_before(90).unwrap();
        log.close().unwrap();
        let (log, _) = open(&env, temp.path(), OpenHint { checkpoint: Some(checkpoint), same_boot: true }).unwrap();
        assert_eq!((log.reader().first_index(), log.reader().log_start_offset(), consume(&log).len()), (85, 0, 1));
    }

    #[test]
    fn a_crash_at_any_step_leaves_the_old_or_the_new_segment() {
        let mut first_indexes = std::collections::BTreeSet::new();
        for (calls, same_boot) in (0..60).flat_map(|calls| [(calls, false), (calls, true)]) {
            let temp = tempfile::tempdir().unwrap();
            let ((env, fs), directory) = (fault_env(temp.path(), calls.into()), temp.path().join("a"));
            let (mut log, checkpoint) = filled(&env, &directory);
            fs.halt_after(calls);
            drop(log.drop_entries_before(85));
            drop(log);
            if same_boot {
                fs.kill()
            } else {
                fs.crash().unwrap()
            }
            let (log, replayed) = open(&env, &directory, OpenHint { checkpoint: Some(checkpoint), same_boot }).unwrap();
            check_entries(&log);
            assert_eq!(replayed.len(), 10, "after {calls} calls");
            first_indexes.insert(log.reader().first_index());
        }
        assert_eq!(first_indexes, [1, 85].into());
    }

    #[test]
    fn appends_survive_a_power_loss_after_kills_during_and_after_a_shrink() {
        for (calls, kills) in (0..60).flat_map(|calls| [(calls, 1), (calls, 2)]) {
            for seed in 0..3 {
                let temp = tempfile::tempdir().unwrap();
                let ((env, fs), directory) = (fault_env(temp.path(), seed), temp.path().join("a"));
                let (mut log, checkpoint) = filled(&env, &directory);
                let checkpoint = Checkpoint { applied: 100, commit: 100, term_at_applied: 10, ..checkpoint };
                let hint = |same_boot| OpenHint { checkpoint: Some(checkpoint.clone()), same_boot };
                fs.halt_after(calls);
                drop(log.drop_entries_before(85));
                for _ in 0..kills {
                    drop(log);
                    fs.kill();
                    log = open(&env, &directory, hint(true)).unwrap().0;
                }
                log.append(&[control(0, 11)], NOW).unwrap();
                log.sync().unwrap();
                drop(log);
                fs.crash().unwrap();
                let (log, _) = open(&env, &directory, hint(false)).unwrap();
                assert_eq!(log.next_index(), 102, "seed {seed}, after {calls} calls and {kills} kills");
            }
        }
    }

    #[test]
    fn a_lost_header_does_not_renumber_the_entries() {
        let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
        let (mut log, checkpoint) = filled(&env, temp.path());
        log.drop_entries_before(85).unwrap();
        log.append(&[0, 1].map(|offset| sized_batch(offset, 10, NOW, 100)), NOW).unwrap();
        log.append(&vec![control(2, 10); 200], NOW).unwrap();
        log.close().unwrap();
        let path = temp.path().join("00000000000000000000.log");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[70..110].fill(0xAA);
        std::fs::write(&path, bytes).unwrap();
        let (log, _) = open(&env, temp.path(), OpenHint { checkpoint: Some(checkpoint), same_boot: true }).unwrap();
        // Counted from entry 1, the frames would end at 219. A replica with a quarantined segment recovers before it votes.
        assert_eq!((log.report().quarantined.len(), log.next_index()), (1, 91));
    }

    #[test]
    fn a_full_disk_leaves_the_log_as_it_is() {
        let temp = tempfile::tempdir().unwrap();
        let (env, fs) = fault_env(temp.path(), 1);
        let (mut log, _) = filled(&env, &temp.path().join("a"));
        fs.set_space(Some(0));
        log.drop_entries_before(85).unwrap();
        assert_eq!(log.reader().first_index(), 1);
        check_entries(&log);
    }
}
