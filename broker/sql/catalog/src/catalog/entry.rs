//! One statement of the catalog, with its definition and its plans. They are read from the metadata.
//! Only views, functions, linear plans and statements from below feature level 6 are compiled.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use leat_metadata::{RESOLUTION_BYTES_MAX, Statement};
use leat_plan::PhysicalPlan;
use leat_planner::compile::{self, Definition, Resolution, UserFunction};

use super::{ORPHANED_SETTING, dependencies};
use crate::CatalogError;
use crate::stored::{self, CompiledText};

/// A statement, and what it compiles to.
#[derive(Debug, Clone)]
pub struct CatalogEntry {
    pub statement: Arc<Statement>,
    /// The plan, if the statement is a pipeline that can run.
    pub plan: Option<PhysicalPlan>,
    /// The plans of the earlier generations, which `CREATE OR REPLACE` has superseded; `None` for
    /// one that can no longer be compiled.
    pub previous_plans: Vec<Option<PhysicalPlan>>,
    /// Why the statement cannot be used, which happens if another release stored it.
    pub error: Option<String>,
    /// Has only the dependencies if the text does not compile.
    pub(super) resolution: Arc<Resolution>,
    pub(super) function: Option<Arc<UserFunction>>,
    pub(super) recompiled_plan: Result<Option<PhysicalPlan>, CatalogError>,
    /// The statement did not compile after its predecessors alone.
    pub(super) is_deferred: bool,
    /// The requesting client may not see the statement.
    pub(super) is_hidden: bool,
    /// It is an inferred stream that no statement names.
    pub(super) is_unused: bool,
}

/// Is called with each statement before it is loaded.
pub(super) type Observer<'a> = &'a dyn Fn(&Statement);

impl CatalogEntry {
    /// A statement that crashes the planner gets an error, and leaves the others usable.
    pub(super) fn load_isolated(
        statement: Arc<Statement>,
        definitions: &compile::Catalog,
        quarantined: &BTreeMap<u64, String>,
        observer: Observer<'_>,
    ) -> CatalogEntry {
        if let Some(reason) = quarantined.get(&statement.number) {
            return CatalogEntry::unusable(statement, CatalogError::PlannerCrash(reason.clone()));
        }
        let result = catch_unwind(AssertUnwindSafe(|| {
            observer(&statement);
            CatalogEntry::load(statement.clone(), definitions)
        }));
        match result {
            Ok(entry) => entry,
            Err(payload) if payload.is::<String>() || payload.is::<&str>() => {
                let reason = "the planner panicked, and the broker's log has the cause: please report this bug";
                CatalogEntry::unusable(statement, CatalogError::PlannerCrash(reason.to_owned()))
            }
            // The caller was interrupted, which says nothing about the statement.
            Err(payload) => resume_unwind(payload),
        }
    }

    fn new(
        statement: Arc<Statement>,
        plan: Result<Option<PhysicalPlan>, CatalogError>,
        resolution: Resolution,
    ) -> CatalogEntry {
        CatalogEntry {
            statement,
            error: plan.as_ref().err().map(CatalogError::to_string),
            plan: plan.ok().flatten(),
            previous_plans: Vec::new(),
            resolution: Arc::new(resolution),
            function: None,
            recompiled_plan: Ok(None),
            is_deferred: false,
            is_hidden: false,
            is_unused: false,
        }
    }

    fn unusable(statement: Arc<Statement>, error: CatalogError) -> CatalogEntry {
        CatalogEntry {
            recompiled_plan: Err(error.clone()),
            ..CatalogEntry::new(statement, Err(error), Resolution::default())
        }
    }

    fn load(statement: Arc<Statement>, definitions: &compile::Catalog) -> CatalogEntry {
        let plan_of = |it| stored::plan_of(it, || Ok(CompiledText::new(&statement.name, it, definitions)?.plan)).ok();
        let previous_plans =
            statement.previous_generations.iter().filter(|_| statement.topics.is_some()).map(plan_of).collect();
        let stored = (!statement.resolution.is_empty()).then(|| CatalogEntry::read(statement.clone()));
        // Only its text shows whether an `INSERT INTO` fits the successor of a dropped target.
        let stored = stored.filter(|entry| !entry.lacks_target(definitions));
        CatalogEntry { previous_plans, ..stored.unwrap_or_else(|| CatalogEntry::compile(statement, definitions)) }
    }

