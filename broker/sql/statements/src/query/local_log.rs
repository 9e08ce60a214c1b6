//! Reads a replica on this broker for a query: its records, ticks and watermarks.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use leat_metadata::ErrorKind;
use leat_node::partition::{Partition, State};
use leat_pipeline::graph::ScanInput;
use leat_pipeline::operator::{Control, Entry};
use leat_pipeline::plan::{Source, StartPosition};
use leat_protocol::records::BatchHeader;
use leat_sql_runtime::log;

use super::input::Log;
use crate::Failure;

pub(super) struct LocalLog {
    partition: Arc<Partition>,
    /// The compacted range that is still to be read, as next offset and end offset. Compacted
    /// records have no Raft entries.
    compacted_range: Option<(i64, i64)>,
    /// The index of the next entry.
    next_index: u64,
    /// Records below this offset were not requested or are already read.
    from_offset: i64,
    /// The entry index at which the log ended when the query started.
    end_index: u64,
    /// The offset at which it ended then, and the one from which on no record is needed.
    high_watermark: i64,
    until_offset: i64,
    ends_at_open_transaction: bool,
    /// No record with an earlier timestamp is needed.
    min_timestamp: i64,
    is_bounded: bool,
}

impl LocalLog {
    /// Opens a log, of which only records within `offsets` and from `min_timestamp` on are needed.
    pub(super) async fn new(
        partition: Arc<Partition>,
        source: &Source,
        is_bounded: bool,
        offsets: Range<i64>,
        min_timestamp: i64,
    ) -> Result<LocalLog, Failure> {
        if partition.state() != State::Open {
            return Err(Failure::new(ErrorKind::Retriable, format!("partition {} is not open", partition.dir_name())));
        }
        let (searched, start, first_offset) = (partition.clone(), source.start.clone(), offsets.start);
        let search = move || find_start(&searched, &start, first_offset, min_timestamp);
        let (from_offset, next_index) = log::finish_remotely(search(), search).await?;
        let end_index = partition.applied() + 1;
        let high_watermark = partition.high_watermark();
        let unstable_offset = partition.first_unstable_offset();
        let ends_at_open_transaction = is_bounded && unstable_offset < offsets.end.min(high_watermark);
        let until_offset = if ends_at_open_transaction { unstable_offset } else { offsets.end };
        let mut log = LocalLog {
            partition,
            compacted_range: None,
            next_index,
            from_offset,
            end_index,
            high_watermark,
            until_offset,
            ends_at_open_transaction,
            min_timestamp,
            is_bounded,
        };
        log.skip_compacted()?;
        Ok(log)
    }

    /// Moves past the compacted part of the log. Its records no longer have entries, so they are
    /// read by offset. Returns false if there is nothing to read or skip.
    fn skip_compacted(&mut self) -> Result<bool, Failure> {
        let Some(reader) = self.partition.reader() else { return Ok(false) };
        let (first_index, first_entry_offset) = reader.first_entry().map_err(leat_sql_runtime::Error::Storage)?;
        let has_unread = self.next_index <= first_index && self.from_offset < first_entry_offset;
        let is_next_entry_compacted = self.next_index < first_index;
        if has_unread {
            self.compacted_range = Some((self.from_offset, first_entry_offset));
        }
        self.next_index = self.next_index.max(first_index);
        Ok(has_unread || is_next_entry_compacted)
    }

    fn read_compacted(&mut self, offset: i64, end_offset: i64) -> Result<Vec<ScanInput>, Failure> {
        let reader =
            self.partition.reader().ok_or_else(|| Failure::new(ErrorKind::Retriable, "the partition was closed"))?;
        let read = log::batches(&reader, offset, end_offset)?;
        self.compacted_range = read.as_ref().map(|(_, next)| (*next, end_offset));
        let batches = read.into_iter().flat_map(|(batches, _)| batches);
        batches.filter_map(|batch| self.unread_records(batch).transpose()).collect()
    }

    fn unread_records(&mut self, batch: Bytes) -> Result<Option<ScanInput>, Failure> {
        let (header, first_offset) = (BatchHeader::parse(&batch)?, self.from_offset);
        if !log::is_visible(&self.partition, &header) || header.next_offset() <= first_offset {
            return Ok(None);
        }
        self.from_offset = header.next_offset();
        Ok((header.max_timestamp >= self.min_timestamp).then_some(ScanInput::Batch { batch, first_offset }))
    }
}

/// The first offset that a query needs, and the index of the entry from which to read it.
fn find_start(
    partition: &Partition,
    start: &StartPosition,
    first_offset: i64,
    min_timestamp: i64,
) -> Result<(i64, u64), leat_sql_runtime::Error> {
    let mut offset = log::start(partition, start)?.max(first_offset);
    // The time index has only timestamps from 0 on.
    if min_timestamp > 0 {
        offset = offset.max(log::start(partition, &StartPosition::Timestamp(min_timestamp))?);
    }
    Ok((offset, partition.reader().map_or(Ok(1), |reader| log::entry_index_of(&reader, offset))?))
}

impl Log for LocalLog {
    fn read(&mut self) -> Result<Option<Vec<ScanInput>>, Failure> {
        if let Some((offset, end_offset)) = self.compacted_range {
            return self.read_compacted(offset, end_offset).map(Some);
        }
        if self.is_bounded && self.has_reached_end() {
            return Ok(None);
        }
        let entries = match log::read(&self.partition, self.next_index) {
            // The entries have been compacted in the meantime.
            Err(_) if self.skip_compacted()? => return Ok(Some(Vec::new())),
            entries => entries?,
        };
        if entries.is_empty() {
            return Ok(None);
        }
        let mut inputs = Vec::new();
        for entry in entries {
            if self.is_bounded && self.has_reached_end() {
                break;
            }
            self.next_index += 1;
            inputs.extend(match entry {
                Entry::Batch(batch) => self.unread_records(batch)?,
                Entry::Control(Control::Tick(tick)) => {
                    Some(ScanInput::Tick { elapsed_ms: tick.elapsed_ms, wall_ms: tick.wall_ms })
                }
                Entry::Control(Control::Advance(advance)) if advance.pipeline == 0 => {
                    Some(ScanInput::Advance(advance.watermark))
                }
                Entry::Skipped(next_offset) => {
                    self.from_offset = self.from_offset.max(next_offset);
                    None
                }
                Entry::Control(_) | Entry::Other => None,
            });
        }
        Ok(Some(inputs))
    }

    fn next_offset(&self) -> i64 {
        self.from_offset
    }

    fn end_offset(&self) -> i64 {
        self.high_watermark.min(self.until_offset)
    }

    fn ends_at_open_transaction(&self) -> bool {
        self.ends_at_open_transaction
    }

    fn has_reached_end(&self) -> bool {
        self.from_offset >= self.until_offset || (self.compacted_range.is_none() && self.next_index >= self.end_index)
    }
}
