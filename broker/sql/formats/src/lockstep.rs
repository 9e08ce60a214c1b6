//! Reads many records in lockstep: the first field of each, then the second field of each.
//!
//! Within a record, each field's position depends on the one before, so the CPU would mostly wait.
//! Nothing here reports an error or counts a warning: such a record loses its lane, and is read alone.

use std::hint::cold_path;

use leat_json::string;
use leat_rows::codec::{SHORT_BYTES_MAX, put_first, put_int, put_small, put_tagged_int, put_tagged_len, tag};

/// The most records that are read together.
pub const LANES_MAX: usize = 64;

const WINDOW_BYTES: usize = 96;

/// The progress of one record. It only advances, and may pass its end, so a record is valid only if
/// its lane stops exactly there.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lane {
    /// Positions in the [`Input`].
    pub(crate) at: u32,
    pub(crate) end: u32,
    /// Below [`LANES_MAX`].
    pub(crate) index: u32,
}

/// The records of a batch, of less than 2 GiB.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

impl<'a> Input<'a> {
    /// Advances each lane by the bytes that `step` consumes of the input from there on, or drops it.
    // Each instance is a small loop with all registers to itself.
    #[inline(never)]
    pub(crate) fn advance(self, lanes: &mut Vec<Lane>, mut step: impl FnMut(&Lane, &'a [u8]) -> Option<usize>) {
        let mut dropped = 0_usize;
        for lane in lanes.iter_mut() {
            if let Some(rest) = self.0.get(lane.at as usize..)
                && let Some(len) = step(lane, rest)
            {
                lane.at += len as u32;
            } else {
                cold_path();
                (lane.at, dropped) = (u32::MAX, dropped + 1);
            }
        }
        if dropped > 0 {
            lanes.retain(|lane| lane.at != u32::MAX);
        }
    }

    /// Where a suffix of the input starts.
    #[inline(always)]
    fn position(self, rest: &[u8]) -> u32 {
        (self.0.len() - rest.len()) as u32
    }

    /// The first `len` bytes of a suffix of the input, if they are UTF-8 and within the record.
    #[inline(always)]
    pub(crate) fn string(self, lane: &Lane, rest: &[u8], len: usize) -> Option<Cell> {
        let start = self.position(rest);
        let is_valid = string::starts_with_short_ascii(rest, len)
            || (len <= lane.end.saturating_sub(start) as usize && is_utf8(rest.get(..len)?));
        is_valid.then_some(Cell::String { start, len: len as u32 })
    }
}

#[inline(never)]
fn is_utf8(bytes: &[u8]) -> bool {
    bytes.is_ascii() || str::from_utf8(bytes).is_ok()
}

/// Enough input for a name and a short value, which are then read without checks of bounds.
pub(crate) type Window = [u8; WINDOW_BYTES];

/// The last bytes of the input, followed by zeros.
#[cold]
pub(crate) fn padded_window(rest: &[u8]) -> Window {
    let mut window = [0; WINDOW_BYTES];
    window[..rest.len()].copy_from_slice(rest);
    window
}

/// The value of one column in one lane.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Cell {
    Null,
    Bool(bool),
    Int(i64),
    Double(f64),
    Decimal {
        scale: u8,
        unscaled: i64,
    },
    /// In the input.
    String {
        start: u32,
        len: u32,
    },
    /// See [`Cells::encode`].
    Encoded {
        start: u32,
        len: u32,
    },
    /// See [`Cells::fields`].
    Struct,
}

impl Cell {
    /// All NaNs get the same bytes, so that they form one group.
    #[inline(always)]
    pub(crate) fn from_double_bytes(bytes: [u8; 8]) -> Cell {
        let double = f64::from_le_bytes(bytes);
        Cell::Double(if double.is_nan() { f64::NAN } else { double })
    }
}

