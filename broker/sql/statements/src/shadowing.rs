//! Applies the rules of [`leat_sql_catalog::names`] to a statement, so that no user's definition
//! shadows a topic for others without permission.

use std::sync::Arc;

use leat_config::Overrides;
use leat_metadata::ErrorKind;
use leat_planner::compile::{Action, Aliases, Compiled, Definition};
use leat_planner::sql::{Statement, StatementKind};
use leat_sql_catalog::CatalogError;
use leat_sql_catalog::names::{Shadow, declaration, needs_qualified_name};
use leat_sql_runtime::Catalog;

use super::Failure;
use super::authorization::SqlAuthorizer;
use super::define::kind_name;

/// Hides the definitions that would take the place of the topics which a statement reads or writes.
/// Returns a notice for each.
pub(super) fn hide_shadows(
    authorizer: &SqlAuthorizer<'_>,
    catalog: &mut Arc<Catalog>,
    statement: &Statement,
) -> Result<Vec<String>, Failure> {
    let names = match &statement.kind {
        // An administrator inspects the definition before dropping it.
        StatementKind::ShowCreate { .. } => Vec::new(),
        StatementKind::Advance { stream, .. } => vec![stream],
        kind => kind.source_names(),
    };
    let mut notices = Vec::new();
    for written in names {
        let shadow = authorizer.with_auth_context(|auth| catalog.ignored_definition(auth, written));
        let Some(Shadow { name, owner, topic, .. }) = shadow else { continue };
        Arc::make_mut(catalog).hide(&name);
        // A stored statement is compiled again with all definitions, and would then get the hidden one.
        if catalog.definitions.find(written).is_some() {
            return Err(CatalogError::NameTaken { name, owner }.into());
        }
        notices.push(format!(
            "{name} means topic {topic}. The definition of that name is ignored, because its owner {owner} may not \
             create that topic."
        ));
    }
    Ok(notices)
}

/// Gives a declaration a qualified name, if it may not have the one in its statement.
pub(super) fn qualify_if_needed(
    authorizer: &SqlAuthorizer<'_>,
    catalog: &Catalog,
    statement: &Statement,
    compiled: &mut Compiled,
    settings: &mut Overrides,
) -> Result<(), Failure> {
    let name = match (&statement.kind, &compiled.action) {
        (StatementKind::Define(define), Action::Define { already_exists: false, .. }) => &define.name,
        (StatementKind::CreateAs(create), _) => &create.name,
        _ => return Ok(()),
    };
    if let Some(qualified) = catalog.definitions.aliases.resolve(name)
        && declaration(&compiled.action).is_none()
    {
        let message = format!("{} means {qualified}: drop that first, or choose another name", name.text);
        return Err(Failure::new(ErrorKind::AlreadyExists, message));
    }
    let topic =
        authorizer.with_auth_context(|auth| needs_qualified_name(auth, catalog, &compiled.action).map(str::to_owned));
    if let (Some(topic), Action::Define { definition, replaces, .. }) = (topic, &mut compiled.action) {
        settings.extend(qualify(authorizer, definition));
        *replaces = false;
        compiled.notices.push(format!(
            "{} {} has this name only for you. Declaring it for all users needs the permission to create topic {topic}.",
            kind_name(definition),
            definition.declared_name()
        ));
    }
    Ok(())
}

/// Qualifies a definition by the client's user, and returns the settings of the statements that name it.
pub(super) fn qualify(authorizer: &SqlAuthorizer<'_>, definition: &mut Definition) -> Vec<(String, String)> {
    let principal = authorizer.session.caller().client().principal;
    definition.qualify(principal.strip_prefix("User:").unwrap_or(principal));
    Aliases::of([&*definition]).settings_for(definition.declared_name())
}
