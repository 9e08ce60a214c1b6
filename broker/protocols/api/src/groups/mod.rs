//! Classic, consumer, share and streams groups.
//!
//! Reads query the coordinators and the partitions' leaders through [`crate::cluster::query`], in
//! bulk and with short timeouts, and are authorized here: a caller sees the groups that it can
//! describe, and in them the topics that it can describe. Changes go through the Kafka API.

mod bounds;
mod catch_up;
mod coordinator;
mod description;
mod lag;
mod lag_history;
mod list;
mod reset;
mod snapshot;
mod summaries;

use leat_metadata::acl::{self, Resource};
use schemars::JsonSchema;
use serde::Deserialize;

pub(crate) use self::bounds::BoundsQuery;
pub(crate) use self::coordinator::GroupQuery;
pub(crate) use self::lag_history::{INTERVAL_MS as LAG_INTERVAL_MS, LagHistory, LagHistoryQuery, sample as sample_lag};
use self::snapshot::GroupSnapshot;
pub(crate) use self::summaries::SummariesQuery;
use crate::call::Call;
use crate::error::Error;
use crate::operation::{Method, Operation};

pub(crate) fn operations() -> Vec<Operation> {
    const GROUP: &str = "/v1/groups/{group}";
    vec![
        Operation::new(Method::Get, "/v1/groups", "listGroups", "Lists groups with their lag", list::get),
        Operation::new(Method::Get, GROUP, "getGroup", "Describes a group's members and offsets", description::get),
        Operation::new(Method::Delete, GROUP, "deleteGroup", "Deletes a group without members", delete),
        Operation::new(
            Method::Get,
            "/v1/groups/{group}/lag",
            "getGroupLag",
            "Returns a group's lag over the last hour, and its time to catch up",
            lag::get,
        ),
        Operation::new(
            Method::Post,
            "/v1/groups/{group}/reset",
            "resetGroup",
            "Resets the offsets of a group without members, or previews that",
            reset::post,
        ),
        Operation::new(
            Method::Put,
            "/v1/groups/{group}/offsets",
            "setGroupOffsets",
            "Applies the preview of a reset exactly",
            reset::put,
        ),
    ]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct GroupParameters {
    /// The group id.
    #[schemars(length(min = 1))]
    group: String,
}

async fn delete(call: Call, GroupParameters { group }: GroupParameters, (): ()) -> Result<(), Error> {
    authorize(&call, acl::Operation::Delete, Resource::Group, &group)?;
    require_empty(&coordinator::load(&call, &group).await?.1, "deleting it")?;
    for result in call.admin().await?.delete_groups(&[&group]).await {
        result?;
    }
    Ok(())
}

fn authorize(call: &Call, operation: acl::Operation, resource: Resource, name: &str) -> Result<(), Error> {
    if call.check(operation, resource, name) {
        return Ok(());
    }
    let (principal, resource) = (call.caller().principal(), format!("{resource:?}").to_lowercase());
    Err(Error::forbidden(format!("{principal} needs the {operation:?} permission on {resource} {name}")))
}

fn is_topic_visible(call: &Call, topic: &str) -> bool {
    call.permits(acl::Operation::Describe, Resource::Topic, topic)
}

/// The coordinator checks this again when it applies a change, with a less helpful message.
fn require_empty(group: &GroupSnapshot, action: &str) -> Result<(), Error> {
    let members = match group.member_count {
        0 => return Ok(()),
        1 => "1 member".to_owned(),
        count => format!("{count} members"),
    };
    Err(Error::new(409, format!("group {} has {members}: stop its consumers before {action}", group.name)))
}
