//! Loads text into a SIMD register, without reading past its end.

use wide::u8x16;

/// Loads the first 16 bytes of `text`, padded with zeros.
#[inline(always)]
pub(crate) fn load16(text: &[u8]) -> u8x16 {
    match text.first_chunk() {
        Some(lanes) => u8x16::from(*lanes),
        None => u8x16::from(load_short(text).to_le_bytes()),
    }
}

/// Loads fewer than 16 bytes as a little-endian integer.
// Not inlined, so that the common 16-byte load stays in its register.
#[inline(never)]
fn load_short(text: &[u8]) -> u128 {
    // The parts overlap.
    let len = text.len();
    if let (Some(first), Some(last)) = (text.first_chunk(), text.last_chunk()) {
        let rest = u64::from_le_bytes(*last) >> 1 >> (8 * (16 - len) - 1);
        u128::from(u64::from_le_bytes(*first)) | u128::from(rest) << 64
    } else if let (Some(first), Some(last)) = (text.first_chunk(), text.last_chunk()) {
        (u64::from(u32::from_le_bytes(*first)) | u64::from(u32::from_le_bytes(*last)) << (8 * (len - 4))).into()
    } else {
        text.iter().rfold(0, |word, &byte| word << 8 | u32::from(byte)).into()
    }
}
