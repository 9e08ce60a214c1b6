//! The identifier of a restore point.

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use crate::Error;

const TIME_FORMAT: &str = "%Y%m%dT%H%M%S%.3fZ";

/// Identifies a restore point, or an attempt to create one, as in `20261227T194701.123Z-7`. Ids
/// sort by time, also as strings, and are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PointId {
    /// When the backup started, in Unix milliseconds.
    pub started_ms: i64,
    /// The Raft term of the metadata leader that ran it.
    pub term: u64,
}

impl fmt::Display for PointId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = Timestamp::from_millisecond(self.started_ms).unwrap_or_default();
        write!(f, "{}-{}", time.strftime(TIME_FORMAT), self.term)
    }
}

impl FromStr for PointId {
    type Err = Error;

    /// Accepts exactly the strings that `Display` produces.
    fn from_str(id: &str) -> Result<PointId, Error> {
        let parse = || {
            let (time, term) = id.split_once('-')?;
            let time = Offset::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, time).ok()?).ok()?;
            Some(PointId { started_ms: time.as_millisecond(), term: term.parse().ok()? })
        };
        parse().filter(|parsed| parsed.to_string() == id).ok_or_else(|| Error::UnknownPoint { id: id.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_has_exactly_one_spelling() {
        let id = PointId { started_ms: 1_798_400_821_000, term: 7 };
        assert_eq!(id.to_string(), "20261227T194701.000Z-7");
        assert_eq!(id.to_string().parse::<PointId>().unwrap(), id);
        for other in ["", "latest", "20261227T194701Z-7", "20261227T194701.000Z-07", "20261227T194701.000Z-7/.."] {
            assert!(other.parse::<PointId>().is_err(), "{other}");
        }
    }
}
