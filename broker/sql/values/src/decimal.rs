//! Exact decimal numbers: up to 38 digits, with a fixed scale. Rounding is half away from zero.

use std::cmp::Ordering;
use std::fmt;
use std::io::{Cursor, Write as _};

/// The maximum precision of a decimal.
pub const DIGITS_MAX: u8 = 38;

/// The scale of a decimal whose digits no statement has chosen. It leaves room for any `BIGINT`.
pub const WIDE_SCALE: u8 = 19;

/// Powers of ten up to 10^38.
const POWERS_OF_TEN: [u128; 39] = {
    let mut powers = [1; 39];
    let mut at = 1;
    while at < powers.len() {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

/// Powers of ten that a double represents exactly.
const EXACT_POWERS_OF_TEN: [f64; 23] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20,
    1e21, 1e22,
];

/// The number `unscaled` / 10^`scale`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Decimal {
    unscaled: i128,
    scale: u8,
}

impl Decimal {
    /// Creates a decimal from its unscaled value; `None` if that has more than 38 digits.
    pub fn new(unscaled: i128, scale: u8) -> Option<Decimal> {
        (scale <= DIGITS_MAX && unscaled.unsigned_abs() < POWERS_OF_TEN[38]).then_some(Decimal { unscaled, scale })
    }

    /// Converts an integer.
    pub fn from_int(int: i64) -> Decimal {
        Decimal { unscaled: int.into(), scale: 0 }
    }

    /// The unscaled value.
    pub fn unscaled(self) -> i128 {
        self.unscaled
    }

    /// The number of digits after the decimal point.
    pub fn scale(self) -> u8 {
        self.scale
    }

    /// The number of digits in the unscaled value, but at least the scale plus one (for the zero
    /// before the decimal point) and at most 38.
    pub fn precision(self) -> u8 {
        let digits = POWERS_OF_TEN.partition_point(|power| *power <= self.unscaled.unsigned_abs()) as u8;
        digits.max(self.scale + 1).min(DIGITS_MAX)
    }

    /// Rounds to a `DECIMAL(precision, scale)`; `None` on overflow.
    pub fn fit(self, precision: u8, scale: u8) -> Option<Decimal> {
        let fitted = self.rescaled(scale)?;
        (fitted.unscaled.unsigned_abs() < POWERS_OF_TEN[usize::from(precision.min(DIGITS_MAX))]).then_some(fitted)
    }

    /// Removes the trailing zeros after `min_scale` places.
    #[must_use]
    pub fn trimmed(mut self, min_scale: u8) -> Decimal {
        while self.scale > min_scale && self.unscaled % 10 == 0 {
            self = Decimal { unscaled: self.unscaled / 10, scale: self.scale - 1 };
        }
        self
    }

    fn rescaled(self, scale: u8) -> Option<Decimal> {
        let unscaled = match scale.cmp(&self.scale) {
            Ordering::Equal => self.unscaled,
            Ordering::Greater => self.unscaled.checked_mul(power_of_ten(scale - self.scale))?,
            Ordering::Less => {
                let divisor = power_of_ten(self.scale - scale);
                let (unscaled, remainder) = (self.unscaled / divisor, self.unscaled % divisor);
                if remainder.unsigned_abs() * 2 >= divisor.unsigned_abs() {
                    unscaled + remainder.signum()
                } else {
                    unscaled
                }
            }
        };
        Decimal::new(unscaled, scale)
    }

    /// Parses a number, like `-12.50` or `1.2e3`, preserving its scale.
    pub fn parse(text: &str) -> Option<Decimal> {
        let literal = NumberLiteral::parse(text)?;
        let scale = u8::try_from((literal.fraction.len() as i64 - literal.exponent).max(0)).ok()?;
        literal.to_decimal(scale).map(|(decimal, _)| decimal)
    }

    /// Parses a number as a `DECIMAL(precision, scale)`. Also returns whether it was exact, without
    /// rounding.
    pub fn parse_as(text: &str, precision: u8, scale: u8) -> Option<(Decimal, bool)> {
        let (decimal, exact) = NumberLiteral::parse(text)?.to_decimal(scale)?;
        decimal.fit(precision, scale).map(|decimal| (decimal, exact))
    }

    /// Converts a double through its shortest decimal representation, so 0.1 is exactly 0.1.
    pub fn from_double(double: f64, precision: u8, scale: u8) -> Option<Decimal> {
        // The longest form has 24 characters: -1.2345678901234567e-308.
        let mut text = Cursor::new([0; 32]);
        write!(text, "{double:e}").ok()?;
        let text = str::from_utf8(&text.get_ref()[..text.position() as usize]).ok()?;
        Decimal::parse_as(text, precision, scale).map(|(decimal, _)| decimal)
    }

