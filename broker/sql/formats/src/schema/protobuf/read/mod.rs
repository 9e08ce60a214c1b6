//! Converts payloads to binary fields, without allocating unless a column is JSON text.
//!
//! A message is read in two steps. One pass over its bytes notes where the wanted fields are, which
//! settles which value is the last and which member of a oneof is set. Then each column is written
//! from those notes, so the fields of a struct come out in their order.

mod alignment;
mod compile;
mod index;
mod lockstep;
mod resolve;
mod scalar;

use std::ops::Range;

use leat_rows::codec::{self, put_len, tag};
use leat_schema::InvalidPayload;
use leat_schema::protobuf::WellKnown;
use leat_schema::protobuf::wire::{self, WireField};
use leat_values::value::Type;

pub(in crate::schema) use self::alignment::align;
use self::index::{Entry, FieldIndex};
use self::scalar::ScalarReader;
use super::text::JsonText;
use crate::WarningCounter;

/// The length of one list or map as a binary field. Defaults make it longer than its payload, by a
/// factor that the writer's schema controls.
const COLLECTION_BYTES_MAX: usize = 64 << 20;

/// Reads the payloads of one message type.
#[derive(Debug)]
pub(crate) struct Reader(Root);

#[derive(Debug)]
enum Root {
    /// With the span of each column.
    Fields(MessageReader, Vec<usize>),
    Unwrapped(ValueReader, usize),
}

impl Reader {
    /// Appends the columns to `out`, and sets their spans.
    #[inline]
    pub(crate) fn read(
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

#[derive(Debug)]
enum Column {
    /// The binary field for a column that the writer's schema lacks.
    Constant(Vec<u8>),
    Field(FieldReader),
    Oneof(OneofReader),
    /// Each record gets a warning.
    Counted(WarningCounter, Box<Column>),
}

#[derive(Debug)]
struct OneofReader {
    /// The fields of its struct.
    columns: Vec<Column>,
    /// The entries of its members, and of those that only the writer knows.
    members: Vec<usize>,
    unknown: Vec<(usize, WarningCounter)>,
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
    /// A list that is one value for the reader: the last scalar, or the merged messages.
    Last(Box<Shape>, WarningCounter),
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
            Column::Oneof(OneofReader { columns, members, .. })
                if members.iter().any(|&at| index.entries[at].count > 0) =>
            {
                out.push(tag::STRUCT);
                put_len(out, columns.len());
                columns.iter_mut().try_for_each(|column| column.write(index, bytes, out))?;
            }
            Column::Oneof(oneof) => {
                oneof.unknown.iter().filter(|it| index.entries[it.0].count > 0).for_each(|it| it.1.raise());
                out.push(tag::NULL);
            }
            Column::Constant(field) => out.extend_from_slice(field),
            Column::Counted(counter, column) => {
                counter.raise();
                column.write_any(index, bytes, out)?;
            }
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
            Shape::Last(shape, counter) => {
                if entry.count > 1 {
                    counter.raise();
                }
                let Shape::Scalar(scalar) = &**shape else { return shape.write(index, at, bytes, out) };
                let mut last = WireField::default();
                index.for_each_value(at, bytes, &mut |item| {
                    last = item;
                    Ok(())
                })?;
                scalar.write(last.bits, last.bytes, out)
            }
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
    /// A timestamp, date, time, duration or decimal, with the counter of dropped digits.
    Logical(WellKnown, Type, WarningCounter),
    Text(Box<JsonText>),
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
            ValueReader::Logical(meaning, data_type, dropped) => {
                scalar::write_logical(*meaning, data_type, dropped, bytes, out)
            }
            ValueReader::Text(text) => text.read(bytes, out),
        }
    }
}
