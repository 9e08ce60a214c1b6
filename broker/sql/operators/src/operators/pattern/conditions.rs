//! Evaluates `DEFINE`. All that a condition reads of earlier rows of its match is in the registers
//! of its thread, so threads with equal registers behave alike from then on.
//!
//! ```text
//!   registers   each as bytes, which are empty before its first row and after its last use
//!     first       uint rows counted, and the field once they exceed the offset
//!     last        uint count, and the fields of up to offset + 1 rows, the oldest first
//!     aggregate   the accumulator
//! ```

use leat_plan::aggregate::Accumulator;
use leat_plan::graph::pattern::PatternError;
use leat_plan::graph::pattern::analysis::{selects, unshifted};
use leat_plan::graph::pattern::program::Program;
use leat_plan::graph::{MatchRecognize, Reference};
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_uint, tag};
use leat_rows::{Batch, NULL};
use leat_state::Store;
use leat_values::guard;

use super::call::{Call, MappedRow, classifiers, push_optional};
use super::rows::KeyRows;
use crate::eval::Condition;
use crate::operator::Context;
use crate::stage::StageError;

/// What a navigation reads, given the row that `FIRST` or `LAST` selects.
#[derive(Debug, Clone, Copy)]
enum Field {
    Column { column: usize, shift: i32 },
    Exists { shift: i32 },
    Classifier,
}

#[derive(Debug, Clone, Copy)]
enum Operand {
    Current(Field),
    Register(usize),
    MatchNumber,
    Null,
}

#[derive(Debug)]
enum Content {
    Navigation { field: Field, is_first: bool, offset: u64 },
    Aggregate(Box<Call>),
}

#[derive(Debug)]
struct Register {
    reference: Reference,
    variables: Vec<usize>,
    content: Content,
    /// See [`Program::last_use`].
    last_use: usize,
}

#[derive(Debug)]
struct Definition {
    condition: Option<Condition>,
    operands: Vec<Operand>,
    /// It reads no register, so all threads share its outcome for a row.
    is_local: bool,
    /// The aggregates over its rows that only other conditions read. Their arguments can fail, so they
    /// get a row only once it has passed this condition.
    deferred: Vec<usize>,
    /// The last `Conditions::round` in which it was evaluated, and the outcome.
    outcome: (u64, bool),
}

#[derive(Debug)]
pub(super) struct Conditions {
    definitions: Vec<Definition>,
    registers: Vec<Register>,
    classifiers: Vec<Vec<u8>>,
    round: u64,
    number: u64,
    match_number: Option<i64>,
    /// The registers after the last successful test.
    pub(super) updated: Vec<u8>,
    operands: Batch,
    scratch: Vec<u8>,
}

impl Field {
    #[inline]
    fn read<'a>(self, row: MappedRow<'a>, rows: &'a mut KeyRows, state: &mut Store) -> Result<&'a [u8], StageError> {
        Ok(match self {
            Field::Column { column, shift } => match rows.shifted(row.number, shift) {
                Some(number) => rows.get(state, number)?.field(column),
                None => NULL,
            },
            Field::Exists { shift } if rows.shifted(row.number, shift).is_some() => &[tag::TRUE],
            Field::Exists { .. } => NULL,
            Field::Classifier => row.classifier,
        })
    }
}

fn accumulator(call: &Call, register: &[u8]) -> Result<Accumulator, CorruptState> {
    if register.is_empty() {
        Ok(Accumulator::new(&call.plan))
    } else {
        Accumulator::decode(&call.plan, &mut Reader::new(register))
    }
}

/// The count and the fields of a navigation's register.
fn counted(register: &[u8]) -> Result<(u64, Reader<'_>), CorruptState> {
    let mut reader = Reader::new(register);
    Ok((if register.is_empty() { 0 } else { reader.uint()? }, reader))
}

