//! Migrates the groups of an aggregation. A call that is added starts without rows, and is null in
//! the results that were emitted before.

use std::collections::BTreeMap;

use leat_plan::PlanError;
use leat_plan::aggregate::Accumulator;
use leat_plan::graph::{Aggregate, Mapping, NodeMigration, Phase};
use leat_plan::window::Span;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_len};
use leat_rows::{ArrivalOrder, MIN_TIMESTAMP, Meta};

use super::aggregator::Aggregator;
use super::calls::{Calls, Place, SetKind};
use super::group::Group;
use super::header::Header;
use crate::migrator::{Destination, Migrator, SavedEntry};
use crate::operator::Setup;
use crate::stage::StageError;
use crate::timers::split_time;

pub(super) const SETS: u8 = 0;
pub(super) const WINDOWS: u8 = 1;
const PANES: u8 = 2;
pub(super) const RETAINED: u8 = 6;

pub(in super::super) fn build(
    plan: &Aggregate,
    setup: &Setup,
    migration: &NodeMigration,
) -> Result<Box<dyn Migrator>, PlanError> {
    if plan.phase == Phase::Partial {
        let (old, new) = (Calls::new(&migration.old_calls)?, Calls::new(&plan.calls)?);
        return Ok(Box::new(PartialMigrator {
            old,
            new,
            calls: migration.calls.clone(),
            state: PartialState::default(),
        }));
    }
    let [old, new] = [&migration.old_calls, &plan.calls].map(|calls| Aggregator::new(calls, setup.table(SETS), 0));
    Ok(Box::new(FinalMigrator { old: old?, new: new?, watermark: MIN_TIMESTAMP }))
}

#[derive(Debug)]
struct FinalMigrator {
    old: Aggregator,
    new: Aggregator,
    watermark: i64,
}

impl Migrator for FinalMigrator {
    fn add_header(&mut self, saved: &mut Reader<'_>) -> Result<(), CorruptState> {
        self.watermark = self.watermark.max(saved.int()?);
        self.old.restore(saved)
    }

    fn add_entry(&mut self, entry: SavedEntry<'_>, to: &mut Destination<'_>) -> Result<(), StageError> {
        let key = match entry.table {
            // Sets follow their groups.
            SETS => return Ok(()),
            WINDOWS | PANES => entry.group,
            _ => split_time(split_time(entry.key)?.1)?.1,
        };
        let calls = &to.migration.calls;
        match entry.table {
            _ if !to.owns(key)? => Ok(()),
            WINDOWS | PANES => {
                let (mut group, mut value) = (Group::new(), Vec::new());
                group.decode(&self.old, entry.value)?;
                group.aggregates = self.new.migrate(&group.aggregates, Some((&self.old, calls)), to.sets);
                if group.is_emitted {
                    group.results = calls.row(&group.results)?;
                }
                group.encode(&self.new, &mut value);
                to.kept[0] += 1;
                to.put(SavedEntry { value: &value, ..entry })
            }
            RETAINED => to.put(SavedEntry { value: &calls.row(entry.value)?, ..entry }),
            _ => to.put(entry),
        }
    }

    fn save(&self, out: &mut Vec<u8>) {
        put_int(out, self.watermark);
        self.new.save(out);
    }
}

/// Builds what a partial phase restores. It emits the groups at its next flush.
#[derive(Debug, Default)]
pub(crate) struct PartialState {
    group_count: usize,
    groups: Vec<u8>,
    sessions: BTreeMap<Vec<u8>, Vec<Span>>,
}

impl PartialState {
    pub(crate) fn add_group(&mut self, key: &[u8], slice: i64, meta: &Meta, partial: &[u8]) {
        self.group_count += 1;
        put_bytes(&mut self.groups, key);
        put_int(&mut self.groups, slice);
        put_int(&mut self.groups, meta.time);
        meta.arrival.encode(&mut self.groups);
        put_len(&mut self.groups, key.len() + partial.len());
        put_bytes(&mut self.groups, partial);
    }

