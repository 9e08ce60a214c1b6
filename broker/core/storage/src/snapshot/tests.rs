use leat_protocol::records::Compression;
use uuid::Uuid;

use super::*;
use crate::data_dir::DataDir;
use crate::log::testing::{
    append_times, batch, compaction_request, consume, control, create, eager_compaction_config, fetch_all, identity,
    keyed_batch, same_boot, small_segments_config,
};
use crate::segment::name;

const RECEIVER_REPLICA_ID: u64 = 7;

fn receiver_identity() -> LogIdentity {
    LogIdentity { replica_id: RECEIVER_REPLICA_ID, ..identity() }
}

/// A log of several segments. The last one has entries after the applied one.
fn source(env: &Env, directory: &Path) -> (Log, Checkpoint) {
    let mut log = create(env, directory);
    log.append(&[control(0, 1)], 0).unwrap();
    append_times(&mut log, &(0..400).collect::<Vec<_>>());
    log.sync().unwrap();
    let (applied, end) = (log.next_index() - 1, log.end_offset());
    let checkpoint = Checkpoint {
        applied,
        commit: applied,
        term_at_applied: 1,
        end_offset_at_applied: end,
        epochs: log.reader().epochs(),
        ..Checkpoint::default()
    };
    append_times(&mut log, &[1, 2, 3]);
    (log, checkpoint)
}

/// Sends a snapshot in small chunks, as a socket would.
fn send(snapshot: &Snapshot, receiver: &mut SnapshotReceiver) {
    for part in &snapshot.parts {
        receiver.start_segment(part.base_offset).unwrap();
        let mut at = 0;
        while at < part.len {
            let chunk = part.read(at, 1000).unwrap();
            receiver.write(&chunk).unwrap();
            at += chunk.len() as u32;
        }
    }
}

fn open_receiver_log(env: &Env, directory: &Path) -> Log {
    let checkpoint = Checkpoint::load(env, directory).unwrap();
    let hint = OpenHint { checkpoint, ..same_boot() };
    Log::open(env, directory, receiver_identity(), small_segments_config(), hint, &mut |_, _, _| {
        panic!("there are no entries after the checkpoint")
    })
    .unwrap()
}

#[test]
fn the_receiver_matches_the_sender_at_the_applied_entry() {
    let temp = tempfile::tempdir().unwrap();
    let (env, directory) = (Env::default(), temp.path().join("b"));
    let (log, checkpoint) = source(&env, &temp.path().join("a"));
    // The old log is gone afterwards.
    let mut before = Log::create(&env, &directory, receiver_identity(), small_segments_config(), 1, 0).unwrap();
    before.append(&[control(0, 1)], 0).unwrap();
    drop(before);
    let snapshot = log.reader().snapshot(&checkpoint).unwrap();
    assert!(snapshot.parts.len() > 2);
    let mut receiver = SnapshotReceiver::start(&env, &directory, receiver_identity()).unwrap();
    send(&snapshot, &mut receiver);
    let staged = receiver.finish(snapshot.meta, &checkpoint, small_segments_config()).unwrap();
    assert_eq!((staged.applied, staged.term), (checkpoint.applied, 1));
    staged.install().unwrap();
    let copy = open_receiver_log(&env, &directory);
    assert_eq!((copy.next_index(), copy.end_offset()), (checkpoint.applied + 1, checkpoint.end_offset_at_applied));
    assert_eq!(copy.reader().epochs(), log.reader().epochs());
    let (all, copied) = (fetch_all(&log), fetch_all(&copy));
    assert!(copied.len() < all.len() && all.starts_with(&copied));
    assert_eq!(copy.reader().read_entries(2, 5, 1 << 20).unwrap(), log.reader().read_entries(2, 5, 1 << 20).unwrap());
}

