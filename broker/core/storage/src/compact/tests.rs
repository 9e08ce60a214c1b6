//! Compaction of a small log: which records are retained, what readers see, and the state after a
//! failure.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::path::Path;

use bytes::Bytes;
use leat_protocol::records::{BatchHeader, Compression, Marker, NO_TIMESTAMP, set_leader_epoch};

use super::*;
use crate::checkpoint::Checkpoint;
use crate::fs::FaultFs;
use crate::fs::fault::Call;
use crate::log::testing::*;
use crate::log::{Log, OpenHint};
use crate::segment::name;

/// Appends a batch of rows, sometimes after an empty Raft entry.
fn put(log: &mut Log, rows: &[Row<'_>]) {
    put_as(log, None, Compression::None, rows);
}

fn put_as(log: &mut Log, producer: Option<(i64, i32)>, codec: Compression, rows: &[Row<'_>]) {
    let (offset, index) = (log.end_offset(), log.next_index());
    let mut frames = vec![keyed_batch(offset, 1, codec, producer, rows)];
    if index.is_multiple_of(7) {
        frames.insert(0, control(offset, 1));
    }
    log.append(&frames, NOW).unwrap();
}

/// Appends 300 records with seven keys in batches of three, in segments of about 15 batches; the
/// active segment is small.
fn fill(log: &mut Log) {
    for n in 0..100 {
        let keys = [n * 3, n * 3 + 1, n * 3 + 2].map(|n| format!("key-{}", n % 7));
        let values = [0, 1, 2].map(|m| format!("value {} {}", n * 3 + m, "x".repeat(40)));
        let rows: Vec<Row<'_>> =
            (0..3).map(|m| (NOW + (n * 3 + m as i64), Some(&*keys[m]), Some(&*values[m]))).collect();
        put_as(log, None, Compression::ALL[n as usize % 5], &rows);
    }
    log.sync().unwrap();
    log.sync_indexes().unwrap();
}

/// The request for a pass when a checkpoint covers every entry.
fn full_request(log: &Log) -> CompactionRequest {
    compaction_request(log.next_index() - 1, NOW)
}

fn checkpoint(log: &Log) -> Checkpoint {
    let (applied, term_at_applied) = log.last_entry();
    Checkpoint {
        applied,
        commit: applied,
        term_at_applied,
        end_offset_at_applied: log.end_offset(),
        epochs: log.reader().epochs(),
        ..Checkpoint::default()
    }
}

/// Offset, key and value of a record.
type StoredRow = (i64, String, Option<String>);

/// Returns every record of the log.
fn rows(log: &Log) -> Vec<StoredRow> {
    let text = |bytes: Bytes| String::from_utf8(bytes.to_vec()).unwrap();
    consume(log).into_iter().map(|r| (r.offset, r.key.map_or("-".into(), text), r.value.map(text))).collect()
}

/// The rows of `before` that must remain once everything below `until` is clean.
fn latest(before: &[StoredRow], until: i64) -> Vec<StoredRow> {
    let mut latest = HashMap::new();
    for (offset, key, _) in before.iter().filter(|(offset, ..)| *offset < until) {
        latest.insert(key.clone(), *offset);
    }
    before.iter().filter(|(offset, key, _)| *offset >= until || latest[key] == *offset).cloned().collect()
}

fn assert_valid(env: &Env, directory: &Path) {
    assert_eq!(crate::dump::verify(env, directory).unwrap().problems, []);
}

fn file_names(directory: &Path) -> Vec<String> {
    let mut file_names: Vec<_> =
        std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    file_names.sort();
    file_names
}

#[test]
fn the_latest_record_of_each_key_keeps_its_offset() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let mut log = create(&env, temp.path());
    fill(&mut log);
    let before = rows(&log);
    let full: HashMap<_, _> = consume(&log).into_iter().map(|record| (record.offset, record)).collect();
    log.set_config(LogConfig { segment_bytes: 1 << 20, ..small_segments_config() });
    let request = full_request(&log);
    let outcome = compact(&mut log, &eager_compaction_config(), request).unwrap().unwrap();
    assert!(outcome.bytes_after < outcome.bytes_before / 4 && !outcome.is_partial, "{outcome:?}");
    assert_eq!(outcome.segments_after, 1, "small segments are merged");
    let until = log.reader().clean_end();
    assert!(until > 200 && until < 300);
    assert_eq!(rows(&log), latest(&before, until));
    assert!(
        consume(&log).iter().all(|record| full[&record.offset] == *record),
        "retained records are unchanged, including timestamps"
    );
    assert_valid(&env, temp.path());
    let request = full_request(&log);
    assert_eq!(compact(&mut log, &eager_compaction_config(), request).unwrap(), None, "nothing is dirty now");
}

#[test]
fn every_offset_can_be_fetched_and_every_timestamp_looked_up() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let mut log = create(&env, temp.path());
    fill(&mut log);
    let config = LogConfig { segment_bytes: 1024, ..small_segments_config() };
    let request = full_request(&log);
    let mut pass = Compaction::start(&log.reader(), config, &eager_compaction_config(), request).unwrap().unwrap();
    while let step = pass.step(1).unwrap()
        && !matches!(step, Step::Done(_))
    {
        if let Step::Swap(swap) = step {
            log.swap_in(*swap).unwrap();
        }
    }
    let (retained, reader) = (consume(&log), log.reader());
    for from in 0..reader.end_offset() {
        let slice = reader.read(from, i64::MAX, 1, true).unwrap();
        let next = retained.iter().find(|record| record.offset >= from).unwrap();
        let header = BatchHeader::parse(&slice.ranges[0].read_to_bytes().unwrap()).unwrap();
        assert!(slice.next_offset > from && header.last_offset() >= from, "offset {from}");
        assert!(header.base_offset <= next.offset || header.records_count == 0, "offset {from}");
        let lookup = reader.offset_for_timestamp(NOW + from, 0, i64::MAX).unwrap().unwrap();
        assert_eq!(lookup.offset, next.offset, "times rise with offsets here");
    }
    assert_eq!(reader.max_timestamp(0, i64::MAX).unwrap().unwrap().offset, 299);
    assert_eq!(reader.offset_for_timestamp(NOW + 300, 0, i64::MAX).unwrap(), None);
    assert_eq!((reader.epoch_end_offset(1, 300), reader.log_start_offset()), ((1, 300), 0));
}

