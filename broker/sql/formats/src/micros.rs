//! Times with microseconds in the formats without a schema. A number counts milliseconds for every
//! precision, so microseconds are its fraction.

use leat_values::decimal::Decimal;
use leat_values::expr::time;
use leat_values::value::Type;

use super::{WarningCounter, iso8601};

/// Reads ISO 8601 or, with `has_numbers`, also a number.
pub(super) fn parse(text: &str, data_type: &Type, has_numbers: bool) -> Option<i64> {
    let iso = match data_type {
        Type::TimestampMicros => iso8601::timestamp_micros(text.as_bytes()),
        Type::TimeMicros => time::parse_time_micros(text),
        _ => return parse_number(text),
    };
    iso.or_else(|| parse_number(text).filter(|_| has_numbers))
}

pub(super) fn parse_number(text: &str) -> Option<i64> {
    time::decimal_to_micros(Decimal::parse(text)?, 3)
}

/// Milliseconds, with a fraction only if they need one.
pub(crate) fn to_number(micros: i64) -> Decimal {
    Decimal::new(micros.into(), 3).expect("64 bits fit a decimal").trimmed(0)
}

/// Counts the text of a value if it has more digits of a second than its type keeps.
pub(super) fn count_dropped_digits(text: &str, data_type: &Type, counter: Option<&WarningCounter>) {
    let is_dropped = match data_type {
        Type::Timestamp | Type::Time
            if !text.contains(':')
                && let Some(number) = Decimal::parse(text.trim()) =>
        {
            number.trimmed(0).scale() > 0
        }
        Type::Timestamp | Type::Time => time::fraction_digits(text.as_bytes()) > 3,
        _ if !data_type.is_micros() => false,
        _ if text.contains(':') => time::fraction_digits(text.as_bytes()) > 6,
        _ => Decimal::parse(text.trim()).is_some_and(|number| number.trimmed(0).scale() > 3),
    };
    if let Some(counter) = counter.filter(|_| is_dropped) {
        counter.raise();
    }
}
