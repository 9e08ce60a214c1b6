//! Version 2 of Iceberg's table format (<https://iceberg.apache.org/spec/>). Nothing here does I/O.

mod avro;
pub(crate) mod datum;
pub(crate) mod manifest;
pub(crate) mod manifest_list;
pub(crate) mod metadata;
pub(crate) mod partition;
pub(crate) mod schema;
