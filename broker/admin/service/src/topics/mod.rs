//! Creates topics, adds partitions to them, and deletes them.
//!
//! ```text
//! create      topics that a caller specifies
//! auto_create topics that are created on first use
//! partitions  additional partitions
//! restore     a topic from a restore point
//! delete      by name or by id
//! transaction together with other records
//! ```

pub(crate) mod auto_create;
pub(crate) mod create;
pub(crate) mod delete;
pub(crate) mod partitions;
mod restore;
mod transaction;

pub use leat_metadata::topics::NewTopic;

pub use self::create::{CreatedTopic, TopicSettings};
pub use self::delete::TopicRef;
pub use self::partitions::NewPartitions;
pub use self::transaction::Transaction;
use crate::Error;

fn duplicate_name_error() -> Error {
    Error::invalid("Duplicate topic name.")
}
