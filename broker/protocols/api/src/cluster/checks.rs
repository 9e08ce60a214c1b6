//! Health and the restart check. On request their result sets the status, because monitors and
//! scripts often read nothing else.

use leat_cluster_api::{Health, RestartCheck, Severity};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::administration::rejection;
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;

/// Distinguishes a failed check from a broker that cannot serve the request.
const CHECK_FAILED: u32 = 50310;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct HealthParameters {
    /// Fails with status 503 and `error_code` 50310 if a problem is at least this severe.
    fail_on: Option<Severity>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RestartParameters {
    #[schemars(range(min = 0, max = i32::MAX))]
    broker: i32,
    /// Fails with status 503 and `error_code` 50310 unless the restart is safe.
    #[serde(default)]
    fail_if_unsafe: bool,
    /// With `fail_if_unsafe`: fails only for blockers, not for outages that no waiting prevents.
    #[serde(default)]
    allow_outage: bool,
}

pub(super) async fn health(call: Call, parameters: HealthParameters, (): ()) -> Result<Json<Health>, Error> {
    let health = call.admin_service().cluster_health(call.caller()).await.map_err(rejection)?;
    // The most severe value is the smallest.
    let failures = health.problems.iter().filter(|it| parameters.fail_on.is_some_and(|limit| it.severity <= limit));
    let summaries: Vec<_> = failures.map(|problem| problem.summary.as_str()).collect();
    if summaries.is_empty() {
        return Ok(Json(health));
    }
    Err(check_failed(format!("{}. Without fail_on, the response has the remedies.", summaries.join("; "))))
}

pub(super) async fn restart(call: Call, parameters: RestartParameters, (): ()) -> Result<Json<RestartCheck>, Error> {
    let RestartParameters { broker, fail_if_unsafe, allow_outage } = parameters;
    let check = call.admin_service().check_restart(call.caller(), broker).await.map_err(rejection)?;
    let outages = check.outages.iter().filter(|_| !allow_outage);
    let reasons: Vec<_> = check.blockers.iter().chain(outages).map(String::as_str).collect();
    if fail_if_unsafe && !reasons.is_empty() {
        return Err(check_failed(format!("a restart of broker {broker} is not safe: {}", reasons.join(" "))));
    }
    Ok(Json(check))
}

fn check_failed(message: String) -> Error {
    Error { code: CHECK_FAILED, ..Error::unavailable(message) }
}
