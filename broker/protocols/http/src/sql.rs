//! `/v1/sql`: accepts SQL statements and streams back events, one line of JSON each.
//!
//! The body is plain SQL, or a [`SqlRequest`] as `application/json`. The response is
//! `application/x-ndjson`, or server-sent events if the client requests them. Its status means only
//! that the request was readable; the outcome of the statements is in the events.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::response::Response;
use futures_util::stream;
use hyper::StatusCode;
use hyper::header::{ACCEPT, ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_TYPE, HeaderValue, USER_AGENT};
use leat_api::{SCRIPTS_MAX, SqlRequest, SqlText};
use leat_sql::Script;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::spawn_local;

use crate::activity::Activity;
use crate::error::{ApiError, response};
use crate::request::{ApiRequest, ApiResult};
use crate::sql_scripts::{BUSY, Permit, ScriptRunner};
use crate::sql_stream::EventStream;

/// Why a request's body cannot be parsed as a SQL script.
#[derive(Debug, thiserror::Error)]
enum BodyError {
    #[error("invalid request body: {error}")]
    Json { error: serde_json::Error },
    #[error("the body is not UTF-8")]
    NotUtf8,
    #[error("a request has at most {SCRIPTS_MAX} scripts")]
    TooManyScripts,
}

pub(super) fn handle(
    ApiRequest { services, session, parts, body, .. }: ApiRequest,
    permits: Arc<Semaphore>,
    activity: Arc<Activity>,
) -> ApiResult {
    leat_sql::authorize_client(&services.server, &session)
        .map_err(|reason| ApiError::new(StatusCode::FORBIDDEN, reason.to_string()))?;
    let header = |name| parts.headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok()).unwrap_or_default();
    let (text, mut script) = parse_body(&body, header(CONTENT_TYPE).starts_with("application/json"))
        .map_err(|error| ApiError::new(StatusCode::BAD_REQUEST, error.to_string()))?;
    // leat-client up to 0.3.0 can be recognized only by the headers that it lacks.
    script.defers_updates = [ACCEPT, ACCEPT_ENCODING, USER_AGENT].iter().all(|name| !parts.headers.contains_key(name));
    script.has_notice_codes = header(ACCEPT).split([';', ',']).any(|it| it.trim() == "notices=coded");
    let pool = services.pipelines.memory.clone();
    let runner = ScriptRunner { pipelines: services.pipelines, session, permits };
    let (permit, is_sse) = (runner.admit(body.len()), header(ACCEPT).contains("text/event-stream"));
    let lines = match text {
        SqlText::Script(text) => {
            script.text = text;
            (permit.is_some() || script.is_control()).then(|| runner.start(script, permit.clone(), is_sse))
        }
        SqlText::Scripts(texts) => permit.is_some().then(|| runner.start_all(texts, &script, is_sse)),
    };
    let lines = lines.ok_or_else(|| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, BUSY))?;
    let (chunks, body) = mpsc::channel(1);
    // The events are encoded on this thread, so that the server's thread only copies bytes.
    spawn_local(EventStream { chunks, is_sse, pool, activity }.run(lines));
    // A client that does not read keeps its connection after the script has ended.
    Ok(respond(body, is_sse, permit))
}

/// Returns the text, and a script that has only the options.
fn parse_body(body: &[u8], is_json: bool) -> Result<(SqlText, Script), BodyError> {
    if is_json {
        let SqlRequest { sql, settings, until_end, read_only } =
            serde_json::from_slice(body).map_err(|error| BodyError::Json { error })?;
        if matches!(&sql, SqlText::Scripts(texts) if texts.len() > SCRIPTS_MAX) {
            return Err(BodyError::TooManyScripts);
        }
        return Ok((sql, Script { settings, until_end, read_only, ..Script::default() }));
    }
    let text = std::str::from_utf8(body).map_err(|_| BodyError::NotUtf8)?;
    Ok((SqlText::Script(text.to_owned()), Script::default()))
}

fn respond(mut chunks: mpsc::Receiver<Bytes>, is_event_stream: bool, permit: Option<Permit>) -> Response {
    let content_type = if is_event_stream { "text/event-stream" } else { "application/x-ndjson" };
    let body = Body::from_stream(stream::poll_fn(move |context| {
        let _permit = &permit;
        chunks.poll_recv(context).map(|chunk| chunk.map(Ok::<_, Infallible>))
    }));
    let mut response = response(content_type, body);
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
