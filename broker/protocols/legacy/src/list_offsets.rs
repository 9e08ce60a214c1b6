//! ListOffsets version 0, which returns up to `max_num_offsets` offsets in descending order: places
//! from which a consumer reads everything since a timestamp.
//!
//! Kafka had no time index then, and returned the base offsets of segments. Here the first offset
//! is exact: that of the first record at or after the timestamp, or else the end of the log. The
//! only other one is the log start offset, which clients expect at the end of a long list.

use std::collections::{BTreeMap, VecDeque};

use leat_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use leat_protocol::wire::{Error, Reader, Writer};
use leat_protocol::{Bytes, ErrorCode, Message as _, Str};

use crate::{LegacyVersion, read_array, read_string, write_string};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// A request in version 0.
#[derive(Debug)]
pub struct Request {
    version: LegacyVersion,
    replica_id: i32,
    topics: Vec<(Str, Vec<Query>)>,
}

#[derive(Debug)]
struct Query {
    partition: i32,
    timestamp: i64,
    max_num_offsets: i32,
}

impl Request {
    pub fn decode(version: LegacyVersion, body: Bytes) -> Result<Request, Error> {
        let read_query = |reader: &mut Reader| {
            Ok(Query { partition: reader.i32()?, timestamp: reader.i64()?, max_num_offsets: reader.i32()? })
        };
        let mut reader = Reader::new(body);
        let replica_id = reader.i32()?;
        let topics = read_array(&mut reader, |reader| Ok((read_string(reader)?, read_array(reader, read_query)?)))?;
        Ok(Request { version, replica_id, topics })
    }

    /// The body of a request in the current version, with up to three lookups for each query.
    pub fn upgrade(&self) -> Result<Bytes, Error> {
        let topics = self.topics.iter().map(|(name, queries)| ListOffsetsTopic {
            name: name.clone(),
            partitions: queries.iter().flat_map(Query::lookups).collect(),
        });
        let request = ListOffsetsRequest {
            replica_id: self.replica_id,
            topics: topics.collect(),
            ..ListOffsetsRequest::default()
        };
        let mut writer = Writer::new();
        request.encode(&mut writer, self.version.current())?;
        writer.finish_bytes()
    }

    /// Translates the body of the response to [`Self::upgrade`].
    pub fn downgrade_response(&self, body: Bytes) -> Result<Bytes, Error> {
        let response = ListOffsetsResponse::decode(&mut Reader::new(body), self.version.current())?;
        // Authorization reorders topics, but not the lookups of one topic.
        let mut results: BTreeMap<Str, VecDeque<ListOffsetsPartitionResponse>> = BTreeMap::new();
        for topic in response.topics {
            results.entry(topic.name).or_default().extend(topic.partitions);
        }
        let mut writer = Writer::new();
        writer.put_len(Some(self.topics.len()), false)?;
        for (name, queries) in &self.topics {
            write_string(&mut writer, name)?;
            writer.put_len(Some(queries.len()), false)?;
            let results = results.entry(name.clone()).or_default();
            for query in queries {
                let (error_code, offsets) = match query.offsets(results) {
                    Ok(offsets) => (ErrorCode::NONE, offsets),
                    Err(code) => (self.version.error_code(code), Vec::new()),
                };
                writer.i32(query.partition);
                writer.i16(error_code.0);
                writer.put_len(Some(offsets.len()), false)?;
                offsets.into_iter().for_each(|offset| writer.i64(offset));
            }
        }
        writer.finish_bytes()
    }
}

impl Query {
    /// The end of the log is looked up before the timestamp, so that a record that is appended
    /// between the two lookups is not skipped.
    fn lookups(&self) -> impl Iterator<Item = ListOffsetsPartition> {
        let end = (self.timestamp >= 0).then_some(LATEST);
        let start = (self.max_num_offsets > 1).then_some(EARLIEST);
        [end, Some(self.timestamp), start].into_iter().flatten().map(|timestamp| ListOffsetsPartition {
            partition_index: self.partition,
            current_leader_epoch: -1,
            timestamp,
        })
    }

    /// Takes the results of this query's lookups from the front of `results`, and combines them.
    fn offsets(&self, results: &mut VecDeque<ListOffsetsPartitionResponse>) -> Result<Vec<i64>, ErrorCode> {
        let mut next_offset = || match results.pop_front() {
            Some(result) if result.error_code.is_err() => Err(result.error_code),
            Some(result) => Ok(result.offset),
            None => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
        };
        let end = (self.timestamp >= 0).then(&mut next_offset);
        let found = next_offset();
        let start = (self.max_num_offsets > 1).then(next_offset);
        let first = match (found?, end) {
            (-1, Some(end)) => end?,
            (found, _) => found,
        };
        let mut offsets = vec![first];
        offsets.extend(start.transpose()?.filter(|&start| start < first));
        offsets.truncate(usize::try_from(self.max_num_offsets).unwrap_or(0));
        Ok(offsets)
    }
}
