//! Writes encoded values as JSON, without building a `Value` or a `String`.

use std::cell::Cell;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use leat_json::string;
use leat_plan::TimestampFormat;
use leat_rows::codec::{CorruptState, Reader, SHORT_BYTES_MAX, put_first, tag};
use leat_values::decimal::Decimal;
use leat_values::expr::{format_double, time};
use leat_values::value::Type;

use crate::micros;

const ZEROS: u64 = u64::from_le_bytes([b'0'; 8]);

/// What JSON needs to know about a type. The encoding tells the rest.
#[derive(Debug)]
pub(super) enum JsonWriter {
    Scalar,
    /// With the number of places that are always written.
    PaddedDecimal(u8),
    Timestamp(TimestampWriter),
    Date,
    Time,
    /// Microseconds as text, with the writer of their milliseconds.
    MicrosText(Box<JsonWriter>),
    /// Microseconds as a number of milliseconds.
    MicrosNumber,
    /// An array or a map, with the writer of its items.
    Collection(Box<JsonWriter>),
    /// See [`JsonWriter::members`].
    Struct(Vec<(MemberPrefix, JsonWriter)>),
}

/// The text before the value of a member, such as `,"name":`.
#[derive(Debug)]
pub(super) struct MemberPrefix {
    padded: Vec<u8>,
    len: usize,
}

impl MemberPrefix {
    #[inline(always)]
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        put_first(out, &self.padded, self.len);
    }
}

#[derive(Debug)]
pub(super) struct TimestampWriter {
    /// Between the date and the time.
    separator: u8,
}

impl TimestampWriter {
    #[inline(never)]
    fn write(&self, ms: i64, out: &mut Vec<u8>) {
        thread_local! {
            /// The minute that was written last, which most rows share, and a timestamp within it.
            static LATEST: Cell<(i64, [u8; 25])> = const { Cell::new((0, *b"\"1970-01-01 00:00:00.000\"")) };
        }
        let (start, minute, (latest_minute, text)) = (out.len(), ms.div_euclid(60_000), LATEST.get());
        if minute == latest_minute {
            let digits = eight_digits(ms.rem_euclid(60_000).cast_unsigned()) | ZEROS;
            let [_, _, _, s1, s2, f1, f2, f3] = digits.to_le_bytes();
            out.extend_from_slice(&text);
            let written = &mut out[start..];
            written[18..24].copy_from_slice(&[s1, s2, b'.', f1, f2, f3]);
            written[11] = self.separator;
            return;
        }
        out.push(b'"');
        write_date(ms.div_euclid(time::DAY_MS), out);
        out.push(self.separator);
        write_time(ms, out);
        out.push(b'"');
        if let Ok(text) = <[u8; 25]>::try_from(&out[start..]) {
            LATEST.set((minute, text));
        }
    }
}

impl JsonWriter {
    pub(super) fn new(data_type: &Type, timestamps: TimestampFormat) -> JsonWriter {
        match (data_type, timestamps) {
            (Type::Array(item) | Type::Map(_, item), _) => {
                JsonWriter::Collection(Box::new(JsonWriter::new(item, timestamps)))
            }
            (Type::Struct(fields), _) => JsonWriter::Struct(JsonWriter::members(fields, timestamps)),
            _ if let Some(min_scale) = data_type.min_scale() => JsonWriter::PaddedDecimal(min_scale),
            _ if data_type.is_micros() => match JsonWriter::new(&data_type.in_millis(), timestamps) {
                JsonWriter::Scalar => JsonWriter::MicrosNumber,
                text => JsonWriter::MicrosText(Box::new(text)),
            },
            (_, TimestampFormat::Number) => JsonWriter::Scalar,
            (Type::Timestamp, TimestampFormat::Sql) => JsonWriter::Timestamp(TimestampWriter { separator: b' ' }),
            (Type::Timestamp, TimestampFormat::Iso) => JsonWriter::Timestamp(TimestampWriter { separator: b'T' }),
            (Type::Date, _) => JsonWriter::Date,
            (Type::Time, _) => JsonWriter::Time,
            _ => JsonWriter::Scalar,
        }
    }

