//! JSON Schema and SQL types, by the conventions of Kafka Connect's JSON Schema converter, which
//! ksqlDB's `JSON_SR` follows. Payloads go through the plain JSON readers, so every type here is one
//! that those read. The standard conventions add formats, and name the types that Connect lacks.

mod additional;
mod derive;
mod infer;
#[cfg(test)]
mod tests;
mod write;

pub(crate) use additional::AdditionalProperties;
pub(crate) use derive::derive;
pub(crate) use infer::infer;
pub(super) use write::Writer;

/// The titles of Connect's logical types.
const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
const DATE: &str = "org.apache.kafka.connect.data.Date";
const TIME: &str = "org.apache.kafka.connect.data.Time";
const TIMESTAMP: &str = "org.apache.kafka.connect.data.Timestamp";

/// The parameter with a decimal's precision.
const PRECISION: &str = "connect.decimal.precision";

/// The parameter that names a SQL type. In a map, it is that of the keys.
const SQL_TYPE: &str = "leat.type";

/// The field with a map of the members that are not among an object's `properties`.
pub const ADDITIONAL: &str = "additionalProperties";
