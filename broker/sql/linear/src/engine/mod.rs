//! Implements the interface through which operators run linear stages.

mod merge;
mod source;

use std::sync::Arc;

use leat_pipeline::operator::{LinearEngine, Role, StageRunner};
use leat_plan::{Plan, PlanError, Stage};

use self::merge::MergeRunner;
use self::source::SourceRunner;

/// The linear engine.
#[derive(Debug)]
pub struct Engine;

impl LinearEngine for Engine {
    fn new_stage(&self, role: &Role, plan: Arc<Plan>, wall_ms: i64) -> Result<Box<dyn StageRunner>, PlanError> {
        match role.stage {
            Stage::Source | Stage::Table => Ok(Box::new(SourceRunner::new(role, plan, wall_ms)?)),
            Stage::Merge => Ok(Box::new(MergeRunner::new(role, plan)?)),
            Stage::Scan(_) => Err(PlanError::Invalid("only a graph has further scans")),
        }
    }
}
