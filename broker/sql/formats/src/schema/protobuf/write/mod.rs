//! Converts binary fields to payloads. Fields are written in the order of their numbers and without
//! proto3's defaults, as Java does, so that equal keys go to the same partition.

mod compile;
mod scalar;

use std::ops::Range;
use std::sync::Arc;

use leat_rows::codec::{self, CorruptState, tag};
use leat_schema::InvalidPayload;
use leat_schema::protobuf::wire::{self, OpenField};
use leat_schema::protobuf::{Enum, Field, Label, WellKnown, missing_required_field};

use self::scalar::Scalar;
use super::annotation;
use super::text::JsonText;
use crate::schema::path_of;
use crate::{WarningCounter, WarningKind, Warnings};

/// Writes the payloads of one message type.
#[derive(Debug)]
pub(crate) struct Writer(Root);

#[derive(Debug)]
enum Root {
    Fields(MessageWriter),
    Unwrapped(Content),
}

impl Writer {
    /// Counts the nulls and digits that the schema cannot hold.
    pub(crate) fn report_to(&mut self, warnings: &Warnings) {
        match &mut self.0 {
            Root::Fields(message) => message.report_to(warnings, ""),
            Root::Unwrapped(content) => content.report_to(warnings, ""),
        }
    }

    /// Appends the payload for these binary fields. After an error, `out` may hold a part of it.
    pub(crate) fn write(&mut self, fields: &[&[u8]], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let column = |index: usize| fields.get(index).copied().unwrap_or_default();
        match &mut self.0 {
            Root::Fields(message) => message.write(&column, out),
            Root::Unwrapped(_) if is_null(column(0)) => Ok(()),
            Root::Unwrapped(content) => content.write(column(0), out),
        }
    }
}

fn is_null(value: &[u8]) -> bool {
    matches!(value, [] | [tag::NULL])
}

#[cold]
fn corrupt(error: CorruptState) -> InvalidPayload {
    InvalidPayload::new(error.to_string())
}

/// The number of items in an array, map or struct, and a reader at the first.
fn items(value: &[u8], expected: u8) -> Result<(usize, codec::Reader<'_>), InvalidPayload> {
    let mut reader = codec::Reader::new(value);
    if reader.byte() != Ok(expected) {
        return Err(corrupt(CorruptState("a value does not have the type of its column")));
    }
    Ok((reader.len().map_err(corrupt)?, reader))
}

#[derive(Debug)]
struct MessageWriter {
    /// Ordered by number.
    sources: Vec<Source>,
    /// Whether each oneof has been written.
    oneofs: Vec<bool>,
}

/// The column that a field is written from.
#[derive(Debug)]
struct Source {
    column: usize,
    /// The position in the column, if that is the struct of a oneof.
    member: Option<usize>,
    writer: FieldWriter,
}

impl MessageWriter {
    fn report_to(&mut self, warnings: &Warnings, parent: &str) {
        for Source { writer, .. } in &mut self.sources {
            let path = path_of(parent, writer.field.parameter(annotation::NAME).unwrap_or(&writer.field.name));
            writer.report_to(warnings, &path);
        }
    }

    fn write<'a>(&mut self, column: &impl Fn(usize) -> &'a [u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        self.oneofs.fill(false);
        for source in &mut self.sources {
            let mut value = column(source.column);
            if let Some(member) = source.member.filter(|_| !is_null(value)) {
                let (_, mut reader) = items(value, tag::STRUCT)?;
                for _ in 0..=member {
                    value = reader.skip_value().map_err(corrupt)?;
                }
            }
            if let Some(oneof) = source.writer.field.oneof.filter(|_| !is_null(value))
                && std::mem::replace(&mut self.oneofs[oneof], true)
            {
                let error =
                    InvalidPayload::new("another field of its oneof is not null either, and only one can be written");
                return Err(error.in_field(&source.writer.field.name));
            }
            source.writer.write(value, out)?;
        }
        Ok(())
    }
}

#[derive(Debug)]
struct FieldWriter {
    field: Field,
    shape: Shape,
    value: ValueWriter,
    /// Counts the nulls of a field that cannot tell them from its default.
    lost_nulls: Option<WarningCounter>,
}

#[derive(Debug)]
enum Shape {
    Single,
    /// With `true`, a null element is written as the default, as Flink does.
    Array(bool),
    /// The writers of an entry's key and value, which take the place of the field's.
    Map(Box<FieldWriter>, Box<FieldWriter>),
}

#[derive(Debug)]
enum ValueWriter {
    Scalar(Option<Arc<Enum>>),
    /// Microseconds in an integer field, which counts milliseconds.
    Millis(Option<WarningCounter>),
    Message(Content),
}

impl FieldWriter {
    fn report_to(&mut self, warnings: &Warnings, path: &str) {
        let kind =
            if self.field.label == Label::Repeated { WarningKind::NullAsEmpty } else { WarningKind::NullAsDefault };
        let loses_nulls = !self.field.has_presence() || self.field.declares_default && self.field.oneof.is_none();
        self.lost_nulls = loses_nulls.then(|| warnings.counter(kind, path));
        match (&mut self.shape, &mut self.value) {
            (Shape::Map(_, item), _) => item.report_to(warnings, path),
            (_, ValueWriter::Millis(dropped)) => *dropped = Some(warnings.counter(WarningKind::DroppedDigits, path)),
            (_, ValueWriter::Message(content)) => content.report_to(warnings, path),
            (_, ValueWriter::Scalar(_)) => {}
        }
    }

