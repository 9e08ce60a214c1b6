//! Who decides what a name means. All users share one namespace with the topics, so a definition may
//! stand for a topic's name only if its owner may create or alter that topic, or writes it.
//!
//! A declaration by anyone else gets a qualified name. But its author may be unable to see the topic,
//! or the topic may come later, so [`crate::shadows`] checks each use of a name too.

use leat_authorizer::can_define_name;
use leat_metadata::acl::Operation::{Create, Read, Write};
use leat_metadata::{Image, QUALIFIED_NAMES_LEVEL};
use leat_plan::ColumnOrigin;
use leat_planner::compile::{Action, COUNTS_SUFFIX, Definition, DefinitionColumn, JOINED_SUFFIX, OPERATORS_SUFFIX};

use super::stored::{FUNCTION_NAME_PREFIX, TYPE_NAME_PREFIX};
use super::{AuthContext, Catalog, CatalogError, Denial, authorize_change};

impl AuthContext<'_> {
    pub(crate) fn can_define(self, name: &str) -> bool {
        can_define_name(self.config, self.image, self.client, name)
    }

    /// Whether the client may declare a topic under its own name: it controls the rows anyway.
    pub(crate) fn can_read_and_write(self, topic: &str) -> bool {
        [Read, Write].into_iter().all(|operation| self.require(operation, topic).is_ok())
    }
}

/// The topics that a name can refer to if it has no quotes.
pub(crate) fn topics_named<'a>(image: &'a Image, name: &str) -> impl Iterator<Item = &'a str> {
    image.topics().map(|topic| &*topic.name).filter(move |topic| topic.eq_ignore_ascii_case(name))
}

/// A topic whose name a new definition would take without permission. Topics that the client may not
/// describe do not count, since the outcome would reveal them.
fn foreign_topic<'a>(auth: AuthContext<'a>, catalog: &Catalog, action: &Action) -> Option<&'a str> {
    let definition = new_definition(action)?;
    let old = catalog.definitions.get(&definition.name);
    let is_exempt = |topic: &str| match declaration(action) {
        Some(_) if definition.topic == topic && auth.can_read_and_write(topic) => true,
        // An inferred stream is only in the catalog of its statement until it is stored.
        Some(_) => old.is_some_and(|old| only_adds_fields(old, definition)) && catalog.find(&definition.name).is_ok(),
        None => old.is_some() || (definition.topic == topic && auth.require(Write, topic).is_ok()),
    };
    topics_named(auth.image, &definition.name)
        .find(|topic| !auth.can_define(topic) && auth.can_describe(topic) && !is_exempt(topic))
}

/// Whether a declaration is unchanged, except for further fields of the value.
fn only_adds_fields(old: &Definition, new: &Definition) -> bool {
    let is_field = |it: &DefinitionColumn| it.computed.is_none() && matches!(it.origin, ColumnOrigin::Value(_));
    new.columns.strip_prefix(&old.columns[..]).is_some_and(|added| added.iter().all(is_field))
        && *old == Definition { columns: old.columns.clone(), ..new.clone() }
}

/// The stream, table or view that a statement creates or replaces.
pub fn new_definition(action: &Action) -> Option<&Definition> {
    match action {
        Action::Define { definition, already_exists: false, .. }
        | Action::DefineView { definition, already_exists: false, .. }
        | Action::Create { definition, already_exists: false, .. } => Some(definition),
        _ => None,
    }
}

/// The stream or table that a statement declares over a topic which does not belong to it. Only these
/// can have a qualified name, since all other definitions name topics after themselves.
pub fn declaration(action: &Action) -> Option<&Definition> {
    new_definition(action).filter(|it| matches!(action, Action::Define { .. }) && !it.owns_topic)
}

/// The topic whose name a declaration may not take, if a qualified name is the remedy.
pub fn needs_qualified_name<'a>(auth: AuthContext<'a>, catalog: &Catalog, action: &Action) -> Option<&'a str> {
    let definition = declaration(action).filter(|_| auth.image.level() >= QUALIFIED_NAMES_LEVEL)?;
    foreign_topic(auth, catalog, action).filter(|_| authorize_reuse(auth, catalog, definition).is_ok())
}

/// Checks that the client may use the name that a statement defines.
pub(crate) fn authorize_name(auth: AuthContext<'_>, catalog: &Catalog, action: &Action) -> Result<(), Denial> {
    let Some(definition) = new_definition(action) else { return Ok(()) };
    authorize_reuse(auth, catalog, definition)?;
    let Some(topic) = foreign_topic(auth, catalog, action) else { return Ok(()) };
    // Without qualified names, a reader's script must still be able to declare the topic's own fields.
    let is_plain =
        declaration(action).is_some_and(|it| it.topic == topic && it.columns.iter().all(|it| it.computed.is_none()));
    match is_plain && auth.image.level() < QUALIFIED_NAMES_LEVEL {
        true => Ok(()),
        false => auth.require(Create, topic).map_err(Denial::TopicName),
    }
}

/// Checks that a name is unused, or that the client may change the statement that has it. An exact
/// match takes precedence, so a new spelling would take the name from those who write it that way.
fn authorize_reuse(auth: AuthContext<'_>, catalog: &Catalog, definition: &Definition) -> Result<(), Denial> {
    let (name, is_qualified) = (&definition.name, definition.alias.is_some());
    let exists = catalog.visible().any(|it| it.statement.name == *name);
    let is_restricted = !exists && !is_qualified && !auth.can_define(name);
    if catalog.is_hidden(name) || (is_restricted && is_generated_name(name)) {
        return Err(CatalogError::NameInUse { name: name.clone() }.into());
    }
    let is_affected = |other: &str| other == name || (is_restricted && other.eq_ignore_ascii_case(name));
    let mut affected = catalog.visible().filter(|it| is_affected(&it.statement.name));
    Ok(affected.try_for_each(|it| authorize_change(auth, Some(catalog), &it.statement))?)
}

/// Whether the broker derives such names from those of other objects.
fn is_generated_name(name: &str) -> bool {
    name.contains('@')
        || [COUNTS_SUFFIX, OPERATORS_SUFFIX, JOINED_SUFFIX].iter().any(|it| name.to_ascii_lowercase().ends_with(it))
        || [FUNCTION_NAME_PREFIX, TYPE_NAME_PREFIX].iter().any(|it| name.starts_with(it))
}
