//! Parses the files of `cases/`, which the README describes, and applies their input. Nothing here
//! checks a result. The cases that are pinned in `tests/released` have the same syntax.

pub mod record;
pub mod script;
pub mod table;
