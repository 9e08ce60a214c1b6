//! Decodes the values of consecutive records in [lockstep](crate::lockstep), and then turns
//! them into rows one by one. No row, error or warning depends on which records were decoded so.

use std::ops::Range;

use leat_plan::{ColumnOrigin, Source, TombstonePolicy};
use leat_protocol::records::{HeaderRefs, RecordIter};
use leat_rows::Batch;
use leat_rows::codec::put_tagged_int;
use leat_schema::framing::{Frame, KEY_HEADER, VALUE_HEADER};
use leat_values::value::Type;

use super::{DirectDecoder, PartReader, RowDecoder, put_primitive};
use crate::Decoder;
use crate::lockstep::{Cell, Cells, Input, LANES_MAX, Lane};

/// The records of a smaller batch are read faster one by one.
const BATCH_RECORDS_MIN: i32 = 16;

/// A chunk ends after this many bytes, and a larger value gets no lane.
const CHUNK_BYTES: usize = 32 << 10;

/// After this many chunks in a row of which over a quarter lost its lanes, [`PAUSE_RECORDS`] records
/// are read one by one.
const POOR_CHUNKS_MAX: u32 = 4;
const PAUSE_RECORDS: u32 = 16_384;

/// Decides when chunks are worth trying.
#[derive(Debug)]
pub(super) struct ChunkPolicy {
    poor_chunks: u32,
    paused_records: u32,
}

impl ChunkPolicy {
    /// `None` if each record of the source needs a look at its headers or its type.
    pub(super) fn new(source: &Source, direct: &DirectDecoder, general: &Decoder) -> Option<ChunkPolicy> {
        use ColumnOrigin::{IsTombstone, RawKey, RowOffset, RowPartition, RowTime};
        let is_supported =
            matches!(direct.value, PartReader::Json(_) | PartReader::FramedJson(_) | PartReader::Payload)
                && direct
                    .metadata
                    .iter()
                    .all(|it| matches!(it.1, IsTombstone | RawKey | RowOffset | RowPartition | RowTime))
                && !source.final_results_only
                && !source.schemas.has_native_events
                && !general.reads_record_types();
        // The first record tells the members or the schema.
        is_supported.then_some(ChunkPolicy { poor_chunks: 0, paused_records: 1 })
    }
}

/// Consecutive records of a batch.
#[derive(Debug, Default)]
pub struct Chunk {
    records: Vec<ChunkRecord>,
    lanes: Vec<Lane>,
    columns: Vec<Cells>,
    key_fields: Vec<u8>,
}

#[derive(Debug, Default)]
struct ChunkRecord {
    offset: i64,
    timestamp: i64,
    key: Option<Range<u32>>,
    is_decoded: bool,
}

impl Chunk {
    #[inline]
    pub fn record_count(&self) -> u32 {
        self.records.len() as u32
    }

    /// The offset and the timestamp of a record, if its value was decoded.
    #[inline(always)]
    pub fn decoded(&self, index: u32) -> Option<(i64, i64)> {
        self.records.get(index as usize).filter(|it| it.is_decoded).map(|it| (it.offset, it.timestamp))
    }

    /// A column of a decoded record, if it is at hand as an integer or a time.
    #[inline(always)]
    pub fn int(&self, index: u32, column: usize) -> Option<i64> {
        if let Cell::Int(int) = *self.columns.get(column)?.get(index) { Some(int) } else { None }
    }

    /// Takes the next records, and gives a lane to those that are ordinary rows.
    #[inline(never)]
    fn fill(&mut self, records: &mut RecordIter, first_offset: i64, count_max: usize, needs_key: bool) {
        self.records.clear();
        self.records.reserve(count_max);
        self.lanes.clear();
        self.lanes.reserve(count_max);
        let (base, mut bytes) = (records.body().as_ptr().addr(), 0);
        let record_bytes = records.body().len() / records.header().records_count.max(1) as usize;
        let span = |part: &[u8]| {
            let start = (part.as_ptr().addr() - base) as u32;
            start..start + part.len() as u32
        };
        for index in 0..count_max as u32 {
            let record = match records.next_ref() {
                Some(Ok(record)) => record,
                Some(Err(_)) => return self.records.push(ChunkRecord::default()),
                None => return,
            };
            if index == 0 {
                prefetch(record.from_value, CHUNK_BYTES.min(record_bytes.saturating_mul(count_max)));
            }
            let (offset, timestamp) = (record.offset, record.timestamp);
            self.records.push(ChunkRecord { offset, timestamp, key: record.key.map(span), is_decoded: false });
            let Some(value) = record.value else { continue };
            // Their count follows the value. Asking the iterator for it would take a call.
            let has_no_headers = record.from_value.get(value.len()) == Some(&0);
            if offset >= first_offset
                && value.len() <= CHUNK_BYTES
                && (!needs_key || record.key.is_some())
                && (has_no_headers || !names_schema(record.headers))
            {
                let Range { start, end } = span(value);
                self.lanes.push(Lane { at: start, end, index });
            }
            bytes += value.len();
            if bytes >= CHUNK_BYTES {
                return;
            }
        }
    }

    /// Appends the fields of the first records, which are decoded, each followed by its time. Returns
    /// how many fit in the batch.
    #[inline(never)]
    pub fn write_rows(&self, body: &[u8], times: &[i64], out: &mut Batch) -> usize {
        let columns = self.columns.as_slice();
        if out.arity() != columns.len() + 1 {
            return 0;
        }
        out.write_rows(times.len(), |index, data, ends| {
            for (column, end) in columns.iter().zip(ends.iter_mut()) {
                column.write(index as u32, Input(body), data);
                *end = data.len();
            }
            put_tagged_int(data, times[index]);
            ends[columns.len()] = data.len();
        })
    }

