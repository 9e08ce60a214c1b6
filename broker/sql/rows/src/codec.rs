//! Binary encoding of values and state. Integers are variable-length, and decoding validates every
//! step.
//!
//! ```text
//!   uint    LEB128, 7 bits a byte          int     zigzag, then uint
//!   from    an effective-from time, usually `MIN_TIMESTAMP`: its distance from that, as uint
//!   double  8 bytes, little-endian bits    bytes   uint length, then the bytes
//!   value   one byte for its kind (0 null, 1 false, 2 true, 3 int, 4 double, 5 text, 6 bytes, 7 array, 8 map, 9 struct, 10 decimal), then its content
//!   decimal its scale in one byte, then its unscaled value as int, of up to 128 bits
//! ```
//! Equal values encode to equal bytes, so an encoded key identifies a group.

mod short;
mod varint;

pub use self::short::{SHORT_BYTES_MAX, load_first, put_first, put_small, sort_prefix};
pub use self::varint::put_uint;
pub use self::varint::{copy_tagged_uint, put_tagged_uint};
use crate::MIN_TIMESTAMP;
use leat_values::decimal::Decimal;
use leat_values::overflow;
use leat_values::value::Value;
use std::ops::Range;

/// Maximum nesting depth of a value.
const DEPTH_MAX: u32 = 64;

/// The first byte of an encoded value.
pub mod tag {
    pub const NULL: u8 = 0;
    pub const FALSE: u8 = 1;
    pub const TRUE: u8 = 2;
    pub const INT: u8 = 3;
    pub const DOUBLE: u8 = 4;
    pub const STRING: u8 = 5;
    pub const BYTES: u8 = 6;
    pub const ARRAY: u8 = 7;
    pub const MAP: u8 = 8;
    pub const STRUCT: u8 = 9;
    pub const DECIMAL: u8 = 10;
}

/// The bytes are not a valid state for this release.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the state is corrupt: {0}")]
pub struct CorruptState(pub &'static str);

/// Writes a zigzag varint.
#[inline]
pub fn put_int(out: &mut Vec<u8>, value: i64) {
    put_uint(out, zigzag(value));
}

/// Like [`put_value`], for an integer.
#[inline(always)]
pub fn put_tagged_int(out: &mut Vec<u8>, value: i64) {
    put_tagged_uint(out, tag::INT, zigzag(value));
}

/// Writes what precedes the content of a string or of bytes.
#[inline(always)]
pub fn put_tagged_len(out: &mut Vec<u8>, tag: u8, len: usize) {
    match u8::try_from(len) {
        Ok(len @ ..0x80) => out.extend_from_slice(&[tag, len]),
        _ => put_tagged_uint(out, tag, len as u64),
    }
}

#[inline(always)]
fn zigzag(value: i64) -> u64 {
    (value << 1 ^ value >> 63).cast_unsigned()
}

/// Writes the time from which a partial or a row version is effective. It is usually
/// [`MIN_TIMESTAMP`] (always), which takes one byte.
#[inline]
pub fn put_effective_from(out: &mut Vec<u8>, effective_from: i64) {
    put_uint(out, effective_from.wrapping_sub(MIN_TIMESTAMP).cast_unsigned());
}

/// Writes the number of items that follow.
#[inline]
pub fn put_len(out: &mut Vec<u8>, len: usize) {
    put_uint(out, len as u64);
}

/// Writes length-prefixed bytes.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_len(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Writes the bits of a double.
#[inline]
pub fn put_double(out: &mut Vec<u8>, double: f64) {
    out.extend_from_slice(&double.to_bits().to_le_bytes());
}

/// Like [`overflow::note_negative_zero`], for an encoded value.
#[inline]
pub fn note_negative_zero(key: &[u8]) {
    const ENCODED: &[u8] = &[tag::DOUBLE, 0, 0, 0, 0, 0, 0, 0, 0x80];
    // In a nested value, these bytes can also be part of something else.
    if key.windows(ENCODED.len()).any(|bytes| bytes == ENCODED) {
        overflow::note_negative_zero(&Reader::new(key).value().unwrap_or_default());
    }
}

/// Writes a value with its kind tag.
pub fn put_value(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Null => out.push(0),
        Value::Bool(bool) => out.push(1 + u8::from(*bool)),
        Value::Int(int) => put_tagged_int(out, *int),
        Value::Double(double) => {
            out.push(4);
            put_double(out, *double);
        }
        Value::Decimal(scale, _) => {
            out.extend_from_slice(&[10, *scale]);
            let unscaled = value.as_decimal().map_or(0, Decimal::unscaled);
            let mut rest = (unscaled << 1 ^ unscaled >> 127).cast_unsigned();
            while rest >= 0x80 {
                out.push((rest & 0x7f) as u8 | 0x80);
                rest >>= 7;
            }
            out.push(rest as u8);
        }
        Value::String(text) => {
            out.push(5);
            put_bytes(out, text.as_bytes());
        }
        Value::Bytes(bytes) => {
            out.push(6);
            put_bytes(out, bytes);
        }
        Value::Array(values) | Value::Struct(values) => {
            out.push(if matches!(value, Value::Array(_)) { 7 } else { 9 });
            put_len(out, values.len());
            values.iter().for_each(|value| put_value(out, value));
        }
        Value::Map(entries) => {
            out.push(8);
            put_len(out, entries.len());
            for (key, value) in entries {
                put_bytes(out, key.as_bytes());
                put_value(out, value);
            }
        }
    }
}

