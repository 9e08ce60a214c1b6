//! Visits the integers of Thrift metadata, to check them before the crate decodes it.
//!
//! The crate reads a field by its number, whatever its type, and some writers have used numbers that
//! the format has assigned later. So it gets a copy with only the fields that are needed.

use super::super::ParquetError::{self, Corrupt, Limit};
use super::{read_varint, read_zigzag, take};

const DEPTH_MAX: usize = 32;
/// Bounds the memory of decoded metadata, which is many times its size in the file.
const VALUES_MAX: usize = 10_000_000;
pub(super) const BOOLEAN: u8 = 1;
pub(super) const BYTE: u8 = 3;
pub(super) const INTEGER: u8 = 5;
pub(super) const STRING: u8 = 8;
pub(super) const LIST: u8 = 9;
pub(super) const STRUCT: u8 = 12;

/// The type of each field to copy.
type FieldTypes = fn(&[i64]) -> Option<u8>;

/// Advances past a struct, and returns its copy.
///
/// `visit` gets the field numbers of `parquet.thrift` that lead to each
/// integer or boolean with its value, and those of each struct with `None` at its end.
pub(super) fn scan(
    input: &mut &[u8],
    field_types: FieldTypes,
    visit: impl FnMut(&[i64], Option<i64>),
) -> Result<Vec<u8>, ParquetError> {
    let mut scanner = Scanner { visit, field_types, path: Vec::new(), value_count: 0, copy: Vec::new() };
    scanner.value(input, STRUCT, 0)?;
    Ok(scanner.copy)
}

struct Scanner<F> {
    visit: F,
    field_types: FieldTypes,
    copy: Vec<u8>,
    path: Vec<i64>,
    value_count: usize,
}

impl<F: FnMut(&[i64], Option<i64>)> Scanner<F> {
    fn value(&mut self, input: &mut &[u8], kind: u8, depth: usize) -> Result<(), ParquetError> {
        self.value_count += 1;
        if depth > DEPTH_MAX || self.value_count > VALUES_MAX {
            return Err(Limit("32 levels and 10,000,000 values in its metadata"));
        }
        match kind {
            1..=3 => self.copy.push(take(input, 1)?[0]),
            4..=6 => {
                let number = read_zigzag(input)?;
                (self.visit)(&self.path, Some(number));
                self.write_zigzag(number);
            }
            7 => self.copy.extend_from_slice(take(input, 8)?),
            STRING => {
                let length = read_varint(input)?;
                let text = String::from_utf8_lossy(take(input, length)?);
                self.write_varint(text.len() as u64);
                self.copy.extend_from_slice(text.as_bytes());
            }
            LIST | 10 => {
                let header = take(input, 1)?[0];
                let length = if header >> 4 == 15 { read_varint(input)? } else { u64::from(header >> 4) };
                self.copy.push(0xf0 | if length == 0 { STRUCT } else { canonical(header & 15) });
                self.write_varint(length);
                (0..length).try_for_each(|_| self.value(input, header & 15, depth + 1))?;
            }
            STRUCT => self.fields(input, depth)?,
            _ => return Err(Corrupt("the metadata has an unknown Thrift type")),
        }
        Ok(())
    }

    fn fields(&mut self, input: &mut &[u8], depth: usize) -> Result<(), ParquetError> {
        let mut id = 0_i64;
        while let header @ 1.. = take(input, 1)?[0] {
            id = if header >> 4 == 0 { read_zigzag(input)? } else { id + i64::from(header >> 4) };
            i16::try_from(id).map_err(|_| Corrupt("the metadata has an invalid field number"))?;
            let (kind, start) = (header & 15, self.copy.len());
            self.path.push(id);
            let expected = (self.field_types)(&self.path);
            if expected.is_some_and(|expected| expected != canonical(kind)) {
                return Err(Corrupt("a field of the metadata has the wrong type"));
            }
            self.copy.push(kind);
            self.write_zigzag(id);
            match canonical(kind) {
                BOOLEAN => (self.visit)(&self.path, Some(i64::from(kind == BOOLEAN))),
                _ => self.value(input, kind, depth + 1)?,
            }
            if expected.is_none() {
                self.copy.truncate(start);
            }
            self.path.pop();
        }
        self.copy.push(0);
        (self.visit)(&self.path, None);
        Ok(())
    }

    fn write_zigzag(&mut self, number: i64) {
        self.write_varint(((number << 1) ^ (number >> 63)).cast_unsigned());
    }

    fn write_varint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.copy.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.copy.push(number as u8);
    }
}

/// Integers of all widths have one encoding, and the type of a boolean is also its value.
fn canonical(kind: u8) -> u8 {
    match kind {
        2 => BOOLEAN,
        4 | 6 => INTEGER,
        other => other,
    }
}
