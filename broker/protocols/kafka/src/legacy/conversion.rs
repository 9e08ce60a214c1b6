//! Down-converts one partition's records off the shard. The I/O threads read the log a chunk at a
//! time, and the compute threads convert it, so that no task holds a thread for long.

use std::sync::Arc;

use bytes::Bytes;
use leat_config::TopicConfig;
use leat_disk::Pool;
use leat_legacy::message_set::DownConverter;
use leat_node::partition::Partition;
use leat_protocol::ErrorCode;
use leat_protocol::records::{self, BatchError};
use leat_storage::{FileRange, LogReader};
use tokio::sync::oneshot;

use crate::fetch::to_error_code;
use crate::validation::with_decompression_limit;

/// The size of a chunk, unless a single batch is larger.
const CHUNK_BYTES: u32 = 256 << 10;

/// Converts records until the converter is full or reaches `end_offset`, however many batches
/// without records it has to skip. An error is returned only if no record precedes it; otherwise
/// the client's next fetch gets it.
pub(super) async fn convert(
    pool: &Pool,
    partition: &Arc<Partition>,
    mut converter: DownConverter,
    end_offset: i64,
) -> Result<DownConverter, ErrorCode> {
    let reader = partition.reader().ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
    while !converter.is_full() && converter.next_offset() < end_offset {
        let offset = converter.next_offset();
        let (reply, converted) = oneshot::channel();
        let (compute_pool, partition, reader) = (pool.clone(), partition.clone(), reader.clone());
        pool.spawn(move || {
            let chunk = match Chunk::read(&reader, offset, end_offset) {
                // The next fetch waits for the download.
                Err(leat_storage::Error::NotCached(_)) => Ok(Chunk { ranges: Vec::new(), next_offset: offset }),
                chunk => chunk.map_err(|error| to_error_code(&partition, &error)),
            };
            compute_pool.compute(move || {
                let result = chunk.and_then(|chunk| {
                    chunk.convert(&mut converter, &partition.config()).map_err(|error| conversion_error(&error))
                });
                // The client may have disconnected.
                let _ = reply.send((converter, result));
            });
        });
        // The pool drops a task only during shutdown.
        let (returned, result) = converted.await.map_err(|_| ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        converter = returned;
        match result {
            Err(error_code) if converter.record_count() == 0 => return Err(error_code),
            Ok(()) if converter.next_offset() > offset => {}
            _ => break,
        }
    }
    Ok(converter)
}

/// Whole batches from the log.
struct Chunk {
    ranges: Vec<Bytes>,
    /// The offset at which the next chunk starts.
    next_offset: i64,
}

impl Chunk {
    fn read(reader: &LogReader, offset: i64, end_offset: i64) -> Result<Chunk, leat_storage::Error> {
        let slice = reader.read(offset, end_offset, CHUNK_BYTES, true)?;
        // Conversion replaces the checksums, so the client could not detect a corrupt batch. This
        // check also reports the segment for repair.
        slice.ranges.iter().try_for_each(FileRange::load_and_verify)?;
        let ranges = slice.ranges.iter().map(FileRange::read_to_bytes).collect::<Result<_, _>>()?;
        Ok(Chunk { ranges, next_offset: slice.next_offset })
    }

    fn convert(&self, converter: &mut DownConverter, config: &TopicConfig) -> Result<(), BatchError> {
        for batch in self.ranges.iter().flat_map(records::split) {
            if converter.is_full() {
                break;
            }
            let (header, batch) = batch?;
            with_decompression_limit(config, |bytes_max| converter.push(header, &batch, bytes_max))?;
        }
        converter.skip_to(self.next_offset);
        Ok(())
    }
}

fn conversion_error(error: &BatchError) -> ErrorCode {
    match error {
        BatchError::Compression(_) | BatchError::TooLarge { .. } => error.error_code(),
        _ => ErrorCode::CORRUPT_MESSAGE,
    }
}
