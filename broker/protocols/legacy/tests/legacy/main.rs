//! The translation of legacy versions and message formats, without a broker.
//!
//! ```text
//! golden  bytes that Apache Kafka 3.9 wrote
//! random  seeded fuzzing of the parsers, and a consumer that reads random logs with random limits
//! ```

mod golden;
mod random;

use leat_legacy::message_set::{self, DownConverter, Format, Limits};
use leat_protocol::Bytes;
use leat_protocol::records::{self, Record};

const BYTES_MAX: usize = 1 << 20;
const NOW_MS: i64 = 77;
const UNLIMITED: Limits = Limits { bytes_max: usize::MAX, first_message_bytes_max: 0 };

fn up_convert(set: &[u8]) -> Vec<Record> {
    let batch = message_set::to_batch(set, BYTES_MAX, NOW_MS).unwrap();
    records::validate_records(&batch, BYTES_MAX).unwrap();
    records::records(&batch, BYTES_MAX).unwrap().map(Result::unwrap).collect()
}

fn down_convert(batches: &[Bytes], format: Format, fetch_offset: i64, limits: Limits) -> DownConverter {
    let mut converter = DownConverter::new(format, fetch_offset, limits);
    for batch in batches {
        converter.push(records::check(batch).unwrap(), batch, BYTES_MAX).unwrap();
    }
    converter
}
