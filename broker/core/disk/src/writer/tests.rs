//! Tests of the write loop: batched votes, sync scheduling and command order.

use std::io::ErrorKind;
use std::sync::mpsc::channel;
use std::time::Duration;

use leat_protocol::records::entry::{self, EntryKind};
use leat_storage::fs::FaultFs;
use leat_storage::fs::fault::Call;
use leat_storage::journal::LARGE_WRITE_BYTES;
use leat_storage::{HardState, Log, LogConfig, LogIdentity};
use parking_lot::Mutex;
use uuid::Uuid;

use super::*;

pub(super) fn metrics() -> Metrics {
    let syncs = prometheus::Histogram::with_opts(prometheus::HistogramOpts::new("syncs", "Syncs."));
    let checkpoints = prometheus::IntCounter::new("checkpoints", "Checkpoints.");
    Metrics { syncs: syncs.expect("a name"), checkpoints: checkpoints.expect("a name") }
}

const GROUPS: usize = 50;

/// The slot of a log without a segment.
const EMPTY_SLOT: Slot = GROUPS - 1;

/// A write loop without its thread: all commands are queued before it runs.
struct Harness {
    /// The file system that holds only the hard state file.
    disk: FaultFs,
    commands: CommandQueue<Command>,
    writer: WriteLoop,
    events: Arc<Mutex<Vec<WriterEvent>>>,
    _directory: tempfile::TempDir,
}

fn group(slot: Slot) -> GroupId {
    GroupId { topic_id: Uuid::from_u128(1), partition: slot as i32 }
}

/// A write of one frame with a payload of `size` bytes.
fn write(slot: Slot, ready_number: u64, size: usize) -> Command {
    let frames = vec![entry::frame(EntryKind::NoOp, 0, 1, &vec![0; size])];
    let write = Write {
        ready_number,
        hard_state: None,
        truncate_from: None,
        frames,
        can_defer_sync: false,
        is_follower_write: false,
    };
    Command::Job(Job::Write { slot, group: group(slot), write, now_ms: 0 })
}

impl Harness {
    fn new() -> Harness {
        let directory = tempfile::tempdir().expect("a directory");
        let disk = FaultFs::new(directory.path(), 1);
        let hard_states =
            leat_storage::HardStateStore::open(&Env::with_fs(Arc::new(disk.clone())), directory.path(), true);
        let hard_states = SharedHardStateStore::new(hard_states.expect("an empty hard state store"));
        let commands = CommandQueue::new();
        let events = Arc::new(Mutex::new(Vec::new()));
        let reported = events.clone();
        let report = Outbox::new(Box::new(move |batch| reported.lock().extend(batch)));
        let pool = Pool::start().expect("threads");
        let mut writer = WriteLoop::new(Env::default(), hard_states, pool, metrics(), report, commands.clone());
        for slot in 0..GROUPS {
            let GroupId { topic_id, partition } = group(slot);
            let identity = LogIdentity { topic_id, partition, replica_id: 1 };
            let path = directory.path().join(slot.to_string());
            let mut log = Log::create(&Env::default(), &path, identity, LogConfig::default(), 1, 0).expect("a log");
            if slot != EMPTY_SLOT {
                log.roll_segment(0).expect("a segment");
            }
            let flush = FlushPolicy { messages: 1, interval: std::time::Duration::MAX };
            writer.adopt(slot, LogSource::Open(Box::new(log)), group(slot), flush);
        }
        Harness { disk, commands, writer, events, _directory: directory }
    }

    /// Every group votes.
    fn vote(&self, term: u64) {
        for slot in 0..GROUPS {
            let hard_state = Some(HardState { term, vote: 2 });
            let write = Write {
                ready_number: term,
                hard_state,
                truncate_from: None,
                frames: Vec::new(),
                can_defer_sync: false,
                is_follower_write: false,
            };
            self.commands.send(Command::Job(Job::Write { slot, group: group(slot), write, now_ms: 0 }));
        }
    }

    /// Drains the reported events and returns the slots and ready numbers of the writes among them.
    fn written(&self) -> Vec<(Slot, u64)> {
        self.writer.outbox.send([]);
        let written = |event| {
            if let WriterEvent::Written { slot, ready_number, .. } = event { Some((slot, ready_number)) } else { None }
        };
        std::mem::take(&mut *self.events.lock()).into_iter().filter_map(written).collect()
    }

    fn process(&mut self) -> usize {
        assert!(!self.writer.process_pending());
        let offline = |event: &&WriterEvent| matches!(event, WriterEvent::Offline { .. });
        self.events.lock().drain(..).as_slice().iter().filter(offline).count()
    }
}