impl Content {
    /// Writes the register with a further row. Returns false if the row is rejected.
    fn add(
        &mut self,
        register: &[u8],
        row: MappedRow<'_>,
        rows: &mut KeyRows,
        cx: &mut Context<'_>,
        out: &mut Vec<u8>,
    ) -> Result<bool, StageError> {
        match *self {
            Content::Aggregate(ref mut call) => {
                let mut accumulator = accumulator(call, register)?;
                if !call.add(&mut accumulator, row, rows, cx)? {
                    return Ok(false);
                }
                accumulator.encode(out);
            }
            Content::Navigation { field, is_first, offset } => {
                let (count, mut fields) = counted(register)?;
                put_uint(out, count.min(offset) + 1);
                if !is_first && count > offset {
                    fields.skip_value()?;
                }
                out.extend_from_slice(fields.take(fields.remaining())?);
                if !is_first || count == offset {
                    out.extend_from_slice(field.read(row, rows, cx.state)?);
                }
            }
        }
        Ok(true)
    }

    fn push_result(&self, register: &[u8], out: &mut Batch) -> Result<(), CorruptState> {
        match self {
            Content::Aggregate(call) => out.push_value(&accumulator(call, register)?.result(&call.plan)),
            Content::Navigation { offset, .. } => {
                let (count, mut fields) = counted(register)?;
                out.push_field(if count > *offset { fields.skip_value()? } else { NULL });
            }
        }
        Ok(())
    }
}

impl Conditions {
    pub(super) fn new(plan: &MatchRecognize, program: &Program) -> Result<Conditions, PatternError> {
        let mut conditions = Conditions {
            definitions: Vec::new(),
            registers: Vec::new(),
            classifiers: classifiers(plan),
            round: 0,
            number: 0,
            match_number: None,
            updated: Vec::new(),
            operands: Batch::new(0),
            scratch: Vec::new(),
        };
        for (index, variable) in plan.variables.iter().enumerate() {
            let operands = variable.references.iter().map(|it| conditions.operand(it, index, program));
            let operands = operands.collect::<Result<Vec<_>, _>>()?;
            conditions.definitions.push(Definition {
                condition: variable.condition.as_ref().map(|condition| Condition::new(condition, true)),
                is_local: !operands.iter().any(|operand| matches!(operand, Operand::Register(_))),
                operands,
                deferred: Vec::new(),
                outcome: (0, false),
            });
        }
        for (variable, definition) in conditions.definitions.iter_mut().enumerate() {
            for (index, register) in conditions.registers.iter().enumerate() {
                if matches!(register.content, Content::Aggregate(_))
                    && selects(&register.variables, variable)
                    && !plan.variables[variable].references.contains(&register.reference)
                {
                    definition.deferred.push(index);
                }
            }
        }
        Ok(conditions)
    }

    fn operand(&mut self, reference: &Reference, variable: usize, program: &Program) -> Result<Operand, PatternError> {
        let (row, field) = match reference {
            Reference::MatchNumber => return Ok(Operand::MatchNumber),
            Reference::Time | Reference::IsTimeout => return Ok(Operand::Null),
            Reference::Aggregate(variables, call) => {
                let content = Content::Aggregate(Box::new(Call::new(call)));
                return Ok(self.register(reference, variables, content, program.last_use(variable)));
            }
            Reference::Column(row, column) => (row, Field::Column { column: *column, shift: row.shift }),
            Reference::Exists(row) => (row, Field::Exists { shift: row.shift }),
            Reference::Classifier(row) if row.shift == 0 => (row, Field::Classifier),
            Reference::Classifier(row) => {
                let Some(row) = unshifted(row, variable)? else { return Ok(Operand::Null) };
                return self.operand(&Reference::Classifier(row), variable, program);
            }
        };
        if row.is_current(variable) {
            return Ok(Operand::Current(field));
        }
        let content = Content::Navigation { field, is_first: row.is_first, offset: row.offset.into() };
        Ok(self.register(reference, &row.variables, content, program.last_use(variable)))
    }

