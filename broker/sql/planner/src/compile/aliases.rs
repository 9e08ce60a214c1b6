//! Names that refer to a user's own stream or table: `orders` for `orders@ann`. A statement is stored
//! with the aliases that it mentions, so it compiles alike for everyone.

use super::Definition;
use crate::sql::Identifier;
use std::collections::BTreeMap;

/// Followed by an alias, the setting whose value is its user.
pub const ALIAS_PREFIX: &str = "alias.user.";

/// The user of each alias.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Aliases(BTreeMap<String, String>);

impl Aliases {
    /// The aliases of those definitions that have one.
    pub fn of<'a>(definitions: impl IntoIterator<Item = &'a Definition>) -> Aliases {
        let entry = |definition: &Definition| {
            let alias = definition.alias.as_ref()?;
            Some((alias.clone(), definition.name.strip_prefix(alias)?.strip_prefix('@')?.to_owned()))
        };
        Aliases(definitions.into_iter().filter_map(entry).collect())
    }

    /// Adds the alias of a definition, if it has one.
    pub fn add(&mut self, definition: &Definition) {
        self.0.extend(Aliases::of([definition]).0);
    }

    /// The aliases that a statement is stored with.
    pub fn from_settings(settings: &BTreeMap<String, String>) -> Aliases {
        let entry =
            |(name, user): (&String, &String)| Some((name.strip_prefix(ALIAS_PREFIX)?.to_owned(), user.clone()));
        Aliases(settings.iter().filter_map(entry).collect())
    }

    /// The settings of a statement with this text.
    pub fn settings_for(&self, text: &str) -> Vec<(String, String)> {
        let is_mentioned = |alias: &str| {
            text.as_bytes().windows(alias.len().max(1)).any(|it| it.eq_ignore_ascii_case(alias.as_bytes()))
        };
        let mentioned = self.0.iter().filter(|(alias, _)| is_mentioned(alias));
        mentioned.map(|(alias, user)| (format!("{ALIAS_PREFIX}{alias}"), user.clone())).collect()
    }

    /// The alias that an identifier matches, and its user.
    pub(super) fn find(&self, name: &Identifier) -> Option<(&String, &String)> {
        self.0.get_key_value(&name.text).or_else(|| self.0.iter().find(|(alias, _)| name.matches(alias)))
    }

    /// The qualified name that an identifier refers to.
    pub fn resolve(&self, name: &Identifier) -> Option<String> {
        self.find(name).map(|(alias, user)| qualified_name(alias, user))
    }

    /// Whether a definition's alias is one of these.
    pub fn contains(&self, definition: &Definition) -> bool {
        let entry = definition.alias.as_ref().and_then(|alias| self.0.get_key_value(alias));
        entry.is_some_and(|(alias, user)| qualified_name(alias, user) == definition.name)
    }
}

/// No topic can have this name.
fn qualified_name(alias: &str, user: &str) -> String {
    format!("{alias}@{user}")
}

impl Definition {
    /// Appends a user to its name. The former name becomes that user's alias for it.
    pub fn qualify(&mut self, user: &str) {
        let name = qualified_name(&self.name, user);
        self.alias = Some(std::mem::replace(&mut self.name, name));
    }

    /// The name in its own statement.
    pub fn declared_name(&self) -> &str {
        self.alias.as_ref().unwrap_or(&self.name)
    }
}
