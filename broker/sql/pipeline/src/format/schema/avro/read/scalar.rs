//! Converts scalars to the types of their columns: by Avro's promotions, by ksqlDB's conversions to
//! strings, and between numbers where the value is preserved.

use std::fmt::Display;
use std::io::Write as _;
use std::ops::RangeInclusive;

use leat_schema::InvalidPayload;
use leat_schema::avro::binary::{Cursor, Malformed, trim_sign_extension};
use leat_schema::avro::{Kind, Node};
use leat_values::decimal::Decimal;
use leat_values::expr::format_double;
use leat_values::expr::time::DAY_MS;
use leat_values::value::{Type, Value};

use super::Form;
use crate::codec::{put_bytes, put_int, put_value, set_count, tag};
use crate::format::schema::avro::types::Meaning;
use crate::format::schema::number::{fit_exactly, put_double};

/// A conversion other than those of [`Form`].
#[derive(Debug)]
pub(super) enum Scalar {
    Null,
    Boolean,
    /// An int or a long, divided by `units` and rounded down.
    Integer {
        units: i64,
        range: RangeInclusive<i64>,
        data_type: Type,
    },
    IntegerToDouble,
    FloatToDouble,
    /// A bytes, or a fixed of this size.
    Bytes(Option<usize>),
    Enum(Vec<String>),
    /// The precision and the scale are the column's.
    Decimal(Number, u8, u8),
    NumberToString(Number),
    BooleanToString,
    FloatToString,
    DoubleToString,
}

/// The conversion of [`Form::Int`].
pub(super) static INT: Scalar =
    Scalar::Integer { units: 1, range: i32::MIN as i64..=i32::MAX as i64, data_type: Type::Integer };

/// The encoding of an exact number.
#[derive(Debug, Clone, Copy)]
pub(super) enum Number {
    Integer,
    Decimal { size: Option<usize>, scale: u8 },
}

/// How to read a scalar as this type, if that is possible.
pub(super) fn conversion(node: &Node, data_type: &Type) -> Option<Form> {
    let meaning = Meaning::of(node);
    let size = if let Kind::Fixed(fixed) = &node.kind { Some(fixed.size) } else { None };
    let number = match (meaning, &node.kind) {
        (Meaning::Decimal(_, scale), _) => Some(Number::Decimal { size, scale: scale.try_into().ok()? }),
        (_, Kind::Int | Kind::Long) => Some(Number::Integer),
        _ => None,
    };
    Some(Form::Scalar(match (&node.kind, data_type, number) {
        (Kind::Null, ..) => Scalar::Null,
        (_, Type::Decimal(precision, scale), Some(number)) => Scalar::Decimal(number, *precision, *scale),
        (_, Type::String, Some(number)) => Scalar::NumberToString(number),
        (Kind::Int | Kind::Long, Type::Double, _) => Scalar::IntegerToDouble,
        (Kind::Int | Kind::Long, ..) => {
            let units = meaning.units_per(data_type)?;
            let range = match data_type {
                Type::Integer if units == 1 => return Some(Form::Int),
                Type::Integer | Type::Date => i32::MIN.into()..=i32::MAX.into(),
                Type::Time => 0..=DAY_MS - 1,
                _ if units == 1 => return Some(Form::Long),
                _ => i64::MIN..=i64::MAX,
            };
            Scalar::Integer { units, range, data_type: data_type.clone() }
        }
        (Kind::Double, Type::Double, _) => return Some(Form::Double),
        (Kind::String | Kind::Bytes, Type::String, _) => return Some(Form::String),
        (Kind::Boolean, Type::Boolean, _) => Scalar::Boolean,
        (Kind::Float, Type::Double, _) => Scalar::FloatToDouble,
        (Kind::Bytes | Kind::String | Kind::Fixed(_), Type::Bytes, _) => Scalar::Bytes(size),
        (Kind::Enum(enumeration), Type::String, _) => Scalar::Enum(enumeration.symbols.clone()),
        (Kind::Boolean, Type::String, _) => Scalar::BooleanToString,
        (Kind::Float, Type::String, _) => Scalar::FloatToString,
        (Kind::Double, Type::String, _) => Scalar::DoubleToString,
        _ => return None,
    }))
}

impl Scalar {
    #[inline(never)]
    pub(super) fn read(&self, cursor: &mut Cursor<'_>, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        match self {
            Scalar::Null => out.push(tag::NULL),
            Scalar::Boolean => out.push(if cursor.boolean()? { tag::TRUE } else { tag::FALSE }),
            Scalar::Integer { units, range, data_type } => {
                let raw = cursor.long()?;
                let value = if *units == 1 { raw } else { raw.div_euclid(*units) };
                if !range.contains(&value) {
                    return Err(does_not_fit(&raw, data_type));
                }
                out.push(tag::INT);
                put_int(out, value);
            }
            Scalar::IntegerToDouble => put_double(out, cursor.long()? as f64),
            Scalar::FloatToDouble => put_double(out, cursor.float()?.into()),
            Scalar::Bytes(size) => {
                out.push(tag::BYTES);
                put_bytes(out, bytes(cursor, *size)?);
            }
            Scalar::Enum(symbols) => {
                out.push(tag::STRING);
                put_bytes(out, cursor.select(symbols)?.as_bytes());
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
        decimal.ok_or_else(|| InvalidPayload::new("the decimal has more than 38 digits, which SQL cannot hold"))
    }
}

#[inline]
fn bytes<'a>(cursor: &mut Cursor<'a>, size: Option<usize>) -> Result<&'a [u8], Malformed> {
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
    if !bytes.is_ascii() && std::str::from_utf8(bytes).is_err() {
        return Err(Malformed::Utf8);
    }
    out.push(tag::STRING);
    put_bytes(out, bytes);
    Ok(())
}

fn put_display(out: &mut Vec<u8>, value: &dyn Display) {
    out.extend_from_slice(&[tag::STRING, 0]);
    let start = out.len();
    // Writing to a vector does not fail.
    let _ = write!(out, "{value}");
    let len = out.len() - start;
    set_count(out, start, len);
}
