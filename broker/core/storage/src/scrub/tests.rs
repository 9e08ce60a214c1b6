//! Damaged indexes and segments, as readers and the scrubber find them.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use leat_tests::tier;

use super::*;
use crate::log::testing::*;
use crate::{Checkpoint, Env, Log, OpenHint};

/// Batches of 256 bytes, so that a flipped bit can turn one frame's position into another's.
fn append(log: &mut Log, count: usize) {
    for _ in 0..count {
        let (offset, term) = (log.end_offset(), 1 + log.next_index() as i32 / 20);
        let frame = match log.next_index() % 7 {
            0 => control(offset, term),
            _ => sized_batch(offset, term, NOW + offset / 2 * 3, 186),
        };
        log.append(&[frame], NOW).unwrap();
    }
}

fn closed_log(directory: &Path, entries: usize) -> OpenHint {
    let mut log = create(&Env::default(), directory);
    append(&mut log, entries);
    let ((applied, term_at_applied), epochs) = (log.last_entry(), log.reader().epochs());
    let checkpoint = Checkpoint {
        applied,
        term_at_applied,
        end_offset_at_applied: log.end_offset(),
        epochs,
        ..Checkpoint::default()
    };
    log.close().unwrap();
    OpenHint { checkpoint: Some(checkpoint), same_boot: true }
}

pub(crate) fn files(directory: &Path, is_log: bool) -> Vec<(PathBuf, Vec<u8>)> {
    let mut paths: Vec<_> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| (path.extension().unwrap() == "log") == is_log);
    paths.sort();
    paths.into_iter().map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

fn flip(path: &Path, bit: usize) {
    let byte = fs::read(path).unwrap()[bit / 8] ^ (128 >> (bit % 8));
    fs::File::options().write(true).open(path).unwrap().write_all_at(&[byte], bit as u64 / 8).unwrap();
}

pub(crate) fn scrub(log: &Log) {
    let mut scrub = LogScrub::new(log.reader(), 0);
    while scrub.step(1000, 0).unwrap().is_some() {}
}

/// Each returns what one kind of reader gets from the whole log.
pub(crate) const READERS: [fn(&Log) -> Vec<u8>; 7] = [
    fetch_all,
    |log| each_entry(log, three_entries),
    |log| each_entry(log, |reader, index| reader.entry_header(index).unwrap()),
    |log| each_entry(log, |reader, index| reader.last_control_frame_before(index).unwrap()),
    |log| {
        each_entry(log, |reader, n| {
            let first = reader.offset_for_timestamp(NOW + n as i64 * 2, 0, i64::MAX).unwrap();
            (first, reader.max_timestamp(0, n as i64).unwrap())
        })
    },
    chunk_entries,
    |log| {
        let checkpoint = Checkpoint { applied: log.next_index() - 3, ..Checkpoint::default() };
        let mut frames: Vec<Bytes> = Vec::new();
        for part in log.reader().snapshot(&checkpoint).unwrap().parts {
            let mut position = 0;
            while position < part.len {
                frames.push(part.read(position, 1).unwrap());
                position += frames[frames.len() - 1].len() as u32;
            }
        }
        frames.concat()
    },
];

/// A damaged index can make an entry seem too large for a read, which then ends before it.
fn three_entries(reader: &LogReader, first: u64) -> Vec<Bytes> {
    let (until, mut frames) = (reader.next_index().min(first + 3), Vec::new());
    while first + (frames.len() as u64) < until {
        let read = reader.read_local_entries(first + frames.len() as u64, until, 1000).unwrap();
        assert!(!read.is_empty());
        frames.extend(read);
    }
    frames
}

/// A chunk can likewise end early, so this builds as many as it takes, and returns their entries.
fn chunk_entries(log: &Log) -> Vec<u8> {
    let (mut first, until, mut frames) = (3, log.next_index() - 2, Vec::new());
    while first < until {
        let (chunk, bytes) = log.reader().build_chunk(first, until, 1 << 20, 1, 1).unwrap();
        let entries = leat_protocol::records::split(&bytes).skip(1).take((chunk.next_index - first) as usize);
        entries.for_each(|entry| frames.extend_from_slice(&entry.unwrap().1));
        first = chunk.next_index;
    }
    frames
}

fn each_entry<T: std::fmt::Debug>(log: &Log, read: impl Fn(&LogReader, u64) -> T) -> Vec<u8> {
    (1..log.next_index()).flat_map(|index| format!("{:?}", read(&log.reader(), index)).into_bytes()).collect()
}

