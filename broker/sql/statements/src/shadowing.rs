//! Applies the rules of [`leat_sql_catalog::names`] and [`leat_sql_catalog::shadows`] to a statement,
//! so that no user's definition shadows a topic for others without permission.

use std::sync::Arc;

use leat_config::Overrides;
use leat_metadata::ErrorKind;
use leat_planner::compile::{ALIAS_PREFIX, Action, Aliases, Compiled, Definition};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{Identifier, ObjectKind, Statement, StatementKind};
use leat_sql_catalog::CatalogError;
use leat_sql_catalog::names::{declaration, needs_qualified_name};
use leat_sql_catalog::shadows::Shadow;
use leat_sql_runtime::Catalog;

use super::Failure;
use super::authorization::SqlAuthorizer;
use super::define::kind_name;
use super::infer::stored_streams;

/// Changes the catalog so that the names of a statement mean what its client expects, or fails if they
/// cannot. Returns a notice for each name that means something else to another user involved.
pub(super) fn resolve_names(
    authorizer: &SqlAuthorizer<'_>,
    catalog: &mut Arc<Catalog>,
    statement: &Statement,
) -> Result<Vec<Notice>, Failure> {
    stored_streams::select(authorizer, catalog, statement);
    let (names, target) = match &statement.kind {
        // These reach an ignored definition, so that it can be removed. With a schema, an alias does not hide it.
        StatementKind::ShowCreate { name, .. } | StatementKind::Drop { name, .. } => {
            if name.schema.is_some() && catalog.definitions.iter().any(|it| name.matches(&it.name)) {
                Arc::make_mut(catalog).definitions.aliases = Aliases::default();
            }
            let deleted = matches!(
                statement.kind,
                StatementKind::Drop { delete_topic: true, .. }
                    | StatementKind::Drop { kind: ObjectKind::MaterializedView, .. }
            )
            .then_some(name);
            deleted.map_or(Ok(()), |name| check_not_ignored(authorizer, catalog, name))?;
            (Vec::new(), deleted)
        }
        StatementKind::Advance { stream, .. } => (vec![stream], Some(stream)),
        kind => (kind.source_names(), kind.insert_target()),
    };
    let predecessor = super::settings::predecessor(authorizer.server, catalog, &statement.kind);
    let predecessor = predecessor.filter(|old| authorizer.can_alter(old));
    let mut notices = predecessor.map_or_else(Vec::new, |old| alias_notices(catalog, &old));
    for written in names {
        while let Some(shadow) = authorizer.with_auth_context(|auth| catalog.shadow(auth, written)) {
            notices.extend(Some(notice(&shadow)).filter(|notice| !notices.contains(notice)));
            if shadow.is_in_effect {
                break;
            }
            Arc::make_mut(catalog).hide(&shadow.name);
        }
        check_unambiguous(catalog, statement, written)?;
    }
    target.map_or(Ok(()), |name| authorizer.with_auth_context(|auth| catalog.check_target(auth, name)))?;
    Ok(notices)
}

fn notice(Shadow { name, owner, topic, is_in_effect }: &Shadow) -> Notice {
    let effect = if *is_in_effect { "decides the columns of" } else { "is ignored, and the name means" };
    Notice::new(
        Code::NameResolution,
        format!(
            "The definition {name} {effect} topic {topic}, which its owner {owner} may not create. See `leat doctor`."
        ),
    )
}

/// For a statement that changes a definition, and cannot apply to the topic of its name instead.
pub(super) fn check_not_ignored(
    authorizer: &SqlAuthorizer<'_>,
    catalog: &Catalog,
    name: &Identifier,
) -> Result<(), CatalogError> {
    let shadow = authorizer.with_auth_context(|auth| catalog.shadow(auth, name));
    shadow.filter(|it| !it.is_in_effect).map_or(Ok(()), |shadow| Err(shadow.into()))
}

