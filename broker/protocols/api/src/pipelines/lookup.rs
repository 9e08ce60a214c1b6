//! Finds pipelines in the part of the catalog that the caller can see.

use std::sync::Arc;

use leat_sql_catalog::{AuthContext, Catalog, CatalogEntry};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::call::Call;
use crate::error::Error;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PipelinePath {
    /// The pipeline's name, without SQL quotes.
    pub(super) name: String,
}

pub(crate) fn with_auth_context<R>(call: &Call, check: impl FnOnce(AuthContext<'_>) -> R) -> R {
    let (config, image) = (call.server().config(), call.server().image());
    check(AuthContext { config: &config, image: &image, client: call.caller().client() })
}

/// The part of the catalog that is visible to the caller.
pub(super) fn visible_catalog(call: &Call) -> Arc<Catalog> {
    let catalog = call.services.pipelines.catalog(&call.server().image());
    with_auth_context(call, |auth| catalog.for_client(auth))
}

/// A hidden pipeline gets the same error as one that does not exist.
pub(super) fn find<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a CatalogEntry, Error> {
    catalog.pipeline(name).map_err(|error| Error::not_found(error.to_string()))
}