    /// The nearest double.
    pub fn to_double(self) -> f64 {
        const MAX_EXACT_INTEGER: u128 = 1 << 53;
        match EXACT_POWERS_OF_TEN.get(usize::from(self.scale)) {
            // Both operands are exact as doubles, so the division rounds only once and the result
            // is the nearest double.
            Some(power) if self.unscaled.unsigned_abs() <= MAX_EXACT_INTEGER => self.unscaled as f64 / power,
            _ => self.to_string().parse().unwrap_or(f64::NAN),
        }
    }

    /// The integer part.
    pub fn truncated(self) -> i128 {
        self.unscaled / power_of_ten(self.scale)
    }

    /// Returns -1, 0 or 1, depending on the sign.
    pub fn signum(self) -> i64 {
        self.unscaled.signum() as i64
    }

    /// The absolute value.
    #[must_use]
    pub fn abs(self) -> Decimal {
        Decimal { unscaled: self.unscaled.abs(), ..self }
    }

    /// The negated value.
    #[must_use]
    pub fn negated(self) -> Decimal {
        Decimal { unscaled: -self.unscaled, ..self }
    }

    /// Rounds to `digits` places after the decimal point, or before it if negative, and keeps the
    /// scale. `None` on overflow.
    pub fn rounded(self, digits: i64, rounding: Rounding) -> Option<Decimal> {
        let dropped_digits = i64::from(self.scale).saturating_sub(digits);
        if dropped_digits <= 0 {
            return Some(self);
        }
        let Some(divisor) =
            usize::try_from(dropped_digits).ok().and_then(|dropped_digits| POWERS_OF_TEN.get(dropped_digits))
        else {
            return Some(Decimal { unscaled: 0, ..self });
        };
        let divisor = divisor.cast_signed();
        let (unscaled, remainder) = (self.unscaled / divisor, self.unscaled % divisor);
        let rounds_away_from_zero = match rounding {
            Rounding::HalfAwayFromZero => remainder.unsigned_abs() * 2 >= divisor.unsigned_abs(),
            Rounding::HalfUp => remainder.unsigned_abs() * 2 >= divisor.unsigned_abs() + u128::from(remainder < 0),
            Rounding::Down => false,
            Rounding::Floor => remainder < 0,
            Rounding::Ceiling => remainder > 0,
        };
        let unscaled = if rounds_away_from_zero { unscaled + remainder.signum() } else { unscaled };
        Decimal::new(unscaled.checked_mul(divisor)?, self.scale)
    }

    /// The sum, rounded to a scale.
    pub fn plus(self, other: Decimal, scale: u8) -> Option<Decimal> {
        let common_scale = self.scale.max(other.scale);
        let sum = |scale| self.rescaled(scale)?.unscaled.checked_add(other.rescaled(scale)?.unscaled);
        match sum(common_scale) {
            Some(unscaled) => Decimal { unscaled, scale: common_scale }.rescaled(scale),
            None => Decimal::new(sum(scale)?, scale),
        }
    }

    /// The product, rounded to a scale that is not above the sum of both scales.
    pub fn times(self, other: Decimal, scale: u8) -> Option<Decimal> {
        let dropped_digits = (self.scale + other.scale).checked_sub(scale)?;
        if let Some(unscaled) = self.unscaled.checked_mul(other.unscaled)
            && dropped_digits <= DIGITS_MAX
        {
            return Decimal { unscaled, scale: dropped_digits }
                .rescaled(0)
                .and_then(|whole| Decimal::new(whole.unscaled, scale));
        }
        let product = U256::product(self.unscaled.unsigned_abs(), other.unscaled.unsigned_abs());
        with_sign(product.drop_digits(dropped_digits)?, self.unscaled.signum() * other.unscaled.signum(), scale)
    }

