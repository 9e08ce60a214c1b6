//! The statements in the metadata, loaded in the order in which they were stored.

mod dependencies;
mod entry;
mod inferred;

use std::collections::BTreeMap;
use std::sync::Arc;

use leat_metadata::Statement;
use leat_metadata::acl::Operation;
use leat_plan::PhysicalPlan;
use leat_planner::compile::{self, Action, Aliases, MATERIALIZED_SETTING};

pub use self::dependencies::source_names;
pub use self::entry::CatalogEntry;
use self::entry::Observer;
use super::stored::{self, CompiledText};
use super::{AuthContext, CatalogError, view_topics};

/// The setting that marks a definition left behind by a terminated pipeline.
pub const ORPHANED_SETTING: &str = "left";

/// Marks the stored statement of a stream that nobody has declared.
pub const INFERRED_SETTING: &str = "inferred.columns";

/// All statements of an image.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    pub definitions: compile::Catalog,
    entries: Vec<CatalogEntry>,
    /// Why statements must not be compiled, by their numbers.
    quarantined: BTreeMap<u64, String>,
}

impl Catalog {
    /// An empty catalog. Those derived from it do not compile the `quarantined` statements.
    pub fn new(quarantined: BTreeMap<u64, String>) -> Catalog {
        Catalog { quarantined, ..Catalog::default() }
    }

    /// The catalog of other statements. Those before the first difference are not loaded again,
    /// so that a script of many statements takes linear time.
    pub fn with_statements(&self, mut statements: Vec<Arc<Statement>>, observer: Observer<'_>) -> Catalog {
        statements.sort_by_key(|statement| statement.compile_order);
        let (mut catalog, mut is_prefix) = (Catalog::new(self.quarantined.clone()), true);
        for (index, statement) in statements.into_iter().enumerate() {
            let is_same = |old: &&CatalogEntry| !old.is_deferred && stored::has_same_source(&old.statement, &statement);
            let old = self.entries.get(index).filter(|_| is_prefix).filter(is_same);
            is_prefix = old.is_some();
            let entry = match old {
                Some(old) => CatalogEntry { statement, is_hidden: false, is_unused: false, ..old.clone() },
                None => CatalogEntry::load_isolated(statement, &catalog.definitions, &self.quarantined, observer),
            };
            entry.define(&mut catalog.definitions);
            catalog.entries.push(entry);
        }
        while catalog.compile_deferred(observer) {}
        catalog.remove_unused_streams();
        catalog
    }

    /// Retries the statements that did not compile: one that was replaced in place can read a view
    /// that is newer than itself. Returns whether any compiles now.
    fn compile_deferred(&mut self, observer: Observer<'_>) -> bool {
        let mut has_progressed = false;
        for entry in self.entries.iter_mut().filter(|entry| entry.is_deferred && entry.recompiled_plan().is_err()) {
            let retried = CatalogEntry::load_isolated(
                stored::as_text(&entry.statement),
                &self.definitions,
                &self.quarantined,
                observer,
            );
            if retried.recompiled_plan().is_ok() {
                *entry = CatalogEntry { statement: entry.statement.clone(), is_deferred: true, ..retried };
                entry.define(&mut self.definitions);
                has_progressed = true;
            }
        }
        has_progressed
    }

    /// The part of the catalog that is visible to a client, with the client's aliases.
    pub fn for_client(mut self: Arc<Catalog>, auth: AuthContext<'_>) -> Arc<Catalog> {
        if !auth.is_admin() {
            Arc::make_mut(&mut self).hide_unauthorized(auth);
        }
        let own = self
            .all_including_hidden()
            .filter(|entry| auth.is_creator_of(&entry.statement) && !entry.is_private() && !self.is_superseded(entry));
        let aliases = Aliases::of(own.filter_map(CatalogEntry::definition));
        if aliases != self.definitions.aliases {
            Arc::make_mut(&mut self).definitions.aliases = aliases;
        }
        self
    }

    /// Hides the definition with exactly this name.
    pub fn hide(&mut self, name: &str) {
        self.definitions.remove(name);
        self.entries.iter_mut().filter(|entry| entry.statement.name == name).for_each(|entry| entry.is_hidden = true);
    }

    /// Like [`Catalog::find`], but also finds a hidden statement.
    pub(crate) fn entry_named(&self, name: &str) -> Option<&CatalogEntry> {
        find_by_name(self.all_including_hidden(), name)
    }

