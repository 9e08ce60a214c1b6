//! A Pike VM: advances all partial matches of one start row together, in the order of preference.
//!
//! ```text
//!   threads   for each: uint instruction, bytes registers
//! ```

use std::hash::BuildHasher;
use std::ops::Range;

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use leat_plan::graph::pattern::program::{Anchors, Closure, Instruction, Program};
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_len};

use super::conditions::Conditions;
use super::labels::{Labels, Path};
use super::rows::KeyRows;
use crate::operator::Context;
use crate::stage::StageError;

/// The limits of the threads of one start row.
const THREADS_MAX: usize = 10_000;
const THREAD_BYTES_MAX: usize = 8 << 20;

/// Up to this many threads are compared without hashing.
const SCANNED_THREADS_MAX: usize = 8;

/// Copying this many bytes of registers counts as a step.
const STEP_BYTES: usize = 32;

/// The distinct threads after a row.
#[derive(Debug, Default)]
struct ThreadSet {
    bytes: Vec<u8>,
    spans: Vec<Range<usize>>,
    paths: Vec<Path>,
    index: HashTable<Range<usize>>,
    hasher: RandomState,
}

impl ThreadSet {
    fn clear(&mut self) {
        self.bytes.clear();
        self.spans.clear();
        self.paths.clear();
        self.index.clear();
    }

