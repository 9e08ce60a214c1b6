//! A log's behaviour without faults.

use leat_protocol::records::Compression;
use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{self, BatchHeader};

use super::testing::*;
use super::*;
use crate::checkpoint::Checkpoint;
use crate::error::Error;

fn temp() -> (tempfile::TempDir, Env) {
    (tempfile::tempdir().unwrap(), Env::default())
}

#[test]
fn an_empty_log_has_no_files() {
    let (temp, env) = temp();
    let directory = temp.path().join("t-0");
    let log = create(&env, &directory);
    assert!(!directory.exists());
    let reader = log.reader();
    assert_eq!(
        (reader.log_start_offset(), reader.end_offset(), reader.first_index(), reader.next_index()),
        (0, 0, 1, 1)
    );
    assert!(reader.read(0, 0, 100, true).unwrap().ranges.is_empty());
    assert_eq!(reader.offset_for_timestamp(0, 0, 0).unwrap(), None);
    log.close().unwrap();
    let (log, replayed_entries) = open(&env, &directory, OpenHint::default()).unwrap();
    assert_eq!((log.last_entry(), replayed_entries.len()), ((0, 0), 0));
}

#[test]
fn fetches_skip_control_frames_and_entry_reads_include_them() {
    let (temp, env) = temp();
    let directory = temp.path().join("t-0");
    let mut log = create(&env, &directory);
    let (mut all, mut data) = (Vec::new(), Vec::new());
    for n in 0..200 {
        let mut frames = vec![batch(log.end_offset(), 1 + n / 50, Compression::None, &[NOW + i64::from(n); 3])];
        data.extend_from_slice(&frames[0]);
        if n % 7 == 0 {
            frames.push(control(log.end_offset() + 3, 1 + n / 50));
        }
        all.extend(frames.clone());
        log.append(&frames, NOW).unwrap();
    }
    let check = |log: &Log| {
        let reader = log.reader();
        assert_eq!(fetch_all(log), data);
        assert_eq!(reader.read_entries(1, u64::MAX, u64::MAX).unwrap(), all);
        for (n, frame) in all.iter().enumerate() {
            let index = n as u64 + 1;
            assert_eq!(&reader.read_entries(index, index + 1, 0).unwrap()[0], frame);
            assert_eq!(reader.entry_header(index).unwrap(), BatchHeader::parse(frame).unwrap());
        }
        assert_eq!(reader.epochs().iter().map(|e| e.term).collect::<Vec<_>>(), [1, 2, 3, 4]);
        assert_eq!(reader.last_entry(), (all.len() as u64, 4));
        assert!(reader.segment_count() > 3, "the test must roll segments");
    };
    check(&log);
    log.close().unwrap();
    let (log, replayed_entries) = open(&env, &directory, same_boot()).unwrap();
    assert_eq!(replayed_entries.len(), all.len());
    assert_eq!(log.report().truncated_bytes, 0);
    check(&log);
}

#[test]
fn a_fetch_gives_whole_batches_within_its_limits() {
    let (temp, env) = temp();
    let mut log = Log::create(&env, &temp.path().join("t-0"), identity(), small_segments_config(), 1, 100).unwrap();
    for _ in 0..10 {
        log.append(&[batch(log.end_offset(), 1, Compression::None, &[NOW; 5])], NOW).unwrap();
    }
    let reader = log.reader();
    let size = batch(100, 1, Compression::None, &[NOW; 5]).len() as u64;
    let read = |from, until, max, one| reader.read(from, until, max, one).map(|s| (s.len, s.next_offset)).unwrap();
    assert_eq!(read(107, 150, 0, true), (size, 110), "one whole batch even if it starts before the offset");
    assert_eq!(read(107, 150, 0, false), (0, 107));
    assert_eq!(read(107, 150, size as u32 * 2, false), (size * 2, 115));
    assert_eq!(read(107, 150, size as u32 * 3 - 1, false), (size * 2, 115));
    assert_eq!(read(100, 120, u32::MAX, true), (size * 4, 120), "not past the high watermark");
    assert_eq!(read(100, 119, u32::MAX, true), (size * 3, 115), "nor a batch that crosses it");
    assert_eq!(read(150, 150, 100, true), (0, 150));
    let out =
        |from| matches!(reader.read(from, 160, 1, true), Err(Error::OffsetOutOfRange { start: 100, end: 150, .. }));
    assert!(out(151) && out(99) && out(-1));
}

