//! The settings that a statement is compiled with, and that are stored with it.

use leat_config::Overrides;
use leat_metadata::{ErrorKind, VIEW_SETTING};
use leat_node::server::Server;
use leat_plan::StartPosition;
use leat_planner::compile::{
    self, Compiled, DIALECT_SETTING, Dialect, JOIN_ORDER_SETTING, MATERIALIZED_SETTING, Session,
};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{Statement, StatementKind};
use leat_sql_catalog::INFERRED_SETTING;
use leat_sql_runtime::{Catalog, ORPHANED_SETTING, TYPE_PREFIX};
use leat_values::postgres::PgType;

use super::{Failure, edition};

/// Applies `SET`, or `UNSET` if there is no value.
pub(super) fn set(session: &mut Overrides, name: &str, value: Option<&String>) {
    match value {
        Some(value) => session.insert(name.to_owned(), value.clone()),
        None => session.remove(name),
    };
}

/// The number of rows after which a statement with these settings emits its changed results.
pub(super) fn flush_rows(server: &Server, settings: &Overrides) -> u64 {
    let emits_every_update = Session::from_settings(settings.clone()).emits_every_update();
    if emits_every_update { 1 } else { server.config().leat_pipeline_flush_rows }
}

/// Rejects a request whose settings name no dialect, which `SET` has not checked.
pub(super) fn check_dialect(settings: &Overrides) -> Result<(), Failure> {
    let Some(name) = settings.get(DIALECT_SETTING).filter(|name| Dialect::from_name(name).is_none()) else {
        return Ok(());
    };
    let message = format!("there is no dialect '{name}': use ksql, flink, standard or postgresql");
    Err(Failure::new(ErrorKind::Invalid, message))
}

/// Rejects a dialect that the edition of a stored query would ignore.
fn check_dialect_applies(statement: &Statement, settings: &Overrides) -> Result<(), Failure> {
    let has_query =
        matches!(statement.without_explain().kind, StatementKind::CreateAs(_) | StatementKind::InsertSelect { .. });
    if has_query
        && settings.contains_key(DIALECT_SETTING)
        && Session::from_settings(settings.clone()).dialect().is_none()
    {
        let message = "the statement continues with the state of an earlier release, which has the dialect of its \
                       source: UNSET 'dialect', or start anew with START FROM EARLIEST";
        return Err(Failure::new(ErrorKind::Conflict, message.to_owned()));
    }
    Ok(())
}

/// Compiles a statement with its effective settings. A query that ends can use the current time. If
/// only newer rules accept a statement, the error says why it does not get them.
pub(super) fn compile(
    server: &Server,
    catalog: &Catalog,
    statement: &Statement,
    settings: &Overrides,
    until_end: bool,
) -> Result<Compiled, Failure> {
    Ok(compile_with_parameters(server, catalog, statement, settings, until_end)?.0)
}

/// Like [`compile()`], and also returns the types of the statement's parameters.
pub(super) fn compile_with_parameters(
    server: &Server,
    catalog: &Catalog,
    statement: &Statement,
    settings: &Overrides,
    until_end: bool,
) -> Result<(Compiled, Vec<PgType>), Failure> {
    let request = compile::Request { now_ms: leat_node::clock::now_ms(), until_end };
    let compile = |settings: Overrides| {
        compile::compile_request(statement, &catalog.definitions, &Session::from_settings(settings), request)
    };
    let (compiled, parameters) = compile(settings.clone()).map_err(|error| {
        let compiles = |settings| compile(settings).is_ok();
        match edition::remedy(server, catalog, &statement.kind, settings, compiles) {
            Some(remedy) => Failure::from(error).with_hint(&remedy),
            None => Failure::from(error),
        }
    })?;
    check_dialect_applies(statement, settings)?;
    Ok((note_ignored_history(compiled), parameters))
}

/// Only graphs know the option `history`.
fn note_ignored_history(mut compiled: Compiled) -> Compiled {
    if let compile::Action::Create { plan, .. } | compile::Action::Insert { plan, .. } = &compiled.action
        && plan.graph().is_none()
        && plan.sources().any(|source| source.unordered_history)
    {
        compiled.notices.push(Notice::new(
            Code::Compatibility,
            "The linear engine ignores history='unordered', so existing rows can be late.",
        ));
    }
    compiled
}