/// A stored statement is compiled again with the hidden definitions, so none may capture its names.
fn check_unambiguous(catalog: &Catalog, statement: &Statement, written: &Identifier) -> Result<(), Failure> {
    // A replacement is compiled at the position of the original, where even an exact match may be missing.
    let is_replacement = match &statement.kind {
        StatementKind::CreateAs(create) => create.or_replace,
        StatementKind::InsertSelect { .. } => false,
        _ => return Ok(()),
    };
    let Some(found) = catalog.definitions.find(written).filter(|it| it.alias.is_none()) else { return Ok(()) };
    let mut all = catalog.all_including_hidden().filter_map(|entry| entry.definition());
    if (is_replacement || found.name != written.text)
        && all.any(|other| written.matches(&other.name) && catalog.definitions.get(&other.name).is_none())
    {
        let message = format!("'{}' matches several names: write \"{}\" in quotes", written.text, found.name);
        return Err(Failure::new(ErrorKind::Invalid, message));
    }
    Ok(())
}

/// Checks the name that a statement defines. A declaration that may not have it gets a qualified one.
pub(super) fn assign_name(
    authorizer: &SqlAuthorizer<'_>,
    catalog: &Catalog,
    statement: &Statement,
    compiled: &mut Compiled,
    settings: &mut Overrides,
) -> Result<(), Failure> {
    let name = match &statement.kind {
        StatementKind::Define(define) => &define.name,
        StatementKind::CreateAs(create) => &create.name,
        _ => return Ok(()),
    };
    authorizer.with_auth_context(|auth| catalog.check_existing(auth, name, &statement.text, &compiled.action))?;
    if let Some(old) = catalog.definitions.find(name).filter(|old| old.alias.is_some())
        && !matches!(compiled.action, Action::Define { already_exists: true, .. })
        && declaration(&compiled.action).is_none_or(|new| new.alias.is_none())
    {
        let message = format!(
            "{} can only be replaced by its owner's declaration of {}: drop it first, or choose another name",
            old.name,
            old.declared_name()
        );
        return Err(Failure::new(ErrorKind::AlreadyExists, message));
    }
    let topic =
        authorizer.with_auth_context(|auth| needs_qualified_name(auth, catalog, &compiled.action).map(str::to_owned));
    if let (Some(topic), Action::Define { definition, replaces, .. }) = (topic, &mut compiled.action) {
        settings.extend(qualify(authorizer, definition));
        if std::mem::take(replaces) {
            let name = definition.declared_name();
            compiled.notices.push(Notice::new(Code::NameResolution, format!(
                "The earlier {name} remains, as public.{name} in DROP. Its pipelines and views use it until they are \
                 replaced."
            )));
        }
        compiled.notices.push(Notice::new(
            Code::NameResolution,
            format!(
                "{} {} has this name only for you. To share it, drop it, and declare it with the permission to create \
                 topic {topic}.",
                kind_name(definition),
                definition.declared_name()
            ),
        ));
    }
    Ok(authorizer.with_auth_context(|auth| catalog.check_spellings(auth, &compiled.action))?)
}

/// Says what the aliases in a stored statement mean, except for those that the client has too.
pub(super) fn alias_notices(catalog: &Catalog, stored: &leat_metadata::Statement) -> Vec<Notice> {
    let own = Overrides::from_iter(catalog.definitions.aliases.settings_for(&stored.text));
    let others = stored.settings.iter().filter(|(setting, user)| own.get(*setting) != Some(*user));
    let notice = |(setting, user): (&String, &String)| {
        let alias = setting.strip_prefix(ALIAS_PREFIX)?;
        Some(Notice::new(
            Code::NameResolution,
            format!("In the stored statement of {}, {alias} means \"{alias}@{user}\".", stored.name),
        ))
    };
    others.filter_map(notice).collect()
}

/// Qualifies a definition by the client's user, and returns the settings of the statements that name it.
pub(super) fn qualify(authorizer: &SqlAuthorizer<'_>, definition: &mut Definition) -> Vec<(String, String)> {
    let principal = authorizer.session.caller().client().principal;
    definition.qualify(principal.strip_prefix("User:").unwrap_or(principal));
    Aliases::of([&*definition]).settings_for(definition.declared_name())
}
