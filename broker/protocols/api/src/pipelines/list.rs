//! `GET /v1/pipelines`.

use leat_node::clock::now_ms;
use leat_sql_catalog::CatalogEntry;
use leat_sql_runtime::Reports;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::lookup::visible_catalog;
use super::summary::{PipelineSummary, summarize};
use super::tasks;
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1_000;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PipelineFilter {
    /// Only pipelines whose name contains this, in any case.
    #[serde(default)]
    search: String,
    #[serde(default)]
    #[schemars(range(max = u32::MAX))]
    offset: u32,
    #[serde(default = "default_limit")]
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: usize,
}

fn default_limit() -> usize {
    LIMIT_DEFAULT
}

#[derive(Serialize, JsonSchema)]
pub(super) struct PipelineList {
    /// Sorted by name.
    pipelines: Vec<PipelineSummary>,
    /// The number of pipelines that match `search`.
    total: usize,
    /// When the reports were collected, by this broker's clock.
    timestamp: i64,
}

pub(super) async fn list(call: Call, filter: PipelineFilter, (): ()) -> Result<Json<PipelineList>, Error> {
    let PipelineFilter { search, offset, limit } = filter;
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(Error::invalid(format!("limit={limit} is not between 1 and {LIMIT_MAX}")));
    }
    let (catalog, search) = (visible_catalog(&call), search.to_lowercase());
    let mut entries: Vec<&CatalogEntry> =
        catalog.pipelines().filter(|entry| entry.statement.name.to_lowercase().contains(&search)).collect();
    entries.sort_by_key(|entry| &entry.statement.name);
    let timestamp = now_ms();
    let reports =
        if entries.is_empty() { Reports::default() } else { Reports::collect(&call.services.pipelines, None).await };
    let image = call.server().image();
    let page = entries.iter().skip(offset as usize).take(limit);
    let pipelines = page
        .map(|entry| summarize(call.server(), entry, &reports, &tasks::stages(entry, &image, &reports.stages)))
        .collect();
    Ok(Json(PipelineList { pipelines, total: entries.len(), timestamp }))
}
