//! Converts PostgreSQL's text format to JSON. A value that its declared type cannot hold is
//! replaced by the nearest one or refused here, so that every record of the topic is readable.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use leat_json::write_string;
use leat_values::logical::LogicalType;

/// Writes the values of one type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Converter {
    Boolean,
    /// The least and the greatest value.
    Integer(i128, i128),
    Float,
    /// The digits before and after the point.
    Decimal(usize, usize),
    String,
    /// Removes the padding of `char(n)`, which PostgreSQL ignores in comparisons and functions.
    Char,
    Bytes,
    Date,
    /// The digits of a second.
    Time(usize),
    Timestamp(usize),
    /// A timestamp with the zone `Z`.
    Instant(usize),
    Array(Box<Converter>),
}

impl Converter {
    pub(super) fn new(data_type: &LogicalType) -> Option<Converter> {
        Some(match data_type {
            LogicalType::Boolean => Self::Boolean,
            LogicalType::Float | LogicalType::Double => Self::Float,
            LogicalType::Decimal(precision, scale) => {
                Self::Decimal(precision.saturating_sub(*scale).into(), (*scale).into())
            }
            LogicalType::String | LogicalType::Uuid | LogicalType::Json => Self::String,
            LogicalType::Bytes => Self::Bytes,
            LogicalType::Date => Self::Date,
            LogicalType::Time => Self::Time(3),
            LogicalType::TimeMicros => Self::Time(6),
            LogicalType::Timestamp | LogicalType::LocalTimestamp => Self::Timestamp(3),
            LogicalType::TimestampMicros | LogicalType::LocalTimestampMicros => Self::Timestamp(6),
            LogicalType::Array(item) => Self::Array(Box::new(Self::new(item)?)),
            other => other.integer_range().map(|(min, max)| Self::Integer(min, max))?,
        })
    }

    /// The converter for a column of `char(n)`, or of arrays of it.
    pub(super) fn without_padding(self) -> Converter {
        match self {
            Self::Array(_) => Self::Array(Box::new(Self::Char)),
            _ => Self::Char,
        }
    }

    /// The converter for a column of this type outside a key. Keys have no zone, since their text identifies a row.
    pub(super) fn with_zone(&self, data_type: &LogicalType) -> Converter {
        match (self, data_type) {
            (Self::Timestamp(digits), LogicalType::Timestamp | LogicalType::TimestampMicros) => Self::Instant(*digits),
            (Self::Array(item), LogicalType::Array(item_type)) => Self::Array(Box::new(item.with_zone(item_type))),
            _ => self.clone(),
        }
    }

    /// Whether `natural` has numbers that it cannot hold.
    pub(super) fn is_narrower(&self, natural: &Converter) -> bool {
        match (self, natural) {
            (Self::Integer(_, own), Self::Integer(_, max)) => own < max,
            (Self::Integer(_, own), Self::Decimal(whole, scale)) => own.ilog10() < *whole as u32 || *scale > 0,
            (Self::Decimal(own, _), Self::Integer(_, max)) => *own <= max.ilog10() as usize,
            (Self::Decimal(own, own_scale), Self::Decimal(whole, scale)) => own < whole || own_scale < scale,
            (Self::Array(item), Self::Array(natural)) => item.is_narrower(natural),
            _ => false,
        }
    }

    /// Like [`Converter::write`], but rounds a decimal, and clamps a time to the range of its type.
    pub(super) fn write_nearest(&self, text: &str, out: &mut Vec<u8>) -> Option<()> {
        let is_early = text == "-infinity" || text.ends_with(" BC");
        let is_late = text == "infinity" || text.find('-') > Some("yyyy".len());
        match self {
            Self::Array(item) => write_array(text, out, |text, out| item.write_nearest(text, out)),
            Self::Decimal(_, scale) => self.write(&rounded(text, *scale)?, out),
            Self::Date if is_early => self.write("0001-01-01", out),
            Self::Date if is_late => self.write("9999-12-31", out),
            Self::Time(_) if text.starts_with("24") => self.write("23:59:59.999999", out),
            Self::Timestamp(_) | Self::Instant(_) if is_early => self.write("0001-01-01 00:00:00", out),
            Self::Timestamp(_) | Self::Instant(_) if is_late => self.write("9999-12-31 23:59:59.999999", out),
            _ => self.write(text, out),
        }
    }

