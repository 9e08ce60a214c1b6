//! Formats a batch of a column's values into one buffer, from which the rows borrow.
//! It leaves rare types, long strings and every value with a loss to `logical`.

use std::io::Write;
use std::ops::Range;

use leat_values::logical::{LogicalType, widen_float};

use super::super::block::{Kind, Scalar};
use super::super::value::Typed;
use super::cursor::Stored;
use super::leaf::Leaf;

const STRING_BYTES_MAX: usize = 256;
const MILLION: i64 = 1_000_000;
const DAY_MICROS: i64 = 86_400 * MILLION;
/// The years 1 to 9999, in days since 1970.
const DAYS: std::ops::RangeInclusive<i64> = -719_162..=2_932_896;

#[derive(Clone, Copy)]
pub(super) enum Format {
    Boolean,
    Integer { min: i64, max: i64 },
    Float,
    Decimal { precision: u8, scale: u8 },
    String,
    Date,
    Timestamp { unit_nanos: i64, is_utc: bool },
}

impl Format {
    pub(super) fn of(leaf: &Leaf) -> Option<Self> {
        use LogicalType as L;
        let unit_nanos = i64::try_from(leaf.unit_nanos).ok()?;
        Some(match leaf.logical {
            L::Decimal(precision, scale @ 0..=18) if scale <= precision => Format::Decimal { precision, scale },
            _ if leaf.is_parsed || leaf.scale.is_some() => return None,
            L::Boolean => Format::Boolean,
            L::Float | L::Double => Format::Float,
            L::String => Format::String,
            L::Date => Format::Date,
            L::Timestamp | L::TimestampMicros => Format::Timestamp { unit_nanos, is_utc: true },
            L::LocalTimestamp | L::LocalTimestampMicros => Format::Timestamp { unit_nanos, is_utc: false },
            _ => {
                let (min, max) = leaf.logical.integer_range()?;
                Format::Integer { min: i64::try_from(min).ok()?, max: i64::try_from(max).unwrap_or(i64::MAX) }
            }
        })
    }

    /// Writes nothing for a value that is left to `logical`. Without `FORMATS`, any other value but
    /// a string is only checked, and becomes a placeholder.
    #[inline(always)]
    fn write<const FORMATS: bool>(self, stored: Stored<'_>, into: &mut Vec<u8>) -> Option<()> {
        let written = match (self, stored) {
            (Format::Boolean, Stored::Boolean(value)) => {
                FORMATS.then(|| into.extend_from_slice(if value { b"true" } else { b"false" }))
            }
            (Format::Integer { min, max }, Stored::Integer(value)) if (min..=max).contains(&value) => {
                FORMATS.then(|| write_decimal(value, 0, into))
            }
            (Format::Float, Stored::Float(value)) if value.is_finite() => {
                FORMATS.then(|| write_double(widen_float(value), into))
            }
            (Format::Float, Stored::Double(value)) if value.is_finite() => FORMATS.then(|| write_double(value, into)),
            (Format::Decimal { precision, scale }, _) => {
                let fits = |value: &i64| value.unsigned_abs().checked_ilog10().unwrap_or(0) < u32::from(precision);
                let value = unscaled(stored).filter(fits)?;
                FORMATS.then(|| write_decimal(value, u32::from(scale), into))
            }
            (Format::String, Stored::Bytes(bytes))
                if bytes.len() <= STRING_BYTES_MAX && (bytes.is_ascii() || str::from_utf8(bytes).is_ok()) =>
            {
                into.extend_from_slice(bytes);
                Some(())
            }
            (Format::Date, Stored::Integer(days)) if DAYS.contains(&days) => FORMATS.then(|| write_date(days, into)),
            (Format::Timestamp { unit_nanos, is_utc }, Stored::Integer(value)) => {
                // Nanoseconds of 64 bits are within `DAYS`.
                let micros = value.checked_mul(unit_nanos).filter(|nanos| nanos % 1_000 == 0)? / 1_000;
                FORMATS.then(|| {
                    write_date(micros.div_euclid(DAY_MICROS), into);
                    write_time(micros.rem_euclid(DAY_MICROS), into);
                    into.extend(is_utc.then_some(b'Z'));
                })
            }
            _ => return None,
        };
        if written.is_none() {
            into.push(b'0');
        }
        Some(())
    }
}

#[derive(Default)]
pub(super) struct Texts {
    text: String,
    /// Where each value starts, and where the last one ends.
    offsets: Vec<usize>,
    is_quoted: bool,
    pub(super) skips_formatting: bool,
}

