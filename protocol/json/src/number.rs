//! Finds the end of any number, and converts those that are short and have no exponent.

use std::hint::cold_path;
use std::ops::Neg;

use wide::u8x16;

use crate::error::{Error, Expected};
use crate::load::load16;

/// Maximum number of digits parsed here. A double represents all such numbers exactly, as well as
/// the powers of ten up to this exponent.
pub(crate) const DIGITS_MAX: usize = 15;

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

/// The position after the number that starts at `start`.
#[inline(always)]
pub fn end(text: &[u8], start: usize) -> Result<usize, Error> {
    let mut at = mantissa_end(text, start)?;
    if let Some(b'e' | b'E') = text.get(at) {
        let sign_len = usize::from(matches!(text.get(at + 1), Some(b'+' | b'-')));
        at = digits_end(text, at + 1 + sign_len, Expected::Exponent)?;
    }
    Ok(at)
}

/// Like [`end`], but stops before an exponent.
#[inline(always)]
pub fn mantissa_end(text: &[u8], start: usize) -> Result<usize, Error> {
    let mut at = start + usize::from(text.get(start) == Some(&b'-'));
    at = if text.get(at) == Some(&b'0') { at + 1 } else { digits_end(text, at, Expected::Digit)? };
    if text.get(at) == Some(&b'.') {
        at = digits_end(text, at + 1, Expected::Digit)?;
    }
    Ok(at)
}

#[inline(always)]
fn digits_end(text: &[u8], start: usize, expected: Expected) -> Result<usize, Error> {
    let mut at = start;
    while text.get(at).is_some_and(u8::is_ascii_digit) {
        at += 1;
    }
    if at > start { Ok(at) } else { Err(Error { expected, at }) }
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
pub struct ShortNumber<'a> {
    unsigned: &'a [u8; 32],
    is_negative: bool,
    integer_len: usize,
    end: usize,
}

impl<'a> ShortNumber<'a> {
    /// Converts the number that `text` starts with, and also returns its length.
    #[inline(always)]
    pub fn read<T>(text: &'a [u8; 48], convert: impl Fn(Self) -> Option<T>) -> Option<(T, usize)> {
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
    pub fn scale(self) -> usize {
        (self.end - self.integer_len).saturating_sub(1)
    }

    /// `None` for a fraction, and for -0.
    #[inline(always)]
    pub fn int(self) -> Option<i64> {
        if self.end != self.integer_len {
            return None;
        }
        self.with_sign(parse_digits(Digits::load(self.unsigned).lanes, self.end))
    }

    /// The digits as an integer; `None` for -0.
    #[inline(always)]
    pub fn unscaled(self) -> Option<i64> {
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
    pub fn double(self) -> Option<f64> {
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
pub fn int(text: &[u8]) -> Option<(i64, &[u8])> {
    let digits = Digits::load(text);
    let Some(count) = digits.integer_digits() else { return parse_negative(text, int) };
    Some((parse_digits(digits.lanes, count), text.get(count..)?))
}

/// Like [`int`], for a double with or without a decimal point.
#[inline(always)]
pub fn double(text: &[u8]) -> Option<(f64, &[u8])> {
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
pub fn decimal(text: &[u8]) -> Option<((i64, u8), &[u8])> {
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
pub fn skip_plain(text: &[u8]) -> Option<&[u8]> {
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let rest = text.get(Digits::load(text).integer_digits()?..)?;
    let [b'.', fraction_text @ ..] = rest else { return Some(rest) };
    let scale = Digits::load(fraction_text).count();
    fraction_text.get(scale..).filter(|_| scale.wrapping_sub(1) < DIGITS_MAX)
}

/// Accepts a number if one of the parsers in this module has read all of it.
#[inline(always)]
pub fn whole<T>((number, rest): (T, &[u8])) -> Option<(T, &[u8])> {
    (!matches!(rest, [b'.' | b'e' | b'E' | b'0'..=b'9', ..])).then_some((number, rest))
}
