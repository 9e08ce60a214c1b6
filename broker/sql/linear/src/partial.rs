//! The records that a source stage sends to a merge through the internal topic. A record's key is
//! the group key; progress records have none.
//!
//! ```text
//!   0 slice    start int | end int | from | accumulators     from: the first window end that it contributes to
//!   1 session  first int | last int | accumulators
//!   2 progress source partition int | watermark int | next offset int
//!   3 row      time int | position | count, values | count, arguments    for OVER and joins
//!   4 entry    time int | is present u8 | count, values                  a join's table: the latest row of the key, or its deletion
//!   5 loaded   partition int | partitions int                            a join's table: all rows from before the pipeline were sent
//!   6 barrier  savepoint int | inputs int                                later records of this sender are not in the savepoint
//! ```

use super::accumulators::{Accumulators, Argument};
use leat_plan::AggregateCall;
use leat_plan::window::Span;
use leat_rows::RowPosition;
use leat_rows::codec::{CorruptState, Reader, put_effective_from, put_int, put_len, put_value};
use leat_values::value::Value;

/// A record of the internal topic.
#[derive(Debug, Clone)]
pub(crate) enum Partial {
    Slice {
        slice: Span,
        /// The first window end that the rows contribute to: they were late for earlier windows.
        /// `MIN_TIMESTAMP` if they were late for none.
        first_window_end: i64,
        accumulators: Accumulators,
    },
    Session {
        /// The first and the last event time.
        first_time: i64,
        last_time: i64,
        accumulators: Accumulators,
    },
    Progress(Progress),
    Row(ShuffledRow),
    TableEntry {
        /// The timestamp of the table's record.
        time: i64,
        values: Option<Box<[Value]>>,
    },
    TableLoaded {
        partition: i32,
        /// How many partitions the table has.
        partition_count: i32,
    },
}

/// A single row that is repartitioned by key without pre-aggregation, for `OVER` and joins.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ShuffledRow {
    pub(crate) time: i64,
    pub(crate) position: RowPosition,
    pub(crate) projected_values: Box<[Value]>,
    pub(crate) arguments: Box<[Argument]>,
}

impl ShuffledRow {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_int(out, self.time);
        self.position.encode(out);
        put_values(out, &self.projected_values);
        put_len(out, self.arguments.len());
        self.arguments.iter().for_each(|argument| argument.encode(out));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<ShuffledRow, CorruptState> {
        let (time, position) = (reader.int()?, RowPosition::decode(reader)?);
        let projected_values = read_values(reader)?;
        let arguments = (0..reader.len()?).map(|_| Argument::decode(reader)).collect::<Result<_, CorruptState>>()?;
        Ok(ShuffledRow { time, position, projected_values, arguments })
    }
}

/// The progress of a source partition. No later record from it contributes to a window that this
/// watermark closes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) partition: i32,
    pub(crate) watermark: i64,
    pub(crate) next_offset: i64,
}

impl Partial {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(48);
        match self {
            Partial::Slice { slice, first_window_end, accumulators } => {
                out.push(0);
                put_int(&mut out, slice.start);
                put_int(&mut out, slice.end);
                put_effective_from(&mut out, *first_window_end);
                accumulators.encode(&mut out);
            }
            Partial::Session { first_time, last_time, accumulators } => {
                out.push(1);
                put_int(&mut out, *first_time);
                put_int(&mut out, *last_time);
                accumulators.encode(&mut out);
            }
            Partial::Progress(progress) => {
                out.push(2);
                put_int(&mut out, i64::from(progress.partition));
                put_int(&mut out, progress.watermark);
                put_int(&mut out, progress.next_offset);
            }
            Partial::Row(row) => {
                out.push(3);
                row.encode(&mut out);
            }
            Partial::TableEntry { time, values } => {
                out.push(4);
                put_int(&mut out, *time);
                out.push(u8::from(values.is_some()));
                put_values(&mut out, values.as_deref().unwrap_or_default());
            }
            Partial::TableLoaded { partition, partition_count } => {
                out.push(5);
                put_int(&mut out, i64::from(*partition));
                put_int(&mut out, i64::from(*partition_count));
            }
        }
        out
    }

    pub(crate) fn decode(calls: &[AggregateCall], bytes: &[u8]) -> Result<Partial, CorruptState> {
        let mut reader = Reader::new(bytes);
        let partial = match reader.byte()? {
            0 => {
                let slice = Span { start: reader.int()?, end: reader.int()? };
                Partial::Slice {
                    slice,
                    first_window_end: reader.effective_from()?,
                    accumulators: Accumulators::decode(calls, &mut reader)?,
                }
            }
            1 => Partial::Session {
                first_time: reader.int()?,
                last_time: reader.int()?,
                accumulators: Accumulators::decode(calls, &mut reader)?,
            },
            2 => Partial::Progress(Progress {
                partition: read_partition(&mut reader)?,
                watermark: reader.int()?,
                next_offset: reader.int()?,
            }),
            3 => Partial::Row(ShuffledRow::decode(&mut reader)?),
            4 => {
                let (time, is_present) = (reader.int()?, reader.byte()? != 0);
                let values = read_values(&mut reader)?;
                Partial::TableEntry { time, values: is_present.then_some(values) }
            }
            5 => Partial::TableLoaded {
                partition: read_partition(&mut reader)?,
                partition_count: read_partition(&mut reader)?,
            },
            _ => return Err(CorruptState("unknown partial kind")),
        };
        reader.expect_end()?;
        Ok(partial)
    }
}

/// Writes the number of values, then the values.
pub(crate) fn put_values(out: &mut Vec<u8>, values: &[Value]) {
    put_len(out, values.len());
    values.iter().for_each(|value| put_value(out, value));
}

pub(crate) fn read_values(reader: &mut Reader<'_>) -> Result<Box<[Value]>, CorruptState> {
    (0..reader.len()?).map(|_| reader.value()).collect()
}

fn read_partition(reader: &mut Reader<'_>) -> Result<i32, CorruptState> {
    i32::try_from(reader.int()?).map_err(|_| CorruptState("invalid partition index"))
}
