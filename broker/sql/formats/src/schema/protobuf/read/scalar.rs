//! Converts scalars, and the messages that stand for scalars. What does not fit is an error.

use std::fmt::Display;
use std::sync::Arc;

use leat_plan::{Conventions, Mapping};
use leat_rows::codec::{put_bytes, put_tagged_int, put_value, tag};
use leat_schema::InvalidPayload;
use leat_schema::protobuf::{Enum, Kind, Types, WellKnown, wire};
use leat_values::decimal::Decimal;
use leat_values::expr::{format_double, time};
use leat_values::logical::widen_float;
use leat_values::value::Type;

use crate::WarningCounter;
use crate::schema::number::put_double;
use crate::schema::string::put_utf8;

#[derive(Debug)]
pub(super) enum ScalarReader {
    /// The bits are the value.
    Int64,
    /// The low half of the bits is the value.
    Int32,
    Double,
    /// In its shortest decimal form.
    Float,
    String,
    Bytes,
    /// With the type that was written.
    Enum(Arc<Enum>, Kind, Conventions),
    Other(Kind, Type),
}

impl ScalarReader {
    /// `None` if the field's type cannot be converted to the column's.
    pub(super) fn new(types: &Types, kind: Kind, data_type: &Type, mapping: Mapping) -> Option<ScalarReader> {
        let is_number = kind.is_integer() || matches!(kind, Kind::Enum(_));
        Some(match (kind, data_type) {
            (Kind::Int64 | Kind::Sfixed64, Type::BigInt | Type::Timestamp | Type::Interval) => ScalarReader::Int64,
            (Kind::Int32 | Kind::Sfixed32, Type::BigInt | Type::Integer) => ScalarReader::Int32,
            (Kind::Double, Type::Double) => ScalarReader::Double,
            (Kind::Float, Type::Double) if mapping.conventions == Conventions::Standard => ScalarReader::Float,
            (Kind::String, Type::String) => ScalarReader::String,
            (Kind::Bytes, Type::Bytes) => ScalarReader::Bytes,
            (Kind::Enum(index), Type::String) => {
                ScalarReader::Enum(types.enumeration(index).clone(), kind, mapping.conventions)
            }
            (Kind::Bool, Type::Boolean | Type::String) | (Kind::Float | Kind::Double, Type::Double | Type::String) => {
                ScalarReader::Other(kind, data_type.clone())
            }
            (_, Type::Integer | Type::BigInt) if is_number => ScalarReader::Other(kind, data_type.clone()),
            (_, Type::Timestamp | Type::Date | Type::Time | Type::Decimal(..) | Type::String) if kind.is_integer() => {
                ScalarReader::Other(kind, data_type.clone())
            }
            (_, Type::TimestampMicros | Type::TimeMicros | Type::IntervalMicros) if kind.is_integer() => {
                ScalarReader::Other(kind, data_type.clone())
            }
            _ => return None,
        })
    }

    #[inline(always)]
    pub(super) fn write(&self, bits: u64, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        match self {
            ScalarReader::Int64 => put_tagged_int(out, bits.cast_signed()),
            ScalarReader::Int32 => put_tagged_int(out, (bits as i32).into()),
            ScalarReader::Double => put_double(out, f64::from_bits(bits)),
            ScalarReader::Float => put_double(out, widen_float(f32::from_bits(bits as u32))),
            ScalarReader::String => {
                put_utf8(out, bytes).ok_or_else(|| InvalidPayload::new("the string is not valid UTF-8"))?
            }
            ScalarReader::Bytes => put_tagged_bytes(out, tag::BYTES, bytes),
            ScalarReader::Enum(names, kind, conventions) => {
                write_enum(names, *conventions, kind.decode_integer(bits), out)
            }
            ScalarReader::Other(kind, data_type) => return write_other(*kind, data_type, bits, out),
        }
        Ok(())
    }
}

#[inline(always)]
fn put_tagged_bytes(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    put_bytes(out, bytes);
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    put_tagged_bytes(out, tag::STRING, text.as_bytes());
}

#[cold]
fn unfit(data_type: &Type, found: &dyn Display) -> InvalidPayload {
    InvalidPayload::new(format!("expected {data_type}, found {found}"))
}

/// A number without a name gets the one that each engine's Java classes give it.
#[inline(never)]
fn write_enum(enumeration: &Enum, conventions: Conventions, number: i128, out: &mut Vec<u8>) {
    match (i32::try_from(number).ok().and_then(|number| enumeration.name(number)), conventions) {
        (Some(name), _) => put_string(out, name),
        (None, Conventions::Flink) => put_string(out, "UNRECOGNIZED"),
        (None, Conventions::Ksql | Conventions::Standard) => {
            let name = enumeration.full_name().rsplit('.').next().unwrap_or_default();
            put_string(out, &format!("UNKNOWN_ENUM_VALUE_{name}_{number}"));
        }
    }
}

