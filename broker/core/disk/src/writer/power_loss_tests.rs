//! The real threads on a disk that loses power or fails: every write that they report as synced survives.

use std::io::ErrorKind;
use std::sync::mpsc::channel;
use std::time::Duration;

use leat_protocol::records::entry::{self, EntryKind};
use leat_storage::fs::FaultFs;
use leat_storage::fs::fault::Call;
use leat_storage::journal::LARGE_WRITE_BYTES;
use leat_storage::{DataDir, HardStateStore, Log, LogConfig, LogIdentity, OpenHint};
use uuid::Uuid;

use super::tests::metrics;
use super::*;
use crate::{JournalThreads, Uncreated};

const LOGS: usize = 6;
const WRITES: u64 = 40;

fn identity(slot: Slot) -> LogIdentity {
    LogIdentity { topic_id: Uuid::from_u128(1), partition: slot as i32, replica_id: 1 }
}

/// Writes to all logs, with a fault once they exist. Returns how many have had all their writes synced.
fn run(seed: u64, inject: impl FnOnce(&FaultFs)) -> usize {
    let temp = tempfile::tempdir().unwrap();
    let disk = FaultFs::new(temp.path(), seed);
    let open = || {
        let env = Env::with_fs(Arc::new(disk.clone()));
        (DataDir::open(&env, temp.path(), Some("c"), 0).unwrap(), env)
    };
    let ((data, env), pool, (sender, events)) = (open(), Pool::start().unwrap(), channel());
    data.journal().set_generation_bytes(100_000);
    data.journal().enable();
    data.journal().start().unwrap();
    let threads = JournalThreads::start(data.journal().clone(), pool.clone(), metrics()).unwrap();
    let votes = SharedHardStateStore::new(HardStateStore::open(&env, temp.path(), true).unwrap());
    let mut writer =
        Writer::start(0, env, votes, pool.clone(), metrics(), Box::new(move |it| _ = sender.send(it))).unwrap();
    let group = |slot| GroupId { topic_id: identity(slot).topic_id, partition: slot as i32 };
    for slot in 0..LOGS {
        let directory = data.partition_path("t", slot as i32);
        let log = LogSource::Uncreated(Box::new(Uncreated {
            directory,
            identity: identity(slot),
            config: LogConfig::default(),
        }));
        writer.send(Job::Adopt {
            slot,
            log,
            group: group(slot),
            flush: FlushPolicy { messages: 1, interval: Duration::MAX },
        });
    }
    let (mut synced, mut is_offline, mut inject) = ([0; LOGS], [false; LOGS], Some(inject));
    for ready_number in 1..=WRITES {
        inject.take_if(|_| ready_number == 5).into_iter().for_each(|inject| inject(&disk));
        for slot in 0..LOGS {
            let size = if slot < 2 && ready_number % 9 == 0 { LARGE_WRITE_BYTES } else { 700 };
            let frames = vec![entry::frame(EntryKind::NoOp, 0, 1, &vec![7; size])];
            let (hard_state, truncate_from) = (None, None);
            let write = Write {
                ready_number,
                hard_state,
                truncate_from,
                frames,
                can_defer_sync: false,
                is_follower_write: true,
            };
            writer.send(Job::Write { slot, group: group(slot), write, now_ms: 0 });
        }
        writer.wake();
        while ready_number % 2 == 0 && (0..LOGS).any(|slot| synced[slot] < ready_number && !is_offline[slot]) {
            for event in events.recv_timeout(Duration::from_secs(60)).expect("a write is neither synced nor failed") {
                match event {
                    WriterEvent::Synced { slot, ready_number } => synced[slot] = ready_number.max(synced[slot]),
                    WriterEvent::Offline { slot, .. } => is_offline[slot] = true,
                    _ => {}
                }
            }
        }
    }
    disk.halt_after(0);
    writer.send(Job::Stop { checkpoints: Vec::new() });
    writer.wake();
    writer.join();
    drop((threads, data));
    pool.stop();
    disk.crash().unwrap();
    let (data, env) = open();
    assert!(!data.journal().has_lost_writes(), "seed {seed}");
    for (slot, synced) in synced.into_iter().enumerate() {
        let directory = data.partition_path("t", slot as i32);
        let log =
            Log::open(&env, &directory, identity(slot), LogConfig::default(), OpenHint::default(), &mut |_, _, _| {});
        assert!(log.unwrap().next_index() > synced, "seed {seed}, log {slot}");
    }
    synced.into_iter().filter(|synced| *synced == WRITES).count()
}

#[test]
fn synced_writes_survive_a_power_loss() {
    for seed in 0..30 {
        run(seed.into(), |disk| disk.halt_after(17 * seed));
    }
}

#[test]
fn a_failed_sync_stops_at_most_its_own_log() {
    let complete = (1..20).map(|nth| run(nth.into(), |disk| disk.fail(Call::Sync, nth, ErrorKind::Other)));
    // A failure of the journal stops none.
    assert_eq!(BTreeSet::from_iter(complete), BTreeSet::from([LOGS - 1, LOGS]));
}
