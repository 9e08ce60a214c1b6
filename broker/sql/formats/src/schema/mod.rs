//! Formats with a schema. Each submodule maps between its schemas and SQL types, and compiles
//! readers and writers that convert between payloads and binary fields without building values.

mod alignment;
mod ancestors;
pub(crate) mod avro;
mod columns;
pub(crate) mod connect;
mod error;
mod fit;
pub mod json;
mod number;
pub(crate) mod protobuf;
mod reader;
mod record_type;
mod registry;
mod string;
mod type_names;
mod writer;

use leat_values::value::Type;

pub(crate) use self::alignment::path_of;
pub use self::columns::{derive, infer, nanosecond_fields};
pub use self::error::SchemaError;
pub use self::fit::Fit;
pub(crate) use self::reader::{PayloadReader, schema_header};
pub(crate) use self::record_type::TypeReader;
pub use self::registry::{Lineage, Registry, Schemas, VersionLink, VisibleSchemas, message_indexes};
pub use self::type_names::{find_type, is_named, union_branch};
pub use self::writer::PayloadWriter;

/// A parsed [`ReaderSchema`](leat_plan::ReaderSchema), and its full name.
pub(crate) type NamedSchema<'a, S> = (&'a S, Option<&'a str>);

/// A column that a reader decodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadColumn<'a> {
    /// The index of the column's span.
    pub(crate) slot: usize,
    /// The name of its field.
    pub(crate) name: &'a str,
    /// Its type. A struct may list only some of the fields that the payload has.
    pub(crate) data_type: &'a Type,
}
