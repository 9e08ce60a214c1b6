//! JSON scanning primitives that process 16 bytes at a time with SIMD. On CPUs without such
//! instructions, the same code compares single bytes.

use std::hint::cold_path;
use std::ops::Neg;

use wide::{CmpEq as _, CmpLt as _, i8x16, u8x16};

use super::lockstep::Window;
use crate::codec::load_first;

/// Maximum number of digits parsed here. A double represents all such numbers exactly, as well as
/// the powers of ten up to this exponent.
const DIGITS_MAX: usize = 15;

/// Powers of ten, each as an integer and as a double.
const POWERS_OF_TEN: [(i64, f64); 16] = {
    let mut powers = [(1, 1.0); 16];
    let mut index = 1;
    while index < powers.len() {
        powers[index] = (powers[index - 1].0 * 10, powers[index - 1].1 * 10.0);
        index += 1;
    }
    powers
};

/// Loads the first 16 bytes of `text`, padded with zeros.
#[inline(always)]
fn load16(text: &[u8]) -> u8x16 {
    match text.first_chunk() {
        Some(lanes) => u8x16::from(*lanes),
        None => u8x16::from(load_short(text).to_le_bytes()),
    }
}

/// Loads fewer than 16 bytes as a little-endian integer.
// Not inlined, so that the common 16-byte load stays in its register.
#[inline(never)]
fn load_short(text: &[u8]) -> u128 {
    load_first(text)
}

/// A short text without zero bytes that input is expected to start with.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Prefix {
    /// Padded with zeros.
    lanes: [u8x16; 3],
    len: usize,
    /// A bit for each byte of the text; more than 16 unless it has 1 to 16 bytes.
    mask: u32,
}

impl Prefix {
    /// An empty text, or one of more than 48 bytes, matches nothing.
    pub(crate) fn new(text: &[u8]) -> Prefix {
        let lanes = [0, 16, 32].map(|start| text.get(start..).map_or(u8x16::default(), load16));
        let len = if text.len() <= size_of_val(&lanes) { text.len() } else { 0 };
        Prefix { lanes, len, mask: if let 1..=16 = len { (1 << len) - 1 } else { u32::MAX } }
    }

