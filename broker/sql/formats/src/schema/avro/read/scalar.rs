//! Reads scalars as the types of their columns.

use std::fmt::Display;
use std::io::Write as _;
use std::ops::RangeInclusive;

use leat_rows::codec::{put_bytes, put_tagged_int, put_value, set_count, tag};
use leat_schema::InvalidPayload;
use leat_schema::avro::binary::{Cursor, Malformed, trim_sign_extension};
use leat_schema::framing::SchemaKey;
use leat_values::decimal::Decimal;
use leat_values::expr::time::DAY_MS;
use leat_values::expr::{format_double, shorten};
use leat_values::logical::widen_float;
use leat_values::value::{Type, Value};

use crate::schema::avro::types::Ratio;
use crate::schema::connect::{self, Converted, Semantic};
use crate::schema::number::{fit_exactly, put_double};
use crate::schema::string::put_utf8;
use crate::{WarningCounter, WarningKind};

/// A conversion other than those of [`Form`](super::Form).
#[derive(Debug)]
pub(super) enum Scalar {
    Null,
    Boolean,
    /// An int or a long.
    Integer {
        ratio: Ratio,
        range: RangeInclusive<i64>,
        data_type: Type,
        dropped: Option<WarningCounter>,
    },
    /// An integer of the reader, which a later schema has promoted to a float or a double.
    WholeNumber {
        is_float: bool,
        data_type: Type,
    },
    ConnectInteger(Semantic, Column),
    ConnectText(Semantic, Column),
    /// Like `Bytes`, with the scale unless that precedes the bytes.
    WideDecimal(Option<usize>, Option<i32>, Column),
    Uuid,
    Duration,
    /// Keeps the shortest digits, unlike `FloatToDouble`.
    Float,
    IntegerToDouble,
    FloatToDouble,
    /// A bytes, or a fixed of this size.
    Bytes(Option<usize>),
    Enum(Vec<Symbol>),
    /// The precision and the scale are the column's.
    Decimal(Number, u8, u8),
    NumberToString(Number),
    BooleanToString,
    FloatToString,
    DoubleToString,
}

/// The conversion of [`Form::Int`](super::Form::Int).
pub(super) static INT: Scalar = Scalar::Integer {
    ratio: Ratio::ONE,
    range: i32::MIN as i64..=i32::MAX as i64,
    data_type: Type::Integer,
    dropped: None,
};

/// The encoding of an exact number.
#[derive(Debug, Clone, Copy)]
pub(super) enum Number {
    Integer,
    Decimal { size: Option<usize>, scale: u8 },
}

/// What the reader makes of a symbol of the writer.
#[derive(Debug)]
pub(super) struct Symbol {
    pub(super) text: String,
    pub(super) warning: Option<WarningCounter>,
}

impl Symbol {
    pub(super) fn read(&self) -> &str {
        self.warning.iter().for_each(WarningCounter::raise);
        &self.text
    }
}

/// The target of a conversion that may be inexact.
#[derive(Debug)]
pub(super) struct Column {
    pub(super) data_type: Type,
    pub(super) dropped: WarningCounter,
    pub(super) nearest: WarningCounter,
}

impl Column {
    fn accept<T>(&self, converted: Option<Converted<T>>, found: impl FnOnce() -> String) -> Result<T, InvalidPayload> {
        let unfit = || InvalidPayload::new(format!("expected {}, found {}", self.data_type, shorten(&found())));
        let (value, warning) = converted.ok_or_else(unfit)?;
        match warning {
            Some(WarningKind::DroppedDigits) => self.dropped.raise(),
            Some(_) => self.nearest.raise(),
            None => {}
        }
        Ok(value)
    }
}

