//! Thrift's compact protocol, in which Parquet encodes its footer and its page headers.

use super::ParquetError::{self, Corrupt, Limit};

const DEPTH_MAX: usize = 32;
/// Bounds the memory of a decoded structure, which is many times its size in the file.
const VALUES_MAX: usize = 10_000_000;

/// A value. Fields are looked up by the numbers in `parquet.thrift`.
#[derive(Debug)]
pub(super) enum Thrift<'a> {
    /// Also a boolean.
    Integer(i64),
    Bytes(&'a [u8]),
    List(Vec<Thrift<'a>>),
    Struct(Vec<(i64, Thrift<'a>)>),
}

impl<'a> Thrift<'a> {
    /// Decodes the structure at the start of `input`, and advances past it.
    pub(super) fn read(input: &mut &'a [u8]) -> Result<Self, ParquetError> {
        read_value(input, 12, 0, &mut 0)
    }

    pub(super) fn field(&self, id: i64) -> Option<&Thrift<'a>> {
        let Thrift::Struct(fields) = self else { return None };
        fields.iter().find(|(other, _)| *other == id).map(|(_, value)| value)
    }

    /// The member of a union.
    pub(super) fn member(&self) -> Option<(i64, &Thrift<'a>)> {
        let Thrift::Struct(fields) = self else { return None };
        fields.first().map(|(id, value)| (*id, value))
    }

    pub(super) fn integer(&self, id: i64) -> Option<i64> {
        if let Thrift::Integer(integer) = self.field(id)? { Some(*integer) } else { None }
    }

    /// A required count, size or offset.
    pub(super) fn count(&self, id: i64) -> Result<usize, ParquetError> {
        self.integer(id).and_then(|count| count.try_into().ok()).ok_or(Corrupt("a count is missing or negative"))
    }

    pub(super) fn bytes(&self, id: i64) -> Option<&'a [u8]> {
        if let Thrift::Bytes(bytes) = self.field(id)? { Some(bytes) } else { None }
    }

    /// A list; empty if the field is missing.
    pub(super) fn list(&self, id: i64) -> &[Thrift<'a>] {
        if let Some(Thrift::List(elements)) = self.field(id) { elements } else { &[] }
    }
}

fn read_value<'a>(input: &mut &'a [u8], kind: u8, depth: usize, count: &mut usize) -> Result<Thrift<'a>, ParquetError> {
    if depth > DEPTH_MAX {
        return Err(Corrupt("the metadata is nested too deeply"));
    }
    Ok(match kind {
        // A boolean in a list, or a byte.
        1..=3 => Thrift::Integer(i8::from_le_bytes([take(input, 1)?[0]]).into()),
        4..=6 => Thrift::Integer(read_zigzag(input)?),
        7 => Thrift::Bytes(take(input, 8)?),
        8 => {
            let length = read_varint(input)?;
            Thrift::Bytes(take(input, length)?)
        }
        9 | 10 => {
            let header = take(input, 1)?[0];
            let length = if header >> 4 == 15 { read_varint(input)? } else { u64::from(header >> 4) };
            // The list grows with the elements that are really there.
            let elements =
                (0..length).map(|_| count_value(count).and_then(|()| read_value(input, header & 15, depth + 1, count)));
            Thrift::List(elements.collect::<Result<_, _>>()?)
        }
        12 => {
            let (mut fields, mut id) = (Vec::new(), 0_i64);
            while let header @ 1.. = take(input, 1)?[0] {
                id = if header >> 4 == 0 { read_zigzag(input)? } else { id.wrapping_add((header >> 4).into()) };
                let value = match header & 15 {
                    // The value of a boolean field is in its header.
                    boolean @ (1 | 2) => Thrift::Integer((boolean == 1).into()),
                    kind => read_value(input, kind, depth + 1, count)?,
                };
                fields.push((id, value));
                count_value(count)?;
            }
            Thrift::Struct(fields)
        }
        _ => return Err(Corrupt("the metadata has an unknown Thrift type")),
    })
}

fn count_value(count: &mut usize) -> Result<(), ParquetError> {
    *count += 1;
    if *count > VALUES_MAX { Err(Limit("10,000,000 values in the footer")) } else { Ok(()) }
}

fn take<'a>(input: &mut &'a [u8], length: u64) -> Result<&'a [u8], ParquetError> {
    let taken = usize::try_from(length).ok().and_then(|length| input.split_off(..length));
    taken.ok_or(Corrupt("the metadata is truncated"))
}

/// Reads an unsigned LEB128 number.
pub(super) fn read_varint(input: &mut &[u8]) -> Result<u64, ParquetError> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first().ok_or(Corrupt("a number is truncated"))?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(Corrupt("a number is too long"))
}

pub(super) fn read_zigzag(input: &mut &[u8]) -> Result<i64, ParquetError> {
    read_varint(input).map(|number| (number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}