#[test]
fn a_tombstone_is_removed_after_its_delete_horizon() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let mut log = create(&env, temp.path());
    let big = "x".repeat(2000);
    put(&mut log, &[(NOW, Some("a"), Some("1")), (NOW, Some("b"), Some("2"))]);
    put(&mut log, &[(NOW, Some("a"), None), (NOW + 5, Some("c"), Some("3"))]);
    for _ in 0..3 {
        put(&mut log, &[(NOW, Some("big"), Some(&big))]);
    }
    let applied = log.next_index() - 1;
    let offsets = |log: &Log| consume(log).iter().map(|record| record.offset).collect::<Vec<_>>();
    compact(&mut log, &eager_compaction_config(), compaction_request(applied, NOW)).unwrap().unwrap();
    assert_eq!(offsets(&log)[..3], [1, 2, 3]);
    let slice = log.reader().read(2, 4, u32::MAX, true).unwrap();
    let bytes = slice.ranges[0].read_to_bytes().unwrap();
    assert_eq!(BatchHeader::parse(&bytes).unwrap().delete_horizon_ms(), Some(NOW + 1000));
    assert_eq!(consume(&log)[1].timestamp, NOW, "the timestamp is unchanged");
    for (later, retained) in [(999, vec![1, 2, 3]), (1000, vec![1, 3])] {
        for _ in 0..3 {
            put(&mut log, &[(NOW, Some("big"), Some(&big))]);
        }
        let applied = log.next_index() - 1;
        compact(&mut log, &eager_compaction_config(), compaction_request(applied, NOW + later)).unwrap().unwrap();
        assert_eq!(offsets(&log)[..retained.len()], retained, "after {later} ms");
        assert_valid(&env, temp.path());
    }
}

