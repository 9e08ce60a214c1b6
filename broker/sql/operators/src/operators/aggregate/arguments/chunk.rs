//! The filters and arguments of aggregate calls for all rows of a chunk.

use std::ops::Range;

use leat_rows::chunk::{CHUNK_ROWS, Chunk, Selection, indexes, is_selected, select};
use leat_values::expr::SuppressedFailures;

use super::{Arguments, Call, WHOLE_ROW, argument_column};
use crate::eval::{ChunkScope, Evaluator, Vector};

/// Larger computed arguments are held for only one row at a time.
const FIELDS_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
enum Values {
    Numbers(Box<Vector>),
    Column(usize),
    /// Where each row's is in [`ChunkArguments::fields`].
    Fields(Vec<Range<usize>>),
}

#[derive(Debug)]
pub(crate) struct ChunkArguments<'a> {
    pub(crate) chunk: Chunk<'a>,
    /// For each call, the rows that it does not skip, and the index of its argument.
    calls: Vec<(Selection, Option<usize>)>,
    arguments: Vec<Values>,
    fields: Vec<u8>,
}

impl Arguments {
    /// `None` if the rows must be evaluated one by one, mostly because one of them fails.
    pub(crate) fn of_chunk<'a>(&self, chunk: Chunk<'a>) -> Option<ChunkArguments<'a>> {
        let mut scope = ChunkScope::new(chunk);
        let filters: Vec<_> = self.filters.iter().map(|(filter, _)| filter.select(&mut scope, chunk.all())).collect();
        let passing = |call: &Call| call.filter.map_or(chunk.all(), |filter| filters[filter]);
        let calls = self.calls.iter().map(|call| (passing(call), call.argument)).collect();
        let mut result = ChunkArguments { chunk, calls, arguments: Vec::new(), fields: Vec::new() };
        for (index, (argument, _)) in self.arguments.iter().enumerate() {
            let calls = || self.calls.iter().filter(move |call| call.argument == Some(index));
            let rows = calls().fold(0, |rows: Selection, call| rows | passing(call));
            let numbers = if calls().all(|call| call.takes_numbers) { argument.vector(&mut scope, rows) } else { None };
            let values = match (numbers, calls().find_map(|call| argument_column(&call.call))) {
                _ if scope.failed != 0 => return None,
                (Some(numbers), _) => Values::Numbers(Box::new(numbers)),
                (None, Some(column)) => Values::Column(column),
                (None, None) => result.evaluate(argument, rows)?,
            };
            result.arguments.push(values);
        }
        for (index, call) in self.calls.iter().enumerate().filter(|(_, call)| call.argument.is_some()) {
            result.calls[index].0 = match result.numbers(index) {
                Some(numbers) => passing(call) & numbers.valid,
                None => select(passing(call), |row| call.admit(result.field(row, index))),
            };
        }
        (scope.failed == 0).then_some(result)
    }
}

impl ChunkArguments<'_> {
    fn evaluate(&mut self, argument: &Evaluator, rows: Selection) -> Option<Values> {
        let (mut ranges, failures) = (vec![Range::default(); CHUNK_ROWS], SuppressedFailures::default());
        for index in indexes(rows) {
            let start = self.fields.len();
            argument.write(self.chunk.row(index), &failures, &mut self.fields).ok()?;
            if failures.take() || self.fields.len() > FIELDS_BYTES_MAX {
                return None;
            }
            ranges[index] = start..self.fields.len();
        }
        Some(Values::Fields(ranges))
    }

    /// The rows that a call does not skip.
    #[inline]
    pub(crate) fn rows(&self, call: usize) -> Selection {
        self.calls[call].0
    }

    pub(crate) fn numbers(&self, call: usize) -> Option<&Vector> {
        if let Values::Numbers(numbers) = &self.arguments[self.calls[call].1?] { Some(&**numbers) } else { None }
    }

    /// Like [`Arguments::get`], for a call without [numbers](ChunkArguments::numbers).
    #[inline(always)]
    pub(crate) fn field(&self, row: usize, call: usize) -> &[u8] {
        let (rows, argument) = self.calls[call];
        if !is_selected(rows, row) {
            return &[];
        }
        match argument.map(|argument| &self.arguments[argument]) {
            Some(Values::Column(column)) => self.chunk.row(row).field(*column),
            Some(Values::Fields(ranges)) => &self.fields[ranges[row].clone()],
            Some(Values::Numbers(_)) => unreachable!("numbers are added a column at a time"),
            None => WHOLE_ROW,
        }
    }
}