    #[inline(always)]
    fn write(&mut self, value: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        if is_null(value) {
            self.lost_nulls.iter().for_each(|counter| counter.add(1));
            return if self.field.label == Label::Required { Err(missing_required_field(&self.field)) } else { Ok(()) };
        }
        let written = match (&self.shape, &self.value) {
            (Shape::Single, ValueWriter::Scalar(None)) if let Ok(scalar) = Scalar::read(value) => {
                scalar.write(&self.field, None, out)
            }
            _ => self.write_present(value, out),
        };
        written.map_err(|error| error.in_field(&self.field.name))
    }

    #[inline(never)]
    fn write_present(&mut self, value: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let field = &self.field;
        match &mut self.shape {
            Shape::Single => self.value.write(field, value, out)?,
            Shape::Array(allows_null) => {
                let (count, mut reader) = items(value, tag::ARRAY)?;
                let packed = (field.is_packed && count > 0).then(|| OpenField::new(out, field.number, wire::DELIMITED));
                for index in 0..count {
                    let written = match reader.skip_value().map_err(corrupt)? {
                        [tag::NULL] if !*allows_null => Err(InvalidPayload::new("a Protobuf list cannot contain null")),
                        item => self.value.write(field, item, out),
                    };
                    written.map_err(|error| error.in_element(index))?;
                }
                packed.into_iter().for_each(|open| open.close(out));
            }
            Shape::Map(key, item) => {
                let (count, mut reader) = items(value, tag::MAP)?;
                for _ in 0..count {
                    let open = OpenField::new(out, field.number, field.kind.wire_type());
                    key.write_key(reader.bytes().map_err(corrupt)?, out)?;
                    item.write(reader.skip_value().map_err(corrupt)?, out)?;
                    open.close(out);
                }
            }
        }
        Ok(())
    }

    fn write_key(&self, text: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let ValueWriter::Message(Content::Wrapper(inner)) = &self.value else {
            return Scalar::of_key(text, self.field.kind)?.write(&self.field, None, out);
        };
        let open = OpenField::new(out, self.field.number, self.field.kind.wire_type());
        inner.write_key(text, out)?;
        open.close(out);
        Ok(())
    }
}

impl ValueWriter {
    /// Null is written as the default.
    fn write(&mut self, field: &Field, value: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        match self {
            ValueWriter::Scalar(enumeration) => {
                Scalar::read(value).map_err(corrupt)?.write(field, enumeration.as_deref(), out)
            }
            ValueWriter::Millis(dropped) => match Scalar::read(value).map_err(corrupt)? {
                Scalar::Int(micros) => {
                    dropped.iter().for_each(|counter| counter.add((micros % 1000 != 0).into()));
                    Scalar::Int(micros.div_euclid(1000)).write(field, None, out)
                }
                null => null.write(field, None, out),
            },
            ValueWriter::Message(content) => {
                let open = OpenField::new(out, field.number, field.kind.wire_type());
                if !is_null(value) {
                    content.write(value, out)?;
                }
                open.close(out);
                Ok(())
            }
        }
    }
}

/// Writes the fields of a message from one value.
#[derive(Debug)]
enum Content {
    /// With a buffer for the spans of the struct's fields.
    Struct(MessageWriter, Vec<Range<usize>>),
    Wrapper(Box<FieldWriter>),
    /// A timestamp, date, time, duration or decimal. With `true`, it counts microseconds.
    Logical(WellKnown, bool),
    Text(Box<JsonText>),
    /// A decimal whose field declares this precision and scale.
    Decimal(u8, u8),
}

impl Content {
    fn report_to(&mut self, warnings: &Warnings, path: &str) {
        match self {
            Content::Struct(message, _) => message.report_to(warnings, path),
            Content::Wrapper(inner) => inner.report_to(warnings, path),
            Content::Logical(..) | Content::Text(_) | Content::Decimal(..) => {}
        }
    }

    fn write(&mut self, value: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        match self {
            Content::Struct(message, spans) => {
                let (count, mut reader) = items(value, tag::STRUCT)?;
                spans.clear();
                for _ in 0..count {
                    let start = value.len() - reader.remaining();
                    spans.push(start..start + reader.skip_value().map_err(corrupt)?.len());
                }
                message.write(&|index| spans.get(index).map_or(&[][..], |span| &value[span.clone()]), out)
            }
            Content::Wrapper(inner) => inner.write(value, out),
            Content::Decimal(precision, scale) => Scalar::read(value)
                .map_err(corrupt)?
                .fit(*precision, *scale)?
                .write_logical(WellKnown::Decimal, false, out),
            Content::Logical(meaning, is_micros) => {
                Scalar::read(value).map_err(corrupt)?.write_logical(*meaning, *is_micros, out)
            }
            Content::Text(message) => match Scalar::read(value).map_err(corrupt)? {
                Scalar::Bytes(text) => message.write(text, out),
                _ => Err(corrupt(CorruptState("a value does not have the type of its column"))),
            },
        }
    }
}
