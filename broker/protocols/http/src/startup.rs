//! The responses of a broker that is still looking for its cluster or opening its data directory.
//! It has no users yet, so nothing is served but the health checks.

use axum::http::request::Parts;
use axum::response::Response;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::{Method, StatusCode};
use leat_config::Config;
use tokio::sync::watch;

use crate::authentication::Peer;
use crate::endpoint::Endpoint;
use crate::error::{ApiError, CONTENT_TYPE_TEXT, response};
use crate::origin::{self, Sensitivity};

#[derive(Debug)]
pub(crate) struct Startup {
    pub(crate) config: Config,
    /// What the broker is waiting for.
    pub(crate) wait_reason: watch::Receiver<String>,
}

impl Startup {
    pub(crate) fn respond(&self, request: &Parts, peer: &Peer) -> Response {
        let is_read = matches!(request.method, Method::GET | Method::HEAD);
        let endpoint = match request.uri.path() {
            "/healthz" if is_read => Endpoint::Liveness,
            "/readyz" if is_read => Endpoint::Readiness,
            "/metrics" => Endpoint::Metrics,
            "/v1/sql" => Endpoint::Sql,
            _ => Endpoint::NotFound,
        };
        let unavailable = |reason: &str| {
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, format!("the broker is starting{reason}"))
                .with_cause(crate::error::Cause::Starting)
        };
        let error = match (origin::check(request, peer, Sensitivity::Public, &self.config), &endpoint) {
            (Err(error), _) => ApiError::new(StatusCode::FORBIDDEN, error.to_string()),
            (Ok(()), Endpoint::Liveness) => return response(CONTENT_TYPE_TEXT, "ok\n".into()),
            (Ok(()), Endpoint::Readiness) => unavailable(&format!(": {}", *self.wait_reason.borrow())),
            (Ok(()), _) => unavailable("; try again"),
        };
        let mut response = match endpoint.json_content_type(request) {
            Some(content_type) => error.into_json(content_type),
            None => error.into_text(),
        };
        // The next request cannot be found behind a body that was not read.
        if !is_read {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}
