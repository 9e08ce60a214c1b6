//! Keeps the scripts of release 0.2.0 working where nobody has chosen a rules version: a statement
//! that version 3 refuses falls back to version 2, and one that writes other records gets a notice.
//!
//! A fallback is stored exactly like a statement after `SET 'rules' = '2'`, so every release compiles
//! it alike.

mod dry_run;

pub(super) use self::dry_run::later_refusals;

use std::sync::Arc;

use leat_config::Overrides;
use leat_metadata::{ErrorKind, VIEW_SETTING};
use leat_node::server::Server;
use leat_planner::compile::edition::{LATEST_RULES_VERSION, RULES_SETTING, rules_version};
use leat_planner::compile::{self, Action, Definition, JOINED_SUFFIX, Session, version_2};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, Statement, StatementKind};
use leat_sql_catalog::{query_topics, types_of};
use leat_sql_runtime::{Catalog, CatalogEntry, ORPHANED_SETTING};

use crate::Failure;
use crate::authorization::SqlAuthorizer;

/// How long a query waits for the pipeline of a view, which under version 2 would have been running.
const VIEW_WAIT: &str = "60 s";

/// How a statement runs under version 2.
pub(super) struct Fallback {
    pub(super) settings: Overrides,
    /// The catalog in which `view` is already a pipeline.
    pub(super) catalog: Arc<Catalog>,
    /// The inlined view that the statement inserts into, with the settings of version 2.
    pub(super) view: Option<leat_metadata::Statement>,
    pub(super) notice: Notice,
}

/// Whether a statement has version 3 only by default: neither the session nor the broker has set it,
/// and the statement does not continue with the state of a pipeline.
pub(super) fn is_default(server: &Server, catalog: &Catalog, statement: &Statement, session: &Overrides) -> bool {
    let has_state = || match &statement.without_explain().kind {
        StatementKind::CreateAs(create) if create.query.start.is_none() => {
            catalog.pipelines().any(|entry| create.name.matches(&entry.statement.name))
        }
        StatementKind::Define(_) => false,
        _ => true,
    };
    !crate::edition::is_chosen(server, session)
        && !session.contains_key(leat_planner::compile::DIALECT_SETTING)
        && crate::edition::inherited_rules(server, catalog, &statement.kind)
            .is_none_or(|rules| rules == LATEST_RULES_VERSION && !has_state())
}

/// Falls back after version 3 has refused this statement, or a later one that depends on it.
///
/// # Errors
/// Returns `refusal` if version 2 does not run the statement correctly.
pub(super) fn fall_back(
    authorizer: &SqlAuthorizer<'_>,
    mut catalog: Arc<Catalog>,
    statement: &Statement,
    settings: &Overrides,
    refusal: Failure,
) -> Result<Fallback, Failure> {
    if refusal.kind() != ErrorKind::Invalid {
        return Err(refusal);
    }
    let target = statement.without_explain().kind.insert_target().and_then(|name| catalog.definitions.find(name));
    let target = target.and_then(|it| catalog.find(&it.name).ok()).filter(|entry| entry.is_view()).cloned();
    let view = target.map(|entry| as_pipeline(authorizer, &mut catalog, &entry, &refusal)).transpose()?;
    let session = Session::from_settings(settings.clone());
    let Some(fallback) = version_2::fallback(statement, &catalog.definitions, &session) else {
        return Err(explain_missing_join(&catalog, statement, refusal));
    };
    let mut notice = format!(
        "This statement follows rules version 2, because version 3 refuses line {}: {}.",
        refusal.line.max(statement.at.line),
        refusal.message.trim_end_matches('.')
    );
    if !fallback.ignored.is_empty() {
        notice += &format!(" Version 2 ignores {}.", fallback.ignored.join(" and "));
    }
    for view in inlined_views(&catalog.definitions, statement) {
        notice += &format!(
            " It reads ({}) from the topic of the view {}, including any earlier records, \
             and a pipeline of version 3 keeps writing that topic.",
            column_names(view),
            view.name
        );
    }
    if fallback.has_table_join {
        notice += " Its join is a lookup: a change of the table does not update earlier results.";
    }
    if let Some(view) = view.as_ref().and_then(|view| catalog.definitions.get(&view.name)) {
        let columns = column_names(view);
        notice += &format!(" The view {} becomes a pipeline of version 2, whose columns are ({columns}).", view.name);
    }
    notice += &format!(" SET '{RULES_SETTING}' = '2' or '3' chooses a version.");
    let mut settings = fallback_settings(settings);
    if query_topics(&fallback.action).into_iter().any(|topic| catalog.find(topic).is_ok_and(CatalogEntry::is_view)) {
        settings.entry("wait".to_owned()).or_insert_with(|| VIEW_WAIT.to_owned());
    }
    Ok(Fallback { settings, catalog, view, notice: Notice::new(Code::Compatibility, notice) })
}

