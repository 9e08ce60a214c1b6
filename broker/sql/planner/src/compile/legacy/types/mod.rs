//! How release 0.4.0 chose the types of inferred columns: for a whole statement, by what compiles.

pub(in crate::compile) mod loaded;
pub(in crate::compile) mod released;
mod retype;
