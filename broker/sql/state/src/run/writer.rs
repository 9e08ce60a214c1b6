//! Writes a sorted run, in memory that is charged to the budget.
//!
//! Blocks are not compressed beyond their keys: runs are local and short-lived, and every merge and
//! cache miss would pay for it in CPU time.

use std::mem;
use std::sync::Arc;

use super::block::BlockBuilder;
use super::file::BlockFile;
use super::{Partition, Run, Segment, filter};
use crate::backend::Reservation;
use crate::encoding::head;
use crate::key::{Separator, shortest_between};
use crate::{Backend, Error};

pub(crate) struct RunWriter {
    backend: Arc<Backend>,
    reservation: Reservation,
    block_bytes: usize,
    /// The expected size of the run, if known, and the size of its finished segments.
    expected_bytes: u64,
    written_bytes: u64,
    data: BlockBuilder,
    /// Maps the end of each data block of the current partition to its handle.
    index: BlockBuilder,
    group_ids: Vec<u64>,
    file: Option<BlockFile>,
    partitions: Vec<Partition>,
    /// The memory of `partitions`.
    partition_bytes: usize,
    finished: Run,
}

impl RunWriter {
    pub(crate) fn new(backend: &Arc<Backend>, expected_bytes: u64) -> RunWriter {
        RunWriter {
            backend: backend.clone(),
            reservation: Reservation::new(backend.clone()),
            // Blocks end after this size, so most fit the allocator's class of 4 KiB.
            block_bytes: (backend.budget_bytes() / 128).clamp(768, 3584) as usize,
            expected_bytes,
            written_bytes: 0,
            data: BlockBuilder::default(),
            index: BlockBuilder::default(),
            group_ids: Vec::new(),
            file: None,
            partitions: Vec::new(),
            partition_bytes: 0,
            finished: Run::default(),
        }
    }

    /// Adds a value or a tombstone. Full keys must ascend.
    pub(crate) fn add(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), Error> {
        // A large value starts a block, so that reading the entries before it does not read it.
        let is_large = value.is_some_and(|value| value.len() > self.block_bytes.max(key.len()));
        if self.data.is_full(self.block_bytes, key) || (is_large && self.data.len() > 0) {
            self.end_block_before(key)?;
        }
        if self.group_ids.last() != Some(&head(key)) {
            self.group_ids.push(head(key));
        }
        self.data.add(key, value);
        self.finished.counts.add(value);
        Ok(())
    }

    fn end_block_before(&mut self, next_key: &[u8]) -> Result<(), Error> {
        let end = shortest_between(self.data.last_key(), next_key);
        let is_partition_full =
            self.index.is_full(self.block_bytes, end) || self.group_ids.len() * 2 > self.block_bytes;
        self.end_block(end)?;
        if is_partition_full {
            // A scan can start after the partition's last key and before its end.
            self.group_ids.push(head(next_key));
            self.end_partition(end)?;
            if self.open_file_bytes() >= self.segment_bytes() {
                self.end_segment()?;
            }
        }
        let buffers =
            self.data.memory_bytes() + self.index.memory_bytes() + self.group_ids.capacity() * size_of::<u64>();
        let file = self.file.as_ref().map_or(0, BlockFile::memory_bytes);
        self.reservation.cover(buffers + file + self.partition_bytes + self.finished.memory_bytes());
        Ok(())
    }

    /// Small segments keep a merge's extra disk space low and are quick to delete. Large ones keep
    /// the number of files low.
    fn segment_bytes(&self) -> u64 {
        let run_bytes = self.expected_bytes.max(self.written_bytes);
        let min = (self.backend.budget_bytes() / 4).min(64 << 20);
        (run_bytes / 16).clamp(min, (run_bytes / 128).max(64 << 20))
    }

    fn end_block(&mut self, end: &[u8]) -> Result<(), Error> {
        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(BlockFile::create(&self.backend)?),
        };
        let handle = file.append(self.data.finish())?;
        self.data.reset(self.block_bytes);
        self.index.add(end, Some(&handle.encode()));
        Ok(())
    }

    fn end_partition(&mut self, end: &[u8]) -> Result<(), Error> {
        let file = self.file.as_mut().expect("a partition has a block");
        let index = file.append(self.index.finish())?;
        let filter = file.append(&filter::build(&self.group_ids))?;
        self.index.reset(self.block_bytes);
        self.group_ids.clear();
        let end = Separator::new(end);
        self.partition_bytes += size_of::<Partition>() + end.heap_bytes();
        self.partitions.push(Partition { end, index, filter });
        Ok(())
    }

    fn end_segment(&mut self) -> Result<(), Error> {
        let mut file = self.file.take().expect("a segment has a block");
        file.finish()?;
        self.written_bytes += file.len();
        let memory_bytes = size_of::<Segment>() + mem::take(&mut self.partition_bytes);
        self.finished.segments.push(Segment { file, partitions: mem::take(&mut self.partitions).into(), memory_bytes });
        Ok(())
    }

    pub(super) fn open_file_bytes(&self) -> u64 {
        self.file.as_ref().map_or(0, BlockFile::len)
    }

    /// Takes the segments that are complete, and the counts so far.
    pub(super) fn take_finished(&mut self) -> Run {
        mem::take(&mut self.finished)
    }

    pub(crate) fn finish(mut self) -> Result<Run, Error> {
        if self.data.len() > 0 {
            let end = [self.data.last_key(), &[0]].concat();
            self.end_block(&end)?;
            self.end_partition(&end)?;
            self.end_segment()?;
        }
        Ok(self.finished)
    }
}
