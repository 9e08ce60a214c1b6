//! Finds where a query starts in a partition, and where the log ends at that time.

use leat_plan::StartPosition;
use leat_plan::graph::ScanRange;
use prost::Message;

use super::Operation;
use super::fetch::{Fetch, UNKNOWN_INDEX};
use super::replica::{Precondition, Read, Replica, last_term};
use crate::{Error, log};

/// Requests the first [`Fetch`] of a query.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Seek {
    /// The bounds so far. Its `end_offset` is the least that the query must see.
    #[prost(message, required, tag = "1")]
    fetch: Fetch,
    #[prost(int64, optional, tag = "2")]
    start_timestamp: Option<i64>,
}

impl Seek {
    pub(super) fn new(
        partition: i32,
        start: &StartPosition,
        range: &ScanRange,
        end_offset: i64,
        is_bounded: bool,
    ) -> Seek {
        let offset = match start {
            StartPosition::Latest => end_offset,
            StartPosition::Offsets(offsets) => offsets.iter().find(|it| it.0 == partition).map_or(0, |it| it.1),
            _ => 0,
        };
        let is_read = range.partitions.contains(&partition.into());
        let fetch = Fetch {
            offset: offset.max(*range.offsets.start()).max(0),
            until_offset: if is_read { range.offsets.end().saturating_add(1) } else { 0 },
            min_timestamp: *range.timestamps.start(),
            end_offset,
            is_bounded,
            ..Fetch::default()
        };
        Seek { fetch, start_timestamp: if let StartPosition::Timestamp(ms) = start { Some(*ms) } else { None } }
    }
}

impl Read for Seek {
    type Response = Fetch;

    fn into_operation(self) -> Operation {
        Operation::Seek(self)
    }

    fn precondition(&self) -> Precondition {
        Precondition { offset: self.fetch.end_offset, term: 0, awaits_transactions: self.fetch.is_bounded }
    }

    fn read(&self, Replica { partition, .. }: &Replica) -> Result<Fetch, Error> {
        let mut fetch = self.fetch.clone();
        // The time index has only timestamps from 0 on.
        let timestamp = self.start_timestamp.max(Some(fetch.min_timestamp).filter(|ms| *ms > 0));
        let start_offset = log::start(partition, &timestamp.map_or(StartPosition::Earliest, StartPosition::Timestamp))?;
        (fetch.end_offset, fetch.end_index) = (partition.high_watermark(), partition.applied() + 1);
        (fetch.offset, fetch.term) = (fetch.offset.min(fetch.end_offset).max(start_offset), last_term(partition));
        fetch.index = match partition.reader() {
            Some(reader) if fetch.offset >= reader.first_entry()?.1 => log::entry_index_of(&reader, fetch.offset)?,
            _ => UNKNOWN_INDEX,
        };
        let unstable_offset = partition.first_unstable_offset();
        if fetch.is_bounded && unstable_offset < fetch.until_offset {
            // A transaction that began after the query hides nothing that the query has to return.
            (fetch.until_offset, fetch.ends_at_open_transaction) =
                (unstable_offset, unstable_offset < self.fetch.end_offset);
        }
        Ok(fetch)
    }
}
