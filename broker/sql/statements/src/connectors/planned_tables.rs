//! A broker replaces a connector's table by itself. A pipeline that is stored just afterwards with the old columns would reject
//! the wider values, so its statement is compiled again instead.

use std::sync::Arc;

use leat_metadata::{ErrorKind, Image, Statement};
use leat_plan::PhysicalPlan;
use leat_sql_runtime::Catalog;

use crate::{Failure, ScriptError};

const REPLACED: &str = "has got other columns meanwhile: try again";

/// The connectors' tables that a new pipeline reads, also through views, or writes.
pub(crate) struct PlannedTables(Vec<Arc<Statement>>);

impl PlannedTables {
    pub(crate) fn of(image: &Image, catalog: &Catalog, plan: &PhysicalPlan) -> PlannedTables {
        let topics = plan.sources().filter_map(|it| image.topic(&it.topic));
        let upstream = catalog.with_upstream(topics.flat_map(|it| catalog.writers(it.id)).collect());
        let sources = upstream.iter().filter_map(|it| it.plan.as_ref()).chain([plan]).flat_map(PhysicalPlan::sources);
        let names = sources.map(|it| &it.name).chain([&plan.output().name]).filter(|it| image.connector(it).is_some());
        PlannedTables(names.filter_map(|it| Some(catalog.find(it).ok()?.statement.clone())).collect())
    }

    pub(crate) fn check(&self, image: &Image) -> Result<(), Failure> {
        let replaced = self.0.iter().find(|old| image.statement(&old.name).is_some_and(|it| it.text != old.text));
        replaced.map_or(Ok(()), |it| Err(Failure::new(ErrorKind::Retriable, format!("{} {REPLACED}", it.name))))
    }

    /// Whether [`PlannedTables::check`] has refused a statement.
    pub(crate) fn has_refused(result: &Result<(), ScriptError>) -> bool {
        matches!(result, Err(ScriptError::Failed(it)) if it.kind() == ErrorKind::Retriable && it.message.ends_with(REPLACED))
    }
}
