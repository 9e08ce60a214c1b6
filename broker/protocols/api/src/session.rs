//! Who the caller is, and session tokens, with which a browser need not keep a password.

use leat_authorizer::{HasAclResource as _, SubjectName};
use leat_metadata::acl::{self, CLUSTER, Resource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::administration::{rejection, run_to_completion};
use crate::call::Call;
use crate::error::Error;
use crate::operation::{Json, Method, NoParameters, Operation};
use crate::session_token::SessionToken;
use crate::topics::permitted_operations;

pub(crate) fn operations() -> Vec<Operation> {
    let exchange = "Exchanges a password or an OAuth token for a session token";
    vec![
        Operation::new(Method::Get, "/v1/session", "getSession", "Describes the caller", get),
        Operation::new(Method::Post, "/v1/session", "createSession", exchange, create),
        Operation::new(Method::Delete, "/v1/session", "deleteSession", "Revokes the request's session token", delete),
        Operation::new(
            Method::Get,
            "/v1/session/permissions",
            "getPermissions",
            "Lists the caller's permissions on a topic or a subject",
            permissions,
        ),
    ]
}

#[derive(Serialize, JsonSchema)]
struct SessionDescription {
    /// For example `User:alice`.
    principal: String,
    /// Which of `create`, `alter`, `describe`, `alter_configs` and `describe_configs` are permitted
    /// on the cluster resource.
    cluster_operations: Vec<&'static str>,
    /// Whether the caller may create a topic of some name.
    can_create_topics: bool,
    /// Whether it may register a schema under some subject.
    can_register_schemas: bool,
    /// Whether it has a permission on some topic, which SQL and dashboards require.
    can_use_sql: bool,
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
    let admin = call.admin_service();
    let on_any_topic =
        |operation| admin.with_authorizer(call.caller(), |it| it.permits_any(operation, Resource::Topic));
    Ok(Json(SessionDescription {
        principal: call.caller().principal().to_owned(),
        cluster_operations: permitted.map(|(name, _)| name).collect(),
        can_create_topics: call.permits(acl::Operation::Create, Resource::Cluster, CLUSTER)
            || on_any_topic(acl::Operation::Create),
        can_register_schemas: on_any_topic(acl::Operation::Write),
        can_use_sql: admin.can_use_sql(call.caller()),
        cluster_id: call.server().cluster_id.clone(),
        node_id: call.server().node_id,
        version: env!("CARGO_PKG_VERSION"),
    }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum PermissionResource {
    Topic,
    Subject,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PermissionParameters {
    resource_type: PermissionResource,
    /// The resource need not exist.
    name: String,
}

#[derive(Serialize, JsonSchema)]
struct Permissions {
    /// As in the description of a topic.
    operations: Vec<&'static str>,
}

async fn permissions(call: Call, parameters: PermissionParameters, (): ()) -> Result<Json<Permissions>, Error> {
    let operations = match parameters.resource_type {
        PermissionResource::Topic => permitted_operations(&call, &parameters.name),
        PermissionResource::Subject => permitted_operations(&call, SubjectName(&parameters.name).resource().1),
    };
    Ok(Json(Permissions { operations }))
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
