//! Converts the requests and responses of the operations of `leat_api`.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, HttpBody as _};
use axum::extract::{FromRequestParts as _, RawPathParams};
use futures_util::{StreamExt as _, stream};
use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use leat_api::{Operation, TokenIssuer};
use tokio::time::Instant;

use crate::activity::Activity;
use crate::authentication::{login_credentials, session_id};
use crate::error::{ApiError, response};
use crate::request::{ApiRequest, ApiResult};
use crate::session_token::{Issuer, TokenKey};

pub(crate) async fn handle(
    operation: Arc<Operation>,
    token_key: Arc<TokenKey>,
    deadline: Instant,
    request: ApiRequest,
) -> ApiResult {
    let ApiRequest { services, session, mut parts, body, upload } = request;
    let path = RawPathParams::from_request_parts(&mut parts, &()).await;
    let path = path.map_err(|rejection| ApiError::new(StatusCode::BAD_REQUEST, rejection.body_text()))?;
    let path = path.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let headers = parts.headers.iter().filter(|(name, _)| *name != AUTHORIZATION);
    let headers =
        headers.filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned()))).collect();
    let query = parts.uri.query().unwrap_or_default().to_owned();
    let session_id = session_id(&token_key, &parts.headers);
    let token_issuer = login_credentials(&services.server, &parts.headers)
        .map(|credentials| Arc::new(Issuer::new(token_key, credentials.clone())) as Arc<dyn TokenIssuer>);
    let request =
        leat_api::Request { services, session, session_id, token_issuer, path, query, headers, body, upload, deadline };
    let result = operation.call(request).await;
    let leat_api::Response { status, content_type, body } =
        result.map_err(|error| ApiError::with_code(error.code, error.message))?;
    let body = match body {
        leat_api::Body::Full(bytes) => Body::from(bytes),
        leat_api::Body::Stream(mut chunks) => Body::from_stream(stream::poll_fn(move |context| {
            chunks.poll_recv(context).map(|chunk| chunk.map(Ok::<_, Infallible>))
        })),
    };
    let mut response = response(content_type, body);
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    if content_type.is_empty() {
        response.headers_mut().remove(CONTENT_TYPE);
    }
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// Disconnects a client that does not read a stream. hyper asks for the next chunk only when it has
/// room for it, so the response timeout runs from each chunk until then.
pub(crate) fn with_read_timeout(body: Body, activity: Arc<Activity>) -> Body {
    if body.size_hint().exact().is_some() {
        return body;
    }
    let mut chunks = body.into_data_stream();
    Body::from_stream(stream::poll_fn(move |context| {
        let poll = chunks.poll_next_unpin(context);
        activity.begin_response(poll.is_pending());
        poll
    }))
}
