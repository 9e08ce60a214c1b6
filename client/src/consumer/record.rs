//! The records that a consumer returns, and where it can start.

use bytes::Bytes;
use leat_protocol::Str;
pub use leat_protocol::records::{Header, TimestampType};

/// A consumed record. The key, value and header values are slices of the fetch response. Retaining
/// one keeps the whole response in memory, so copy long-lived data.
///
/// ```no_run
/// # use leat_client::*;
/// # async fn guide(consumer: Consumer) -> Result<(), Error> {
/// let record = consumer.recv().await?;
/// println!("{:?} from {:?}", record.value_str(), record.header("origin"));
/// # Ok(()) }
/// ```
#[derive(Debug, Clone, PartialEq)]
pub struct ConsumerRecord {
    pub topic: Str,
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since the Unix epoch, or -1.
    pub timestamp: i64,
    pub timestamp_type: TimestampType,
    /// The leader epoch under which the record was appended, or -1.
    pub leader_epoch: i32,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<Header>,
}

impl ConsumerRecord {
    /// Returns the value of the last header with this key, or `None` if there is no such header or
    /// its value is null.
    pub fn header(&self, key: &str) -> Option<&[u8]> {
        self.header_values(key).next_back().flatten()
    }

    /// Returns the values of all headers with this key, in order. `None` is a null value.
    pub fn header_values<'a>(&'a self, key: &str) -> impl DoubleEndedIterator<Item = Option<&'a [u8]>> {
        self.headers.iter().filter(move |header| &*header.key == key).map(|header| header.value.as_deref())
    }
}

/// Where to start reading a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// The first record of the log.
    Earliest,
    /// After the last record of the log.
    Latest,
    /// The record with this offset. If it is out of range, `auto.offset.reset` applies.
    Offset(i64),
    /// The first record whose timestamp, in milliseconds, is at least this; after the last record
    /// if there is none.
    Timestamp(i64),
    /// This many offsets before the end, or the first record if there are fewer.
    Last(u64),
}
