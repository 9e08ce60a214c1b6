//! Checks the sizes that the `parquet` crate takes on trust. It recurses as deep as a schema is, and
//! allocates what headers and run lengths ask for, so a small file could abort the process.

mod pages;
mod runs;
mod thrift;

pub(super) use self::pages::{Budget, CheckedPages};
use super::ParquetError::{self, Corrupt, Limit, Unsupported};

const SCHEMA_DEPTH_MAX: usize = 64;
const SCHEMA_ELEMENTS_MAX: usize = 200_000;

/// Checks an encoded footer.
pub(super) fn check_footer(mut footer: &[u8]) -> Result<(), ParquetError> {
    // The schema is listed depth first. This has the unread children of each enclosing group.
    let mut unread: Vec<i64> = Vec::new();
    let (mut children, mut depth, mut elements, mut is_encrypted) = (0, 0, 0, false);
    thrift::scan(&mut footer, |path, value| match (path, value) {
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
    if is_encrypted { Err(Unsupported("encryption")) } else { Ok(()) }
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
