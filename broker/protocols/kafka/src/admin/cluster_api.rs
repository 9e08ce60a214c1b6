//! The cluster operations that Kafka's protocol lacks, under an API key of Leat's own.
//!
//! The key is not an [`ApiKey`], because programs match on that enum exhaustively.

use leat_cluster_api::BackupRequest;
use leat_cluster_api::wire::{API_KEY, ExtendedRequest, ExtendedResponse, Request, Response};
use leat_net::{CloseReason, Reply};
use leat_protocol::header::RequestHeader;
use leat_protocol::messages::api_versions::ApiVersion;
use leat_protocol::wire::Writer;
use leat_protocol::{ApiKey, Bytes, ErrorCode};

use crate::admin::Context;

/// The API under which metrics and quotas count these requests.
pub(crate) const ACCOUNTED_AS: ApiKey = ApiKey::DescribeCluster;

/// Only a change is larger, so a larger body is parsed only for a caller who can make changes.
const UNAUTHORIZED_BYTES_MAX: usize = 4096;

#[inline]
pub(crate) fn is_request(header: &RequestHeader) -> bool {
    (header.api_key, header.api_version) == (API_KEY, 0)
}

/// The entry for an ApiVersions response. Other clients see only Kafka's APIs.
pub(crate) fn advertised_to(client_software_name: &str) -> Option<ApiVersion> {
    (client_software_name == "leat").then_some(ApiVersion { api_key: API_KEY, min_version: 0, max_version: 0 })
}

pub(crate) async fn handle(context: Context, correlation_id: i32, body: Bytes) -> Result<Reply, CloseReason> {
    let response = run(&context, &body).await;
    let response =
        response.unwrap_or_else(|error| Response::Error { code: error.code().0, message: error.to_string() }.encode());
    context.connection.finish_request(ACCOUNTED_AS);
    let mut writer = Writer::new();
    writer.i32(0);
    writer.i32(correlation_id);
    writer.slice(&response);
    writer.set_size_prefix().map_err(|error| CloseReason::UnencodableResponse(ACCOUNTED_AS, Box::new(error)))?;
    Ok(Reply { parts: writer.finish(), ..Reply::default() })
}

async fn run(context: &Context, body: &[u8]) -> leat_admin::Result<Vec<u8>> {
    let (admin, caller) = (context.admin(), &context.caller);
    if body.len() > UNAUTHORIZED_BYTES_MAX {
        admin.authorize_changes(caller)?;
    }
    if let Some(ExtendedRequest::Mirror(request)) = ExtendedRequest::decode(body) {
        return Ok(ExtendedResponse::Mirror(admin.mirror(caller, request).await?).encode());
    }
    let (request, skips_lost) = match decode(body) {
        Ok(decoded) => decoded,
        Err(message) => return Ok(Response::Error { code: ErrorCode::INVALID_REQUEST.0, message }.encode()),
    };
    let response = match request {
        Request::Health => admin.cluster_health(caller).await.map(Response::Health),
        Request::Status { topic } => admin.cluster_status(caller, topic.as_deref()).await.map(Response::Status),
        Request::RestoreTopic(request) => admin.restore_topic(caller, &request).await.map(Response::RestoreTopic),
        Request::PollRestore { topic_id } => {
            return Ok(ExtendedResponse::PollRestore(admin.poll_restore(caller, &topic_id, skips_lost).await?).encode());
        }
        Request::CheckRestart { broker } => admin.check_restart(caller, broker).await.map(Response::CheckRestart),
        Request::Backup(request) => {
            return Ok(ExtendedResponse::Backup(admin.backup(caller, request, skips_lost).await?).encode());
        }
        Request::Change { change, execute } => {
            admin.change_cluster(caller, &change, execute).await.map(Response::Change)
        }
    };
    Ok(response?.encode())
}

/// Also returns whether the request leaves out what is lost.
fn decode(body: &[u8]) -> Result<(Request, bool), String> {
    match ExtendedRequest::decode(body) {
        Some(ExtendedRequest::CreatePartialBackup { job, full }) => {
            Ok((Request::Backup(BackupRequest::Create { job, full }), true))
        }
        Some(ExtendedRequest::PollPartialRestore { topic_id }) => Ok((Request::PollRestore { topic_id }, true)),
        _ => Ok((Request::decode(body)?, false)),
    }
}