#[test]
fn no_reader_acts_on_a_flipped_bit_of_an_index_and_the_scrubber_finds_each() {
    let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
    let hint = closed_log(temp.path(), 26);
    let reopen = || open(&env, temp.path(), hint.clone()).unwrap().0;
    let (indexes, expected) = (files(temp.path(), false), READERS.map(|read| read(&reopen())));
    for (path, original) in &indexes {
        let is_flag = |bit: usize| bit.is_multiple_of(32) && path.extension().unwrap() == "entries";
        for bit in (0..original.len() * 8).filter(|bit| is_flag(*bit) || bit.is_multiple_of(tier::pick(23, 1))) {
            for n in (0..READERS.len()).filter(|n| is_flag(bit) && *n < 4 || *n == bit % READERS.len()) {
                // Damage after the open escapes the checks of a whole index.
                let early = (bit % 3 != 0).then(reopen).inspect(|log| drop(log.reader().max_timestamp(0, i64::MAX)));
                flip(path, bit);
                let (damaged, log) = (fs::read(path).unwrap(), early.unwrap_or_else(reopen));
                assert!(READERS[n](&log) == expected[n], "reader {n}, bit {bit} of {path:?}");
                scrub(&log);
                assert!(!log.reader().is_corrupt() && fs::read(path).unwrap() != damaged, "bit {bit} of {path:?}");
                drop(log);
                indexes.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
            }
        }
    }
}

#[test]
fn no_reader_acts_on_a_slot_that_points_at_the_previous_frame() {
    let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
    let hint = closed_log(temp.path(), 26);
    let reopen = || open(&env, temp.path(), hint.clone()).unwrap().0;
    let (indexes, expected) = (files(temp.path(), false), READERS.map(|read| read(&reopen())));
    for (path, original) in indexes.iter().filter(|(path, _)| path.extension().unwrap() == "entries") {
        // The header, at position 0, precedes the first entry.
        let shifted = [&[0; 4], original.as_slice()].concat();
        for (at, n) in (0..original.len()).step_by(4).flat_map(|at| (0..READERS.len()).map(move |n| (at, n))) {
            let log = reopen();
            drop(log.reader().max_timestamp(0, i64::MAX));
            fs::File::options().write(true).open(path).unwrap().write_all_at(&shifted[at..at + 4], at as u64).unwrap();
            assert!(READERS[n](&log) == expected[n] && !log.reader().is_corrupt(), "reader {n}, byte {at} of {path:?}");
            drop(log);
            indexes.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
        }
    }
}

#[test]
fn the_writer_continues_after_its_indexes_were_rebuilt() {
    let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
    let [mut log, mut intact] = ["a", "b"].map(|name| create(&env, &temp.path().join(name)));
    for round in 0..9 {
        append(&mut log, 5);
        append(&mut intact, 5);
        let indexes = files(log.directory(), false);
        fs::remove_file(&indexes[indexes.len() - 1 - round % 3].0).unwrap();
        scrub(&log);
        assert_eq!(files(log.directory(), false).len(), indexes.len());
    }
    append(&mut log, 3);
    append(&mut intact, 3);
    let indexes = files(log.directory(), false);
    scrub(&log);
    assert!(READERS[..5].iter().all(|read| read(&log) == read(&intact)));
    assert!(files(log.directory(), false) == indexes && !log.reader().is_corrupt());
}

#[test]
fn every_damaged_segment_is_found() {
    let damages: [fn(&Path); 4] = [
        |path| flip(path, 800),
        |path| flip(path, 4000),
        |path| fs::File::options().write(true).open(path).unwrap().set_len(300).unwrap(),
        |path| fs::remove_file(path).unwrap(),
    ];
    for damage in damages {
        let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
        let mut log = create(&env, temp.path());
        append(&mut log, 45);
        let segments = files(temp.path(), true);
        segments.iter().for_each(|(path, _)| damage(path));
        scrub(&log);
        assert_eq!(env.corrupt_segments(), segments.len() as u64);
    }
}

#[test]
fn a_missing_middle_segment_is_found_at_open() {
    let temp = tempfile::tempdir().unwrap();
    let hint = closed_log(temp.path(), 60);
    fs::remove_file(&files(temp.path(), true)[1].0).unwrap();
    let reader = open(&Env::default(), temp.path(), hint).unwrap().0.reader();
    assert!(reader.is_corrupt());
    let Err(Error::Quarantined { from, until, .. }) = reader.read(20, 60, 1, true) else { panic!("no gap") };
    assert!(reader.read(from - 1, 60, 1, true).is_ok() && reader.read(until, 60, 1, true).is_ok());
}

