//! One statement of the catalog, with its definition and its plans.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use leat_metadata::Statement;
use leat_plan::PhysicalPlan;
use leat_planner::compile::{self, Definition};
use leat_planner::sql::Identifier;

use super::{ORPHANED_SETTING, source_names};
use crate::CatalogError;
use crate::stored::{self, CompiledText, GRAPH_RULES_VERSION, rules_version};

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
    pub(super) compiled: Result<Arc<CompiledText>, CatalogError>,
    /// The statement did not compile after its predecessors alone.
    pub(super) is_deferred: bool,
    /// The requesting client may not see the statement.
    pub(super) is_hidden: bool,
    /// See [`source_names`].
    pub(super) source_names: Arc<[Identifier]>,
    /// It is an inferred stream that no statement names.
    pub(super) is_unused: bool,
}

/// Is called with each statement before it is compiled.
pub(super) type Observer<'a> = &'a dyn Fn(&Statement);

impl CatalogEntry {
    /// A statement that crashes the planner gets an error, and leaves the others usable.
    pub(super) fn compile_isolated(
        statement: Arc<Statement>,
        definitions: &compile::Catalog,
        quarantined: &BTreeMap<u64, String>,
        observer: Observer<'_>,
    ) -> CatalogEntry {
        if let Some(reason) = quarantined.get(&statement.number) {
            return CatalogEntry::crashed(statement, reason.clone());
        }
        let result = catch_unwind(AssertUnwindSafe(|| {
            observer(&statement);
            CatalogEntry::compile(statement.clone(), definitions)
        }));
        match result {
            Ok(entry) => entry,
            Err(payload) if payload.is::<String>() || payload.is::<&str>() => {
                let reason = "the planner panicked, and the broker's log has the cause: please report this bug";
                CatalogEntry::crashed(statement, reason.to_owned())
            }
            // The caller was interrupted, which says nothing about the statement.
            Err(payload) => resume_unwind(payload),
        }
    }

    fn crashed(statement: Arc<Statement>, reason: String) -> CatalogEntry {
        let (error, compiled) = (Some(reason.clone()), Err(CatalogError::PlannerCrash(reason)));
        CatalogEntry {
            statement,
            plan: None,
            previous_plans: Vec::new(),
            error,
            compiled,
            is_deferred: false,
            is_hidden: false,
            source_names: Arc::default(),
            is_unused: false,
        }
    }

    fn compile(statement: Arc<Statement>, definitions: &compile::Catalog) -> CatalogEntry {
        let compile = |generation| CompiledText::new(&statement.name, generation, definitions);
        let previous_plans = statement.previous_generations.iter().filter(|_| statement.topics.is_some());
        let previous_plans = previous_plans.map(|it| stored::plan_of(it, || Ok(compile(it)?.plan)).ok()).collect();
        let generation = statement.generation();
        let compiled = compile(&generation).map(Arc::new);
        let plan = match &statement.topics {
            Some(_) => stored::plan_of(&generation, || Ok(compiled.clone()?.plan.clone())).map(Some),
            None => compiled.clone().map(|_| None),
        };
        // A stored graph runs even if its text no longer compiles. But dropping the target of an
        // `INSERT INTO` stops it, as it stops a pipeline that is compiled from its text.
        let plan = match (plan, &compiled) {
            (Ok(Some(plan)), Err(error))
                if plan.output().name != statement.name && definitions.get(&plan.output().name).is_none() =>
            {
                Err(error.clone())
            }
            (plan, _) => plan,
        };
        let is_deferred = compiled.is_err() && rules_version(&statement.settings) >= GRAPH_RULES_VERSION;
        let error = plan.as_ref().err().map(CatalogError::to_string);
        let plan = plan.ok().flatten();
        let source_names = source_names(&statement).into();
        CatalogEntry {
            statement,
            plan,
            previous_plans,
            error,
            compiled,
            is_deferred,
            is_hidden: false,
            source_names,
            is_unused: false,
        }
    }

    /// The plan that the statement's text compiles to in this release, or why it does not compile.
    /// A running graph may differ from it.
    pub fn recompiled_plan(&self) -> Result<Option<&PhysicalPlan>, &CatalogError> {
        self.compiled.as_ref().map(|compiled| compiled.plan.as_ref())
    }

    /// The stream, table or view that the statement defines.
    pub fn definition(&self) -> Option<&Definition> {
        self.compiled.as_ref().ok()?.definition.as_ref()
    }

    /// Whether it is a view, with or without a pipeline.
    pub fn is_view(&self) -> bool {
        self.definition().is_some_and(|definition| definition.view.is_some())
    }

    /// Adds what the statement defines.
    pub(super) fn define(&self, definitions: &mut compile::Catalog) {
        let statement = &self.statement;
        if let Ok(compiled) = &self.compiled {
            compiled.definition.iter().for_each(|definition| definitions.put(definition.clone()));
            compiled.precise.iter().for_each(|definition| definitions.put_precise(definition));
            compiled.function.iter().for_each(|function| definitions.functions.put(function.clone()));
            compiled.types.iter().for_each(|(name, data_type)| definitions.put_type(name.clone(), data_type.clone()));
        }
        if statement.topics.is_some() || statement.is_virtual_view() {
            definitions.put_counts(&statement.name);
        }
        if statement.settings.contains_key(ORPHANED_SETTING) {
            definitions.mark_orphaned(&statement.name);
        }
    }
}
