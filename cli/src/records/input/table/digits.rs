//! The precision and scale of a `DECIMAL` column.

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

    /// Whether a JSON number fits without rounding. One with an exponent does not.
    pub(super) fn holds(self, number: &str) -> bool {
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        !number.contains(['e', 'E'])
            && whole.trim_start_matches(['-', '0']).len() <= self.whole
            && fraction.trim_end_matches('0').len() <= self.scale
    }
}

impl fmt::Display for Digits {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "DECIMAL({}, {})", self.whole + self.scale, self.scale)
    }
}
