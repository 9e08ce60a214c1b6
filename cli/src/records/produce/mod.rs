//! The send loop of `leat produce` and `leat load`, its input and its summary.

pub(crate) mod ack_counts;
pub(crate) mod input;
pub(crate) mod limits;
pub(crate) mod send;

use leat_client::{Header, ProducerRecord};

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
    fn record(&self, input_record: InputRecord) -> ProducerRecord {
        let mut record = ProducerRecord::to(self.topic.as_str());
        record.partition = self.partition.or(input_record.partition);
        record.timestamp = input_record.timestamp;
        record.key = input_record.key.map(Into::into);
        record.value = input_record.value.map(Into::into);
        let extra = self.headers.iter().map(|(key, value)| (key.clone(), Some(value.clone().into_bytes())));
        let headers = input_record.headers.into_iter().chain(extra);
        record.headers = headers.map(|(key, value)| Header { key: key.into(), value: value.map(Into::into) }).collect();
        record
    }
}
