//! The regular join of a batch query, which chooses its build side at run time. Nothing here is saved.
//!
//! Rows are spooled until an input has ended that is small, or smaller than the other is so far. That one
//! is the build side of a hash join. Where retractions or duplicates have to find their rows, the regular
//! join gets the build side first instead. The keys of an input that has ended filter the other one.

mod entry;
mod hash;
mod spool;
mod table;

use leat_plan::graph::{Expiry, Join, JoinKind, KeyFilter};
use leat_rows::Batch;
use leat_rows::codec::CorruptState;

use self::entry::{Entry, Tag, TaggedRows};
use self::hash::{HashJoin, passes, table_bytes_max};
use self::spool::{Spool, SpoolFactory};
use self::table::HashTable;
use super::SPOOL_TABLES;
use super::output::Output;
use super::regular::RegularJoin;
use crate::operator::{Context, Operator, Progress, Setup, Step, StepResult};
use crate::stage::StageError;

/// The first rows of each input are joined on arrival, so that a query with `LIMIT` can end early.
const EAGER_ROWS: usize = if cfg!(test) { 3 } else { 2048 };

/// An anti join with so few right rows, as for `NOT IN`, need not merge equal ones.
const UNMERGED_ROWS_MAX: usize = 8;

#[derive(Debug)]
struct BatchJoin {
    plan: Join,
    setup: Setup,
    output: Output,
    factory: SpoolFactory,
    spools: [Spool; 2],
    has_retractions: [bool; 2],
    /// The filter of an input that has just ended, and the next chunk to add.
    partial_filter: Option<(KeyFilter, u64)>,
    strategy: Strategy,
    regular: RegularJoin,
    /// The rows that `regular` is working on, and their port.
    current: TaggedRows,
    current_port: usize,
    /// The last call of `on_rows` has yielded.
    is_resumed: bool,
}

/// How rows are joined, with the port of the build side.
#[derive(Debug)]
enum Strategy {
    Undecided,
    Hash(usize, Box<HashJoin>),
    Regular(usize),
}

pub(super) fn build(plan: &Join, setup: &Setup) -> Box<dyn Operator> {
    let mut factory = SpoolFactory::new(setup.table(SPOOL_TABLES[0]));
    Box::new(BatchJoin {
        plan: plan.clone(),
        setup: setup.clone(),
        output: Output::new(plan, setup),
        spools: [factory.create(), factory.create()],
        factory,
        has_retractions: [false; 2],
        partial_filter: None,
        strategy: Strategy::Undecided,
        regular: RegularJoin::new(plan, Expiry::default(), setup),
        current: TaggedRows::new(),
        current_port: 0,
        is_resumed: false,
    })
}

impl Operator for BatchJoin {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        if !self.is_resumed {
            self.receive(port, rows, cx)?;
        }
        let step = self.advance(cx)?;
        self.is_resumed = step == Step::Yield;
        Ok(step)
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        self.advance(cx)
    }

    /// Rows can be held back until both inputs have ended.
    fn output_progress(&self, inputs: &[Progress]) -> Progress {
        Some(Progress::min_of(inputs)).filter(|progress| progress.watermark == i64::MAX).unwrap_or(Progress::START)
    }

    fn memory_bytes(&self) -> usize {
        let filters = self.setup.join_keys.iter().filter_map(|keys| keys.get()).map(KeyFilter::memory_bytes);
        let hash = if let Strategy::Hash(_, join) = &self.strategy { join.memory_bytes() } else { 0 };
        filters.chain(self.spools.iter().map(Spool::memory_bytes)).sum::<usize>()
            + hash
            + self.current.rows.memory_bytes()
    }
}