    #[inline(never)]
    fn write_row(&self, index: u32, input: Input<'_>, out: &mut Batch) {
        for column in &self.columns {
            out.push_with(
                #[inline(always)]
                |data| column.write(index, input, data),
            );
        }
    }
}

/// Loads the first `len` bytes into the CPU's cache. These misses overlap, whereas those of going from
/// one record to the next would each wait for the one before.
#[inline(never)]
fn prefetch(bytes: &[u8], len: usize) {
    let lines = bytes[..len.min(bytes.len())].as_chunks::<64>().0;
    std::hint::black_box(lines.iter().fold(0, |sum, line| sum ^ line[0]));
}

#[inline(never)]
fn names_schema(mut headers: HeaderRefs<'_>) -> bool {
    headers.any(|header| header.key == KEY_HEADER.as_bytes() || header.key == VALUE_HEADER.as_bytes())
}

impl RowDecoder {
    /// Whether to continue with a chunk. Otherwise the caller reads one record.
    #[inline(always)]
    pub fn prefers_chunk(&mut self, records: &RecordIter) -> bool {
        let Some(policy) = &mut self.chunks else { return false };
        if policy.paused_records > 0 {
            policy.paused_records -= 1;
            return false;
        }
        records.header().records_count >= BATCH_RECORDS_MIN && i32::try_from(records.body().len()).is_ok()
    }

    /// Moves up to `count_max` records to the chunk, and decodes the values that it can.
    pub fn decode_chunk(&mut self, records: &mut RecordIter, first_offset: i64, count_max: usize, chunk: &mut Chunk) {
        chunk.fill(records, first_offset, count_max.min(LANES_MAX), self.tombstones == TombstonePolicy::Delete);
        let (Some(direct), Some(policy), false) = (&mut self.direct, &mut self.chunks, chunk.records.is_empty()) else {
            return;
        };
        let (input, lanes, columns) = (Input(records.body()), &mut chunk.lanes, &mut chunk.columns);
        Cells::reset(columns, direct.spans.len(), lanes);
        let result = match (&mut direct.value, self.general.payload_readers()) {
            (PartReader::Json(reader), _) => reader.read_lanes(input, lanes, columns),
            (PartReader::FramedJson(reader), _) => {
                input.advance(lanes, |lane, rest| {
                    let value = rest.get(..(lane.end - lane.at) as usize)?;
                    Some(value.len() - Frame::parse(None, value).ok()?.payload().len())
                });
                reader.read_lanes(input, lanes, columns)
            }
            (PartReader::Payload, [_, Some(reader)]) => reader.read_lanes(input, lanes, columns),
            _ => None,
        };
        let mut decoded = 0;
        for lane in lanes.iter().filter(|lane| result.is_some() && lane.at == lane.end) {
            chunk.records[lane.index as usize].is_decoded = true;
            decoded += 1;
        }
        policy.poor_chunks = if decoded * 4 < chunk.records.len() * 3 { policy.poor_chunks + 1 } else { 0 };
        if policy.poor_chunks == POOR_CHUNKS_MAX {
            *policy = ChunkPolicy { poor_chunks: 0, paused_records: PAUSE_RECORDS };
            if let PartReader::Json(reader) | PartReader::FramedJson(reader) = &mut direct.value {
                reader.forget_members();
            }
        }
    }

    /// Whether [`RowDecoder::decode_chunk`] fills all columns.
    #[inline(always)]
    pub fn reads_only_values(&self) -> bool {
        self.tombstones != TombstonePolicy::Delete
            && self.direct.as_ref().is_some_and(|it| matches!(it.key, PartReader::Ignored) && it.metadata.is_empty())
    }

    /// Like [`RowDecoder::decode`], for a decoded record of a chunk of `body`. Appends nothing if its
    /// key needs that method.
    #[inline(always)]
    pub fn push_decoded(
        &mut self,
        chunk: &mut Chunk,
        body: &[u8],
        index: u32,
        timestamp: i64,
        out: &mut Batch,
    ) -> Option<()> {
        if !self.reads_only_values() {
            self.read_key_and_metadata(chunk, body, index, timestamp)?;
        }
        chunk.write_row(index, Input(body), out);
        Some(())
    }

    #[inline(never)]
    fn read_key_and_metadata(&mut self, chunk: &mut Chunk, body: &[u8], index: u32, timestamp: i64) -> Option<()> {
        let (direct, record) = (self.direct.as_mut()?, chunk.records.get(index as usize)?);
        let key = record.key.as_ref().map(|span| &body[span.start as usize..span.end as usize]);
        if let Some(key) = key {
            let [reader, _] = self.general.payload_readers();
            chunk.key_fields.clear();
            let mut result = direct.key.read(key, || None, reader, &mut chunk.key_fields, &mut direct.spans);
            for (span, column) in direct.spans.iter_mut().map(std::mem::take).zip(&mut chunk.columns) {
                if result.is_some() && span.start < span.end {
                    result = column.copy(index, &chunk.key_fields[span]);
                }
            }
            result?;
            if direct.key.may_skip() {
                self.general.check_key(key, || None);
            }
        }
        for (slot, origin, _) in &direct.metadata {
            let column = &mut chunk.columns[*slot];
            match origin {
                ColumnOrigin::RowTime => column.set(index, Cell::Int(timestamp)),
                ColumnOrigin::RowPartition => column.set(index, Cell::Int(self.partition.into())),
                ColumnOrigin::RowOffset => column.set(index, Cell::Int(record.offset)),
                ColumnOrigin::IsTombstone => column.set(index, Cell::Bool(false)),
                ColumnOrigin::RawKey => column.encode(index, |out| put_primitive(out, key, &Type::Bytes))?,
                _ => return None,
            }
        }
        Some(())
    }
}
