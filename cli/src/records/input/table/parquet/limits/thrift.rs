//! Visits the integers of Thrift metadata without allocating, to check them before the crate does.

use super::super::ParquetError::{self, Corrupt, Limit};
use super::{read_varint, read_zigzag, take};

const DEPTH_MAX: usize = 32;
/// Bounds the memory of decoded metadata, which is many times its size in the file.
const VALUES_MAX: usize = 10_000_000;
const STRUCT: u8 = 12;

/// Advances past a struct. `visit` gets the field numbers of `parquet.thrift` that lead to each
/// integer or boolean with its value, and those of each struct with `None` at its end.
pub(super) fn scan(input: &mut &[u8], visit: impl FnMut(&[i64], Option<i64>)) -> Result<(), ParquetError> {
    Scanner { visit, path: Vec::new(), value_count: 0 }.value(input, STRUCT, 0)
}

struct Scanner<F> {
    visit: F,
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
            1..=3 => _ = take(input, 1)?,
            4..=6 => (self.visit)(&self.path, Some(read_zigzag(input)?)),
            7 => _ = take(input, 8)?,
            8 => {
                let length = read_varint(input)?;
                take(input, length)?;
            }
            9 | 10 => {
                let header = take(input, 1)?[0];
                let length = if header >> 4 == 15 { read_varint(input)? } else { u64::from(header >> 4) };
                (0..length).try_for_each(|_| self.value(input, header & 15, depth + 1))?;
            }
            STRUCT => {
                let mut id = 0_i64;
                while let header @ 1.. = take(input, 1)?[0] {
                    id = if header >> 4 == 0 { read_zigzag(input)? } else { id + i64::from(header >> 4) };
                    i16::try_from(id).map_err(|_| Corrupt("the metadata has an invalid field number"))?;
                    self.path.push(id);
                    match header & 15 {
                        boolean @ (1 | 2) => (self.visit)(&self.path, Some(i64::from(boolean == 1))),
                        kind => self.value(input, kind, depth + 1)?,
                    }
                    self.path.pop();
                }
                (self.visit)(&self.path, None);
            }
            _ => return Err(Corrupt("the metadata has an unknown Thrift type")),
        }
        Ok(())
    }
}
