//! Converts scalars to the types of their fields. Only a double that becomes a float is rounded.

use std::collections::HashMap;
use std::fmt::Display;

use leat_schema::InvalidPayload;
use leat_schema::avro::binary::{put_bytes, put_decimal, put_len, put_long};
use leat_schema::avro::{Kind, Node};
use leat_values::decimal::{DIGITS_MAX, Decimal};
use leat_values::expr::shorten;
use leat_values::value::Type;

use super::{corrupt, put_branch, wrong_type};
use crate::codec::{Reader, put_small, put_uint, tag};
use crate::format::schema::avro::types::Meaning;
use crate::format::schema::number::fit_exactly;

#[derive(Debug)]
pub(super) struct Scalar {
    target: Target,
    /// The field's type, for errors.
    description: String,
}

#[derive(Debug)]
enum Target {
    /// The column is always null.
    Nothing,
    Boolean,
    /// An int or a long, multiplied by `units`.
    Integer {
        units: i64,
        max: i64,
    },
    Float,
    Double,
    /// A bytes or a string.
    Bytes,
    Fixed(usize),
    Enum(HashMap<Vec<u8>, usize>),
    /// A bytes, or a fixed of `size`.
    Decimal {
        precision: u8,
        scale: u8,
        size: Option<usize>,
    },
}

impl Scalar {
    /// How to write a column as this type, if that is possible.
    pub(super) fn new(node: &Node, data_type: &Type) -> Option<Scalar> {
        let size = if let Kind::Fixed(fixed) = &node.kind { Some(fixed.size) } else { None };
        let target = match (&node.kind, data_type, Meaning::of(node)) {
            (_, Type::Null, _) => Target::Nothing,
            (_, Type::Decimal(..) | Type::Integer | Type::BigInt, Meaning::Decimal(precision, scale)) => {
                Target::Decimal {
                    precision: precision.min(DIGITS_MAX.into()) as u8,
                    scale: scale.try_into().ok()?,
                    size,
                }
            }
            (Kind::Int, _, meaning) => Target::Integer { units: meaning.units_per(data_type)?, max: i32::MAX.into() },
            (Kind::Long, _, meaning) => Target::Integer { units: meaning.units_per(data_type)?, max: i64::MAX },
            (Kind::Boolean, Type::Boolean, _) => Target::Boolean,
            (Kind::Float, Type::Double, _) => Target::Float,
            (Kind::Double, Type::Double | Type::Integer, _) => Target::Double,
            (Kind::String, Type::String, _) | (Kind::Bytes, Type::Bytes, _) => Target::Bytes,
            (Kind::Fixed(fixed), Type::Bytes, _) => Target::Fixed(fixed.size),
            (Kind::Enum(enumeration), Type::String, _) => {
                Target::Enum(enumeration.symbols.iter().map(|symbol| symbol.clone().into_bytes()).zip(0..).collect())
            }
            _ => return None,
        };
        Some(Scalar { target, description: node.to_string() })
    }

    /// Writes a branch and a binary field if that needs no conversion or check, and returns whether
    /// it did. Avro encodes a long as rows do.
    #[inline(always)]
    pub(super) fn copy(&self, branch: Option<usize>, field: &[u8], out: &mut Vec<u8>) -> bool {
        match (&self.target, field) {
            (Target::Integer { units: 1, max: i64::MAX }, [tag::INT, long @ ..]) => {
                put_branch(out, branch);
                put_small(out, long);
            }
            (Target::Bytes, [tag::STRING | tag::BYTES, rest @ ..]) if let Ok(bytes) = Reader::new(rest).bytes() => {
                put_branch(out, branch);
                put_uint(out, 2 * bytes.len() as u64);
                put_small(out, bytes);
            }
            _ => return false,
        }
        true
    }

    /// Writes the binary field that has this tag and continues with `input`.
    pub(super) fn write(&self, tag: u8, mut input: Reader<'_>, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        match (&self.target, tag) {
            (Target::Boolean, tag::FALSE | tag::TRUE) => out.push((tag == tag::TRUE).into()),
            (Target::Integer { units, max }, tag::INT) => {
                let int = input.int().map_err(corrupt)?;
                let scaled = int.checked_mul(*units).filter(|it| (!*max..=*max).contains(it));
                put_long(out, scaled.ok_or_else(|| self.does_not_fit(&int))?);
            }
            (Target::Double, tag::DOUBLE) => out.extend_from_slice(input.take(8).map_err(corrupt)?),
            (Target::Double, tag::INT) => out.extend((input.int().map_err(corrupt)? as f64).to_le_bytes()),
            (Target::Float, tag::DOUBLE) => match input.double().map_err(corrupt)? {
                double if double.is_finite() && (double as f32).is_infinite() => {
                    return Err(self.does_not_fit(&format_args!("{double:e}")));
                }
                double => out.extend((double as f32).to_le_bytes()),
            },
            (Target::Bytes, tag::STRING | tag::BYTES) => put_bytes(out, input.bytes().map_err(corrupt)?),
            (Target::Fixed(size), tag::BYTES) => match input.bytes().map_err(corrupt)? {
                bytes if bytes.len() == *size => out.extend_from_slice(bytes),
                bytes => return Err(self.does_not_fit(&format_args!("{} bytes, only {size}", bytes.len()))),
            },
            (Target::Enum(indexes), tag::STRING) => {
                let symbol = input.bytes().map_err(corrupt)?;
                let unknown = || self.does_not_fit(&format_args!("'{}'", shorten(&String::from_utf8_lossy(symbol))));
                put_len(out, *indexes.get(symbol).ok_or_else(unknown)?);
            }
            (Target::Decimal { precision, scale, size }, tag::DECIMAL | tag::INT) => {
                let decimal = if tag == tag::INT { input.int().map(Decimal::from_int) } else { input.decimal() };
                let decimal = decimal.map_err(corrupt)?;
                let fitted = fit_exactly(decimal, *precision, *scale).ok_or_else(|| self.does_not_fit(&decimal))?;
                put_decimal(out, &fitted.unscaled().to_be_bytes(), *size);
            }
            _ => return Err(wrong_type()),
        }
        Ok(())
    }

    #[cold]
    fn does_not_fit(&self, value: &dyn Display) -> InvalidPayload {
        InvalidPayload::new(format!("Avro's {} cannot hold {value}", self.description))
    }
}
