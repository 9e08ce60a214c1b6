//! Compiles a statement that a client has sent. Unlike a stored one, it can have parameters, and can
//! read the current time.

use super::context::CompileContext;
use super::statement::compile_once;
use super::{Action, Catalog, Compiled, Session, parameters};
use crate::sql::{Error, Statement, StatementKind};
use leat_values::postgres::PgType;

/// The circumstances of a client's statement.
#[derive(Debug, Clone, Copy)]
pub struct Request {
    /// The value of `NOW()` in a statement that runs once.
    pub now_ms: i64,
    /// The client's queries end with the existing records, so they can be sorted.
    pub until_end: bool,
}

/// Like [`compile`](super::compile), and also returns the types of `$1`, `$2` and so on.
///
/// # Errors
/// Returns an error with its position in the script if the statement is invalid.
pub fn compile_request(
    statement: &Statement,
    catalog: &Catalog,
    session: &Session,
    Request { now_ms, until_end }: Request,
) -> Result<(Compiled, Vec<PgType>), Error> {
    let context = &CompileContext::new(statement, catalog);
    let compile = |session: &Session| {
        let attempt = || compile_once(statement, catalog, session, until_end, context);
        parameters::infer_types(&statement.parameters, attempt, context)
    };
    let has_emit = match &statement.without_explain().kind {
        StatementKind::Select(query) => query.emit.is_some(),
        StatementKind::InsertValues { .. } => false,
        _ => return compile(session),
    };
    // Only its plan shows whether a query ends. If it does not, its clock has to move.
    match compile(&session.clone().at_time(now_ms)) {
        result if !context.has_read_time() => result,
        Ok((compiled, types)) if !is_continuous(&compiled.action) => Ok((compiled, types)),
        Err(error) if !has_emit => compile(session).or(Err(error)),
        _ => compile(session),
    }
}

fn is_continuous(action: &Action) -> bool {
    match action {
        Action::Explain(explained) => is_continuous(&explained.action),
        Action::Query(query) => !query.ends(),
        _ => false,
    }
}