#[inline(never)]
fn write_other(kind: Kind, data_type: &Type, bits: u64, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
    let float = f32::from_bits(bits as u32);
    match (kind, data_type) {
        (Kind::Bool, Type::Boolean) => out.push(if bits == 0 { tag::FALSE } else { tag::TRUE }),
        (Kind::Bool, _) => put_string(out, if bits == 0 { "false" } else { "true" }),
        (Kind::Float, Type::Double) => put_double(out, float.into()),
        // The text has the digits of the float, and not those of its nearest double.
        (Kind::Float, _) => put_string(out, &format_double(float.to_string().parse().unwrap_or(float.into()))),
        (Kind::Double, _) => put_string(out, &format_double(f64::from_bits(bits))),
        // An integer counts milliseconds, whatever the precision of the column.
        _ if data_type.is_micros() => {
            return write_integer(kind.decode_integer(bits) * 1000, data_type, out);
        }
        _ => return write_integer(kind.decode_integer(bits), data_type, out),
    }
    Ok(())
}

fn write_integer(integer: i128, data_type: &Type, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
    let fitted = match data_type {
        Type::String => {
            put_string(out, itoa::Buffer::new().format(integer));
            return Ok(());
        }
        Type::Decimal(..) => return write_decimal(integer, 0, data_type, out),
        Type::Integer | Type::Date => i32::try_from(integer).ok().map(i64::from),
        Type::Time => i64::try_from(integer).ok().filter(|ms| (0..time::DAY_MS).contains(ms)),
        Type::TimeMicros => i64::try_from(integer).ok().filter(|micros| (0..time::DAY_MICROS).contains(micros)),
        _ => i64::try_from(integer).ok(),
    };
    put_tagged_int(out, fitted.ok_or_else(|| unfit(data_type, &integer))?);
    Ok(())
}

fn write_decimal(unscaled: i128, scale: i32, data_type: &Type, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
    let fit = || {
        let &Type::Decimal(precision, wanted_scale) = data_type else { return None };
        let shift = i64::from(wanted_scale) - i64::from(scale);
        let factor = if unscaled == 0 { 1 } else { 10_i128.checked_pow(shift.unsigned_abs().try_into().ok()?)? };
        let rescaled =
            if shift >= 0 { unscaled.checked_mul(factor) } else { (unscaled % factor == 0).then(|| unscaled / factor) };
        Decimal::new(rescaled?, wanted_scale)?.fit(precision, wanted_scale)
    };
    let decimal = fit().ok_or_else(|| unfit(data_type, &format_args!("{unscaled} with the scale {scale}")))?;
    put_value(out, &decimal.into());
    Ok(())
}

/// Converts a `Timestamp`, `Date`, `TimeOfDay`, `Duration` or `Decimal`.
pub(super) fn write_logical(
    meaning: WellKnown,
    data_type: &Type,
    dropped_digits: &WarningCounter,
    mut rest: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    let (mut numbers, mut digits) = ([0_u64; 4], &[][..]);
    while !rest.is_empty() {
        let field = wire::read_field(&mut rest)?;
        let is_digits = meaning == WellKnown::Decimal && field.number == 1;
        match (numbers.get_mut(field.number as usize - 1), field.wire_type) {
            (None, _) => {}
            (Some(_), wire::DELIMITED) if is_digits => digits = field.bytes,
            (Some(number), wire::VARINT) if !is_digits => *number = field.bits,
            _ => return Err(unfit(data_type, &"a message of another type")),
        }
    }
    let int = |index: usize| i64::from(numbers[index] as i32);
    let in_units = |seconds: i64, nanos: i64| {
        let nanos_per_unit: i64 = if data_type.is_micros() { 1000 } else { 1_000_000 };
        if nanos % nanos_per_unit != 0 {
            dropped_digits.raise();
        }
        i128::from(seconds) * i128::from(1_000_000_000 / nanos_per_unit) + i128::from(nanos / nanos_per_unit)
    };
    let value = match (meaning, int(0), int(1), int(2), int(3)) {
        (WellKnown::Timestamp, _, nanos @ 0..1_000_000_000, ..)
        | (WellKnown::Duration, _, nanos @ -999_999_999..1_000_000_000, ..) => {
            in_units(numbers[0].cast_signed(), nanos)
        }
        (WellKnown::Date, year @ 1..=9999, month @ 1..=12, day @ 1..=31, _)
            if time::civil_from_days(time::days_from_civil(year, month, day)).2 == day =>
        {
            time::days_from_civil(year, month, day).into()
        }
        (WellKnown::TimeOfDay, hours @ 0..24, minutes @ 0..60, seconds @ 0..60, nanos @ 0..1_000_000_000) => {
            in_units((hours * 60 + minutes) * 60 + seconds, nanos)
        }
        (WellKnown::Decimal, ..) => {
            // Big-endian two's complement.
            let sign = if digits.first().is_some_and(|&byte| byte >= 0x80) { -1 } else { 0 };
            let unscaled =
                digits.iter().try_fold(sign, |sum: i128, &byte| Some(sum.checked_mul(256)? + i128::from(byte)));
            let unscaled = unscaled.ok_or_else(|| unfit(data_type, &"more than 38 digits"))?;
            return write_decimal(unscaled, numbers[2] as i32, data_type, out);
        }
        _ => {
            return Err(unfit(
                data_type,
                &format_args!("a {meaning:?} with the fields {:?}", numbers.map(u64::cast_signed)),
            ));
        }
    };
    write_integer(value, data_type, out)
}