    /// What follows the prefix, if `text` starts with it.
    #[inline(always)]
    pub(crate) fn strip_from<'a>(&self, text: &'a [u8]) -> Option<&'a [u8]> {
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
    pub(crate) fn byte_count(&self) -> usize {
        self.len.min(48)
    }

    #[inline(always)]
    pub(crate) fn starts(&self, window: &Window) -> bool {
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

/// Whether the first `len` bytes are ASCII. False unless they are at most 32, and `text` has 32.
#[inline(always)]
pub(crate) fn starts_with_short_ascii(text: &[u8], len: usize) -> bool {
    let [first, second, ..] = *text.as_chunks::<16>().0 else { return false };
    let high_bits = u8x16::from(first).move_mask() | (u8x16::from(second).move_mask() << 16);
    high_bits.trailing_zeros() as usize >= len
}

/// The number of ASCII characters before the first that a string would escape, up to 32.
#[inline(always)]
pub(crate) fn plain_len(text: &[u8; 32]) -> usize {
    let parts = text.as_chunks::<16>().0;
    (not_plain(&parts[0]) | (not_plain(&parts[1]) << 16) | (1 << 32)).trailing_zeros() as usize
}

/// Returns the index of the first quote, backslash or control character, and whether everything
/// before it is ASCII. `None` if there is none.
#[inline(always)]
pub(crate) fn find_string_delimiter(text: &[u8]) -> Option<(usize, bool)> {
    let (mut rest, mut non_ascii) = (text, 0);
    loop {
        let bytes = load16(rest);
        // Flipping bit 1 maps a quote to 0x20, right after the control characters, which stay below
        // 0x20.
        let flipped = bytes ^ u8x16::splat(2);
        let special = flipped.min(u8x16::splat(0x20)).cmp_eq(flipped) | bytes.cmp_eq(u8x16::splat(b'\\'));
        let special = special.move_mask();
        if special != 0 {
            non_ascii |= bytes.move_mask() & !special & (special - 1);
            let index = text.len() - rest.len() + special.trailing_zeros() as usize;
            // The zero padding also matches as control characters.
            return (index < text.len()).then_some((index, non_ascii == 0));
        }
        non_ascii |= bytes.move_mask();
        rest = rest.get(16..)?;
    }
}

/// One bit for each quote, backslash, control character and byte that is not ASCII.
#[inline(always)]
fn not_plain(bytes: &[u8; 16]) -> u64 {
    let bytes: i8x16 = bytes.map(u8::cast_signed).into();
    // As signed numbers, the bytes that are not ASCII are below the control characters.
    let special = (bytes ^ i8x16::splat(2)).cmp_lt(i8x16::splat(0x21)) | bytes.cmp_eq(i8x16::splat(0x5c));
    special.move_mask().cast_unsigned().into()
}

/// The length of the ASCII text without escapes before the first quote. `None` if another special
/// byte comes first, and possibly if fewer than 16 bytes follow the quote.
#[inline(always)]
pub(crate) fn plain_string_len(text: &[u8]) -> Option<usize> {
    continue_string(text, not_plain(text.first_chunk()?), 16)
}

/// Like [`plain_string_len`], for a string that is probably long.
#[inline(always)]
pub(crate) fn long_string_len(text: &[u8]) -> Option<usize> {
    continue_string(text, 0, 0)
}

/// `special` has the bits of [`not_plain`] for the first `next` bytes.
#[inline(always)]
fn continue_string(text: &[u8], mut special: u64, mut next: usize) -> Option<usize> {
    let mut start = 0;
    while special == 0 {
        let rest = text.get(next..)?;
        start = next;
        // The end of a string is hard to predict, so long ones take few steps.
        (special, next) = match rest.first_chunk::<64>() {
            Some(block) => {
                let parts = block.as_chunks::<16>().0;
                let low = not_plain(&parts[0]) | (not_plain(&parts[1]) << 16);
                (low | (not_plain(&parts[2]) << 32) | (not_plain(&parts[3]) << 48), next + 64)
            }
            None => (not_plain(rest.first_chunk()?), next + 16),
        };
    }
    let len = start + special.trailing_zeros() as usize;
    (text.get(len) == Some(&b'"')).then_some(len)
}

/// Whether the first `len` bytes are ASCII that needs no escapes. May be false if fewer than 16 bytes
/// follow them.
#[inline(always)]
pub(crate) fn starts_with_plain(text: &[u8], len: usize) -> bool {
    let Some(chunks) = text.as_chunks().0.get(..=len / 16) else { return false };
    let Some((last, whole)) = chunks.split_last() else { return false };
    whole.iter().fold(not_plain(last) & ((1 << (len % 16)) - 1), |bits, chunk| bits | not_plain(chunk)) == 0
}

/// Parses the first `count` digits: at least one and at most [`DIGITS_MAX`].
#[inline(always)]
fn parse_digits(digits: u8x16, count: usize) -> i64 {
    let digits = u128::from_le_bytes(digits.to_array());
    let (first, second) = (digits as u64, (digits >> 64) as u64);
    match count {
        ..=8 => parse_up_to_eight_digits(first, count),
        _ => parse_eight_digits(first) * POWERS_OF_TEN[count % 8].0 + parse_up_to_eight_digits(second, count - 8),
    }
}

/// Parses one to eight digits by padding them with leading zeros.
#[inline(always)]
fn parse_up_to_eight_digits(digits: u64, count: usize) -> i64 {
    parse_eight_digits(digits << (64 - 8 * count))
}

/// Parses eight digits, the first in the lowest byte, by combining neighbours in three rounds.
#[inline(always)]
fn parse_eight_digits(digits: u64) -> i64 {
    let pairs = (digits.wrapping_mul((10 << 8) + 1) >> 8) & (u64::MAX / 0xFFFF * 0xFF);
    let fours = (pairs.wrapping_mul((100 << 16) + 1) >> 16) & (u64::MAX / 0xFFFF_FFFF * 0xFFFF);
    (fours.wrapping_mul((10_000 << 32) + 1) >> 32).cast_signed()
}

/// Parses a number, and returns it with the rest of the input.
type NumberParser<T> = fn(&[u8]) -> Option<(T, &[u8])>;

/// Sixteen bytes of a number, converted to digit values.
struct Digits {
    lanes: u8x16,
    /// One bit for each non-digit byte, plus a sentinel bit after the sixteenth.
    non_digits: u32,
}

impl Digits {
    #[inline(always)]
    fn load(text: &[u8]) -> Digits {
        let lanes = load16(text) ^ u8x16::splat(b'0');
        let is_digit = lanes.min(u8x16::splat(9)).cmp_eq(lanes);
        Digits { lanes, non_digits: (is_digit.move_mask() ^ 0x1_ffff).cast_unsigned() }
    }

    /// The number of leading digits.
    #[inline(always)]
    fn count(&self) -> usize {
        self.non_digits.trailing_zeros() as usize
    }

    /// Like `count`, but `None` if the digits are not a valid start of a JSON number, or are too
    /// many.
    #[inline(always)]
    fn integer_digits(&self) -> Option<usize> {
        let (count, first) = (self.count(), self.lanes.to_array()[0]);
        (count.wrapping_sub(1) < DIGITS_MAX && (first != 0 || count == 1)).then_some(count)
    }
}

/// A whole JSON number without an exponent, of at most 15 characters after its sign.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ShortNumber<'a> {
    unsigned: &'a [u8; 32],
    is_negative: bool,
    integer_len: usize,
    end: usize,
}

