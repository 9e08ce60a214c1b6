//! Migrates the waiting rows and the histories of `OVER`. Its calls do not change.

use leat_plan::PlanError;
use leat_plan::aggregate::Accumulator;
use leat_plan::graph::Over;
use leat_rows::codec::{CorruptState, Reader};

use super::frame::FrameState;
use super::history::Histories;
use crate::migrator::{Destination, Migrator, SavedEntry};
use crate::operator::Setup;
use crate::operators::waiting::WaitingMigrator;
use crate::stage::StageError;
use crate::timers::split_time;

const WAITING: u8 = 0;
const SETS: u8 = 1;
const HISTORIES: u8 = 2;
const EXPIRY: u8 = 3;

/// The history of a key, as a linear stage has saved it.
#[derive(Debug)]
pub(crate) struct LinearHistory {
    /// The number of the first of `rows`, and the time and arguments of each.
    pub(crate) first: u64,
    pub(crate) rows: Vec<(i64, Vec<u8>)>,
    pub(crate) newest_time: i64,
    /// For each call, the number of the first row of a bounded frame, and the accumulator of an
    /// unbounded one.
    pub(crate) starts: Vec<u64>,
    pub(crate) accumulators: Vec<Accumulator>,
}

#[derive(Debug)]
struct OverMigrator {
    waiting: WaitingMigrator,
    histories: Histories,
}

pub(in super::super) fn build(plan: &Over, setup: &Setup) -> Result<Box<dyn Migrator>, PlanError> {
    Ok(Box::new(OverMigrator { waiting: WaitingMigrator::default(), histories: Histories::new(plan, setup)? }))
}

impl Migrator for OverMigrator {
    fn add_header(&mut self, saved: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.waiting.add_header(saved)?;
        // Sets get new ids.
        saved.take(saved.remaining()).map(drop)
    }

    fn add_entry(&mut self, entry: SavedEntry<'_>, to: &mut Destination<'_>) -> Result<(), StageError> {
        let mut value = Reader::new(entry.value);
        let key = match entry.table {
            SETS => return Ok(()),
            WAITING => return self.waiting.add_entry(entry, to),
            EXPIRY => split_time(entry.key)?.1,
            _ => entry.group,
        };
        match entry.table {
            _ if !to.owns(key)? => Ok(()),
            HISTORIES => {
                // Three row numbers and a time.
                (0..4).try_for_each(|_| value.skip_number())?;
                let mut history = entry.value[..entry.value.len() - value.remaining()].to_vec();
                for frame in &mut self.histories.frames {
                    frame.decode(&mut value)?;
                    if let FrameState::Unbounded(aggregator, aggregates) = &mut frame.state {
                        *aggregates = aggregator.migrate(aggregates, None, to.sets);
                    }
                    frame.encode(&mut history);
                }
                to.put(SavedEntry { value: &history, ..entry })
            }
            _ => to.put(entry),
        }
    }

    fn save(&self, out: &mut Vec<u8>) {
        self.waiting.save(out);
        self.histories.save(out);
    }
}
