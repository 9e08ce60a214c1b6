//! The group that a request names, and the checks that precede a read or a change.

use leat_metadata::acl::{self, Resource};
use schemars::JsonSchema;
use serde::Deserialize;

use super::snapshot::GroupSnapshot;
use crate::call::Call;
use crate::error::Error;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct GroupParameters {
    /// The group id.
    #[schemars(length(min = 1))]
    pub(super) group: String,
}

pub(super) fn authorize(call: &Call, operation: acl::Operation, resource: Resource, name: &str) -> Result<(), Error> {
    if call.check(operation, resource, name) {
        return Ok(());
    }
    let (principal, resource) = (call.caller().principal(), format!("{resource:?}").to_lowercase());
    Err(Error::forbidden(format!("{principal} needs the {operation:?} permission on {resource} {name}")))
}

pub(super) fn is_topic_visible(call: &Call, topic: &str) -> bool {
    call.permits(acl::Operation::Describe, Resource::Topic, topic)
}

/// The coordinator checks this again when it applies a change, with a less helpful message.
pub(super) fn require_empty(group: &GroupSnapshot, action: &str) -> Result<(), Error> {
    let members = match group.member_count {
        0 => return Ok(()),
        1 => "1 member".to_owned(),
        count => format!("{count} members"),
    };
    Err(Error::new(409, format!("group {} has {members}: stop its consumers before {action}", group.name)))
}
