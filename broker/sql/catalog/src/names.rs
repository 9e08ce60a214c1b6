//! Who decides what a name means. All users share one namespace with the topics, so a definition may
//! stand for a topic's name only if its owner may create or alter that topic, or writes it.
//!
//! A declaration by anyone else gets a qualified name. But its author may be unable to see the topic,
//! or the topic may come later, so each use of a name is checked too.

use leat_authorizer::can_define_name;
use leat_config::Config;
use leat_metadata::acl::Operation::{Create, Write};
use leat_metadata::{Image, QUALIFIED_NAMES_LEVEL};
use leat_planner::compile::{Action, COUNTS_SUFFIX, Definition, DefinitionColumn, JOINED_SUFFIX, OPERATORS_SUFFIX};
use leat_planner::sql::Identifier;

use super::stored::{FUNCTION_NAME_PREFIX, TYPE_NAME_PREFIX};
use super::{
    AuthContext, Catalog, CatalogEntry, CatalogError, Denial, INFERRED_SETTING, ORPHANED_SETTING, authorize_change,
    view_topics,
};

impl AuthContext<'_> {
    fn can_define(self, name: &str) -> bool {
        can_define_name(self.config, self.image, self.client, name)
    }
}

/// The topics that a name can refer to if it has no quotes.
fn topics_named<'a>(image: &'a Image, name: &str) -> impl Iterator<Item = &'a str> {
    image.topics().map(|topic| &*topic.name).filter(move |topic| topic.eq_ignore_ascii_case(name))
}

/// A topic whose name a new definition would take without permission. Topics that the client may not
/// describe do not count, since the outcome would reveal them.
fn foreign_topic<'a>(auth: AuthContext<'a>, catalog: &Catalog, action: &Action) -> Option<&'a str> {
    let definition = new_definition(action)?;
    let old = catalog.definitions.get(&definition.name);
    let is_exempt = |topic: &str| match declaration(action) {
        // An inferred stream is only in the catalog of its statement until it is stored.
        Some(_) => old == Some(definition) && catalog.find(&definition.name).is_ok(),
        None => old.is_some() || (definition.topic == topic && auth.require(Write, topic).is_ok()),
    };
    topics_named(auth.image, &definition.name)
        .find(|topic| !auth.can_define(topic) && auth.can_describe(topic) && !is_exempt(topic))
}

fn new_definition(action: &Action) -> Option<&Definition> {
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
    foreign_topic(auth, catalog, action).filter(|_| authorize_reuse(auth, catalog, &definition.name).is_ok())
}

/// Checks that the client may use the name that a statement defines.
pub(crate) fn authorize_name(auth: AuthContext<'_>, catalog: &Catalog, action: &Action) -> Result<(), Denial> {
    let Some(definition) = new_definition(action) else { return Ok(()) };
    authorize_reuse(auth, catalog, &definition.name)?;
    let Some(topic) = foreign_topic(auth, catalog, action) else { return Ok(()) };
    // Without qualified names, a reader's script must still be able to declare the topic's own fields.
    let is_plain = declaration(action).is_some_and(|it| it.topic == topic && computed_columns(it).next().is_none());
    match is_plain && auth.image.level() < QUALIFIED_NAMES_LEVEL {
        true => Ok(()),
        false => auth.require(Create, topic).map_err(Denial::TopicName),
    }
}

/// Checks that a name is unused, or that the client may change the statement that has it. An exact
/// match takes precedence, so a new spelling would take the name from those who write it that way.
fn authorize_reuse(auth: AuthContext<'_>, catalog: &Catalog, name: &str) -> Result<(), Denial> {
    let folded = name.to_ascii_lowercase();
    let is_reserved = [COUNTS_SUFFIX, OPERATORS_SUFFIX, JOINED_SUFFIX].iter().any(|it| folded.ends_with(it))
        || [FUNCTION_NAME_PREFIX, TYPE_NAME_PREFIX].iter().any(|it| name.starts_with(it));
    if (is_reserved && !auth.can_define(name)) || catalog.is_hidden(name) {
        return Err(CatalogError::NameInUse { name: name.to_string() }.into());
    }
    let is_replaced = |entry: &&CatalogEntry| entry.statement.name == name;
    let is_new_spelling = !catalog.visible().any(|it| is_replaced(&it)) && !auth.can_define(name);
    let is_affected =
        |it: &&CatalogEntry| is_replaced(it) || (is_new_spelling && it.statement.name.eq_ignore_ascii_case(name));
    Ok(catalog.visible().filter(is_affected).try_for_each(|it| authorize_change(auth, Some(catalog), &it.statement))?)
}