impl<'a> ShortNumber<'a> {
    /// Converts the number that `text` starts with, and also returns its length.
    #[inline(always)]
    pub(crate) fn read<T>(text: &'a [u8; 48], convert: impl Fn(Self) -> Option<T>) -> Option<(T, usize)> {
        if text[0] == b'-' {
            cold_path();
            return Self::read_unsigned(text[1..].first_chunk()?, true, convert).map(|(it, len)| (it, len + 1));
        }
        Self::read_unsigned(text.first_chunk()?, false, convert)
    }

    #[inline(always)]
    fn read_unsigned<T>(
        unsigned: &'a [u8; 32],
        is_negative: bool,
        convert: impl Fn(Self) -> Option<T>,
    ) -> Option<(T, usize)> {
        let non_digits = Digits::load(unsigned).non_digits | (3 << 16);
        let integer_len = non_digits.trailing_zeros() as usize;
        let has_leading_zero = (0x3030..=0x3039).contains(&u16::from_be_bytes([unsigned[0], unsigned[1]]));
        if integer_len.wrapping_sub(1) >= DIGITS_MAX || has_leading_zero {
            return None;
        }
        let number = ShortNumber { unsigned, is_negative, integer_len, end: integer_len };
        if unsigned[integer_len] != b'.' {
            return if unsigned[integer_len] | 0x20 == b'e' { None } else { Some((convert(number)?, integer_len)) };
        }
        let end = (non_digits & (non_digits - 1)).trailing_zeros() as usize;
        if end > DIGITS_MAX || end <= integer_len + 1 || unsigned[end] | 0x20 == b'e' {
            return None;
        }
        Some((convert(ShortNumber { end, ..number })?, end))
    }

    /// The number of digits after the point.
    #[inline(always)]
    pub(crate) fn scale(self) -> usize {
        (self.end - self.integer_len).saturating_sub(1)
    }

    /// `None` for a fraction, and for -0.
    #[inline(always)]
    pub(crate) fn int(self) -> Option<i64> {
        if self.end != self.integer_len {
            return None;
        }
        self.with_sign(parse_digits(Digits::load(self.unsigned).lanes, self.end))
    }

