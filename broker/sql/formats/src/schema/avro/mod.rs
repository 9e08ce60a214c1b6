//! Avro in SQL, by the conventions of ksqlDB (those of Connect's `AvroData`), of Flink, and of the
//! standard dialect.
//!
//! A union of null and one other type is that type. Any other union is a struct with a field for
//! each branch, of which one is set. Connect's arrays of key and value records are maps.

mod derive;
mod infer;
mod names;
mod read;
#[cfg(test)]
mod tests;
mod types;
mod write;

pub(crate) use derive::derive;
pub(crate) use infer::{infer, nanosecond_fields};
pub(super) use names::{column_name, qualified_branch_name};
pub(crate) use read::Reader;
pub(super) use read::align;
pub(crate) use write::Writer;