/// The effective settings of a statement: the session's settings, the types that its text mentions,
/// and the rules version. A statement that replaces another and continues with its state inherits
/// that statement's rules version and dialect, unless the session overrides them.
pub(super) fn effective_settings(
    server: &Server,
    catalog: &Catalog,
    statement: &Statement,
    session: &Overrides,
) -> Overrides {
    let is_variable = |name: &str| name.starts_with("${");
    let mut settings: Overrides = session.clone();
    // Only the broker marks statements.
    let is_marker = |name: &str| {
        [MATERIALIZED_SETTING, ORPHANED_SETTING, VIEW_SETTING, INFERRED_SETTING].contains(&name)
            || [JOIN_ORDER_SETTING, compile::TYPE_ORIGIN_SETTING, compile::RELEASED_TYPES_SETTING].contains(&name)
            || name.starts_with(compile::SCHEMA_SETTING_PREFIX)
            || name.starts_with(compile::ALIAS_PREFIX)
    };
    settings.retain(|name, value| !is_variable(name) && !is_marker(name) && !compile::is_secret_setting(name, value));
    if !matches!(statement.kind, StatementKind::Select(_) | StatementKind::Show(..)) {
        settings.retain(|name, _| !compile::QUERY_SETTINGS.contains(&name.as_str()));
    }
    if matches!(statement.kind, StatementKind::Define(_)) {
        settings.remove(DIALECT_SETTING);
    } else if let Some(old) = predecessor(server, catalog, &statement.kind).filter(|old| old.topics.is_some())
        && let Some(dialect) = Session::from_settings(old.settings).dialect()
    {
        settings.entry(DIALECT_SETTING.to_owned()).or_insert_with(|| dialect.name().to_owned());
    }
    settings.extend(catalog.definitions.aliases.settings_for(&statement.text));
    let text = statement.text.to_uppercase();
    let types = catalog.definitions.types().iter().filter(|(name, _)| text.contains(name.as_str()));
    for (name, named) in types {
        let type_text = if named.is_plain() { named.data_type().to_string() } else { named.to_string() };
        settings.insert(format!("{TYPE_PREFIX}{name}"), type_text);
    }
    // `ALTER` passes the stored settings, whose functions stay as they are.
    for (name, function) in catalog.definitions.functions.settings_for(statement) {
        settings.entry(name).or_insert(function);
    }
    edition::choose(server, catalog, statement, session, &mut settings);
    let replaced = predecessor(server, catalog, &statement.kind);
    // `ALTER` leaves inferred columns their conversions.
    let origin = replaced.as_ref().and_then(|old| old.settings.get_key_value(compile::TYPE_ORIGIN_SETTING));
    let origin = origin.filter(|(name, value)| session.get(*name) == Some(value));
    settings.extend(origin.map(|(name, value)| (name.clone(), value.clone())));
    let continued = replaced.filter(|old| old.topics.is_some());
    let is_inherited =
        |name: &str| [JOIN_ORDER_SETTING, compile::RESOLVES_SETTING, compile::RELEASED_TYPES_SETTING].contains(&name);
    settings.extend(continued.into_iter().flat_map(|old| old.settings).filter(|(name, _)| is_inherited(name)));
    settings
}

/// The statement that a new one continues: the one that it replaces, or that of its savepoint.
pub(super) fn predecessor(
    server: &Server,
    catalog: &Catalog,
    kind: &StatementKind,
) -> Option<leat_metadata::Statement> {
    let (name, start) = match kind {
        StatementKind::CreateAs(create) if create.is_materialized_view => return None,
        StatementKind::CreateAs(create) => (create.or_replace.then_some(&create.name), create.query.start.as_ref()),
        StatementKind::InsertSelect { query, .. } => (None, query.start.as_ref()),
        StatementKind::Define(define) => (define.or_replace.then_some(&define.name), None),
        StatementKind::Explain(statement) => return predecessor(server, catalog, &statement.kind),
        _ => return None,
    };
    match start {
        Some(StartPosition::Savepoint(name)) => {
            server.image().savepoint(name).map(|savepoint| leat_metadata::Statement::clone(&savepoint.pipeline))
        }
        Some(_) => None,
        None => {
            let mut entry = catalog.visible().filter(|entry| !catalog.definitions.is_orphaned(&entry.statement.name));
            let (name, qualified) = (name?, catalog.definitions.aliases.resolve(name?));
            let is_named = |other: &str| qualified.as_ref().map_or_else(|| name.matches(other), |it| it == other);
            let entry = entry.find(|entry| is_named(&entry.statement.name))?;
            Some(leat_metadata::Statement::clone(&entry.statement))
        }
    }
}

fn is_known(name: &str) -> bool {
    name.starts_with("${") || compile::SETTINGS.iter().any(|(other, _)| *other == name)
}

/// Notices about the settings of a request that have no effect. `SET` would refuse them.
pub(super) fn unknown_settings(settings: &Overrides) -> Vec<Notice> {
    let unknown = settings.keys().filter(|name| !is_known(name));
    unknown
        .map(|name| {
            Notice::new(
                Code::NoEffect,
                format!("There is no setting '{name}', so it is ignored. SHOW PROPERTIES lists them."),
            )
        })
        .collect()
}
