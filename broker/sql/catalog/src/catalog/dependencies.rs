//! Which statements need which others, and what would become of them after a change.

use std::collections::BTreeSet;

use leat_config::Overrides;
use leat_metadata::{RESOLUTION_BYTES_MAX, Statement};
use leat_plan::PhysicalPlan;
use leat_planner::compile::{self, Aliases, Definition, Resolution, types_of};
use leat_planner::sql::{self, Identifier};

use super::{Catalog, CatalogEntry};
use crate::stored;

/// The names that a stored statement reads or inserts into, with its aliases resolved.
pub fn source_names(statement: &Statement) -> Vec<Identifier> {
    names_in(&statement.text, &statement.settings)
}

fn names_in(text: &str, settings: &Overrides) -> Vec<Identifier> {
    let parsed = sql::parse_with(text, &types_of(settings)).unwrap_or_default();
    let aliases = Aliases::from_settings(settings);
    let resolve = |name: &Identifier| match aliases.resolve(name) {
        Some(text) => Identifier { text, quoted: true, ..name.clone() },
        None => name.clone(),
    };
    parsed.iter().flat_map(|it| it.kind.used_source_names()).map(resolve).collect()
}

/// The statements that the text or the plan of a statement names. The text need not compile.
pub(super) fn resolve(
    (own_name, text, settings): (&str, &str, &Overrides),
    plan: Option<&PhysicalPlan>,
    definitions: &compile::Catalog,
) -> BTreeSet<String> {
    let exact_name = |name: Identifier| match definitions.find(&name) {
        Some(table) if table.is_pipeline_stats_table() => table.name.rsplit_once('$').unwrap_or_default().0.to_owned(),
        Some(definition) => definition.name.clone(),
        None => name.text,
    };
    let planned = plan.into_iter().flat_map(|plan| plan.sources().map(|it| &it.name).chain([&plan.output().name]));
    let names = names_in(text, settings).into_iter().map(exact_name).chain(planned.cloned());
    names.filter(|name| name != own_name).collect()
}

impl Catalog {
    /// The value for [`Statement::resolution`] of a pipeline that was compiled with this catalog; `None` if it
    /// has to stay text.
    pub fn encode_resolution(
        &self,
        (text, settings): (&str, &Overrides),
        plan: &PhysicalPlan,
        definition: &Definition,
    ) -> Option<Vec<u8>> {
        plan.graph()?;
        let dependencies = resolve((&definition.name, text, settings), Some(plan), &self.definitions);
        let resolution = Resolution { definition: Some(definition.clone()), dependencies, ..Resolution::default() };
        resolution.encode().filter(|bytes| bytes.len() <= RESOLUTION_BYTES_MAX)
    }

    /// The usable statements that need a stream, table or view, hidden or not: those that read it or
    /// insert into it, and those that need these.
    pub fn dependents(&self, target: &Statement) -> Vec<&CatalogEntry> {
        let others = || self.entries.iter().filter(|it| it.statement.number != target.number && it.error.is_none());
        let (mut pending, mut found) = (vec![&target.name], BTreeSet::new());
        while let Some(name) = pending.pop() {
            for entry in others().filter(|entry| entry.resolution.dependencies.contains(name)) {
                if found.insert(entry.statement.number) {
                    pending.push(&entry.statement.name);
                }
            }
        }
        others().filter(|entry| found.contains(&entry.statement.number)).collect()
    }

    /// The catalog in which the dependents of a statement are compiled from their texts. Comparing it
    /// with [`Catalog::with_change`] shows the effect of a change, apart from that of a newer planner.
    pub fn before_change(&self, statement: &Statement) -> Catalog {
        self.with_recompiled_dependents(statement, None)
    }

    /// The catalog after a statement is replaced in place, and its dependents have followed it.
    pub fn with_change(&self, replacement: &Statement) -> Catalog {
        self.with_recompiled_dependents(replacement, Some(replacement))
    }

    /// The dependents of a name that inherit another definition in `after`, but keep their statements
    /// and their plans: `SMALLINT` and `INT`, for example, are computed alike.
    pub fn redefined_dependents(&self, name: &str, after: &Catalog) -> Vec<CatalogEntry> {
        let entries = [self, after].map(|catalog| catalog.entries.iter().find(|it| it.statement.name == name));
        let [Some(old), Some(new)] = entries else { return Vec::new() };
        if old.definition() == new.definition() {
            return Vec::new();
        }
        let (before, mut after) = (self.before_change(&old.statement), after.before_change(&new.statement));
        after.entries.retain(|new| {
            before.by_number(new.statement.number).is_some_and(|old| {
                old.statement.created_ms == new.statement.created_ms
                    && matches!((old.recompiled_plan(), new.recompiled_plan()), (Ok(Some(old)), Ok(Some(new))) if old == new)
                    && old.definition() != new.definition()
            })
        });
        after.entries
    }

    fn with_recompiled_dependents(&self, target: &Statement, replacement: Option<&Statement>) -> Catalog {
        let dependents = BTreeSet::from_iter(self.dependents(target).iter().map(|it| it.statement.number));
        let statements = self.entries.iter().map(|CatalogEntry { statement, .. }| match replacement {
            Some(replacement) if replacement.number == statement.number => stored::as_text(replacement),
            _ if dependents.contains(&statement.number) => stored::as_text(statement),
            _ => statement.clone(),
        });
        self.with_statements(statements.collect(), &|_| {})
    }
}