/// The views of version 3 that a statement names.
fn inlined_views<'a>(catalog: &'a compile::Catalog, statement: &'a Statement) -> impl Iterator<Item = &'a Definition> {
    let names = statement.kind.source_names().into_iter();
    names.filter_map(|name| catalog.find(name)).filter(|it| it.view.is_some())
}

fn column_names(definition: &Definition) -> String {
    Vec::from_iter(definition.columns.iter().map(|column| column.name.as_str())).join(", ")
}

/// Puts the pipeline of version 2 in place of an inlined view, in this catalog alone.
fn as_pipeline(
    authorizer: &SqlAuthorizer<'_>,
    catalog: &mut Arc<Catalog>,
    entry: &CatalogEntry,
    refusal: &Failure,
) -> Result<leat_metadata::Statement, Failure> {
    let view = &*entry.statement;
    let mut statement = sql::parse_with(&view.text, &types_of(&view.settings))?.pop().ok_or_else(|| refusal.clone())?;
    if let StatementKind::CreateAs(create) = &mut statement.kind {
        (create.or_replace, create.if_not_exists) = (true, false);
    }
    let settings = fallback_settings(&view.settings);
    let fallback = version_2::fallback(&statement, &catalog.definitions, &Session::from_settings(settings.clone()));
    let Some(Action::Create { definition, upstream_join, .. }) = fallback.map(|it| it.action) else {
        return Err(refusal.clone());
    };
    // A running pipeline cannot change its version, and one that has inlined the view would miss
    // the inserted rows. The view keeps its statement number, so no join pipeline can precede it.
    let is_unused =
        view.is_virtual_view() && !view.settings.contains_key(ORPHANED_SETTING) && catalog.dependents(view).is_empty();
    if !is_unused || upstream_join.is_some() || !authorizer.can_alter(view) {
        return Err(refusal.clone().with_hint(&recreation_hint("A view accepts rows", &view.name)));
    }
    Arc::make_mut(catalog).definitions.put(definition);
    Ok(leat_metadata::Statement { settings, ..view.clone() })
}

/// Adds the remedy if a statement names the join pipeline that a pipeline of version 3 does not have.
fn explain_missing_join(catalog: &Catalog, statement: &Statement, refusal: Failure) -> Failure {
    let names = statement.kind.source_names().into_iter();
    let mut entries = names.filter_map(|name| catalog.pipeline_or_view(name.text.split_once(JOINED_SUFFIX)?.0).ok());
    match entries.find(|entry| rules_version(&entry.statement.settings) >= LATEST_RULES_VERSION) {
        Some(entry) => refusal.with_hint(&recreation_hint("A join has its own pipeline", &entry.statement.name)),
        None => refusal,
    }
}

fn recreation_hint(feature: &str, name: &str) -> String {
    format!("{feature} only under rules version 2: drop {name}, and create it again after SET '{RULES_SETTING}' = '2'.")
}

/// The settings with which a statement falls back.
pub(super) fn fallback_settings(settings: &Overrides) -> Overrides {
    let mut settings = settings.clone();
    settings.insert(RULES_SETTING.to_owned(), "2".to_owned());
    settings.remove(VIEW_SETTING);
    settings
}

/// The notice for a statement of version 3 whose records differ from those of version 2, on a cluster
/// that has statements of earlier versions. A query never gets one:
/// released clients take a notice of a pull query for a timeout.
pub(super) fn difference_notice(
    authorizer: &SqlAuthorizer<'_>,
    catalog: &Catalog,
    statement: &Statement,
    settings: &Overrides,
    action: &Action,
) -> Option<Notice> {
    catalog.visible().find(|entry| rules_version(&entry.statement.settings) < LATEST_RULES_VERSION)?;
    let (image, session) = (authorizer.server.image(), Session::from_settings(settings.clone()));
    let partition_count =
        |name: &str| image.topic(name).filter(|_| authorizer.can_describe(name)).map(|topic| topic.partition_count());
    let differences = version_2::differences(statement, action, &catalog.definitions, &session, &partition_count);
    (!differences.is_empty()).then(|| {
        Notice::new(
            Code::Compatibility,
            format!("Unlike in Leat 0.2, {}. SET '{RULES_SETTING}' = '2' writes as before.", differences.join("; ")),
        )
    })
}
