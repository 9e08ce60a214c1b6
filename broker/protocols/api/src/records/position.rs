//! A position in each partition, as `from` and `until` name it. The forms are those of
//! `leat consume`, and a list of offsets.

use std::collections::{BTreeMap, HashMap};

use jiff::civil::Date;
use jiff::{Span, SpanRelativeTo, Timestamp};
use leat_client::{Consumer, TopicPartition};

use crate::error::Error;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Position {
    Earliest,
    Latest,
    Offset(i64),
    /// This many offsets before the end.
    Last(i64),
    /// The first record with at least this timestamp.
    Time(i64),
    /// An offset for each of some partitions.
    Offsets(BTreeMap<i32, i64>),
}

/// The log start offset and the end offset of each partition.
pub(super) type Bounds = HashMap<TopicPartition, (i64, i64)>;

impl Position {
    pub(super) fn parse(parameter: &str, text: &str) -> Result<Position, Error> {
        Position::recognize(text).ok_or_else(|| {
            Error::invalid(format!(
                "{parameter}={text:.100} is not a position: expected earliest, latest, an offset, -N for the last N, \
                 -1h for an hour ago, a date, a time such as 2013-01-15T13:00Z, @ and epoch milliseconds, or \
                 partitions with offsets such as 0:12,3:40"
            ))
        })
    }

    fn recognize(text: &str) -> Option<Position> {
        let time = |timestamp: Timestamp| Position::Time(timestamp.as_millisecond().max(0));
        match (text, text.split_at_checked(1)?) {
            ("earliest", _) => Some(Position::Earliest),
            ("latest", _) => Some(Position::Latest),
            (_, ("@", millis)) => natural(millis).map(Position::Time),
            (_, ("-", rest)) => natural(rest).map(Position::Last).or_else(|| ago(rest).map(time)),
            _ if text.len() == 10 && text.contains('-') => {
                format!("{}T00:00Z", text.parse::<Date>().ok()?).parse().ok().map(time)
            }
            _ if text.contains('-') => text.parse().ok().map(time),
            _ if text.contains(':') => {
                let pair = |pair: &str| {
                    let (partition, offset) = pair.split_once(':')?;
                    Some((natural(partition)?.try_into().ok()?, natural(offset)?))
                };
                text.split(',').map(pair).collect::<Option<_>>().map(Position::Offsets)
            }
            _ => natural(text).map(Position::Offset),
        }
    }

    /// The offset in each partition of `bounds` that this position applies to. One that was given
    /// as a number may be out of bounds.
    pub(super) async fn resolve(&self, consumer: &Consumer, bounds: &Bounds) -> Result<HashMap<i32, i64>, Error> {
        let mut by_time = HashMap::new();
        if let Position::Time(time) = self {
            // After the end offsets, so a record that is appended in between is not missed.
            let queries: Vec<_> = bounds.keys().map(|partition| (partition.clone(), *time)).collect();
            by_time = consumer.offsets_for_times(&queries).await?;
        }
        let resolve = |(partition, &(earliest, latest)): (&TopicPartition, &(i64, i64))| {
            let offset = match self {
                Position::Earliest => earliest,
                Position::Latest => latest,
                Position::Offset(offset) => *offset,
                Position::Last(count) => (latest - count).max(earliest),
                Position::Time(_) => by_time.get(partition).copied().flatten().map_or(latest, |(offset, _)| offset),
                Position::Offsets(offsets) => *offsets.get(&partition.partition)?,
            };
            Some((partition.partition, offset))
        };
        Ok(bounds.iter().filter_map(resolve).collect())
    }
}

fn natural(text: &str) -> Option<i64> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?
}

fn ago(text: &str) -> Option<Timestamp> {
    // A clock reading such as 1:30 does not name its units.
    let span = text.parse::<Span>().ok().filter(|span| !text.contains(':') && !span.is_negative())?;
    Timestamp::now().checked_sub(span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?).ok()
}
