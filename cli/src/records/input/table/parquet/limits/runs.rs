//! Measures what the runs in a page expand to. A few bytes can stand for billions of values.

use parquet::basic::{Encoding, Type as PhysicalType};
use parquet::column::page::Page;
use parquet::schema::types::ColumnDescriptor;

use super::super::ParquetError::{self, Corrupt, Limit};
use super::super::{ROW_LIMIT, ROW_VALUES_MAX};
use super::{deltas, read_varint, read_zigzag, take};

const DELTA_LENGTHS_MAX: u64 = 32 << 20;

/// Makes a data page decodable, and returns the memory that this takes besides the page itself.
/// `row_values` counts the values of the last row, which can continue in the next page.
pub(super) fn prepare(page: &mut Page, column: &ColumnDescriptor, row_values: &mut u64) -> Result<u64, ParquetError> {
    let (mut data, count) = (&page.buffer()[..], u64::from(page.num_values()));
    let [repetition_width, definition_width] =
        [column.max_rep_level(), column.max_def_level()].map(|max| u64::from(i16::BITS - max.leading_zeros()));
    let (repetitions, encoding) = match &*page {
        Page::DataPage { rep_level_encoding, def_level_encoding, .. } => {
            let repetitions = take_levels(&mut data, *rep_level_encoding, repetition_width, count)?;
            take_levels(&mut data, *def_level_encoding, definition_width, count)?;
            (repetitions, *rep_level_encoding)
        }
        Page::DataPageV2 { rep_levels_byte_len, def_levels_byte_len, .. } => {
            let repetitions = take(&mut data, u64::from(*rep_levels_byte_len))?;
            take(&mut data, u64::from(*def_levels_byte_len))?;
            (repetitions, Encoding::RLE)
        }
        Page::DictionaryPage { .. } => return Ok(0),
    };
    if repetition_width > 0 {
        check_rows(repetitions, encoding, repetition_width, count, row_values)?;
    }
    match page.encoding() {
        _ if data.is_empty() => Ok(0),
        Encoding::DELTA_BINARY_PACKED if column.physical_type() == PhysicalType::INT32 => {
            let value_bytes = data.len();
            deltas::narrow(page, value_bytes);
            Ok(0)
        }
        Encoding::DELTA_LENGTH_BYTE_ARRAY => sum_lengths(&mut data, count).map(|_| count * 4),
        Encoding::DELTA_BYTE_ARRAY => {
            let prefix_bytes = sum_lengths(&mut data, count)?;
            sum_lengths(&mut data, count)?;
            // Only a list has many of these values in memory at once.
            Ok(count * 8 + if repetition_width > 0 { prefix_bytes } else { 0 })
        }
        _ => Ok(0),
    }
}

fn take_levels<'a>(data: &mut &'a [u8], encoding: Encoding, width: u64, count: u64) -> Result<&'a [u8], ParquetError> {
    let is_prefixed = width > 0 && encoding == Encoding::RLE;
    let length = if is_prefixed { unpack(take(data, 4)?, 0, 32) } else { (count * width).div_ceil(8) };
    take(data, length)
}

/// A repetition level of 0 starts a row.
fn check_rows(
    mut levels: &[u8],
    encoding: Encoding,
    width: u64,
    mut count: u64,
    row_values: &mut u64,
) -> Result<(), ParquetError> {
    let mut add = |level: u64, length: u64| {
        *row_values = if level == 0 && length > 0 { 1 } else { *row_values + length };
        if *row_values > ROW_VALUES_MAX as u64 { Err(Limit(ROW_LIMIT)) } else { Ok(()) }
    };
    while count > 0 {
        // The older encoding is like one bit-packed run.
        let header = if encoding == Encoding::RLE { read_varint(&mut levels)? } else { u64::MAX };
        let is_packed = header & 1 == 1;
        let length = (header >> 1).saturating_mul(if is_packed { 8 } else { 1 }).min(count);
        if is_packed {
            let packed = take(&mut levels, (length * width).div_ceil(8))?;
            (0..length).try_for_each(|index| add(unpack(packed, index, width), 1))?;
        } else {
            add(u64::from(take(&mut levels, 1)?[0]), length)?;
        }
        count -= length;
    }
    Ok(())
}

/// Advances past lengths in the encoding `DELTA_BINARY_PACKED`, and returns their sum.
fn sum_lengths(data: &mut &[u8], count_max: u64) -> Result<u64, ParquetError> {
    let invalid = || Corrupt("the lengths of a page's values are invalid");
    let (block_size, miniblocks, count) = (read_varint(data)?, read_varint(data)?, read_varint(data)?);
    let miniblock_size = block_size.checked_div(miniblocks).filter(|size| *size > 0).ok_or_else(invalid)?;
    if count > count_max.min(DELTA_LENGTHS_MAX) {
        return Err(invalid());
    }
    let mut length = read_zigzag(data)? as u32;
    let (mut sum, mut remaining) = (u64::from(length), count.saturating_sub(1));
    while remaining > 0 {
        let least_delta = read_zigzag(data)? as u32;
        for width in take(data, miniblocks)?.iter().copied().map(u64::from) {
            if remaining == 0 {
                break;
            }
            let bytes = (miniblock_size.saturating_mul(width) / 8).min(data.len() as u64);
            let packed = take(data, bytes)?;
            for index in 0..miniblock_size.min(remaining) {
                length = length.wrapping_add(least_delta).wrapping_add(unpack(packed, index, width) as u32);
                sum += u64::from(length);
            }
            remaining = remaining.saturating_sub(miniblock_size);
        }
    }
    Ok(sum)
}

/// The lowest 32 bits of a bit-packed number.
pub(super) fn unpack(packed: &[u8], index: u64, width: u64) -> u64 {
    let bytes = packed.get((index * width / 8) as usize..).unwrap_or_default();
    let word = bytes.iter().take(5).rev().fold(0_u64, |word, &byte| (word << 8) | u64::from(byte));
    (word >> (index * width % 8)) & ((1 << width.min(32)) - 1)
}