impl Texts {
    /// Returns whether no value is left to `logical`. All after the first `count_max` are, because
    /// a list can repeat a dictionary's string millions of times before its row's size is checked.
    pub(super) fn fill<'a>(
        &mut self,
        format: Format,
        values: impl ExactSizeIterator<Item = Stored<'a>>,
        count_max: usize,
    ) -> bool {
        let (mut text, mut is_complete) = (std::mem::take(&mut self.text).into_bytes(), values.len() <= count_max);
        text.clear();
        self.offsets.clear();
        self.offsets.push(0);
        for value in values.take(count_max) {
            is_complete &= match self.skips_formatting {
                true => format.write::<false>(value, &mut text).is_some(),
                false => format.write::<true>(value, &mut text).is_some(),
            };
            self.offsets.push(text.len());
        }
        self.text = String::from_utf8(text).expect("each value is UTF-8");
        self.is_quoted = matches!(format, Format::String | Format::Date | Format::Timestamp { .. });
        is_complete
    }

    /// Appends some values to the `text` of a block, and sets one of `cells` for each.
    pub(super) fn store<'a>(
        &self,
        values: Range<usize>,
        text: &mut String,
        cells: impl Iterator<Item = &'a mut Scalar>,
    ) {
        let (first, base) = (self.offsets[values.start], text.len());
        let kind = if self.is_quoted { Kind::Quoted } else { Kind::Bare };
        text.push_str(&self.text[first..self.offsets[values.end]]);
        let mut start = base;
        for (cell, offset) in cells.zip(&self.offsets[values.start + 1..]) {
            let end = base + offset - first;
            *cell = Scalar::new(kind, start..end);
            start = end;
        }
    }

    #[inline]
    pub(super) fn get(&self, index: usize) -> Option<Typed<'_>> {
        let &[start, end] = self.offsets.get(index..)?.first_chunk::<2>()?;
        let text = self.text.get(start..end).filter(|text| !text.is_empty())?;
        Some(if self.is_quoted { Typed::quoted(text) } else { Typed::bare(text) })
    }
}

fn unscaled(stored: Stored<'_>) -> Option<i64> {
    match stored {
        Stored::Integer(value) => Some(value),
        Stored::Bytes([first, rest @ ..]) if rest.len() < 16 => {
            let high = i128::from(first.cast_signed());
            i64::try_from(rest.iter().fold(high, |value, &byte| (value << 8) | i128::from(byte))).ok()
        }
        _ => None,
    }
}

/// `scale` is at most 18.
#[inline(always)]
fn write_decimal(value: i64, scale: u32, into: &mut Vec<u8>) {
    if value < 0 {
        into.push(b'-');
    }
    let (magnitude, unit) = (value.unsigned_abs(), 10_u64.pow(scale));
    write_digits(magnitude / unit, 1, into);
    if scale > 0 {
        into.push(b'.');
        write_digits(magnitude % unit, scale, into);
    }
}

/// Pads `number` with zeros to `width`, which is not 0.
fn write_digits(mut number: u64, mut width: u32, into: &mut Vec<u8>) {
    const EIGHT_DIGITS: u64 = 100_000_000;
    if number >= EIGHT_DIGITS || width > 8 {
        write_digits(number / EIGHT_DIGITS, width.max(9) - 8, into);
        (number, width) = (number % EIGHT_DIGITS, 8);
    }
    // Each step halves the lanes of a word, and divides all of them with one multiplication.
    let fours = (number / 10_000) | ((number % 10_000) << 32);
    let hundreds = ((fours * 10_486) >> 20) & 0x0000_007f_0000_007f;
    let pairs = hundreds | ((fours - hundreds * 100) << 16);
    let tens = ((pairs * 103) >> 10) & 0x000f_000f_000f_000f;
    let digits = tens | ((pairs - tens * 10) << 8);
    let skipped = (digits.trailing_zeros() / 8).min(8 - width);
    into.extend(((digits | u64::from_le_bytes([b'0'; 8])) >> (skipped * 8)).to_le_bytes());
    into.truncate(into.len() - skipped as usize);
}

/// No two decimals of up to 15 digits round to the same double, so one that does is its shortest form.
fn write_double(value: f64, into: &mut Vec<u8>) {
    let millionths = (value * 1e6 + 0.5_f64.copysign(value)) as i64;
    if !(1e-3..1e9).contains(&value.abs()) || millionths as f64 / 1e6 != value {
        return write!(into, "{value:?}").expect("writing to memory cannot fail");
    }
    write_decimal(millionths, 6, into);
    trim_fraction(into);
}