#[test]
fn the_last_batch_of_a_producer_and_of_the_cleaned_range_are_retained_as_empty_batches() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let mut log = create(&env, temp.path());
    for sequence in 0..3 {
        put_as(&mut log, Some((9, sequence)), Compression::None, &[(NOW, Some("a"), Some("old"))]);
    }
    let big = "x".repeat(4000);
    put(&mut log, &[(NOW, Some("a"), Some("new"))]);
    put(&mut log, &[(NOW, Some("b"), Some("old"))]);
    put(&mut log, &[(NOW, Some("b"), Some(&big))]);
    put(&mut log, &[(NOW, None, Some("no key"))]);
    put(&mut log, &[(NOW, Some("c"), Some(&big))]);
    let with_producer = CompactionRequest { producers: HashMap::from([(9, 2)]), ..full_request(&log) };
    let until = log.reader().segment_count();
    assert_eq!(until, 4);
    compact(&mut log, &eager_compaction_config(), with_producer).unwrap().unwrap();
    let bytes = fetch_all(&log);
    let (mut at, mut batches) = (0, Vec::new());
    while at < bytes.len() {
        let header = BatchHeader::parse(&bytes[at..]).unwrap();
        batches.push((header.base_offset, header.records_count, header.last_sequence()));
        at += header.size();
    }
    assert_eq!(batches, [(2, 0, 2), (3, 1, -1), (5, 1, -1), (6, 0, -1), (7, 1, -1)]);
    assert_valid(&env, temp.path());
}

#[test]
fn a_segment_that_ends_with_an_empty_batch_is_readable_after_a_restart() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let mut log = create(&env, temp.path());
    let big = "x".repeat(4000);
    put_as(&mut log, Some((9, 0)), Compression::None, &[(NOW, Some("a"), Some(&big))]);
    put(&mut log, &[(NOW, Some("a"), Some(&big))]);
    put(&mut log, &[(NOW, Some("b"), Some(&big))]);
    log.sync().unwrap();
    log.sync_indexes().unwrap();
    let with_producer = CompactionRequest { producers: HashMap::from([(9, 0)]), ..full_request(&log) };
    compact(&mut log, &eager_compaction_config(), with_producer).unwrap().unwrap();
    let (before, hint) = (fetch_all(&log), OpenHint { checkpoint: Some(checkpoint(&log)), ..same_boot() });
    assert_eq!(BatchHeader::parse(&before).unwrap().records_count, 0);
    drop(log);

    let (log, _) = open(&env, temp.path(), hint).unwrap();
    assert_eq!(fetch_all(&log), before);
    assert!(!log.reader().is_corrupt());
}

#[test]
fn a_small_offset_map_gives_the_same_result_in_more_passes() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let mut log = create(&env, temp.path());
    fill(&mut log);
    let before = rows(&log);
    let small_map_config = Config { map_bytes_max: 24 * 4, ..eager_compaction_config() };
    let mut passes = 0;
    loop {
        let request = full_request(&log);
        let Some(outcome) = compact(&mut log, &small_map_config, request).unwrap() else { break };
        passes += 1;
        assert_eq!(rows(&log), latest(&before, log.reader().clean_end()), "pass {passes}: {outcome:?}");
    }
    assert!(passes > 20, "{passes}");
    assert_valid(&env, temp.path());
}

#[test]
fn superseded_batches_are_read_only_once() {
    let temp = tempfile::tempdir().unwrap();
    let mut log = create(&Env::default(), temp.path());
    fill(&mut log);
    let request = full_request(&log);
    let outcome = compact(&mut log, &eager_compaction_config(), request).unwrap().unwrap();
    assert!(outcome.bytes_read < outcome.bytes_before + outcome.bytes_before / 10, "{outcome:?}");
}

