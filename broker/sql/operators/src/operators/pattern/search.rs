//! The search in the rows of one key. It tries one start row at a time, so matches are found in the
//! order of the standard. Each step handles at most one row.

use leat_plan::graph::pattern::analysis::{Retention, SKIPS_TO_START, reads_match_number};
use leat_plan::graph::pattern::program::Program;
use leat_plan::graph::{MatchRecognize, Skip};
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};
use leat_state::Store;

use super::checkpoints::Checkpoints;
use super::conditions::Conditions;
use super::machine::Machine;
use super::output::{Match, Output};
use super::rows::{KeyRows, TimeColumn};
use crate::operator::{Context, Setup};
use crate::stage::StageError;
use crate::timers::Timers;

/// The steps that one row or deadline may cause without a result, and further ones for each row of
/// its key.
const WORK_MAX: u64 = if cfg!(test) { 100_000 } else { 100_000_000 };
const ROW_WORK_MAX: u64 = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The attempt from the start row has not begun.
    Idle,
    Matching,
    /// Replays the rows up to `end` for their labels.
    Tracing {
        end: u64,
    },
    /// The search resumes at `next`.
    Emitting {
        end: u64,
        next: u64,
    },
}

#[derive(Debug)]
pub(super) struct Search {
    plan: MatchRecognize,
    retention: Retention,
    /// In the unit of the rows' times.
    within: Option<i64>,
    /// Without `WITHIN`, a timer is for the end of a bounded query's input.
    has_timers: bool,
    conditions_read_number: bool,
    /// Identifies the pattern and the conditions that stored threads belong to.
    fingerprint: [u8; 4],
    pub(super) rows: KeyRows,
    pub(super) timers: Timers,
    machine: Machine,
    checkpoints: Checkpoints,
    output: Output,
    phase: Phase,
    start: u64,
    deadline: i64,
    /// The end of the preferred match from `start` so far.
    best: Option<u64>,
    /// The number of the key's matches, and the end of the rows that they cover.
    matches: i64,
    covered: u64,
    /// What the store has for the key.
    has_header: bool,
    timer: Option<i64>,
    /// The key has no further rows before this time.
    now: i64,
    work_max: u64,
    header: Vec<u8>,
}

impl Search {
    pub(super) fn new(plan: &MatchRecognize, setup: &Setup) -> Option<Search> {
        let (program, time, arity) = (Program::new(plan).ok()?, TimeColumn::new(plan), setup.inputs[0].len());
        let (conditions, retention) = (Conditions::new(plan, &program).ok()?, Retention::new(plan, &program, arity));
        if !setup.is_batch && (retention.following > 0 || plan.time.is_none()) {
            return None;
        }
        let mut definition = serde_json::to_vec(&(&plan.pattern, &plan.variables, plan.follows_flink)).ok()?;
        definition.extend(plan.ends_loops_at_minimum.then_some(1));
        let mut references = plan.variables.iter().flat_map(|variable| &variable.references);
        Some(Search {
            plan: plan.clone(),
            retention,
            within: plan.within_ms.map(|ms| ms.saturating_mul(time.units_per_ms)),
            has_timers: plan.within_ms.is_some() || plan.emits_late(),
            conditions_read_number: references.any(|reference| reads_match_number(reference, arity)),
            fingerprint: crc32fast::hash(&definition).to_be_bytes(),
            rows: KeyRows::new(setup.table(super::KEYS), time),
            timers: Timers::new(setup.table(super::TIMERS)),
            machine: Machine::new(program, conditions),
            checkpoints: Checkpoints::default(),
            output: Output::new(plan),
            phase: Phase::Idle,
            start: 0,
            deadline: i64::MAX,
            best: None,
            matches: 0,
            covered: 0,
            has_header: false,
            timer: None,
            now: i64::MIN,
            work_max: 0,
            header: Vec::new(),
        })
    }

    pub(super) fn load(&mut self, state: &mut Store, key: &[u8]) -> Result<(), StageError> {
        key.clone_into(&mut self.rows.key);
        (self.rows.first, self.rows.end, self.start, self.matches, self.covered) = (0, 0, 0, 0, 0);
        (self.phase, self.timer) = (Phase::Idle, None);
        self.checkpoints.clear();
        self.has_header = state.get(self.rows.group(), &[], &mut self.header)?;
        if self.has_header {
            self.decode_header()?;
        }
        Ok(())
    }

