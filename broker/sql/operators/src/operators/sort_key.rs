//! Encodings whose bytes sort like the values. None is a prefix of another, so they can be
//! concatenated, and inverting the bytes reverses the order.
//!
//! ```text
//!   column   0 for a null that sorts first, 2 for one that sorts last, or 1 and the value
//!   value    its kind in one byte, then
//!     int      8 bytes, big-endian, with the sign bit flipped
//!     double   the same, with all bits of a negative number flipped; -0 as 0, and every NaN last
//!     decimal  its floor in 16 bytes like an int, then 38 digits of its fraction in 16 bytes
//!     text     the bytes, with 0 255 for each 0, then 0 0
//!     nested   1 and each element, field or entry, then 0
//! ```

use leat_plan::graph::SortKey;
use leat_rows::codec::{CorruptState, Reader, tag};
use leat_rows::{ArrivalOrder, Row, RowPosition};
use leat_values::decimal::DIGITS_MAX;

use crate::timers::sortable;

/// Appends the sort key of a row.
pub(super) fn put_columns(out: &mut Vec<u8>, row: Row<'_>, order: &[SortKey]) -> Result<(), CorruptState> {
    for key in order {
        if row.is_null(key.column) {
            out.push(if key.nulls_first { 0 } else { 2 });
            continue;
        }
        out.push(1);
        let start = out.len();
        put_value(out, &mut Reader::new(row.field(key.column)), numeric_bits)?;
        if key.is_descending {
            invert(&mut out[start..]);
        }
    }
    Ok(())
}

/// Appends a field in the order of `Value`, which aggregates use: unlike in a column's key, doubles
/// with different bits differ.
pub(super) fn put_field(out: &mut Vec<u8>, field: &[u8]) -> Result<(), CorruptState> {
    put_value(out, &mut Reader::new(field), |double| double.to_bits().cast_signed())
}

fn numeric_bits(double: f64) -> i64 {
    if double.is_nan() { i64::MAX } else { (double + 0.0).to_bits().cast_signed() }
}

/// Converts the next value of a row, whose depth was checked when the row was built.
fn put_value(out: &mut Vec<u8>, reader: &mut Reader<'_>, to_bits: fn(f64) -> i64) -> Result<(), CorruptState> {
    let mut start = *reader;
    let kind = reader.byte()?;
    out.push(kind);
    match kind {
        tag::NULL | tag::FALSE | tag::TRUE => {}
        tag::INT => out.extend_from_slice(&sortable(reader.int()?)),
        tag::DOUBLE => {
            let bits = to_bits(reader.double()?);
            out.extend_from_slice(&sortable(if bits < 0 { bits ^ i64::MAX } else { bits }));
        }
        tag::STRING | tag::BYTES => put_text(out, reader.bytes()?),
        tag::ARRAY | tag::MAP | tag::STRUCT => {
            for _ in 0..reader.len()? {
                out.push(1);
                if kind == tag::MAP {
                    put_text(out, reader.bytes()?);
                }
                put_value(out, reader, to_bits)?;
            }
            out.push(0);
        }
        _ => {
            let decimal = start.value()?.as_decimal().ok_or(CorruptState("unknown value kind"))?;
            *reader = start;
            let one = 10_i128.pow(decimal.scale().into());
            let fraction = decimal.unscaled().rem_euclid(one) * 10_i128.pow((DIGITS_MAX - decimal.scale()).into());
            out.extend_from_slice(&(decimal.unscaled().div_euclid(one) ^ i128::MIN).to_be_bytes());
            out.extend_from_slice(&fraction.to_be_bytes());
        }
    }
    Ok(())
}

fn put_text(out: &mut Vec<u8>, text: &[u8]) {
    for part in text.split_inclusive(|&byte| byte == 0) {
        out.extend_from_slice(part);
        if part.ends_with(&[0]) {
            out.push(u8::MAX);
        }
    }
    out.extend_from_slice(&[0, 0]);
}

/// Appends a counter: the number of its significant bytes, then those.
#[inline]
pub(super) fn put_sequence(out: &mut Vec<u8>, sequence: u64) {
    let zeros = sequence.leading_zeros() as usize / 8;
    out.push((8 - zeros) as u8);
    out.extend_from_slice(&sequence.to_be_bytes()[zeros..]);
}

pub(super) fn put_position(out: &mut Vec<u8>, position: RowPosition) {
    out.extend_from_slice(&(position.partition ^ i32::MIN).to_be_bytes());
    out.extend_from_slice(&sortable(position.offset));
    out.extend_from_slice(&position.element.to_be_bytes());
}

pub(super) fn put_arrival(out: &mut Vec<u8>, arrival: ArrivalOrder) {
    out.extend_from_slice(&sortable(arrival.max_event_time));
    put_position(out, arrival.position);
}