    fn register(&mut self, reference: &Reference, variables: &[usize], content: Content, last_use: usize) -> Operand {
        let index = self.registers.iter().position(|it| it.reference == *reference).unwrap_or_else(|| {
            self.registers.push(Register {
                reference: reference.clone(),
                variables: variables.to_vec(),
                content,
                last_use,
            });
            self.registers.len() - 1
        });
        self.registers[index].last_use = last_use.max(self.registers[index].last_use);
        Operand::Register(index)
    }

    /// Sets `updated` to the registers of a thread without rows.
    pub(super) fn reset(&mut self) {
        self.updated.clear();
        self.updated.resize(self.registers.len(), 0);
    }

    /// Selects the row that the following tests are for.
    pub(super) fn select(&mut self, number: u64, match_number: i64) {
        (self.round, self.number, self.match_number) = (self.round + 1, number, Some(match_number));
    }

    /// Whether a thread can map the row to a variable. A failure counts as false, and rejects the row.
    pub(super) fn test(
        &mut self,
        variable: usize,
        thread: (usize, &[u8]),
        rows: &mut KeyRows,
        cx: &mut Context<'_>,
    ) -> Result<bool, StageError> {
        if !self.definitions[variable].is_local {
            return Ok(self.update(variable, thread, false, rows, cx)?
                && self.evaluate(variable, rows, cx)?
                && (self.definitions[variable].deferred.is_empty()
                    || self.update(variable, thread, true, rows, cx)?));
        }
        if self.definitions[variable].outcome.0 != self.round {
            self.definitions[variable].outcome = (self.round, self.evaluate(variable, rows, cx)?);
        }
        Ok(self.definitions[variable].outcome.1 && self.update(variable, thread, true, rows, cx)?)
    }

    /// Sets `updated` to a thread's registers with the row. Returns false if the row is rejected.
    fn update(
        &mut self,
        variable: usize,
        (instruction, registers): (usize, &[u8]),
        has_passed: bool,
        rows: &mut KeyRows,
        cx: &mut Context<'_>,
    ) -> Result<bool, StageError> {
        let deferred = &self.definitions[variable].deferred;
        let row =
            MappedRow { number: self.number, classifier: &self.classifiers[variable], match_number: self.match_number };
        let mut reader = Reader::new(registers);
        self.updated.clear();
        for (index, register) in self.registers.iter_mut().enumerate() {
            let mut bytes = reader.bytes()?;
            if instruction > register.last_use {
                bytes = &[];
            } else if selects(&register.variables, variable) && (has_passed || !deferred.contains(&index)) {
                self.scratch.clear();
                if !register.content.add(bytes, row, rows, cx, &mut self.scratch)? {
                    return Ok(false);
                }
                bytes = &self.scratch;
                guard::check_row(self.updated.len() + bytes.len());
            }
            put_bytes(&mut self.updated, bytes);
        }
        Ok(true)
    }

    fn evaluate(&mut self, variable: usize, rows: &mut KeyRows, cx: &mut Context<'_>) -> Result<bool, StageError> {
        let Definition { condition: Some(condition), operands, .. } = &self.definitions[variable] else {
            return Ok(true);
        };
        let row =
            MappedRow { number: self.number, classifier: &self.classifiers[variable], match_number: self.match_number };
        self.operands.reset(0);
        for operand in operands {
            match *operand {
                Operand::Current(field) => self.operands.push_field(field.read(row, rows, cx.state)?),
                Operand::Register(index) => {
                    let mut reader = Reader::new(&self.updated);
                    (0..index).try_for_each(|_| reader.bytes().map(drop))?;
                    self.registers[index].content.push_result(reader.bytes()?, &mut self.operands)?;
                }
                Operand::MatchNumber => push_optional(&mut self.operands, row.match_number),
                Operand::Null => self.operands.push_field(NULL),
            }
            self.operands.check_size();
        }
        condition.test(self.operands.pending()).or_else(|error| rows.reject(row.number, error, cx).map(|()| false))
    }
}
