//! Who the caller is, and session tokens, with which a browser need not keep a password.

use std::fmt;

use leat_metadata::acl::{self, CLUSTER, Resource};
use schemars::JsonSchema;
use serde::Serialize;

use crate::administration::{rejection, run_to_completion};
use crate::call::Call;
use crate::error::Error;
use crate::operation::{Json, Method, NoParameters, Operation};

pub(crate) fn operations() -> Vec<Operation> {
    let exchange = "Exchanges a password or an OAuth token for a session token";
    vec![
        Operation::new(Method::Get, "/v1/session", "getSession", "Describes the caller", get),
        Operation::new(Method::Post, "/v1/session", "createSession", exchange, create),
        Operation::new(Method::Delete, "/v1/session", "deleteSession", "Revokes the request's session token", delete),
    ]
}

/// Creates a session token from the credentials of a request, which handlers cannot read.
pub trait TokenIssuer: fmt::Debug + Send + Sync {
    fn issue(&self) -> Result<SessionToken, Error>;
}

/// Identifies a session token without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionId {
    pub nonce: [u8; 12],
    pub expires_at: i64,
}

#[derive(Serialize, JsonSchema)]
pub struct SessionToken {
    /// Send it as `Authorization: Session TOKEN`.
    pub token: String,
    /// When the token expires. It fails earlier if the credentials that created it become invalid.
    pub expires_at: i64,
}

impl fmt::Debug for SessionToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionToken").field("expires_at", &self.expires_at).finish_non_exhaustive()
    }
}

#[derive(Serialize, JsonSchema)]
struct SessionDescription {
    /// For example `User:alice`.
    principal: String,
    /// Which of `create`, `alter`, `describe`, `alter_configs` and `describe_configs` are permitted
    /// on the cluster resource.
    cluster_operations: Vec<&'static str>,
    cluster_id: String,
    /// The broker that serves the request.
    node_id: i32,
    version: &'static str,
}

const CLUSTER_OPERATIONS: [(&str, acl::Operation); 5] = [
    ("create", acl::Operation::Create),
    ("alter", acl::Operation::Alter),
    ("describe", acl::Operation::Describe),
    ("alter_configs", acl::Operation::AlterConfigs),
    ("describe_configs", acl::Operation::DescribeConfigs),
];

async fn get(call: Call, _: NoParameters, (): ()) -> Result<Json<SessionDescription>, Error> {
    let permitted = CLUSTER_OPERATIONS.into_iter().filter(|(_, it)| call.permits(*it, Resource::Cluster, CLUSTER));
    Ok(Json(SessionDescription {
        principal: call.caller().principal().to_owned(),
        cluster_operations: permitted.map(|(name, _)| name).collect(),
        cluster_id: call.server().cluster_id.clone(),
        node_id: call.server().node_id,
        version: env!("CARGO_PKG_VERSION"),
    }))
}

async fn create(call: Call, _: NoParameters, (): ()) -> Result<Json<SessionToken>, Error> {
    let message = "only a password or an OAuth token can be exchanged for a session token, and only if a listener \
                   uses SASL; a session token cannot be renewed";
    call.token_issuer.ok_or_else(|| Error::forbidden(message))?.issue().map(Json)
}

async fn delete(call: Call, _: NoParameters, (): ()) -> Result<(), Error> {
    let id = call
        .session_id
        .ok_or_else(|| Error::forbidden("send the token to revoke as `Authorization: Session TOKEN`"))?;
    let revoke = async move {
        call.admin_service().revoke_session(call.caller(), &id.nonce, id.expires_at).await.map_err(rejection)
    };
    run_to_completion(revoke).await
}
