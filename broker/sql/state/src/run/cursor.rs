//! Reads runs in key order. A cursor is valid only while its runs do not change.

use std::cmp::Ordering;

use super::block::{BlockCursor, MALFORMED};
use super::file::Handle;
use super::{Run, Segment, entry_cost, filter};
use crate::Error;
use crate::cache::{Block, Priority};
use crate::encoding::{compare, head};

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// Only the group of the key that is sought matters. Uses the filters and the cache.
    #[default]
    Group,
    /// Everything is read once, and must not displace what is cached.
    Sequential,
}

#[derive(Default)]
struct RunCursor {
    access: Access,
    segment: usize,
    partition: usize,
    index: BlockCursor,
    data: BlockCursor,
}

impl RunCursor {
    fn read(&self, segment: &Segment, handle: Handle, priority: Priority) -> Result<Block, Error> {
        match self.access {
            Access::Group => segment.file.read_cached(handle, priority),
            Access::Sequential => segment.file.read(handle),
        }
    }

    /// Moves to the first entry at or after a full key. Returns false if there is none of interest.
    fn seek(&mut self, run: &Run, key: &[u8], access: Access) -> Result<bool, Error> {
        let group_id = head(key);
        let key = if compare(key, &run.floor).is_lt() { &run.floor } else { key };
        if access == Access::Group && head(key) > group_id {
            return Ok(false);
        }
        self.access = access;
        self.segment = run.segments.partition_point(|segment| segment.end().is_at_most(key));
        let Some(segment) = run.segments.get(self.segment) else { return Ok(false) };
        self.partition = segment.partitions.partition_point(|partition| partition.end.is_at_most(key));
        let partition = &segment.partitions[self.partition];
        if access == Access::Group
            && !filter::may_contain(&self.read(segment, partition.filter, Priority::Metadata)?, group_id)
        {
            return Ok(false);
        }
        // A block's key in the index is its exclusive end.
        let has_block = self.index.seek(self.read(segment, partition.index, Priority::Metadata)?, key)?
            && (compare(self.index.key(), key).is_gt() || self.index.advance()?);
        if !has_block {
            return Err(MALFORMED);
        }
        Ok(self.seek_in_block(segment, key)? || self.next_block(run)?)
    }

    fn seek_in_block(&mut self, segment: &Segment, key: &[u8]) -> Result<bool, Error> {
        let Some(handle) = self.index.value().and_then(Handle::decode) else { return Err(MALFORMED) };
        self.data.seek(self.read(segment, handle, Priority::Data)?, key)
    }

    #[inline]
    fn advance(&mut self, run: &Run) -> Result<bool, Error> {
        Ok(self.data.advance()? || self.next_block(run)?)
    }

    fn next_block(&mut self, run: &Run) -> Result<bool, Error> {
        if !self.index.advance()? {
            self.partition += 1;
            if self.partition == run.segments[self.segment].partitions.len() {
                (self.segment, self.partition) = (self.segment + 1, 0);
            }
            let Some(segment) = run.segments.get(self.segment) else { return Ok(false) };
            self.index.seek(self.read(segment, segment.partitions[self.partition].index, Priority::Metadata)?, &[])?;
        }
        self.seek_in_block(&run.segments[self.segment], &[])
    }

    fn release(&mut self) {
        self.index.release();
        self.data.release();
    }
}

/// Reads several runs, oldest first, as one. Of the entries of a key, it returns the newest.
#[derive(Default)]
pub(crate) struct MergingCursor {
    cursors: Vec<RunCursor>,
    /// The runs that have an entry left, in descending order of key, and then from old to new.
    order: Vec<usize>,
}

impl MergingCursor {
    pub(crate) fn memory_bytes(&self) -> usize {
        self.cursors.capacity() * (size_of::<RunCursor>() + 128)
    }

    /// Passes the newest value of a full key to `reader`. Returns false if it has none.
    pub(crate) fn get(&mut self, runs: &[Run], key: &[u8], reader: impl FnOnce(&[u8])) -> Result<bool, Error> {
        if self.cursors.is_empty() {
            self.cursors.push(RunCursor::default());
        }
        let cursor = &mut self.cursors[0];
        let mut has_value = false;
        for run in runs.iter().rev() {
            if cursor.seek(run, key, Access::Group)? && cursor.data.key() == key {
                has_value = cursor.data.value().map(reader).is_some();
                break;
            }
        }
        cursor.release();
        Ok(has_value)
    }

    pub(crate) fn seek(&mut self, runs: &[Run], key: &[u8], access: Access) -> Result<(), Error> {
        self.cursors.resize_with(runs.len(), RunCursor::default);
        self.order.clear();
        for (index, run) in runs.iter().enumerate() {
            if self.cursors[index].seek(run, key, access)? {
                self.enqueue(index);
            }
        }
        Ok(())
    }

    #[inline]
    fn enqueue(&mut self, index: usize) {
        let key = self.cursors[index].data.key();
        let follows = |other: &usize| compare(self.cursors[*other].data.key(), key).then(index.cmp(other));
        let place = self.order.iter().rposition(|other| follows(other) == Ordering::Greater);
        self.order.insert(place.map_or(0, |place| place + 1), index);
    }

    /// The full key of the current entry, and its value unless it is a tombstone.
    #[inline]
    pub(crate) fn current(&self) -> Option<(&[u8], Option<&[u8]>)> {
        let data = &self.cursors[*self.order.last()?].data;
        Some((data.key(), data.value()))
    }

    /// Moves to the next key. Returns the [cost](entry_cost) of the entries that it has passed.
    pub(crate) fn advance(&mut self, runs: &[Run]) -> Result<usize, Error> {
        let mut cost = 0;
        while let Some(index) = self.order.pop() {
            let data = &self.cursors[index].data;
            let has_older = self.current().is_some_and(|(key, _)| compare(key, data.key()).is_eq());
            cost += entry_cost(data.key().len() + data.value().map_or(0, <[u8]>::len));
            if self.cursors[index].advance(&runs[index])? {
                self.enqueue(index);
            }
            if !has_older {
                break;
            }
        }
        Ok(cost)
    }

    /// Lets go of all blocks, which the budget counts only while they are cached.
    pub(crate) fn release(&mut self) {
        self.order.clear();
        self.cursors.iter_mut().for_each(RunCursor::release);
    }
}
