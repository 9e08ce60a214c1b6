//! Producer ids are allocated in blocks through the metadata log, so that a new producer does not
//! cost an entry. A restart loses the rest of a block, which is harmless.

use std::ops::Range;

use leat_protocol::records::{PIPELINE_IDS, PIPELINE_TASK_MASK};

use crate::StagePartition;
use crate::record::{Kind, ProducerIdsAllocated, Record};

/// Ids per block, as in Kafka.
const BLOCK_SIZE: u32 = 1_000;

/// The ids that one broker has not assigned to producers yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerIds(Range<i64>);

impl ProducerIds {
    /// The record that requests a block; its outcome is [`crate::Outcome::ProducerIds`].
    pub fn allocation_record(node_id: i32) -> Record {
        Kind::ProducerIdsAllocated(ProducerIdsAllocated { node_id, count: BLOCK_SIZE }).into()
    }

    /// The record that skips ids after the metadata log has lost its tail, which may have allocated
    /// them. If such an id were reused, partitions would treat the new producer's records as
    /// duplicates. `random` makes two restores of the same backup skip different ranges.
    pub fn skip_record(node_id: i32, random: u32) -> Record {
        Kind::ProducerIdsAllocated(ProducerIdsAllocated { node_id, count: random | 1 << 31 }).into()
    }

    /// The next id; `None` if a new block is needed.
    pub fn take(&mut self) -> Option<i64> {
        self.0.next()
    }

    pub fn refill(&mut self, ids: Range<i64>) {
        self.0 = ids;
    }
}

/// The producer ids of graphs start here. Those of linear plans reach it after 2^39 statements.
pub const GRAPH_IDS: i64 = PIPELINE_IDS + (1 << 61);

/// The number of the pipeline that has a producer id; `None` for a client's.
pub fn pipeline_of_producer(producer_id: i64) -> Option<u64> {
    match producer_id {
        GRAPH_IDS.. => Some((producer_id - GRAPH_IDS).cast_unsigned() >> 27),
        PIPELINE_IDS..GRAPH_IDS => Some((producer_id - PIPELINE_IDS).cast_unsigned() >> 22),
        _ => None,
    }
}

/// The task of a graph that has a producer id; `None` for a migration, a linear stage or a client.
pub fn task_of_producer(producer_id: i64) -> Option<StagePartition> {
    let task = producer_id & PIPELINE_TASK_MASK;
    (producer_id >= GRAPH_IDS && task != PIPELINE_TASK_MASK).then_some(((task >> 20) as u32, task as i32 & 0xf_ffff))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::FeatureSet;
    use crate::{INTEGRITY_LEVEL, Image, LEAT_FEATURE_NAME};

    #[test]
    fn a_rollback_also_skips_statement_numbers_from_level_5() {
        for (level, next) in [(INTEGRITY_LEVEL - 1, 1), (INTEGRITY_LEVEL, 32_769)] {
            let mut image = Image::default();
            image.apply(&Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level }).into()).unwrap();
            image.apply(&ProducerIds::skip_record(1, 0)).unwrap();
            assert_eq!(image.next_statement_number, next);
        }
    }
}
