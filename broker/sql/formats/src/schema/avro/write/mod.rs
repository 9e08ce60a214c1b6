//! Writes binary fields as payloads with a program that is compiled for one schema.

mod compile;
mod scalar;

use std::ops::Range;

use leat_plan::Mapping;
use leat_rows::codec::{CorruptState, Reader, put_value, tag};
use leat_schema::InvalidPayload;
use leat_schema::avro::Schema;
use leat_schema::avro::binary::{put_bytes, put_len, put_long, remove_len};
use leat_values::decimal::{DIGITS_MAX, Decimal};
use leat_values::expr::cast;
use leat_values::value::{self, Type};

use self::scalar::Scalar;
use crate::Warnings;

/// Writes rows as payloads of one schema.
#[derive(Debug)]
pub(crate) struct Writer(Root);

#[derive(Debug)]
enum Root {
    Unwrapped(Value),
    /// An unwrapped bytes, which is written without its length.
    RawBytes(Value),
    /// The index of the branch, if the record is within a union.
    Wrapped(Option<usize>, Row),
}

impl Writer {
    /// Compiles a writer. A field without a column takes its default, or else null.
    ///
    /// # Errors
    /// A column has no field of a suitable type, or a required field has no column.
    pub(crate) fn new(
        schema: &Schema,
        fields: &[(String, Type)],
        mapping: Mapping,
        warnings: &Warnings,
    ) -> Result<Writer, String> {
        compile::compile(schema, fields, mapping, warnings).map(Writer).map_err(|error| error.to_string())
    }

    /// Appends the payload for one row.
    ///
    /// # Errors
    /// A value does not fit its field. Then `out` may hold a part of the payload.
    pub(crate) fn write(&mut self, fields: &[&[u8]], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let field = |index: usize| fields.get(index).copied().filter(|it| !it.is_empty()).unwrap_or(&[tag::NULL]);
        match &mut self.0 {
            Root::Unwrapped(value) => value.write(field(0), out),
            Root::RawBytes(value) => {
                let start = out.len();
                value.write(field(0), out).map(|()| remove_len(out, start))
            }
            Root::Wrapped(branch, row) => {
                put_branch(out, *branch);
                row.write(&field, out)
            }
        }
    }
}

/// Writes the columns of a row, or the fields of a struct.
#[derive(Debug)]
enum Row {
    Record(Vec<Field>),
    /// The columns are the branches of a union. The index is that of its null.
    Union(Vec<Column>, Option<usize>),
}

#[derive(Debug)]
enum Field {
    Column(Column),
    /// The encoded default.
    Constant(Vec<u8>),
}

#[derive(Debug)]
struct Column {
    index: usize,
    name: String,
    value: Value,
}

/// Writes one binary field.
#[derive(Debug)]
struct Value {
    /// The encoding of null, if it has one.
    null: Option<Vec<u8>>,
    /// The index of the branch for all other values, if the type is a union.
    branch: Option<usize>,
    form: Form,
}

#[derive(Debug)]
enum Form {
    Scalar(Scalar),
    Array(Box<Value>),
    /// A map, or an array of entries, which has the same encoding apart from its keys.
    Map(Key, Box<Value>),
    /// The ranges are a buffer for the spans of the fields.
    Struct(Row, Vec<Range<usize>>),
}

#[derive(Debug)]
enum Key {
    /// The branch, and the largest key if keys are written as integers.
    Plain(Option<usize>, Option<i64>),
    /// The text of a key is parsed as this type.
    Typed(Type, Box<Value>),
}

impl Row {
    fn write<'a>(&mut self, field: &impl Fn(usize) -> &'a [u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        match self {
            Row::Record(fields) => {
                for target in fields {
                    match target {
                        Field::Column(column) => column.write(field(column.index), out)?,
                        Field::Constant(bytes) => out.extend_from_slice(bytes),
                    }
                }
            }
            Row::Union(columns, null_branch) => {
                let mut set = columns.iter_mut().filter(|column| field(column.index) != [tag::NULL]);
                match (set.next(), set.next()) {
                    (Some(column), None) => column.write(field(column.index), out)?,
                    (None, _) => put_len(out, null_branch.ok_or_else(not_nullable)?),
                    (Some(first), Some(second)) => {
                        let reason =
                            format!("{} and {} are both set, but a union has one value", first.name, second.name);
                        return Err(InvalidPayload::new(reason));
                    }
                }
            }
        }
        Ok(())
    }
}

