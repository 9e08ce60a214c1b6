//! SQL values, and expressions over a row of them.
//!
//! ```text
//!   value     what a column holds, and its type
//!   logical   types as declarations, schemas and files have them
//!   postgres  the types of PostgreSQL, and the text of their values
//!   decimal   exact numbers
//!   expr      typed expressions: casts, functions, lambdas
//!   guard     interrupts work on a value that is too large
//!   overflow  notes results that wrap around or become null, and keys of -0.0
//! ```

#![forbid(unsafe_code)]

pub mod decimal;
pub mod expr;
pub mod guard;
pub mod logical;
pub mod overflow;
pub mod postgres;
mod sql_state;
pub mod value;

pub use sql_state::SqlState;
