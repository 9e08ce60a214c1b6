//! The settings that a statement is compiled with, and that are stored with it.

use leat_config::Overrides;
use leat_metadata::{
    ErrorKind, INTEGRITY_LEVEL, LEAT_FEATURE_NAME, SQL_REVISION_LEVEL, SQL_SEMANTICS_V2_LEVEL, SQL_SEMANTICS_V3_LEVEL,
    VIEW_SETTING,
};
use leat_node::server::Server;
use leat_plan::StartPosition;
use leat_planner::compile::{
    self, Compiled, DIALECT_SETTING, Dialect, ENGINE_SETTING, GRAPH_ENGINE, JOIN_ORDER_SETTING, LATEST_REVISION,
    LATEST_RULES_VERSION, MATERIALIZED_SETTING, REVISION_SETTING, RULES_SETTING, Session,
};
use leat_planner::sql::{Statement, StatementKind};
use leat_sql_catalog::{GRAPH_RULES_VERSION, INFERRED_SETTING, rules_version};
use leat_sql_runtime::{Catalog, ORPHANED_SETTING, TYPE_PREFIX};
use leat_values::postgres::PgType;

use super::Failure;

/// Tests define this variable to create the pipelines of earlier releases.
const RELEASED_PLANS_VARIABLE: &str = "${released_plans}";

/// The settings that make a statement compile as in the release that stored it.
const RELEASE_SETTINGS: [&str; 2] = [ENGINE_SETTING, REVISION_SETTING];

/// The feature level from which every broker supports a rules version.
fn level_of(rules: u32) -> u32 {
    match rules {
        0 | 1 => 0,
        2 => SQL_SEMANTICS_V2_LEVEL,
        _ => SQL_SEMANTICS_V3_LEVEL,
    }
}

/// The rules version of new statements: the configured one, or the latest, as far as every broker
/// supports it. With a newer one, some brokers would compute different results.
pub(super) fn default_rules(server: &Server) -> u32 {
    let configured = server.config().leat_sql_default_rules.unwrap_or(LATEST_RULES_VERSION);
    (1..=configured).rfind(|rules| level_of(*rules) <= server.image().level()).unwrap_or(1)
}

/// Applies `SET`, or `UNSET` if there is no value.
pub(super) fn set(session: &mut Overrides, name: &str, value: Option<&String>) {
    match value {
        Some(value) => session.insert(name.to_owned(), value.clone()),
        None => session.remove(name),
    };
}

/// Rejects a feature that some broker of the cluster may not support.
pub(super) fn require_feature_level(server: &Server, required: u32, feature: &str) -> Result<(), Failure> {
    let level = server.image().level();
    if level >= required {
        return Ok(());
    }
    let message = format!(
        "{feature} needs {LEAT_FEATURE_NAME} {required}, and the cluster is at {level}. Once all brokers run this release, \
         `leat cluster upgrade --execute` raises it"
    );
    Err(Failure::new(ErrorKind::Conflict, message))
}

/// Rejects a SQL rules version that some broker of the cluster may not support.
pub(super) fn check_rules(server: &Server, rules: Option<&String>) -> Result<(), Failure> {
    let Some(rules) = rules else { return Ok(()) };
    let setting = format!("'{RULES_SETTING}' = '{rules}'");
    match rules.parse() {
        Ok(version @ 1..=LATEST_RULES_VERSION) => require_feature_level(server, level_of(version), &setting),
        _ => Err(Failure::new(
            ErrorKind::Invalid,
            format!("{setting} is not a version from 1 to {LATEST_RULES_VERSION}"),
        )),
    }
}

/// Rejects a request whose settings name no dialect, which `SET` has not checked.
pub(super) fn check_dialect(settings: &Overrides) -> Result<(), Failure> {
    let Some(name) = settings.get(DIALECT_SETTING).filter(|name| Dialect::from_name(name).is_none()) else {
        return Ok(());
    };
    let message = format!("there is no dialect '{name}': use ksql, flink, standard or postgresql");
    Err(Failure::new(ErrorKind::Invalid, message))
}

