//! Converts scalars to the types of their fields. A value that is rounded gets a warning.

use std::collections::HashMap;
use std::fmt::Display;

use leat_plan::Mapping;
use leat_rows::codec::{Reader, put_small, put_uint, tag};
use leat_schema::InvalidPayload;
use leat_schema::avro::binary::{put_bytes, put_decimal, put_len, put_long};
use leat_schema::avro::{Kind, LogicalType, NodeId, Schema};
use leat_values::decimal::{DIGITS_MAX, Decimal};
use leat_values::expr::time::DAY_MS;
use leat_values::expr::{format_value, shorten};
use leat_values::logical::widen_float;
use leat_values::value::{Type, Value};

use super::{corrupt, put_branch, wrong_type};
use crate::schema::avro::types::{Meaning, Ratio, fixed_size, is_variable_decimal, semantic};
use crate::schema::number::fit_exactly;
use crate::{WarningCounter, WarningKind};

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
    /// An int or a long.
    Integer {
        ratio: Ratio,
        max: i64,
        dropped: Option<WarningCounter>,
    },
    Float(WarningCounter),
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
    /// Debezium's record of a scale and an unscaled value.
    VariableDecimal,
    Duration,
    /// One of Debezium's strings, for a time of this type.
    IsoText(Type),
    /// A string that the field's own schema encodes: as JSON text, or else as a JSON string.
    Encoded {
        schema: Box<Schema>,
        is_json: bool,
    },
}

impl Target {
    /// The conversions that plans from before feature level 5 lack.
    fn resolved(schema: &Schema, id: NodeId, data_type: &Type) -> Option<Target> {
        let node = &schema[id];
        let encoded = |is_json| Some(Target::Encoded { schema: Box::new(schema.subschema(id).ok()?), is_json });
        match (&node.kind, data_type, node.logical_type) {
            (_, Type::Decimal(..), _) if is_variable_decimal(schema, node) => Some(Target::VariableDecimal),
            (_, Type::Interval, logical_type) => (logical_type? == LogicalType::Duration).then_some(Target::Duration),
            (_, Type::String, Some(LogicalType::Uuid | LogicalType::Decimal { .. })) => encoded(false),
            (Kind::Record(_) | Kind::Array(_) | Kind::Map(_) | Kind::Union(_), Type::String, _) => encoded(true),
            (Kind::String, ..) => semantic(node)?.converts_to(data_type).then(|| Target::IsoText(data_type.clone())),
            _ => None,
        }
    }
}

impl Scalar {
    /// How to write a column as this type, if that is possible.
    pub(super) fn new(
        schema: &Schema,
        id: NodeId,
        data_type: &Type,
        mapping: Mapping,
        counter: &dyn Fn(WarningKind) -> WarningCounter,
    ) -> Option<Scalar> {
        let (node, size) = (&schema[id], fixed_size(&schema[id]));
        let target = match (&node.kind, data_type, Meaning::of(node, mapping)) {
            (_, Type::Null, _) => Target::Nothing,
            (_, Type::Decimal(..) | Type::Integer | Type::BigInt, Meaning::Decimal(precision, scale)) => {
                Target::Decimal {
                    precision: precision.min(DIGITS_MAX.into()) as u8,
                    scale: scale.try_into().ok()?,
                    size,
                }
            }
            (Kind::Int | Kind::Long, _, meaning) => {
                let ratio = meaning.ratio(data_type)?.inverse();
                let max = if matches!(node.kind, Kind::Int) { i32::MAX.into() } else { i64::MAX };
                Target::Integer {
                    ratio,
                    max,
                    dropped: (ratio.divisor > 1).then(|| counter(WarningKind::DroppedDigits)),
                }
            }
            (Kind::Boolean, Type::Boolean, _) => Target::Boolean,
            (Kind::Float, Type::Double, _) => Target::Float(counter(WarningKind::RoundedToFloat)),
            (Kind::Double, Type::Double | Type::Integer, _) => Target::Double,
            (Kind::String, Type::String, _) | (Kind::Bytes, Type::Bytes, _) => Target::Bytes,
            (Kind::Fixed(fixed), Type::Bytes, _) => Target::Fixed(fixed.size),
            (Kind::Enum(enumeration), Type::String, _) => {
                Target::Enum(enumeration.symbols.iter().map(|symbol| symbol.clone().into_bytes()).zip(0..).collect())
            }
            _ if mapping.resolves => Target::resolved(schema, id, data_type)?,
            _ => return None,
        };
        Some(Scalar { target, description: node.to_string() })
    }

