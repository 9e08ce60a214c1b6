//! The precision and scale of a `DECIMAL` column.

use std::borrow::Cow;
use std::fmt;

use leat_values::logical::LogicalType;

/// The highest precision in SQL.
const PRECISION_MAX: usize = 38;

/// The number of digits before and after the decimal point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Digits {
    whole: usize,
    scale: usize,
}

impl Digits {
    /// `None` if SQL has no such type.
    pub(super) fn new(precision: usize, scale: usize) -> Option<Self> {
        let whole = precision.checked_sub(scale)?;
        (1..=PRECISION_MAX).contains(&precision).then_some(Digits { whole, scale })
    }

    /// Parses `decimal(12, 2)`.
    pub(crate) fn parse(type_name: &str) -> Option<Self> {
        let (name, arguments) = type_name.strip_suffix(')')?.split_once('(')?;
        let (precision, scale) = arguments.split_once(',').unwrap_or((arguments, "0"));
        let digits = Digits::new(precision.trim().parse().ok()?, scale.trim().parse().ok()?);
        digits.filter(|_| matches!(name.trim(), "decimal" | "numeric"))
    }

    pub(super) fn logical_type(self) -> LogicalType {
        LogicalType::Decimal((self.whole + self.scale) as u8, self.scale as u8)
    }

    /// A JSON number without its exponent, if it fits without rounding.
    pub(super) fn fit(self, number: &str) -> Option<Cow<'_, str>> {
        let plain = match number.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => Cow::Owned(shift_point(mantissa, exponent.parse().ok()?)),
            None => Cow::Borrowed(number),
        };
        let (whole, fraction) = plain.split_once('.').unwrap_or((&plain, ""));
        let fits = whole.trim_start_matches(['-', '0']).len() <= self.whole
            && fraction.trim_end_matches('0').len() <= self.scale;
        fits.then_some(plain)
    }
}

/// Multiplies by a power of ten. The type of `exponent` bounds the length of the result.
fn shift_point(mantissa: &str, exponent: i8) -> String {
    let (sign, unsigned) = mantissa.split_at(usize::from(mantissa.starts_with('-')));
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let zeros = "0".repeat(exponent.unsigned_abs().into());
    let digits = format!("{zeros}{whole}{fraction}{zeros}");
    let (whole, fraction) = digits.split_at((zeros.len() + whole.len()).saturating_add_signed(exponent.into()));
    let (whole, fraction) = (whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
    format!("{sign}{whole:0>1}{}{fraction}", if fraction.is_empty() { "" } else { "." })
}

impl fmt::Display for Digits {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "DECIMAL({}, {})", self.whole + self.scale, self.scale)
    }
}
