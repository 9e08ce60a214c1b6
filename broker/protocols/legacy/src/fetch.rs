//! Fetch versions 0 to 3: the message format and size limits of each, and the response.

use leat_protocol::Records;
use leat_protocol::messages::fetch::FetchResponse;
use leat_protocol::wire::{Error, Writer};

use crate::message_set::{Format, Limits};
use crate::{LegacyVersion, write_string};

/// First version whose response has a throttle time.
const THROTTLE_VERSION: i16 = 1;
/// First version whose clients read message format 1.
const FORMAT_1_VERSION: i16 = 2;
/// First version in which the first message of a response is exempt from the size limits (KIP-74).
const SOFT_LIMIT_VERSION: i16 = 3;

/// The newest message format that the clients of a version read.
pub fn format(version: LegacyVersion) -> Format {
    if version.number() < FORMAT_1_VERSION { Format::V0 } else { Format::V1 }
}

/// Whether the clients of a version limit only each partition, and not the whole response.
pub fn has_no_response_limit(version: LegacyVersion) -> bool {
    version.number() < SOFT_LIMIT_VERSION
}

/// The limits for one partition, given its `partition_max_bytes` and the bytes that are left of the
/// limit for the whole response.
///
/// Before version 3, a partition's limit is strict. A larger message is truncated, which tells the
/// client to raise the limit. It is never truncated for another reason, because clients fail if
/// they cannot raise it.
pub fn limits(
    version: LegacyVersion,
    partition_bytes: usize,
    response_bytes: usize,
    is_response_empty: bool,
) -> Limits {
    let first_message_bytes_max = match version.number() >= SOFT_LIMIT_VERSION {
        true if is_response_empty => usize::MAX,
        false if is_response_empty || partition_bytes <= response_bytes => partition_bytes,
        _ => 0,
    };
    Limits { bytes_max: partition_bytes.min(response_bytes), first_message_bytes_max }
}

/// Writes the body of a response whose records are already message sets.
pub fn encode_response(version: LegacyVersion, response: &FetchResponse, writer: &mut Writer) -> Result<(), Error> {
    if version.number() >= THROTTLE_VERSION {
        writer.i32(response.throttle_time_ms);
    }
    writer.put_len(Some(response.responses.len()), false)?;
    for topic in &response.responses {
        write_string(writer, &topic.topic)?;
        writer.put_len(Some(topic.partitions.len()), false)?;
        for partition in &topic.partitions {
            writer.i32(partition.partition_index);
            writer.i16(version.error_code(partition.error_code).0);
            writer.i64(partition.high_watermark);
            writer.put_len(Some(partition.records.as_ref().map_or(0, Records::len)), false)?;
            partition.records.iter().flat_map(|records| &records.0).try_for_each(|part| writer.part(part))?;
        }
    }
    Ok(())
}
