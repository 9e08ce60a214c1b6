//! Samples the committed records of a partition. The work is bounded, and the sample depends only on
//! the log, so every leader returns the same one.

use bytes::Bytes;
use leat_formats::BATCH_BYTES_MAX;
use leat_formats::infer::{COLUMNS_HEADER, COLUMNS_HEADER_BYTES_MAX, OVERSIZED_COLUMNS_HEADER};
use leat_node::partition::{Aborted, Partition};
use leat_protocol::records::{self, BatchHeader, Builder, Compression};
use leat_schema::framing::{KEY_HEADER, VALUE_HEADER};
use leat_storage::LogReader;

use crate::{Error, log};

/// The largest sample that another broker can request.
const SAMPLE_BYTES_MAX: u64 = 8 << 20;

/// A sample has one probe, a run of consecutive records, for this many of its bytes.
const PROBE_BYTES: u64 = 64 << 10;

/// The last probe starts this many offsets before the end, where new fields appear first.
const LAST_PROBE_OFFSETS: i64 = 32;

/// What a record costs in addition to its key and value.
const RECORD_OVERHEAD_BYTES: u64 = 16;

/// How many bytes of batches may be read and decompressed for each byte of the sample.
const READ_AMPLIFICATION_MAX: u64 = 6;

/// Records of a partition. Tombstones are left out.
#[derive(Debug, Default)]
pub struct PartitionSample {
    /// One batch with their keys, values, schema ids and [`COLUMNS_HEADER`]s; empty if there are none.
    /// A record's timestamp is its offset in the partition, or 0 from release 0.3.0.
    pub batch: Bytes,
    /// The first offset that was skipped, which is never 0. `None` if none was.
    pub first_skipped_offset: Option<i64>,
}

/// Takes all records if they fit `bytes_max`, and otherwise evenly spaced probes of about that size
/// in total. With `from_offset`, takes one run of records from there. Blocks on the disk.
pub(crate) fn take(partition: &Partition, from_offset: Option<i64>, bytes_max: u32) -> Result<PartitionSample, Error> {
    let Some(reader) = partition.reader() else { return Ok(PartitionSample::default()) };
    let (start, end) = (partition.log_start().max(reader.log_start_offset()), partition.last_stable_offset());
    let bytes_max = u64::from(bytes_max).clamp(1, SAMPLE_BYTES_MAX);
    if let Some(offset) = from_offset {
        return Sampler::new(offset.max(start).min(end), end, 1, bytes_max).run(partition, &reader);
    }
    let probe = |probe_count: u64| Sampler::new(start, end, probe_count, bytes_max).run(partition, &reader);
    if end.abs_diff(start) <= bytes_max / RECORD_OVERHEAD_BYTES {
        let sample = probe(1)?;
        if sample.first_skipped_offset.is_none() {
            return Ok(sample);
        }
    }
    probe((bytes_max / PROBE_BYTES).max(2))
}

/// Reads forward, and skips to a later probe whenever it has spent the budget of those so far.
struct Sampler {
    /// The first offset of each probe, in ascending order.
    probe_offsets: Vec<i64>,
    probe_bytes: u64,
    next_offset: i64,
    end_offset: i64,
    records: Builder,
    sampled_bytes: u64,
    read_bytes: u64,
    first_skipped_offset: Option<i64>,
}

impl Sampler {
    fn new(start_offset: i64, end_offset: i64, probe_count: u64, bytes_max: u64) -> Sampler {
        let span = (end_offset - start_offset - LAST_PROBE_OFFSETS).max(0);
        let gap_count = (probe_count - 1).max(1).cast_signed();
        let offset_of = |probe: i64| start_offset + span / gap_count * probe + span % gap_count * probe / gap_count;
        Sampler {
            probe_offsets: (0..probe_count.cast_signed()).map(offset_of).collect(),
            probe_bytes: bytes_max.div_ceil(probe_count),
            next_offset: start_offset,
            end_offset,
            records: Builder::new(Compression::None, None),
            sampled_bytes: 0,
            read_bytes: 0,
            first_skipped_offset: None,
        }
    }

    fn run(mut self, partition: &Partition, reader: &LogReader) -> Result<PartitionSample, Error> {
        let aborted = partition.aborted_before_read(reader);
        while let Some((batches, next_offset)) =
            log::batches_up_to(reader, self.next_offset, self.end_offset, PROBE_BYTES as u32)?
        {
            for batch in &batches {
                self.read_batch(&aborted, batch)?;
            }
            self.next_offset = self.next_offset.max(next_offset);
        }
        let batch = if self.records.is_empty() { Bytes::new() } else { self.records.finish()? };
        Ok(PartitionSample { batch, first_skipped_offset: self.first_skipped_offset })
    }

    fn read_batch(&mut self, aborted: &Aborted, batch: &Bytes) -> Result<(), Error> {
        let header = BatchHeader::parse(batch)?;
        if header.next_offset() <= self.next_offset {
            return Ok(());
        }
        let mut read_bytes = batch.len();
        if log::is_visible(aborted, &header) {
            let records = records::records(batch, BATCH_BYTES_MAX)?;
            read_bytes = read_bytes.max(records.body().len());
            for record in records.refs() {
                let record = record?;
                let Some(value) = record.value.filter(|_| record.offset >= self.next_offset) else { continue };
                let mut headers = record.headers;
                let mut columns = headers.find(|header| header.key == COLUMNS_HEADER.as_bytes());
                if let Some(header) = &mut columns
                    && header.value.is_some_and(|value| value.len() > COLUMNS_HEADER_BYTES_MAX)
                {
                    header.value = Some(OVERSIZED_COLUMNS_HEADER);
                }
                let ids =
                    [KEY_HEADER, VALUE_HEADER].map(|name| record.headers.filter(|it| it.key == name.as_bytes()).last());
                let kept = || columns.iter().chain(ids.iter().flatten());
                self.records.push(
                    record.offset,
                    record.key,
                    Some(value),
                    &kept().map(|it| it.to_header()).collect::<Vec<_>>(),
                );
                self.sampled_bytes +=
                    kept().map(|it| it.key.len() + it.value.map_or(0, <[u8]>::len)).sum::<usize>() as u64;
                self.sampled_bytes += (record.key.map_or(0, <[u8]>::len) + value.len()) as u64 + RECORD_OVERHEAD_BYTES;
                self.advance(record.offset + 1, self.sampled_bytes);
            }
        }
        self.read_bytes += read_bytes as u64;
        if let [earlier @ .., last] = &self.probe_offsets[..]
            && !earlier.is_empty()
            && header.base_offset < *last
        {
            // Large batches must not use up the budget for the newest records.
            self.read_bytes = self.read_bytes.min(earlier.len() as u64 * self.probe_bytes * READ_AMPLIFICATION_MAX);
        }
        self.advance(header.next_offset(), self.read_bytes / READ_AMPLIFICATION_MAX);
        Ok(())
    }

    /// Moves to an offset, or on to the first probe whose budget `spent_bytes` do not cover. Large
    /// records or batches use up several probes, but the last one is always begun.
    fn advance(&mut self, offset: i64, spent_bytes: u64) {
        let last_offset = self.probe_offsets.last().copied().filter(|last| *last >= offset);
        let probe = usize::try_from(spent_bytes / self.probe_bytes).ok().and_then(|at| self.probe_offsets.get(at));
        let target = probe.copied().or(last_offset).unwrap_or(self.end_offset);
        if target > offset {
            self.first_skipped_offset.get_or_insert(offset);
        }
        self.next_offset = self.next_offset.max(offset).max(target);
    }
}