/// Splits bytes that start with what [`put_arrival`] wrote.
pub(super) fn split_arrival(bytes: &[u8]) -> Result<(ArrivalOrder, &[u8]), CorruptState> {
    let split = || {
        let (time, rest) = bytes.split_first_chunk()?;
        let (partition, rest) = rest.split_first_chunk()?;
        let (offset, rest) = rest.split_first_chunk()?;
        let (element, rest) = rest.split_first_chunk()?;
        let position = RowPosition {
            partition: i32::from_be_bytes(*partition) ^ i32::MIN,
            offset: i64::from_be_bytes(*offset) ^ i64::MIN,
            element: u32::from_be_bytes(*element),
        };
        Some((ArrivalOrder { max_event_time: i64::from_be_bytes(*time) ^ i64::MIN, position }, rest))
    };
    split().ok_or(CorruptState("a key has no arrival order"))
}

#[inline]
pub(super) fn invert(bytes: &mut [u8]) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
}

/// Replaces `out` with the inverse of `bytes`.
#[inline]
pub(super) fn set_inverted(out: &mut Vec<u8>, bytes: &[u8]) {
    out.clear();
    out.extend(bytes.iter().map(|byte| !byte));
}

#[cfg(test)]
mod tests {
    use leat_values::decimal::Decimal;
    use leat_values::value::Value;

    use super::*;
    use leat_rows::{Batch, Meta};

    fn key(value: &Value, is_descending: bool, nulls_first: bool) -> Vec<u8> {
        let (mut batch, mut key) = (Batch::new(1), Vec::new());
        batch.push_value(value);
        batch.finish_row(Meta::new(1, 0)).unwrap();
        put_columns(&mut key, batch.get(0).unwrap().0, &[SortKey { column: 0, is_descending, nulls_first }]).unwrap();
        key
    }

    fn decimal(text: &str) -> Value {
        Decimal::parse(text).unwrap().into()
    }

    #[test]
    fn keys_sort_like_their_values_and_none_is_a_prefix() {
        let (nines, tiny) = ("9".repeat(38), format!("0.{}1", "0".repeat(36)));
        let array = |ints: &[Option<i64>]| ints.iter().map(|it| it.map_or(Value::Null, Value::Int)).collect();
        let map = |key: &str, value| Value::Map([(key.into(), Value::Int(value))].into());
        let pair = |text, int| Value::Struct([Value::string(text), Value::Int(int)].into());
        let ascending: [Vec<Value>; 9] = [
            [false, true].map(Value::Bool).into(),
            [i64::MIN, -256, -1, 0, 1, 255, 256, i64::MAX].map(Value::Int).into(),
            [f64::NEG_INFINITY, -2.5, -1e-320, 0.0, 1e-320, 1.0, f64::INFINITY, -f64::NAN].map(Value::Double).into(),
            [&format!("-{nines}"), "-1.5", "-1.25", "-1", "0", &tiny, "0.99", "1.0", "10", &nines].map(decimal).into(),
            ["", "\0", "\0\0", "\0a", "a", "a\0", "a\u{1}", "ab", "b", "é"].map(Value::string).into(),
            [&[][..], &[0], &[0, 255], &[255], &[255, 0]].map(|bytes| Value::Bytes(bytes.into())).into(),
            [&[][..], &[None], &[Some(1)], &[Some(1), None], &[Some(2)]].map(|it| Value::Array(array(it))).into(),
            vec![Value::Map([].into()), map("a", 1), map("a", 2), map("b", 0)],
            vec![pair("a", 2), pair("a", 3), pair("ab", 1)],
        ];
        for values in ascending {
            for (is_descending, nulls_first) in [(false, false), (false, true), (true, false), (true, true)] {
                let mut values = values.clone();
                if is_descending {
                    values.reverse();
                }
                values.insert(if nulls_first { 0 } else { values.len() }, Value::Null);
                for pair in values.windows(2) {
                    let [first, second] = [&pair[0], &pair[1]].map(|value| key(value, is_descending, nulls_first));
                    assert!(first < second && !second.starts_with(&first), "{pair:?}");
                }
            }
        }
    }

    #[test]
    fn equal_numbers_have_equal_keys() {
        let doubles = |a, b| (Value::Double(a), Value::Double(b));
        for (a, b) in [doubles(0.0, -0.0), doubles(f64::NAN, -f64::NAN), (decimal("-1.50"), decimal("-1.5"))] {
            assert_eq!(key(&a, false, false), key(&b, false, false));
        }
    }

    #[test]
    fn golden_bytes() {
        assert_eq!(key(&Value::Int(-2), false, false), [1, 3, 127, 255, 255, 255, 255, 255, 255, 254]);
        assert_eq!(key(&Value::string("a\0"), true, false), [1, !5, !b'a', 255, 0, 255, 255]);
        let mut out = Vec::new();
        [0, 255, 256].into_iter().for_each(|sequence| put_sequence(&mut out, sequence));
        assert_eq!(out, [0, 1, 255, 2, 1, 0]);
    }
}