#[test]
fn a_trimmed_log_is_transferred_from_its_start() {
    let temp = tempfile::tempdir().unwrap();
    let (env, directory) = (Env::default(), temp.path().join("b"));
    let (mut log, mut checkpoint) = source(&env, &temp.path().join("a"));
    log.trim_to(300).unwrap();
    checkpoint.log_start_offset = 300;
    assert!(log.reader().first_index() > 1);
    let snapshot = log.reader().snapshot(&checkpoint).unwrap();
    let mut receiver = SnapshotReceiver::start(&env, &directory, receiver_identity()).unwrap();
    send(&snapshot, &mut receiver);
    receiver.finish(snapshot.meta, &checkpoint, small_segments_config()).unwrap().install().unwrap();
    let copy = open_receiver_log(&env, &directory);
    assert_eq!(copy.reader().first_index(), log.reader().first_index());
    assert_eq!((copy.reader().log_start_offset(), copy.end_offset()), (300, checkpoint.end_offset_at_applied));
}

#[test]
fn a_compacted_log_is_transferred_unchanged() {
    let temp = tempfile::tempdir().unwrap();
    let (env, directory) = (Env::default(), temp.path().join("b"));
    let mut log = create(&env, &temp.path().join("a"));
    for offset in 0..300 {
        let key = format!("key {}", offset % 7);
        let value = "v".repeat(50);
        let batch = keyed_batch(offset, 1, Compression::None, None, &[(offset, Some(&key), Some(&value))]);
        log.append(&[batch], 0).unwrap();
    }
    log.sync().unwrap();
    let applied = log.next_index() - 1;
    crate::log::testing::compact(&mut log, &eager_compaction_config(), compaction_request(applied, 1_000_000))
        .unwrap()
        .unwrap();
    assert!(log.reader().first_index() > 1 && log.reader().clean_end() > 0);
    let checkpoint = Checkpoint {
        applied,
        commit: applied,
        term_at_applied: 1,
        end_offset_at_applied: log.end_offset(),
        epochs: log.reader().epochs(),
        ..Checkpoint::default()
    };
    let snapshot = log.reader().snapshot(&Checkpoint { applied, ..Checkpoint::default() }).unwrap();
    let mut receiver = SnapshotReceiver::start(&env, &directory, receiver_identity()).unwrap();
    send(&snapshot, &mut receiver);
    receiver.finish(snapshot.meta, &checkpoint, small_segments_config()).unwrap().install().unwrap();
    let copy = open_receiver_log(&env, &directory);
    assert_eq!(consume(&copy), consume(&log));
    assert_eq!(copy.reader().clean_end(), log.reader().clean_end());
    assert_eq!(copy.reader().first_index(), log.reader().first_index());
}

/// Sends the segments that the receiver is missing, and returns their base offsets.
fn send_rest(snapshot: &Snapshot, receiver: &mut SnapshotReceiver, local: Option<&LogReader>) -> Vec<i64> {
    let (fingerprints, mut sent) = (receiver.fingerprints(local).unwrap(), Vec::new());
    for part in &snapshot.parts {
        if fingerprints
            .iter()
            .any(|fingerprint| fingerprint.base_offset == part.base_offset && part.matches(fingerprint))
        {
            receiver.reuse_segment(part.base_offset).unwrap();
        } else {
            receiver.start_segment(part.base_offset).unwrap();
            receiver.write(&part.read(0, part.len).unwrap()).unwrap();
            sent.push(part.base_offset);
        }
    }
    sent
}

