//! The console's dashboards. The broker only stores their queries: each viewer runs them itself.

use leat_admin::dashboards::{DashboardAccess, NewDashboard};
use leat_metadata::record::Dashboard;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::administration::{rejection, run_to_completion};
use crate::call::Call;
use crate::error::Error;
use crate::operation::Method::{Delete, Get, Put};
use crate::operation::{Json, NoParameters, Operation};
use crate::records::sync;

const ID_PATTERN: &str = "^[A-Za-z0-9_-]{1,64}$";
const NAME_CHARS_MAX: usize = 100;
const CHARTS_MAX: usize = 24;
const CHARTS_BYTES_MAX: usize = 64 << 10;

pub(crate) fn operations() -> Vec<Operation> {
    const DASHBOARD: &str = "/v1/dashboards/{id}";
    vec![
        Operation::new(Get, "/v1/dashboards", "listDashboards", "Lists dashboards", list),
        Operation::new(Get, DASHBOARD, "getDashboard", "Returns a dashboard with its charts", get),
        Operation::new(Put, DASHBOARD, "putDashboard", "Creates or replaces a dashboard", put),
        Operation::new(Delete, DASHBOARD, "deleteDashboard", "Deletes a dashboard", delete),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DashboardPath {
    /// The console opens on the dashboard `home`, if there is one.
    #[schemars(regex(pattern = ID_PATTERN))]
    id: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DeleteParameters {
    #[schemars(regex(pattern = ID_PATTERN))]
    id: String,
    /// If the dashboard has another version, the status is 409.
    version: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DashboardChart {
    #[schemars(length(min = 1, max = NAME_CHARS_MAX))]
    title: String,
    /// Runs read-only, with the viewer's permissions.
    #[schemars(length(min = 1))]
    sql: String,
    /// Takes the whole width of the page.
    #[serde(default)]
    wide: bool,
    /// How the console shows the result: `view`, `kind`, `x`, `y`, `series`, `combine` and `points`.
    #[serde(default)]
    options: Map<String, Value>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DashboardContents {
    #[schemars(length(min = 1, max = NAME_CHARS_MAX))]
    name: String,
    /// Shows the dashboard, with the text of its queries, to every user of SQL.
    #[serde(default)]
    shared: bool,
    /// At most 64 KiB as JSON.
    #[schemars(length(max = CHARTS_MAX))]
    charts: Vec<DashboardChart>,
    /// The version to replace; absent for a new dashboard. If it is outdated, the status is 409.
    version: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
struct DashboardSummary {
    id: String,
    name: String,
    owner: String,
    shared: bool,
    version: u64,
    updated_at: i64,
    chart_count: usize,
    /// Whether the caller may replace and delete it.
    can_alter: bool,
}

#[derive(Serialize, JsonSchema)]
struct DashboardDescription {
    #[serde(flatten)]
    summary: DashboardSummary,
    charts: Vec<DashboardChart>,
}

#[derive(Serialize, JsonSchema)]
struct DashboardList {
    /// Those that the caller may see, sorted by id.
    dashboards: Vec<DashboardSummary>,
    /// Always true.
    is_supported: bool,
}

async fn list(call: Call, _: NoParameters, (): ()) -> Result<Json<DashboardList>, Error> {
    sync(&call).await;
    let (image, access) = (call.server().image(), call.admin_service().dashboard_access(call.caller()));
    let visible = image.dashboards().filter(|(_, it)| access.can_view(it));
    let dashboards = visible.map(|(id, it)| summarize(access, id, it)).collect();
    Ok(Json(DashboardList { dashboards, is_supported: true }))
}

async fn get(call: Call, path: DashboardPath, (): ()) -> Result<Json<DashboardDescription>, Error> {
    sync(&call).await;
    let (image, access) = (call.server().image(), call.admin_service().dashboard_access(call.caller()));
    describe(access, &path.id, access.find(&image, &path.id).map_err(rejection)?)
}

async fn put(
    call: Call,
    DashboardPath { id }: DashboardPath,
    Json(contents): Json<DashboardContents>,
) -> Result<Json<DashboardDescription>, Error> {
    if !(1..=64).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte)) {
        return Err(Error::invalid("invalid dashboard id: use 1 to 64 letters, digits, '_' and '-'"));
    }
    let (version, dashboard) = (contents.version, validate(contents)?);
    run_to_completion(async move {
        let admin = call.admin_service();
        let stored = admin.store_dashboard(call.caller(), &id, version, dashboard).await.map_err(rejection)?;
        describe(admin.dashboard_access(call.caller()), &id, &stored)
    })
    .await
}

async fn delete(call: Call, DeleteParameters { id, version }: DeleteParameters, (): ()) -> Result<(), Error> {
    let delete =
        async move { call.admin_service().delete_dashboard(call.caller(), &id, version).await.map_err(rejection) };
    run_to_completion(delete).await
}

fn validate(DashboardContents { name, shared, charts, .. }: DashboardContents) -> Result<NewDashboard, Error> {
    let is_name = |text: &str| (1..=NAME_CHARS_MAX).contains(&text.chars().count());
    if !is_name(&name) || !charts.iter().all(|chart| is_name(&chart.title)) {
        return Err(Error::invalid(format!("the name and each chart's title need 1 to {NAME_CHARS_MAX} characters")));
    }
    if charts.len() > CHARTS_MAX {
        return Err(Error::invalid(format!("a dashboard has at most {CHARTS_MAX} charts; start another one")));
    }
    if let Some(chart) = charts.iter().find(|chart| chart.sql.is_empty()) {
        return Err(Error::invalid(format!("the chart {} has no query in sql", chart.title)));
    }
    let charts: Vec<String> = charts.iter().map(|chart| json!(chart).to_string()).collect();
    let bytes: usize = charts.iter().map(String::len).sum();
    if bytes > CHARTS_BYTES_MAX {
        let message =
            format!("the charts have {bytes} bytes, more than {CHARTS_BYTES_MAX}; move long queries into views");
        return Err(Error::new(413, message));
    }
    Ok(NewDashboard { name, is_shared: shared, charts })
}

fn summarize(access: DashboardAccess<'_>, id: &str, dashboard: &Dashboard) -> DashboardSummary {
    DashboardSummary {
        id: id.to_owned(),
        name: dashboard.name.clone(),
        owner: dashboard.owner.clone(),
        shared: dashboard.is_shared,
        version: dashboard.version,
        updated_at: dashboard.updated_ms,
        chart_count: dashboard.charts.len(),
        can_alter: access.can_alter(dashboard),
    }
}

fn describe(access: DashboardAccess<'_>, id: &str, dashboard: &Dashboard) -> Result<Json<DashboardDescription>, Error> {
    let charts: Result<Vec<DashboardChart>, _> = dashboard.charts.iter().map(|it| serde_json::from_str(it)).collect();
    let charts = charts.map_err(|error| Error::new(500, format!("dashboard {id} is unreadable: {error}")))?;
    Ok(Json(DashboardDescription { summary: summarize(access, id, dashboard), charts }))
}