/// Removes the trailing zeros of a fraction of six digits, but keeps one digit.
fn trim_fraction(text: &mut Vec<u8>) {
    let zeros = text.iter().rev().take(5).take_while(|&&digit| digit == b'0').count();
    text.truncate(text.len() - zeros);
}

/// Counts in years that start in March, so that the leap day is last (Neri and Schneider, 2022).
fn write_date(days: i64, into: &mut Vec<u8>) {
    let quarter_days = (days + 719_468) as u32 * 4 + 3;
    let (century, in_century) = (quarter_days / 146_097, (quarter_days % 146_097) | 3);
    let (year, fifth_days) = (century * 100 + in_century / 1_461, in_century % 1_461 / 4 * 5 + 461);
    let (month, day) = (fifth_days / 153, fifth_days % 153 / 5 + 1);
    let (year, month) = if month > 12 { (year + 1, month - 12) } else { (year, month) };
    let ([a, b], [c, d], [e, f], [g, h]) = (pair(year / 100), pair(year % 100), pair(month), pair(day));
    into.extend([a, b, c, d, b'-', e, f, b'-', g, h]);
}

fn write_time(micros: i64, into: &mut Vec<u8>) {
    let (seconds, fraction) = ((micros / MILLION) as u32, (micros % MILLION) as u32);
    let ([a, b], [c, d], [e, f]) = (pair(seconds / 3_600), pair(seconds / 60 % 60), pair(seconds % 60));
    into.extend([b'T', a, b, b':', c, d, b':', e, f]);
    if fraction > 0 {
        into.push(b'.');
        write_digits(u64::from(fraction), 6, into);
        trim_fraction(into);
    }
}

fn pair(number: u32) -> [u8; 2] {
    [b'0' + (number / 10) as u8, b'0' + (number % 10) as u8]
}

#[cfg(test)]
mod tests {
    use super::super::super::value::Value;
    use super::super::logical;
    use super::{Format, Leaf, LogicalType as L, Stored, Texts};

    #[test]
    fn only_the_start_of_a_long_list_is_formatted() {
        let mut texts = Texts::default();
        for (count, is_complete) in [(2, true), (1_000, false)] {
            assert_eq!(texts.fill(Format::String, std::iter::repeat_n(Stored::Bytes(b"ab"), count), 2), is_complete);
            assert_eq!(texts.text, "abab");
            assert!(texts.get(2).is_none());
        }
    }

    #[test]
    fn random_values_are_formatted_as_by_the_general_conversion() {
        let numbers = [L::TinyInt, L::BigInt, L::UnsignedInteger, L::UnsignedBigInt, L::Float, L::Double];
        let decimals = [L::Decimal(4, 4), L::Decimal(9, 0), L::Decimal(38, 18)];
        let others = [L::Boolean, L::String, L::Date, L::Timestamp, L::LocalTimestampMicros];
        let (mut seed, mut texts) = (1_i64, Texts::default());
        for logical in numbers.into_iter().chain(decimals).chain(others) {
            let scale = if let L::Decimal(_, scale) = logical { Some(usize::from(scale)) } else { None };
            let (mut leaf, mut compared) = (Leaf { logical, unit_nanos: 1, scale, is_parsed: false }, 0);
            for round in 0..3_000_u32 {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                leaf.unit_nanos = 1_000_i128.pow(round % 3);
                let integer = seed >> (round % 64);
                let (bytes, double) = (integer.to_be_bytes(), integer as f64 / f64::from(10_u32.pow(round % 9)));
                let values = [
                    Stored::Boolean(integer < 0),
                    Stored::Integer(integer),
                    Stored::Float(double as f32),
                    Stored::Double(double),
                    Stored::Double(f64::from_bits(integer.cast_unsigned())),
                    Stored::Bytes(&bytes[round as usize % 9..]),
                ];
                texts.fill(Format::of(&leaf).unwrap(), values.into_iter(), usize::MAX);
                for (index, stored) in values.into_iter().enumerate() {
                    let Some(typed) = texts.get(index) else { continue };
                    assert_eq!((Value::Typed(typed), None), logical::convert(&leaf, stored), "{leaf:?}");
                    compared += 1;
                }
            }
            assert!(compared > 100, "{leaf:?}");
        }
    }
}