    fn decode_header(&mut self) -> Result<(), CorruptState> {
        let mut reader = Reader::new(&self.header);
        for number in [&mut self.rows.first, &mut self.start, &mut self.rows.end, &mut self.covered] {
            *number = reader.uint()?;
        }
        self.matches = reader.int()?;
        if reader.is_empty() {
            return Ok(());
        }
        self.deadline = reader.int()?;
        self.timer = (reader.byte()? != 0).then_some(self.deadline);
        // After a replacement with other conditions, the attempt begins again.
        if reader.take(self.fingerprint.len())? == self.fingerprint {
            (self.phase, self.machine.position) = (Phase::Matching, self.rows.end);
            (self.best, self.checkpoints.since) = (reader.uint()?.checked_sub(1), reader.uint()?.checked_sub(1));
            reader.take(reader.remaining())?.clone_into(&mut self.machine.threads);
        }
        Ok(())
    }

    /// Stores the key, once [`Search::step`] has nothing to do.
    pub(super) fn unload(&mut self, state: &mut Store) -> Result<(), StageError> {
        self.rows.flush(state)?;
        let timer = (self.phase == Phase::Matching && self.has_timers).then_some(self.deadline);
        if timer != self.timer {
            self.timer.map_or(Ok(()), |time| self.timers.cancel(state, time, &self.rows.key))?;
            timer.map_or(Ok(()), |time| self.timers.set(state, time, &self.rows.key, &[]))?;
        }
        if self.rows.first == self.rows.end && (!self.retention.has_counters || self.has_ended()) {
            return if self.has_header { Ok(state.delete(self.rows.group(), &[])?) } else { Ok(()) };
        }
        let out = &mut self.header;
        out.clear();
        [self.rows.first, self.start, self.rows.end, self.covered].into_iter().for_each(|it| put_uint(out, it));
        put_int(out, self.matches);
        if self.phase == Phase::Matching {
            put_int(out, self.deadline);
            out.push(timer.is_some().into());
            out.extend(self.fingerprint);
            [self.best, self.checkpoints.since].into_iter().for_each(|it| put_uint(out, it.map_or(0, |it| it + 1)));
            out.extend_from_slice(&self.machine.threads);
        }
        Ok(state.put(self.rows.group(), &[], out)?)
    }

    /// Called for each row and each deadline. `i64::MAX` means that the key has no further rows.
    pub(super) fn advance_to(&mut self, time: i64) {
        (self.now, self.machine.work) = (time, 0);
        self.renew_work();
    }

    fn renew_work(&mut self) {
        self.work_max = (self.machine.work + WORK_MAX)
            .saturating_add(self.rows.end.saturating_sub(self.start).saturating_mul(ROW_WORK_MAX));
    }

    pub(super) fn has_ended(&self) -> bool {
        self.now == i64::MAX
    }

    /// Returns the work that it has done; `None` if the key waits for a row or for its deadline.
    pub(super) fn step(&mut self, cx: &mut Context<'_>) -> Result<Option<u64>, StageError> {
        let (work, position) = (self.machine.work, self.machine.position);
        if work > self.work_max {
            return Err(StageError::PatternLimit(format!("{WORK_MAX} steps to match the rows of one key again")));
        }
        let available = self.rows.end.saturating_sub(if self.has_ended() { 0 } else { self.retention.following });
        match self.phase {
            Phase::Idle if self.rows.first < self.first_needed() => self.rows.pop(cx.state)?,
            Phase::Idle if self.start < available => self.begin(cx)?,
            Phase::Matching if self.machine.threads.is_empty() => self.decide(cx)?,
            Phase::Matching if position < available => self.advance(cx)?,
            Phase::Matching if self.now >= self.deadline => self.decide(cx)?,
            Phase::Idle | Phase::Matching => return Ok(None),
            Phase::Tracing { end } if position < end => {
                self.machine.advance(self.matches + 1, &mut self.rows, cx)?;
            }
            Phase::Tracing { end } => self.begin_output(end)?,
            Phase::Emitting { end, next } => {
                let found = Match { runs: &self.machine.labels.runs, ..self.bounds(end) };
                if !self.output.step(&found, &mut self.rows, cx)? {
                    (self.phase, self.start, self.covered) = (Phase::Idle, next, self.covered.max(end));
                }
            }
        }
        Ok(Some(self.machine.work - work))
    }

