//! Decides whether `NOW()` is a constant: it is in a statement that runs once.

use super::{Action, Compiled, Session};
use crate::sql::{Error, Statement, StatementKind};

/// Compiles a statement with `now_ms` as its current time, unless it is stored or continuous.
///
/// # Errors
/// Returns the error of `compile`.
pub fn with_current_time(
    statement: &Statement,
    session: &Session,
    now_ms: i64,
    is_continuous: fn(&Action) -> bool,
    compile: impl Fn(&Session) -> Result<Compiled, Error>,
) -> Result<Compiled, Error> {
    let timeless = compile(session);
    let reads_clock =
        |compiled: &Compiled| matches!(&compiled.action, Action::Query(query) if query.graph.reads_clock());
    if timeless.as_ref().is_ok_and(|compiled| !reads_clock(compiled)) {
        return timeless;
    }
    let may_end = matches!(&statement.kind, StatementKind::Select(query) if query.emit.is_none());
    match compile(&session.clone().at_time(now_ms)) {
        Ok(compiled) if runs_once(&compiled.action, is_continuous) => Ok(compiled),
        Err(error) if may_end && timeless.is_err() => Err(error),
        _ => timeless,
    }
}

fn runs_once(action: &Action, is_continuous: fn(&Action) -> bool) -> bool {
    match action {
        Action::Explain(explained) => runs_once(&explained.action, is_continuous),
        Action::Query(_) => !is_continuous(action),
        action => matches!(action, Action::Pull(_) | Action::Row { .. } | Action::InsertValues { .. }),
    }
}
