//! The error of a request, as Confluent's JSON or as plain text.

use axum::body::Body;
use axum::response::Response;
use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use serde_json::json;

pub(crate) const CONTENT_TYPE_TEXT: &str = "text/plain; charset=utf-8";
pub(crate) const CONTENT_TYPE_JSON: &str = "application/json";
pub(crate) const CONTENT_TYPE_REGISTRY: &str = "application/vnd.schemaregistry.v1+json";

/// Why a request has failed. The message names the cause and the remedy.
#[derive(Debug)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    error_code: u32,
    pub(crate) message: String,
    header: Option<Box<(HeaderName, HeaderValue)>>,
}

/// The values of the header `Leat-Cause`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Cause {
    Starting,
    HttpsRequired,
}

impl ApiError {
    /// An error whose code is its status.
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> ApiError {
        ApiError::with_code(status.as_u16().into(), message)
    }

    /// An error with a code of Confluent's, such as 40401. Its first three digits are the status.
    pub(crate) fn with_code(error_code: u32, message: impl Into<String>) -> ApiError {
        let status = if error_code < 1000 { error_code } else { error_code / 100 };
        let status = u16::try_from(status).ok().and_then(|status| StatusCode::from_u16(status).ok());
        let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        ApiError { status, error_code, message: message.into(), header: None }
    }

    pub(crate) fn with_header(self, name: HeaderName, value: HeaderValue) -> ApiError {
        ApiError { header: Some(Box::new((name, value))), ..self }
    }

    /// Names the cause, for clients that act on it.
    pub(crate) fn with_cause(self, cause: Cause) -> ApiError {
        let code = match cause {
            Cause::Starting => "starting",
            Cause::HttpsRequired => "https-required",
        };
        self.with_header(HeaderName::from_static("leat-cause"), HeaderValue::from_static(code))
    }

    pub(crate) fn into_json(self, content_type: &'static str) -> Response {
        let body = json!({ "error_code": self.error_code, "message": self.message }).to_string();
        self.into_response(content_type, body)
    }

    pub(crate) fn into_text(self) -> Response {
        let body = format!("{}\n", self.message);
        self.into_response(CONTENT_TYPE_TEXT, body)
    }

    fn into_response(self, content_type: &'static str, body: String) -> Response {
        let mut response = response(content_type, body.into());
        *response.status_mut() = self.status;
        response.headers_mut().extend(self.header.map(|header| *header));
        response
    }
}

/// A response with status 200.
pub(crate) fn response(content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
