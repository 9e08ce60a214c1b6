//! Checks the sizes that the `parquet` crate takes on trust. It recurses as deep as a schema is, and
//! allocates what headers and run lengths ask for, so a small file could abort the process.

mod deltas;
mod pages;
mod runs;
mod thrift;

pub(super) use self::pages::{Budget, CheckedPages};
use super::ParquetError::{self, Corrupt, Limit, Unsupported};

const SCHEMA_DEPTH_MAX: usize = 64;
const SCHEMA_ELEMENTS_MAX: usize = 200_000;

/// The fields of `FileMetaData` that loading needs: 2 is the schema, 4 the row groups, and 5 the
/// key-value metadata.
fn footer_field(path: &[i64]) -> Option<u8> {
    Some(match path {
        [1 | 3] | [2, 1..=3 | 5..=8] | [2, 10, 5, 1 | 2] => thrift::INTEGER,
        [4, 2 | 3] | [4, 1, 2] | [4, 1, 3, 1 | 4..=7 | 9 | 11] => thrift::INTEGER,
        [2 | 4 | 5] | [4, 1] | [4, 1, 3, 2] => thrift::LIST,
        [6] | [2, 4] | [4, 1, 1] | [5, 1 | 2] => thrift::STRING,
        [2, 10] | [2, 10, _] | [2, 10, 7 | 8, 2] | [2, 10, 7 | 8, 2, _] | [4, 1, 3] => thrift::STRUCT,
        [2, 10, 7 | 8, 1] | [2, 10, 10, 2] => thrift::BOOLEAN,
        [2, 10, 10, 1] => thrift::BYTE,
        _ => return None,
    })
}

/// Checks an encoded footer, and returns it without statistics and indexes.
pub(super) fn check_footer(mut footer: &[u8]) -> Result<Vec<u8>, ParquetError> {
    // The schema is listed depth first. This has the unread children of each enclosing group.
    let mut unread: Vec<i64> = Vec::new();
    let (mut children, mut depth, mut elements, mut is_encrypted) = (0, 0, 0, false);
    let copy = thrift::scan(&mut footer, footer_field, |path, value| match (path, value) {
        ([2, 5], Some(count)) => children = count,
        ([2], None) => {
            while unread.pop_if(|count| *count == 0).is_some() {}
            if let Some(count) = unread.last_mut() {
                *count = count.saturating_sub(1);
            }
            (depth, elements) = (unread.len().max(depth), elements + 1);
            unread.push(std::mem::take(&mut children));
        }
        ([4, 1, 8], None) => is_encrypted = true,
        _ => {}
    })?;
    if depth > SCHEMA_DEPTH_MAX + 1 || elements > SCHEMA_ELEMENTS_MAX {
        return Err(Limit("64 levels and 200,000 elements in the schema"));
    }
    if is_encrypted { Err(Unsupported("encryption")) } else { Ok(copy) }
}

fn take<'a>(input: &mut &'a [u8], length: u64) -> Result<&'a [u8], ParquetError> {
    let taken = usize::try_from(length).ok().and_then(|length| input.split_off(..length));
    taken.ok_or(Corrupt("a length exceeds the data"))
}

fn read_varint(input: &mut &[u8]) -> Result<u64, ParquetError> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = take(input, 1)?[0];
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(Corrupt("a number is too long"))
}

fn read_zigzag(input: &mut &[u8]) -> Result<i64, ParquetError> {
    read_varint(input).map(|number| (number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}
