//! A log whose last index entries are in memory behaves like one that has written them.

use std::io::ErrorKind;
use std::path::Path;

use tempfile::TempDir;

use crate::fs::FaultFs;
use crate::fs::fault::Call;
use crate::log::testing::{NOW, control, fault_env, identity, same_boot, sized_batch, small_segments_config};
use crate::repair::FrameId;
use crate::scrub::tests::{READERS, files, scrub};
use crate::segment::name::FileKind;
use crate::{DataDir, Env, Log, LogConfig, dump};

struct Logs {
    journaled: Log,
    reference: Log,
    data: DataDir,
    env: Env,
    disk: FaultFs,
    root: TempDir,
}

fn open(env: &Env, directory: &Path) -> Log {
    let config = LogConfig { segment_bytes: 40_000, ..small_segments_config() };
    Log::open(env, directory, identity(), config, same_boot(), &mut |_, _, _| {}).unwrap()
}

impl Logs {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let (env, disk) = fault_env(root.path(), 1);
        let data = DataDir::open(&env, root.path(), Some("c"), 0).unwrap();
        data.journal().enable();
        data.journal().start().unwrap();
        let journaled = open(&env, &root.path().join("t-0"));
        Self { journaled, reference: open(&Env::default(), &root.path().join("reference-0")), data, env, disk, root }
    }

    /// A failed append is repeated.
    fn append(&mut self, count: usize) {
        for _ in 0..count {
            let (log, offset) = (&mut self.journaled, self.reference.end_offset());
            let is_control = log.next_index().is_multiple_of(7);
            let frames = [if is_control { control(offset, 1) } else { sized_batch(offset, 1, NOW + offset, 186) }];
            self.reference.append(&frames, NOW).unwrap();
            log.append_for_journal(&frames, NOW).or_else(|_| log.append_for_journal(&frames, NOW)).unwrap();
            if !log.journal(&mut self.data.journal().batch().unwrap()) {
                log.sync().unwrap();
            }
        }
    }

    fn are_indexes_written(&self) -> bool {
        let indexes = |log: &Log| files(log.directory(), false).into_iter().map(|(_, bytes)| bytes);
        indexes(&self.journaled).eq(indexes(&self.reference))
    }

    fn assert_same_reads(&self) {
        for (n, read) in READERS.iter().enumerate() {
            assert!(read(&self.journaled) == read(&self.reference), "reader {n}");
        }
    }
}

#[test]
fn readers_and_checks_find_the_entries_in_memory() {
    let mut logs = Logs::new();
    for count in [10, 55, 150] {
        logs.append(count);
        let view = logs.journaled.reader().view().unwrap();
        view.segments.iter().for_each(|segment| segment.close_files());
        logs.assert_same_reads();
        scrub(&logs.journaled);
        assert!(dump::verify(&logs.env, logs.journaled.directory()).unwrap().problems.is_empty());
        assert!(!logs.are_indexes_written());
    }
    logs.journaled.sync().unwrap();
    assert!(logs.are_indexes_written(), "a rebuild would have left sparser ones");
}

#[test]
fn the_entries_are_written_before_anything_relies_on_the_files() {
    let events: [fn(&mut Logs); 6] = [
        |logs| assert_eq!(logs.journaled.reader().copy_frames(FrameId::Entry(20)).unwrap().len(), 1),
        |logs| logs.journaled.start_index_sync().map(drop).unwrap(),
        |logs| [&mut logs.journaled, &mut logs.reference].into_iter().for_each(|it| it.roll_segment(NOW).unwrap()),
        |logs| [&mut logs.journaled, &mut logs.reference].into_iter().for_each(|it| it.truncate_from(15).unwrap()),
        |logs| {
            logs.data.journal().end_generation();
            logs.data.journal().start_retirement().unwrap().finish().unwrap();
        },
        // As after a kill.
        |logs| logs.journaled = open(&Env::default(), &logs.root.path().join("t-0")),
    ];
    for (n, event) in events.into_iter().enumerate() {
        let mut logs = Logs::new();
        logs.append(20);
        logs.data.journal().commit().unwrap();
        assert!(!logs.are_indexes_written());
        event(&mut logs);
        assert!(logs.are_indexes_written(), "event {n}");
        logs.append(5);
        logs.assert_same_reads();
    }
}

#[test]
fn a_failed_write_loses_no_entry() {
    for nth in 1..80 {
        let mut logs = Logs::new();
        logs.append(115);
        logs.disk.fail(Call::Write, nth, ErrorKind::StorageFull);
        logs.append(80);
        logs.journaled.sync_indexes().unwrap();
        assert!(logs.are_indexes_written(), "write {nth}");
    }
}

#[test]
fn a_rebuild_replaces_the_entries_in_memory() {
    let mut logs = Logs::new();
    logs.append(20);
    let segment = logs.journaled.reader().view().unwrap().segments[0].clone();
    logs.disk.set_space(Some(0));
    segment.index_mismatch(FileKind::Entries);
    segment.repair_indexes().expect_err("the disk is full");
    logs.assert_same_reads();
    logs.disk.set_space(None);
    segment.index_mismatch(FileKind::Entries);
    segment.repair_indexes().unwrap();
    logs.append(20);
    logs.journaled.sync().unwrap();
    assert!(dump::verify(&logs.env, logs.journaled.directory()).unwrap().problems.is_empty());
    logs.assert_same_reads();
}
