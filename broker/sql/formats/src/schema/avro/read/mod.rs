//! Reads payloads to binary fields with a program that is compiled for one writer's schema.
//!
//! The whole payload is always walked, so a truncated record, or one of another schema, is rejected
//! whichever columns a query uses.

mod alignment;
mod compile;
mod conversion;
mod json;
mod lockstep;
mod nested;
mod renames;
mod resolve;
mod row;
mod scalar;
mod skip;
mod sources;

use std::ops::Range;

use leat_plan::Mapping;
use leat_rows::codec::{self, tag};
use leat_schema::InvalidPayload;
use leat_schema::avro::Schema;
use leat_schema::avro::binary::{Cursor, Malformed, put_bytes};
use leat_values::value::Type;

pub(in crate::schema) use self::alignment::align;
use self::json::JsonReader;
use self::nested::{check_size, read_array, read_key, read_map, read_struct, read_union};
use self::scalar::Scalar;
use self::skip::{Skip, Skipper};
use crate::schema::number::put_double;
use crate::schema::{Lineage, NamedSchema, ReadColumn};
use crate::{WarningCounter, Warnings};

/// Reads some columns from the payloads of one schema.
#[derive(Debug)]
pub(crate) struct Reader {
    row: Row,
    skipper: Skipper,
    /// If payloads are raw bytes, a buffer in which they get the length that the steps expect.
    raw_bytes: Option<Vec<u8>>,
}

impl Reader {
    /// Compiles a reader. A column that the writer lacks has the reader's default, or else is null.
    ///
    /// # Errors
    /// No value of a field can have the type of its column.
    pub(crate) fn new(
        writer: &Schema,
        reader: Option<NamedSchema<'_, Schema>>,
        lineage: Option<&Lineage>,
        columns: &[ReadColumn<'_>],
        mapping: Mapping,
        warnings: &Warnings,
    ) -> Result<Reader, String> {
        compile::compile(writer, reader, lineage, columns, mapping, warnings).map_err(|error| error.to_string())
    }

    /// Appends the columns to `out`, and sets their spans, which must be empty.
    ///
    /// # Errors
    /// The payload is malformed, or a value does not fit its column.
    pub(crate) fn read(
        &mut self,
        payload: &[u8],
        out: &mut Vec<u8>,
        spans: &mut [Range<usize>],
    ) -> Result<(), InvalidPayload> {
        let cursor = &mut Cursor::new(match &mut self.raw_bytes {
            Some(buffer) => {
                buffer.clear();
                put_bytes(buffer, payload);
                buffer
            }
            None => payload,
        });
        self.row.read(cursor, &self.skipper, out, spans)?;
        Ok(cursor.expect_end()?)
    }
}

/// Reads the columns of a payload, or the fields of a struct.
#[derive(Debug)]
enum Row {
    Steps(Vec<Step>),
    /// The steps for each branch; `None` for null.
    Union(Vec<Option<Vec<Step>>>),
}

#[derive(Debug)]
struct Step {
    /// The field, for errors; empty for a whole payload.
    name: Box<str>,
    action: Action,
}

#[derive(Debug)]
#[repr(u8)]
enum Action {
    Skip(Skip),
    /// Reads a value into the span with this index.
    Read(usize, Value),
    /// Like `Read`, without advancing: another column reads the same field.
    Peek(usize, Value),
    /// The branch has no conversion to its columns.
    Fail(InvalidPayload),
    Fill(Absent),
}

/// Stands in for what the writer's schema lacks.
#[derive(Debug, Default)]
struct Absent {
    /// The index of a span, and its bytes.
    defaults: Vec<(usize, Vec<u8>)>,
    warnings: Vec<WarningCounter>,
}

impl Absent {
    fn fill(&self, out: &mut Vec<u8>, spans: &mut [Range<usize>]) {
        for (slot, default) in &self.defaults {
            spans[*slot] = out.len()..out.len() + default.len();
            out.extend_from_slice(default);
        }
        self.warnings.iter().for_each(WarningCounter::raise);
    }
}

/// Converts a value to one binary field.
#[derive(Debug)]
struct Value {
    null_branch: NullBranch,
    form: Form,
}

/// The position of null in a union of two, which is too common to treat like other unions.
#[derive(Debug, Clone, Copy)]
enum NullBranch {
    None,
    First,
    Second,
}

/// The ranges are buffers for the spans of the items.
#[derive(Debug)]
#[repr(u8)]
enum Form {
    Long,
    Int,
    Double,
    String,
    Scalar(Scalar),
    Union(Vec<Result<Value, InvalidPayload>>),
    Array(Box<Value>),
    /// The key, which is read as a string, and the value.
    Map(Box<[Value; 2]>, Vec<Range<usize>>),
    /// The text of a map key of this type.
    Key(Box<Value>, Type),
    Json(Box<JsonReader>),
    Struct(Row, Vec<Range<usize>>),
}

impl NullBranch {
    /// Like [`NullBranch::is_null`], for an index of one byte. Also returns the rest of the payload.
    #[inline(always)]
    fn split(self, payload: &[u8]) -> Option<(bool, &[u8])> {
        match (self, payload) {
            (NullBranch::None, _) => Some((false, payload)),
            (NullBranch::First, [0, rest @ ..]) | (NullBranch::Second, [2, rest @ ..]) => Some((true, rest)),
            (_, [0 | 2, rest @ ..]) => Some((false, rest)),
            _ => None,
        }
    }

