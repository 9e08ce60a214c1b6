//! How release 0.4.0 chose the types of inferred columns: for a whole statement, by what compiles.

pub(in crate::compile) mod loaded;
mod released;
mod retype;

use crate::compile::{Action, Catalog, Compiled, Session, Subjects, schema_needs};
use crate::sql::{Error, Statement};

/// The setting that the broker stores with a pipeline whose subjects have the types that release 0.3.0
/// inferred, so that it reads all columns with those. `SET` does not accept it.
pub const RELEASED_TYPES_SETTING: &str = "released.types";

/// Calls `compile` with the types that the statement needs.
pub(in crate::compile) fn choose(
    statement: &Statement,
    catalog: &Catalog,
    session: &Session,
    compile: &dyn Fn(&Catalog) -> Result<Compiled, Error>,
) -> Result<Compiled, Error> {
    released::with_fallback(statement, catalog, session, |it| {
        loaded::with_computed_types(statement, it, session, compile)
    })
}

/// Whether a pipeline suits its subjects better as it is compiled with [`RELEASED_TYPES_SETTING`].
pub fn needs_released_types(current: &Action, released: &Action, subjects: &impl Subjects) -> bool {
    let is_registered = |action: &Action| schema_needs(action).iter().all(|need| need.is_registered(subjects));
    // The script or its source may have gained or lost columns since.
    let changes =
        |action: &Action| schema_needs(action).iter().map(|it| it.changed_type_count(subjects)).sum::<usize>();
    !is_registered(current) && (is_registered(released) || changes(released) < changes(current))
}
