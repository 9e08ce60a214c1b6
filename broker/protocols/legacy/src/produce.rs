//! The request of Produce versions 0 to 2: version 3 without the transactional id.

use leat_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use leat_protocol::wire::{Error, Reader};
use leat_protocol::{Records, Uuid};

use crate::{read_array, read_string};

/// Decodes the body of a request. Its records share the frame's memory, and may be in any format.
pub fn decode_request(reader: &mut Reader) -> Result<ProduceRequest, Error> {
    let (acks, timeout_ms) = (reader.i16()?, reader.i32()?);
    Ok(ProduceRequest { transactional_id: None, acks, timeout_ms, topic_data: read_array(reader, read_topic)? })
}

fn read_topic(reader: &mut Reader) -> Result<TopicProduceData, Error> {
    let name = read_string(reader)?;
    Ok(TopicProduceData { topic_id: Uuid::nil(), name, partition_data: read_array(reader, read_partition)? })
}

fn read_partition(reader: &mut Reader) -> Result<PartitionProduceData, Error> {
    let index = reader.i32()?;
    let records = reader.len(false)?.map(|len| reader.bytes(len)).transpose()?;
    Ok(PartitionProduceData { index, records: records.map(Records::from) })
}
