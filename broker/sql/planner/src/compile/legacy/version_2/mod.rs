//! Compares a statement under rules versions 2 and 3, for scripts that were written for release
//! 0.2.0. Nothing here changes what a statement compiles to under either version.

mod differences;
mod ignored;

pub use self::differences::differences;

use self::ignored::{ignored_harmlessly, ignored_wrongly};
use super::query::{self, PlannedQuery};
use crate::compile::context::CompileContext;
use crate::compile::edition::RULES_SETTING;
use crate::compile::grouped::has_too_many_windows;
use crate::compile::query::flatten;
use crate::compile::{Action, Catalog, Definition, Dialect, Session, View, compile};
use crate::sql::walk::item_expr;
use crate::sql::{Query, Statement, StatementKind};

/// A statement that version 2 runs correctly.
#[derive(Debug)]
pub struct Fallback {
    /// What it compiles to.
    pub action: Action,
    /// Its clauses that version 2 ignores. The rows of the result do not depend on them.
    pub ignored: Vec<&'static str>,
    /// Whether it joins a table, which version 3 might do with a regular join.
    pub has_table_join: bool,
}

/// Compiles a statement under version 2. `None` if release 0.2.0 refused it, or gave a wrong result
/// because it ignored a clause.
pub fn fallback(statement: &Statement, catalog: &Catalog, session: &Session) -> Option<Fallback> {
    let explained = statement.without_explain();
    // The readers of an inlined view would not see the inserted rows.
    if explained.kind.insert_target().and_then(|name| catalog.find(name)).is_some_and(|it| it.view.is_some()) {
        return None;
    }
    let action = compile_as_released(explained, catalog, session)?;
    let query = query_of(explained);
    if query.is_some_and(|query| {
        ignored_wrongly(query, &action, catalog).is_some() || swaps_columns(query, &action, catalog)
    }) {
        return None;
    }
    // Such windows can exhaust a broker's memory, so a wrong unit must stay an error.
    let window = query.and_then(|query| query.with_window_clause().window);
    if window.is_some_and(|window| has_too_many_windows(&window.shape)) {
        return None;
    }
    let ignored = query.map(ignored_harmlessly).unwrap_or_default();
    let is_explain = matches!(statement.kind, StatementKind::Explain(_));
    let action = if is_explain { compile_as_released(statement, catalog, session)? } else { action };
    Some(Fallback { action, ignored, has_table_join: query.is_some_and(|query| query.join().is_some()) })
}

/// Whether `INSERT INTO ... SELECT *` would write a column into another, although the target has one
/// of its name. Flink's dialect inserts by position, and version 2 puts key columns first.
fn swaps_columns(query: &Query, action: &Action, catalog: &Catalog) -> bool {
    let (Action::Insert { into, .. }, [item]) = (action, &query.select.projection[..]) else { return false };
    let Some((source, target)) = query.source().and_then(|name| catalog.find(name)).zip(catalog.get(into)) else {
        return false;
    };
    let mut pairs = source.columns.iter().zip(&target.columns);
    item_expr(item).is_none()
        && source.dialect == Dialect::Flink
        && pairs.any(|(from, to)| from.name != to.name && target.columns.iter().any(|it| it.name == from.name))
}

/// `None` unless release 0.2.0 had both the statement and the kinds of source that it names.
fn compile_as_released(statement: &Statement, catalog: &Catalog, session: &Session) -> Option<Action> {
    let action = compile(statement, catalog, &with_version_2(session)).ok()?.action;
    let is_released = |definition: &Definition| {
        !definition.dialect.is_standard()
            && !definition.has_schemas()
            && definition.view.as_deref().is_none_or(|view| plan_view(view).is_some())
    };
    let named = statement.kind.source_names().into_iter().filter_map(|name| catalog.find(name));
    let mut sources = named.flat_map(|it| it.view.as_deref().into_iter().flat_map(View::inputs).chain([it]));
    sources.all(is_released).then_some(action)
}

/// The pipeline that version 2 has in place of an inlined view.
fn plan_view(view: &View) -> Option<PlannedQuery> {
    let mut catalog = Catalog::new();
    catalog.aliases = view.session.aliases();
    view.inputs.iter().for_each(|input| catalog.put(input.clone()));
    let query = flatten(&view.query).ok().filter(|_| view.columns.is_empty())?;
    query::plan(&query, &catalog, &with_version_2(&view.session), &CompileContext::default()).ok()
}

fn with_version_2(session: &Session) -> Session {
    let mut session = session.clone();
    session.set(RULES_SETTING, Some("2"));
    session
}

fn query_of(statement: &Statement) -> Option<&Query> {
    match &statement.kind {
        StatementKind::Select(query) | StatementKind::InsertSelect { query, .. } => Some(query),
        StatementKind::CreateAs(create) => Some(&create.query),
        _ => None,
    }
}
