//! Data files and delete files. Their columns are identified by field ids, and not by names.

mod arrays;
mod reader;
mod schema;
mod writer;

pub(crate) use self::reader::FileReader;
pub(crate) use self::schema::{FileSchema, delete_fields};
pub(crate) use self::writer::{BATCH_ROWS, FileWriter, write_deletes};