/// Rejects a statement that would be stored with something that a broker of the cluster may not know.
fn check_level(
    server: &Server,
    catalog: &Catalog,
    statement: &Statement,
    settings: &Overrides,
    action: &compile::Action,
) -> Result<(), Failure> {
    let session = Session::from_settings(settings.clone());
    if matches!(action, compile::Action::Define { definition, .. } if definition.owns_topic) {
        require_feature_level(server, INTEGRITY_LEVEL, "CREATE TABLE without WITH")?;
    }
    // Below that level, only queries and the streams that they infer have the graph engine.
    if server.image().level() < INTEGRITY_LEVEL
        && !session.corrections().has_logical_types
        && let Some(feature) = compile::level_4::newer_feature(statement, action, &catalog.definitions, &session)
    {
        return require_feature_level(server, INTEGRITY_LEVEL, &feature);
    }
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

/// The remedy for a statement that is refused only because it is planned as in an earlier release.
fn level_remedy(server: &Server, catalog: &Catalog, statement: &Statement, settings: &Overrides) -> Option<String> {
    let mut settings = settings.clone();
    if settings
        .insert(ENGINE_SETTING.to_owned(), GRAPH_ENGINE.to_owned())
        .is_some_and(|old| old != compile::CONVERTED_ENGINE)
    {
        return None;
    }
    compile::compile(statement, &catalog.definitions, &Session::from_settings(settings)).ok()?;
    match require_feature_level(server, INTEGRITY_LEVEL, "The statement") {
        Err(level) => Some(format!("{}.", level.message)),
        Ok(()) => predecessor(server, catalog, &statement.kind).map(|old| match old.topics {
            Some(_) => {
                "It continues with the state of an earlier release: start anew with START FROM EARLIEST.".to_owned()
            }
            None => format!("{} keeps the SQL of an earlier release: drop it, and create it again.", old.name),
        }),
    }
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
    let compile = if until_end { compile::compile_until_end } else { compile::compile };
    let mut session = Session::from_settings(settings.clone());
    let compiled = compile::infer_parameters(&statement.parameters, || {
        compile::with_current_time(
            statement,
            &session,
            leat_node::clock::now_ms(),
            super::query::is_continuous,
            |session| compile(statement, &catalog.definitions, session),
        )
    });
    let (compiled, parameters) = compiled.map_err(|error| {
        let (failure, rules) = (Failure::from(error), rules_version(settings));
        if let Some(remedy) = level_remedy(server, catalog, statement, settings) {
            return failure.with_hint(&remedy);
        }
        session.set(RULES_SETTING, Some(&GRAPH_RULES_VERSION.to_string()));
        if rules >= GRAPH_RULES_VERSION || compile(statement, &catalog.definitions, &session).is_err() {
            return failure;
        }
        let remedy = match require_feature_level(server, SQL_SEMANTICS_V3_LEVEL, "That") {
            Err(level) => level.message,
            Ok(()) if inherited_rules(server, catalog, &statement.kind) == Some(rules) => format!(
                "It inherits version {rules} from the state that it continues with: start anew with START FROM EARLIEST"
            ),
            Ok(()) if default_rules(server) < GRAPH_RULES_VERSION => format!(
                "The broker has leat.sql.default.rules={}: SET '{RULES_SETTING}' = '{GRAPH_RULES_VERSION}'",
                default_rules(server)
            ),
            Ok(()) => format!("The session has set version {rules}: UNSET '{RULES_SETTING}'"),
        };
        failure.with_hint(&format!("The statement needs rules version {GRAPH_RULES_VERSION}. {remedy}."))
    })?;
    check_level(server, catalog, statement, settings, &compiled.action)?;
    Ok((check_history(server, statement, compiled)?, parameters))
}

/// Only graphs know the option `history`, and only from its feature level.
fn check_history(server: &Server, statement: &Statement, mut compiled: Compiled) -> Result<Compiled, Failure> {
    match (&statement.kind, &compiled.action) {
        (StatementKind::Define(define), compile::Action::Define { definition, .. })
            if definition.unordered_history || define.settings.iter().any(|option| option.name == "history") =>
        {
            require_feature_level(server, INTEGRITY_LEVEL, "The option history")?;
        }
        (_, compile::Action::Create { plan, .. } | compile::Action::Insert { plan, .. })
            if plan.graph().is_none() && plan.sources().any(|source| source.unordered_history) =>
        {
            compiled
                .notices
                .push("The linear engine ignores history='unordered', so existing rows can be late.".to_owned());
        }
        _ => {}
    }
    Ok(compiled)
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
            || RELEASE_SETTINGS.contains(&name)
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
        let is_logical = server.image().level() >= INTEGRITY_LEVEL && !named.is_plain();
        let type_text = if is_logical { named.to_string() } else { named.data_type().to_string() };
        settings.insert(format!("{TYPE_PREFIX}{name}"), type_text);
    }
    // `ALTER` passes the stored settings, whose functions stay as they are.
    for (name, function) in catalog.definitions.functions.settings_for(statement) {
        settings.entry(name).or_insert(function);
    }
    if !settings.contains_key(RULES_SETTING) {
        let rules = inherited_rules(server, catalog, &statement.kind).unwrap_or_else(|| default_rules(server));
        if rules > 1 {
            settings.insert(RULES_SETTING.to_owned(), rules.to_string());
        }
    }
    let release = match predecessor(server, catalog, &statement.kind) {
        // Its readers would refuse another plan.
        Some(old) if repeats_view(statement, &old) && !settings.contains_key(DIALECT_SETTING) => release_of(old),
        _ if matches!(statement.kind, StatementKind::Define(_)) && rules_version(&settings) < GRAPH_RULES_VERSION => {
            Overrides::new()
        }
        _ => release(server, catalog, &statement.without_explain().kind, session),
    };
    settings.extend(release);
    let continued = predecessor(server, catalog, &statement.kind).filter(|old| old.topics.is_some());
    let is_inherited =
        |name: &str| [JOIN_ORDER_SETTING, compile::RESOLVES_SETTING, compile::RELEASED_TYPES_SETTING].contains(&name);
    settings.extend(continued.into_iter().flat_map(|old| old.settings).filter(|(name, _)| is_inherited(name)));
    settings
}

