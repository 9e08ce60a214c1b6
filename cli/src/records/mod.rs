//! The per-record code of `leat load`, `leat produce`, `leat consume` and `leat sql`.
//!
//! ```text
//!   input/ --InputRecord--> produce/    consume --> decode, record, template    render: SQL results
//! ```

pub(crate) mod consume;
pub(crate) mod decode;
pub(crate) mod import;
pub(crate) mod input;
pub(crate) mod produce;
mod record;
pub(crate) mod render;
pub(crate) mod template;
