//! Finds and authorizes the topic that a request names.

use std::sync::Arc;

use leat_metadata::Topic;
use leat_metadata::acl::{self, Resource};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::call::Call;
use crate::error::Error;

/// Kafka's rule for topic names.
pub(super) const NAME_PATTERN: &str = "^[a-zA-Z0-9._-]{1,249}$";

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TopicParameters {
    #[schemars(regex(pattern = NAME_PATTERN))]
    pub(super) topic: String,
}

/// Returns a topic on which the caller has a permission. The permission is checked first, so the
/// error does not reveal whether the topic exists.
pub(super) async fn find(call: &Call, operation: acl::Operation, name: &str) -> Result<Arc<Topic>, Error> {
    if !call.check(operation, Resource::Topic, name) {
        return Err(Error::forbidden(format!("not authorized for {} on Topic '{name:.249}'", operation.name())));
    }
    if call.server().image().topic(name).is_none() {
        crate::records::sync(call).await;
    }
    call.server().image().topic(name).cloned().ok_or_else(|| Error::not_found(format!("there is no topic {name:.249}")))
}