    /// Adds a thread, unless a preferred one is equal.
    fn insert(&mut self, instruction: usize, registers: &[u8], path: Path) -> Result<(), StageError> {
        let start = self.bytes.len();
        put_len(&mut self.bytes, instruction);
        put_bytes(&mut self.bytes, registers);
        let (span, is_hashed) = (start..self.bytes.len(), self.spans.len() >= SCANNED_THREADS_MAX);
        let is_equal = |other: &Range<usize>| self.bytes[other.clone()] == self.bytes[start..];
        let hash = |span: &Range<usize>| self.hasher.hash_one(&self.bytes[span.clone()]);
        if self.spans.iter().take(SCANNED_THREADS_MAX).any(is_equal)
            || (is_hashed && self.index.find(hash(&span), is_equal).is_some())
        {
            self.bytes.truncate(start);
            return Ok(());
        }
        if is_hashed {
            self.index.insert_unique(hash(&span), span.clone(), hash);
        }
        self.spans.push(span);
        self.paths.push(path);
        if self.spans.len() > THREADS_MAX {
            return Err(StageError::PatternLimit(format!("{THREADS_MAX} partial matches for one start row")));
        }
        if self.bytes.len() > THREAD_BYTES_MAX {
            let limit = format!("{} MiB for the partial matches of one start row", THREAD_BYTES_MAX >> 20);
            return Err(StageError::PatternLimit(limit));
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct Machine {
    program: Program,
    conditions: Conditions,
    /// The number of the next row, and the threads that wait for it.
    pub(super) position: u64,
    pub(super) threads: Vec<u8>,
    /// The steps so far.
    pub(super) work: u64,
    /// Only while it is tracing does it maintain `labels`, and the path of each thread.
    is_tracing: bool,
    pub(super) labels: Labels,
    paths: Vec<Path>,
    /// The path of the preferred match that ends at `position`.
    accepted: Option<Path>,
    next: ThreadSet,
    /// The closure after a row, and the registers for which it knows what was reached.
    closure: Closure,
    closure_registers: Vec<u8>,
    reached: Vec<usize>,
    /// The closure after `Unless`, and the instructions that the current thread has yet to try.
    lookahead: Closure,
    pending: Vec<usize>,
}

impl Machine {
    pub(super) fn new(program: Program, conditions: Conditions) -> Machine {
        Machine {
            program,
            conditions,
            position: 0,
            threads: Vec::new(),
            work: 0,
            is_tracing: false,
            labels: Labels::default(),
            paths: Vec::new(),
            accepted: None,
            next: ThreadSet::default(),
            closure: Closure::default(),
            closure_registers: Vec::new(),
            reached: Vec::new(),
            lookahead: Closure::default(),
            pending: Vec::new(),
        }
    }

    /// Starts at a row. Returns whether there is an empty match.
    pub(super) fn start(&mut self, row: u64, is_tracing: bool) -> Result<bool, StageError> {
        (self.position, self.is_tracing, self.accepted) = (row, is_tracing, None);
        self.labels.clear();
        self.conditions.reset();
        self.spawn(0, None, Anchors { is_start: row == 0, is_end: false })?;
        Ok(self.finish_row())
    }

    /// Takes the next row. Returns whether it completes a match, which is preferred to earlier ones.
    pub(super) fn advance(
        &mut self,
        match_number: i64,
        rows: &mut KeyRows,
        cx: &mut Context<'_>,
    ) -> Result<bool, StageError> {
        self.accepted = None;
        if self.is_tracing {
            self.labels.collect(&mut self.paths)?;
        }
        self.conditions.select(self.position, match_number);
        let threads = std::mem::take(&mut self.threads);
        let (mut reader, mut index) = (Reader::new(&threads), 0);
        while !reader.is_empty() && self.accepted.is_none() {
            let path = self.paths.get(index).copied().flatten();
            self.advance_thread(reader.uint()? as usize, reader.bytes()?, path, rows, cx)?;
            index += 1;
        }
        (self.threads, self.position) = (threads, self.position + 1);
        Ok(self.finish_row())
    }

    fn advance_thread(
        &mut self,
        instruction: usize,
        registers: &[u8],
        path: Path,
        rows: &mut KeyRows,
        cx: &mut Context<'_>,
    ) -> Result<(), StageError> {
        self.pending.clear();
        self.pending.push(instruction);
        while let Some(instruction) = self.pending.pop().filter(|_| self.accepted.is_none()) {
            self.work += 1 + (registers.len() / STEP_BYTES) as u64;
            match self.program.instructions.get(instruction).copied() {
                Some(Instruction::Consume(label)) => {
                    if self.conditions.test(label.variable, (instruction, registers), rows, cx)? {
                        let path = if self.is_tracing { self.labels.extend(path, label, self.position) } else { None };
                        // With `$`, the last buffered row is taken only once it is the last of its key.
                        let anchors = Anchors { is_start: false, is_end: self.position + 1 == rows.end };
                        self.spawn(instruction + 1, path, anchors)?;
                    }
                }
                Some(Instruction::Unless(variable)) => {
                    if !self.conditions.test(variable, (instruction, registers), rows, cx)? {
                        let start = self.pending.len();
                        self.lookahead.reset();
                        self.lookahead.follow(&self.program, instruction + 1, Anchors::default(), &mut self.pending);
                        self.pending[start..].reverse();
                    }
                }
                _ => return Err(CorruptState("a partial match does not fit the pattern").into()),
            }
        }
        Ok(())
    }

    /// Adds the threads that continue at an instruction with the updated registers.
    fn spawn(&mut self, from: usize, path: Path, anchors: Anchors) -> Result<(), StageError> {
        let registers = &self.conditions.updated;
        if !registers.is_empty() && self.closure_registers != *registers {
            self.closure_registers.clone_from(registers);
            self.closure.reset();
        }
        self.reached.clear();
        self.work += self.closure.follow(&self.program, from, anchors, &mut self.reached);
        for &instruction in &self.reached {
            if self.program.instructions[instruction] == Instruction::Accept {
                self.accepted = Some(path);
                break;
            }
            self.next.insert(instruction, registers, path)?;
        }
        Ok(())
    }

    fn finish_row(&mut self) -> bool {
        if self.accepted.is_some() && self.program.follows_flink {
            self.next.clear();
        }
        std::mem::swap(&mut self.threads, &mut self.next.bytes);
        std::mem::swap(&mut self.paths, &mut self.next.paths);
        self.next.clear();
        self.closure.reset();
        self.accepted.is_some()
    }

    /// Leaves in `labels` the runs of the match that ends here, or of the preferred partial match.
    /// Returns false if there is none.
    pub(super) fn finish_trace(&mut self, is_partial: bool) -> bool {
        self.is_tracing = false;
        let Some(path) = (if is_partial { self.paths.first().copied() } else { self.accepted }) else { return false };
        self.labels.retain(&mut [path]);
        true
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.threads.capacity() + self.next.bytes.capacity() + size_of_val(self.labels.runs.as_slice())
    }
}