#[test]
fn segments_roll_by_size_time_and_full_index() {
    let (temp, env) = temp();
    let names = |directory: &Path| {
        let mut names: Vec<_> =
            std::fs::read_dir(directory).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
        names.retain(|name| name.ends_with(".log"));
        names.len()
    };
    let config = LogConfig { segment_bytes: 1000, ..LogConfig::default() };
    let directory = temp.path().join("size-0");
    let mut log = Log::create(&env, &directory, identity(), config, 1, 0).unwrap();
    for n in 0..10 {
        log.append(&[sized_batch(n, 1, NOW, 400)], NOW).unwrap();
    }
    assert_eq!(names(&directory), 10, "a header and two of 470 bytes are more than 1000");
    log.append(&[sized_batch(10, 1, NOW, 5000)], NOW).unwrap();
    assert_eq!(names(&directory), 11, "an oversized batch gets a separate segment");

    let config = LogConfig { segment_ms: 1000, ..LogConfig::default() };
    let directory = temp.path().join("time-0");
    let mut log = Log::create(&env, &directory, identity(), config, 1, 0).unwrap();
    for (n, time) in [0, 1000, 500, 1001, 1500, 2002].into_iter().enumerate() {
        log.append(&[sized_batch(n as i64, 1, time, 1)], NOW).unwrap();
    }
    assert_eq!(names(&directory), 3);

    let config = LogConfig { segment_index_bytes: 48, index_interval_bytes: 0, ..LogConfig::default() };
    let directory = temp.path().join("index-0");
    let mut log = Log::create(&env, &directory, identity(), config, 1, 0).unwrap();
    for n in 0..12 {
        log.append(&[sized_batch(n, 1, NOW + n, 1)], NOW).unwrap();
    }
    assert!(names(&directory) > 2);
    for n in 0..12 {
        let lookup = log.reader().offset_for_timestamp(NOW + n, 0, i64::MAX).unwrap();
        assert_eq!(lookup.unwrap().offset, n);
    }

    let directory = temp.path().join("control-0");
    let config = LogConfig { segment_bytes: 300, ..LogConfig::default() };
    let mut log = Log::create(&env, &directory, identity(), config, 1, 0).unwrap();
    for _ in 0..20 {
        log.append(&[control(0, 1)], NOW).unwrap();
    }
    assert_eq!(names(&directory), 1, "a segment without a record never rolls");
}

#[test]
fn a_non_contiguous_frame_is_rejected_and_changes_nothing() {
    let (temp, env) = temp();
    let mut log = create(&env, &temp.path().join("t-0"));
    log.append(&[batch(0, 2, Compression::None, &[NOW])], NOW).unwrap();
    let good = batch(1, 2, Compression::None, &[NOW]);
    let mut long = good.to_vec();
    long.push(0);
    for bad in [
        batch(3, 2, Compression::None, &[NOW]),
        batch(1, 1, Compression::None, &[NOW]),
        control(0, 2),
        long.into(),
        Bytes::from_static(b"x"),
    ] {
        let error = log.append(&[good.clone(), bad], NOW).unwrap_err();
        assert!(matches!(error, Error::InvalidFrame { .. }), "{error}");
        assert_eq!((log.next_index(), log.end_offset()), (2, 1));
    }
    log.append(&[good], NOW).unwrap();
    assert_eq!(log.end_offset(), 2);
}