    /// Whether it can read the values that `natural` reads.
    pub(super) fn accepts(&self, natural: &Converter) -> bool {
        match (self, natural) {
            (Self::String, _)
            | (Self::Integer(..) | Self::Decimal(..) | Self::Float, Self::Integer(..) | Self::Decimal(..))
            | (Self::Time(_), Self::Time(_))
            | (Self::Timestamp(_), Self::Timestamp(_)) => true,
            (Self::Array(item), Self::Array(natural)) => item.accepts(natural),
            _ => self == natural,
        }
    }

    /// Whether different values can become equal.
    pub(super) fn rounds(&self, natural: &Converter) -> bool {
        match (self, natural) {
            (Self::Float, Self::Integer(..) | Self::Decimal(..)) => true,
            (Self::Time(own), Self::Time(digits)) | (Self::Timestamp(own), Self::Timestamp(digits)) => own < digits,
            (Self::Array(item), Self::Array(natural)) => item.rounds(natural),
            _ => false,
        }
    }

    /// After `None`, `out` can end with a part of the value.
    pub(super) fn write(&self, text: &str, out: &mut Vec<u8>) -> Option<()> {
        match self {
            Self::Boolean => out.extend_from_slice(if text == "t" { b"true" } else { b"false" }),
            Self::Integer(min, max) => {
                let (whole, fraction) = split_fraction(text);
                whole.parse::<i128>().ok().filter(|int| fraction.is_empty() && (*min..=*max).contains(int))?;
                out.extend_from_slice(whole.as_bytes());
            }
            Self::Float if text.ends_with(|last: char| last.is_ascii_digit()) => {
                serde_json::to_writer(out, &text.parse::<f64>().ok().filter(|float| float.is_finite())?).ok()?;
            }
            // JSON has no number for NaN or infinity.
            Self::Float | Self::String => write_string(text, out),
            Self::Char => write_string(text.trim_end_matches(' '), out),
            Self::Decimal(whole_digits, scale) => {
                let (whole, fraction) = split_fraction(text);
                let digits = whole.trim_start_matches(['-', '0']);
                if digits.len() > *whole_digits || fraction.len() > *scale || !is_digits(digits) {
                    return None;
                }
                out.extend_from_slice(whole.as_bytes());
                write_fraction(fraction, *scale, out)?;
            }
            Self::Bytes => {
                let digit = |digit: u8| char::from(digit).to_digit(16).map(|value| value as u8);
                let (pairs, _) = text.strip_prefix("\\x")?.as_bytes().as_chunks::<2>();
                let bytes = pairs.iter().map(|&[high, low]| Some(digit(high)? * 16 + digit(low)?));
                write_string(&BASE64.encode(bytes.collect::<Option<Vec<u8>>>()?), out);
            }
            Self::Date => write_string(date(text)?, out),
            Self::Time(digits) => {
                out.push(b'"');
                write_time(text, *digits, out)?;
                out.push(b'"');
            }
            Self::Timestamp(digits) | Self::Instant(digits) => {
                // The session's time zone is UTC.
                let (day, time) = text.strip_suffix("+00").unwrap_or(text).split_once(' ')?;
                out.push(b'"');
                out.extend_from_slice(date(day)?.as_bytes());
                out.push(b'T');
                write_time(time, *digits, out)?;
                out.extend_from_slice(if matches!(self, Self::Instant(_)) { b"Z\"" } else { b"\"" });
            }
            Self::Array(item) => write_array(text, out, |text, out| item.write(text, out))?,
        }
        Some(())
    }
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The fraction has no trailing zeros.
fn split_fraction(text: &str) -> (&str, &str) {
    text.split_once('.').map_or((text, ""), |(whole, fraction)| (whole, fraction.trim_end_matches('0')))
}

/// Rounds halves away from zero, as PostgreSQL does.
fn rounded(text: &str, scale: usize) -> Option<String> {
    let (whole, fraction) = split_fraction(text);
    let Some((kept, dropped)) = fraction.split_at_checked(scale) else { return Some(text.to_owned()) };
    let truncated: u128 = format!("{}{kept}", whole.trim_start_matches('-')).parse().ok()?;
    let unscaled = truncated.checked_add(u128::from(dropped >= "5"))?;
    let digits = format!("{unscaled:00$}", scale + 1);
    let (sign, point) = (if whole.starts_with('-') && unscaled > 0 { "-" } else { "" }, digits.len() - scale);
    Some(format!("{sign}{}.{}", &digits[..point], &digits[point..]))
}

/// Truncates or pads `fraction` to `digits`.
fn write_fraction(fraction: &str, digits: usize, out: &mut Vec<u8>) -> Option<()> {
    if digits > 0 {
        out.push(b'.');
        out.extend(fraction.bytes().chain(std::iter::repeat(b'0')).take(digits));
    }
    is_digits(fraction).then_some(())
}

/// Accepts the years 1 to 9999.
fn date(text: &str) -> Option<&str> {
    (text.len() == "yyyy-mm-dd".len()).then_some(text)
}

fn write_time(text: &str, digits: usize, out: &mut Vec<u8>) -> Option<()> {
    let (seconds, fraction) = split_fraction(text);
    if seconds.len() != "hh:mm:ss".len() || seconds.starts_with("24") {
        return None;
    }
    out.extend_from_slice(seconds.as_bytes());
    write_fraction(fraction, if fraction.len() > 3 { digits } else { 3 }, out)
}

/// Accepts one dimension that starts at 1.
fn write_array(text: &str, out: &mut Vec<u8>, write_item: impl Fn(&str, &mut Vec<u8>) -> Option<()>) -> Option<()> {
    let mut rest = text.strip_prefix('{')?.strip_suffix('}').filter(|items| !items.starts_with('{'))?;
    out.push(b'[');
    while !rest.is_empty() {
        if let Some(quoted) = rest.strip_prefix('"') {
            let (mut chars, mut value) = (quoted.chars(), String::new());
            loop {
                match chars.next()? {
                    '"' => break,
                    '\\' => value.push(chars.next()?),
                    other => value.push(other),
                }
            }
            write_item(&value, out)?;
            rest = chars.as_str();
        } else {
            let value;
            (value, rest) = rest.split_at(rest.find(',').unwrap_or(rest.len()));
            match value {
                "NULL" => out.extend_from_slice(b"null"),
                _ => write_item(value, out)?,
            }
        }
        if !rest.is_empty() {
            rest = rest.strip_prefix(',')?;
            out.push(b',');
        }
    }
    out.push(b']');
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_converted_only_if_its_type_holds_it() {
        let strings = || Converter::Array(Box::new(Converter::String));
        for (converter, text, expected) in [
            (Converter::Integer(-128, 127), "-7.00", Some("-7")),
            (Converter::Integer(-128, 127), "128", None),
            (Converter::Decimal(0, 2), "-0.500", Some("-0.50")),
            (Converter::Decimal(5, 2), "0.125", None),
            (Converter::Decimal(5, 2), "NaN", None),
            (Converter::Float, "-Infinity", Some(r#""-Infinity""#)),
            (Converter::Bytes, r"\x00ff", Some(r#""AP8=""#)),
            (Converter::Timestamp(6), "2024-02-29 01:02:03.0045+00", Some(r#""2024-02-29T01:02:03.004500""#)),
            (Converter::Timestamp(6), "0044-03-15 01:02:03.5 BC", None),
            (Converter::Date, "infinity", None),
            (Converter::Time(3), "24:00:00", None),
            (strings(), r#"{a,NULL,"NULL","","\",}"}"#, Some(r#"["a",null,"NULL","","\",}"]"#)),
            (strings(), "{{a},{b}}", None),
        ] {
            let mut out = Vec::new();
            let json = converter.write(text, &mut out).map(|()| String::from_utf8(out).unwrap());
            assert_eq!(json.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn the_nearest_value_is_rounded_or_clamped() {
        for (converter, text, expected) in [
            (Converter::Decimal(2, 2), "-0.125", Some("-0.13")),
            (Converter::Decimal(2, 2), "-0.0049", Some("0.00")),
            (Converter::Decimal(2, 0), "9.5", Some("10")),
            (Converter::Decimal(2, 2), "99.995", None),
            (Converter::Decimal(2, 0), "NaN", None),
            (Converter::Date, "10000-01-01", Some(r#""9999-12-31""#)),
            (Converter::Time(3), "24:00:00", Some(r#""23:59:59.999""#)),
            (Converter::Instant(3), "0044-03-15 01:02:03+00 BC", Some(r#""0001-01-01T00:00:00.000Z""#)),
            (Converter::Array(Converter::Date.into()), "{infinity,2024-01-01}", Some(r#"["9999-12-31","2024-01-01"]"#)),
        ] {
            let mut out = Vec::new();
            let json = converter.write_nearest(text, &mut out).map(|()| String::from_utf8(out).unwrap());
            assert_eq!(json.as_deref(), expected, "{text}");
        }
    }
}
