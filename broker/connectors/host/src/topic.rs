//! A topic of a connector, and the records that it accepts.

use bytes::Bytes;
use leat_client::{ProducerRecord, TopicPartition};
use leat_config::TopicConfig;
use leat_connector_api::{Error, Result};
use leat_node::clock::timestamp_ms;
use leat_node::server::Server;
use leat_protocol::records::{Builder, HEADER_LEN, Header};
use leat_protocol::{Str, Uuid};

use crate::clients::RECORD_BYTES_MAX;

/// What remains of a rejected record that is too large, as in the rejected topic of a pipeline.
const TRUNCATED_BYTES: usize = 512;

pub(crate) struct Topic {
    pub(crate) id: Uuid,
    pub(crate) name: Str,
    pub(crate) partition_count: i32,
    pub(crate) is_compacted: bool,
    pub(crate) batch_bytes_max: usize,
}

impl Topic {
    pub(crate) fn find(server: &Server, id: Uuid) -> Result<Topic> {
        let image = server.image();
        let topic = image.topic_by_id(id).ok_or_else(|| Error::transient("its topic was deleted"))?;
        let config = TopicConfig::resolve(&topic.configs, &server.config());
        Ok(Topic {
            id,
            name: topic.name.clone(),
            partition_count: topic.partition_count(),
            is_compacted: config.cleanup_policy.compact,
            batch_bytes_max: RECORD_BYTES_MAX.min(config.max_message_bytes as usize),
        })
    }

    pub(crate) fn partition(&self, index: i32) -> TopicPartition {
        TopicPartition::new(self.name.clone(), index)
    }

    pub(crate) fn partitions(&self) -> Vec<TopicPartition> {
        (0..self.partition_count).map(|index| self.partition(index)).collect()
    }

    /// Makes a record of this rejected topic. `cause` has the headers that explain it.
    pub(crate) fn rejection(&self, record: ProducerRecord, cause: &[Header]) -> ProducerRecord {
        let mut record = ProducerRecord { topic: self.name.clone(), ..record }.partition(0).timestamp(timestamp_ms());
        record.headers.extend_from_slice(cause);
        if batch_bytes(&record) > self.batch_bytes_max {
            record.headers = cause.to_vec();
            record.headers.push(header("leat.truncated", record.value.as_ref().map_or(0, Bytes::len)));
            record.key.iter_mut().chain(&mut record.value).for_each(|bytes| bytes.truncate(TRUNCATED_BYTES));
        }
        record
    }
}

pub(crate) fn header(name: &'static str, value: impl ToString) -> Header {
    Header { key: Str::from_static(name), value: Some(value.to_string().into()) }
}

/// An upper bound on the size of a batch with only this record.
pub(crate) fn batch_bytes(record: &ProducerRecord) -> usize {
    HEADER_LEN + Builder::record_size(record.key.as_deref(), record.value.as_deref(), &record.headers)
}
