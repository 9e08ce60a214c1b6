//! Chooses the edition of SQL that a statement is compiled and stored with: the latest one, or that
//! of the state which the statement continues with.

use leat_config::Overrides;
use leat_metadata::{ErrorKind, SQL_REVISION_LEVEL};
use leat_node::server::Server;
use leat_planner::compile::edition::{
    CONVERTED_ENGINE, ENGINE_SETTING, GRAPH_ENGINE, LATEST_REVISION, LATEST_RULES_VERSION, LINEAR_ENGINE,
    REVISION_SETTING, RULES_SETTING, rules_version,
};
use leat_planner::compile::{Corrections, DIALECT_SETTING};
use leat_planner::sql::{Statement, StatementKind};
use leat_sql_runtime::Catalog;

use super::Failure;
use super::settings::predecessor;

/// Tests define this variable to create the pipelines of earlier releases.
const RELEASED_PLANS_VARIABLE: &str = "${released_plans}";

/// The part of an edition that only the broker sets.
const RELEASE_SETTINGS: [&str; 2] = [ENGINE_SETTING, REVISION_SETTING];

/// The rules version of new statements.
pub(super) fn default_rules(server: &Server) -> u32 {
    server.config().leat_sql_default_rules.unwrap_or(LATEST_RULES_VERSION)
}

/// Whether the session or the broker's configuration has chosen a rules version.
pub(super) fn is_chosen(server: &Server, session: &Overrides) -> bool {
    session.contains_key(RULES_SETTING) || server.config().leat_sql_default_rules.is_some()
}

/// The rules version of the state that a statement continues with.
pub(super) fn inherited_rules(server: &Server, catalog: &Catalog, kind: &StatementKind) -> Option<u32> {
    predecessor(server, catalog, kind).map(|old| rules_version(&old.settings))
}

/// Rejects a request whose settings name no rules version, which `SET` has not checked.
pub(super) fn check_rules(settings: &Overrides) -> Result<(), Failure> {
    match settings.get(RULES_SETTING) {
        Some(rules) if !matches!(rules.parse(), Ok(1..=LATEST_RULES_VERSION)) => Err(Failure::new(
            ErrorKind::Invalid,
            format!("'{RULES_SETTING}' = '{rules}' is not a version from 1 to {LATEST_RULES_VERSION}"),
        )),
        _ => Ok(()),
    }
}

/// Adds a statement's edition to its `settings`. A rules version of the session takes precedence.
pub(super) fn choose(
    server: &Server,
    catalog: &Catalog,
    statement: &Statement,
    session: &Overrides,
    settings: &mut Overrides,
) {
    let old = predecessor(server, catalog, &statement.kind);
    let rules = old.as_ref().map_or_else(|| default_rules(server), |old| rules_version(&old.settings));
    if rules > 1 {
        settings.entry(RULES_SETTING.to_owned()).or_insert_with(|| rules.to_string());
    }
    let continuing = |old: Option<leat_metadata::Statement>| match old {
        Some(old) => old.settings.into_iter().filter(|(name, _)| RELEASE_SETTINGS.contains(&name.as_str())).collect(),
        None if session.contains_key(RELEASED_PLANS_VARIABLE) => Overrides::new(),
        None => current_release(server),
    };
    let is_repeated = old.as_ref().is_some_and(|old| repeats_view(statement, old));
    let release = match &statement.without_explain().kind {
        // Its readers would refuse another plan.
        _ if is_repeated && !settings.contains_key(DIALECT_SETTING) => continuing(old),
        StatementKind::Define(_) if !Corrections::of(settings).uses_binder => Overrides::new(),
        // A replacement keeps the types that its readers know.
        StatementKind::Define(_) => continuing(old),
        StatementKind::CreateAs(create) if create.is_materialized_view => current_release(server),
        StatementKind::CreateAs(_) | StatementKind::InsertSelect { .. } => {
            continuing(old.filter(|old| old.topics.is_some()))
        }
        StatementKind::Select(_)
        | StatementKind::AssertRow(_)
        | StatementKind::InsertValues { .. }
        | StatementKind::Describe { .. }
        | StatementKind::ShowCreate { .. }
        | StatementKind::Connector(_)
        | StatementKind::Function(_) => current_release(server),
        _ => Overrides::new(),
    };
    settings.retain(|name, _| !RELEASE_SETTINGS.contains(&name.as_str()));
    settings.extend(release);
}

