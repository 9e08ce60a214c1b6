//! Adds the header `leat.columns` to enough records that every sample of the output has one.

use leat_formats::infer::COLUMNS_HEADER;

use crate::stage::{Emission, batch_bytes, header};

/// The least size of the values between two headers. Each run of a sample is larger.
const INTERVAL_BYTES_MIN: usize = 16 << 10;

/// The values between two headers are at least this many times as large as one of them.
const INTERVAL_FACTOR: usize = 32;

#[derive(Debug)]
pub(super) struct ColumnsHeader {
    /// The member `columns`.
    columns: String,
    bytes_until_next: usize,
}

impl ColumnsHeader {
    pub(super) fn new(columns: String) -> ColumnsHeader {
        ColumnsHeader { columns, bytes_until_next: 0 }
    }

    /// Makes the header due. The count is in no snapshot, so it must not outlast a log entry.
    pub(super) fn reset(&mut self) {
        self.bytes_until_next = 0;
    }

    /// Adds nothing to a record that would exceed `bytes_max`.
    pub(super) fn add_if_due(&mut self, record: &mut Emission, bytes_max: usize) {
        // The header of the source record describes other columns.
        record.headers.retain(|header| &*header.key != COLUMNS_HEADER);
        let Some(value_bytes) = record.value.as_ref().map(Vec::len) else { return };
        self.bytes_until_next = self.bytes_until_next.saturating_sub(value_bytes);
        if self.bytes_until_next > 0 {
            return;
        }
        let text = format!(r#"{{"value_bytes":{value_bytes},"columns":{}}}"#, self.columns);
        record.headers.push(header(COLUMNS_HEADER, text));
        if batch_bytes(record) > bytes_max {
            record.headers.pop();
        } else {
            self.bytes_until_next = (self.columns.len() * INTERVAL_FACTOR).max(INTERVAL_BYTES_MIN);
        }
    }
}