/// Large enough for spans of several batches, several writes of each file, and a growing offset map.
#[test]
fn a_large_log_is_compacted_with_and_without_concurrent_syncs() {
    for is_contended in [false, true] {
        let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
        let (directory, other_directory) = (temp.path().join("t-0"), temp.path().join("t-1"));
        let (mut log, mut other_log) = (create(&env, &directory), create(&env, &other_directory));
        let config = LogConfig { segment_bytes: 1 << 20, index_interval_bytes: 1, ..LogConfig::default() };
        log.set_config(config);
        for n in 0..20_000 {
            // Runs of unique keys alternate with runs of keys that are superseded.
            let key = if n % 50 < 30 { n } else { n % 100 }.to_string();
            put(&mut log, &[(NOW + n, Some(&key), Some(&key.repeat(10)))]);
        }
        let (before, request) = (rows(&log), full_request(&log));
        let mut pass = Compaction::start(&log.reader(), config, &eager_compaction_config(), request).unwrap().unwrap();
        let append_syncs = env.append_syncs();
        loop {
            match pass.step(256 << 10).unwrap() {
                Step::More { .. } if is_contended => put(&mut other_log, &[(NOW, Some("a"), Some("b"))]),
                Step::More { .. } => {}
                Step::Swap(swap) => log.swap_in(*swap).unwrap(),
                Step::Done(_) => break,
            }
            other_log.sync().unwrap();
        }
        assert_eq!(env.append_syncs() > append_syncs, is_contended);
        let until = log.reader().clean_end();
        assert!(until > 10_000 && rows(&log) == latest(&before, until));
        assert_valid(&env, &directory);
    }
}

#[test]
fn a_batch_with_an_unreadable_record_is_retained_although_its_other_records_are_superseded() {
    let temp = tempfile::tempdir().unwrap();
    let mut log = create(&Env::default(), temp.path());
    // The header counts a second record, which is missing.
    let mut batch = keyed_batch(0, 1, Compression::None, None, &[(NOW, Some("a"), Some("old"))]).to_vec();
    batch[23..27].copy_from_slice(&1i32.to_be_bytes());
    batch[57..61].copy_from_slice(&2i32.to_be_bytes());
    let Err(BatchError::Crc { computed, .. }) = leat_protocol::records::check(&batch) else { panic!("a valid CRC") };
    batch[17..21].copy_from_slice(&computed.to_be_bytes());
    log.append(&[Bytes::from(batch.clone())], NOW).unwrap();
    for _ in 0..3 {
        put(&mut log, &[(NOW, Some("a"), Some(&"x".repeat(2000)))]);
    }
    let request = full_request(&log);
    compact(&mut log, &eager_compaction_config(), request).unwrap().unwrap();
    assert!(fetch_all(&log).starts_with(&batch));
}

#[test]
fn first_entry_is_correct_between_swaps() {
    let temp = tempfile::tempdir().unwrap();
    let mut log = create(&Env::default(), temp.path());
    fill(&mut log);
    let request = full_request(&log);
    let config = LogConfig { segment_bytes: 1024, ..small_segments_config() };
    let mut pass = Compaction::start(&log.reader(), config, &eager_compaction_config(), request).unwrap().unwrap();
    let mut swaps = 0;
    while let step = pass.step(1).unwrap()
        && !matches!(step, Step::Done(_))
    {
        let Step::Swap(swap) = step else { continue };
        log.swap_in(*swap).unwrap();
        swaps += 1;
        let reader = log.reader();
        let (first, offset) = reader.first_entry().unwrap();
        assert_eq!((first, offset), (reader.first_index(), reader.entry_header(first).unwrap().base_offset));
        assert!(offset >= reader.clean_end());
        let next = consume(&log).into_iter().find(|record| record.offset >= offset);
        assert_eq!(next.map(|record| record.offset), Some(offset), "no record is missing after it");
    }
    assert!(swaps > 1, "{swaps}");
}

