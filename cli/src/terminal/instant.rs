//! Timestamps in options. A time zone is required, so that a command means the same on every
//! machine.

pub(crate) mod date;

use jiff::{Timestamp, Zoned};

/// Why a string is not a Kafka timestamp.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InstantError {
    #[error("`{text}`: {error}")]
    OutOfRange { text: String, error: jiff::Error },
    #[error("`{text}` has no time zone: add Z, or a time and an offset, as in 2013-01-15T00:00-05:00")]
    DateWithoutZone { text: String },
    #[error("`{text}` has no time zone: add Z, an offset such as -05:00, or a name such as [America/New_York]")]
    TimeWithoutZone { text: String },
    #[error("`{text}` is not a time: {error}")]
    Malformed { text: String, error: jiff::Error },
    #[error("`{text}` is before 1970, the earliest Kafka timestamp")]
    BeforeEpoch { text: String },
}

/// Parses `2013-01-15T08:00-05:00`, `2013-01-15T13:00Z` or `2013-01-15T08:00[America/New_York]`
/// into milliseconds since the epoch.
///
/// A time without a zone is rejected rather than guessed.
pub(crate) fn parse_iso(text: &str) -> Result<i64, InstantError> {
    let timestamp = if text.contains('[') {
        text.parse::<Zoned>().map(|zoned| zoned.timestamp())
    } else {
        text.parse::<Timestamp>()
    };
    match (timestamp, date::read(text, None)) {
        (Ok(timestamp), _) => check(timestamp.as_millisecond(), text),
        (Err(_), Ok(date::ParsedDate { datetime, offset: Some(offset) })) => {
            let timestamp = offset
                .to_timestamp(datetime)
                .map_err(|error| InstantError::OutOfRange { text: text.to_owned(), error })?;
            check(timestamp.as_millisecond(), text)
        }
        (Err(_), Ok(_)) if !text.contains(':') => Err(InstantError::DateWithoutZone { text: text.to_owned() }),
        (Err(_), Ok(_)) => Err(InstantError::TimeWithoutZone { text: text.to_owned() }),
        (Err(error), Err(_)) => Err(InstantError::Malformed { text: text.to_owned(), error }),
    }
}

/// Formats epoch milliseconds as ISO 8601 in UTC. Values that are negative or outside jiff's range
/// stay numbers.
pub(crate) fn format_iso(millis: i64) -> String {
    match Timestamp::from_millisecond(millis) {
        Ok(timestamp) if millis >= 0 => timestamp.to_string(),
        _ => millis.to_string(),
    }
}

/// Rejects values that are not valid record timestamps.
pub(crate) fn check(millis: i64, text: &str) -> Result<i64, InstantError> {
    if millis < 0 {
        return Err(InstantError::BeforeEpoch { text: text.to_owned() });
    }
    Ok(millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_instant_in_every_form() {
        for text in [
            "2013-01-15T13:00:00Z",
            "2013-01-15T13:00Z",
            "2013-01-15 08:00-05:00",
            "2013-01-15T08:00[America/New_York]",
            "2013-01-15T08:00:00.000-05:00[America/New_York]",
        ] {
            assert_eq!(parse_iso(text).ok(), Some(1_358_254_800_000), "{text}");
        }
        assert_eq!(parse_iso("2013-01-15Z").unwrap(), parse_iso("2013-01-15T00:00Z").unwrap());
    }

    #[test]
    fn a_time_without_a_zone_is_rejected_with_the_remedy() {
        let error = parse_iso("2013-01-15T08:00").unwrap_err().to_string();
        assert!(error.contains("no time zone: add Z"), "{error}");
        assert!(parse_iso("2013-01-15").unwrap_err().to_string().contains("no time zone"));
    }

    #[test]
    fn nonsense_and_times_before_1970_are_rejected() {
        assert!(parse_iso("yesterday").unwrap_err().to_string().contains("not a time"));
        assert!(parse_iso("1969-12-31T23:59:59Z").unwrap_err().to_string().contains("before 1970"));
    }

    #[test]
    fn shows_utc_to_the_millisecond() {
        assert_eq!(format_iso(1_358_254_800_000), "2013-01-15T13:00:00Z");
        assert_eq!(format_iso(1_358_254_800_123), "2013-01-15T13:00:00.123Z");
        assert_eq!(format_iso(-1), "-1");
    }
}