/// Puts the items from `start` on into the order of their spans. An empty span becomes null.
#[inline]
pub fn arrange(out: &mut Vec<u8>, mut start: usize, mut spans: &[Range<usize>]) {
    while let [span, rest @ ..] = spans
        && span.start == start
        && span.end > start
    {
        (start, spans) = (span.end, rest);
    }
    if !spans.is_empty() {
        rearrange(out, start, spans);
    }
}

#[inline(never)]
fn rearrange(out: &mut Vec<u8>, start: usize, spans: &[Range<usize>]) {
    let end = out.len();
    for span in spans {
        if span.is_empty() { out.push(tag::NULL) } else { out.extend_from_within(span.clone()) }
    }
    if start < end {
        out.drain(start..end);
    }
}

/// Writes the count of the items from `start` on, for which one byte precedes them.
#[inline]
pub fn set_count(out: &mut Vec<u8>, start: usize, count: usize) {
    if let Ok(count @ ..0x80) = u8::try_from(count) {
        out[start - 1] = count;
        return;
    }
    let end = out.len();
    put_len(out, count);
    let count_len = out.len() - end;
    out[start..].rotate_right(count_len);
    out.remove(start - 1);
}

/// A cursor over the unread bytes.
#[derive(Debug, Clone, Copy)]
pub struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader(bytes)
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of unread bytes.
    #[inline]
    pub fn remaining(&self) -> usize {
        self.0.len()
    }

    /// The bytes that `later`, a copy of this reader, has consumed since it was copied.
    #[inline]
    pub fn slice_until(&self, later: &Reader<'_>) -> &'a [u8] {
        &self.0[..self.0.len().saturating_sub(later.0.len())]
    }

    /// Fails if there are trailing bytes.
    #[inline]
    pub fn expect_end(&self) -> Result<(), CorruptState> {
        if self.is_empty() { Ok(()) } else { Err(CorruptState("trailing bytes")) }
    }

    #[inline(always)]
    pub fn byte(&mut self) -> Result<u8, CorruptState> {
        let (&byte, rest) = self.0.split_first().ok_or(CorruptState("unexpected end of data"))?;
        self.0 = rest;
        Ok(byte)
    }

    #[inline(always)]
    pub fn take(&mut self, len: usize) -> Result<&'a [u8], CorruptState> {
        let (bytes, rest) = self.0.split_at_checked(len).ok_or(CorruptState("unexpected end of data"))?;
        self.0 = rest;
        Ok(bytes)
    }

    #[inline(always)]
    pub fn uint(&mut self) -> Result<u64, CorruptState> {
        let value;
        (value, self.0) = varint::read(self.0)?;
        Ok(value)
    }

    #[inline(always)]
    pub fn int(&mut self) -> Result<i64, CorruptState> {
        let raw = self.uint()?;
        Ok((raw >> 1).cast_signed() ^ -((raw & 1).cast_signed()))
    }

    /// Skips a `uint` or an `int`.
    #[inline]
    pub fn skip_number(&mut self) -> Result<(), CorruptState> {
        self.0 = varint::skip(self.0).ok_or(CorruptState("unexpected end of data"))?;
        Ok(())
    }

    #[inline]
    pub fn effective_from(&mut self) -> Result<i64, CorruptState> {
        Ok(self.uint()?.cast_signed().wrapping_add(MIN_TIMESTAMP))
    }

    /// Reads a count of items that take at least one byte each. Fails if fewer bytes remain, so the
    /// count is safe to allocate for.
    #[inline(always)]
    pub fn len(&mut self) -> Result<usize, CorruptState> {
        let len = usize::try_from(self.uint()?).map_err(|_| CorruptState("a length is too large"))?;
        if len > self.0.len() { Err(CorruptState("a length exceeds the remaining bytes")) } else { Ok(len) }
    }

    #[inline(always)]
    pub fn bytes(&mut self) -> Result<&'a [u8], CorruptState> {
        let len = self.len()?;
        self.take(len)
    }

    #[inline]
    pub fn string(&mut self) -> Result<&'a str, CorruptState> {
        std::str::from_utf8(self.bytes()?).map_err(|_| CorruptState("a string is not valid UTF-8"))
    }

    #[inline(always)]
    pub fn double(&mut self) -> Result<f64, CorruptState> {
        let bits = self.take(8)?.try_into().map_err(|_| CorruptState("unexpected end of data"))?;
        Ok(f64::from_bits(u64::from_le_bytes(bits)))
    }

    #[inline]
    pub fn decimal(&mut self) -> Result<Decimal, CorruptState> {
        let scale = self.byte()?;
        let mut raw = 0_u128;
        for shift in (0..128).step_by(7) {
            let byte = self.byte()?;
            raw |= u128::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                let unscaled = (raw >> 1).cast_signed() ^ -((raw & 1).cast_signed());
                return Decimal::new(unscaled, scale).ok_or(CorruptState("a decimal is too large"));
            }
        }
        Err(CorruptState("a decimal is too long"))
    }

    /// Advances past a value, and returns its encoding.
    #[inline(always)]
    pub fn skip_value(&mut self) -> Result<&'a [u8], CorruptState> {
        let start = *self;
        match *self.0 {
            // The commonest values need no call.
            [tag::INT, ref rest @ ..] => {
                self.0 = rest;
                self.skip_number()?;
            }
            [tag::STRING, len @ ..0x80, ref rest @ ..] => {
                self.0 = rest;
                self.take(len.into())?;
            }
            [tag::NULL, ref rest @ ..] => self.0 = rest,
            _ => {
                // A copy, so that the caller's reader can stay in registers.
                let mut reader = start;
                reader.skip_value_at_depth(0)?;
                *self = reader;
            }
        }
        Ok(start.slice_until(self))
    }

    fn skip_value_at_depth(&mut self, depth: u32) -> Result<(), CorruptState> {
        match self.byte()? {
            0..=2 => Ok(()),
            3 => self.skip_number(),
            4 => self.take(8).map(drop),
            5 | 6 => self.bytes().map(drop),
            7..=9 if depth >= DEPTH_MAX => Err(CorruptState("a value is nested too deeply")),
            7 | 9 => (0..self.len()?).try_for_each(|_| self.skip_value_at_depth(depth + 1)),
            8 => (0..self.len()?).try_for_each(|_| self.bytes().and_then(|_| self.skip_value_at_depth(depth + 1))),
            10 => self.byte().and_then(|_| self.skip_number()),
            _ => Err(CorruptState("unknown value kind")),
        }
    }

    #[inline]
    pub fn value(&mut self) -> Result<Value, CorruptState> {
        self.value_at_depth(0)
    }

    fn value_at_depth(&mut self, depth: u32) -> Result<Value, CorruptState> {
        if depth > DEPTH_MAX {
            return Err(CorruptState("a value is nested too deeply"));
        }
        Ok(match self.byte()? {
            0 => Value::Null,
            1 => Value::Bool(false),
            2 => Value::Bool(true),
            3 => Value::Int(self.int()?),
            4 => Value::Double(self.double()?),
            5 => Value::string(self.string()?),
            6 => Value::Bytes(self.bytes()?.into()),
            kind @ (7 | 9) => {
                let count = self.len()?;
                let values: Vec<Value> =
                    (0..count).map(|_| self.value_at_depth(depth + 1)).collect::<Result<_, _>>()?;
                if kind == 7 { Value::Array(values.into()) } else { Value::Struct(values.into()) }
            }
            8 => {
                let count = self.len()?;
                let entry = |_| Ok((self.string()?.into(), self.value_at_depth(depth + 1)?));
                Value::Map((0..count).map(entry).collect::<Result<Vec<_>, CorruptState>>()?.into())
            }
            10 => self.decimal()?.into(),
            _ => return Err(CorruptState("unknown value kind")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_kinds() -> Value {
        Value::Struct(
            [
                Value::Null,
                Value::Bool(false),
                Value::Bool(true),
                Value::Int(i64::MIN),
                Value::Int(-1),
                Value::Int(300),
                Value::Double(-0.5),
                Decimal::parse("-99999999999999999999999999999999.999999").unwrap().into(),
                Decimal::parse("0.10").unwrap().into(),
                Value::string("é"),
                Value::Bytes([0, 255].into()),
                Value::Array([Value::Int(1), Value::Null].into()),
                Value::Map([("a".into(), Value::Int(2))].into()),
            ]
            .into(),
        )
    }

    #[test]
    fn every_kind_of_value_round_trips() {
        let mut out = Vec::new();
        put_value(&mut out, &all_kinds());
        let mut reader = Reader::new(&out);
        assert_eq!(reader.value().unwrap(), all_kinds());
        reader.expect_end().unwrap();
    }

    #[test]
    fn golden_bytes() {
        let mut out = Vec::new();
        put_value(&mut out, &Value::Array([Value::Int(-3), Value::string("ab"), Value::Null].into()));
        assert_eq!(out, [7, 3, 3, 5, 5, 2, b'a', b'b', 0]);
        out.clear();
        put_value(&mut out, &Decimal::parse("-1.28").unwrap().into());
        assert_eq!(out, [10, 2, 255, 1]);
    }

    #[test]
    fn effective_from_round_trips_and_only_the_sentinel_takes_one_byte() {
        for (effective_from, len) in [(MIN_TIMESTAMP, 1), (i64::MAX, 10), (-1, 9), (0, 10)] {
            let mut out = Vec::new();
            put_effective_from(&mut out, effective_from);
            assert_eq!((Reader::new(&out).effective_from(), out.len()), (Ok(effective_from), len));
        }
    }

    #[test]
    fn truncated_input_is_an_error_not_a_panic() {
        let mut out = Vec::new();
        put_value(&mut out, &all_kinds());
        for len in 0..out.len() {
            assert!(Reader::new(&out[..len]).value().is_err(), "{len} bytes");
        }
        let deep: Vec<u8> = [7, 1].repeat(100_000);
        assert!(Reader::new(&deep).value().is_err());
    }
}
