//! Evaluates an expression for the selected rows of a chunk, one operation at a time.
//!
//! An operand is evaluated for at least the rows for which the scalar evaluator would, so a row that
//! does not fail here has no error and no suppressed failure there.

use std::cmp::Ordering;

use leat_rows::chunk::{CHUNK_ROWS, Chunk, Selection, indexes, select};
use leat_rows::codec::{Reader, load_first, tag};
use leat_values::expr::function::ORDINAL;
use leat_values::expr::{Comparison, SuppressedFailures};
use leat_values::value::Value;

use super::node::{Node, Path, Predicate, Scope};
use super::vector::{Orderings, Vector};

/// Vectors are on the stack, so deeper expressions are evaluated row by row.
const DEPTH_MAX: usize = 16;

/// With more operations, a whole batch would take too long between two yields.
const NODES_MAX: usize = 256;

/// The most decoded columns that are kept for other expressions.
const CACHED_COLUMNS_MAX: usize = 8;

impl Node {
    /// Whether [`ChunkScope`] evaluates the expression. It then takes little time for any row.
    pub(super) fn has_kernels(&self) -> bool {
        let mut pending = vec![(self, 0)];
        for _ in 0..NODES_MAX {
            let Some((node, depth)) = pending.pop() else { return true };
            let Some(operands) = node.kernel_operands().filter(|_| depth < DEPTH_MAX) else { break };
            pending.extend(operands.into_iter().map(|operand| (operand, depth + 1)));
        }
        false
    }

    fn kernel_operands(&self) -> Option<Vec<&Node>> {
        Some(match self {
            Node::Path(_) | Node::Constant(_) | Node::Ordinal(_) => Vec::new(),
            Node::CompareWithConstant(..) | Node::CompareOrdinal(..) | Node::IsNull(..) => Vec::new(),
            Node::Arithmetic(_, _, operands) => operands.iter().collect(),
            Node::Cast(cast) if Vector::can_cast(&cast.from, &cast.to) => vec![&cast.operand],
            Node::Call(call) if *call.function == ORDINAL => call.arguments.iter().collect(),
            Node::OrNull(operand) => vec![&**operand],
            Node::Coalesce(items) => items.iter().collect(),
            Node::Case(branches, otherwise) => {
                branches.iter().flat_map(|(condition, value)| [condition, value]).chain([&**otherwise]).collect()
            }
            Node::Predicate(predicate) => match &**predicate {
                Predicate::Compare(_, a, b) | Predicate::Junction(_, a, b) | Predicate::Distinct(a, b) => vec![a, b],
                Predicate::Not(operand) | Predicate::IsNull(operand) => vec![operand],
                Predicate::Between(operand, low, high) => vec![operand, low, high],
                Predicate::In(operand, items) => items.iter().chain([operand]).collect(),
                Predicate::Matches(operand, pattern) if pattern.is_literal() => vec![operand],
                Predicate::Matches(..) => return None,
            },
            _ => return None,
        })
    }
}

fn constant_strings(items: &[Node]) -> Option<Vec<&[u8]>> {
    items
        .iter()
        .map(|item| if let Node::Constant(Value::String(text)) = item { Some(text.as_bytes()) } else { None })
        .collect()
}

/// The results of a predicate. A selected row that is in neither is null, or has failed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Truths {
    pub(super) trues: Selection,
    falses: Selection,
}

impl Truths {
    fn of(op: Comparison, Orderings { less, equal, greater }: Orderings) -> Truths {
        let accepted = |order: Ordering, rows: Selection| if op.accepts(order) { rows } else { 0 };
        let trues =
            accepted(Ordering::Less, less) | accepted(Ordering::Equal, equal) | accepted(Ordering::Greater, greater);
        Truths { trues, falses: (less | equal | greater) & !trues }
    }

    fn and(self, other: Truths) -> Truths {
        Truths { trues: self.trues & other.trues, falses: self.falses | other.falses }
    }

    fn or(self, other: Truths) -> Truths {
        Truths { trues: self.trues | other.trues, falses: self.falses & other.falses }
    }
}