#[test]
fn pending_votes_are_synced_together() {
    let mut harness = Harness::new();
    harness.disk.fail(Call::Sync, 2, ErrorKind::Other);
    harness.vote(1);
    assert_eq!(harness.process(), 0, "one sync is enough for all");
    harness.vote(2);
    assert_eq!(harness.process(), GROUPS, "a vote whose sync failed does not count");
}

#[test]
fn the_later_vote_of_a_group_wins() {
    let mut harness = Harness::new();
    harness.vote(1);
    harness.vote(2);
    assert_eq!(harness.process(), 0);
    let hard_states = harness.writer.hard_states.lock();
    assert!((0..GROUPS).all(|slot| hard_states.get(group(slot)) == Some(HardState { term: 2, vote: 2 })));
}

#[test]
fn a_delayed_sync_runs_at_its_deadline() {
    let mut harness = Harness::new();
    let relaxed = |slot, interval| {
        let flush = FlushPolicy { messages: u64::MAX, interval };
        Command::Job(Job::Configure { slot, config: LogConfig::default(), flush })
    };
    let write = |slot| {
        let frames = vec![entry::frame(EntryKind::NoOp, 0, 1, &[])];
        let write = Write {
            ready_number: 1,
            hard_state: None,
            truncate_from: None,
            frames,
            can_defer_sync: true,
            is_follower_write: false,
        };
        Command::Job(Job::Write { slot, group: group(slot), write, now_ms: 0 })
    };
    let synced = |harness: &Harness| -> Vec<Slot> {
        let events = harness.events.lock();
        events
            .iter()
            .filter_map(|event| if let WriterEvent::Synced { slot, .. } = event { Some(*slot) } else { None })
            .collect()
    };
    for (slot, interval) in [(0, Duration::MAX), (1, Duration::from_millis(50)), (2, Duration::MAX)] {
        harness.commands.send(relaxed(slot, interval));
        harness.commands.send(write(slot));
    }
    assert!(!harness.writer.process_pending());
    harness.writer.poll_slots();
    while synced(&harness) != vec![1] {
        harness.commands.wait(harness.writer.timers.first().map(|(at, _)| *at));
        assert!(!harness.writer.process_pending());
        harness.writer.poll_slots();
    }
    harness.commands.send(relaxed(2, Duration::ZERO));
    while synced(&harness) != vec![1, 2] {
        assert!(!harness.writer.process_pending());
        harness.writer.poll_slots();
    }
    assert!(!harness.writer.slots[&0].is_syncing() && synced(&harness) == [1, 2], "the other sync is still delayed");
}

#[test]
fn a_backlog_of_large_writes_is_synced_before_its_end() {
    let mut harness = Harness::new();
    (0..2).for_each(|slot| harness.commands.send(write(slot, 1, LARGE_WRITES_PER_SYNC_BYTES)));
    assert!(!harness.writer.process_pending());
    harness.writer.pool.stop();
    assert!(harness.events.lock().iter().any(|event| matches!(event, WriterEvent::Synced { slot: 0, .. })));
}

#[test]
fn small_writes_do_not_wait_for_large_ones_to_other_logs() {
    let mut harness = Harness::new();
    // The second write to the first log is small, and still comes after the large one.
    for (slot, index, size) in [
        (0, 1, LARGE_WRITE_BYTES),
        (0, 2, 0),
        (1, 1, LARGE_WRITE_BYTES),
        (2, 1, 0),
        (2, 2, 0),
        (3, 1, LARGE_WRITE_BYTES),
    ] {
        harness.commands.send(write(slot, index, size));
    }
    assert!(!harness.writer.process_pending());
    assert_eq!(harness.written(), [(2, 1), (2, 2), (0, 1), (0, 2), (1, 1), (3, 1)]);
    for slot in [0, 3] {
        harness.commands.send(write(slot, 3, LARGE_WRITE_BYTES));
    }
    harness.commands.send(Command::Job(Job::Stop { checkpoints: Vec::new() }));
    assert!(harness.writer.process_pending());
    assert_eq!(harness.written().len(), 2, "before it stops");
}

#[test]
fn only_commands_for_a_lent_log_wait() {
    let mut harness = Harness::new();
    let log = harness.writer.slot(0).and_then(LogState::lend).expect("a log");
    harness.writer.lent_logs.insert(0, VecDeque::new());
    for (slot, index, size) in [(0, 1, LARGE_WRITE_BYTES), (1, 1, 0), (0, 2, 0), (1, 2, LARGE_WRITE_BYTES)] {
        harness.commands.send(write(slot, index, size));
    }
    assert!(!harness.writer.process_pending());
    harness.writer.poll_slots();
    assert_eq!(harness.written(), [(1, 1), (1, 2)]);
    harness.commands.send(write(0, 3, LARGE_WRITE_BYTES));
    harness.commands.send(Command::LogReturned { slot: 0, log, result: Ok(()), done: None });
    harness.commands.send(write(0, 4, 0));
    assert!(!harness.writer.process_pending());
    assert_eq!(harness.written(), [(0, 1), (0, 2), (0, 3), (0, 4)]);
}

