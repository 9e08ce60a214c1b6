//! The interface between a broker and the drivers of its connectors.

#![forbid(unsafe_code)]

mod dialer;
mod driver;
mod error;
mod options;
mod sink;
mod source;
mod stream;

pub use dialer::Dialer;
pub use driver::{Column, Context, Direction, Driver, Reporter, Sink, Source, Table};
pub use error::{Error, Result};
pub use leat_connector_descriptors::{self as descriptors, Descriptor, Role};
pub use options::Options;
pub use sink::{Change, FirstRow, Position, SinkInput};
pub use source::{Record, SourceOutput};
pub use stream::{Stream, Verification};