    /// For each field of an object, the text before its value, and its writer.
    pub(super) fn members(fields: &[(String, Type)], timestamps: TimestampFormat) -> Vec<(MemberPrefix, JsonWriter)> {
        let member = |(index, (name, data_type)): (usize, &(String, Type))| {
            let mut prefix = Vec::new();
            write_separator(index, &mut prefix);
            string::write(name.as_bytes(), &mut prefix);
            prefix.push(b':');
            let len = prefix.len();
            prefix.resize(len.max(SHORT_BYTES_MAX), 0);
            (MemberPrefix { padded: prefix, len }, JsonWriter::new(data_type, timestamps))
        };
        fields.iter().enumerate().map(member).collect()
    }

    /// Writes the value that `encoded` starts with. This is fastest if more bytes follow it.
    #[inline(always)]
    pub(super) fn write_first(&self, encoded: &[u8], out: &mut Vec<u8>) -> Result<(), CorruptState> {
        match (encoded, self) {
            ([tag::INT, int @ ..], JsonWriter::Scalar) => write_int(Reader::new(int).int()?, out),
            ([tag::INT, int @ ..], JsonWriter::Timestamp(writer)) => writer.write(Reader::new(int).int()?, out),
            ([tag::STRING, string @ ..], _) => {
                let mut reader = Reader::new(string);
                let len = reader.len()?;
                write_first_as_string(reader.take(reader.remaining())?, len, out);
            }
            _ => self.write(&mut Reader::new(encoded), out)?,
        }
        Ok(())
    }

    /// Writes the next value of `reader`.
    fn write(&self, reader: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), CorruptState> {
        match (reader.byte()?, self) {
            (tag::NULL, _) => out.extend_from_slice(b"null"),
            (tag::FALSE, _) => out.extend_from_slice(b"false"),
            (tag::TRUE, _) => out.extend_from_slice(b"true"),
            (tag::INT, _) => self.write_int(reader.int()?, out),
            (tag::DOUBLE, _) => write_double(reader.double()?, out),
            (tag::DECIMAL, JsonWriter::PaddedDecimal(scale)) => write_decimal(reader.decimal()?.trimmed(*scale), out),
            (tag::DECIMAL, _) => write_decimal(reader.decimal()?, out),
            (tag::STRING, _) => string::write(reader.bytes()?, out),
            (tag::BYTES, _) => string::write(BASE64.encode(reader.bytes()?).as_bytes(), out),
            (tag::ARRAY, JsonWriter::Collection(item)) => {
                out.push(b'[');
                for index in 0..reader.len()? {
                    write_separator(index, out);
                    item.write(reader, out)?;
                }
                out.push(b']');
            }
            (tag::MAP, JsonWriter::Collection(item)) => {
                out.push(b'{');
                for index in 0..reader.len()? {
                    write_separator(index, out);
                    string::write(reader.bytes()?, out);
                    out.push(b':');
                    item.write(reader, out)?;
                }
                out.push(b'}');
            }
            (tag::STRUCT, JsonWriter::Struct(members)) if reader.len()? == members.len() => {
                out.push(b'{');
                for (prefix, writer) in members {
                    prefix.write(out);
                    writer.write(reader, out)?;
                }
                out.push(b'}');
            }
            _ => return Err(CorruptState("a value does not have the type of its column")),
        }
        Ok(())
    }

    #[inline]
    fn write_int(&self, int: i64, out: &mut Vec<u8>) {
        match self {
            JsonWriter::Timestamp(writer) => return writer.write(int, out),
            JsonWriter::Date => {
                out.push(b'"');
                write_date(int, out);
            }
            JsonWriter::Time => {
                out.push(b'"');
                write_time(int, out);
            }
            JsonWriter::MicrosText(millis) => {
                let (ms, rest) = time::split_micros(int);
                let [[_, f4], [f5, f6]] = [rest / 100, rest].map(two_digits);
                millis.write_int(ms, out);
                // The further digits precede the closing quote.
                out.pop();
                if rest != 0 {
                    out.extend_from_slice(&[f4, f5, f6]);
                }
            }
            JsonWriter::MicrosNumber => return write_decimal(micros::to_number(int), out),
            _ => return write_int(int, out),
        }
        out.push(b'"');
    }
}