#[test]
fn rolling_a_segment_blocks_no_other_log() {
    let mut harness = Harness::new();
    for (slot, index) in [(EMPTY_SLOT, 1), (EMPTY_SLOT, 2), (0, 1)] {
        harness.commands.send(write(slot, index, 0));
    }
    assert!(!harness.writer.process_pending());
    assert_eq!(harness.written(), [(0, 1)]);
    while !harness.writer.lent_logs.is_empty() {
        harness.commands.wait(None);
        assert!(!harness.writer.process_pending());
    }
    assert_eq!(harness.written(), [(EMPTY_SLOT, 1), (EMPTY_SLOT, 2)]);
}

#[test]
fn the_writer_does_not_stop_before_a_lent_log_is_returned() {
    let mut harness = Harness::new();
    let (release, blocked) = channel::<()>();
    harness.writer.lend(0, move |_| blocked.recv().map_err(|_| unreachable!()), None);
    harness.commands.send(Command::Job(Job::Stop { checkpoints: Vec::new() }));
    assert!(!harness.writer.process_pending());
    release.send(()).unwrap();
    while !harness.writer.process_pending() {
        harness.commands.wait(None);
    }
}

#[test]
fn commands_for_a_log_are_never_reordered() {
    const LOGS: usize = 4;
    let mut harness = Harness::new();
    let commands = harness.commands.clone();
    let sending = std::thread::spawn(move || {
        let (mut random, mut next) = (1_u64, [1; LOGS]);
        for _ in 0..4_000 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (slot, choice) = ((random >> 40) as usize % LOGS, (random >> 50) % 16);
            if choice == 0 {
                commands.send(Command::Trim { slot, offset: 0, first_index: None, applied: 0 });
                continue;
            }
            commands.send(write(slot, next[slot], if choice < 8 { LARGE_WRITE_BYTES } else { 0 }));
            next[slot] += 1;
        }
        commands.send(Command::Job(Job::Stop { checkpoints: Vec::new() }));
        next
    });
    while !harness.writer.process_pending() {
        harness.writer.poll_slots();
        harness.commands.wait(None);
    }
    let mut written = [1; LOGS];
    for (slot, ready_number) in harness.written() {
        assert_eq!(ready_number, written[slot], "log {slot}");
        written[slot] += 1;
    }
    assert_eq!(written, sending.join().unwrap());
}

#[test]
fn the_writer_stops_if_a_sync_completion_is_queued_after_a_large_write_and_stop() {
    for large_writes_before_stop in [1, 0] {
        let mut harness = Harness::new();
        harness.commands.send(write(0, 1, 0));
        assert!(!harness.writer.process_pending());
        harness.writer.poll_slots();
        let mut sync_finished = VecDeque::new();
        harness.commands.wait(None);
        harness.commands.drain_into(&mut sync_finished);
        assert!(matches!(sync_finished.make_contiguous(), [Command::SyncFinished { slot: 0, .. }]));

        let mut commands = vec![write(0, 2, LARGE_WRITE_BYTES)];
        commands.insert(large_writes_before_stop, Command::Job(Job::Stop { checkpoints: Vec::new() }));
        commands.into_iter().chain(sync_finished).for_each(|command| harness.commands.send(command));
        assert!(harness.writer.process_pending());
        let (writer, (stopped, stop_signal)) = (harness.writer, channel());
        std::thread::spawn(move || {
            writer.stop();
            stopped.send(()).unwrap();
        });
        stop_signal.recv_timeout(Duration::from_secs(60)).expect("the write thread stops");
        assert!(matches!(harness.events.lock().last(), Some(WriterEvent::Stopped)));
    }
}

#[test]
fn an_offline_log_with_unsynced_writes_lets_the_thread_sleep() {
    let mut harness = Harness::new();
    let flush = FlushPolicy { messages: 1, interval: Duration::ZERO };
    harness.commands.send(Command::Job(Job::Configure { slot: 0, config: LogConfig::default(), flush }));
    harness.commands.send(write(0, 1, 0));
    harness.commands.send(Command::SyncFailed { slot: 0, error: Error::Offline { reason: "a test".into() } });
    assert_eq!(harness.process(), 1);
    harness.writer.poll_slots();
    assert_eq!(harness.writer.timers.first(), None);
}