#[test]
fn raft_reads_only_the_uncleaned_entries() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let mut log = create(&env, temp.path());
    fill(&mut log);
    let entries = log.reader().read_entries(1, u64::MAX, u64::MAX).unwrap();
    let request = full_request(&log);
    compact(&mut log, &eager_compaction_config(), request).unwrap();
    let saved = checkpoint(&log);
    let hint = OpenHint { checkpoint: Some(saved), same_boot: true };
    log.close().unwrap();
    for _ in 0..2 {
        let (mut log, _) = open(&env, temp.path(), hint.clone()).unwrap();
        let reader = log.reader();
        let first = reader.first_index();
        let header = reader.entry_header(first).unwrap();
        assert!(header.base_offset > 0 && !header.is_entry());
        assert_eq!(Some(header.base_offset), reader.active_base_offset(), "only the active segment is uncleaned");
        assert_eq!((reader.term_of(first - 1), reader.term_of(first - 2)), (Some(1), None));
        assert_eq!(reader.read_entries(first, u64::MAX, u64::MAX).unwrap(), entries[first as usize - 1..]);
        for index in [1, first - 1] {
            assert!(matches!(reader.read_entries(index, first, 1), Err(Error::IndexOutOfRange { .. })));
            assert!(reader.entry_header(index).is_err());
            assert!(log.truncate_from(index).is_err());
        }
        assert_eq!(log.report().quarantined, []);
    }
}

#[test]
fn readers_of_old_segments_survive_eviction() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::new(1);
    let mut log = create(&env, temp.path());
    fill(&mut log);
    let (reader, before) = (log.reader(), fetch_all(&log));
    let slice = reader.read(0, i64::MAX, u32::MAX, true).unwrap();
    let request = full_request(&log);
    let merged = LogConfig { segment_bytes: 1 << 20, ..small_segments_config() };
    let mut pass = Compaction::start(&reader, merged, &eager_compaction_config(), request).unwrap().unwrap();
    let swap = loop {
        assert_eq!(fetch_all(&log), before);
        if let Step::Swap(swap) = pass.step(1).unwrap() {
            break swap;
        }
    };
    assert_eq!(fetch_all(&log), before, "until it is swapped in");
    let stale: Vec<_> = swap.sources.clone();
    log.swap_in(*swap).unwrap();
    let bytes_read: Vec<u8> = slice.ranges.iter().flat_map(|range| range.read_to_bytes().unwrap()).collect();
    assert_eq!(bytes_read, before[..bytes_read.len()], "a reader with the file open can continue");
    stale.iter().for_each(|segment| segment.close_files());
    assert!(
        stale.iter().all(|segment| segment.open().unwrap_err().is_not_found()),
        "replaced segments cannot be reopened"
    );
    for _ in 0..3 {
        assert!(fetch_all(&log).len() < before.len() / 2);
        assert_eq!(consume(&log).len(), rows(&log).len());
    }
    assert!(env.open_files.len() <= 2);
}

#[test]
fn segments_trimmed_during_a_pass_do_not_reappear() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    for trimmed_fifths in [1, 3, 5] {
        let directory = temp.path().join(trimmed_fifths.to_string());
        let mut log = create(&env, &directory);
        fill(&mut log);
        let request = full_request(&log);
        let mut pass = Compaction::start(&log.reader(), small_segments_config(), &eager_compaction_config(), request)
            .unwrap()
            .unwrap();
        let swap = loop {
            if let Step::Swap(swap) = pass.step(1).unwrap() {
                break swap;
            }
        };
        let start = log.end_offset() * trimmed_fifths / 5;
        log.trim_to(start).unwrap();
        log.swap_in(*swap).unwrap();
        drop(pass);
        let retained = rows(&log);
        assert!(retained.iter().all(|(offset, ..)| *offset >= start));
        let saved = Checkpoint { log_start_offset: start, ..checkpoint(&log) };
        let first = log.reader().first_index();
        log.close().unwrap();
        let (log, _) = open(&env, &directory, OpenHint { checkpoint: Some(saved), same_boot: true }).unwrap();
        assert_eq!((rows(&log), log.reader().first_index()), (retained, first));
        assert!(file_names(&directory).iter().all(|name| !name.ends_with(".cleaned")));
        assert_valid(&env, &directory);
    }
}