    /// Reads the index of the branch, if there is one.
    #[inline(always)]
    fn is_null(self, cursor: &mut Cursor<'_>) -> Result<bool, Malformed> {
        if matches!(self, NullBranch::None) {
            return Ok(false);
        }
        match cursor.zigzag()? {
            index @ (0 | 2) => Ok((index == 0) == matches!(self, NullBranch::First)),
            _ => Err(Malformed::Index),
        }
    }
}

impl Row {
    /// Returns `false` if the row itself is null.
    #[inline(always)]
    fn read(
        &mut self,
        cursor: &mut Cursor<'_>,
        skipper: &Skipper,
        out: &mut Vec<u8>,
        spans: &mut [Range<usize>],
    ) -> Result<bool, InvalidPayload> {
        let steps = match self {
            Row::Steps(steps) => steps,
            Row::Union(branches) => match select(cursor, branches)? {
                Some(steps) => steps,
                None => return Ok(false),
            },
        };
        cursor.count_values(steps.len() as u64)?;
        let mut rest = cursor.rest();
        for step in steps {
            rest = match step.read_plain(rest, out, spans) {
                Some(rest) => rest,
                None => {
                    advance(cursor, rest)?;
                    step.read(cursor, skipper, out, spans)?;
                    cursor.rest()
                }
            };
        }
        advance(cursor, rest)?;
        Ok(true)
    }
}

/// Consumes what precedes `rest`.
#[inline(always)]
fn advance(cursor: &mut Cursor<'_>, rest: &[u8]) -> Result<(), Malformed> {
    cursor.fixed(cursor.rest().len() - rest.len()).map(drop)
}

impl Step {
    /// Reads a null, a number or a string in its usual encoding, and returns the rest of the payload.
    /// That stays in registers, unlike a cursor. Writes nothing if it returns `None`.
    #[inline(always)]
    fn read_plain<'a>(&self, payload: &'a [u8], out: &mut Vec<u8>, spans: &mut [Range<usize>]) -> Option<&'a [u8]> {
        let (slot, value) = match &self.action {
            Action::Skip(skip) => return skip.skip_plain(payload),
            Action::Read(slot, value) => (*slot, value),
            Action::Peek(..) | Action::Fail(_) | Action::Fill(_) => return None,
        };
        let (start, (is_null, payload)) = (out.len(), value.null_branch.split(payload)?);
        let rest = match &value.form {
            _ if is_null => {
                out.push(tag::NULL);
                payload
            }
            Form::Long => &payload[codec::copy_tagged_uint(out, tag::INT, payload)?..],
            // Four bytes hold 28 bits, which cannot overflow.
            Form::Int => &payload[codec::copy_tagged_uint(out, tag::INT, payload.get(..4).unwrap_or(payload))?..],
            Form::Double => {
                let (bits, rest) = payload.split_first_chunk()?;
                put_double(out, f64::from_le_bytes(*bits));
                rest
            }
            Form::String => {
                let (len, content) = split_len(payload)?;
                let (string, rest) = content.split_at_checked(len)?;
                scalar::put_string(out, string).ok()?;
                rest
            }
            _ => return None,
        };
        spans[slot] = start..out.len();
        Some(rest)
    }

    #[inline(never)]
    fn read(
        &mut self,
        cursor: &mut Cursor<'_>,
        skipper: &Skipper,
        out: &mut Vec<u8>,
        spans: &mut [Range<usize>],
    ) -> Result<(), InvalidPayload> {
        let (start, name) = (out.len(), &self.name);
        match &mut self.action {
            Action::Skip(skip) => skipper.skip(skip, cursor, 0).map_err(|error| locate(error.into(), name))?,
            Action::Read(slot, value) => {
                value.read(cursor, skipper, out).map_err(|error| locate(error, name))?;
                spans[*slot] = start..out.len();
            }
            Action::Peek(slot, value) => {
                value.peek(*cursor, skipper, out).map_err(|error| locate(error, name))?;
                spans[*slot] = start..out.len();
            }
            Action::Fill(absent) => absent.fill(out, spans),
            Action::Fail(error) => return Err(error.clone()),
        }
        Ok(())
    }
}

