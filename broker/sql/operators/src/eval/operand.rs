//! The result of a subexpression, which borrows from the row where it can.

use std::borrow::Cow;
use std::cmp::Ordering;

use leat_rows::NULL;
use leat_rows::codec::{Reader, put_tagged_int, put_value, tag};
use leat_values::expr::{Pattern, operations};
use leat_values::value::Value;

/// Null, booleans and integers always have their own variants, and never the last three.
#[derive(Debug)]
pub(super) enum Operand<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Encoded(&'a [u8]),
    Constant(&'a Value),
    Computed(Value),
}

impl<'a> Operand<'a> {
    #[inline(always)]
    pub(super) fn from_field(field: &'a [u8]) -> Operand<'a> {
        match field {
            [tag::INT, rest @ ..] => Reader::new(rest).int().map_or(Operand::Null, Operand::Int),
            [] | [tag::NULL, ..] => Operand::Null,
            [tag::FALSE, ..] => Operand::Bool(false),
            [tag::TRUE, ..] => Operand::Bool(true),
            _ => Operand::Encoded(field),
        }
    }

    #[inline(always)]
    pub(super) fn from_constant(value: &'a Value) -> Operand<'a> {
        match *value {
            Value::Null => Operand::Null,
            Value::Bool(bool) => Operand::Bool(bool),
            Value::Int(int) => Operand::Int(int),
            _ => Operand::Constant(value),
        }
    }

    #[inline(always)]
    pub(super) fn from_value(value: Value) -> Operand<'a> {
        match value {
            Value::Null => Operand::Null,
            Value::Bool(bool) => Operand::Bool(bool),
            Value::Int(int) => Operand::Int(int),
            _ => Operand::Computed(value),
        }
    }

    #[inline(always)]
    pub(super) fn from_truth(truth: Option<bool>) -> Operand<'a> {
        truth.map_or(Operand::Null, Operand::Bool)
    }

    #[inline(always)]
    pub(super) fn is_null(&self) -> bool {
        matches!(self, Operand::Null)
    }

    /// Allocates for an encoded string or nested value.
    #[inline(always)]
    pub(super) fn into_value(self) -> Cow<'a, Value> {
        match self {
            Operand::Int(int) => Cow::Owned(Value::Int(int)),
            Operand::Constant(value) => Cow::Borrowed(value),
            Operand::Computed(value) => Cow::Owned(value),
            other => Cow::Owned(other.to_value().into_owned()),
        }
    }

    #[inline]
    fn to_value(&self) -> Cow<'_, Value> {
        match self {
            Operand::Null => Cow::Owned(Value::Null),
            Operand::Bool(bool) => Cow::Owned(Value::Bool(*bool)),
            Operand::Int(int) => Cow::Owned(Value::Int(*int)),
            Operand::Encoded([tag::DOUBLE, double @ ..]) => {
                Cow::Owned(Reader::new(double).double().map_or(Value::Null, Value::Double))
            }
            Operand::Encoded([tag::STRING, text @ ..]) => {
                Cow::Owned(Reader::new(text).string().map_or(Value::Null, Value::string))
            }
            Operand::Encoded([tag::DECIMAL, decimal @ ..]) => {
                Cow::Owned(Reader::new(decimal).decimal().map_or(Value::Null, Value::from))
            }
            Operand::Encoded(field) => Cow::Owned(Reader::new(field).value().unwrap_or_default()),
            Operand::Constant(value) => Cow::Borrowed(value),
            Operand::Computed(value) => Cow::Borrowed(value),
        }
    }

    /// The tag and the content of a string or of bytes.
    #[inline]
    fn content(&self) -> Option<(u8, &[u8])> {
        match self {
            Operand::Encoded([kind @ (tag::STRING | tag::BYTES), rest @ ..]) => {
                Some((*kind, Reader::new(rest).bytes().ok()?))
            }
            Operand::Constant(Value::String(text)) | Operand::Computed(Value::String(text)) => {
                Some((tag::STRING, text.as_bytes()))
            }
            Operand::Constant(Value::Bytes(bytes)) | Operand::Computed(Value::Bytes(bytes)) => {
                Some((tag::BYTES, bytes))
            }
            _ => None,
        }
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        let (tag::STRING, text) = self.content()? else { return None };
        str::from_utf8(text).ok()
    }

    pub(super) fn matches(&self, pattern: &Pattern) -> Option<bool> {
        let (tag::STRING, text) = self.content()? else { return None };
        pattern.is_match_in_bytes(text).or_else(|| Some(pattern.is_match(self.as_str()?)))
    }

    /// See [`operations::compare`].
    #[inline]
    pub(super) fn compare(&self, other: &Operand<'_>) -> Option<Ordering> {
        match (self, other) {
            (Operand::Int(a), Operand::Int(b)) => Some(a.cmp(b)),
            (Operand::Null, _) | (_, Operand::Null) => None,
            _ => self.compare_others(other),
        }
    }

    fn compare_others(&self, other: &Operand<'_>) -> Option<Ordering> {
        match (self.content(), other.content()) {
            (Some(a), Some(b)) => Some(a.cmp(&b)),
            _ => operations::compare(&self.to_value(), &other.to_value()),
        }
    }

    /// A struct's field.
    pub(super) fn field(self, index: usize) -> Operand<'a> {
        self.part(|field| struct_field(field, index), |value| operations::field(value, index))
    }

    /// See [`operations::element`].
    pub(super) fn element(self, position: i64) -> Operand<'a> {
        let encoded = |field| {
            let (mut reader, count) = items(field, tag::ARRAY)?;
            nth(&mut reader, operations::element_index(count, position)?)
        };
        self.part(encoded, |value| operations::element(value, position))
    }

    /// A map's value for a key.
    pub(super) fn entry(self, key: &str) -> Operand<'a> {
        let encoded = |field| {
            let (mut reader, count) = items(field, tag::MAP)?;
            let mut entries = (0..count).map_while(|_| Some((reader.bytes().ok()?, reader.skip_value().ok()?)));
            entries.find(|(other, _)| *other == key.as_bytes()).map(|(_, value)| value)
        };
        self.part(encoded, |value| operations::entry(value, key))
    }

    /// A part of a nested value; null if there is none.
    fn part(
        self,
        of_encoded: impl FnOnce(&'a [u8]) -> Option<&'a [u8]>,
        of_value: impl FnOnce(&Value) -> Option<&Value>,
    ) -> Operand<'a> {
        match self {
            Operand::Encoded(field) => Operand::from_field(of_encoded(field).unwrap_or(NULL)),
            Operand::Constant(value) => of_value(value).map_or(Operand::Null, Operand::from_constant),
            Operand::Computed(value) => Operand::from_value(of_value(&value).cloned().unwrap_or_default()),
            Operand::Null | Operand::Bool(_) | Operand::Int(_) => Operand::Null,
        }
    }

    /// Appends the operand as an encoded field.
    #[inline]
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        match self {
            Operand::Int(int) => put_tagged_int(out, *int),
            Operand::Encoded(field) => out.extend_from_slice(field),
            _ => put_value(out, &self.to_value()),
        }
    }
}