    /// The digits as an integer; `None` for -0.
    #[inline(always)]
    pub(crate) fn unscaled(self) -> Option<i64> {
        let (digits, scale) = (Digits::load(self.unsigned).lanes, self.scale());
        self.with_sign(if self.end <= 8 {
            let (word, integer_mask) =
                (u128::from_le_bytes(digits.to_array()) as u64, u64::MAX >> (64 - 8 * self.integer_len));
            parse_up_to_eight_digits((word & integer_mask) | ((word >> 8) & !integer_mask), self.integer_len + scale)
        } else if scale == 0 {
            parse_digits(digits, self.end)
        } else {
            let fraction = Digits::load(&self.unsigned[self.integer_len % 16 + 1..]).lanes;
            parse_digits(digits, self.integer_len) * POWERS_OF_TEN[scale % 16].0 + parse_digits(fraction, scale)
        })
    }

    /// The dividend and the divisor are both exact, so the quotient is the nearest double.
    #[inline(always)]
    pub(crate) fn double(self) -> Option<f64> {
        Some(self.unscaled()? as f64 / POWERS_OF_TEN[self.scale() % 16].1)
    }

    #[inline(always)]
    fn with_sign(self, magnitude: i64) -> Option<i64> {
        if self.is_negative { (magnitude > 0).then_some(-magnitude) } else { Some(magnitude) }
    }
}

/// Parses the integer at the start of `text`, and returns it with the unchecked rest. `None` if it
/// has too many digits.
#[inline(always)]
pub(crate) fn int(text: &[u8]) -> Option<(i64, &[u8])> {
    let digits = Digits::load(text);
    let Some(count) = digits.integer_digits() else { return parse_negative(text, int) };
    Some((parse_digits(digits.lanes, count), text.get(count..)?))
}

/// Like [`int`], for a double with or without a decimal point.
#[inline(always)]
pub(crate) fn double(text: &[u8]) -> Option<(f64, &[u8])> {
    let digits = Digits::load(text);
    let Some(integer_len) = digits.integer_digits() else { return parse_negative(text, double) };
    let rest = text.get(integer_len..)?;
    if rest.first() != Some(&b'.') {
        return Some((parse_digits(digits.lanes, integer_len) as f64, rest));
    }
    let end = (digits.non_digits & (digits.non_digits - 1)).trailing_zeros() as usize;
    let fraction_len = end - integer_len - 1;
    if end > 8 || fraction_len == 0 {
        return parse_long_double(digits.lanes, integer_len, &rest[1..]);
    }
    // All digits fit in eight bytes. Remove the point and parse them as one integer.
    let first_eight_bytes = u128::from_le_bytes(digits.lanes.to_array()) as u64;
    let fraction_mask = u64::MAX << (8 * integer_len);
    let unscaled =
        parse_up_to_eight_digits(first_eight_bytes & !fraction_mask | first_eight_bytes >> 8 & fraction_mask, end - 1);
    // The dividend and the divisor are both exact, so the quotient is the nearest double.
    Some((unscaled as f64 / POWERS_OF_TEN[fraction_len % POWERS_OF_TEN.len()].1, text.get(end..)?))
}

/// Parses a number with a minus sign. In JSON, -0 is a double, so it is left to the fallback.
#[inline(never)]
fn parse_negative<T: Neg<Output = T> + PartialEq + Default>(text: &[u8], read: NumberParser<T>) -> Option<(T, &[u8])> {
    let text = text.strip_prefix(b"-").filter(|text| !text.starts_with(b"-"))?;
    let (number, rest) = read(text)?;
    (number != T::default()).then_some((-number, rest))
}

/// Parses a double whose digits do not fit in eight bytes. `fraction_text` starts after the decimal
/// point.
#[inline(never)]
fn parse_long_double(digits: u8x16, integer_len: usize, fraction_text: &[u8]) -> Option<(f64, &[u8])> {
    let fraction = Digits::load(fraction_text);
    let scale = fraction.count();
    if scale == 0 || integer_len + scale > DIGITS_MAX {
        return None;
    }
    let (power, power_as_double) = POWERS_OF_TEN[scale % POWERS_OF_TEN.len()];
    let unscaled = parse_digits(digits, integer_len) * power + parse_digits(fraction.lanes, scale);
    Some((unscaled as f64 / power_as_double, fraction_text.get(scale..)?))
}