impl Scalar {
    #[inline(never)]
    pub(super) fn read(&self, cursor: &mut Cursor<'_>, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        match self {
            Scalar::Null => out.push(tag::NULL),
            Scalar::Boolean => out.push(if cursor.boolean()? { tag::TRUE } else { tag::FALSE }),
            Scalar::Integer { ratio, range, data_type, dropped } => {
                let raw = cursor.long()?;
                let value = ratio.apply(raw).filter(|value| range.contains(value));
                put_tagged_int(out, value.ok_or_else(|| does_not_fit(&raw, data_type))?);
                dropped.iter().filter(|_| raw % ratio.divisor != 0).for_each(WarningCounter::raise);
            }
            Scalar::WholeNumber { is_float, data_type } => {
                let double = if *is_float { f64::from(cursor.float()?) } else { cursor.double()? };
                let min = if *data_type == Type::Integer { f64::from(i32::MIN) } else { i64::MIN as f64 };
                if double.fract() != 0.0 || !(min..-min).contains(&double) {
                    return Err(does_not_fit(&format_double(double), data_type));
                }
                put_tagged_int(out, double as i64);
            }
            Scalar::ConnectInteger(semantic, column) => {
                let raw = cursor.long()?;
                put_tagged_int(
                    out,
                    column.accept(semantic.convert_int(raw, &column.data_type), || format!("the number {raw}"))?,
                );
            }
            Scalar::ConnectText(semantic, column) => {
                let text = cursor.string()?;
                put_tagged_int(
                    out,
                    column.accept(semantic.convert_text(text, &column.data_type), || format!("'{text}'"))?,
                );
            }
            Scalar::WideDecimal(size, scale, column) => {
                let scale = scale.map_or_else(|| cursor.int(), Ok)?;
                let unscaled = bytes(cursor, *size)?;
                let found = || connect::decimal_text(unscaled, scale).unwrap_or_else(|| "too many digits".to_owned());
                put_value(out, &column.accept(connect::decimal(unscaled, scale, &column.data_type), found)?);
            }
            Scalar::Uuid => put_display(out, &uuid(cursor)?),
            Scalar::Duration => put_tagged_int(out, duration_ms(cursor)?),
            Scalar::Float => put_double(out, widen_float(cursor.float()?)),
            Scalar::IntegerToDouble => put_double(out, cursor.long()? as f64),
            Scalar::FloatToDouble => put_double(out, cursor.float()?.into()),
            Scalar::Bytes(size) => {
                out.push(tag::BYTES);
                put_bytes(out, bytes(cursor, *size)?);
            }
            Scalar::Enum(symbols) => {
                out.push(tag::STRING);
                put_bytes(out, cursor.select(symbols)?.read().as_bytes());
            }
            Scalar::Decimal(number, precision, scale) => {
                let read = number.read(cursor)?;
                let fitted = fit_exactly(read, *precision, *scale);
                put_value(
                    out,
                    &Value::from(fitted.ok_or_else(|| does_not_fit(&read, &Type::Decimal(*precision, *scale)))?),
                );
            }
            Scalar::NumberToString(number) => put_display(out, &number.read(cursor)?),
            Scalar::BooleanToString => put_display(out, &cursor.boolean()?),
            Scalar::FloatToString => {
                // Like Java, this prints the float's own shortest digits, not those of its double.
                let digits = cursor.float()?.to_string();
                put_display(out, &format_double(digits.parse().unwrap_or(f64::NAN)));
            }
            Scalar::DoubleToString => put_display(out, &format_double(cursor.double()?)),
        }
        Ok(())
    }
}

impl Number {
    fn read(self, cursor: &mut Cursor<'_>) -> Result<Decimal, InvalidPayload> {
        let Number::Decimal { size, scale } = self else { return Ok(Decimal::from_int(cursor.long()?)) };
        let bytes = trim_sign_extension(bytes(cursor, size)?);
        let sign = bytes.first().map_or(0, |byte| i128::from(byte.cast_signed() >> 7));
        let unscaled = (bytes.len() <= 16).then(|| bytes.iter().fold(sign, |it, &byte| it << 8 | i128::from(byte)));
        let decimal = unscaled.and_then(|unscaled| Decimal::new(unscaled, scale));
        decimal.ok_or_else(|| {
            InvalidPayload::new("the decimal has more than 38 digits, which a DECIMAL cannot hold: declare a STRING")
        })
    }
}

/// A GUID has the text of a UUID.
pub(super) fn uuid(cursor: &mut Cursor<'_>) -> Result<SchemaKey, Malformed> {
    cursor.fixed(16)?.try_into().map(SchemaKey::Guid).map_err(|_| Malformed::Truncated)
}

fn duration_ms(cursor: &mut Cursor<'_>) -> Result<i64, InvalidPayload> {
    let mut part = || cursor.fixed(4).map(|bytes| bytes.iter().rfold(0_i64, |it, &byte| it << 8 | i64::from(byte)));
    match (part()?, part()?, part()?) {
        (0, days, ms) => Ok(days * DAY_MS + ms),
        _ => Err(InvalidPayload::new("the duration has months, which an INTERVAL cannot hold: declare BYTES")),
    }
}

#[inline]
pub(super) fn bytes<'a>(cursor: &mut Cursor<'a>, size: Option<usize>) -> Result<&'a [u8], Malformed> {
    match size {
        Some(size) => cursor.fixed(size),
        None => cursor.bytes(),
    }
}

#[cold]
fn does_not_fit(value: &dyn Display, data_type: &Type) -> InvalidPayload {
    InvalidPayload::new(format!("expected {data_type}, found the number {value}"))
}

#[inline(always)]
pub(super) fn put_string(out: &mut Vec<u8>, bytes: &[u8]) -> Result<(), Malformed> {
    put_utf8(out, bytes).ok_or(Malformed::Utf8)
}

fn put_display(out: &mut Vec<u8>, value: &dyn Display) {
    out.extend_from_slice(&[tag::STRING, 0]);
    let start = out.len();
    // Writing to a vector does not fail.
    let _ = write!(out, "{value}");
    let len = out.len() - start;
    set_count(out, start, len);
}
