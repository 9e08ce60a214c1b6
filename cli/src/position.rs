//! A position in a partition, as accepted by `--from`, `--until` and `--before`.

use std::str::FromStr;

use jiff::civil::Date;
use jiff::{Span, SpanRelativeTo, Timestamp};

use crate::terminal::instant;

/// Help text shared by the options that take a [`Position`].
pub(crate) const HELP: &str = "\
A position is one of
  earliest   the log start offset: the oldest retained record
  latest     the end of the log: only records produced from now on
  1200       this offset
  -10        the last 10 records of each partition
  -1h        the first record since an hour ago; also -90s, -15m, -2d, -1h30m
  DATE       the first record since midnight in UTC: 2013-01-15
  TIME       the first record at or after this time: 2013-01-15T13:00Z,
             2013-01-15T08:00-05:00 or 2013-01-15T08:00[America/New_York]
  @MILLIS    the same, in milliseconds since 1970: @1358254800000";

/// A position in each partition that a command reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    /// The log start offset.
    Earliest,
    /// The log end offset.
    Latest,
    /// The record with this offset.
    Offset(i64),
    /// This many records before the end.
    Last(u64),
    /// The first record with this timestamp or a later one.
    Time(i64),
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "earliest" | "beginning" => return Ok(Position::Earliest),
            "latest" | "end" => return Ok(Position::Latest),
            _ => {}
        }
        if let Some(millis) = text.strip_prefix('@') {
            return match millis.parse() {
                Ok(millis) if millis >= 0 => Ok(Position::Time(millis)),
                _ => Err(format!("`{text}`: @ must be followed by milliseconds since 1970, as in @1358254800000")),
            };
        }
        if is_integer(text) {
            return parse_integer_position(text);
        }
        match text.as_bytes().first() {
            Some(b'-') if text[1..].starts_with(|char: char| char.is_ascii_digit()) => {
                let age_ms = parse_duration_ms(&text[1..]).ok_or_else(|| {
                    format!("`{text}` is not a time ago: the units are w, d, h, m, s and ms, as in -1h or -1h30m")
                })?;
                Ok(Position::Time(Timestamp::now().as_millisecond().saturating_sub(age_ms).max(0)))
            }
            // A date is in UTC, as in SQL, so that a command means the same on every machine.
            Some(b'0'..=b'9') if text.parse::<Date>().is_ok() && !text.contains(['T', 't', ' ', '[']) => {
                parse_time(&format!("{text}T00:00Z"))
            }
            Some(b'0'..=b'9') if !text.contains(':') && parse_duration_ms(text).is_some() => {
                Err(format!("`{text}` is a duration: write -{text} for that long ago"))
            }
            Some(b'0'..=b'9') => parse_time(text),
            _ => Err(format!(
                "`{text}` is not a position: expected earliest, latest, an offset, -N for the last N, \
                 -1h for an hour ago, a date, a time such as 2013-01-15T13:00Z, or @ and milliseconds"
            )),
        }
    }
}

fn parse_time(text: &str) -> Result<Position, String> {
    instant::parse_iso(text).map(Position::Time).map_err(|error| error.to_string())
}

/// Parses a duration with units. Months and years have no fixed length, and are rejected.
fn parse_duration_ms(text: &str) -> Option<i64> {
    // A clock reading such as 1:30 does not name its units, and `ago` would reverse the direction.
    let span = text.parse::<Span>().ok().filter(|span| !text.contains(':') && !span.is_negative())?;
    i64::try_from(span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.as_millis()).ok()
}

fn is_integer(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}

fn parse_integer_position(text: &str) -> Result<Position, String> {
    let number: i64 = text.parse().map_err(|_| format!("`{text}` is larger than any offset"))?;
    match text.strip_prefix('-') {
        Some(_) => Ok(Position::Last(number.unsigned_abs())),
        None => Ok(Position::Offset(number)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Position, String> {
        text.parse()
    }

    #[test]
    fn each_form_is_recognized() {
        assert_eq!(parse("earliest"), Ok(Position::Earliest));
        assert_eq!(parse("latest"), Ok(Position::Latest));
        assert_eq!(parse("0"), Ok(Position::Offset(0)));
        assert_eq!(parse("1358254800000"), Ok(Position::Offset(1_358_254_800_000)), "a number is always an offset");
        assert_eq!(parse("-10"), Ok(Position::Last(10)));
        assert_eq!(parse("-0"), Ok(Position::Last(0)));
        assert_eq!(parse("@1358254800000"), Ok(Position::Time(1_358_254_800_000)));
        assert_eq!(parse("2013-01-15T08:00[America/New_York]"), Ok(Position::Time(1_358_254_800_000)));
        assert_eq!(parse("2013-01-15T13:00Z"), Ok(Position::Time(1_358_254_800_000)));
    }

    #[test]
    fn an_invalid_position_is_rejected_with_a_hint() {
        assert!(parse("newest").unwrap_err().contains("expected earliest, latest"));
        assert!(parse("").unwrap_err().contains("is not a position"));
        assert!(parse("--5").unwrap_err().contains("is not a position"));
        assert!(parse("@soon").unwrap_err().contains("milliseconds since 1970"));
        assert!(parse("@-5").unwrap_err().contains("milliseconds since 1970"));
        assert!(parse("99999999999999999999").unwrap_err().contains("larger than any offset"));
        assert!(parse("2013-01-15T08:00").unwrap_err().contains("no time zone"));
        assert!(parse("1h").unwrap_err().contains("write -1h"));
        for text in ["-1x", "-1mo", "-1y", "-1.5", "-1€", "-1h ago", "-99999999999999999999h"] {
            assert!(parse(text).unwrap_err().contains("the units are"), "{text}");
        }
    }

    #[test]
    fn a_date_is_midnight_in_utc() {
        assert_eq!(parse("2013-01-15"), Ok(Position::Time(1_358_208_000_000)));
        assert!(parse("2013-02-30").is_err());
    }

    #[test]
    fn durations_have_fixed_units() {
        let parsed = ["500ms", "90s", "15m", "1h30m", "1.5h", "2d", "1w"].map(|text| parse_duration_ms(text).unwrap());
        assert_eq!(parsed, [500, 90_000, 900_000, 5_400_000, 5_400_000, 172_800_000, 604_800_000]);
        assert_eq!(parse("-9999w"), Ok(Position::Time(0)), "no record is older than 1970");
    }
}
