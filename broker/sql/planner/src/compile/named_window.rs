//! Resolves the window of an `OVER`, which can refine one of `WINDOW name AS (...)`.

use crate::sql::{Error, Query, take_exclusion, to_identifier};
use leat_plan::graph::Exclusion;
use leat_values::SqlState;
use sqlparser::ast::{self, NamedWindowExpr, WindowSpec, WindowType};

/// Folds the names as PostgreSQL does, and lets those in lower case match first.
pub(super) fn fold_names(windows: &mut [ast::NamedWindowDefinition]) {
    for window in windows.iter_mut().filter(|window| window.0.quote_style.is_none()) {
        window.0.value.make_ascii_lowercase();
    }
    windows.sort_by_key(|window| window.0.value.bytes().any(|it| it.is_ascii_uppercase()));
}

fn named_window(query: &Query, name: &ast::Ident) -> Result<WindowSpec, Error> {
    let (windows, name) = (&query.select.named_window, to_identifier(name));
    match windows.iter().find(|window| name.matches(&window.0.value)) {
        Some(ast::NamedWindowDefinition(_, NamedWindowExpr::WindowSpec(spec))) => Ok(spec.clone()),
        Some(_) => Err(Error::at(name.at, format!("the window '{}' cannot be an alias of another window", name.text))),
        None => {
            let error = Error::of(SqlState::UNDEFINED_OBJECT, name.at, format!("there is no window '{}'", name.text));
            Err(error.suggest(&name.text, windows.iter().map(|window| window.0.value.as_str())))
        }
    }
}

/// The most windows that refine each other.
const BASES_MAX: usize = 32;

/// Takes a clause from the base of a window, if that has it. Returns whether it replaces another.
fn inherit<T: PartialEq>(clause: &mut Vec<T>, of_base: Vec<T>) -> bool {
    if of_base.is_empty() {
        return false;
    }
    let own = std::mem::replace(clause, of_base);
    !own.is_empty() && own != *clause
}

/// The window with the parts that it inherits, and the `EXCLUDE` of its frame. Unless `is_chained`,
/// it inherits from one window only.
pub(super) fn resolve_window(
    query: &Query,
    over: &WindowType,
    is_chained: bool,
) -> Result<(WindowSpec, Option<Exclusion>), Error> {
    let mut spec = match over {
        WindowType::WindowSpec(spec) => spec.clone(),
        WindowType::NamedWindow(name) => named_window(query, name)?,
    };
    let mut exclusion = take_exclusion(&mut spec);
    for _ in 0..=BASES_MAX {
        let Some(name) = spec.window_name.take() else { return Ok((spec, exclusion)) };
        let mut base = named_window(query, &name)?;
        let base_exclusion = take_exclusion(&mut base);
        let conflicts =
            [inherit(&mut spec.partition_by, base.partition_by), inherit(&mut spec.order_by, base.order_by)];
        if is_chained && conflicts.contains(&true) {
            let error = Error::at(
                name.span.start,
                format!("PARTITION BY and ORDER BY of the window '{}' cannot be replaced", name.value),
            );
            return Err(error.expected("a window of its own"));
        }
        if spec.window_frame.is_none() {
            (spec.window_frame, exclusion) = (base.window_frame, base_exclusion);
        }
        spec.window_name = base.window_name.filter(|_| is_chained);
    }
    Err(Error::at(query.at, format!("a window refines itself, or more than {BASES_MAX} others")))
}

/// The error for what a continuous `OVER` cannot do.
pub(super) fn only_in_batch(at: sqlparser::tokenizer::Location, form: &str) -> Error {
    Error::unsupported(at, format!("{form} is not supported in a continuous query")).expected("a batch query")
}

/// Like [`resolve_window`], for a continuous query.
pub(super) fn window_spec(query: &Query, over: &WindowType, is_chained: bool) -> Result<WindowSpec, Error> {
    match resolve_window(query, over, is_chained)? {
        (spec, None | Some(Exclusion::NoOthers)) => Ok(spec),
        _ => Err(only_in_batch(query.at, "EXCLUDE in a frame")),
    }
}
