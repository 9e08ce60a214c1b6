//! Reads the records of a batch, within a memory limit.

use bytes::Bytes;
use leat_protocol::records::{BatchError, BatchHeader, RecordIter, RecordRef, check};

/// The largest batch that is read, in uncompressed bytes.
pub const BATCH_BYTES_MAX: usize = 256 << 20;

/// The records of a batch. Its size is unknown until it is decompressed, so an unusually large one
/// is decompressed with a growing limit, each reported to the guard.
pub fn read_records(batch: &Bytes) -> Result<RecordIter, BatchError> {
    open_records(batch, false)
}

/// Like [`read_records`], but does not repeat the checksum of a batch that the log has just verified.
pub fn open_records(batch: &Bytes, is_verified: bool) -> Result<RecordIter, BatchError> {
    let header = if is_verified { BatchHeader::parse(batch)? } else { check(batch)? };
    let mut bytes_max = 8 << 20;
    loop {
        match RecordIter::new(header, batch, bytes_max) {
            Err(BatchError::TooLarge { .. }) if bytes_max < BATCH_BYTES_MAX => bytes_max *= 2,
            result => return result,
        }
        leat_values::guard::check_value(bytes_max);
    }
}

/// The headers whose names are valid UTF-8.
pub fn utf8_headers<'a>(record: &RecordRef<'a>) -> Vec<crate::Header<'a>> {
    record.headers.filter_map(|header| Some((std::str::from_utf8(header.key).ok()?, header.value))).collect()
}