#[test]
fn a_resumed_pass_progresses_and_has_the_digests_of_other_segment_boundaries() {
    let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
    let [mut log, mut other] = ["a", "b"].map(|name| create(&env, &temp.path().join(name)));
    other.set_config(crate::LogConfig { segment_bytes: 1000, ..small_segments_config() });
    append(&mut log, 45);
    append(&mut other, 45);
    let (indexes, mut offset, mut next_index) = (files(log.directory(), false), 0, 1);
    while offset < i64::MAX {
        let mut scrub = LogScrub::new(log.reader(), offset);
        let digest = scrub.step(1000, u64::MAX).unwrap().unwrap().digest;
        assert!(digest.entries.contains(&next_index) && scrub.offset() > offset);
        (offset, next_index) = (scrub.offset(), digest.entries.end);
        assert_eq!(other.reader().digest(digest.entries.clone()), Some(digest));
    }
    assert!(next_index == log.next_index() && files(log.directory(), false) == indexes);
}

#[test]
fn concurrent_changes_are_not_taken_for_damage() {
    let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
    let mut log = create(&env, &temp.path().join("t-0"));
    let reader = log.reader();
    let writer = std::thread::spawn(move || {
        for round in 0..tier::pick(30, 1000) {
            append(&mut log, 25);
            log.truncate_from(log.next_index() - round % 20).unwrap();
            log.trim_to(log.end_offset() - 30).unwrap();
            if round % 5 == 0 {
                let request = compaction_request(log.next_index() - 1, NOW + 1_000_000);
                compact(&mut log, &eager_compaction_config(), request).unwrap();
            }
        }
        log.delete().unwrap();
    });
    while !writer.is_finished() {
        let mut scrub = LogScrub::new(reader.clone(), 0);
        while !writer.is_finished() && scrub.step(500, 0).unwrap().is_some() {}
    }
    writer.join().unwrap();
    assert_eq!(env.corrupt_segments(), 0);
}

#[test]
fn a_time_index_that_has_lost_entries_changes_no_lookup() {
    let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
    let mut log = create(&env, temp.path());
    // Each segment has its largest timestamp long before its end.
    append_times(&mut log, &Vec::from_iter((0..145).map(|n| if n % 50 < 20 { NOW + n } else { NOW })));
    let checkpoint = Checkpoint {
        applied: 145,
        term_at_applied: 1,
        end_offset_at_applied: 145,
        epochs: log.reader().epochs(),
        ..Checkpoint::default()
    };
    let (expected, indexes) = (READERS[4](&log), files(temp.path(), false));
    log.close().unwrap();
    for (path, bytes) in indexes.iter().filter(|(path, _)| path.extension().unwrap() == "timeindex") {
        for len in (0..bytes.len()).step_by(24) {
            fs::write(path, &bytes[..len]).unwrap();
            let hint = OpenHint { checkpoint: Some(checkpoint.clone()), same_boot: true };
            assert!(READERS[4](&open(&env, temp.path(), hint).unwrap().0) == expected, "{len} bytes of {path:?}");
            indexes.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
        }
    }
}

#[test]
fn a_flipped_control_flag_of_a_frame_that_this_process_wrote_changes_no_read() {
    for (slot, read) in (5..8).flat_map(|slot| [(slot, READERS[0]), (slot, READERS[3])]) {
        let temp = tempfile::tempdir().unwrap();
        let mut log = create(&Env::default(), temp.path());
        append(&mut log, 10);
        let expected = read(&log);
        flip(&files(temp.path(), false)[0].0, slot * 32);
        assert!(read(&log) == expected, "slot {slot}");
    }
}

#[test]
fn a_read_on_a_shard_rebuilds_no_index() {
    let temp = tempfile::tempdir().unwrap();
    let hint = closed_log(temp.path(), 60);
    let path = files(temp.path(), true)[0].0.with_extension("index");
    fs::remove_file(&path).unwrap();
    let reader = open(&Env::default(), temp.path(), hint).unwrap().0.reader();
    assert!(matches!(reader.try_read(0, 9, 1, true), Err(Error::IndexMismatch { .. })) && !path.exists());
    assert!(reader.read(0, 9, 1, true).is_ok() && reader.try_read(0, 9, 1, true).is_ok());
}

#[test]
fn the_errors_of_a_direct_read_from_a_bad_sector_are_damage() {
    use rustix::io::Errno;
    for (errno, is_damage) in [(Errno::NODATA, true), (Errno::ILSEQ, true), (Errno::TIMEDOUT, false)] {
        assert_eq!(Error::io("read", Path::new("a"), errno.into()).is_damage(), is_damage);
    }
}

#[test]
fn only_recently_written_segments_are_skipped() {
    let temp = tempfile::tempdir().unwrap();
    let mut log = create(&Env::default(), temp.path());
    append(&mut log, 2);
    let reads = |since_ms| {
        let mut scrub = LogScrub::new(log.reader(), 0);
        scrub.skip_written_since(since_ms);
        scrub.step(1000, 0).unwrap().unwrap().bytes > 0
    };
    assert_eq!([0, i64::MAX].map(reads), [false, true]);
}
