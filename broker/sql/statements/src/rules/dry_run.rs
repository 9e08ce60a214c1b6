//! Compiles a script under rules versions 2 and 3 before it runs, because a pipeline cannot change
//! its version once a later statement turns out to need version 2 of it. Changes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use leat_config::Overrides;
use leat_metadata::ErrorKind;
use leat_node::server::Server;
use leat_plan::{PhysicalPlan, StartPosition};
use leat_planner::compile::{self, Action, COUNTS_SUFFIX, JOINED_SUFFIX, Session, version_2};
use leat_planner::sql::{self, AssertTarget, Statement, StatementKind};
use leat_sql_catalog::recompile;
use leat_sql_runtime::Catalog;

use crate::{EventSender, Failure, replace, settings, views};

/// The statements that need version 2, by index, each with the refusal of version 3 that it avoids.
/// They are those that cannot fall back alone, and those of the script that they depend on.
pub(crate) async fn later_refusals(
    server: &Server,
    visible_catalog: impl Fn() -> Arc<Catalog>,
    script: &[Statement],
    session: &Overrides,
    out: &EventSender,
) -> BTreeMap<usize, Failure> {
    let mut refusals = BTreeMap::new();
    let has_pipeline = script.iter().rev().skip(1).any(|it| matches!(it.kind, StatementKind::CreateAs(_)));
    if !has_pipeline || crate::edition::is_chosen(server, session) {
        return refusals;
    }
    let catalog = &visible_catalog();
    let (mut old, mut new, mut session) = (DryRun::new(catalog), DryRun::new(catalog), session.clone());
    // For each statement, its action under version 2, and the indexes of those that it depends on.
    let mut steps: Vec<(Action, Vec<usize>)> = Vec::new();
    for (index, statement) in script.iter().enumerate() {
        out.meter.wait_for_time().await;
        tokio::task::yield_now().await;
        let settings = settings::effective_settings(server, catalog, statement, &session);
        if crate::edition::is_chosen(server, &session) || !is_predictable(statement, &settings) {
            break;
        }
        // Release 0.2.0 did not run the rest of the script.
        let Some(action) = old.fall_back(statement, &settings) else { break };
        if let Action::Set { name, value } = &action {
            settings::set(&mut session, name, value.as_ref());
        }
        let join = old.join_named_by(server, &action);
        let result = match &join {
            Some(name) if new.definitions.get(name).is_none() => {
                Err(refusal(statement, &format!("there is no {name}")))
            }
            _ => new.compile(statement, &settings),
        };
        let dependencies = old.dependencies(statement, join.as_deref());
        old.apply(index, &action);
        steps.push((action, dependencies));
        match result {
            Ok(action) => {
                new.apply(index, &action);
                new.add_reader(statement, settings, &action);
            }
            Err(failure) => {
                let mut pending = vec![index];
                while let Some(index) = pending.pop() {
                    if refusals.contains_key(&index) {
                        continue;
                    }
                    refusals.insert(index, failure.clone());
                    pending.extend(&steps[index].1);
                    if old.origins.values().any(|origin| *origin == index) {
                        new.apply(index, &steps[index].0);
                    }
                }
            }
        }
    }
    refusals
}

/// False if a statement depends on records, or inherits a version that the script may change first.
fn is_predictable(statement: &Statement, settings: &Overrides) -> bool {
    compile::Corrections::of(settings).uses_binder
        && match &statement.kind {
            StatementKind::Define(define) => !define.columns.is_empty(),
            StatementKind::CreateAs(create) => !matches!(create.query.start, Some(StartPosition::Savepoint(_))),
            _ => true,
        }
}

fn refusal(statement: &Statement, reason: &str) -> Failure {
    sql::Error::at(statement.at, reason).into()
}

/// The effects of a script's statements under one rules version.
#[derive(Default)]
struct DryRun<'a> {
    definitions: compile::Catalog,
    /// The index of the statement that has defined each name.
    origins: BTreeMap<String, usize>,
    /// The script's running pipelines.
    plans: BTreeMap<String, PhysicalPlan>,
    /// Pipelines and views of the script that certainly still exist.
    readers: Vec<(&'a Statement, Overrides)>,
}