/// What the expressions of one chunk are evaluated with.
#[derive(Debug)]
pub(crate) struct ChunkScope<'a> {
    chunk: Chunk<'a>,
    /// The rows whose results are arbitrary, and which the scalar evaluator must repeat.
    pub(crate) failed: Selection,
    /// Each with the rows that were decoded.
    columns: Vec<(&'a Path, Selection, Vector)>,
}

impl<'a> ChunkScope<'a> {
    pub(crate) fn new(chunk: Chunk<'a>) -> ChunkScope<'a> {
        ChunkScope { chunk, failed: 0, columns: Vec::new() }
    }

    fn column(&mut self, path: &'a Path, selection: Selection) -> Option<Vector> {
        if let Some((.., vector)) =
            self.columns.iter().find(|(other, rows, _)| *other == path && selection & !*rows == 0)
        {
            return Some(Vector { valid: vector.valid & selection, ..*vector });
        }
        let (chunk, column) = (self.chunk, path.column);
        let vector = match path.fields.is_empty() {
            true => Vector::decode(
                selection,
                #[inline(always)]
                move |index| chunk.row(index).starting_at(column),
                &mut self.failed,
            )?,
            false => Vector::decode(
                selection,
                #[inline(always)]
                move |index| path.starting_at(chunk.row(index)),
                &mut self.failed,
            )?,
        };
        if self.columns.len() < CACHED_COLUMNS_MAX {
            self.columns.push((path, selection, vector.clone()));
        }
        Some(vector)
    }

    /// `None` if the results are not numbers, or no kernel supports the operands.
    pub(super) fn vector(&mut self, node: &'a Node, selection: Selection) -> Option<Vector> {
        match node {
            Node::Path(path) => self.column(path, selection),
            Node::Constant(value) => Vector::constant(value, selection),
            Node::Ordinal(path) => self.column(path, selection)?.into_ordinals(),
            Node::Call(call) => self.vector(call.arguments.first()?, selection)?.into_ordinals(),
            Node::OrNull(operand) => self.vector(operand, selection),
            Node::Arithmetic(op, numeric_type, operands) => {
                let mut left = self.vector(&operands[0], selection)?;
                left.arithmetic(*op, *numeric_type, &mut self.vector(&operands[1], selection)?, &mut self.failed)?;
                Some(left)
            }
            Node::Cast(cast) => {
                let mut vector = self.vector(&cast.operand, selection)?;
                vector.cast(&cast.to, &mut self.failed)?;
                Some(vector)
            }
            Node::Case(branches, otherwise) => self.case(branches, otherwise, selection),
            Node::Coalesce(items) => items.iter().try_fold(Vector::NULLS, |mut result, item| {
                result.merge(&self.vector(item, selection & !result.valid)?)?;
                Some(result)
            }),
            _ => None,
        }
    }

    fn case(&mut self, branches: &'a [(Node, Node)], otherwise: &'a Node, mut remaining: Selection) -> Option<Vector> {
        let mut result = Vector::NULLS;
        for (condition, value) in branches {
            let taken = self.truths(condition, remaining).trues;
            result.merge(&self.vector(value, taken)?)?;
            remaining &= !taken;
        }
        result.merge(&self.vector(otherwise, remaining)?)?;
        Some(result)
    }

    pub(super) fn truths(&mut self, node: &'a Node, selection: Selection) -> Truths {
        let chunk = self.chunk;
        let compare = |op: Comparison, column: Option<Vector>, constant: &Value| {
            Some(Truths::of(op, column?.compare(&Vector::constant(constant, selection)?)?))
        };
        let truths = match node {
            _ if selection == 0 => None,
            Node::CompareWithConstant(op @ (Comparison::Eq | Comparison::NotEq), path, Value::String(text)) => {
                let Truths { trues: equal, falses: less } = self.is_in_strings(path, &[text.as_bytes()], selection);
                Some(Truths::of(*op, Orderings { less, equal, greater: 0 }))
            }
            Node::CompareWithConstant(op, path, constant) => compare(*op, self.column(path, selection), constant),
            Node::CompareOrdinal(op, path, constant) => {
                compare(*op, self.column(path, selection).and_then(Vector::into_ordinals), &Value::Int(*constant))
            }
            Node::IsNull(is_null, path) => {
                let trues = select(selection, |index| path.is_null(chunk.row(index)) == *is_null);
                Some(Truths { trues, falses: selection & !trues })
            }
            Node::OrNull(operand) => Some(self.truths(operand, selection)),
            Node::Predicate(predicate) => self.predicate(predicate, selection),
            _ => None,
        };
        truths.unwrap_or_else(|| self.truths_by_row(node, selection))
    }

    fn predicate(&mut self, predicate: &'a Predicate, selection: Selection) -> Option<Truths> {
        Some(match predicate {
            Predicate::Junction(false, left, right) => {
                let left = self.truths(left, selection);
                left.and(self.truths(right, selection & !left.falses))
            }
            Predicate::Junction(true, left, right) => {
                let left = self.truths(left, selection);
                left.or(self.truths(right, selection & !left.trues))
            }
            Predicate::Not(operand) => {
                let Truths { trues, falses } = self.truths(operand, selection);
                Truths { trues: falses, falses: trues }
            }
            Predicate::Compare(op, left, right) => {
                let left = self.vector(left, selection)?;
                self.compare(*op, &left, right, selection)?
            }
            Predicate::Between(operand, low, high) => {
                let operand = self.vector(operand, selection)?;
                let is_above = self.compare(Comparison::GtEq, &operand, low, selection)?;
                is_above.and(self.compare(Comparison::LtEq, &operand, high, selection)?)
            }
            Predicate::In(Node::Path(path), items) if let Some(strings) = constant_strings(items) => {
                self.is_in_strings(path, &strings, selection)
            }
            Predicate::In(operand, items) => {
                let operand = self.vector(operand, selection)?;
                items.iter().try_fold(Truths { trues: 0, falses: operand.valid }, |found, item| {
                    Some(found.or(self.compare(Comparison::Eq, &operand, item, selection & !found.trues)?))
                })?
            }
            Predicate::IsNull(_) | Predicate::Distinct(..) | Predicate::Matches(..) => return None,
        })
    }

    fn compare(&mut self, op: Comparison, left: &Vector, right: &'a Node, selection: Selection) -> Option<Truths> {
        Some(Truths::of(op, left.compare(&self.vector(right, selection)?)?))
    }

    /// Most strings are told apart by their length and their first bytes, without a branch.
    fn is_in_strings(&mut self, path: &Path, strings: &[&[u8]], selection: Selection) -> Truths {
        let chunk = self.chunk;
        let mut texts: [(u128, &[u8]); CHUNK_ROWS] = [(0, &[]); CHUNK_ROWS];
        let valid = select(selection, |index| {
            let [tag::STRING, text @ ..] = path.starting_at(chunk.row(index)) else { return false };
            let Ok(text) = Reader::new(text).bytes() else { return false };
            texts[index] = (load_first(text), text);
            true
        });
        self.failed |= select(selection & !valid, |index| !path.is_null(chunk.row(index)));
        let mut trues: Selection = 0;
        for &string in strings {
            let prefix = load_first(string);
            let similar = select(valid & !trues, |index| {
                (texts[index].0 ^ prefix) | (texts[index].1.len() ^ string.len()) as u128 == 0
            });
            trues |= if string.len() <= size_of::<u128>() {
                similar
            } else {
                select(similar, |index| texts[index].1 == string)
            };
        }
        Truths { trues, falses: valid & !trues }
    }

    /// Evaluates any predicate that has no common calls.
    pub(super) fn truths_by_row(&mut self, node: &Node, selection: Selection) -> Truths {
        let (mut truths, failures) = (Truths::default(), &SuppressedFailures::default());
        for index in indexes(selection) {
            match (node.truth(&Scope { row: self.chunk.row(index), failures, common: &[] }), failures.take()) {
                (Ok(truth), false) => {
                    truths.trues |= Selection::from(truth == Some(true)) << index;
                    truths.falses |= Selection::from(truth == Some(false)) << index;
                }
                _ => self.failed |= 1 << index,
            }
        }
        truths
    }
}
