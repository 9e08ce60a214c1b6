//! The remote tier of a log: chunks in an object store (docs/internals/tiering.md).

mod list;

pub use self::list::{Chunk, RemoteChange, RemoteLog};