/// The latest [`RELEASE_SETTINGS`] that every broker supports.
fn current_release(server: &Server) -> Overrides {
    let mut settings = Overrides::new();
    mark_new_pipeline(&mut settings);
    if server.image().level() >= SQL_REVISION_LEVEL {
        settings.insert(REVISION_SETTING.to_owned(), LATEST_REVISION.to_string());
    }
    settings
}

/// Whether a statement defines a view with the text that it already has.
fn repeats_view(statement: &Statement, old: &leat_metadata::Statement) -> bool {
    let [new_words, old_words] = [&statement.text[..], &old.text[..]]
        .map(|text| text.split_whitespace().skip_while(|word| !word.eq_ignore_ascii_case("VIEW")));
    old.is_virtual_view() && new_words.eq(old_words)
}

/// Chooses the engine of a pipeline that starts without state. Its stored text keeps its revision.
pub(super) fn mark_new_pipeline(settings: &mut Overrides) {
    settings.insert(ENGINE_SETTING.to_owned(), GRAPH_ENGINE.to_owned());
}

/// Keeps a pipeline on the linear engine in every later release.
pub(super) fn mark_linear(settings: &mut Overrides) {
    // A converted pipeline that becomes linear again is one of an earlier release.
    if settings.remove(ENGINE_SETTING).is_some_and(|engine| engine != CONVERTED_ENGINE) {
        settings.insert(ENGINE_SETTING.to_owned(), LINEAR_ENGINE.to_owned());
    }
}

/// Asks for the graph of a linear pipeline's plan.
pub(super) fn mark_converted(settings: &mut Overrides) {
    let engine = if settings.contains_key(ENGINE_SETTING) { GRAPH_ENGINE } else { CONVERTED_ENGINE };
    settings.insert(ENGINE_SETTING.to_owned(), engine.to_owned());
}

/// The edition of a declaration that reads a pipeline's results as they were written.
pub(super) fn of_results(pipeline: &Overrides) -> Overrides {
    let mut settings = Overrides::from([(RULES_SETTING.to_owned(), rules_version(pipeline).to_string())]);
    if Corrections::of(pipeline).has_logical_types {
        mark_new_pipeline(&mut settings);
    }
    settings
}

/// A statement's rules, as `EXPLAIN` shows them.
pub(super) fn describe(settings: &Overrides) -> String {
    match rules_version(settings) {
        LATEST_RULES_VERSION => format!("version {LATEST_RULES_VERSION}, the current one"),
        rules => format!("version {rules}, from the release that created it"),
    }
}

/// The statement that gives a session the latest rules.
pub(super) fn latest_rules_remedy() -> String {
    format!("SET '{RULES_SETTING}' = '{LATEST_RULES_VERSION}'")
}

/// If only a later edition `compiles` a refused statement: why it does not get that, and what to do.
pub(super) fn remedy(
    server: &Server,
    catalog: &Catalog,
    kind: &StatementKind,
    settings: &Overrides,
    compiles: impl Fn(Overrides) -> bool,
) -> Option<String> {
    let compiles_with = |name: &str, value: &str| {
        let mut settings = settings.clone();
        settings.insert(name.to_owned(), value.to_owned());
        compiles(settings)
    };
    if settings.get(ENGINE_SETTING).is_none_or(|engine| engine == CONVERTED_ENGINE)
        && let Some(old) = predecessor(server, catalog, kind)
        && compiles_with(ENGINE_SETTING, GRAPH_ENGINE)
    {
        return Some(match old.topics {
            Some(_) => "It continues with the state of an earlier release: start anew with START FROM EARLIEST.".into(),
            None => format!("{} keeps the SQL of an earlier release: drop it, and create it again.", old.name),
        });
    }
    let rules = rules_version(settings);
    if rules >= LATEST_RULES_VERSION || !compiles_with(RULES_SETTING, &LATEST_RULES_VERSION.to_string()) {
        return None;
    }
    let remedy = if inherited_rules(server, catalog, kind) == Some(rules) {
        format!(
            "It inherits version {rules} from the state that it continues with: start anew with START FROM EARLIEST"
        )
    } else if default_rules(server) < LATEST_RULES_VERSION {
        format!("The broker has leat.sql.default.rules={}: {}", default_rules(server), latest_rules_remedy())
    } else {
        format!("The session has set version {rules}: UNSET '{RULES_SETTING}'")
    };
    Some(format!("The statement needs rules version {LATEST_RULES_VERSION}. {remedy}."))
}