    fn read(statement: Arc<Statement>) -> CatalogEntry {
        let plan = statement.topics.as_ref().map(|_| stored::plan_of(&statement.generation(), || Ok(None)));
        match Resolution::decode(&statement.resolution) {
            Ok(resolution) => CatalogEntry::new(statement, plan.transpose(), resolution),
            Err(error) => CatalogEntry::unusable(statement, error.into()),
        }
    }

    fn compile(statement: Arc<Statement>, definitions: &compile::Catalog) -> CatalogEntry {
        let generation = statement.generation();
        let compiled = CompiledText::new(&statement.name, &generation, definitions);
        let recompiled_plan = compiled.as_ref().map(|it| it.plan.clone()).map_err(CatalogError::clone);
        let plan = match &statement.topics {
            Some(_) => stored::plan_of(&generation, || recompiled_plan.clone()).map(Some),
            None => recompiled_plan.clone().map(|_| None),
        };
        let is_deferred = compiled.is_err() && compile::Corrections::of(&statement.settings).uses_binder;
        let CompiledText { definition, precise, types, function, .. } = compiled.unwrap_or_default();
        let dependencies = dependencies::resolve(
            (&statement.name, &statement.text, &statement.settings),
            plan.iter().flatten().next(),
            definitions,
        );
        let mut entry = CatalogEntry::new(statement, plan, Resolution { definition, precise, types, dependencies });
        // A stored graph runs even if its text no longer compiles. But dropping the target of an
        // `INSERT INTO` stops it, as it stops a pipeline that is compiled from its text.
        if let Err(error) = &recompiled_plan
            && entry.lacks_target(definitions)
        {
            (entry.plan, entry.error) = (None, Some(error.to_string()));
        }
        CatalogEntry { function, recompiled_plan, is_deferred, ..entry }
    }

    /// Whether it inserts into a name that is not defined.
    fn lacks_target(&self, definitions: &compile::Catalog) -> bool {
        let output = self.plan.as_ref().map(|plan| &plan.output().name);
        output.is_some_and(|name| *name != self.statement.name && definitions.get(name).is_none())
    }

    /// The value for [`Statement::resolution`]; `None` if the statement has to stay text. The definition
    /// of a pipeline is stored only with its plan, so that the two always match.
    pub fn encode_resolution(&self) -> Option<Vec<u8>> {
        let lacks_stored_plan = self.statement.topics.is_some() && self.statement.plan.is_empty();
        if lacks_stored_plan || self.is_view() || self.function.is_some() || self.recompiled_plan.is_err() {
            return None;
        }
        self.resolution.encode().filter(|bytes| bytes.len() <= RESOLUTION_BYTES_MAX)
    }

    /// The plan that the statement's text compiles to in this release, or why it does not compile.
    /// A running graph may differ from it. `None` unless the text was compiled, as it is in
    /// [`Catalog::with_change`](super::Catalog::with_change).
    pub fn recompiled_plan(&self) -> Result<Option<&PhysicalPlan>, &CatalogError> {
        self.recompiled_plan.as_ref().map(Option::as_ref)
    }

    /// The stream, table or view that the statement defines.
    pub fn definition(&self) -> Option<&Definition> {
        self.resolution.definition.as_ref()
    }

    /// Whether it is a view, with or without a pipeline.
    pub fn is_view(&self) -> bool {
        self.definition().is_some_and(|definition| definition.view.is_some())
    }

    /// Adds what the statement defines.
    pub(super) fn define(&self, definitions: &mut compile::Catalog) {
        let CatalogEntry { statement, resolution, function, .. } = self;
        resolution.definition.iter().for_each(|definition| definitions.put(definition.clone()));
        resolution.precise.iter().for_each(|definition| definitions.put_precise(definition));
        resolution.types.iter().for_each(|(name, data_type)| definitions.put_type(name.clone(), data_type.clone()));
        function.iter().for_each(|function| definitions.functions.put(function.clone()));
        if statement.topics.is_some() || statement.is_virtual_view() {
            definitions.put_counts(&statement.name);
        }
        if self.error.is_some() {
            definitions.mark_unusable(&statement.name);
        }
        if statement.settings.contains_key(ORPHANED_SETTING) {
            definitions.mark_orphaned(&statement.name);
        }
    }
}