    fn first_needed(&self) -> u64 {
        let is_complete = self.has_ended() && self.start == self.rows.end;
        self.start.saturating_sub(if is_complete { 0 } else { self.retention.preceding })
    }

    fn begin(&mut self, cx: &mut Context<'_>) -> Result<(), StageError> {
        let time = self.rows.time(cx.state, self.start)?;
        self.deadline = time.zip(self.within).map_or(i64::MAX, |(time, within)| time.saturating_add(within));
        self.best = self.machine.start(self.start, false)?.then_some(self.start);
        self.phase = Phase::Matching;
        Ok(())
    }

    fn advance(&mut self, cx: &mut Context<'_>) -> Result<(), StageError> {
        // In a batch query, a row without a time is within no interval of another row.
        if self.within.is_some()
            && self.machine.position > self.start
            && (self.rows.time(cx.state, self.machine.position)?.is_none_or(|time| time >= self.deadline)
                || (self.deadline == i64::MAX && self.rows.time(cx.state, self.start)?.is_none()))
        {
            return self.decide(cx);
        }
        if self.machine.advance(self.matches + 1, &mut self.rows, cx)? {
            (self.best, self.checkpoints.since) = (Some(self.machine.position), None);
            return Ok(());
        }
        self.checkpoints.visit(self.start, &mut self.machine, &mut self.rows, cx.state)
    }

    /// Ends the attempt. Any threads that remain have timed out.
    fn decide(&mut self, cx: &mut Context<'_>) -> Result<(), StageError> {
        self.checkpoints.finish(&self.machine);
        let is_timeout = self.plan.shows_timeouts && !self.machine.threads.is_empty();
        if let Some(end) = self.best.or(is_timeout.then_some(self.machine.position)) {
            self.phase = Phase::Tracing { end };
            self.renew_work();
            return self.machine.start(self.start, true).map(drop);
        }
        if self.start >= self.covered {
            self.output.add_unmatched(self.start, &mut self.rows, cx)?;
        }
        (self.phase, self.start) = (Phase::Idle, self.start + 1);
        Ok(())
    }

    /// The current match, without its runs.
    fn bounds(&self, end: u64) -> Match<'static> {
        let deadline = (self.best.is_none() && self.deadline != i64::MAX).then_some(self.deadline);
        Match { start: self.start, end, runs: &[], number: self.best.map(|_| self.matches), deadline }
    }

    fn begin_output(&mut self, end: u64) -> Result<(), StageError> {
        if !self.machine.finish_trace(self.best.is_none()) {
            let reason =
                "a condition of DEFINE has different results for the same rows; compute random values in a subquery";
            return Err(StageError::InvalidMatch(reason.to_owned()));
        }
        self.matches += i64::from(self.best.is_some());
        if self.conditions_read_number {
            self.checkpoints.clear();
        }
        let found = Match { runs: &self.machine.labels.runs, ..self.bounds(end) };
        let next = match &self.plan.skip {
            _ if self.best.is_none() || end == self.start => Some(self.start + 1),
            Skip::ToNextRow => Some(self.start + 1),
            Skip::PastLastRow => Some(end),
            Skip::ToFirst(variables) => found.ranges(variables).next().map(|rows| rows.start),
            Skip::ToLast(variables) => found.ranges(variables).next_back().map(|rows| rows.end - 1),
        };
        let cause = if next.is_some() { SKIPS_TO_START } else { "has no row in a match" };
        let next = next
            .filter(|&next| next > self.start)
            .ok_or_else(|| StageError::InvalidMatch(self.plan.skip_error(cause)))?;
        self.output.start(&found);
        self.phase = Phase::Emitting { end, next };
        Ok(())
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.rows.memory_bytes() + self.machine.memory_bytes() + self.header.capacity()
    }
}
