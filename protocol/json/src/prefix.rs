//! Compares the names and punctuation that an earlier document had, instead of parsing them.

use wide::u8x16;

use crate::load::load16;

/// A short text without zero bytes that input is expected to start with.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Prefix {
    /// Padded with zeros.
    lanes: [u8x16; 3],
    len: usize,
    /// A bit for each byte of the text; more than 16 unless it has 1 to 16 bytes.
    mask: u32,
}

impl Prefix {
    /// An empty text, or one of more than 48 bytes, matches nothing.
    pub fn new(text: &[u8]) -> Prefix {
        let lanes = [0, 16, 32].map(|start| text.get(start..).map_or(u8x16::default(), load16));
        let len = if text.len() <= size_of_val(&lanes) { text.len() } else { 0 };
        Prefix { lanes, len, mask: if let 1..=16 = len { (1 << len) - 1 } else { u32::MAX } }
    }

    /// What follows the prefix, if `text` starts with it.
    #[inline(always)]
    pub fn strip_from<'a>(&self, text: &'a [u8]) -> Option<&'a [u8]> {
        if let Some(first) = text.first_chunk() {
            let equal = u8x16::from(*first).cmp_eq(self.lanes[0]).move_mask().cast_unsigned();
            // A branch, so that the next load need not wait for the comparison.
            if equal & self.mask == self.mask {
                return text.get(self.len..);
            }
        }
        self.strip_from_any(text)
    }

    /// At most 48; 0 if it matches nothing.
    #[inline(always)]
    pub fn byte_count(&self) -> usize {
        self.len.min(48)
    }

    #[inline(always)]
    pub fn starts<const N: usize>(&self, window: &[u8; N]) -> bool {
        const { assert!(N >= 48) };
        let parts = window.as_chunks::<16>().0;
        if self.len <= 16 {
            return equal_bytes(parts[0], self.lanes[0]) as u32 & self.mask == self.mask;
        }
        let equal = equal_bytes(parts[0], self.lanes[0])
            | (equal_bytes(parts[1], self.lanes[1]) << 16)
            | (equal_bytes(parts[2], self.lanes[2]) << 32);
        equal.trailing_ones() as usize >= self.len
    }

    /// For a mismatch, a long prefix, or near the end of the text.
    #[inline(never)]
    fn strip_from_any<'a>(&self, text: &'a [u8]) -> Option<&'a [u8]> {
        let mut start = 0;
        for lanes in self.lanes {
            let equal = load16(text.get(start..)?).cmp_eq(lanes).move_mask().trailing_ones() as usize;
            if start + equal >= self.len {
                return text.get(self.len..).filter(|_| self.len > 0);
            }
            if equal < 16 {
                break;
            }
            start += 16;
        }
        None
    }
}

#[inline(always)]
fn equal_bytes(bytes: [u8; 16], other: u8x16) -> u64 {
    u8x16::from(bytes).cmp_eq(other).move_mask().cast_unsigned().into()
}
