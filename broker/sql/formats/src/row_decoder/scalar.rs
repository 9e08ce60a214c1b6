//! Parses the usual form of decimals. `None` leaves a value to the general reader.

use leat_json::number;
use leat_rows::codec::{put_int, put_value, tag};
use leat_values::decimal::Decimal;
use leat_values::value::Value;

use crate::lockstep::Cell;

#[derive(Debug)]
pub(super) struct DecimalReader {
    precision: u8,
    scale: u8,
    /// Unscaled values of a smaller magnitude fit the precision.
    limit: u64,
}

impl DecimalReader {
    pub(super) fn new(precision: u8, scale: u8) -> DecimalReader {
        DecimalReader { precision, scale, limit: 10_u64.saturating_pow(precision.into()) }
    }

    /// `None` unless the number fits the type and 64 bits without rounding.
    #[inline(always)]
    pub(super) fn cell(&self, digits: i64, scale: u8) -> Option<Cell> {
        let unscaled = digits.checked_mul(10_i64.checked_pow(self.scale.checked_sub(scale)?.into())?)?;
        (unscaled.unsigned_abs() < self.limit).then_some(Cell::Decimal { scale: self.scale, unscaled })
    }

    /// Encodes the number at the start of `text`, and returns the rest. Writes nothing if it has an
    /// exponent, or does not fit the type without rounding.
    #[inline(never)]
    pub(super) fn read<'a>(&self, text: &'a [u8], out: &mut Vec<u8>) -> Option<&'a [u8]> {
        let ((digits, scale), rest) = number::whole(number::decimal(text)?)?;
        match self.cell(digits, scale) {
            Some(Cell::Decimal { unscaled, .. }) => {
                out.extend_from_slice(&[tag::DECIMAL, self.scale]);
                put_int(out, unscaled);
            }
            _ if scale > self.scale => return None,
            _ => put_value(out, &Value::from(Decimal::new(digits.into(), scale)?.fit(self.precision, self.scale)?)),
        }
        Some(rest)
    }
}
