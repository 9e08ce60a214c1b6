//! Converts the messages that another cluster has stored to record batches, with their offsets and timestamps.

use leat_protocol::Bytes;
use leat_protocol::records::{BatchError, Builder, Compression};

use super::Format;
use super::message::Message;
use super::up::{Unwrapper, is_message_set};

/// Of a batch's uncompressed records, unless one is larger.
const BATCH_BYTES_MAX: usize = 512 << 10;
const WRAPPER_BYTES_MAX: usize = 256 << 20;

/// Takes the whole messages off the start of `fetched`, and returns those from offset `start` on.
pub fn stored_batches(fetched: &mut &[u8], start: i64) -> Result<Vec<Bytes>, BatchError> {
    let mut batches = Batches { next_offset: start, open: None, finished: Vec::new() };
    while is_message_set(fetched) && has_whole_message(fetched) {
        let outer = Unwrapper::new(0).read(fetched)?;
        // A wrapper has the offset of its last message. In format 1, those inside are relative.
        let mut last = outer.offset;
        if outer.format == Format::V1 {
            Unwrapper::new(WRAPPER_BYTES_MAX).unwrap(&outer, |inner| last = inner.offset)?;
        }
        let shift = outer.offset.saturating_sub(last);
        Unwrapper::new(WRAPPER_BYTES_MAX)
            .unwrap(&outer, |it| batches.push(it.offset.saturating_add(shift), it, outer.codec))?;
    }
    batches.finish();
    batches.finished.into_iter().collect()
}

fn has_whole_message(set: &[u8]) -> bool {
    let length = set.get(8..).and_then(<[u8]>::split_first_chunk);
    length.is_some_and(|(length, body)| i64::from(i32::from_be_bytes(*length)) <= body.len() as i64)
}

struct Batches {
    next_offset: i64,
    /// With its base offset.
    open: Option<(i64, Builder)>,
    finished: Vec<Result<Bytes, BatchError>>,
}

impl Batches {
    fn push(&mut self, offset: i64, message: &Message<'_>, codec: Compression) {
        if offset < self.next_offset {
            return;
        }
        let is_full = |(base, builder): &(i64, Builder)| {
            offset - base > u16::MAX.into() || builder.estimated_size() > BATCH_BYTES_MAX
        };
        if self.open.as_ref().is_some_and(is_full) {
            self.finish();
        }
        let (base, builder) = self.open.get_or_insert_with(|| (offset, Builder::new(codec, None)));
        builder.skip_to((offset - *base) as u16);
        builder.push(message.timestamp, message.key, message.value, &[]);
        self.next_offset = offset.saturating_add(1);
    }

    fn finish(&mut self) {
        if let Some((base, builder)) = self.open.take() {
            // The checksum does not cover the base offset.
            self.finished.push(builder.finish().map(|batch| [&base.to_be_bytes(), &batch[8..]].concat().into()));
        }
    }
}
