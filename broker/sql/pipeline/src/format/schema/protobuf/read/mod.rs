//! Converts payloads to binary fields, without allocating.
//!
//! A message is read in two steps. One pass over its bytes notes where the wanted fields are, which
//! settles which value is the last and which member of a oneof is set. Then each column is written
//! from those notes, so the fields of a struct come out in their order.

mod compile;
mod scalar;

use std::ops::Range;

use leat_schema::InvalidPayload;
use leat_schema::protobuf::wire::{self, WireField};
use leat_schema::protobuf::{Field, Label, WellKnown};
use leat_values::value::Type;

use self::scalar::ScalarReader;
use crate::codec::{self, put_len, tag};

/// The length of one list or map as a binary field. Defaults make it longer than its payload, by a
/// factor that the writer's schema controls.
const COLLECTION_BYTES_MAX: usize = 64 << 20;

/// Reads the payloads of one message type.
#[derive(Debug)]
pub struct Reader(Root);

#[derive(Debug)]
enum Root {
    /// With the span of each column.
    Fields(MessageReader, Vec<usize>),
    Unwrapped(ValueReader, usize),
}

impl Reader {
    /// Appends the columns to `out`, and sets their spans.
    #[inline]
    pub fn read(
        &mut self,
        payload: &[u8],
        out: &mut Vec<u8>,
        spans: &mut [Range<usize>],
    ) -> Result<(), InvalidPayload> {
        match &mut self.0 {
            Root::Fields(message, slots) => {
                message.index.scan(payload)?;
                for (column, &slot) in message.columns.iter_mut().zip(slots.iter()) {
                    let start = out.len();
                    column.write(&message.index, payload, out)?;
                    spans[slot] = start..out.len();
                }
            }
            Root::Unwrapped(value, slot) => {
                let start = out.len();
                value.write(0, payload, out)?;
                spans[*slot] = start..out.len();
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
struct MessageReader {
    index: FieldIndex,
    columns: Vec<Column>,
}

impl MessageReader {
    fn write_columns(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        self.index.scan(bytes)?;
        self.columns.iter_mut().try_for_each(|column| column.write(&self.index, bytes, out))
    }
}

/// Where the wanted fields are in the message that was scanned last.
#[derive(Debug, Default)]
struct FieldIndex {
    /// The wanted fields, and all other members of their oneofs, ordered by number.
    fields: Vec<Field>,
    /// One for each of `fields`.
    entries: Vec<Entry>,
    /// The entry of each low field number; out of range if it has none.
    by_number: Vec<u32>,
    /// Whether a number can have an entry without being in `by_number`.
    has_high_numbers: bool,
    /// The entry of the member that is set, for each oneof.
    oneofs: Vec<Option<usize>>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Entry {
    wire_type: u8,
    is_in_oneof: bool,
    /// The number of values. The following are valid only if there is one.
    count: usize,
    /// From the tag of the first occurrence to the end of the last.
    start: usize,
    end: usize,
    /// The last value: its bits, or the length of its bytes.
    bits: u64,
    len: usize,
}

impl FieldIndex {
    #[inline]
    fn scan(&mut self, bytes: &[u8]) -> Result<(), InvalidPayload> {
        self.entries.iter_mut().for_each(|entry| entry.count = 0);
        self.oneofs.fill(None);
        let mut rest = bytes;
        while !rest.is_empty() {
            let start = bytes.len() - rest.len();
            let found = wire::read_field(&mut rest)?;
            let index = match self.by_number.get(found.number as usize) {
                Some(&index) => index as usize,
                None if self.has_high_numbers => self.position(found.number).unwrap_or(usize::MAX),
                None => continue,
            };
            let Some(entry) = self.entries.get(index) else { continue };
            let is_plain = entry.wire_type == found.wire_type && !entry.is_in_oneof;
            let count = if is_plain { 1 } else { self.admit(index, found.wire_type, found.bytes)? };
            let entry = &mut self.entries[index];
            if entry.count == 0 {
                entry.start = start;
            }
            entry.count += count;
            (entry.end, entry.bits, entry.len) = (bytes.len() - rest.len(), found.bits, found.bytes.len());
        }
        Ok(())
    }

    fn position(&self, number: u32) -> Option<usize> {
        self.fields.binary_search_by_key(&number, |field| field.number).ok()
    }

    /// Handles a member of a oneof, or a packed list. Returns the number of its values.
    #[inline(never)]
    fn admit(&mut self, index: usize, wire_type: u8, bytes: &[u8]) -> Result<usize, InvalidPayload> {
        let field = &self.fields[index];
        if let Some(earlier) = field.oneof.and_then(|oneof| self.oneofs[oneof].replace(index))
            && earlier != index
        {
            self.entries[earlier].count = 0;
        }
        let can_be_packed = wire_type == wire::DELIMITED && field.label == Label::Repeated;
        // A truncated last value counts, so that reading the list finds it.
        match field.kind.wire_type() {
            expected if expected == wire_type => Ok(1),
            wire::VARINT if can_be_packed => Ok(bytes.split_inclusive(|&byte| byte < 0x80).count()),
            wire::FIXED32 if can_be_packed => Ok(bytes.len().div_ceil(4)),
            wire::FIXED64 if can_be_packed => Ok(bytes.len().div_ceil(8)),
            _ => Err(field.wire_type_mismatch(wire_type).in_field(&field.name)),
        }
    }

    fn for_each_value<'a>(
        &self,
        index: usize,
        bytes: &'a [u8],
        visit: &mut dyn FnMut(WireField<'a>) -> Result<(), InvalidPayload>,
    ) -> Result<(), InvalidPayload> {
        let (field, entry) = (&self.fields[index], &self.entries[index]);
        let mut rest = &bytes[entry.start..entry.end];
        while !rest.is_empty() {
            let found = wire::read_field(&mut rest)?;
            if found.number == field.number {
                field.for_each_value(found, visit)?;
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
enum Column {
    /// The schema has no such field.
    Missing,
    Field(FieldReader),
    /// The index of a oneof, and the fields of its struct.
    Oneof(usize, Vec<Column>),
}

#[derive(Debug)]
struct FieldReader {
    /// The index in [`FieldIndex::entries`].
    entry: usize,
    shape: Shape,
    /// The binary field for a message without this field.
    absent: Result<Vec<u8>, InvalidPayload>,
}

#[derive(Debug)]
enum Shape {
    Scalar(ScalarReader),
    /// With a buffer for the parts of a message that occurs more than once.
    Message(ValueReader, Vec<u8>),
    Array(ValueReader),
    Map(Box<MapReader>),
}

impl Column {
    #[inline(always)]
    fn write(&mut self, index: &FieldIndex, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        if let Column::Field(FieldReader { entry: at, shape: Shape::Scalar(scalar), .. }) = self
            && let entry @ Entry { count: 1.., .. } = &index.entries[*at]
        {
            let written = scalar.write(entry.bits, &bytes[entry.end - entry.len..entry.end], out);
            return written.map_err(|error| error.in_field(&index.fields[*at].name));
        }
        self.write_any(index, bytes, out)
    }

    #[inline(never)]
    fn write_any(&mut self, index: &FieldIndex, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        match self {
            Column::Field(field) if index.entries[field.entry].count == 0 => {
                out.extend_from_slice(field.absent.as_ref().map_err(InvalidPayload::clone)?);
            }
            Column::Field(FieldReader { entry, shape, .. }) => {
                shape.write(index, *entry, bytes, out).map_err(|error| error.in_field(&index.fields[*entry].name))?;
            }
            Column::Oneof(oneof, columns) if index.oneofs[*oneof].is_some() => {
                out.push(tag::STRUCT);
                put_len(out, columns.len());
                columns.iter_mut().try_for_each(|column| column.write(index, bytes, out))?;
            }
            Column::Oneof(..) | Column::Missing => out.push(tag::NULL),
        }
        Ok(())
    }
}

impl Shape {
    fn write(&mut self, index: &FieldIndex, at: usize, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let entry = &index.entries[at];
        match self {
            Shape::Scalar(scalar) => scalar.write(entry.bits, &bytes[entry.end - entry.len..entry.end], out),
            Shape::Message(value, _) if entry.count == 1 && entry.wire_type == wire::DELIMITED => {
                value.write(0, &bytes[entry.end - entry.len..entry.end], out)
            }
            // Concatenating messages merges them.
            Shape::Message(value, merged) => {
                merged.clear();
                index.for_each_value(at, bytes, &mut |part| {
                    merged.extend_from_slice(part.bytes);
                    Ok(())
                })?;
                value.write(0, merged, out)
            }
            Shape::Array(value) => {
                out.push(tag::ARRAY);
                put_len(out, entry.count);
                let (start, mut position) = (out.len(), 0);
                index.for_each_value(at, bytes, &mut |item| {
                    value.write(item.bits, item.bytes, out).map_err(|error| error.in_element(position))?;
                    position += 1;
                    check_collection_len(out.len() - start)
                })
            }
            Shape::Map(map) => map.write(index, at, bytes, out),
        }
    }
}

fn check_collection_len(len: usize) -> Result<(), InvalidPayload> {
    leat_values::guard::check_row(len);
    if len > COLLECTION_BYTES_MAX {
        return Err(InvalidPayload::new(format!("with defaults, it has more than {COLLECTION_BYTES_MAX} bytes")));
    }
    Ok(())
}

#[derive(Debug)]
struct MapReader {
    /// Writes the key as a string, and the value.
    entry: MessageReader,
    unsorted: Vec<u8>,
    /// The entries in `unsorted`, each without the tag of its key.
    spans: Vec<Range<usize>>,
}

impl MapReader {
    fn write(&mut self, index: &FieldIndex, at: usize, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let MapReader { entry, unsorted, spans } = self;
        unsorted.clear();
        spans.clear();
        index.for_each_value(at, bytes, &mut |item| {
            let start = unsorted.len();
            entry.write_columns(item.bytes, unsorted)?;
            spans.push(start + 1..unsorted.len());
            check_collection_len(unsorted.len())
        })?;
        // Of the entries with one key, the last is sorted first and is kept.
        let key = |span: &Range<usize>| codec::Reader::new(&unsorted[span.clone()]).bytes().unwrap_or_default();
        spans.sort_unstable_by(|a, b| key(a).cmp(key(b)).then(b.start.cmp(&a.start)));
        spans.dedup_by(|a, b| key(a) == key(b));
        out.push(tag::MAP);
        put_len(out, spans.len());
        spans.iter().for_each(|span| out.extend_from_slice(&unsorted[span.clone()]));
        Ok(())
    }
}

/// Converts one value of a field.
#[derive(Debug)]
enum ValueReader {
    Scalar(ScalarReader),
    Struct(Box<MessageReader>),
    /// Its only column is the value.
    Wrapper(Box<MessageReader>),
    /// A timestamp, date, time or decimal.
    Logical(WellKnown, Type),
}

impl ValueReader {
    fn write(&mut self, bits: u64, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        match self {
            ValueReader::Scalar(scalar) => scalar.write(bits, bytes, out),
            ValueReader::Struct(message) => {
                out.push(tag::STRUCT);
                put_len(out, message.columns.len());
                message.write_columns(bytes, out)
            }
            ValueReader::Wrapper(message) => message.write_columns(bytes, out),
            ValueReader::Logical(meaning, data_type) => scalar::write_logical(*meaning, data_type, bytes, out),
        }
    }
}
