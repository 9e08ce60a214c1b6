//! The order of rows, which is the same in every replay.

use crate::codec::{CorruptState, Reader, put_int, put_uint};

/// A row's position. Follows log order within a partition, and a fixed order across partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowPosition {
    pub partition: i32,
    pub offset: i64,
    /// Index among the rows that `EXPLODE` or `UNNEST` produced from one record.
    pub element: u32,
}

impl RowPosition {
    #[inline]
    pub fn encode(self, out: &mut Vec<u8>) {
        put_int(out, i64::from(self.partition));
        put_int(out, self.offset);
        put_uint(out, u64::from(self.element));
    }

    #[inline]
    pub fn decode(reader: &mut Reader<'_>) -> Result<RowPosition, CorruptState> {
        Ok(RowPosition {
            partition: i32::try_from(reader.int()?).map_err(|_| CorruptState("invalid partition index"))?,
            offset: reader.int()?,
            element: u32::try_from(reader.uint()?).map_err(|_| CorruptState("invalid element index"))?,
        })
    }
}

/// The order in which rows arrived. Within a partition it is log order. Across partitions it
/// follows the event time that each partition had reached, so a backdated row does not count as
/// old.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ArrivalOrder {
    /// The largest event time of the partition's rows up to this one.
    pub max_event_time: i64,
    pub position: RowPosition,
}

impl ArrivalOrder {
    #[inline]
    pub fn encode(self, out: &mut Vec<u8>) {
        put_int(out, self.max_event_time);
        self.position.encode(out);
    }

    #[inline]
    pub fn decode(reader: &mut Reader<'_>) -> Result<ArrivalOrder, CorruptState> {
        Ok(ArrivalOrder { max_event_time: reader.int()?, position: RowPosition::decode(reader)? })
    }
}
