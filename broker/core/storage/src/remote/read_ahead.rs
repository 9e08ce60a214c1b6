//! Read-ahead: keeps several downloads in flight ahead of a sequential reader, across chunks.

use std::time::Instant;

use super::Chunk;
use super::cache::PartGuard;
use super::slots::{Key, Slots};

impl PartGuard {
    /// Records a read of `len` bytes, and downloads the next parts if the reader is sequential.
    /// `next_chunks` are the chunks that it will read after this part's.
    pub(crate) fn read_ahead<'a>(&self, len: u64, is_at_end: bool, next_chunks: impl Iterator<Item = &'a Chunk>) {
        self.cache.update(|slots, now| {
            let window = slots.record_read(&self.key, len, is_at_end);
            self.request_parts(slots, window, next_chunks, now);
        });
    }

    fn request_parts<'a>(
        &self,
        slots: &mut Slots,
        window: u32,
        next_chunks: impl Iterator<Item = &'a Chunk>,
        now: Instant,
    ) {
        let (group, part_bytes) = (self.key.group, slots.part_bytes());
        let (mut remaining, mut next_block) = (window, self.key.blocks.as_ref().map_or(0, |blocks| blocks.end));
        for chunk in std::iter::once(self.key.chunk).chain(next_chunks.copied()) {
            if remaining == 0 {
                return;
            }
            let mut block = std::mem::take(&mut next_block);
            let Some(footer) = slots.read_footer_ahead(Key { group, chunk, blocks: None }, now) else {
                // Its parts are requested by a later read, when the footer has arrived.
                remaining = remaining.saturating_sub(1 + chunk.len / part_bytes.max(1));
                continue;
            };
            while block < footer.blocks.len() && remaining > 0 {
                let blocks = slots.choose_part((group, chunk), &footer, block, now);
                (block, remaining) = (blocks.end, remaining - 1);
                let key = Key { group, chunk, blocks: Some(blocks.clone()) };
                if !slots.read_part_ahead(key, &footer.blocks[blocks], window, now) {
                    return;
                }
            }
        }
    }
}
