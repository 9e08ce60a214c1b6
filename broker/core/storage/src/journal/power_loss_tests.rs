//! Several logs share a journal through a seeded workload, which is stopped at each of its writes,
//! syncs and directory changes in turn. Every acknowledged entry must survive.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use bytes::Bytes;
use leat_protocol::records::Compression;
use leat_tests::tier::seeds;
use tempfile::TempDir;
use uuid::Uuid;

use super::LARGE_WRITE_BYTES;
use crate::fs::FaultFs;
use crate::fs::fault::Call;
use crate::log::testing::{NOW, compact, compaction_request, consume, eager_compaction_config, keyed_batch};
use crate::{Checkpoint, DataDir, Env, Error, Log, LogConfig, LogIdentity, OpenHint, Result};

const LOGS: usize = 3;
const STEPS: usize = 70;

/// What one log must have. Each entry is one record, so its index is its offset plus 1.
#[derive(Debug, Default)]
pub(super) struct Model {
    /// Counts the deletions of the topic.
    topic: u128,
    is_deleting: bool,
    term: i32,
    values: Vec<Bytes>,
    pub(super) acknowledged: usize,
    checkpointed: usize,
    /// Retention and compaction may have removed records below this offset.
    complete_from: usize,
    /// How many entries each unfinished write to the journal covers.
    submitted: Vec<usize>,
}

/// The log of a write that the journal has finished, and whether it is durable.
type Committed = (usize, bool);

pub(super) struct World {
    pub(super) disk: FaultFs,
    pub(super) models: [Model; LOGS],
    pub(super) logs: [Option<Log>; LOGS],
    data: Option<DataDir>,
    env: Env,
    commits: (Sender<Committed>, Receiver<Committed>),
    random: u64,
    pub(super) root: TempDir,
}

impl World {
    pub(super) fn new(seed: u64, disk_seed: u64) -> Self {
        let root = tempfile::tempdir().unwrap();
        let disk = FaultFs::new(root.path(), disk_seed.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        let (models, logs, env) = Default::default();
        Self { disk, models, logs, data: None, env, commits: channel(), random: seed, root }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) as usize % bound
    }

    pub(super) fn data(&mut self) -> &mut DataDir {
        self.data.as_mut().unwrap()
    }

    fn directory(&self, n: usize) -> PathBuf {
        self.root.path().join(format!("t-{n}"))
    }

    fn identity(&self, n: usize) -> LogIdentity {
        LogIdentity { topic_id: Uuid::from_u128(self.models[n].topic + 1), partition: n as i32, replica_id: 1 }
    }

    pub(super) fn stop(&mut self, loses_power: bool) {
        (self.logs, self.data, self.commits) = (Default::default(), None, channel());
        self.models.iter_mut().for_each(|model| model.submitted.clear());
        if loses_power { self.disk.crash().unwrap() } else { self.disk.kill() }
    }

    pub(super) fn open_directory(&mut self) -> Result<()> {
        self.env = Env::with_fs(Arc::new(self.disk.clone()));
        self.data = Some(DataDir::open(&self.env, self.root.path(), Some("c"), 0)?);
        Ok(())
    }

    /// Fails with [`Error::Corrupt`] if something is lost.
    pub(super) fn start(&mut self) -> Result<()> {
        self.open_directory()?;
        if self.data().journal().has_lost_writes() {
            return Err(Error::corrupt(self.root.path(), 0, "the journal counts as damaged"));
        }
        (0..LOGS).try_for_each(|n| self.open_log(n))?;
        self.data().confirm_boot()?;
        self.data().journal().set_generation_bytes(20_000);
        self.data().journal().enable();
        self.data().journal().start()
    }

    pub(super) fn open_log(&mut self, n: usize) -> Result<()> {
        let directory = self.directory(n);
        if self.models[n].is_deleting {
            crate::ownership::partition::clear(&self.env, &directory)?;
            for directory in [&directory, self.root.path()] {
                self.env.fs.sync_dir(directory).map_err(|e| Error::io("sync", directory, e))?;
            }
            let submitted = vec![0; self.models[n].submitted.len()];
            self.models[n] = Model { topic: self.models[n].topic + 1, submitted, ..Model::default() };
        }
        let same_boot = self.data().same_boot() && !self.env.is_page_cache_suspect();
        let hint = OpenHint { checkpoint: Checkpoint::load(&self.env, &directory)?, same_boot };
        let config = LogConfig { segment_bytes: if n == 0 { 1 << 20 } else { 4000 }, ..LogConfig::default() };
        let mut log = Log::open(&self.env, &directory, self.identity(n), config, hint, &mut |_, _, _| {})?;
        let model = &mut self.models[n];
        let mut values = vec![None; log.end_offset() as usize];
        if log.report().quarantined.is_empty() {
            consume(&log).into_iter().for_each(|record| values[record.offset as usize] = record.value);
        }
        let is_intact = |offset: &usize| match values.get(*offset) {
            Some(Some(value)) => *value == model.values[*offset],
            Some(None) => *offset < model.complete_from && log.report().quarantined.is_empty(),
            None => false,
        };
        if let Some(offset) = (0..model.acknowledged).find(|offset| !is_intact(offset)) {
            return Err(Error::corrupt(&directory, 0, format!("offset {offset} is lost: {:?}", log.report())));
        }
        log.sync()?;
        model.values.truncate(model.acknowledged);
        model.values.extend(values.drain(model.acknowledged..).map(Option::unwrap));
        model.acknowledged = model.values.len();
        self.logs[n] = Some(log);
        Ok(())
    }

