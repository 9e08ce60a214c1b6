//! Copies and comparisons of short byte strings. For a few bytes, calling `memcpy` or `memcmp`
//! costs more than the work, since they branch on the length.

/// The most bytes that [`put_first`] copies without a call.
pub const SHORT_BYTES_MAX: usize = 32;

/// Appends the first `len` bytes of `source`. This is fastest if more bytes follow them.
#[inline(always)]
pub fn put_first(out: &mut Vec<u8>, source: &[u8], len: usize) {
    match source.first_chunk::<SHORT_BYTES_MAX>() {
        Some(chunk) if len <= SHORT_BYTES_MAX => {
            let end = out.len() + len;
            out.extend_from_slice(chunk);
            out.truncate(end);
        }
        _ => out.extend_from_slice(&source[..len]),
    }
}

/// Appends bytes that are probably few.
#[inline(always)]
pub fn put_small(out: &mut Vec<u8>, bytes: &[u8]) {
    if bytes.len() > 16 {
        return out.extend_from_slice(bytes);
    }
    let end = out.len() + bytes.len();
    out.extend_from_slice(&load_first(bytes).to_le_bytes());
    out.truncate(end);
}

/// The first 16 bytes as a little-endian number, padded with zeros.
#[inline(always)]
pub fn load_first(bytes: &[u8]) -> u128 {
    if let Some(chunk) = bytes.first_chunk() {
        return u128::from_le_bytes(*chunk);
    }
    match (bytes.first_chunk(), bytes.last_chunk()) {
        (Some(first), Some(last)) => {
            // Shift out the 16 - len bytes that overlap the first eight.
            let rest = u64::from_le_bytes(*last) >> 1 >> (8 * (16 - bytes.len()) - 1);
            u128::from(u64::from_le_bytes(*first)) | u128::from(rest) << 64
        }
        _ => load_word(bytes).into(),
    }
}

/// The first eight bytes as a little-endian number, padded with zeros.
#[inline(always)]
pub(super) fn load_word(bytes: &[u8]) -> u64 {
    if let Some(word) = bytes.first_chunk() {
        return u64::from_le_bytes(*word);
    }
    // The parts overlap.
    let len = bytes.len();
    match (bytes.first_chunk(), bytes.last_chunk(), bytes) {
        (Some(first), Some(last), _) => {
            u64::from(u32::from_le_bytes(*first)) | u64::from(u32::from_le_bytes(*last)) << (8 * (len - 4))
        }
        (_, _, []) => 0,
        _ => [0, len / 2, len - 1].iter().fold(0, |word, &index| word | u64::from(bytes[index]) << (8 * index)),
    }
}

/// A number that decides most comparisons of byte strings: if two differ, their strings are in the
/// same order.
#[inline(always)]
pub fn sort_prefix(bytes: &[u8]) -> u128 {
    load_first(bytes).swap_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_length_is_loaded_and_copied_exactly() {
        let source: Vec<u8> = (1..70).collect();
        for available in 0..source.len() {
            let mut padded = [&source[..available], &[0; 16]].concat();
            padded.truncate(16);
            assert_eq!(load_first(&source[..available]).to_le_bytes()[..], padded);
            for len in 0..=available {
                let mut out = vec![0];
                put_first(&mut out, &source[..available], len);
                put_small(&mut out, &source[..len]);
                assert_eq!(out, [&[0], &source[..len], &source[..len]].concat());
            }
        }
    }

    #[test]
    fn sort_prefixes_never_contradict_the_order_of_the_bytes() {
        let tails: [&[u8]; 7] = [&[], &[0], &[0, 0], &[0, 1], &[1], &[0x80], &[0xff, 0]];
        let mut keys: Vec<_> = (0..20).flat_map(|len| tails.map(|tail| [&vec![7; len], tail].concat())).collect();
        keys.sort();
        assert!(keys.is_sorted_by_key(|key| sort_prefix(key)));
    }
}