impl Column {
    #[inline(always)]
    fn write(&mut self, field: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        if let Form::Scalar(scalar) = &self.value.form
            && scalar.copy(self.value.branch, field, out)
        {
            return Ok(());
        }
        self.value.write(field, out).map_err(|error| error.in_field(&self.name))
    }
}

impl Value {
    fn write(&mut self, field: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let mut input = Reader::new(field);
        let tag = input.byte().map_err(corrupt)?;
        if tag == tag::NULL {
            out.extend_from_slice(self.null.as_ref().ok_or_else(not_nullable)?);
            return Ok(());
        }
        put_branch(out, self.branch);
        match (&mut self.form, tag) {
            (Form::Scalar(scalar), _) => scalar.write(tag, input, out),
            (Form::Array(item), tag::ARRAY) => write_items(None, item, input, out),
            (Form::Map(key, item), tag::MAP) => write_items(Some(key), item, input, out),
            (Form::Struct(row, spans), tag::STRUCT) => {
                spans.clear();
                for _ in 0..input.len().map_err(corrupt)? {
                    let start = field.len() - input.remaining();
                    spans.push(start..start + input.skip_value().map_err(corrupt)?.len());
                }
                row.write(&|index| spans.get(index).map_or(&[tag::NULL][..], |span| &field[span.clone()]), out)
            }
            _ => Err(wrong_type()),
        }
    }
}

fn write_items(
    mut key: Option<&mut Key>,
    item: &mut Value,
    mut input: Reader<'_>,
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    let count = input.len().map_err(corrupt)?;
    if count > 0 {
        put_len(out, count);
    }
    for index in 0..count {
        if let Some(key) = &mut key {
            key.write(input.string().map_err(corrupt)?, out)?;
        }
        item.write(input.skip_value().map_err(corrupt)?, out).map_err(|error| error.in_element(index))?;
    }
    put_len(out, 0);
    Ok(())
}

impl Key {
    fn write(&mut self, text: &str, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let (branch, integer_max) = match self {
            Key::Plain(branch, integer_max) => (*branch, *integer_max),
            Key::Typed(data_type, writer) => {
                let mut field = Vec::new();
                put_value(&mut field, &parse_key(text, data_type).ok_or_else(wrong_type)?);
                return writer.write(&field, out);
            }
        };
        put_branch(out, branch);
        match integer_max {
            None => put_bytes(out, text.as_bytes()),
            Some(max) => {
                let key = text.parse().ok().filter(|key| (!max..=max).contains(key));
                put_long(out, key.ok_or_else(|| InvalidPayload::new("a key of the map is not an integer in range"))?);
            }
        }
        Ok(())
    }
}

fn parse_key(text: &str, data_type: &Type) -> Option<value::Value> {
    if data_type.in_millis() != Type::Interval {
        return cast(&value::Value::string(text), &Type::String, data_type).ok();
    }
    // The text of an interval is its number of milliseconds.
    let (ms, _) = Decimal::parse_as(text, DIGITS_MAX, if data_type.is_micros() { 3 } else { 0 })?;
    ms.unscaled().try_into().ok().map(value::Value::Int)
}

#[inline(always)]
fn put_branch(out: &mut Vec<u8>, branch: Option<usize>) {
    if let Some(index) = branch {
        put_len(out, index);
    }
}

fn not_nullable() -> InvalidPayload {
    InvalidPayload::new("it is null, which the schema does not allow")
}

fn wrong_type() -> InvalidPayload {
    InvalidPayload::new("the value does not have the type of its column")
}

fn corrupt(CorruptState(reason): CorruptState) -> InvalidPayload {
    InvalidPayload::new(reason)
}
