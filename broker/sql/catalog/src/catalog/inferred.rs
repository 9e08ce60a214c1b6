//! The streams that are stored for statements over undeclared topics. Such a stream is in the catalog
//! only while a statement names it. Its record stays until the name is needed, because a savepoint
//! may depend on it, and because scripts drop the stream after its readers.

use leat_planner::compile::Definition;

use super::{Catalog, CatalogEntry, INFERRED_SETTING};
use crate::CatalogError;

/// Followed by a number, qualifies a further stream of one topic: `orders@inferred.2`.
const PRIVATE_QUALIFIER: &str = "inferred.";

impl CatalogEntry {
    /// Whether it is a stream that nobody has declared.
    pub fn is_inferred(&self) -> bool {
        self.statement.settings.contains_key(INFERRED_SETTING)
    }

    /// Whether its alias applies only to the statements that it was inferred for, and not to its owner.
    pub fn is_private(&self) -> bool {
        let qualifier = self.statement.name.split_once('@').map(|(_, qualifier)| qualifier);
        self.is_inferred() && qualifier.is_some_and(|it| it.starts_with(PRIVATE_QUALIFIER))
    }
}

impl Catalog {
    /// Whether any statement may read or insert into a definition.
    pub fn is_named(&self, name: &str) -> bool {
        self.entries.iter().any(|entry| {
            matches!(entry.recompiled_plan(), Err(CatalogError::PlannerCrash(_) | CatalogError::StoredDefinition(_)))
                || entry.resolution.dependencies.contains(name)
        })
    }

    /// The stored statement of a definition, if that is an inferred stream.
    pub fn inferred_entry(&self, definition: &Definition) -> Option<&CatalogEntry> {
        self.visible().find(|entry| entry.statement.name == definition.name && entry.is_inferred())
    }

    /// The inferred streams that no statement names, hidden or not.
    pub fn unused_streams(&self) -> impl Iterator<Item = &CatalogEntry> {
        self.entries.iter().filter(|entry| entry.is_unused)
    }

    /// The inferred streams that are not hidden, used or not.
    pub fn inferred_streams(&self) -> impl Iterator<Item = &CatalogEntry> {
        self.entries.iter().filter(|entry| !entry.is_hidden && entry.is_inferred())
    }

    /// Makes the name of its topic mean one of [`Catalog::inferred_streams`].
    pub fn select_stream(&mut self, name: &str) {
        for entry in self.entries.iter_mut().filter(|it| it.statement.name == name && !it.is_hidden) {
            entry.is_unused = false;
            entry.define(&mut self.definitions);
            entry.definition().into_iter().for_each(|stream| self.definitions.aliases.add(stream));
        }
    }

    /// A free qualifier for a further stream of a topic.
    pub fn private_qualifier(&self, topic: &str) -> String {
        let mut qualifiers = (2_u64..).map(|number| format!("{PRIVATE_QUALIFIER}{number}"));
        qualifiers.find(|it| self.entry_named(&format!("{topic}@{it}")).is_none()).unwrap_or_default()
    }

    /// Frees the name of an inferred stream, for the statement that declares it.
    pub fn deselect_stream(&mut self, name: &str) {
        self.definitions.remove(name);
        self.entries.iter_mut().filter(|it| it.statement.name == name).for_each(|it| it.is_unused = true);
    }

    /// Whether an entry is an inferred stream whose alias has since been declared for everyone.
    pub(super) fn is_superseded(&self, entry: &CatalogEntry) -> bool {
        let Some(stream) = entry.definition().filter(|_| entry.is_inferred()) else { return false };
        let has_name = |it: &Definition| {
            it.name == stream.topic || (it.topic == stream.topic && it.name.eq_ignore_ascii_case(&it.topic))
        };
        self.definitions.iter().any(|it| has_name(it) && self.inferred_entry(it).is_none())
    }

    pub(super) fn remove_unused_streams(&mut self) {
        // Stored statements are compiled with all records, so one that could capture a name stays visible.
        let is_unique =
            |name: &str| self.definitions.iter().filter(|it| it.name.eq_ignore_ascii_case(name)).count() == 1;
        let names = self.inferred_streams().map(|entry| entry.statement.name.clone());
        let unused: Vec<String> = names.filter(|name| !self.is_named(name) && is_unique(name)).collect();
        for entry in self.entries.iter_mut().filter(|entry| unused.contains(&entry.statement.name)) {
            entry.is_unused = true;
            self.definitions.remove(&entry.statement.name);
        }
    }
}