fn write_separator(index: usize, out: &mut Vec<u8>) {
    if index > 0 {
        out.push(b',');
    }
}

#[inline(always)]
fn write_int(int: i64, out: &mut Vec<u8>) {
    match int {
        0..100_000_000 => write_small_int(int.cast_unsigned(), out),
        _ => write_large_int(int, out),
    }
}

#[inline(never)]
fn write_large_int(int: i64, out: &mut Vec<u8>) {
    if !(0..10_000_000_000_000_000).contains(&int) {
        return out.extend_from_slice(itoa::Buffer::new().format(int).as_bytes());
    }
    write_small_int(int.cast_unsigned() / 100_000_000, out);
    out.extend_from_slice(&(eight_digits(int.cast_unsigned() % 100_000_000) | ZEROS).to_le_bytes());
}

/// Writes a number below 10^8.
#[inline(always)]
fn write_small_int(small: u64, out: &mut Vec<u8>) {
    let digits = eight_digits(small);
    // The last digit stays even if it is 0.
    let zeros = (digits | 1 << 56).trailing_zeros() as usize / 8;
    let end = out.len() + 8 - zeros;
    out.extend_from_slice(&((digits | ZEROS) >> (8 * zeros)).to_le_bytes());
    out.truncate(end);
}

/// The digits of a number below 10^8, the first in the lowest byte. Each round halves all parts at
/// once, dividing by a multiplication and a shift.
#[inline(always)]
fn eight_digits(number: u64) -> u64 {
    let fours = (number / 10_000) | (number % 10_000) << 32;
    let high_pairs = (fours * 10_486) >> 20 & 0x7f_0000_007f;
    let pairs = high_pairs | (fours - high_pairs * 100) << 16;
    let tens = (pairs * 103) >> 10 & 0x000f_000f_000f_000f;
    tens | (pairs - tens * 10) << 8
}

/// Like [`string::write`], for the first `len` bytes of `source`.
#[inline(always)]
fn write_first_as_string(source: &[u8], len: usize, out: &mut Vec<u8>) {
    if !string::starts_with_plain(source, len) {
        return string::write(&source[..len], out);
    }
    out.push(b'"');
    put_first(out, source, len);
    out.push(b'"');
}

fn write_double(double: f64, out: &mut Vec<u8>) {
    if double.is_finite() {
        // Writing to a vector does not fail.
        drop(serde_json::to_writer(out, &double));
    } else {
        // JSON has no number for NaN or infinity, so write a string as Java does.
        string::write(format_double(double).as_bytes(), out);
    }
}

fn write_decimal(decimal: Decimal, out: &mut Vec<u8>) {
    let (mut buffer, scale) = (itoa::Buffer::new(), usize::from(decimal.scale()));
    let magnitude = decimal.unscaled().unsigned_abs();
    if let (Ok(small @ ..100_000_000), 1..=7) = (u64::try_from(decimal.unscaled()), scale) {
        let (digits, whole_len) = (eight_digits(small), 8 - scale);
        let zeros = (digits.trailing_zeros() as usize / 8).min(whole_len - 1);
        let point = out.len() + whole_len - zeros;
        out.extend_from_slice(&((digits | ZEROS) >> (8 * zeros)).to_le_bytes());
        out.truncate(point);
        out.extend_from_slice(&(((digits | ZEROS) >> (8 * whole_len) << 8) | u64::from(b'.')).to_le_bytes());
        return out.truncate(point + 1 + scale);
    }
    // Dividing 64 bits is several times faster.
    let digits = match u64::try_from(magnitude) {
        Ok(small) => buffer.format(small),
        Err(_) => buffer.format(magnitude),
    };
    let (whole, fraction) = digits.as_bytes().split_at(digits.len().saturating_sub(scale));
    if decimal.unscaled() < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(if whole.is_empty() { b"0" } else { whole });
    if scale > 0 {
        out.push(b'.');
        out.resize(out.len() + scale - fraction.len(), b'0');
        out.extend_from_slice(fraction);
    }
}