/// Like [`Operand::compare`], for the encoded value that `field` starts with and a constant.
#[inline(always)]
pub(super) fn compare_with_constant(field: &[u8], constant: &Value) -> Option<Ordering> {
    match (field, constant) {
        ([tag::INT, int @ ..], Value::Int(constant)) => Some(Reader::new(int).int().ok()?.cmp(constant)),
        ([tag::DOUBLE, double @ ..], Value::Double(constant)) => {
            Reader::new(double).double().ok()?.partial_cmp(constant)
        }
        ([tag::STRING, text @ ..], Value::String(constant)) => {
            Some(Reader::new(text).bytes().ok()?.cmp(constant.as_bytes()))
        }
        ([tag::DECIMAL, decimal @ ..], Value::Decimal(..)) => {
            Some(Reader::new(decimal).decimal().ok()?.cmp(&constant.as_decimal()?))
        }
        _ => compare_other_with_constant(field, constant),
    }
}

#[inline(never)]
fn compare_other_with_constant(field: &[u8], constant: &Value) -> Option<Ordering> {
    Operand::from_field(Reader::new(field).skip_value().ok()?).compare(&Operand::from_constant(constant))
}

/// A field of an encoded struct.
#[inline]
fn struct_field(encoded: &[u8], index: usize) -> Option<&[u8]> {
    let (mut reader, _) = items(encoded, tag::STRUCT).filter(|(_, count)| index < *count)?;
    nth(&mut reader, index)
}

/// The fields of an encoded struct from an index on, and their number.
#[inline(always)]
pub(super) fn struct_fields_from(encoded: &[u8], index: usize) -> Option<(&[u8], usize)> {
    let (mut reader, count) = items(encoded, tag::STRUCT)?;
    let count = count.checked_sub(index)?;
    for _ in 0..index {
        reader.skip_value().ok()?;
    }
    Some((reader.take(reader.remaining()).ok()?, count))
}

/// A reader of the items of a nested value of this kind, and their count.
#[inline(always)]
fn items(encoded: &[u8], kind: u8) -> Option<(Reader<'_>, usize)> {
    let mut reader = Reader::new(encoded.strip_prefix(&[kind])?);
    let count = reader.len().ok()?;
    Some((reader, count))
}

#[inline(always)]
fn nth<'a>(reader: &mut Reader<'a>, index: usize) -> Option<&'a [u8]> {
    for _ in 0..index {
        reader.skip_value().ok()?;
    }
    reader.skip_value().ok()
}