impl BatchJoin {
    /// Passes new rows to a spool, to a join, or to both.
    fn receive(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> Result<(), StageError> {
        if cx.inputs[port].watermark == i64::MAX {
            return Err(CorruptState("a join has received rows after the end of their input").into());
        }
        self.has_retractions[port] |= rows.metas().iter().any(|meta| meta.weight < 0);
        // The results of other joins count as changing, so a query needs all of them anyway.
        let is_eager = matches!(self.strategy, Strategy::Undecided)
            && matches!(self.plan.kind, JoinKind::Inner | JoinKind::Semi)
            && !self.setup.is_changing.contains(&true)
            && self.spools[port].rows < EAGER_ROWS;
        self.current.reset(rows.arity());
        self.current_port = port;
        let hashes = KeyFilter::hash_all(rows, &self.plan.keys[port]);
        let selected = self.select(port, rows, &hashes, cx)?;
        let (spool, joined) = match &mut self.strategy {
            Strategy::Undecided => (Some(&mut self.spools[port]), is_eager.then_some(&mut self.current)),
            Strategy::Hash(_, join) => join.inbox(),
            Strategy::Regular(_) => (None, Some(&mut self.current)),
        };
        let tag = |index: usize| Tag { hash: hashes[index], is_eager, is_matched: false };
        let selected_rows = || selected.iter().filter_map(|&index| Some((tag(index), rows.get(index)?)));
        if let Some(spool) = spool {
            let (columns, mut key) = (&self.plan.keys[port], Vec::new());
            for (tag, (row, meta)) in selected_rows() {
                spool.push(cx.state, tag, row.key_in(columns, &mut key), row, *meta)?;
            }
        }
        match joined {
            Some(joined) if selected.len() == rows.len() => {
                joined.rows.append(rows);
                joined.tags.extend((0..rows.len()).map(tag));
            }
            Some(joined) => selected_rows().try_for_each(|(tag, (row, meta))| joined.push(tag, row, *meta))?,
            None => {}
        }
        Ok(())
    }

    /// The indexes of the rows that may have a match. Emits those with a null key, if the join keeps them.
    fn select(
        &self,
        port: usize,
        rows: &Batch,
        hashes: &[u32],
        cx: &mut Context<'_>,
    ) -> Result<Vec<usize>, CorruptState> {
        let columns = &self.plan.keys[port];
        // The regular join must not get the retraction of a row that was dropped.
        let is_optional = matches!(self.strategy, Strategy::Hash(..));
        let mut selected = match self.setup.join_keys[1 - port].get() {
            Some(filter) if !is_optional || filter.is_selective(rows, columns) => filter.select(hashes),
            _ => (0..rows.len()).collect(),
        };
        for (&column, _) in columns.iter().zip(&self.plan.nulls_match).filter(|(_, nulls_match)| !**nulls_match) {
            let is_null = |index: &mut usize| rows.get(*index).is_some_and(|(row, _)| row.is_null(column));
            for (row, meta) in selected.extract_if(.., is_null).filter_map(|index| rows.get(index)) {
                cx.counts.filtered[port] += meta.weight.max(0).unsigned_abs();
                self.output.emit_alone(cx.out, port, false, row.bytes(), *meta)?;
            }
        }
        Ok(selected)
    }

    fn advance(&mut self, cx: &mut Context<'_>) -> StepResult {
        if !self.current.rows.is_empty() {
            if self.regular.on_rows(self.current_port, &self.current.rows, cx)? == Step::Done {
                self.current = TaggedRows::new();
            }
            return Ok(Step::Yield);
        }
        match &mut self.strategy {
            Strategy::Undecided => self.decide(cx),
            Strategy::Hash(build, join) => join.advance(self.setup.join_keys[*build].get(), cx),
            Strategy::Regular(build) => {
                let Some(port) = [*build, 1 - *build].into_iter().find(|&port| !self.spools[port].is_empty()) else {
                    return Ok(Step::Done);
                };
                let (filter, mut chunk) = (self.setup.join_keys[1 - port].get(), Vec::new());
                self.spools[port].pop(cx.state, &mut chunk)?;
                self.current.reset(self.setup.inputs[port].len());
                self.current_port = port;
                for entry in Entry::all(&chunk).filter(|entry| !entry.tag().is_eager && passes(filter, *entry)) {
                    self.current.push_entry(entry)?;
                }
                Ok(Step::Yield)
            }
        }
    }

    /// Builds the filters of the inputs that have ended, and then chooses the strategy if it can.
    fn decide(&mut self, cx: &mut Context<'_>) -> StepResult {
        let inputs = cx.inputs;
        let mut ended = [1_usize, 0].into_iter().filter(|&port| inputs[port].watermark == i64::MAX);
        let lacks_filter =
            |&port: &usize| !self.plan.kind.emits_unmatched(1 - port) && self.setup.join_keys[port].get().is_none();
        if let Some(port) = ended.clone().find(lacks_filter) {
            return self.extend_filter(port, cx).map(|()| Step::Yield);
        }
        let is_build_side = |&port: &usize| {
            let is_small = HashTable::bytes_for(&self.spools[port]) <= table_bytes_max(&self.setup) / 4;
            self.spools[port].rows <= self.spools[1 - port].rows.max(EAGER_ROWS)
                || (is_small && self.can_hash(port, inputs))
        };
        let Some(port) = ended.find(is_build_side) else { return Ok(Step::Done) };
        self.strategy = if self.can_hash(port, inputs) {
            let spools = std::mem::replace(&mut self.spools, [self.factory.create(), self.factory.create()]);
            let factory = SpoolFactory::new(self.setup.table(SPOOL_TABLES[1]));
            cx.counts.kept = [0; 2];
            Strategy::Hash(port, Box::new(HashJoin::new(&self.plan, &self.setup, port, spools, factory)))
        } else {
            self.regular.set_build_side(port, &self.plan, &self.setup);
            Strategy::Regular(port)
        };
        Ok(Step::Yield)
    }

    /// Adds the keys of one chunk, and publishes the filter after the last one.
    fn extend_filter(&mut self, port: usize, cx: &mut Context<'_>) -> Result<(), StageError> {
        let (spool, mut chunk) = (&self.spools[port], Vec::new());
        let (mut filter, index) = self.partial_filter.take().unwrap_or_else(|| (KeyFilter::new(spool.rows), 0));
        let has_more = spool.read(cx.state, index, &mut chunk)?;
        Entry::all(&chunk).for_each(|entry| filter.insert(entry.tag().hash));
        if has_more {
            self.partial_filter = Some((filter, index + 1));
        } else {
            self.setup.join_keys[port].get_or_init(|| filter);
        }
        Ok(())
    }

    /// Whether the hash join works with this build side.
    fn can_hash(&self, build: usize, inputs: &[Progress]) -> bool {
        let (kind, probe) = (self.plan.kind, 1 - build);
        let can_retract = |port: usize| {
            self.has_retractions[port] || (self.setup.is_changing[port] && inputs[port].watermark < i64::MAX)
        };
        let tracks_matches = self.output.emits_alone(build, true) || self.output.emits_alone(build, false);
        // The condition of a semi or anti join would be tested again for each duplicate of a right row.
        let accepts_duplicates = kind.has_right_columns()
            || self.plan.condition.is_none()
            || (kind == JoinKind::Anti && build == 1 && self.spools[1].rows <= UNMERGED_ROWS_MAX);
        let needs_counts = can_retract(build) || (tracks_matches && can_retract(probe));
        accepts_duplicates && !needs_counts
    }
}
