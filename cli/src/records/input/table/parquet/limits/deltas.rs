//! Narrows the deltas of an `INT32` page to 32 bits. DuckDB calculates them in 64 bits, which the
//! crate rejects although the sums wrap to the same values.

use parquet::column::page::Page;

use super::runs::unpack;
use super::{read_varint, read_zigzag, take};

/// The last `value_bytes` of `page` are in `DELTA_BINARY_PACKED`. The page does not grow, and an
/// invalid one is left for the crate to report.
pub(super) fn narrow(page: &mut Page, value_bytes: usize) {
    let (Page::DataPage { buf, .. } | Page::DataPageV2 { buf, .. }) = page else { return };
    let (levels, values) = buf.split_at(buf.len() - value_bytes);
    let mut narrowed = levels.to_vec();
    if copy_narrowed(values, &mut narrowed).is_some() {
        *buf = narrowed.into();
    }
}

fn copy_narrowed(mut data: &[u8], into: &mut Vec<u8>) -> Option<()> {
    let mut copy_size = || read_varint(&mut data).ok().inspect(|size| write_varint(*size, into));
    let (block_size, miniblocks, count) = (copy_size()?, copy_size()?, copy_size()?);
    let (miniblock_size, mut remaining) = (block_size.checked_div(miniblocks)?, count.saturating_sub(1));
    copy_signed(&mut data, into)?;
    while remaining > 0 {
        copy_signed(&mut data, into)?;
        let widths = take(&mut data, miniblocks).ok()?;
        into.extend(widths.iter().map(|&width| width.min(32)));
        for width in widths.iter().copied().map(u64::from) {
            if remaining == 0 {
                break;
            }
            let bytes = (miniblock_size.saturating_mul(width) / 8).min(data.len() as u64);
            let packed = take(&mut data, bytes).ok()?;
            match width {
                0..=32 => into.extend_from_slice(packed),
                33..=64 => {
                    into.extend((0..bytes * 8 / width).flat_map(|at| (unpack(packed, at, width) as u32).to_le_bytes()));
                }
                _ => return None,
            }
            remaining = remaining.saturating_sub(miniblock_size);
        }
    }
    Some(())
}

fn copy_signed(data: &mut &[u8], into: &mut Vec<u8>) -> Option<()> {
    let number = read_zigzag(data).ok()? as i32;
    write_varint(u64::from(((number << 1) ^ (number >> 31)).cast_unsigned()), into);
    Some(())
}

fn write_varint(mut rest: u64, into: &mut Vec<u8>) {
    while rest >= 0x80 {
        into.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    into.push(rest as u8);
}
