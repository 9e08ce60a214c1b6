//! Reads payloads to binary fields with a program that is compiled for one writer's schema.
//!
//! The whole payload is always walked, so a truncated record, or one of another schema, is rejected
//! whichever columns a query uses.

mod compile;
mod scalar;
mod skip;

use std::ops::Range;

use leat_schema::InvalidPayload;
use leat_schema::avro::Schema;
use leat_schema::avro::binary::{Cursor, Malformed, put_bytes};

use self::scalar::Scalar;
use self::skip::{Skip, Skipper};
use crate::codec::{self, arrange, put_len, set_count, tag};
use crate::format::schema::number::put_double;
use crate::format::schema::{Mapping, ReadColumn};

/// The size of an array or a map after decoding. A one-byte item may stand for a long symbol.
const COLLECTION_BYTES_MAX: usize = 256 << 20;

/// Reads some columns from the payloads of one schema.
#[derive(Debug)]
pub struct Reader {
    row: Row,
    skipper: Skipper,
    /// If payloads are raw bytes, a buffer in which they get the length that the steps expect.
    raw_bytes: Option<Vec<u8>>,
}

impl Reader {
    /// Compiles a reader. A column that the schema lacks is null.
    ///
    /// # Errors
    /// No value of a field can have the type of its column.
    pub fn new(writer: &Schema, columns: &[ReadColumn<'_>], mapping: Mapping) -> Result<Reader, String> {
        compile::compile(writer, columns, mapping).map_err(|error| error.to_string())
    }

    /// Appends the columns to `out`, and sets their spans, which must be empty.
    ///
    /// # Errors
    /// The payload is malformed, or a value does not fit its column.
    pub fn read(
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
enum Action {
    Skip(Skip),
    /// Reads a value into the span with this index.
    Read(usize, Value),
    /// Like `Read`, without advancing: another column reads the same field.
    Peek(usize, Value),
    /// The branch has no conversion to its columns.
    Fail(InvalidPayload),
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
enum Form {
    Long,
    Double,
    String,
    Scalar(Scalar),
    Union(Vec<Result<Value, InvalidPayload>>),
    Array(Box<Value>),
    /// The key, which is read as a string, and the value.
    Map(Box<[Value; 2]>, Vec<Range<usize>>),
    Struct(Row, Vec<Range<usize>>),
}

impl NullBranch {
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
        for Step { name, action } in steps {
            let start = out.len();
            match action {
                Action::Skip(skip) => skipper.skip(skip, cursor, 0).map_err(|error| locate(error.into(), name))?,
                Action::Read(slot, value) => {
                    value.read(cursor, skipper, out).map_err(|error| locate(error, name))?;
                    spans[*slot] = start..out.len();
                }
                Action::Peek(slot, value) => {
                    value.peek(*cursor, skipper, out).map_err(|error| locate(error, name))?;
                    spans[*slot] = start..out.len();
                }
                Action::Fail(error) => return Err(error.clone()),
            }
        }
        Ok(true)
    }
}

impl Value {
    #[inline(always)]
    fn read(&mut self, cursor: &mut Cursor<'_>, skipper: &Skipper, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        if self.null_branch.is_null(cursor)? {
            out.push(tag::NULL);
            return Ok(());
        }
        match &mut self.form {
            Form::Long => codec::put_tagged_uint(out, tag::INT, cursor.zigzag()?),
            Form::Double => put_double(out, cursor.double()?),
            Form::String => scalar::put_string(out, cursor.bytes()?)?,
            Form::Scalar(scalar) => scalar.read(cursor, out)?,
            Form::Union(branches) => read_union(branches, cursor, skipper, out)?,
            Form::Array(item) => read_array(item, cursor, skipper, out)?,
            Form::Map(entry, spans) => read_map(entry, spans, cursor, skipper, out)?,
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

#[inline(never)]
fn read_union(
    branches: &mut [Result<Value, InvalidPayload>],
    cursor: &mut Cursor<'_>,
    skipper: &Skipper,
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    select(cursor, branches)?.as_mut().map_err(|error| error.clone())?.read(cursor, skipper, out)
}

#[inline(never)]
fn read_array(
    item: &mut Value,
    cursor: &mut Cursor<'_>,
    skipper: &Skipper,
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    out.extend_from_slice(&[tag::ARRAY, 0]);
    let (start, mut index) = (out.len(), 0);
    while let count @ 1.. = cursor.block()? {
        for _ in 0..count {
            item.read(cursor, skipper, out).map_err(|error| error.in_element(index))?;
            check_size(out.len() - start)?;
            index += 1;
        }
    }
    set_count(out, start, index);
    Ok(())
}

#[inline(never)]
fn read_map(
    entry: &mut [Value; 2],
    spans: &mut Vec<Range<usize>>,
    cursor: &mut Cursor<'_>,
    skipper: &Skipper,
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    out.extend_from_slice(&[tag::MAP, 0]);
    let start = out.len();
    spans.clear();
    while let count @ 1.. = cursor.block()? {
        for _ in 0..count {
            let key_tag = out.len();
            for part in &mut *entry {
                part.read(cursor, skipper, out).map_err(|error| error.in_element(spans.len()))?;
            }
            if out[key_tag] == tag::NULL {
                return Err(InvalidPayload::new("a key of the map is null"));
            }
            check_size(out.len() - start)?;
            // The keys of a binary map have no tags.
            spans.push(key_tag + 1..out.len());
        }
    }
    // The last of equal keys wins, as in Java.
    let key = |span: &Range<usize>| codec::Reader::new(&out[span.clone()]).bytes().unwrap_or_default();
    spans.sort_unstable_by(|a, b| key(a).cmp(key(b)).then(b.start.cmp(&a.start)));
    spans.dedup_by(|a, b| key(a) == key(b));
    arrange(out, start, spans);
    set_count(out, start, spans.len());
    Ok(())
}

#[inline(never)]
fn read_struct(
    row: &mut Row,
    spans: &mut [Range<usize>],
    cursor: &mut Cursor<'_>,
    skipper: &Skipper,
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    let tag_at = out.len();
    out.push(tag::STRUCT);
    put_len(out, spans.len());
    let start = out.len();
    spans.fill(0..0);
    if row.read(cursor, skipper, out, spans)? {
        arrange(out, start, spans);
    } else {
        out.truncate(tag_at);
        out.push(tag::NULL);
    }
    Ok(())
}

#[inline]
fn check_size(bytes: usize) -> Result<(), InvalidPayload> {
    if bytes > COLLECTION_BYTES_MAX {
        return Err(InvalidPayload::new(format!("it takes more than {COLLECTION_BYTES_MAX} bytes after decoding")));
    }
    Ok(())
}
