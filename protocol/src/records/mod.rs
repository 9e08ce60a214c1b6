//! Record batches, format 2: the bytes that producers send, the log stores, Raft replicates and
//! consumers fetch. This module does no I/O and trusts no length that it has not checked.
//!
//! ```text
//!  0        8        12      16    17    21          23        27       35       43      51     53     57     61
//!  | base   | batch  | leader|magic| crc | attributes| last    | base   | max    | prod- | epoch| base | count | records
//!  | offset | length | epoch | = 2 |     |           | offset  | time-  | time-  | ucer  |      | seq. |       | (maybe
//!  |        |        |       |     |     |           | delta   | stamp  | stamp  | id    |      |      |       | compressed)
//!                                        |<---------------------- covered by the CRC-32C -------------------------->|
//! ```
//!
//! All numbers are big-endian. The base offset, length and leader epoch are outside the checksum,
//! so a broker can assign offsets in place. Source of the format: KIP-98, and `DefaultRecordBatch`
//! / `DefaultRecord` of Apache Kafka.
//!
//! | what | where |
//! |---|---|
//! | the header, and patching it | [`BatchHeader`], [`set_base_offset`], [`set_leader_epoch`] |
//! | checking a batch | [`check`] (frame and checksum), [`validate`], [`validate_records`] |
//! | splitting a buffer into batches | [`split`] |
//! | reading records | [`records`], [`RecordIter`] |
//! | writing records | [`Builder`] |
//! | filtering records, as compaction does | [`retain`], [`without_records`] |
//! | Raft entries that carry no records | [`entry`] |
//! | transaction markers | [`Marker`] |
//!
//! Message sets (formats 0 and 1) are recognized and rejected: [`BatchError::Magic`].

mod builder;
mod codec;
mod crc;
pub mod entry;
mod error;
mod header;
mod iter;
mod marker;
mod patch;
mod raw;
mod retain;
mod split;
mod validate;
mod varint;

pub use builder::Builder;
pub use codec::Compression;
pub use error::BatchError;
pub use header::{
    BatchHeader, HEADER_LEN, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP, PIPELINE_IDS,
    PIPELINE_TASK_MASK, TimestampType, next_sequence,
};
pub use iter::{Header, Record, RecordIter, RecordRef, RecordRefs, records};
pub use marker::{Marker, MarkerCheck};
pub use patch::{set_base_offset, set_leader_epoch, set_log_append_time, set_max_timestamp};
pub use raw::{HeaderRef, HeaderRefs};
pub use retain::{Retained, retain, without_records};
pub use split::{Split, split};
pub use validate::{Checked, check, validate, validate_records};
