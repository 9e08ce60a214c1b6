//! The unit in which records pass from the reader thread to the send loop.

use super::{BadInput, InputWarning, Source};
use crate::records::record::InputRecord;

/// Consecutive records from the reader thread. Their values share a buffer, because memory is
/// expensive to free on another thread.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    /// The line where each record starts, the record without its value, and the value's length.
    pub records: Vec<(u64, InputRecord, Option<usize>)>,
    pub values: Vec<u8>,
    /// How the input ends after these records, if it does.
    pub end: Option<Result<Vec<InputWarning>, BadInput>>,
}

impl Chunk {
    /// Reads records until they take more than `bytes_min`.
    pub(super) fn read(source: &mut (impl Source + ?Sized), bytes_min: usize) -> Self {
        const ENTRY_BYTES: usize = size_of::<InputRecord>();
        let records = Vec::with_capacity(bytes_min / ENTRY_BYTES + 1);
        let (mut chunk, mut bytes) = (Chunk { records, values: Vec::with_capacity(bytes_min), end: None }, 0);
        while bytes <= bytes_min {
            let (line, mut record) = match source.next() {
                Some(Ok(read)) => read,
                Some(Err(bad)) => return Chunk { end: Some(Err(bad)), ..chunk },
                None => return Chunk { end: Some(Ok(source.warnings())), ..chunk },
            };
            let length = record.value.as_ref().map(Vec::len);
            let headers = record.headers.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len));
            bytes +=
                ENTRY_BYTES + length.unwrap_or(0) + record.key.as_ref().map_or(0, Vec::len) + headers.sum::<usize>();
            match record.value.take() {
                Some(value) if chunk.values.is_empty() && bytes > bytes_min => chunk.values = value,
                Some(value) => chunk.values.extend_from_slice(&value),
                None => {}
            }
            chunk.records.push((line, record, length));
        }
        chunk
    }
}
