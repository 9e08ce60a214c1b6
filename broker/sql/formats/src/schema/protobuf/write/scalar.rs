//! Writes scalars, and the messages that stand for scalars. A value that does not fit is an error.

use leat_rows::codec::{self, CorruptState, tag};
use leat_schema::InvalidPayload;
use leat_schema::protobuf::{Enum, Field, Kind, Label, WellKnown, wire};
use leat_values::decimal::Decimal;
use leat_values::expr::time;

use crate::schema::number::fit_exactly;

/// A binary field that is not nested.
#[derive(Debug, Clone, Copy)]
pub(super) enum Scalar<'a> {
    Null,
    Bool(bool),
    Int(i128),
    Double(f64),
    /// A string or bytes.
    Bytes(&'a [u8]),
    Decimal(Decimal),
}

impl<'a> Scalar<'a> {
    #[inline(always)]
    pub(super) fn read(value: &'a [u8]) -> Result<Scalar<'a>, CorruptState> {
        let mut reader = codec::Reader::new(value);
        Ok(match reader.byte()? {
            tag::NULL => Scalar::Null,
            tag::FALSE => Scalar::Bool(false),
            tag::TRUE => Scalar::Bool(true),
            tag::INT => Scalar::Int(reader.int()?.into()),
            tag::DOUBLE => Scalar::Double(reader.double()?),
            tag::STRING | tag::BYTES => Scalar::Bytes(reader.bytes()?),
            tag::DECIMAL => Scalar::Decimal(reader.decimal()?),
            _ => return Err(CorruptState("a value does not have the type of its column")),
        })
    }

    /// Parses the text of a map's key for a field of this type.
    pub(super) fn of_key(bytes: &'a [u8], kind: Kind) -> Result<Scalar<'a>, InvalidPayload> {
        if kind == Kind::String {
            return Ok(Scalar::Bytes(bytes));
        }
        let text = String::from_utf8_lossy(bytes);
        let key =
            if kind == Kind::Bool { text.parse().ok().map(Scalar::Bool) } else { text.parse().ok().map(Scalar::Int) };
        key.ok_or_else(|| InvalidPayload::new(format!("expected a key of {}, found \"{text:.80}\"", name_of(kind))))
    }

    /// Null is written as the field's default.
    #[inline(always)]
    pub(super) fn write(
        self,
        field: &Field,
        enumeration: Option<&Enum>,
        out: &mut Vec<u8>,
    ) -> Result<(), InvalidPayload> {
        let (kind, mut bytes) = (field.kind, &[][..]);
        let overflow = |found: String| InvalidPayload::new(format!("{found} is out of the range of {}", name_of(kind)));
        let integer = |int: i128| kind.encode_integer(int).ok_or_else(|| overflow(int.to_string()));
        let bits = match (self, enumeration) {
            (Scalar::Null, _) => field.default_value().bits,
            (Scalar::Bool(bool), _) => bool.into(),
            (Scalar::Int(int), _) if kind == Kind::Double => (int as f64).to_bits(),
            (Scalar::Int(int), _) if kind == Kind::Int64 && i64::try_from(int).is_ok() => int as u64,
            (Scalar::Int(int), _) => integer(int)?,
            (Scalar::Decimal(decimal), _) => integer(decimal.truncated())?,
            (Scalar::Double(double), _) => kind.encode_float(double).ok_or_else(|| overflow(format!("{double:?}")))?,
            (Scalar::Bytes(name), Some(enumeration)) => enumeration.encode(&String::from_utf8_lossy(name))?,
            (Scalar::Bytes(content), None) => {
                bytes = content;
                0
            }
        };
        if field.is_packed {
            wire::put_value(out, kind.wire_type(), bits, bytes);
        } else if bits != 0 || !bytes.is_empty() || field.label == Label::Repeated || field.has_presence() {
            put_field(out, field.number, kind.wire_type(), bits, bytes);
        }
        Ok(())
    }

    /// Gives a decimal this precision and scale, unless that would change it.
    pub(super) fn fit(self, precision: u8, scale: u8) -> Result<Scalar<'a>, InvalidPayload> {
        let Scalar::Decimal(decimal) = self else { return Ok(self) };
        let unfit = || InvalidPayload::new(format!("{decimal} does not fit the field's DECIMAL({precision}, {scale})"));
        fit_exactly(decimal, precision, scale).map(Scalar::Decimal).ok_or_else(unfit)
    }

    /// Appends the fields of a `Timestamp`, `Date`, `TimeOfDay`, `Duration` or `Decimal`.
    pub(super) fn write_logical(
        self,
        meaning: WellKnown,
        is_micros: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), InvalidPayload> {
        let int = match self {
            Scalar::Int(int) => int as i64,
            Scalar::Decimal(decimal) => {
                write_decimal(decimal, out);
                return Ok(());
            }
            _ => return Err(InvalidPayload::new(format!("expected a {meaning:?}, found {self:?}"))),
        };
        let units: i64 = if is_micros { 1_000_000 } else { 1000 };
        let (seconds, nanos) = (int.div_euclid(units), int.rem_euclid(units) * (1_000_000_000 / units));
        // Protobuf's libraries reject times outside of the years 1 to 9999, and longer durations.
        let numbers = match (meaning, seconds) {
            (WellKnown::Timestamp, -62_135_596_800..253_402_300_800) => [seconds, nanos, 0, 0],
            (WellKnown::Date, _) if (-719_162..2_932_897).contains(&int) => {
                let (year, month, day) = time::civil_from_days(int);
                [year, month, day, 0]
            }
            (WellKnown::TimeOfDay, 0..86_400) => [seconds / 3600, seconds / 60 % 60, seconds % 60, nanos],
            (WellKnown::Duration, -315_576_000_000..=315_576_000_000) => {
                [int / units, int % units * (1_000_000_000 / units), 0, 0]
            }
            _ => return Err(InvalidPayload::new(format!("{int} is out of the range of a Protobuf {meaning:?}"))),
        };
        (1..).zip(numbers).for_each(|(number, value)| wire::put_nonzero(out, number, value));
        Ok(())
    }
}

/// Like [`wire::put_field`], but writes a tag of one byte and the varint after it as one word.
#[inline(always)]
fn put_field(out: &mut Vec<u8>, number: u32, wire_type: u8, bits: u64, bytes: &[u8]) {
    let tag = (number as u8) << 3 | wire_type;
    match (number, wire_type) {
        (..16, wire::VARINT) => codec::put_tagged_uint(out, tag, bits),
        (..16, wire::DELIMITED) => {
            codec::put_tagged_len(out, tag, bytes.len());
            codec::put_small(out, bytes);
        }
        _ => wire::put_field(out, number, wire_type, bits, bytes),
    }
}

#[cold]
fn name_of(kind: Kind) -> String {
    if matches!(kind, Kind::Enum(_)) { "an enum".to_owned() } else { format!("{kind:?}").to_ascii_lowercase() }
}

/// The shortest two's complement, and the number of its digits as the precision, as Java has them.
fn write_decimal(decimal: Decimal, out: &mut Vec<u8>) {
    let unscaled = decimal.unscaled();
    let redundant_bytes = ((unscaled ^ unscaled >> 127).leading_zeros() as usize - 1) / 8;
    wire::put_field(out, 1, wire::DELIMITED, 0, &unscaled.to_be_bytes()[redundant_bytes..]);
    wire::put_nonzero(out, 2, unscaled.unsigned_abs().checked_ilog10().map_or(1, |log| i64::from(log) + 1));
    wire::put_nonzero(out, 3, decimal.scale().into());
}