    /// Appends a record, and hands it to the journal or syncs it.
    pub(super) fn write(&mut self, n: usize, len: usize) -> Result<()> {
        let (key, journal) = (self.below(3).to_string(), self.data().journal().clone());
        let (model, log) = (&mut self.models[n], self.logs[n].as_mut().unwrap());
        let value = format!("{:016x}", self.random).repeat(len / 16 + 1);
        let row = (NOW, Some(&*key), Some(&*value));
        log.append_for_journal(&[keyed_batch(log.end_offset(), model.term + 1, Compression::None, None, &[row])], NOW)?;
        model.values.push(value.into());
        if let Some(mut batch) = journal.batch()
            && log.journal(&mut batch)
        {
            model.submitted.push(model.values.len());
            let commits = self.commits.0.clone();
            batch.submit(move |is_durable| _ = commits.send((n, is_durable)));
            return Ok(());
        }
        log.sync().inspect(|()| model.acknowledged = model.values.len())
    }

    pub(super) fn commit(&mut self) {
        _ = self.data().journal().commit();
        for (n, is_durable) in self.commits.1.try_iter() {
            let model = &mut self.models[n];
            let count = model.submitted.remove(0);
            if is_durable || self.logs[n].as_mut().is_some_and(|log| log.sync().is_ok()) {
                model.acknowledged = model.acknowledged.max(count);
            }
        }
    }

    pub(super) fn truncate(&mut self, n: usize, count: usize) -> Result<()> {
        let model = &mut self.models[n];
        let len = model.values.len().saturating_sub(count).max(model.checkpointed);
        model.values.truncate(len);
        model.submitted.iter_mut().chain([&mut model.acknowledged]).for_each(|count| *count = len.min(*count));
        model.term += 1;
        self.logs[n].as_mut().unwrap().truncate_from(len as u64 + 1)
    }

    /// Saves a checkpoint, and then compacts or deletes what it covers.
    fn clean(&mut self, n: usize) -> Result<()> {
        let (model, log) = (&mut self.models[n], self.logs[n].as_mut().unwrap());
        let (applied, reader) = (model.acknowledged as u64, log.reader());
        let Some(term_at_applied) = reader.term_of(applied).filter(|_| applied > 0) else { return Ok(()) };
        (model.checkpointed, model.complete_from) = (model.acknowledged, if n == 0 { 0 } else { model.acknowledged });
        let (end_offset_at_applied, epochs) = (applied as i64, reader.epochs());
        let log_start_offset = if n == 2 { applied as i64 } else { 0 };
        let checkpoint = Checkpoint {
            applied,
            term_at_applied,
            end_offset_at_applied,
            log_start_offset,
            epochs,
            ..Checkpoint::default()
        };
        log.sync_indexes()?;
        log.checkpoint_file().save(&checkpoint)?;
        match n {
            1 => compact(log, &eager_compaction_config(), compaction_request(applied, NOW)).map(drop),
            _ => log.trim_applied(log_start_offset, applied),
        }
    }

    fn step(&mut self, n: usize) -> Result<()> {
        let (len, journal) = (self.below(1500), self.data().journal().clone());
        if self.logs[n].is_none() {
            return self.open_log(n);
        }
        match self.below(40) {
            0..20 => return self.write(n, len),
            20..29 => self.commit(),
            29 => return self.write(n, LARGE_WRITE_BYTES),
            30..32 => return self.truncate(n, 2).and_then(|()| self.write(n, len)),
            32..34 => return self.clean(n),
            34 => {
                self.models[n].is_deleting = true;
                return self.logs[n].take().unwrap().delete();
            }
            35 => self.logs[n].take().unwrap().release(),
            36 => journal.end_generation(),
            _ => _ = journal.start().map(|()| journal.start_retirement().map(super::Retirement::finish)),
        }
        Ok(())
    }

