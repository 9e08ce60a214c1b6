//! What Debezium's events say about their table. `row_decoder` reads their rows.

mod infer;
mod placeholder;
mod schema;

pub use self::infer::{InferredTable, infer, is_envelope};
pub use self::placeholder::lacks_placeholder;
pub(crate) use self::placeholder::{PLACEHOLDER, is_json_placeholder, is_placeholder};
pub(crate) use self::schema::ConnectSchema;
