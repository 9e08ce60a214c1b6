//! Lowers a linear plan to the graph that writes the same records.
//!
//! ```text
//!   projection   [scan > unnest > calc > sink]
//!   aggregate    [scan > unnest > calc > partial] ==> [final > calc > sink]
//! ```

mod projection;
mod query;
mod rows;

use leat_plan::graph::{Graph, Sink};
use leat_plan::{Body, Field, Plan};

pub(super) use self::query::lower_query;
use crate::compile::chain::{self, Input, aggregate};

/// The graph of a pipeline.
pub(super) fn lower(plan: &Plan) -> Graph {
    match &plan.body {
        Body::Project { .. } => projection::pipeline(plan),
        Body::Aggregate(it) if it.is_over_table => rows::table_aggregate(plan, it),
        Body::Aggregate(it) => aggregate::pipeline(&input(plan), it, &plan.output),
        Body::Over(it) => rows::over(plan, it),
        Body::Join(it) => rows::join(plan, it),
    }
}

fn input(plan: &Plan) -> Input {
    Input { source: plan.source.clone(), explode: plan.explode.clone(), filter: plan.filter.clone() }
}

fn sink(plan: &Plan) -> (Sink, Vec<Field>) {
    chain::sink(&plan.output, plan.body.fields(), plan.body.output_watermark(0).is_some())
}