    /// A log that fails is opened again, as a broker does with a replicated one.
    fn work(&mut self, steps: usize) -> Result<()> {
        for _ in 0..steps {
            let n = self.below(LOGS);
            match self.step(n) {
                Err(error @ Error::Corrupt { .. }) => return Err(error),
                _ if self.disk.is_halted() => break,
                Err(_) => self.logs[n].take().into_iter().for_each(Log::release),
                Ok(()) => {}
            }
        }
        Ok(())
    }
}

/// Ends the process after each possible number of calls, and a second one during or after its recovery.
fn stop_at_every_step(seed: u64, is_killed_first: bool, ignored_syncs: Option<&'static str>) -> Result<(), String> {
    for calls in 0.. {
        let mut world = World::new(seed, seed << 16 | u64::from(calls));
        let context = |error| format!("seed {seed}, after {calls} calls: {error}");
        // Without syncs, a new segment would be lost before the journal matters.
        world.start().and_then(|()| (0..LOGS).try_for_each(|n| world.write(n, 1))).map_err(context)?;
        world.disk.ignore_syncs(ignored_syncs);
        world.disk.halt_after(calls);
        world.work(STEPS).map_err(context)?;
        let is_last = !world.disk.is_halted();
        // A kill leaves its unsynced writes to the second process.
        world.stop(!is_killed_first);
        world.disk.halt_after(calls % 67);
        if let Err(error @ Error::Corrupt { .. }) = world.start().and_then(|()| world.work(10)) {
            return Err(context(error));
        }
        world.stop(true);
        world.start().map_err(context)?;
        if is_last {
            break;
        }
    }
    Ok(())
}

#[test]
fn acknowledged_entries_survive_a_power_loss_at_every_step() {
    seeds(24).for_each(|seed| stop_at_every_step(seed, seed % 2 == 1, None).unwrap());
}

#[test]
fn the_journal_does_not_build_on_what_a_killed_process_left_unsynced() {
    for seed in 0..20 {
        let mut world = World::new(seed, seed);
        world.start().and_then(|()| world.write(0, 1)).and_then(|()| world.clean(0)).unwrap();
        world.logs[0].as_mut().unwrap().roll_segment(NOW).unwrap();
        world.stop(false);
        world.start().and_then(|()| world.write(0, 1)).unwrap();
        world.commit();
        world.stop(true);
        world.start().unwrap();
    }
}

#[test]
fn a_failed_journal_and_an_unwritable_segment_do_not_block_other_logs() {
    for seed in 0..40 {
        let mut world = World::new(seed, seed);
        world.start().unwrap();
        [0, 1, 2].repeat(3).into_iter().for_each(|n| world.write(n, 100).unwrap());
        world.commit();
        let paths = ["journal.0", "journal.1", "t-0/00000000000000000000.log"];
        world.disk.set_unwritable(&paths.map(|path| world.root.path().join(path)));

        world.truncate(1, 2).and_then(|()| world.write(1, 300)).unwrap();
        world.logs[2].take().unwrap().release();
        world.open_log(2).unwrap();
        world.logs[0].take().unwrap().release();
        assert!(world.open_log(0).is_err(), "only the journal has its records");

        world.disk.set_unwritable(&[]);
        if seed % 2 == 0 {
            world.data().journal().start().unwrap();
            (0..2).for_each(|_| world.write(1, 100).unwrap());
            world.commit();
        }
        world.stop(true);
        world.start().unwrap();
        assert_eq!(world.models[0].acknowledged, 3);
    }
}

#[test]
fn the_test_finds_each_missing_sync() {
    for suffix in ["/journal.0", "/journal.1", "/journal", ".log"] {
        assert!((0..10).any(|seed| stop_at_every_step(seed, false, Some(suffix)).is_err()), "{suffix}");
    }
}

#[test]
fn acknowledged_entries_survive_kills_failed_syncs_and_a_full_disk() {
    for seed in seeds(1600) {
        let mut world = World::new(seed, seed);
        let mut run = || {
            for _ in 0..4 {
                world.start()?;
                let nth = 1 + world.below(25) as u32;
                match world.below(5) {
                    0 | 1 => world.disk.fail(Call::Sync, nth, ErrorKind::Other),
                    2 => world.disk.fail(Call::Write, 3 * nth, ErrorKind::Other),
                    3 => world.disk.set_space(Some(3000 * u64::from(nth))),
                    _ => {}
                }
                world.work(STEPS)?;
                world.disk.set_space(None);
                if world.below(2) == 0 {
                    // A process that opens no log must not forget the journal either.
                    world.stop(false);
                    world.open_directory()?;
                }
                world.stop(true);
            }
            world.start()
        };
        run().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}
