//! The send loop of `leat produce` and `leat load`, its input and its summary.

pub(crate) mod ack_counts;
pub(crate) mod input;
pub(crate) mod limits;
pub(crate) mod send;

use leat_client::{Bytes, Header, ProducerRecord};

use crate::records::record::InputRecord;

/// What the command line sets for every record.
#[derive(Debug)]
pub(crate) struct Destination {
    /// The topic to write to.
    pub topic: String,
    /// Overrides the partition of each record.
    pub partition: Option<i32>,
    /// The `--header` headers, which are appended to each record's own.
    pub headers: Vec<(String, String)>,
}

impl Destination {
    /// Sets everything but the topic.
    #[inline]
    fn fill(&self, record: &mut ProducerRecord, input_record: InputRecord, value: Option<Bytes>) {
        let InputRecord { partition, timestamp, key, headers: own_headers, .. } = input_record;
        let headers = &mut record.headers;
        headers.clear();
        for (key, value) in own_headers {
            headers.push(Header { key: key.into(), value: value.map(Into::into) });
        }
        for (key, value) in &self.headers {
            headers.push(Header { key: key.as_str().into(), value: Some(Bytes::copy_from_slice(value.as_bytes())) });
        }
        record.partition = self.partition.or(partition);
        record.timestamp = timestamp;
        record.key = key.map(Into::into);
        record.value = value;
    }
}