/// Splits off the length of a string or of bytes, if it takes one or two bytes.
#[inline(always)]
fn split_len(payload: &[u8]) -> Option<(usize, &[u8])> {
    let &[low, high] = payload.first_chunk()?;
    // A branch on the number of bytes would be mispredicted.
    let is_long = usize::from(low >> 7);
    let zigzag = usize::from(low & 0x7f) | ((usize::from(high) << 7) * is_long);
    (zigzag < 1 << 14 && zigzag % 2 == 0).then(|| (zigzag / 2, &payload[1 + is_long..]))
}

impl Value {
    fn required(form: Form) -> Value {
        Value { null_branch: NullBranch::None, form }
    }

    #[inline(always)]
    fn read(&mut self, cursor: &mut Cursor<'_>, skipper: &Skipper, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        if self.null_branch.is_null(cursor)? {
            out.push(tag::NULL);
            return Ok(());
        }
        match &mut self.form {
            Form::Long => codec::put_tagged_uint(out, tag::INT, cursor.zigzag()?),
            Form::Int => scalar::INT.read(cursor, out)?,
            Form::Double => put_double(out, cursor.double()?),
            Form::String => scalar::put_string(out, cursor.bytes()?)?,
            Form::Scalar(scalar) => scalar.read(cursor, out)?,
            Form::Union(branches) => read_union(branches, cursor, skipper, out)?,
            Form::Array(item) => read_array(item, cursor, skipper, out)?,
            Form::Map(entry, spans) => read_map(entry, spans, cursor, skipper, out)?,
            Form::Key(key, data_type) => read_key(key, data_type, cursor, skipper, out)?,
            Form::Json(json) => json.read(cursor, skipper, out)?,
            Form::Struct(row, spans) => read_struct(row, spans, cursor, skipper, out)?,
        }
        Ok(())
    }

    #[cold]
    fn peek(&mut self, mut cursor: Cursor<'_>, skipper: &Skipper, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        self.read(&mut cursor, skipper, out)
    }
}

#[inline(always)]
fn select<'a, T>(cursor: &mut Cursor<'_>, branches: &'a mut [T]) -> Result<&'a mut T, Malformed> {
    usize::try_from(cursor.long()?).ok().and_then(|index| branches.get_mut(index)).ok_or(Malformed::Index)
}

#[cold]
fn locate(error: InvalidPayload, name: &str) -> InvalidPayload {
    if name.is_empty() { error } else { error.in_field(name) }
}
