//! The only place that compiles the text of a stored statement. A graph and a resolution are read from
//! their stored forms instead, so that a later release's planner cannot change them.

use std::sync::Arc;

use leat_config::Overrides;
use leat_metadata::{Image, Statement, StatementText};
use leat_plan::PhysicalPlan;
use leat_plan::graph::Migration;
use leat_planner::compile::{self, Action, Definition, JOINED_SUFFIX, Session, UserFunction};
pub use leat_planner::compile::{TYPE_PREFIX, types_of};
use leat_planner::{optimize, sql};

use super::CatalogError;

pub const FUNCTION_NAME_PREFIX: &str = "function ";
pub(crate) const TYPE_NAME_PREFIX: &str = "type ";

/// The name under which a `CREATE TYPE` statement is stored, so that it does not conflict with a table.
pub fn type_statement_name(name: &str) -> String {
    format!("{TYPE_NAME_PREFIX}{name}")
}

/// The name under which a function is stored, so that it does not conflict with a table.
pub fn function_statement_name(function: &UserFunction) -> String {
    format!("{FUNCTION_NAME_PREFIX}{}", function.name().to_uppercase())
}

/// Removes the secrets that earlier releases stored with statements. Returns whether there were any.
pub fn redact_statements(image: &mut Image) -> bool {
    image.redact_statements(sql::redact, compile::is_secret_setting)
}

/// Compiles the text of a stored statement. A `CREATE ... AS` replaces any definition of its name.
pub fn recompile(text: &str, settings: &Overrides, definitions: &compile::Catalog) -> Result<Action, CatalogError> {
    let mut parsed = sql::parse_with(text, &types_of(settings))?.into_iter().next().ok_or(CatalogError::EmptyText)?;
    if let sql::StatementKind::CreateAs(create) = &mut parsed.kind {
        (create.or_replace, create.if_not_exists) = (true, false);
        // Only a release that ignored the connector has stored such a statement.
        if let Some(settings) = create.sink_settings.take() {
            create.settings = settings;
        }
    }
    Ok(compile::compile(&parsed, definitions, &Session::from_settings(settings.clone()))?.action)
}

/// What a statement's text compiles to.
#[derive(Debug, Default)]
pub(crate) struct CompiledText {
    pub(crate) definition: Option<Definition>,
    /// What a declaration from before feature level 5 would define now.
    pub(crate) precise: Option<Definition>,
    /// The single type that `CREATE TYPE` defines.
    pub(crate) types: sql::Types,
    pub(crate) function: Option<Arc<UserFunction>>,
    pub(crate) plan: Option<PhysicalPlan>,
}

impl CompiledText {
    pub(crate) fn new(
        name: &str,
        source: &StatementText,
        definitions: &compile::Catalog,
    ) -> Result<Self, CatalogError> {
        // A body is compiled by its callers, since it can call a function that was replaced after it.
        if name.starts_with(FUNCTION_NAME_PREFIX)
            && let Some(function) = UserFunction::restore(&source.text, source.settings.clone())
        {
            return Ok(CompiledText { function: Some(Arc::new(function)), ..CompiledText::default() });
        }
        let (definition, plan) = match recompile(&source.text, &source.settings, definitions)? {
            Action::Define { definition, .. } if let Some(settings) = compile::edition::revised(&source.settings) => {
                let precise = match recompile(&source.text, &settings, definitions) {
                    Ok(Action::Define { definition: precise, .. }) if precise.columns != definition.columns => {
                        Some(precise)
                    }
                    _ => None,
                };
                return Ok(CompiledText { definition: Some(definition), precise, ..CompiledText::default() });
            }
            Action::Define { definition, .. } | Action::DefineView { definition, .. } => (Some(definition), None),
            // An upstream join pipeline is stored with the same SQL text as the pipeline that reads
            // it.
            Action::Create { upstream_join, .. } if name.ends_with(JOINED_SUFFIX) => {
                let (plan, definition) = *upstream_join.ok_or(CatalogError::NoJoin)?;
                (Some(definition), Some(plan))
            }
            Action::Create { plan, definition, .. } => (Some(definition), Some(plan)),
            Action::Insert { plan, .. } => (None, Some(plan)),
            Action::DefineType { name, data_type, .. } => {
                return Ok(CompiledText { types: [(name, data_type)].into(), ..CompiledText::default() });
            }
            _ => return Err(CatalogError::NoDefinition),
        };
        Ok(CompiledText { definition, plan, ..CompiledText::default() })
    }
}

/// The plan of one generation of a pipeline. `compile` is called only if no graph is stored.
pub(crate) fn plan_of(
    generation: &StatementText,
    compile: impl FnOnce() -> Result<Option<PhysicalPlan>, CatalogError>,
) -> Result<PhysicalPlan, CatalogError> {
    if !generation.plan.is_empty() {
        let graph = optimize::decode(&generation.plan).map_err(|error| CatalogError::StoredPlan(error.to_string()))?;
        return match graph.sink().is_some() && graph.sources().next().is_some() {
            true => Ok(graph.into()),
            false => Err(CatalogError::StoredPlan("it has no source or no sink".to_owned())),
        };
    }
    match compile()? {
        Some(PhysicalPlan::Graph(_)) => Err(CatalogError::StoredPlan("it is missing".to_owned())),
        plan => plan.ok_or(CatalogError::NotAPipeline),
    }
}

/// How `plan` continues with the state of a savepoint's pipeline; `None` if that was linear.
pub fn migration(saved: &Statement, plan: &PhysicalPlan) -> Result<Option<Migration>, optimize::Error> {
    let graph = plan.graph().filter(|_| !saved.plan.is_empty());
    graph.map(|graph| optimize::migration(&optimize::decode(&saved.plan)?, graph)).transpose()
}

/// Whether two statements with the same predecessors compile alike.
pub(crate) fn has_same_source(left: &Statement, right: &Statement) -> bool {
    (left.number, &left.resolution, &left.text, &left.settings, &left.plan, &left.previous_generations)
        == (right.number, &right.resolution, &right.text, &right.settings, &right.plan, &right.previous_generations)
}

/// A copy of a statement that the catalog compiles from its text.
pub(crate) fn as_text(statement: &Statement) -> Arc<Statement> {
    let mut statement = statement.clone();
    statement.resolution.clear();
    Arc::new(statement)
}