#[test]
fn cleanable_range_and_timing_follow_the_limits() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let mut log = create(&env, temp.path());
    fill(&mut log);
    let reader = log.reader();
    let limit = |applied, last_stable_offset| Limit { applied, last_stable_offset };
    let dirty_stats = |config: &Config, limit, now| reader.dirty_stats(config, limit, now).unwrap();
    let everything = dirty_stats(&eager_compaction_config(), limit(u64::MAX, i64::MAX), NOW);
    assert_eq!((everything.ratio, everything.overdue), (1.0, false));
    assert!(everything.bytes < reader.size_bytes().unwrap(), "never the active segment");
    assert_eq!(dirty_stats(&eager_compaction_config(), limit(0, i64::MAX), NOW).bytes, 0);
    assert_eq!(dirty_stats(&eager_compaction_config(), limit(u64::MAX, 10), NOW).bytes, 0);
    let half = dirty_stats(&eager_compaction_config(), limit(u64::MAX, 150), NOW).bytes;
    assert!(half > 0 && half < everything.bytes);
    assert_eq!(dirty_stats(&eager_compaction_config(), limit(60, i64::MAX), NOW).bytes, half);
    let with_min_lag = Config { min_lag_ms: 1000, ..eager_compaction_config() };
    assert_eq!(dirty_stats(&with_min_lag, limit(u64::MAX, i64::MAX), NOW + 999).bytes, 0);
    assert_eq!(dirty_stats(&with_min_lag, limit(u64::MAX, i64::MAX), NOW + 1299), everything);
    assert!(dirty_stats(&with_min_lag, limit(u64::MAX, i64::MAX), NOW + 1150).bytes > 0);
    let with_max_lag = Config { min_dirty_ratio: 1.0, max_lag_ms: 500, ..eager_compaction_config() };
    assert!(!dirty_stats(&with_max_lag, limit(u64::MAX, i64::MAX), NOW + 502).is_due(&with_max_lag));
    assert!(
        dirty_stats(&with_max_lag, limit(u64::MAX, i64::MAX), NOW + 503).is_due(&with_max_lag),
        "the first batch is 2 ms younger"
    );
    let request = full_request(&log);
    compact(&mut log, &eager_compaction_config(), request).unwrap();
    let clean = log.reader().dirty_stats(&eager_compaction_config(), limit(u64::MAX, i64::MAX), NOW).unwrap();
    assert_eq!((clean.bytes, clean.ratio, clean.is_due(&eager_compaction_config())), (0, 0.0, false));
}

#[test]
fn corruption_aborts_a_pass_and_leaves_the_log_unchanged() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let mut log = create(&env, temp.path());
    fill(&mut log);
    let path = name::path(temp.path(), 0, FileKind::Log);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[2000] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let before = file_names(temp.path());
    let request = full_request(&log);
    assert!(matches!(compact(&mut log, &eager_compaction_config(), request), Err(Error::Corrupt { .. })));
    assert_eq!((file_names(temp.path()), log.reader().clean_end()), (before, 0));
}

/// Creates a log in a new directory on a fault-injecting file system, and returns it with its
/// records.
fn faulty_log(root: &Path, seed: u64) -> (Env, FaultFs, Log, Vec<StoredRow>) {
    std::fs::create_dir(root).unwrap();
    let (env, fs) = fault_env(root, seed);
    let directory = root.join("t-0");
    let mut log = create(&env, &directory);
    fill(&mut log);
    let saved = checkpoint(&log);
    saved.save(&env, &directory).unwrap();
    log.sync().unwrap();
    let before = rows(&log);
    (env, fs, log, before)
}

