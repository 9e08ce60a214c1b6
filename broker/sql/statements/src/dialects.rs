//! Warns if the dialect of a pipeline or view depends on the port, or on the order of its sources.

use leat_config::Overrides;
use leat_planner::compile::{Action, Definition, Dialect, Session};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::Statement;
use leat_sql_catalog::INFERRED_SETTING;
use leat_sql_runtime::Catalog;

/// `None` if the user has chosen a dialect. `settings` are the statement's effective ones.
pub(super) fn disagreement(
    catalog: &Catalog,
    statement: &Statement,
    action: &Action,
    settings: &Overrides,
    port_dialect: Option<Dialect>,
) -> Option<Notice> {
    let (result, target_count) = match action {
        Action::Create { definition, already_exists: false, .. }
        | Action::DefineView { definition, already_exists: false, .. } => (Some(definition), 0),
        Action::Insert { .. } => (None, 1),
        Action::Explain(compiled) => return disagreement(catalog, statement, &compiled.action, settings, port_dialect),
        _ => return None,
    };
    let names = statement.kind.source_names().into_iter().skip(target_count);
    let mut sources: Vec<&Definition> = names.filter_map(|name| catalog.definitions.find(name)).collect();
    let (dialect, origin) = match Session::from_settings(settings.clone()).dialect() {
        None => (result.or(sources.first().copied())?.dialect, "its first source"),
        Some(dialect) if Some(dialect) == port_dialect => {
            // A topic without a declaration has not asked for a dialect.
            sources.retain(|source| {
                catalog.find(&source.name).is_ok_and(|it| !it.statement.settings.contains_key(INFERRED_SETTING))
            });
            (dialect, "this port")
        }
        Some(_) => return None,
    };
    let other = sources.iter().find(|source| source.dialect != dialect)?;
    let (own, source, other) = (dialect.name(), other.declared_name(), other.dialect.name());
    Some(Notice::warning(
        Code::DialectConflict,
        format!(
            "the statement has the {own} dialect of {origin}, but {source} has the {other} dialect, which can give \
             other results and keys. Choose one with SET 'dialect' = '{own}' or '{other}'."
        ),
    ))
}