#[test]
fn timestamps_are_found_exactly_whatever_their_order() {
    let (temp, env) = temp();
    let directory = temp.path().join("t-0");
    let mut log = create(&env, &directory);
    let mut times = Vec::new();
    let mut seed = 7u64;
    for _ in 0..150 {
        let mut batch_times = Vec::new();
        for _ in 0..4 {
            seed = seed.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            batch_times.push((seed >> 33) as i64 % 1000 + times.len() as i64);
        }
        let codec = [Compression::None, Compression::Lz4, Compression::Zstd, Compression::Gzip, Compression::Snappy]
            [times.len() / 4 % 5];
        log.append(&[batch(log.end_offset(), 1, codec, &batch_times)], NOW).unwrap();
        times.extend(batch_times);
    }
    let check = |log: &Log| {
        let reader = log.reader();
        for start in [0, 1, 2, 37, 250, 599] {
            if start > reader.log_start_offset() {
                continue;
            }
            for until in [600, 599, 300, 41] {
                for target in (-1..1700).step_by(13) {
                    let from = reader.log_start_offset() as usize;
                    let expected =
                        times.iter().enumerate().skip(from).find(|(_, t)| **t >= target).map(|(n, t)| (n as i64, *t));
                    let lookup =
                        reader.offset_for_timestamp(target, 0, until).unwrap().map(|f| (f.offset, f.timestamp));
                    assert_eq!(
                        lookup,
                        expected.filter(|(n, _)| *n < until),
                        "target {target} from {from} until {until}"
                    );
                }
                let from = reader.log_start_offset() as usize;
                let within = times.get(from..until as usize).unwrap_or(&[]);
                let max = within
                    .iter()
                    .max()
                    .map(|max| (from as i64 + within.iter().position(|t| t == max).unwrap() as i64, *max));
                let lookup = reader.max_timestamp(0, until).unwrap().map(|f| (f.offset, f.timestamp));
                assert_eq!(lookup, max, "max from {from} until {until}");
            }
        }
    };
    check(&log);
    for start in [1, 2, 37, 250, 599] {
        log.trim_to(start).unwrap();
        check(&log);
    }
    log.close().unwrap();
    let checkpoint = Checkpoint { log_start_offset: 599, ..Checkpoint::default() };
    let (log, _) = open(&env, &directory, OpenHint { checkpoint: Some(checkpoint), same_boot: true }).unwrap();
    check(&log);
}

#[test]
fn trimming_deletes_whole_segments_and_the_rest_stays_self_describing() {
    let (temp, env) = temp();
    let directory = temp.path().join("t-0");
    let mut log = create(&env, &directory);
    for n in 0..100 {
        log.append(&[sized_batch(n, 1 + (n / 30) as i32, NOW + n, 200)], NOW).unwrap();
    }
    let reader = log.reader();
    let slice_before_trim = reader.read(0, 100, 100, true).unwrap();
    log.trim_to(50).unwrap();
    assert_eq!(
        slice_before_trim.ranges[0].read_to_bytes().unwrap(),
        sized_batch(0, 1, NOW, 200),
        "a reader keeps its file"
    );
    assert!(matches!(reader.read(49, 100, 1, true), Err(Error::OffsetOutOfRange { start: 50, .. })));
    assert!(reader.first_index() > 1 && reader.first_index() <= 51);
    let first = reader.first_index();
    assert_eq!(reader.term_of(first - 1), Some(2));
    assert_eq!(
        reader.read_entries(first, first + 1, 0).unwrap()[0],
        sized_batch(first as i64 - 1, 2, NOW + first as i64 - 1, 200)
    );
    log.close().unwrap();
    let (mut log, replayed_entries) = open(&env, &directory, same_boot()).unwrap();
    assert_eq!((log.reader().first_index(), replayed_entries[0].0, log.next_index()), (first, first, 101));
    log.trim_to(100).unwrap();
    assert_eq!((log.reader().first_index(), log.last_entry()), (101, (100, 4)));
    log.close().unwrap();
    let (mut log, replayed_entries) = open(&env, &directory, same_boot()).unwrap();
    assert_eq!((log.last_entry(), log.end_offset(), replayed_entries.len()), ((100, 4), 100, 0));
    assert_eq!(log.reader().log_start_offset(), 100);
    log.append(&[sized_batch(100, 4, NOW, 1)], NOW).unwrap();
    assert!(matches!(log.trim_to(102), Err(Error::OffsetOutOfRange { .. })));
}