    /// The quotient, rounded to a scale; `None` also for a division by zero.
    pub fn divided(self, divisor: Decimal, scale: u8) -> Option<Decimal> {
        let (a, b) = (self.unscaled.unsigned_abs(), divisor.unscaled.unsigned_abs());
        let sign = self.unscaled.signum() * divisor.unscaled.signum();
        let shift = i16::from(scale) + i16::from(divisor.scale) - i16::from(self.scale);
        if b == 0 {
            return None;
        }
        let Ok(shift) = u8::try_from(shift) else {
            let quotient = U256 { high: 0, low: a / b };
            return with_sign(quotient.drop_digits(shift.unsigned_abs() as u8)?, sign, scale);
        };
        let first_shift = shift.min(DIGITS_MAX);
        let (mut quotient, mut remainder) = match a.checked_mul(POWERS_OF_TEN[usize::from(first_shift)]) {
            Some(a) => (a / b, a % b),
            None => U256::product(a, POWERS_OF_TEN[usize::from(first_shift)]).divided(b).narrow()?,
        };
        if shift > first_shift {
            let power = POWERS_OF_TEN.get(usize::from(shift - first_shift))?;
            let (extra_quotient, extra_remainder) = U256::product(remainder, *power).divided(b).narrow()?;
            quotient = quotient.checked_mul(*power)?.checked_add(extra_quotient)?;
            remainder = extra_remainder;
        }
        with_sign(quotient + u128::from(remainder >= b - remainder), sign, scale)
    }

    /// The remainder, with the sign of the dividend.
    pub fn modulo(self, divisor: Decimal) -> Option<Decimal> {
        let scale = self.scale.max(divisor.scale);
        let unscaled = self.rescaled(scale)?.unscaled.checked_rem(divisor.rescaled(scale)?.unscaled)?;
        Some(Decimal { unscaled, scale })
    }
}

/// A rounding mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rounding {
    /// To the nearest; ties away from zero.
    HalfAwayFromZero,
    /// To the nearest; ties towards positive infinity.
    HalfUp,
    /// Towards zero.
    Down,
    /// Towards negative infinity.
    Floor,
    /// Towards positive infinity.
    Ceiling,
}

/// Limits a result type to 38 digits. If it needs more, the scale is reduced, but not below six, to
/// leave space for the integer part.
pub fn cap_precision(precision: u8, scale: u8) -> (u8, u8) {
    if precision <= DIGITS_MAX {
        return (precision, scale);
    }
    let integer_digits = precision - scale;
    (DIGITS_MAX, DIGITS_MAX.saturating_sub(integer_digits).max(scale.min(6)))
}

fn power_of_ten(exponent: u8) -> i128 {
    POWERS_OF_TEN[usize::from(exponent.min(DIGITS_MAX))].cast_signed()
}

fn with_sign(magnitude: u128, sign: i128, scale: u8) -> Option<Decimal> {
    Decimal::new(i128::try_from(magnitude).ok()? * sign, scale)
}

/// A 256-bit unsigned integer for intermediate products and quotients.
#[derive(Clone, Copy)]
struct U256 {
    high: u128,
    low: u128,
}

impl U256 {
    fn product(a: u128, b: u128) -> U256 {
        const LOW_MASK: u128 = u64::MAX as u128;
        let (a1, a0, b1, b0) = (a >> 64, a & LOW_MASK, b >> 64, b & LOW_MASK);
        let middle = a1 * b0 + ((a0 * b0) >> 64);
        let (sum, carry) = middle.overflowing_add(a0 * b1);
        U256 { high: a1 * b1 + (sum >> 64) + (u128::from(carry) << 64), low: sum << 64 | ((a0 * b0) & LOW_MASK) }
    }

    /// The quotient and the remainder.
    fn divided(self, divisor: u128) -> (U256, u128) {
        let (mut quotient, mut remainder) = (U256 { high: 0, low: 0 }, 0_u128);
        for bit_index in (0..256).rev() {
            let bit = if bit_index >= 128 { self.high >> (bit_index - 128) & 1 } else { self.low >> bit_index & 1 };
            let carry = remainder >> 127 == 1;
            remainder = remainder << 1 | bit;
            if carry || remainder >= divisor {
                remainder = remainder.wrapping_sub(divisor);
                if bit_index >= 128 {
                    quotient.high |= 1 << (bit_index - 128);
                } else {
                    quotient.low |= 1 << bit_index;
                }
            }
        }
        (quotient, remainder)
    }

    /// Drops the last `digits` decimal digits, rounding half up; `None` if the result does not fit
    /// in 128 bits.
    fn drop_digits(self, digits: u8) -> Option<u128> {
        let Some(truncated_digits) = digits.checked_sub(1) else { return (self.high == 0).then_some(self.low) };
        let first_step_digits = truncated_digits.min(DIGITS_MAX);
        let (quotient, _) = self.divided(POWERS_OF_TEN[usize::from(first_step_digits)]);
        let (quotient, _) = quotient.divided(*POWERS_OF_TEN.get(usize::from(truncated_digits - first_step_digits))?);
        let (whole, rounding_digit) = quotient.divided(10);
        (whole.high == 0).then_some(whole.low + u128::from(rounding_digit >= 5))
    }
}

