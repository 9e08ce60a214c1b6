//! Reads the footer of a Parquet file, and checks that its counts are plausible.

use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};

use super::super::FileRange;
use super::ParquetError::{self, Corrupt, Limit, Unsupported};
use super::limits;

const FOOTER_BYTES_MAX: u64 = 64 << 20;
/// A run of any length takes a few bytes, so a tiny file could otherwise be read for years.
const VALUES_PER_BYTE_MAX: u128 = 100_000;

pub(super) fn read(file: &FileRange) -> Result<ParquetMetaData, ParquetError> {
    let missing = || Corrupt("the footer is missing: is the file truncated?");
    let end = file.remaining().checked_sub(8).ok_or_else(missing)?;
    let length = match file.slice(end, 8).ok_or_else(missing)?.read_all()?[..] {
        [a, b, c, d, b'P', b'A', b'R', b'1'] => u64::from(u32::from_le_bytes([a, b, c, d])),
        [.., b'P', b'A', b'R', b'E'] => return Err(Unsupported("encryption")),
        _ => return Err(missing()),
    };
    let footer = end.checked_sub(length).and_then(|start| file.slice(start, length)).ok_or_else(missing)?;
    if length > FOOTER_BYTES_MAX {
        return Err(Limit("64 MiB for the footer"));
    }
    let metadata = ParquetMetaDataReader::decode_metadata(&limits::check_footer(&footer.read_all()?)?)?;

    let count = |count: i64| u128::from(count.cast_unsigned());
    let row_count: u128 = metadata.row_groups().iter().map(|group| count(group.num_rows())).sum();
    // Some writers leave the total at 0.
    if ![0, row_count].contains(&count(metadata.file_metadata().num_rows())) {
        return Err(Corrupt("the row groups do not have the number of rows that the footer declares"));
    }
    let chunks = metadata.row_groups().iter().flat_map(|group| group.columns());
    let value_count: u128 = chunks.map(|chunk| count(chunk.num_values())).sum();
    if value_count > u128::from(file.remaining()) * VALUES_PER_BYTE_MAX {
        return Err(Limit("100,000 values for each of its bytes"));
    }
    Ok(metadata)
}