/// Chooses the engine of a pipeline that starts without state. Its stored text keeps its revision.
pub(super) fn mark_new_pipeline(server: &Server, settings: &mut Overrides) {
    settings.extend(current_release(server).remove_entry(ENGINE_SETTING));
}

/// The latest [`RELEASE_SETTINGS`] that every broker supports.
fn current_release(server: &Server) -> Overrides {
    let settings = [
        (INTEGRITY_LEVEL, ENGINE_SETTING, GRAPH_ENGINE.to_owned()),
        (SQL_REVISION_LEVEL, REVISION_SETTING, LATEST_REVISION.to_string()),
    ];
    let supported = settings.into_iter().filter(|(level, ..)| server.image().level() >= *level);
    supported.map(|(_, name, value)| (name.to_owned(), value)).collect()
}

fn release_of(statement: leat_metadata::Statement) -> Overrides {
    statement.settings.into_iter().filter(|(name, _)| RELEASE_SETTINGS.contains(&name.as_str())).collect()
}

/// The [`RELEASE_SETTINGS`] of a statement. A pipeline is planned like the state that it continues with.
fn release(server: &Server, catalog: &Catalog, kind: &StatementKind, session: &Overrides) -> Overrides {
    let continuing = |old| match old {
        Some(old) => release_of(old),
        None if session.contains_key(RELEASED_PLANS_VARIABLE) => Overrides::new(),
        None => current_release(server),
    };
    match kind {
        // A query stores nothing, so its engine needs no feature level.
        StatementKind::Select(_) | StatementKind::AssertRow(_) | StatementKind::InsertValues { .. } => {
            current_release(server).into_iter().chain([(ENGINE_SETTING.to_owned(), GRAPH_ENGINE.to_owned())]).collect()
        }
        // The columns of an undeclared topic are those that a pipeline would get.
        StatementKind::Describe { .. }
        | StatementKind::ShowCreate { .. }
        | StatementKind::Connector(_)
        | StatementKind::Function(_) => current_release(server),
        StatementKind::CreateAs(create) if create.is_materialized_view => current_release(server),
        // A replacement keeps the types that its readers know.
        StatementKind::Define(_) => continuing(predecessor(server, catalog, kind)),
        StatementKind::CreateAs(_) | StatementKind::InsertSelect { .. } => {
            continuing(predecessor(server, catalog, kind).filter(|old| old.topics.is_some()))
        }
        _ => Overrides::new(),
    }
}

/// The rules version of the state that a statement continues with.
pub(super) fn inherited_rules(server: &Server, catalog: &Catalog, kind: &StatementKind) -> Option<u32> {
    predecessor(server, catalog, kind).map(|old| rules_version(&old.settings))
}

/// Whether a statement defines a view with the text that it already has.
fn repeats_view(statement: &Statement, old: &leat_metadata::Statement) -> bool {
    let [new_words, old_words] = [&statement.text[..], &old.text[..]]
        .map(|text| text.split_whitespace().skip_while(|word| !word.eq_ignore_ascii_case("VIEW")));
    old.is_virtual_view() && new_words.eq(old_words)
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
pub(super) fn unknown_settings(settings: &Overrides) -> Vec<String> {
    let unknown = settings.keys().filter(|name| !is_known(name));
    unknown.map(|name| format!("There is no setting '{name}', so it is ignored. SHOW PROPERTIES lists them.")).collect()
}
