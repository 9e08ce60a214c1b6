//! Serves the console's files. They are the same on every cluster, so they need no credentials.

use axum::body::Body;
use axum::http::request::Parts;
use axum::response::Response;
use hyper::StatusCode;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, ETAG, HeaderValue, IF_NONE_MATCH, LOCATION, REFERRER_POLICY,
};
use leat_console::Asset;

use crate::error::{CONTENT_TYPE_TEXT, response};

/// `None` if there is no such file.
pub(crate) fn respond(request: &Parts) -> Option<Response> {
    let Some(path) = request.uri.path().strip_prefix("/ui/") else { return Some(redirect()) };
    let asset = Asset::find(path)?;
    let mut response = response(asset.content_type(), asset.bytes.into());
    if request.headers.get(IF_NONE_MATCH).is_some_and(|etag| etag == asset.etag) {
        (*response.status_mut(), *response.body_mut()) = (StatusCode::NOT_MODIFIED, Body::empty());
    }
    let headers = [
        (ETAG, asset.etag),
        (CACHE_CONTROL, "no-cache"),
        (CONTENT_SECURITY_POLICY, leat_console::CONTENT_SECURITY_POLICY),
        (REFERRER_POLICY, "same-origin"),
    ];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    Some(response)
}

/// The location is relative, so that it works below a proxy's prefix.
fn redirect() -> Response {
    let mut response = response(CONTENT_TYPE_TEXT, "the console is at /ui/\n".into());
    *response.status_mut() = StatusCode::FOUND;
    response.headers_mut().insert(LOCATION, HeaderValue::from_static("ui/"));
    response
}
