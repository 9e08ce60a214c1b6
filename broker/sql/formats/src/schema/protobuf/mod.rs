//! Protobuf as rows: by the conventions of Connect's converter for ksqlDB, and by those of Flink's
//! `protobuf` format.
//!
//! They differ in two things. ksqlDB reads a oneof as a struct, and Flink as separate fields. An
//! empty list or map is empty for ksqlDB, and null for Flink. The standard conventions extend those
//! of ksqlDB by logical types and microseconds.

mod annotation;
mod derive;
mod error;
mod infer;
mod members;
mod read;
mod text;
mod write;

pub(super) use annotation::NAME as NAME_PARAMETER;
pub(crate) use derive::derive;
pub(crate) use infer::infer;
pub(super) use members::column_names;
pub(crate) use read::Reader;
pub(super) use read::align;
pub(crate) use write::Writer;

#[cfg(test)]
mod tests;