/// If a log is corrupt in one place, or a transfer was interrupted, only the missing segments are
/// sent.
#[test]
fn only_missing_segments_are_sent() {
    let temp = tempfile::tempdir().unwrap();
    let (env, directory) = (Env::default(), temp.path().join("b"));
    let (log, checkpoint) = source(&env, &temp.path().join("a"));
    let applied = checkpoint.applied;
    let snapshot = log.reader().snapshot(&Checkpoint { applied, ..Checkpoint::default() }).unwrap();
    let bases: Vec<i64> = snapshot.parts.iter().map(|part| part.base_offset).collect();
    let last = *bases.last().unwrap();
    let mut local = Log::create(&env, &directory, receiver_identity(), small_segments_config(), 1, 0).unwrap();
    local.append(&log.reader().read_entries(1, applied + 1, u64::MAX).unwrap(), 0).unwrap();
    let path = name::path(&directory, bases[1], FileKind::Log);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[1000] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let range = local.reader().read(bases[1], i64::MAX, 1 << 20, true).unwrap().ranges.remove(0);
    assert!(range.load_and_verify().is_err());

    let mut receiver = SnapshotReceiver::start(&env, &directory, receiver_identity()).unwrap();
    assert_eq!(send_rest(&snapshot, &mut receiver, Some(&local.reader())), [bases[1], last]);
    // The connection closes early; segments that are already complete are retained.
    drop(receiver);
    let mut receiver = SnapshotReceiver::start(&env, &directory, receiver_identity()).unwrap();
    assert_eq!(send_rest(&snapshot, &mut receiver, None), [last]);
    let staged = receiver.finish(snapshot.meta, &checkpoint, small_segments_config()).unwrap();
    drop(local);
    staged.install().unwrap();
    let copy = open_receiver_log(&env, &directory);
    assert_eq!(copy.end_offset(), checkpoint.end_offset_at_applied);
    assert!(fetch_all(&log).starts_with(&fetch_all(&copy)));
}

/// A replica with a corrupt log receives entries during a snapshot transfer. It may have
/// acknowledged those after the snapshot's last entry.
#[test]
fn local_entries_after_a_snapshot_are_retained() {
    let temp = tempfile::tempdir().unwrap();
    let (env, directory) = (Env::default(), temp.path().join("b"));
    let (log, checkpoint) = source(&env, &temp.path().join("a"));
    let applied = checkpoint.applied;
    let mut local = Log::create(&env, &directory, receiver_identity(), small_segments_config(), 1, 0).unwrap();
    local.append(&log.reader().read_entries(1, applied + 1, u64::MAX).unwrap(), 0).unwrap();
    let snapshot = log.reader().snapshot(&Checkpoint { applied, ..Checkpoint::default() }).unwrap();
    let mut receiver = SnapshotReceiver::start(&env, &directory, receiver_identity()).unwrap();
    send(&snapshot, &mut receiver);
    let staged = receiver.finish(snapshot.meta, &checkpoint, small_segments_config()).unwrap();
    let append_batches = |log: &mut Log, term: i32, count: usize| {
        for _ in 0..count {
            let frame = batch(log.end_offset(), term, Compression::None, &[i64::from(term)]);
            log.append(&[frame], 0).unwrap();
        }
    };
    append_batches(&mut local, 1, 100);
    staged.copy_local_tail(&local.reader(), 0).unwrap();
    // Another leader truncates some entries and sends others.
    local.truncate_from(applied + 50).unwrap();
    append_batches(&mut local, 2, 70);
    local.sync().unwrap();
    let reader = local.reader();
    drop(local);
    staged.copy_local_tail(&reader, 0).unwrap();
    staged.install().unwrap();
    let hint = OpenHint { checkpoint: Checkpoint::load(&env, &directory).unwrap(), ..same_boot() };
    let mut replayed = 0;
    let copy =
        Log::open(&env, &directory, receiver_identity(), small_segments_config(), hint, &mut |_, _, _| replayed += 1)
            .unwrap();
    assert_eq!((replayed, copy.next_index()), (49 + 70, applied + 1 + 49 + 70));
    assert_eq!(copy.reader().epochs(), reader.epochs());
    assert_eq!(copy.end_offset(), reader.end_offset());
}

/// If the replica's entry at the end of the snapshot differs, nothing after it was ever committed.
#[test]
fn conflicting_entries_after_a_snapshot_are_dropped() {
    let temp = tempfile::tempdir().unwrap();
    let (env, directory) = (Env::default(), temp.path().join("b"));
    let (log, checkpoint) = source(&env, &temp.path().join("a"));
    let snapshot = log.reader().snapshot(&checkpoint).unwrap();
    let mut receiver = SnapshotReceiver::start(&env, &directory, receiver_identity()).unwrap();
    send(&snapshot, &mut receiver);
    let staged = receiver.finish(snapshot.meta, &checkpoint, small_segments_config()).unwrap();
    let mut local =
        Log::create(&env, &temp.path().join("c"), receiver_identity(), small_segments_config(), 1, 0).unwrap();
    for offset in 0..checkpoint.applied as i64 + 50 {
        local.append(&[batch(offset, 0, Compression::None, &[0])], 0).unwrap();
    }
    staged.copy_local_tail(&local.reader(), 0).unwrap();
    staged.install().unwrap();
    assert_eq!(open_receiver_log(&env, &directory).next_index(), checkpoint.applied + 1);
}

