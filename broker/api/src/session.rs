//! Who the caller is.

use schemars::JsonSchema;
use serde::Serialize;

use crate::call::Call;
use crate::error::Error;
use crate::operation::{Json, Method, NoParameters, Operation};

pub(crate) fn operations() -> Vec<Operation> {
    vec![Operation::new(Method::Get, "/v1/session", "getSession", "Describes the caller", get)]
}

#[derive(Serialize, JsonSchema)]
struct SessionDescription {
    /// For example `User:alice`.
    principal: String,
    cluster_id: String,
    /// The broker that serves the request.
    node_id: i32,
    version: &'static str,
}

async fn get(call: Call, _: NoParameters, (): ()) -> Result<Json<SessionDescription>, Error> {
    Ok(Json(SessionDescription {
        principal: call.caller().principal().to_owned(),
        cluster_id: call.server().cluster_id.clone(),
        node_id: call.server().node_id,
        version: env!("CARGO_PKG_VERSION"),
    }))
}
