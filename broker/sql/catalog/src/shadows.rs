//! Limits what other users' statements do with a definition whose owner has no permission on its name.
//! This protects administrators too. It depends on the current ACLs, so no stored statement uses it.

use leat_config::Config;
use leat_metadata::Image;
use leat_metadata::acl::Operation::Write;
use leat_planner::compile::{Action, Definition};
use leat_planner::sql::{self, Identifier};

use super::names::{new_definition, topics_named};
use super::{AuthContext, Catalog, CatalogEntry, CatalogError, INFERRED_SETTING, ORPHANED_SETTING, view_topics};

/// A definition with the name of a topic that its owner may neither create nor alter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shadow {
    pub name: String,
    /// The owner's principal.
    pub owner: String,
    pub topic: String,
    /// Whether it declares that topic. Otherwise it is ignored for other users who can describe the topic.
    pub is_in_effect: bool,
}

impl From<Shadow> for CatalogError {
    fn from(Shadow { name, owner, .. }: Shadow) -> CatalogError {
        CatalogError::NameTaken { name, owner }
    }
}

impl CatalogEntry {
    fn owner<'a>(&'a self, config: &'a Config, image: &'a Image) -> Option<AuthContext<'a>> {
        Some(AuthContext { config, image, client: self.statement.creator.as_ref()?.client() })
    }

    /// The topic need not exist.
    fn shadow_of(&self, config: &Config, image: &Image, topic: &str) -> Option<Shadow> {
        let (statement, definition) = (&self.statement, self.definition()?);
        let owner = self.owner(config, image).filter(|owner| !owner.can_define(topic))?;
        // A terminated view leaves a stream over the topic of its name, even if it has never written it.
        let is_orphaned = statement.settings.contains_key(ORPHANED_SETTING);
        let is_in_effect = definition.topic == topic
            && if is_orphaned { owner.require(Write, topic).is_ok() } else { !statement.is_virtual_view() };
        // The columns of these come from the topic's writer, or from its records.
        let is_derived = statement.topics.is_some()
            || is_orphaned
            || definition.owns_topic
            || owner.can_read_and_write(topic)
            || statement.settings.contains_key(INFERRED_SETTING);
        let (name, owner) = (definition.name.clone(), owner.client.principal.to_owned());
        (!(is_in_effect && is_derived)).then(|| Shadow { name, owner, topic: topic.to_owned(), is_in_effect })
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

    /// What a name resolves to, if another user owns that and the name does not say so.
    fn foreign_entry(&self, auth: AuthContext<'_>, name: &Identifier) -> Option<(&CatalogEntry, &Definition)> {
        let definition = self.definitions.find(name).filter(|it| it.alias.is_none())?;
        let entry = self.entry_named(&definition.name)?;
        (entry.statement.creator.is_some() && !auth.is_creator_of(&entry.statement)).then_some((entry, definition))
    }

    /// The definition that a name resolves to, if it shadows a topic that the client may mean.
    pub fn shadow(&self, auth: AuthContext<'_>, name: &Identifier) -> Option<Shadow> {
        let (entry, definition) = self.foreign_entry(auth, name)?;
        let shadow = |topic: &str| {
            let is_visible = name.matches(topic) && (auth.is_admin() || auth.can_describe(topic));
            entry.shadow_of(auth.config, auth.image, topic).filter(|_| is_visible)
        };
        // These spare most names a search of all topics.
        let mut exact = [&name.text, &definition.topic].into_iter();
        match exact.find(|topic| name.matches(topic) && auth.image.topic(topic).is_some()) {
            Some(topic) => shadow(topic),
            None => topics_named(auth.image, &name.text).find_map(shadow),
        }
    }

    /// Fails if a mere reader has chosen the topic that the client would write or delete by a name. A
    /// removed user is no reader, so that removing one breaks no script.
    pub fn check_target(&self, auth: AuthContext<'_>, name: &Identifier) -> Result<(), CatalogError> {
        let Some((entry, Definition { topic, .. })) = self.foreign_entry(auth, name) else { return Ok(()) };
        let is_reader = |owner: AuthContext<'_>| {
            owner.can_describe(topic) && !owner.can_define(topic) && owner.require(Write, topic).is_err()
        };
        let is_diverted = !name.matches(topic) && entry.owner(auth.config, auth.image).is_some_and(is_reader);
        let shadow = entry.shadow_of(auth.config, auth.image, &entry.statement.name);
        shadow.filter(|_| is_diverted).map_or(Ok(()), |shadow| Err(shadow.into()))
    }

    /// Fails if another spelling of a new name would remain, and capture statements that mean the new one.
    pub fn check_spellings(&self, auth: AuthContext<'_>, action: &Action) -> Result<(), CatalogError> {
        let Some(Definition { name, alias: None, .. }) = new_definition(action) else { return Ok(()) };
        // A replacement adds no spelling.
        if self.all_including_hidden().any(|it| it.statement.name == *name && auth.is_creator_of(&it.statement)) {
            return Ok(());
        }
        let is_other_spelling = |other: &str| other != name && other.eq_ignore_ascii_case(name);
        let mut others =
            self.visible().filter(|it| is_other_spelling(&it.statement.name) && !auth.is_creator_of(&it.statement));
        let shadow = others.find_map(|entry| entry.shadow_of(auth.config, auth.image, &entry.statement.name));
        shadow.map_or(Ok(()), |shadow| Err(shadow.into()))
    }

    /// Fails if `CREATE ... IF NOT EXISTS` would continue with other rows than its `text` describes.
    pub fn check_existing(
        &self,
        auth: AuthContext<'_>,
        name: &Identifier,
        text: &str,
        action: &Action,
    ) -> Result<(), CatalogError> {
        let (Action::Define { definition: new, already_exists: true, .. }
        | Action::DefineView { definition: new, already_exists: true, .. }
        | Action::Create { definition: new, already_exists: true, .. }) = action
        else {
            return Ok(());
        };
        let Some((entry, old)) = self.foreign_entry(auth, name) else { return Ok(()) };
        let input_columns = |it: &Definition| {
            Vec::from_iter(it.view.iter().flat_map(|view| view.inputs()).map(Definition::columns_without_coercions))
        };
        let is_same =
            words(&entry.statement.text) == words(&sql::redact(text)) && input_columns(old) == input_columns(new);
        // Among users without the permission, the first one decides the columns.
        let is_accepted =
            old.topic == new.topic && view_topics(old) == view_topics(new) && (is_same || !auth.can_define(&new.name));
        // Permission to write one topic is none to receive the rows that are meant for another.
        if let Some(owner) = entry.owner(auth.config, auth.image)
            && old.topic != new.topic
            && !owner.can_define(&old.name)
        {
            return Err(CatalogError::NameTaken { name: old.name.clone(), owner: owner.client.principal.to_owned() });
        }
        let shadow = entry.shadow_of(auth.config, auth.image, &old.name);
        shadow.filter(|_| !is_accepted).map_or(Ok(()), |shadow| Err(shadow.into()))
    }
}

/// The words of a `CREATE` statement, without those that say what happens to an existing name.
fn words(text: &str) -> Vec<&str> {
    const PREFIX: [&str; 6] = ["CREATE", "OR", "REPLACE", "IF", "NOT", "EXISTS"];
    let is_prefix =
        |index: usize, word: &str| index < PREFIX.len() && PREFIX.iter().any(|it| word.eq_ignore_ascii_case(it));
    text.split_whitespace().enumerate().filter(|(index, word)| !is_prefix(*index, word)).map(|(_, word)| word).collect()
}
