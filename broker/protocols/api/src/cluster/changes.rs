//! Changes of the cluster, and their progress. Executing has its own route, so that no missing or
//! misspelled parameter can turn a plan into a change.

use leat_cluster_api::{Change, ClusterStatus, Plan};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::administration::{rejection, run_to_completion};
use crate::call::Call;
use crate::error::Error;
use crate::operation::{Json, NoParameters};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StatusParameters {
    /// Reports only the moves of this topic.
    topic: Option<String>,
}

pub(super) async fn status(call: Call, parameters: StatusParameters, (): ()) -> Result<Json<ClusterStatus>, Error> {
    call.admin_service().cluster_status(call.caller(), parameters.topic.as_deref()).await.map(Json).map_err(rejection)
}

pub(super) async fn plan(call: Call, _: NoParameters, Json(change): Json<Change>) -> Result<Json<Plan>, Error> {
    call.admin_service().change_cluster(call.caller(), &change, false).await.map(Json).map_err(rejection)
}

pub(super) async fn execute(call: Call, _: NoParameters, Json(change): Json<Change>) -> Result<Json<Plan>, Error> {
    run_to_completion(async move {
        call.admin_service().change_cluster(call.caller(), &change, true).await.map(Json).map_err(rejection)
    })
    .await
}