/// Regression test from the cluster simulation: control entries after the last applied one were
/// deleted together with the records.
#[test]
fn entries_after_the_checkpoint_survive_a_trim() {
    let (temp, env) = temp();
    for more in [0, 1] {
        let directory = temp.path().join(format!("t-{more}"));
        let mut log = create(&env, &directory);
        for n in 0..30 {
            log.append(&[sized_batch(n, 1, NOW, 200)], NOW).unwrap();
        }
        let (applied, end) = (log.next_index() - 1, log.end_offset());
        log.append(&[control(end, 1)], NOW).unwrap();
        for n in 0..more * 30 {
            log.append(&[sized_batch(end + n, 1, NOW, 200)], NOW).unwrap();
        }
        let checkpoint = Checkpoint {
            applied,
            commit: applied,
            term_at_applied: 1,
            end_offset_at_applied: end,
            log_start_offset: end,
            epochs: log.reader().epochs(),
            ..Checkpoint::default()
        };
        log.sync().unwrap();
        log.sync_indexes().unwrap();
        log.trim_applied(end, applied).unwrap();
        assert_eq!(log.reader().log_start_offset(), end);
        assert!(log.reader().first_index() > 1 && log.reader().first_index() <= applied + 1);
        drop(log);
        let hint = OpenHint { checkpoint: Some(checkpoint), same_boot: true };
        let (mut log, replayed_entries) = open(&env, &directory, hint).unwrap();
        assert_eq!((replayed_entries[0].0, log.reader().log_start_offset()), (applied + 1, end));
        log.truncate_from(applied + 1).unwrap();
        assert_eq!((log.next_index(), log.end_offset()), (applied + 1, end));
    }
}

#[test]
fn truncation_works_in_any_segment() {
    let (temp, env) = temp();
    for truncate_at in [101u64, 100, 99, 60, 23, 2, 1] {
        let directory = temp.path().join(format!("t-{truncate_at}"));
        let mut log = create(&env, &directory);
        for n in 0..100 {
            log.append(&[sized_batch(n, 1 + (n / 30) as i32, NOW + n, 200)], NOW).unwrap();
        }
        fetch_all(&log);
        log.truncate_from(truncate_at).unwrap();
        let retained = truncate_at as i64 - 1;
        let term = if retained == 0 { 0 } else { 1 + (retained as u64 - 1) / 30 };
        assert_eq!((log.end_offset(), log.last_entry()), (retained, (retained as u64, term)));
        for n in 0..50 {
            log.append(&[sized_batch(retained + n, 9, NOW - n, 100)], NOW).unwrap();
        }
        let check = |log: &Log| {
            let lookup = log.reader().offset_for_timestamp(NOW, 0, i64::MAX).unwrap().unwrap();
            assert_eq!(lookup.offset, 0);
            assert_eq!(log.last_entry(), (retained as u64 + 50, 9));
            let frames = log.reader().read_entries(1, u64::MAX, u64::MAX).unwrap();
            assert_eq!(frames.len() as i64, retained + 50);
            assert_eq!(frames[retained as usize], sized_batch(retained, 9, NOW, 100));
        };
        check(&log);
        log.close().unwrap();
        let verified = crate::dump::verify(&env, &directory).unwrap();
        assert_eq!(verified.problems, []);
        check(&open(&env, &directory, same_boot()).unwrap().0);
    }
}

