//! The served paths.

use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use axum::routing::{MethodFilter, get, on, post};
use axum::{Router, ServiceExt};
use hyper::Uri;
use leat_api::Method;

use crate::endpoint::{Context, Endpoint};
use crate::registry;

/// The paths outside the registry. They match only exactly.
const EXACT_PATHS: [&str; 4] = ["/healthz", "/readyz", "/metrics", "/v1/sql"];

pub(crate) fn router(context: Arc<Context>) -> Router {
    let read_only = |endpoint| get(endpoint).fallback(Endpoint::MethodNotAllowed(Some("GET, HEAD")));
    let [liveness, readiness, metrics, sql] = EXACT_PATHS;
    registry::routes()
        .merge(api_routes())
        .route("/", read_only(Endpoint::Console))
        .route("/ui", read_only(Endpoint::Console))
        .route("/ui/", read_only(Endpoint::Console))
        .route("/ui/{*path}", read_only(Endpoint::Console))
        .route(liveness, read_only(Endpoint::Liveness))
        .route(readiness, read_only(Endpoint::Readiness))
        .route(metrics, read_only(Endpoint::Metrics))
        .route(sql, post(Endpoint::Sql))
        .method_not_allowed_fallback(Endpoint::MethodNotAllowed(None))
        .fallback(Endpoint::NotFound)
        .with_state(context)
}

fn api_routes() -> Router<Arc<Context>> {
    leat_api::operations().into_iter().fold(Router::new(), |router, operation| {
        let method = match operation.method {
            Method::Get => MethodFilter::GET,
            Method::Post => MethodFilter::POST,
            Method::Put => MethodFilter::PUT,
            Method::Patch => MethodFilter::PATCH,
            Method::Delete => MethodFilter::DELETE,
        };
        router.route(operation.path, on(method, Endpoint::Api(Arc::new(operation))))
    })
}

pub(crate) async fn dispatch(router: &Router, mut request: Request) -> Response {
    // The bound brings in tower's `Service`, which axum does not export. A router is always ready.
    fn call<S: ServiceExt<Request>>(mut service: S, request: Request) -> S::Future {
        service.call(request)
    }
    if let Some(uri) = without_extra_slashes(request.uri()) {
        *request.uri_mut() = uri;
    }
    let Ok(response) = call(router.clone(), request).await;
    response
}

/// Confluent's registry ignores slashes around a path. Its clients request `/config/`, and
/// `//subjects` if their base URL ends with a slash.
fn without_extra_slashes(uri: &Uri) -> Option<Uri> {
    let trimmed = uri.path().trim_matches('/');
    // Without its last parameter, a path of the API would name another resource.
    let is_exact = trimmed == "ui" || (trimmed.starts_with("v1/") && !trimmed.starts_with("v1/metadata/"));
    if trimmed.len() + 1 >= uri.path().len() || is_exact || EXACT_PATHS.iter().any(|path| path[1..] == *trimmed) {
        return None;
    }
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(format!("/{trimmed}?{}", uri.query().unwrap_or_default()).parse().ok()?);
    Uri::from_parts(parts).ok()
}
