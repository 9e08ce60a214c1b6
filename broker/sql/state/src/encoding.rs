//! Lengths and comparisons of byte strings. Readers return `None` for truncated input.

use std::cmp::Ordering;

/// A length below this is one byte. Any other is this byte and a big-endian `u32`, so encoded
/// lengths sort like numbers.
const LONG: u8 = u8::MAX;

#[inline]
pub(crate) fn len_size(len: usize) -> usize {
    if len < usize::from(LONG) { 1 } else { 5 }
}

#[inline]
pub(crate) fn push_len(out: &mut Vec<u8>, len: usize) {
    if len < usize::from(LONG) {
        out.push(len as u8);
    } else {
        out.push(LONG);
        out.extend_from_slice(&(len as u32).to_be_bytes());
    }
}

/// Writes a length at the start of `out`, and returns the rest.
#[inline]
pub(crate) fn write_len(out: &mut [u8], len: usize) -> &mut [u8] {
    if len < usize::from(LONG) {
        out[0] = len as u8;
        &mut out[1..]
    } else {
        out[0] = LONG;
        out[1..5].copy_from_slice(&(len as u32).to_be_bytes());
        &mut out[5..]
    }
}

#[inline]
pub(crate) fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    push_len(out, bytes.len());
    out.extend_from_slice(bytes);
}

#[inline]
pub(crate) fn take_array<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    let (array, rest) = input.split_first_chunk()?;
    *input = rest;
    Some(*array)
}

#[inline]
pub(crate) fn take_len(input: &mut &[u8]) -> Option<usize> {
    match take_array(input)? {
        [LONG] => Some(u32::from_be_bytes(take_array(input)?) as usize),
        [len] => Some(usize::from(len)),
    }
}

#[inline]
pub(crate) fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = take_len(input)?;
    input.split_off(..len)
}

/// The length that stands for a value, or for a tombstone.
#[inline]
pub(crate) fn value_tag(value: Option<&[u8]>) -> usize {
    value.map_or(0, |value| value.len() + 1)
}

/// The length of the longest common prefix.
#[inline]
pub(crate) fn shared_len(left: &[u8], right: &[u8]) -> usize {
    let mut shared = 0;
    for (left, right) in left.as_chunks().0.iter().zip(right.as_chunks().0) {
        let difference = u64::from_le_bytes(*left) ^ u64::from_le_bytes(*right);
        if difference != 0 {
            return shared + difference.trailing_zeros() as usize / 8;
        }
        shared += 8;
    }
    shared + left[shared..].iter().zip(&right[shared..]).take_while(|(left, right)| left == right).count()
}

/// The order of slices. Most keys are so short that a call to `memcmp` costs more than this.
#[inline(always)]
pub(crate) fn compare(left: &[u8], right: &[u8]) -> Ordering {
    let (len, by_len) = (left.len().min(right.len()), left.len().cmp(&right.len()));
    let (left, right) = (&left[..len], &right[..len]);
    let (Some(left_end), Some(right_end)) = (left.last_chunk::<8>(), right.last_chunk::<8>()) else {
        return head(left).cmp(&head(right)).then(by_len);
    };
    let mut words = left.as_chunks::<8>().0.iter().zip(right.as_chunks::<8>().0);
    let (left, right) = words.find(|(left, right)| left != right).unwrap_or((left_end, right_end));
    u64::from_be_bytes(*left).cmp(&u64::from_be_bytes(*right)).then(by_len)
}

/// The first eight bytes of a key, padded with zeros. For a full key, that is its group's id.
#[inline(always)]
pub(crate) fn head(key: &[u8]) -> u64 {
    if let Some(word) = key.first_chunk() {
        return u64::from_be_bytes(*word);
    }
    // Overlapping loads need no loop, whose length the CPU would have to predict.
    if let (Some(first), Some(last)) = (key.first_chunk(), key.last_chunk()) {
        return u64::from(u32::from_be_bytes(*first)) << 32
            | u64::from(u32::from_be_bytes(*last)) << (64 - 8 * key.len());
    }
    let byte = |index: usize| u64::from(key[index]) << (56 - 8 * index);
    if key.is_empty() { 0 } else { byte(0) | byte(key.len() / 2) | byte(key.len() - 1) }
}

/// Empties a reusable buffer, and frees it if an unusually large entry has inflated it.
#[inline]
pub(crate) fn recycle(buffer: &mut Vec<u8>, capacity_max: usize) {
    if buffer.capacity() > capacity_max {
        *buffer = Vec::new();
    }
    buffer.clear();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_compare_like_slices_wherever_they_differ() {
        let key = |len: usize, at: usize, byte: u8| {
            (0..len).map(|index| if index == at { byte } else { 0 }).collect::<Vec<u8>>()
        };
        let shapes = (0..20).flat_map(|len| (0..=len).map(move |at| (len, at)));
        let keys: Vec<Vec<u8>> = shapes.flat_map(|(len, at)| [key(len, at, 1), key(len, at, 255)]).collect();
        for left in &keys {
            assert_eq!(head(left).to_be_bytes()[..], [left.as_slice(), &[0; 8]].concat()[..8]);
            for right in &keys {
                assert_eq!(compare(left, right), left.cmp(right), "{left:?}, {right:?}");
            }
        }
    }
}