#[test]
fn an_incomplete_or_corrupt_snapshot_is_rejected() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let (log, checkpoint) = source(&env, &temp.path().join("a"));
    let snapshot = log.reader().snapshot(&checkpoint).unwrap();
    let sent = |change: &dyn Fn(usize, Vec<u8>) -> Vec<u8>| -> Result<StagedSnapshot> {
        let mut receiver = SnapshotReceiver::start(&env, &temp.path().join("b"), receiver_identity())?;
        for (n, part) in snapshot.parts.iter().enumerate() {
            receiver.start_segment(part.base_offset)?;
            receiver.write(&change(n, part.read(0, part.len)?.to_vec()))?;
        }
        receiver.finish(snapshot.meta, &checkpoint, small_segments_config())
    };
    for bad_part in 0..snapshot.parts.len() {
        let truncate = |n: usize, mut bytes: Vec<u8>| {
            bytes.truncate(bytes.len() - if n == bad_part { 10 } else { 0 });
            bytes
        };
        assert!(sent(&truncate).is_err(), "part {bad_part} is short");
        let flip = |n: usize, mut bytes: Vec<u8>| {
            let middle = bytes.len() / 2;
            bytes[middle] ^= u8::from(n == bad_part);
            bytes
        };
        assert!(sent(&flip).is_err(), "part {bad_part} is corrupt");
    }
    assert!(sent(&|_, bytes| bytes).is_ok());
}

/// If a crash interrupts the replacement of the directory, the next startup finishes it. An
/// incomplete snapshot is removed. Foreign files in the directory are preserved.
#[test]
fn startup_installs_a_complete_snapshot_and_removes_a_partial_one() {
    let temp = tempfile::tempdir().unwrap();
    let env = Env::default();
    let data = temp.path().join("data");
    drop(DataDir::open(&env, &data, Some("c"), 1).unwrap());
    let directory = data.join("t-0");
    let (log, checkpoint) = source(&env, &temp.path().join("a"));
    let snapshot = log.reader().snapshot(&checkpoint).unwrap();
    let mut receiver = SnapshotReceiver::start(&env, &directory, receiver_identity()).unwrap();
    send(&snapshot, &mut receiver);
    drop(receiver.finish(snapshot.meta, &checkpoint, small_segments_config()).unwrap());
    for has_foreign_file in [true, false] {
        if has_foreign_file {
            drop(source(&env, &directory));
            std::fs::write(directory.join("notes"), b"mine").unwrap();
        } else {
            std::fs::remove_dir_all(&directory).unwrap();
            let mut receiver = SnapshotReceiver::start(&env, &directory, receiver_identity()).unwrap();
            send(&snapshot, &mut receiver);
            drop(receiver.finish(snapshot.meta, &checkpoint, small_segments_config()).unwrap());
        }
        std::fs::rename(data.join("t-0.7.seed"), data.join("t-0.seeded")).unwrap();
        drop(DataDir::open(&env, &data, Some("c"), 1).unwrap());
        assert_eq!(std::fs::read(directory.join("notes")).ok(), has_foreign_file.then(|| b"mine".to_vec()));
        assert!(!data.join("t-0.seeded").exists());
        assert_eq!(open_receiver_log(&env, &directory).next_index(), checkpoint.applied + 1);
    }
    let receiver =
        SnapshotReceiver::start(&env, &data.join("u-0"), LogIdentity { topic_id: Uuid::nil(), ..receiver_identity() })
            .unwrap();
    drop(receiver);
    drop(DataDir::open(&env, &data, Some("c"), 1).unwrap());
    assert!(!data.join("u-0.7.seed").exists() && !data.join("u-0").exists());
}