impl<'a> DryRun<'a> {
    fn new(catalog: &Catalog) -> DryRun<'a> {
        DryRun { definitions: catalog.definitions.clone(), ..DryRun::default() }
    }

    fn compile(&self, statement: &Statement, settings: &Overrides) -> Result<Action, Failure> {
        match compile::compile(statement, &self.definitions, &Session::from_settings(settings.clone())) {
            Ok(compiled) => match self.check_replacement(&compiled.action) {
                Ok(()) => Ok(compiled.action),
                Err(failure) => Err(refusal(statement, &failure.message)),
            },
            // The statement would read the topic of a view, whose records depend on its version.
            Err(error) if super::inlined_views(&self.definitions, statement).next().is_some() => Err(error.into()),
            Err(error) => self.fall_back(statement, settings).ok_or_else(|| error.into()),
        }
    }

    fn fall_back(&self, statement: &Statement, settings: &Overrides) -> Option<Action> {
        let fallback = version_2::fallback(statement, &self.definitions, &Session::from_settings(settings.clone()))?;
        self.check_replacement(&fallback.action).is_ok().then_some(fallback.action)
    }

    /// The checks of `CREATE OR REPLACE` whose outcome depends on the version.
    fn check_replacement(&self, action: &Action) -> Result<(), Failure> {
        match action {
            Action::Create { plan, definition, replaces: true, has_start_position: false, .. } => {
                self.plans.get(&definition.name).map_or(Ok(()), |old| replace::check_same_state(old, plan))
            }
            Action::DefineView { definition, replaces: true, .. } => {
                let (name, mut after) = (&definition.name, self.definitions.clone());
                after.put(definition.clone());
                let changes = |(reader, settings): &(&Statement, Overrides)| {
                    let plan = |definitions| match recompile(&reader.text, settings, definitions) {
                        Ok(Action::Create { plan, .. } | Action::Insert { plan, .. }) => Some(plan),
                        _ => None,
                    };
                    reader.kind.source_names().iter().any(|it| it.matches(name))
                        && plan(&self.definitions) != plan(&after)
                };
                match self.readers.iter().any(changes) {
                    true => Err(Failure::new(ErrorKind::Conflict, format!("a reader of the view {name} would change"))),
                    false => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    /// The join pipeline whose name or topic an action resolves only when it runs.
    fn join_named_by(&self, server: &Server, action: &Action) -> Option<String> {
        let (name, is_topic) = match action {
            Action::Pause(Some(name))
            | Action::Resume(Some(name))
            | Action::ExplainName(name)
            | Action::ShowCreate(name)
            | Action::Describe { name, .. } => (name, false),
            Action::Print(print) => (&print.topic, true),
            Action::Assert(assert) if !assert.negated => (&assert.name, assert.kind == AssertTarget::Topic),
            _ => return None,
        };
        let mut joins = self.definitions.iter().filter(|it| it.name.ends_with(JOINED_SUFFIX));
        let join = joins.find(|it| name == if is_topic { &it.topic } else { &it.name })?;
        server.image().topic(&join.topic).is_none().then(|| join.name.clone())
    }

    /// The indexes of the statements that define what a statement reads, writes or replaces.
    fn dependencies(&self, statement: &Statement, join: Option<&str>) -> Vec<usize> {
        let replaced = if let StatementKind::CreateAs(create) = &statement.kind { Some(&create.name) } else { None };
        let named =
            statement.kind.source_names().into_iter().chain(replaced).filter_map(|it| self.definitions.find(it));
        let names = named.map(|definition| definition.name.trim_end_matches(COUNTS_SUFFIX)).chain(join);
        names.filter_map(|name| self.origins.get(name).copied()).collect()
    }

    fn add_reader(&mut self, statement: &'a Statement, mut settings: Overrides, action: &Action) {
        match action {
            Action::Create { definition, already_exists: false, .. }
            | Action::DefineView { definition, already_exists: false, .. } => self.readers.retain(|(reader, _)| {
                !matches!(&reader.kind, StatementKind::CreateAs(create) if create.name.matches(&definition.name))
            }),
            Action::Insert { .. } => {}
            _ => return,
        }
        views::mark_materialized(&mut settings);
        self.readers.push((statement, settings));
    }

    fn apply(&mut self, index: usize, action: &Action) {
        match action {
            Action::Define { definition, already_exists: false, .. } => {
                self.remove(&definition.name);
                self.definitions.put(definition.clone());
            }
            Action::DefineView { definition, already_exists: false, .. } => self.define(index, definition),
            Action::Create { plan, definition, upstream_join, already_exists: false, .. } => {
                self.define(index, definition);
                upstream_join.iter().for_each(|join| self.define(index, &join.1));
                self.plans.insert(definition.name.clone(), plan.clone());
            }
            Action::DefineType { name, data_type, .. } => self.definitions.put_type(name.clone(), data_type.clone()),
            Action::Drop { name, is_missing: false, .. } => {
                self.remove(name);
                self.readers.clear();
            }
            Action::Terminate(name) => {
                for name in self.origins.keys().filter(|_| name.is_none()).chain(name) {
                    self.definitions.mark_orphaned(name);
                    self.plans.remove(name);
                }
                self.readers.clear();
            }
            _ => {}
        }
    }

    fn define(&mut self, index: usize, definition: &compile::Definition) {
        self.remove(&definition.name);
        self.definitions.put(definition.clone());
        self.definitions.put_counts(&definition.name);
        self.origins.insert(definition.name.clone(), index);
    }

    fn remove(&mut self, name: &str) {
        for name in [name, &format!("{name}{JOINED_SUFFIX}")] {
            self.definitions.remove(name);
            self.origins.remove(name);
            self.plans.remove(name);
        }
    }
}
