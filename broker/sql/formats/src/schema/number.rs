//! The treatment of numbers that Avro and Protobuf share.

use leat_rows::codec::{self, tag};
use leat_values::decimal::{DIGITS_MAX, Decimal};

/// All NaNs get the same bytes, so that they form one group.
#[inline(always)]
pub(super) fn put_double(out: &mut Vec<u8>, double: f64) {
    out.push(tag::DOUBLE);
    codec::put_double(out, if double.is_nan() { f64::NAN } else { double });
}

/// The same number with this precision and scale; `None` if it overflows or would be rounded.
pub(super) fn fit_exactly(decimal: Decimal, precision: u8, scale: u8) -> Option<Decimal> {
    let fitted = decimal.fit(precision, scale)?;
    (scale >= decimal.scale() || fitted.fit(DIGITS_MAX, decimal.scale()) == Some(decimal)).then_some(fitted)
}