    /// Hides statements about topics that a client may not describe, unless the client created
    /// them.
    fn hide_unauthorized(&mut self, auth: AuthContext<'_>) {
        for entry in &mut self.entries {
            let (statement, definition) = (&entry.statement, entry.definition());
            let can_describe_topic = match definition {
                // The readers of a view read its sources, not its topic.
                Some(view) if entry.is_view() => view_topics(view).into_iter().all(|topic| auth.can_describe(topic)),
                _ => definition.is_some_and(|definition| auth.can_describe(&definition.topic)),
            };
            let is_visible = match &statement.topics {
                _ if auth.is_creator_of(statement) => continue,
                Some(topics) if !entry.is_view() => {
                    let mut referenced =
                        topics.inputs().chain([topics.output]).filter_map(|id| auth.image.topic_by_id(id));
                    referenced.all(|topic| auth.can_describe(&topic.name))
                }
                _ => can_describe_topic,
            };
            // A client can read a pipeline's results without being able to see its sources.
            if !is_visible && !can_describe_topic {
                self.definitions.remove(&statement.name);
            }
            entry.is_hidden = !is_visible;
        }
        // For a client that may not read a view's topic, nothing changes when the view gets one.
        for entry in self.entries.iter().filter(|entry| !entry.is_hidden && entry.is_view() && entry.plan.is_some()) {
            let (statement, mut settings) = (&entry.statement, entry.statement.settings.clone());
            settings.remove(MATERIALIZED_SETTING);
            if auth.require(Operation::Read, &statement.name).is_err()
                && let Ok(Action::DefineView { definition, .. }) =
                    stored::recompile(&statement.text, &settings, &self.definitions)
            {
                self.definitions.put(definition);
            }
        }
    }

    /// Whether a hidden statement has this name, ignoring case.
    pub fn is_hidden(&self, name: &str) -> bool {
        self.all_including_hidden().any(|entry| entry.is_hidden && entry.statement.name.eq_ignore_ascii_case(name))
    }

    /// Whether a visible table with exactly this name has a connector.
    pub fn has_connector(&self, name: &str) -> bool {
        self.definitions.get(name).is_some_and(|table| table.connector.is_some())
    }

    /// Every statement, hidden or not.
    pub fn all_including_hidden(&self) -> impl Iterator<Item = &CatalogEntry> + Clone {
        self.entries.iter().filter(|entry| !entry.is_unused)
    }

    /// Every pipeline that is not hidden.
    pub fn pipelines(&self) -> impl Iterator<Item = &CatalogEntry> + Clone {
        self.visible().filter(|entry| entry.statement.topics.is_some())
    }

    /// Every statement that is not hidden.
    pub fn visible(&self) -> impl Iterator<Item = &CatalogEntry> + Clone {
        self.all_including_hidden().filter(|entry| !entry.is_hidden)
    }

    /// Finds a visible statement by the name of the stream, table or pipeline that it defines.
    pub fn find(&self, name: &str) -> Result<&CatalogEntry, CatalogError> {
        find_by_name(self.visible(), name).ok_or_else(|| CatalogError::UnknownName { name: name.to_string() })
    }

    /// Finds a pipeline by name. A pipeline created with `CREATE ... AS SELECT` has the name of the
    /// stream or table that it writes.
    pub fn pipeline(&self, name: &str) -> Result<&CatalogEntry, CatalogError> {
        find_by_name(self.pipelines(), name).ok_or_else(|| CatalogError::UnknownPipeline { name: name.to_string() })
    }

    /// Every visible statement that is a pipeline, or a view that gets one on demand.
    pub fn pipelines_and_views(&self) -> impl Iterator<Item = &CatalogEntry> + Clone {
        self.visible().filter(|entry| entry.statement.topics.is_some() || entry.statement.is_virtual_view())
    }

    /// Like [`Catalog::pipeline`], but also finds a view that has no pipeline yet.
    pub fn pipeline_or_view(&self, name: &str) -> Result<&CatalogEntry, CatalogError> {
        let entry = find_by_name(self.pipelines_and_views(), name);
        entry.ok_or_else(|| CatalogError::UnknownPipeline { name: name.to_string() })
    }

    /// The statement that stores the current version of a function.
    pub fn function_statement(&self, function: &compile::UserFunction) -> Option<&Statement> {
        let name = stored::function_statement_name(function);
        self.entries.iter().map(|entry| &*entry.statement).find(|statement| statement.name == name)
    }

    /// Finds a statement by its number, hidden or not.
    pub fn by_number(&self, number: u64) -> Option<&CatalogEntry> {
        // A migrated pipeline has the position of its predecessor.
        let index = self.entries.binary_search_by_key(&number, |entry| entry.statement.compile_order).ok();
        index
            .map(|index| &self.entries[index])
            .into_iter()
            .chain(&self.entries)
            .find(|it| it.statement.number == number)
    }

    /// The plan of a pipeline, which may already have been dropped.
    pub fn plan_of(&self, statement: &Statement) -> Result<PhysicalPlan, CatalogError> {
        let generation = statement.generation();
        stored::plan_of(&generation, || {
            let mut definitions = self.definitions.clone();
            self.unused_streams().for_each(|stream| stream.define(&mut definitions));
            Ok(CompiledText::new(&statement.name, &generation, &definitions)?.plan)
        })
    }

    /// The `Action::Create` that gives a view its pipeline.
    pub fn view_pipeline(&self, view: &Statement) -> Result<Action, CatalogError> {
        let mut settings = view.settings.clone();
        settings.insert(MATERIALIZED_SETTING.to_owned(), "true".to_owned());
        stored::recompile(&view.text, &settings, &self.definitions)
    }
}

/// The entry with this name, or with a name that differs only in case.
fn find_by_name<'a>(entry: impl Iterator<Item = &'a CatalogEntry> + Clone, name: &str) -> Option<&'a CatalogEntry> {
    let exact = entry.clone().find(|entry| entry.statement.name == name);
    exact.or_else(|| entry.into_iter().find(|entry| entry.statement.name.eq_ignore_ascii_case(name)))
}