/// Checks a log after a pass that was interrupted: no latest record is lost, and appends and the
/// next pass succeed.
fn assert_recovers(env: &Env, directory: &Path, same_boot: bool, before: &[StoredRow], context: &str) {
    let saved = Checkpoint::load(env, directory).unwrap();
    let (mut log, _) = open(env, directory, OpenHint { checkpoint: saved.clone(), same_boot }).unwrap();
    assert_eq!(log.report().quarantined, [], "{context}");
    assert!(file_names(directory).iter().all(|name| !name.ends_with(".cleaned")), "{context}");
    let reader = log.reader();
    assert_eq!(reader.end_offset(), 300, "{context}");
    // Each group is either unchanged or clean, so the records lie between those two states.
    let retained = rows(&log);
    assert!(retained.iter().all(|row| before.contains(row)), "{context}");
    let everything = latest(before, 300);
    assert!(everything.iter().all(|row| retained.contains(row)), "{context}: a latest record is lost");
    assert!(reader.first_index() <= saved.unwrap().applied + 1, "{context}");
    let first = reader.first_index();
    assert_eq!(reader.read_entries(first, u64::MAX, u64::MAX).unwrap().len() as u64, log.next_index() - first);
    assert_valid(env, directory);
    let request = full_request(&log);
    let (_, until) = (compact(&mut log, &eager_compaction_config(), request).unwrap(), log.reader().clean_end());
    assert_eq!(rows(&log), latest(before, until), "{context}: the next pass completes the compaction");
    put(&mut log, &[(NOW, Some("after"), Some("all"))]);
    assert_eq!(rows(&log).last().unwrap().0, 300);
    assert_valid(env, directory);
}

#[test]
fn an_interrupted_pass_leaves_the_old_or_the_new_segments() {
    let temp = tempfile::tempdir().unwrap();
    let small_groups = LogConfig { segment_bytes: 8192, ..small_segments_config() };
    for same_boot in [true, false] {
        for calls in 0.. {
            let context = format!("{calls} calls, same boot {same_boot}");
            let root = temp.path().join(format!("{calls}-{same_boot}"));
            let (env, fs, mut log, before) = faulty_log(&root, calls.into());
            log.set_config(small_groups);
            fs.halt_after(calls);
            let request = full_request(&log);
            let completed = compact(&mut log, &eager_compaction_config(), request).is_ok();
            drop(log);
            if same_boot {
                fs.kill()
            } else {
                fs.crash().unwrap()
            }
            assert_recovers(&env, &root.join("t-0"), same_boot, &before, &context);
            std::fs::remove_dir_all(&root).unwrap();
            if completed {
                assert!(calls > 40, "{calls}");
                break;
            }
        }
    }
}

#[test]
fn an_io_error_aborts_the_pass_and_the_next_pass_succeeds() {
    let temp = tempfile::tempdir().unwrap();
    for call in [Call::Open, Call::Read, Call::Write, Call::Sync, Call::SyncDir, Call::Rename] {
        for nth in 1.. {
            let context = format!("{call:?} {nth}");
            let root = temp.path().join(&context);
            let (env, fs, mut log, before) = faulty_log(&root, nth.into());
            fs.fail(call, nth, ErrorKind::StorageFull);
            let request = full_request(&log);
            let result = compact(&mut log, &eager_compaction_config(), request);
            let offline = log.reader().read(0, 1, 1, true).is_err();
            if let Err(error) = &result
                && !offline
            {
                assert!(error.is_full(), "{context}: {error}");
                let retained = rows(&log);
                assert!(latest(&before, 300).iter().all(|row| retained.contains(row)), "{context}");
                let request = full_request(&log);
                compact(&mut log, &eager_compaction_config(), request).unwrap();
            }
            drop(log);
            fs.kill();
            assert_recovers(&env, &root.join("t-0"), true, &before, &context);
            std::fs::remove_dir_all(&root).unwrap();
            if result.is_ok() {
                break;
            }
        }
    }
}