#[test]
fn epoch_end_offsets_match_kafka() {
    let (temp, env) = temp();
    let mut log = create(&env, &temp.path().join("t-0"));
    for (offset, term) in [(0, 2), (1, 2), (2, 5), (3, 7)] {
        log.append(&[sized_batch(offset, term, NOW, 1)], NOW).unwrap();
    }
    let reader = log.reader();
    let end_offsets: Vec<_> = (-1..9).map(|epoch| reader.epoch_end_offset(epoch, 4)).collect();
    assert_eq!(end_offsets, [(-1, -1), (0, 0), (1, 0), (2, 2), (2, 2), (2, 2), (5, 3), (5, 3), (7, 4), (-1, -1)]);
}

#[test]
fn retention_deletes_whole_segments_by_time_and_size() {
    let (temp, env) = temp();
    let mut log = create(&env, &temp.path().join("t-0"));
    for n in 0..100 {
        log.append(&[sized_batch(n, 1, n * 1000, 200)], NOW).unwrap();
    }
    let reader = log.reader();
    assert_eq!(reader.retention_start(50_000, None, None, 100).unwrap(), None);
    let by_time = reader.retention_start(60_000, Some(20_000), None, 100).unwrap().unwrap();
    assert!((25..=40).contains(&by_time), "{by_time}");
    assert!(
        reader.retention_start(60_000, Some(20_000), None, 20).unwrap().unwrap() <= 20,
        "not past the high watermark"
    );
    assert_eq!(reader.retention_start(1_000_000, Some(1), None, 100).unwrap(), Some(100), "all of it");
    let size = reader.size_bytes().unwrap();
    let by_size = reader.retention_start(0, None, Some(size / 2), 100).unwrap().unwrap();
    assert!((35..=50).contains(&by_size), "{by_size}");
    log.trim_to(by_size).unwrap();
    assert!(log.reader().size_bytes().unwrap() >= size / 2);
}

#[test]
fn a_clock_that_is_behind_does_not_age_records_without_a_timestamp() {
    const DAY_MS: i64 = 86_400_000;
    fn clock_ms<const DAYS_AHEAD: i64>() -> i64 {
        std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 + DAYS_AHEAD * DAY_MS
    }
    let (temp, env) = temp();
    let directory = temp.path().join("t-0");
    // The second process has not heard from another broker yet.
    for (right_ms, is_first) in [(clock_ms::<30> as fn() -> i64, true), (clock_ms::<0>, false)] {
        let (lag, mut env) = (std::sync::Arc::new(crate::clock_lag::ClockLag::new(right_ms)), env.clone());
        lag.load(&env, temp.path()).unwrap();
        env.clock_lag = Some(lag.clone());
        let mut log = if is_first { create(&env, &directory) } else { open(&env, &directory, same_boot()).unwrap().0 };
        if is_first {
            log.append(&[sized_batch(0, 1, -1, 200)], NOW).unwrap();
        }
        let start = |now_ms| log.reader().retention_start(now_ms, Some(DAY_MS as u64), None, 1).unwrap();
        assert_eq!([start(clock_ms::<30>()), start(clock_ms::<32>())], [None, Some(1)]);
        assert_eq!(lag.check(Some(right_ms())), is_first);
        lag.save(&env, temp.path()).unwrap();
    }
}

#[test]
fn control_frames_change_neither_segments_nor_retention() {
    let (temp, env) = temp();
    let starts = [0, 3].map(|frames| {
        let directory = temp.path().join(format!("t{frames}-0"));
        let mut log = create(&env, &directory);
        for n in 0..100 {
            log.append(&[sized_batch(n, 1, n * 1000, 200)], NOW).unwrap();
            log.append(&vec![entry::frame(EntryKind::Base, n + 1, 1, &[0; 500]); frames], NOW).unwrap();
            if n == 70 {
                drop(log);
                log = open(&env, &directory, same_boot()).unwrap().0;
            }
        }
        let start = |kib: u64| log.reader().retention_start(0, None, Some(kib << 10), 100).unwrap();
        (0..40).map(start).collect::<Vec<_>>()
    });
    assert_eq!(starts[0], starts[1]);
}

