//! Unsigned LEB128. A number of up to eight bytes is read and written as one word, without a loop
//! whose length the CPU would have to predict.

use super::CorruptState;
use super::short::load_word;

const CONTINUATION_BITS: u64 = 0x8080_8080_8080_8080;

/// Writes an unsigned varint.
#[inline(always)]
pub fn put_uint(out: &mut Vec<u8>, value: u64) {
    if value < 0x80 { out.push(value as u8) } else { put_long(out, value) }
}

#[inline(never)]
fn put_long(out: &mut Vec<u8>, value: u64) {
    if value >> 56 != 0 {
        return put_by_bytes(out, value);
    }
    let (word, len) = spread(value);
    put_word(out, word, len);
}

/// Writes a tag and an unsigned varint. A branch on the number's length would be mispredicted.
#[inline(always)]
pub fn put_tagged_uint(out: &mut Vec<u8>, tag: u8, value: u64) {
    if value >> 49 != 0 {
        out.push(tag);
        return put_long(out, value);
    }
    let (word, len) = spread(value);
    put_word(out, word << 8 | u64::from(tag), len + 1);
}

/// Writes a tag and the varint that `bytes` starts with, and returns its length. Writes nothing unless
/// the varint has at most seven bytes, and is as short as possible.
#[inline(always)]
pub fn copy_tagged_uint(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) -> Option<usize> {
    let word = load_word(bytes);
    let len = len_in(word);
    if len > 7 || (*bytes.get(len - 1)? == 0 && len > 1) {
        return None;
    }
    put_word(out, word << 8 | u64::from(tag), len + 1);
    Some(len)
}

/// The encoding of a number of up to 56 bits, and its length.
#[inline(always)]
fn spread(value: u64) -> (u64, usize) {
    let halves = value & 0xfff_ffff | (value >> 28) << 32;
    let quarters = halves & 0x0000_3fff_0000_3fff | (halves & 0x0fff_c000_0fff_c000) << 2;
    let groups = quarters & 0x007f_007f_007f_007f | (quarters & 0x3f80_3f80_3f80_3f80) << 1;
    // Without LZCNT, which the x86-64 baseline lacks, counting leading zeros is slow on AMD.
    let unused_bits = (groups | 1).swap_bytes().trailing_zeros() as usize & !7;
    (groups | CONTINUATION_BITS >> 8 >> unused_bits, 8 - unused_bits / 8)
}

#[inline(always)]
fn put_word(out: &mut Vec<u8>, word: u64, len: usize) {
    let end = out.len() + len;
    out.extend_from_slice(&word.to_le_bytes());
    out.truncate(end);
}

#[inline(never)]
fn put_by_bytes(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// The length of the number that a word starts with; 9 if it is longer than the word.
#[inline(always)]
fn len_in(word: u64) -> usize {
    (!word & CONTINUATION_BITS).trailing_zeros() as usize / 8 + 1
}

/// Reads a number, and returns it with the rest of the input.
#[inline(always)]
pub(super) fn read(bytes: &[u8]) -> Result<(u64, &[u8]), CorruptState> {
    if let [byte @ ..0x80, rest @ ..] = bytes {
        return Ok(((*byte).into(), rest));
    }
    let word = load_word(bytes);
    let len = len_in(word);
    let (..=8, Some(rest)) = (len, bytes.get(len..)) else { return read_by_bytes(bytes) };
    let groups = word & u64::MAX >> (64 - 8 * len);
    let quarters = groups & 0x007f_007f_007f_007f | (groups & 0x7f00_7f00_7f00_7f00) >> 1;
    let halves = quarters & 0x0000_3fff_0000_3fff | (quarters & 0x3fff_0000_3fff_0000) >> 2;
    Ok((halves & 0xfff_ffff | (halves >> 32) << 28, rest))
}

#[inline(never)]
fn read_by_bytes(mut bytes: &[u8]) -> Result<(u64, &[u8]), CorruptState> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first().ok_or(CorruptState("unexpected end of data"))?;
        let bits = u64::from(byte & 0x7f);
        if shift == 63 && bits > 1 {
            return Err(CorruptState("a number is too large"));
        }
        value |= bits << shift;
        if byte < 0x80 {
            return Ok((value, bytes));
        }
    }
    Err(CorruptState("a number is too long"))
}

/// Skips a number of any length, and returns the rest of the input.
#[inline(always)]
pub(super) fn skip(bytes: &[u8]) -> Option<&[u8]> {
    match bytes.first_chunk().map(|word| len_in(u64::from_le_bytes(*word))) {
        Some(len @ ..=8) => bytes.get(len..),
        _ => bytes.get(bytes.iter().position(|&byte| byte < 0x80)? + 1..),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_and_bytes_agree_for_every_length_and_whatever_follows() {
        for shift in 0..64 {
            for value in [1 << shift, (1 << shift) - 1, u64::MAX >> shift, 0x9e37_79b9_7f4a_7c15 >> shift] {
                let (mut fast, mut plain) = (Vec::new(), Vec::new());
                put_uint(&mut fast, value);
                put_by_bytes(&mut plain, value);
                assert_eq!(fast, plain, "{value:#x}");
                let mut tagged = Vec::new();
                put_tagged_uint(&mut tagged, 3, value);
                assert_eq!(tagged, [&[3], plain.as_slice()].concat(), "{value:#x}");
                for rest in (0..9).flat_map(|len| [vec![0; len], vec![0xff; len]]) {
                    let bytes = [fast.as_slice(), &rest].concat();
                    assert_eq!(read(&bytes), Ok((value, rest.as_slice())));
                    assert_eq!(skip(&bytes), Some(rest.as_slice()));
                    let mut copy = Vec::new();
                    let is_copied = copy_tagged_uint(&mut copy, 3, &bytes) == Some(fast.len());
                    assert!(if fast.len() <= 7 { is_copied && copy == tagged } else { !is_copied && copy.is_empty() });
                }
                for len in 0..fast.len() {
                    assert!(read(&fast[..len]).is_err() && skip(&fast[..len]).is_none(), "{len} bytes of {value:#x}");
                    assert_eq!(copy_tagged_uint(&mut Vec::new(), 3, &fast[..len]), None);
                }
            }
        }
        assert!(read(&[0xff; 11]).is_err());
        assert_eq!(copy_tagged_uint(&mut Vec::new(), 3, &[0x81, 0]), None);
    }
}