#[test]
fn a_trailing_offset_gap_is_skipped() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let mut log = create(&env, temp.path());
    fill(&mut log);
    let request = full_request(&log);
    compact(&mut log, &eager_compaction_config(), request).unwrap();
    let saved = checkpoint(&log);
    // The active segment is lost, as if it had never been written.
    let active = log.reader().clean_end();
    log.close().unwrap();
    for file_kind in FileKind::ALL {
        std::fs::remove_file(name::path(temp.path(), active, file_kind)).unwrap();
    }
    let saved = Checkpoint { applied: last_cleaned_index(temp.path()), end_offset_at_applied: active, ..saved };
    let (mut log, _) = open(&env, temp.path(), OpenHint { checkpoint: Some(saved), same_boot: false }).unwrap();
    let reader = log.reader();
    assert_eq!(
        (reader.end_offset(), reader.first_index(), log.report().quarantined.len()),
        (active, log.next_index(), 0)
    );
    let last = rows(&log).last().unwrap().0;
    assert!(last < active);
    let slice = reader.read(last + 1, active, 1, true).unwrap();
    assert_eq!(slice.next_offset, active);
    put(&mut log, &[(NOW, Some("after"), Some("all"))]);
    assert_eq!(rows(&log).last().unwrap().0, active);
    assert_valid(&env, temp.path());
}

/// The last entry that cleaned segments replace.
fn last_cleaned_index(directory: &Path) -> u64 {
    Manifest::load(&Env::default(), directory, &identity()).unwrap().unwrap().first_index - 1
}

#[test]
fn work_for_a_closed_log_does_not_change_the_next_log_in_its_directory() {
    for steps in (0..).step_by(20) {
        let (temp, env) = (tempfile::tempdir().unwrap(), Env::default());
        let directory = temp.path().join("t-0");
        let mut old = create(&env, &directory);
        fill(&mut old);
        let (config, request) = (LogConfig::default(), full_request(&old));
        let mut pass = Compaction::start(&old.reader(), config, &eager_compaction_config(), request).unwrap().unwrap();
        let has_committed = (0..steps).any(|_| matches!(pass.step(1).unwrap(), Step::Swap(_)));
        let (checkpoint_file, checkpoint) = (old.checkpoint_file(), checkpoint(&old));
        old.release();
        std::fs::remove_dir_all(&directory).unwrap();

        fill(&mut create(&env, &directory));
        let before = file_names(&directory);
        while let Ok(Step::More { .. }) = pass.step(1) {}
        assert!(checkpoint_file.save(&checkpoint).is_err());
        assert_eq!(file_names(&directory), before, "after {steps} steps");
        if has_committed {
            break;
        }
    }
}

#[test]
fn records_become_overdue_behind_a_marker_without_a_timestamp() {
    let temp = tempfile::tempdir().unwrap();
    let mut log = create(&Env::default(), temp.path());
    let mut marker = Marker { committed: true, coordinator_epoch: 0 }.batch(7, 0, NO_TIMESTAMP).unwrap().to_vec();
    set_leader_epoch(&mut marker, 1);
    log.append(&[marker.into()], NOW).unwrap();
    put(&mut log, &[(NOW, Some("key"), None)]);
    log.roll_segment(NOW).unwrap();
    let config = Config { max_lag_ms: 500, ..eager_compaction_config() };
    let limit = Limit { applied: u64::MAX, last_stable_offset: i64::MAX };
    let is_overdue = |now_ms| log.reader().dirty_stats(&config, limit, now_ms).unwrap().overdue;
    assert_eq!([NOW + 500, NOW + 501].map(is_overdue), [false, true]);
}