/// Narrows the quotient of a (quotient, remainder) pair to 128 bits, if it fits.
trait Narrow {
    fn narrow(self) -> Option<(u128, u128)>;
}

impl Narrow for (U256, u128) {
    fn narrow(self) -> Option<(u128, u128)> {
        (self.0.high == 0).then_some((self.0.low, self.1))
    }
}

/// The parts of a numeric literal.
struct NumberLiteral<'a> {
    negative: bool,
    integer_part: &'a [u8],
    fraction: &'a [u8],
    exponent: i64,
}

impl<'a> NumberLiteral<'a> {
    fn parse(text: &'a str) -> Option<NumberLiteral<'a>> {
        let (text, exponent) = match text.split_once(['e', 'E']) {
            Some((text, exponent)) => (text, exponent.parse::<i32>().ok()?.into()),
            None => (text, 0),
        };
        let unsigned = text.strip_prefix('-');
        let digits = unsigned.unwrap_or_else(|| text.strip_prefix('+').unwrap_or(text));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let are_digits = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
        let literal = NumberLiteral {
            negative: unsigned.is_some(),
            integer_part: whole.as_bytes(),
            fraction: fraction.as_bytes(),
            exponent,
        };
        (are_digits && whole.len() + fraction.len() > 0).then_some(literal)
    }

    /// Converts to a decimal with this scale, and returns whether it is exact.
    fn to_decimal(&self, scale: u8) -> Option<(Decimal, bool)> {
        let retained_digits = self.integer_part.len() as i64 + self.exponent + i64::from(scale);
        let (mut unscaled, mut exact) = (0_i128, true);
        let digits = self.integer_part.iter().chain(self.fraction).map(|byte| i128::from(byte - b'0'));
        for (index, digit) in digits.enumerate() {
            match (index as i64).cmp(&retained_digits) {
                Ordering::Less => unscaled = unscaled.checked_mul(10)?.checked_add(digit)?,
                Ordering::Equal => {
                    unscaled += i128::from(digit >= 5);
                    exact &= digit == 0;
                }
                Ordering::Greater => exact &= digit == 0,
            }
        }
        let trailing_zeros = retained_digits - (self.integer_part.len() + self.fraction.len()) as i64;
        if trailing_zeros > 0 && unscaled != 0 {
            unscaled = unscaled.checked_mul(POWERS_OF_TEN.get(usize::try_from(trailing_zeros).ok()?)?.cast_signed())?;
        }
        Decimal::new(if self.negative { -unscaled } else { unscaled }, scale).map(|decimal| (decimal, exact))
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Decimal) -> Ordering {
        if self.scale == other.scale {
            return self.unscaled.cmp(&other.unscaled);
        }
        // The fractional part has at most 38 digits, so it can be compared at the largest scale.
        let fraction = |decimal: &Decimal| {
            decimal.unscaled % power_of_ten(decimal.scale) * power_of_ten(DIGITS_MAX - decimal.scale)
        };
        let order = self.truncated().cmp(&other.truncated()).then_with(|| fraction(self).cmp(&fraction(other)));
        order.then(self.scale.cmp(&other.scale))
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Decimal) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.unscaled < 0 { "-" } else { "" };
        let unscaled = self.unscaled.unsigned_abs();
        if self.scale == 0 {
            return write!(f, "{sign}{unscaled}");
        }
        let power = POWERS_OF_TEN[usize::from(self.scale)];
        write!(f, "{sign}{}.{:0width$}", unscaled / power, unscaled % power, width = usize::from(self.scale))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse_decimal(text: &str) -> Decimal {
        Decimal::parse(text).unwrap()
    }

    #[test]
    fn numbers_are_read_and_written() {
        for text in [
            "0",
            "-1.50",
            "0.001",
            "99999999999999999999999999999999999999",
            "-0.00000000000000000000000000000000000001",
        ] {
            assert_eq!(parse_decimal(text).to_string(), text);
        }
        assert_eq!(
            (parse_decimal("1.2e3").to_string(), parse_decimal("12e-3").to_string(), parse_decimal(".5").to_string()),
            ("1200".into(), "0.012".into(), "0.5".into())
        );
        for text in
            ["", ".", "-", "1 2", "1.2.3", "0x1", "1e", "1e99", "NaN", "100000000000000000000000000000000000000"]
        {
            assert_eq!(Decimal::parse(text), None, "{text}");
        }
        let read = |text, precision, scale| {
            Decimal::parse_as(text, precision, scale).map(|(it, exact)| (it.to_string(), exact))
        };
        assert_eq!(read("2.345", 5, 2), Some(("2.35".into(), false)));
        assert_eq!(read("2.500", 3, 1), Some(("2.5".into(), true)));
        assert_eq!(read("-0.05", 3, 1), Some(("-0.1".into(), false)));
        assert_eq!(read("1e-40", 3, 1), Some(("0.0".into(), false)));
        assert_eq!(read("1000", 3, 0), None);
        assert_eq!(
            (parse_decimal("0.005").precision(), parse_decimal("0").precision(), parse_decimal("12.5").precision()),
            (4, 1, 3)
        );
    }

    #[test]
    fn arithmetic_is_exact_and_detects_overflow() {
        assert_eq!(parse_decimal("0.1").plus(parse_decimal("0.2"), 1), Some(parse_decimal("0.3")));
        assert_eq!(parse_decimal("10.10").times(parse_decimal("-2.00"), 4), Some(parse_decimal("-20.2000")));
        assert_eq!(parse_decimal("1.00").divided(parse_decimal("3.00"), 6), Some(parse_decimal("0.333333")));
        assert_eq!(parse_decimal("-2").divided(parse_decimal("3"), 0), Some(parse_decimal("-1")));
        assert_eq!(parse_decimal("1").divided(parse_decimal("0.00"), 6), None);
        assert_eq!(parse_decimal("-7.5").modulo(parse_decimal("2")), Some(parse_decimal("-1.5")));
        let large = parse_decimal("99999999999999999999999999999999999999");
        assert_eq!(large.plus(parse_decimal("1"), 0), None);
        assert_eq!(large.times(large, 0), None);
        assert_eq!(large.divided(large, 38), None, "1 with a scale of 38 needs 39 digits");
        assert_eq!(large.divided(large, 37).map(|one| one.truncated()), Some(1));
        // The intermediate product has 57 digits.
        let long = parse_decimal("10000000000000000000.000000000000000000");
        assert_eq!(
            parse_decimal("100.000000000000000000").times(long, 6).unwrap().to_string(),
            "1000000000000000000000.000000"
        );
        assert_eq!(parse_decimal("0.1").to_double(), 0.1);
        assert_eq!(Decimal::from_double(1.005, 5, 2), Some(parse_decimal("1.01")));
    }

    #[test]
    fn digits_are_rounded_on_both_sides_of_the_point() {
        let round = |text, digits, rounding| parse_decimal(text).rounded(digits, rounding).unwrap().to_string();
        assert_eq!(round("12.345", 2, Rounding::HalfAwayFromZero), "12.350");
        assert_eq!(round("15.5", -1, Rounding::HalfAwayFromZero), "20.0");
        assert_eq!(["2.5", "-2.5", "-2.6"].map(|text| round(text, 0, Rounding::HalfUp)), ["3.0", "-2.0", "-3.0"]);
        assert_eq!(round("-1.5", 0, Rounding::Floor), "-2.0");
        assert_eq!(round("-1.5", 0, Rounding::Ceiling), "-1.0");
        assert_eq!(round("-1.59", 1, Rounding::Down), "-1.50");
        assert_eq!(round("1.5", -60, Rounding::HalfAwayFromZero), "0.0");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

        #[test]
        fn wide_division_undoes_the_product(a in 0..POWERS_OF_TEN[38], b in 1..POWERS_OF_TEN[38], rest in 0..POWERS_OF_TEN[38]) {
            let product = U256::product(a, b);
            let (low, carry) = product.low.overflowing_add(rest % b);
            let (quotient, left) = U256 { high: product.high + u128::from(carry), low }.divided(b);
            prop_assert_eq!((quotient.high, quotient.low, left), (0, a, rest % b));
        }

        #[test]
        fn ordering_matches_numeric_order(a in -1_000_000_i128..1_000_000, b in -1_000_000_i128..1_000_000, s in 0_u8..5, t in 0_u8..5) {
            let (x, y) = (Decimal::new(a, s).unwrap(), Decimal::new(b, t).unwrap());
            let exact = (a * power_of_ten(t)).cmp(&(b * power_of_ten(s))).then(s.cmp(&t));
            prop_assert_eq!(x.cmp(&y), exact);
        }
    }
}