/// Like [`int`], for a decimal of at most 18 digits: its unscaled value and its scale.
#[inline(always)]
pub(crate) fn decimal(text: &[u8]) -> Option<((i64, u8), &[u8])> {
    let (sign, text) = text.strip_prefix(b"-").map_or((1, text), |unsigned| (-1, unsigned));
    let digits = Digits::load(text);
    let integer_len = digits.integer_digits()?;
    let (integer, rest) = (parse_digits(digits.lanes, integer_len), text.get(integer_len..)?);
    let [b'.', fraction_text @ ..] = rest else { return Some(((sign * integer, 0), rest)) };
    let fraction = Digits::load(fraction_text);
    let scale = fraction.count();
    if !(1..=DIGITS_MAX).contains(&scale) || integer_len + scale > 18 {
        return None;
    }
    let magnitude = integer * POWERS_OF_TEN[scale].0 + parse_digits(fraction.lanes, scale);
    Some(((sign * magnitude, scale as u8), fraction_text.get(scale..)?))
}

/// Skips the number at the start of `text`, if it is in a form that this module parses.
#[inline(always)]
pub(crate) fn skip_number(text: &[u8]) -> Option<&[u8]> {
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let rest = text.get(Digits::load(text).integer_digits()?..)?;
    let [b'.', fraction_text @ ..] = rest else { return Some(rest) };
    let scale = Digits::load(fraction_text).count();
    fraction_text.get(scale..).filter(|_| scale.wrapping_sub(1) < DIGITS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: leat_tests::tier::cases(256),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn simd_scans_match_scalar_scans(text in prop::collection::vec(any::<u8>(), 0..60)) {
            let mut expected = [0; 16];
            let len = text.len().min(16);
            expected[..len].copy_from_slice(&text[..len]);
            prop_assert_eq!(load16(&text).to_array(), expected);
            let digits = expected.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(16);
            prop_assert_eq!(Digits::load(&text).count(), digits);
            let special = text.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..0x20));
            prop_assert_eq!(super::find_string_delimiter(&text), special.map(|index| (index, text[..index].is_ascii())));
        }

        #[test]
        fn plain_strings_end_at_the_first_quote(plain in "[ !#-\\[\\]-\x7f]{0,200}", special: u8, after in 0..90_usize) {
            for special in [special, b'"'] {
                let text = [plain.as_bytes(), &[special], &vec![b'"'; after]].concat();
                let end = text.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..0x20 | 0x80..));
                let (expected, found) = (end.filter(|&end| text[end] == b'"'), plain_string_len(&text));
                prop_assert!(found == expected || (found.is_none() && after <= 16));
            }
        }

        #[test]
        fn numbers_match_the_standard_parser(before in "-?(0|[1-9][0-9]{0,16})", after in "(\\.[0-9]{1,16})?", rest in "[,} ].{0,3}|") {
            let number = format!("{before}{after}");
            let text = format!("{number}{rest}");
            let (text, rest) = (text.as_bytes(), rest.as_bytes());
            let is_short = number.bytes().filter(u8::is_ascii_digit).count() <= DIGITS_MAX;
            let is_read = is_short && !(number.starts_with('-') && number.parse() == Ok(0.0));
            prop_assert_eq!(double(text), is_read.then(|| (number.parse().unwrap(), rest)));
            let padded = [text, &[0; 48]].concat();
            let short = ShortNumber::read(padded.first_chunk().unwrap(), ShortNumber::double);
            let fits = is_read && number.trim_start_matches('-').len() <= DIGITS_MAX;
            prop_assert_eq!(short, fits.then(|| (number.parse().unwrap(), number.len())));
            if after.is_empty() {
                prop_assert_eq!(int(text), is_read.then(|| (number.parse().unwrap(), rest)));
            }
            if is_short {
                prop_assert_eq!(skip_number(text), Some(rest));
                let (unscaled, scale) = (number.replace('.', "").parse::<i64>().unwrap(), after.len().saturating_sub(1));
                prop_assert_eq!(decimal(text), Some(((unscaled, scale as u8), rest)));
            }
        }
    }
}
