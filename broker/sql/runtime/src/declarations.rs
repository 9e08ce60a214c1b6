//! The declarations that a pipeline was created over, which decide whether an `ADVANCE` into the
//! future applies to it. They are stored, so that every replica and every replay decides alike.

use leat_metadata::{Image, Statement};
use leat_plan::PhysicalPlan;

/// Has the statement number of each source, separated by `;`.
pub const SETTING: &str = "source.declarations";

/// The value of [`SETTING`] for a pipeline that is created now.
pub fn capture(image: &Image, plan: &PhysicalPlan) -> String {
    let number = |name: &str| image.statement(name).map(|it| it.compile_order.to_string()).unwrap_or_default();
    Vec::from_iter(plan.sources().map(|source| number(&source.name))).join(";")
}

pub(crate) fn of(pipeline: &Statement) -> Vec<Option<u64>> {
    let settings = pipeline.previous_generations.first().map_or(&pipeline.settings, |first| &first.settings);
    settings.get(SETTING).into_iter().flat_map(|value| value.split(';')).map(|number| number.parse().ok()).collect()
}
