//! The REST API of Confluent's Schema Registry, as adapters to [`leat_admin::registry`], which
//! authorizes every call.
//!
//! ```text
//! request   path and query parameters, and the body
//! response  Confluent's JSON objects and error codes
//! subjects  /subjects and /compatibility
//! schemas   /schemas, /contexts and /v1/metadata
//! settings  /config and /mode
//! ```

mod request;
mod response;
mod schemas;
mod settings;
mod subjects;

use std::sync::Arc;

use axum::Router;
use axum::routing::{get, post};

use crate::endpoint::{Context, endpoint};

pub(crate) fn routes() -> Router<Arc<Context>> {
    let config = get(endpoint(settings::config)).put(endpoint(settings::update_config));
    let config = config.delete(endpoint(settings::delete_config));
    let mode = get(endpoint(settings::mode)).put(endpoint(settings::set_mode)).delete(endpoint(settings::delete_mode));
    let (delete, check) = (endpoint(subjects::delete), post(endpoint(subjects::check_compatibility)));
    Router::new()
        .route("/subjects", get(endpoint(subjects::list)))
        .route("/subjects/{subject}", post(endpoint(subjects::lookup)).delete(delete.clone()))
        .route("/subjects/{subject}/metadata", get(endpoint(subjects::latest_with_metadata)))
        .route("/subjects/{subject}/versions", get(endpoint(subjects::versions)).post(endpoint(subjects::register)))
        .route("/subjects/{subject}/versions/{version}", get(endpoint(subjects::version)).delete(delete))
        .route("/subjects/{subject}/versions/{version}/schema", get(endpoint(subjects::version_text)))
        .route("/subjects/{subject}/versions/{version}/referencedby", get(endpoint(subjects::referenced_by)))
        .route("/compatibility/subjects/{subject}/versions", check.clone())
        .route("/compatibility/subjects/{subject}/versions/{version}", check)
        .route("/schemas", get(endpoint(schemas::list)))
        .route("/schemas/types", get(endpoint(schemas::types)))
        .route("/schemas/ids/{id}", get(endpoint(schemas::schema)))
        .route("/schemas/ids/{id}/schema", get(endpoint(schemas::text)))
        .route("/schemas/ids/{id}/subjects", get(endpoint(schemas::subjects)))
        .route("/schemas/ids/{id}/versions", get(endpoint(schemas::versions)))
        .route("/schemas/guids/{guid}", get(endpoint(schemas::schema)))
        .route("/schemas/guids/{guid}/ids", get(endpoint(schemas::ids)))
        .route("/contexts", get(endpoint(schemas::contexts)))
        .route("/v1/metadata/id", get(endpoint(schemas::cluster_id)))
        .route("/v1/metadata/version", get(endpoint(schemas::server_version)))
        .route("/config", config.clone())
        .route("/config/{subject}", config)
        .route("/mode", mode.clone())
        .route("/mode/{subject}", mode)
}
