//! Lowers a linear plan to the graph that writes the same records.
//!
//! ```text
//!   projection   [scan > unnest > calc > sink]
//!   aggregate    [scan > unnest > calc > partial] ==> [final > calc > sink]
//! ```

mod projection;
mod query;
mod rows;

use leat_plan::graph::Graph;
use leat_plan::{Body, Plan};

pub(crate) use self::query::lower_query;
use crate::compile::chain::aggregate;

/// The graph of a pipeline.
pub fn lower(plan: &Plan) -> Graph {
    match &plan.body {
        Body::Project { .. } => projection::pipeline(plan),
        Body::Aggregate(it) if it.is_over_table => rows::table_aggregate(plan, it),
        Body::Aggregate(it) => aggregate::pipeline(plan, it),
        Body::Over(it) => rows::over(plan, it),
        Body::Join(it) => rows::join(plan, it),
    }
}