fn computed_columns(definition: &Definition) -> impl Iterator<Item = &DefinitionColumn> {
    definition.columns.iter().filter(|column| column.computed.is_some())
}

/// Fails if `IF NOT EXISTS` would continue with other rows than its statement describes, because a user
/// without permission on the name has taken it first. This protects administrators too.
pub fn check_existing(auth: AuthContext<'_>, catalog: &Catalog, action: &Action) -> Result<(), CatalogError> {
    let (Action::Define { definition: new, already_exists: true, .. }
    | Action::DefineView { definition: new, already_exists: true, .. }
    | Action::Create { definition: new, already_exists: true, .. }) = action
    else {
        return Ok(());
    };
    let Some(entry) = catalog.entry_named(&new.name).filter(|it| !auth.is_creator_of(&it.statement)) else {
        return Ok(());
    };
    let is_alike = |old: &Definition| {
        old.topic == new.topic
            && view_topics(old) == view_topics(new)
            && computed_columns(old).eq(computed_columns(new))
    };
    match entry.unauthorized_owner(auth.config, auth.image, &new.name) {
        Some(owner) if !entry.definition().is_some_and(is_alike) => {
            Err(CatalogError::NameTaken { name: entry.statement.name.clone(), owner: owner.to_owned() })
        }
        _ => Ok(()),
    }
}

/// A definition with the name of a topic that its owner may neither create nor alter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shadow {
    pub name: String,
    /// The owner's principal.
    pub owner: String,
    pub topic: String,
    /// Whether it reads that topic. Only then does it apply to those who can describe the topic.
    pub reads_topic: bool,
}

impl CatalogEntry {
    fn unauthorized_owner(&self, config: &Config, image: &Image, name: &str) -> Option<&str> {
        let owner = self.statement.creator.as_ref()?;
        (!can_define_name(config, image, owner.client(), name)).then_some(&owner.principal)
    }

    fn shadow_of(&self, config: &Config, image: &Image, topic: &str) -> Option<Shadow> {
        let (statement, definition) = (&self.statement, self.definition()?);
        let reads_topic = definition.topic == topic && !statement.is_virtual_view();
        // The columns of these come from the topic's writer, or from its records.
        let is_derived = statement.topics.is_some()
            || definition.owns_topic
            || [ORPHANED_SETTING, INFERRED_SETTING].iter().any(|it| statement.settings.contains_key(*it));
        let owner = self.unauthorized_owner(config, image, topic).filter(|_| !(reads_topic && is_derived))?;
        Some(Shadow { name: definition.name.clone(), owner: owner.to_owned(), topic: topic.to_owned(), reads_topic })
    }
}

impl Catalog {
    /// Every definition that shadows a topic.
    pub fn shadows(&self, config: &Config, image: &Image) -> Vec<Shadow> {
        let entries = self.all_including_hidden().filter(|entry| entry.statement.creator.is_some());
        let shadow = |entry: &CatalogEntry| {
            topics_named(image, &entry.statement.name).find_map(|topic| entry.shadow_of(config, image, topic))
        };
        entries.filter_map(shadow).collect()
    }

    /// The definition that a name must not resolve to, because the client may mean a topic by it.
    pub fn ignored_definition(&self, auth: AuthContext<'_>, name: &Identifier) -> Option<Shadow> {
        let definition = self.definitions.find(name)?;
        let is_foreign = |it: &&CatalogEntry| it.statement.creator.is_some() && !auth.is_creator_of(&it.statement);
        let entry = self.entry_named(&definition.name).filter(is_foreign)?;
        // These spare most names a search of all topics.
        let mut exact = [&name.text, &definition.topic].into_iter();
        let shadow = |topic: &str| {
            let is_visible = name.matches(topic) && (auth.is_admin() || auth.can_describe(topic));
            entry.shadow_of(auth.config, auth.image, topic).filter(|shadow| is_visible && !shadow.reads_topic)
        };
        match exact.find(|topic| name.matches(topic) && auth.image.topic(topic).is_some()) {
            Some(topic) => shadow(topic),
            None => topics_named(auth.image, &name.text).find_map(shadow),
        }
    }
}
