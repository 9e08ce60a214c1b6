//! The sink for Apache Iceberg tables (docs/internals/iceberg.md).
//!
//! ```text
//! start ── writer ── conversion ── encoder ─┬─ fanout ── parquet      rows become files
//!            │                              └─ index                  and keys, deleted rows
//!            ├── table ── catalog, storage                            commits, with the checkpoint
//!            └── maintenance                                          compaction, expiry, sweep
//! format      the specification             evolution   the table's columns follow the sink's
//! ```

#![forbid(unsafe_code)]

mod catalog;
mod checkpoint;
mod conversion;
mod driver;
mod encoder;
mod evolution;
mod fanout;
mod format;
mod index;
mod maintenance;
mod parquet;
mod settings;
mod start;
mod storage;
mod table;
mod worker;
mod writer;

use std::fmt::Display;
use std::time::{SystemTime, UNIX_EPOCH};

use leat_connector_api::Error;

pub use self::driver::IcebergSink;

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_millis() as i64)
}

fn unwritable(cause: impl Display) -> Error {
    Error::Fatal(format!("cannot encode a file of the Iceberg table: {cause}"))
}