#[test]
fn the_entries_after_a_roll_frame_outlive_all_records() {
    let (temp, env) = temp();
    let mut log = create(&env, &temp.path().join("t-0"));
    let roll = entry::frame(ROLL_FRAME.0, 1, 1, ROLL_FRAME.1);
    log.append(&[sized_batch(0, 1, 0, 200), control(1, 1), roll, control(1, 1)], NOW).unwrap();
    log.trim_to(1).unwrap();
    assert_eq!((log.reader().first_index(), log.reader().segment_count()), (3, 1));
}

#[test]
fn missing_or_wrong_indexes_are_rebuilt() {
    let (temp, env) = temp();
    let directory = temp.path().join("t-0");
    let mut log = create(&env, &directory);
    for n in 0..100 {
        log.append(&[sized_batch(n, 1, NOW + n, 200)], NOW).unwrap();
    }
    log.close().unwrap();
    let data = fetch_all(&open(&env, &directory, same_boot()).unwrap().0);
    let checkpoint = || {
        let epochs = vec![crate::EpochEntry { term: 1, first_index: 1, start_offset: 0 }];
        Checkpoint {
            applied: 100,
            commit: 100,
            term_at_applied: 1,
            end_offset_at_applied: 100,
            epochs,
            ..Checkpoint::default()
        }
    };
    for corruption in 0..4 {
        for entry in std::fs::read_dir(&directory).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|e| e != "log") {
                let bytes = std::fs::read(&path).unwrap();
                match corruption {
                    0 => std::fs::remove_file(&path).unwrap(),
                    1 => std::fs::write(&path, &bytes[..bytes.len() / 2]).unwrap(),
                    2 => std::fs::write(&path, vec![0; bytes.len()]).unwrap(),
                    _ => std::fs::write(&path, [&bytes[..], b"more"].concat()).unwrap(),
                }
            }
        }
        let hint = OpenHint { checkpoint: Some(checkpoint()), same_boot: false };
        let (log, replayed_entries) = open(&env, &directory, hint).unwrap();
        assert_eq!(
            (fetch_all(&log) == data, replayed_entries.len(), log.report().truncated_bytes),
            (true, 0, 0),
            "corruption {corruption}"
        );
        assert_eq!(log.reader().offset_for_timestamp(NOW + 33, 0, 100).unwrap().unwrap().offset, 33);
        log.close().unwrap();
    }
}

#[test]
fn a_log_of_another_topic_is_rejected() {
    let (temp, env) = temp();
    let directory = temp.path().join("t-0");
    let mut log = create(&env, &directory);
    append_times(&mut log, &[NOW]);
    log.close().unwrap();
    let other = LogIdentity { topic_id: Uuid::from_u128(1), ..identity() };
    let error =
        Log::open(&env, &directory, other, small_segments_config(), same_boot(), &mut |_, _, _| {}).unwrap_err();
    assert!(matches!(error, Error::Foreign { what: "topic id", .. }), "{error}");
    assert!(Log::create(&env, &directory, identity(), small_segments_config(), 1, 0).is_err());
}

#[test]
fn deletion_leaves_nothing_and_readers_finish() {
    let (temp, env) = temp();
    let directory = temp.path().join("t-0");
    let mut log = create(&env, &directory);
    append_times(&mut log, &[NOW, NOW]);
    let reader = log.reader();
    let slice = reader.read(0, 2, 1000, true).unwrap();
    log.delete().unwrap();
    assert_eq!(std::fs::read_dir(temp.path()).unwrap().count(), 0);
    let _locked = slice.ranges[0].lock_in_memory();
    assert!(slice.ranges[0].is_resident());
    assert_eq!(slice.ranges[0].read_to_bytes().unwrap().len() as u64, slice.len);
    assert!(reader.read(0, 2, 1000, true).is_err());
}

