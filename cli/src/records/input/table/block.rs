//! Consecutive rows of scalars under the same names. Both passes match the names once for a block,
//! and read most cells without building a `Value`.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use super::value::{Fields, Typed, Value};

/// A block ends with the rows that reach this size. Since rows are limited too, offsets fit 32 bits.
const BYTES_MAX: usize = 256 << 10;

/// The variant of [`Value`] that a cell stands for. Its size avoids padding, which is slow to copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub(super) enum Kind {
    /// The row lacks this field.
    Absent,
    Null,
    Cell,
    Boolean,
    Number,
    String,
    Text,
    /// [`Typed::bare`].
    Bare,
    /// [`Typed::quoted`].
    Quoted,
}

/// A scalar, whose text is a part of its block's.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scalar {
    pub(super) kind: Kind,
    start: u32,
    end: u32,
}

impl Scalar {
    pub(super) const ABSENT: Self = Scalar { kind: Kind::Absent, start: 0, end: 0 };
    pub(super) const NULL: Self = Scalar { kind: Kind::Null, start: 0, end: 0 };

    #[inline]
    pub(super) fn new(kind: Kind, range: Range<usize>) -> Self {
        Scalar { kind, start: range.start as u32, end: range.end as u32 }
    }

    #[inline]
    pub(super) fn range(self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

#[derive(Debug, Default)]
pub(super) struct Block {
    pub(super) names: Arc<[String]>,
    /// The line where each row starts.
    pub(super) lines: Vec<u64>,
    /// Row by row, one for each name.
    pub(super) cells: Vec<Scalar>,
    pub(super) text: String,
    /// How much of `text` belongs to no row.
    pub(super) unused_bytes: usize,
}

impl Block {
    pub(super) fn clear(&mut self) {
        self.lines.clear();
        self.cells.clear();
        self.text.clear();
        self.unused_bytes = 0;
        self.text.shrink_to(4 * BYTES_MAX);
    }

    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.text.len() - self.unused_bytes + size_of_val(self.cells.as_slice())
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.bytes() >= BYTES_MAX
    }

    #[inline]
    pub(super) fn row(&self, index: usize) -> &[Scalar] {
        &self.cells[index * self.names.len()..][..self.names.len()]
    }

    /// Copies `text` to the block, and returns a cell for it.
    pub(super) fn store(&mut self, kind: Kind, text: &str) -> Scalar {
        self.text.push_str(text);
        Scalar::new(kind, self.text.len() - text.len()..self.text.len())
    }

    pub(super) fn value(&self, cell: Scalar) -> Value<'_> {
        let text = &self.text[cell.range()];
        match cell.kind {
            Kind::Absent | Kind::Null => Value::Null,
            Kind::Cell => Value::Cell(text),
            Kind::Boolean => Value::Boolean(text == "true"),
            Kind::Number => Value::Number(text.into()),
            Kind::String => Value::String(text.into()),
            Kind::Text => Value::Text(text.into()),
            Kind::Bare => Value::Typed(Typed::bare(text)),
            Kind::Quoted => Value::Typed(Typed::quoted(text)),
        }
    }

    pub(super) fn fields(&self, index: usize) -> Fields<'_> {
        let present = self.names.iter().zip(self.row(index)).filter(|(_, cell)| cell.kind != Kind::Absent);
        present.map(|(name, cell)| (Cow::Borrowed(name.as_str()), self.value(*cell))).collect()
    }
}
