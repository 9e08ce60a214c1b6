//! Replays of more partitions than the default cache has blocks. All have the same chunk.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::cache::{Cache, PartGuard};
use super::format::BLOCK_BYTES;
use super::testing::{Fixture, poll};
use super::{Chunk, ChunkSource, ReadCallback};
use crate::error::{Error, Result};
use crate::hard_state::GroupId;
use crate::log::testing::{NOW, sized_batch};

const CACHE_BYTES: u64 = 256 << 20;
const BATCHES: i64 = 24;
const BATCH_BYTES: usize = 130_000;

struct OneObject(Bytes);

impl ChunkSource for OneObject {
    fn read(&self, _: GroupId, _: &Chunk, range: Range<u64>, done: ReadCallback) {
        done(Ok(self.0.slice(range.start as usize..range.end as usize)));
    }
}

struct Replay {
    cache: Arc<Cache>,
    chunk: Chunk,
    batches_per_read: i64,
}

/// A partition and its next offset.
type Position = (GroupId, i64);

impl Replay {
    fn new(batches_per_read: i64) -> Replay {
        let frames: Vec<_> = (0..BATCHES).map(|offset| sized_batch(offset, 1, NOW, BATCH_BYTES)).collect();
        let fixture = Fixture::new(&frames, 0);
        let (chunk, object) =
            fixture.reader.build_chunk_with_blocks(1..BATCHES as u64 + 1, 64 << 20, BLOCK_BYTES).unwrap();
        Replay { cache: Cache::new(Arc::new(OneObject(object)), CACHE_BYTES), chunk, batches_per_read }
    }

    fn read(&self, (group, offset): &mut Position) -> Result<PartGuard> {
        let footer = self.cache.footer(*group, &self.chunk)?;
        let block = footer.blocks.partition_point(|block| block.offsets.end <= *offset);
        let part = self.cache.part(*group, &self.chunk, &footer, block)?;
        let count = self.batches_per_read.min(part.end().base_offset - *offset);
        *offset += count;
        part.read_ahead(count as u64 * BATCH_BYTES as u64, *offset == part.end().base_offset, std::iter::empty());
        Ok(part)
    }

    /// Like a Fetch, requests up to 32 downloads, and waits for them only if it has no records.
    fn fetch(&self, positions: &mut [Position]) {
        let (mut parts, mut downloads) = (Vec::new(), Vec::new());
        for position in positions.iter_mut().filter(|(_, offset)| *offset < BATCHES) {
            if downloads.len() < 32 || self.cache.has_offset(position.0, &self.chunk, position.1) {
                match self.read(position) {
                    Err(Error::NotCached(download)) => downloads.push(download),
                    part => parts.push(part.unwrap()),
                }
            }
        }
        downloads.iter_mut().filter(|_| parts.is_empty()).for_each(|download| drop(poll(download)));
    }
}

fn positions(count: i32) -> Vec<Position> {
    (0..count).map(|partition| (GroupId { partition, ..GroupId::METADATA }, 0)).collect()
}

#[test]
fn a_replay_of_500_partitions_downloads_little_more_than_it_reads() {
    for (consumers, batches_per_read) in [(1, 1), (10, 2), (500, 5)] {
        let (replay, mut positions) = (Replay::new(batches_per_read), positions(500));
        for _ in 0..500 {
            positions.chunks_mut(500 / consumers).for_each(|assigned| replay.fetch(assigned));
        }
        assert!(positions.iter().all(|(_, offset)| *offset == BATCHES), "{consumers} consumers are stuck");
        let stats = replay.cache.stats();
        let ratio = stats.downloaded_bytes as f64 / (500.0 * f64::from(replay.chunk.len));
        assert!(ratio <= 1.2 && stats.used_bytes <= CACHE_BYTES, "{consumers} consumers: {ratio}, {stats:?}");
    }
}

#[test]
fn a_reader_does_not_wait_for_parts_that_others_have_abandoned() {
    let (replay, mut positions) = (Replay::new(1), positions(301));
    let (reader, stalled) = positions.split_at_mut(1);
    for position in stalled {
        (0..3).for_each(|_| drop(replay.read(position)));
    }
    assert!(replay.cache.stats().used_bytes > CACHE_BYTES - (4 << 20));
    (0..2 * BATCHES).for_each(|_| replay.fetch(reader));
    assert_eq!(reader[0].1, BATCHES);
}