#[test]
fn evicted_segments_reopen() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::new(2);
    let mut logs: Vec<_> = (0..6).map(|n| create(&env, &temp.path().join(format!("t-{n}")))).collect();
    for round in 0..30 {
        for log in &mut logs {
            log.append(&[sized_batch(round, 1, NOW + round, 300)], NOW).unwrap();
        }
        assert!(env.open_files.len() <= 2);
    }
    for log in &mut logs {
        log.sync().unwrap();
        assert_eq!(log.reader().read_entries(1, 31, u64::MAX).unwrap().len(), 30);
        assert_eq!(log.reader().offset_for_timestamp(NOW + 17, 0, 100).unwrap().unwrap().offset, 17);
        assert!(env.open_files.len() <= 2);
    }
}

#[test]
fn dropped_segments_leave_the_eviction_queue() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::new(1000);
    for n in 0..100 {
        let mut log = create(&env, &temp.path().join(format!("t-{n}")));
        log.append(&[sized_batch(0, 1, NOW, 300)], NOW).unwrap();
        assert!((1..=8).contains(&env.open_files.len()), "{} entries for one segment", env.open_files.len());
    }
}

#[test]
fn membership_goes_into_the_next_segments_header() {
    let (temp, env) = temp();
    let directory = temp.path().join("t-0");
    let mut log = create(&env, &directory);
    log.append(&[entry::frame(EntryKind::Membership, 0, 1, b"m")], NOW).unwrap();
    log.set_membership(1, Bytes::from_static(b"m"));
    for n in 0..40 {
        log.append(&[sized_batch(n, 1, NOW, 200)], NOW).unwrap();
    }
    log.trim_to(40).unwrap();
    log.close().unwrap();
    let (log, _) = open(&env, &directory, same_boot()).unwrap();
    assert_eq!(log.membership(), (1, Bytes::from_static(b"m")));
}

#[test]
fn concurrent_readers_see_whole_batches_in_order() {
    use std::sync::atomic::{AtomicBool, Ordering};
    const ENTRIES: i64 = 6000;
    let temp = tempfile::tempdir().unwrap();
    let env = Env::new(3);
    let mut log = create(&env, &temp.path().join("t-0"));
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for n in 0..3 {
            let (reader, done) = (log.reader(), &done);
            scope.spawn(move || {
                let (mut from, mut reads) = (0, 0u64);
                while !done.load(Ordering::Relaxed) || from < reader.end_offset() {
                    let end = reader.end_offset();
                    let slice = match reader.read(from, end, 700, true) {
                        Ok(slice) => slice,
                        Err(Error::OffsetOutOfRange { start, .. }) if start > from => {
                            from = start;
                            continue;
                        }
                        Err(e) => panic!("{e}"),
                    };
                    for range in &slice.ranges {
                        for batch in records::split(&range.read_to_bytes().unwrap()) {
                            let (header, batch) = batch.unwrap();
                            assert_eq!(header.base_offset, from);
                            records::check(&batch).unwrap();
                            from = header.next_offset();
                        }
                    }
                    assert_eq!(from, slice.next_offset);
                    reads += 1;
                    if reads % 16 == n {
                        let (last, term) = reader.last_entry();
                        assert!(term >= 1 || last == 0);
                        let lookup = reader.offset_for_timestamp(NOW + from, 0, i64::MAX);
                        assert!(lookup.is_ok_and(|lookup| lookup.is_none_or(|lookup| lookup.timestamp >= NOW + from)));
                        match reader.read_entries(last.max(1), last + 1, 0) {
                            Ok(entries) => assert_eq!(entries.len() as u64, last.min(1)),
                            Err(Error::IndexOutOfRange { first, .. }) => assert!(first > last, "trimmed since"),
                            Err(e) => panic!("{e}"),
                        }
                    }
                }
            });
        }
        for offset in 0..ENTRIES {
            let end = log.end_offset();
            let mut frames = vec![sized_batch(end, 1, NOW + offset, 100)];
            if offset % 5 == 0 {
                frames.insert(0, control(end, 1));
            }
            log.append(&frames, NOW).unwrap();
            if offset % 500 == 499 {
                log.trim_to(end - 300).unwrap();
            }
        }
        done.store(true, Ordering::Relaxed);
    });
}