    /// The size of the schema that it has copied, in units of a budget.
    pub(super) fn size(&self) -> usize {
        if let Target::Encoded { schema, .. } = &self.target { schema.canonical_text().len() / 256 } else { 0 }
    }

    /// Writes a branch and a binary field if that needs no conversion or check, and returns whether
    /// it did. Avro encodes a long as rows do.
    #[inline(always)]
    pub(super) fn copy(&self, branch: Option<usize>, field: &[u8], out: &mut Vec<u8>) -> bool {
        match (&self.target, field) {
            (Target::Integer { ratio: Ratio::ONE, max: i64::MAX, .. }, [tag::INT, long @ ..]) => {
                put_branch(out, branch);
                put_small(out, long);
            }
            (Target::Double, [tag::DOUBLE, rest @ ..]) if let Some(bits) = rest.first_chunk::<8>() => {
                put_branch(out, branch);
                out.extend_from_slice(bits);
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
            (Target::Integer { ratio, max, dropped }, tag::INT) => {
                let int = input.int().map_err(corrupt)?;
                let scaled = ratio.apply(int).filter(|it| (!*max..=*max).contains(it));
                put_long(out, scaled.ok_or_else(|| self.does_not_fit(&int))?);
                dropped.iter().filter(|_| int % ratio.divisor != 0).for_each(|counter| counter.add(1));
            }
            (Target::Double, tag::DOUBLE) => out.extend_from_slice(input.take(8).map_err(corrupt)?),
            (Target::Double, tag::INT) => out.extend((input.int().map_err(corrupt)? as f64).to_le_bytes()),
            (Target::Float(rounded), tag::DOUBLE) => match input.double().map_err(corrupt)? {
                double if double.is_finite() && (double as f32).is_infinite() => {
                    return Err(self.does_not_fit(&format_args!("{double:e}")));
                }
                double => {
                    rounded.add(u64::from(!double.is_nan() && widen_float(double as f32) != double));
                    out.extend((double as f32).to_le_bytes());
                }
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
            (Target::VariableDecimal, tag::DECIMAL) => {
                let decimal = input.decimal().map_err(corrupt)?.trimmed(0);
                put_long(out, decimal.scale().into());
                put_decimal(out, &decimal.unscaled().to_be_bytes(), None);
            }
            (Target::Duration, tag::INT) => {
                let ms = input.int().map_err(corrupt)?;
                let days =
                    u32::try_from(ms.div_euclid(DAY_MS)).map_err(|_| self.does_not_fit(&format_args!("{ms} ms")))?;
                out.extend([0, days, (ms % DAY_MS) as u32].into_iter().flat_map(u32::to_le_bytes));
            }
            (Target::IsoText(data_type), tag::INT) => {
                let text = format_value(&Value::Int(input.int().map_err(corrupt)?), data_type).replace(' ', "T") + "Z";
                put_bytes(out, text.as_bytes());
            }
            (Target::Encoded { schema, is_json }, tag::STRING) => {
                encode(schema, input.string().map_err(corrupt)?, *is_json, out)?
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

fn encode(schema: &Schema, text: &str, is_json: bool, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
    let invalid = |error: serde_json::Error| {
        InvalidPayload::new(format!("expected JSON text, found '{}': {error}", shorten(text)))
    };
    let json: serde_json::Value = if is_json { serde_json::from_str(text).map_err(invalid)? } else { text.into() };
    let start = out.len();
    schema.encode(&json, out)?;
    if schema.is_raw_bytes() {
        let bytes = out.split_off(start);
        put_bytes(out, &bytes);
    }
    Ok(())
}