/// The values of one column in all lanes.
#[derive(Debug)]
pub(crate) struct Cells {
    cells: [Cell; LANES_MAX],
    encoded: Vec<u8>,
    /// The columns of a struct.
    pub(crate) fields: Vec<Cells>,
}

impl Cells {
    /// Leaves `count` columns, which are null in these lanes.
    pub(crate) fn reset(columns: &mut Vec<Cells>, count: usize, lanes: &[Lane]) {
        columns.resize_with(count, || Cells {
            cells: [Cell::Null; LANES_MAX],
            encoded: Vec::new(),
            fields: Vec::new(),
        });
        for column in columns {
            column.encoded.clear();
            for lane in lanes {
                column.set(lane.index, Cell::Null);
            }
        }
    }

    #[inline(always)]
    pub(crate) fn get(&self, index: u32) -> &Cell {
        &self.cells[index as usize % LANES_MAX]
    }

    #[inline(always)]
    pub(crate) fn set(&mut self, index: u32, cell: Cell) {
        self.cells[index as usize % LANES_MAX] = cell;
    }

    /// Sets a cell to the binary field that `write` appends.
    #[inline]
    pub(crate) fn encode<T>(&mut self, index: u32, write: impl FnOnce(&mut Vec<u8>) -> Option<T>) -> Option<T> {
        // Defaults and nulls can make a field far larger than its record.
        const ENCODED_BYTES_MAX: usize = 256 << 10;
        let start = Some(self.encoded.len()).filter(|&len| len < ENCODED_BYTES_MAX)?;
        let result = write(&mut self.encoded)?;
        let len = u32::try_from(self.encoded.len() - start).ok()?;
        self.set(index, Cell::Encoded { start: start as u32, len });
        Some(result)
    }

    /// Sets a cell to a binary field.
    pub(crate) fn copy(&mut self, index: u32, field: &[u8]) -> Option<()> {
        self.encode(index, |out| {
            put_small(out, field);
            Some(())
        })
    }

    /// Appends a cell as a binary field.
    #[inline(always)]
    pub(crate) fn write(&self, index: u32, input: Input<'_>, out: &mut Vec<u8>) {
        match *self.get(index) {
            Cell::Null => out.push(tag::NULL),
            Cell::Bool(bool) => out.push(if bool { tag::TRUE } else { tag::FALSE }),
            Cell::Int(int) => put_tagged_int(out, int),
            Cell::Double(double) => {
                let mut field = [tag::DOUBLE; 9];
                field[1..].copy_from_slice(&double.to_le_bytes());
                out.extend_from_slice(&field);
            }
            Cell::Decimal { scale, unscaled } => {
                out.extend_from_slice(&[tag::DECIMAL, scale]);
                put_int(out, unscaled);
            }
            Cell::String { start, len } => {
                put_tagged_len(out, tag::STRING, len as usize);
                let (source, len) = (&input.0[start as usize..], len as usize);
                if len <= SHORT_BYTES_MAX { put_first(out, source, len) } else { put_long(out, source, len) }
            }
            Cell::Encoded { start, len } => put_first(out, &self.encoded[start as usize..], len as usize),
            Cell::Struct => self.write_struct(index, input, out),
        }
    }

    #[inline(never)]
    fn write_struct(&self, index: u32, input: Input<'_>, out: &mut Vec<u8>) {
        put_tagged_len(out, tag::STRUCT, self.fields.len());
        for field in &self.fields {
            field.write(index, input, out);
        }
    }
}

/// Like [`put_first`], with a larger block.
// Inlined, both blocks would be copied by one call of `memcpy`, which mispredicts the length.
#[inline(never)]
fn put_long(out: &mut Vec<u8>, source: &[u8], len: usize) {
    match source.first_chunk::<128>() {
        Some(block) if len <= block.len() => {
            let end = out.len() + len;
            out.extend_from_slice(block);
            out.truncate(end);
        }
        _ => out.extend_from_slice(&source[..len]),
    }
}