    pub(crate) fn add_session(&mut self, key: &[u8], session: Span) {
        let sessions = self.sessions.entry(key.to_vec()).or_default();
        sessions.insert(sessions.partition_point(|other| other.end <= session.end), session);
    }

    pub(crate) fn save(&self, out: &mut Vec<u8>) {
        put_int(out, if self.group_count == 0 { i64::MAX } else { i64::MIN });
        put_len(out, self.group_count);
        out.extend_from_slice(&self.groups);
        put_len(out, 0);
        put_len(out, self.sessions.len());
        for (key, sessions) in &self.sessions {
            put_bytes(out, key);
            put_len(out, sessions.len());
            for session in sessions {
                put_int(out, session.start);
                put_int(out, session.end.wrapping_sub(session.start));
            }
        }
    }
}

#[derive(Debug)]
struct PartialMigrator {
    old: Calls,
    new: Calls,
    calls: Mapping,
    state: PartialState,
}

impl Migrator for PartialMigrator {
    /// Only a source stage has groups at a savepoint, so none is ever copied to several partitions.
    fn add_header(&mut self, saved: &mut Reader<'_>) -> Result<(), CorruptState> {
        let _first_end = saved.int()?;
        for _ in 0..saved.len()? {
            let (key, slice) = (saved.bytes()?, saved.int()?);
            let (meta, _size) = (Meta::with_arrival(1, saved.int()?, ArrivalOrder::decode(saved)?), saved.uint()?);
            let partial = self.partial(Reader::new(saved.bytes()?))?;
            self.state.add_group(key, slice, &meta, &partial);
        }
        let _pruned_size = saved.uint()?;
        for _ in 0..saved.len()? {
            let key = saved.bytes()?;
            for _ in 0..saved.len()? {
                let start = saved.int()?;
                self.state.add_session(key, Span { start, end: start.wrapping_add(saved.int()?) });
            }
        }
        Ok(())
    }

    fn add_entry(&mut self, session: SavedEntry<'_>, to: &mut Destination<'_>) -> Result<(), StageError> {
        to.put(session)
    }

    fn save(&self, out: &mut Vec<u8>) {
        self.state.save(out);
    }
}

impl PartialMigrator {
    /// A partial aggregate with the new calls. A value is repeated for each call of its set, and the
    /// buffer that restores it combines those.
    fn partial(&self, mut old: Reader<'_>) -> Result<Vec<u8>, CorruptState> {
        let mut out = Vec::new();
        Header::decode(&mut old)?.encode(&mut out);
        let accumulators = self.old.inline().map(|call| Accumulator::decode(call, &mut old));
        let accumulators = accumulators.collect::<Result<Vec<_>, _>>()?;
        for &call in &self.new.inline {
            match self.calls.old_indexes[call].map(|old_call| self.old.places[old_call]) {
                Some(Place::Accumulator(at)) => accumulators[at].encode(&mut out),
                _ => Accumulator::new(&self.new.all[call]).encode(&mut out),
            }
        }
        while !old.is_empty() {
            let (old_set, value, amount) = self.old.read_value(&mut old)?;
            let old_set = &self.old.sets[old_set];
            let has_bits = old_set.kind == SetKind::Distinct;
            let has_value =
                |call: usize| old_set.calls.contains(&call) && (!has_bits || amount >> old_set.bit_of(call) & 1 == 1);
            for (call, old_call) in self.calls.old_indexes.iter().enumerate() {
                if let Place::Set(set) = self.new.places[call]
                    && old_call.is_some_and(has_value)
                {
                    put_len(&mut out, set);
                    put_bytes(&mut out, value);
                    put_int(&mut out, if has_bits { 1 << self.new.sets[set].bit_of(call) } else { amount });
                }
            }
        }
        Ok(out)
    }
}