/// The last two digits of a number that is not negative.
#[inline]
fn two_digits(number: i64) -> [u8; 2] {
    let number = (number.cast_unsigned() % 100) as u8;
    [b'0' + number / 10, b'0' + number % 10]
}

fn write_date(days: i64, out: &mut Vec<u8>) {
    thread_local! {
        /// The date that was written last, which most rows share.
        static LATEST: Cell<(i64, [u8; 10])> = const { Cell::new((0, *b"1970-01-01")) };
    }
    if let (latest_days, text) = LATEST.get()
        && latest_days == days
    {
        return out.extend_from_slice(&text);
    }
    let (year, month, day) = time::civil_from_days(days);
    if !(0..=9999).contains(&year) {
        return out.extend_from_slice(time::format_date(days).as_bytes());
    }
    let [[c1, c2], [y1, y2], [m1, m2], [d1, d2]] = [year / 100, year, month, day].map(two_digits);
    let text = [c1, c2, y1, y2, b'-', m1, m2, b'-', d1, d2];
    LATEST.set((days, text));
    out.extend_from_slice(&text);
}

fn write_time(ms: i64, out: &mut Vec<u8>) {
    let ms = ms.rem_euclid(time::DAY_MS);
    let [[h1, h2], [m1, m2], [s1, s2], [_, f1], [f2, f3]] =
        [ms / 3_600_000, ms / 60_000 % 60, ms / 1_000 % 60, ms / 100, ms].map(two_digits);
    out.extend_from_slice(&[h1, h2, b':', m1, m2, b':', s1, s2, b'.', f1, f2, f3]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_have_the_digits_of_the_standard_library() {
        let halves = (0..10_000).flat_map(|half| [half, half * 10_000, half * 10_001, half * 10_000 + 9_999]);
        for int in
            halves.chain([100_000_000, 1_700_000_000_012, 10_i64.pow(16) - 1, 10_i64.pow(16), -1, i64::MIN, i64::MAX])
        {
            let mut out = vec![b' '];
            write_int(int, &mut out);
            assert_eq!(out, format!(" {int}").into_bytes());
        }
    }

    #[test]
    fn decimals_and_successive_timestamps_have_their_usual_text() {
        let numbers =
            [0, 7, 120, 59_999, 60_000, 61_001, -1, -60_000, 99_999_999, 100_000_000, 1 << 50, -(1_i64 << 46)];
        for (int, scale) in numbers.into_iter().flat_map(|int| (0..10_u8).map(move |scale| (int, scale))) {
            let (decimal, separator) = (Decimal::new(int.into(), scale).unwrap(), if scale < 5 { b' ' } else { b'T' });
            let mut out = Vec::new();
            write_decimal(decimal, &mut out);
            TimestampWriter { separator }.write(int, &mut out);
            assert_eq!(out, format!("{decimal}\"{}\"", time::format_timestamp(int, separator.into())).into_bytes());
        }
    }

    #[test]
    fn a_string_is_escaped_the_same_whatever_follows_it() {
        for (len, special) in (0..50).flat_map(|len| ["", "\"", "\\", "\n", "é"].map(|special| (len, special))) {
            let text = "x".repeat(len) + special;
            for rest in ["", "\"", &"\"".repeat(40), &"y".repeat(40)] {
                let mut out = Vec::new();
                write_first_as_string(format!("{text}{rest}").as_bytes(), text.len(), &mut out);
                assert_eq!(out, serde_json::to_vec(&text).unwrap());
            }
        }
    }
}
