//! Classic, consumer, share and streams groups.
//!
//! Reads query the coordinators and the partitions' leaders through [`crate::query`], in
//! bulk and with short timeouts, and are authorized here: a caller sees the groups that it can
//! describe, and in them the topics that it can describe. Changes go through the Kafka API.

mod bounds;
mod catch_up;
mod coordinator;
mod description;
mod lag;
mod list;
mod request;
mod reset;
mod snapshot;
mod summaries;

use leat_metadata::acl::{self, Resource};

pub(crate) use self::bounds::BoundsQuery;
pub(crate) use self::coordinator::GroupQuery;
pub(crate) use self::lag::{LagHistoryQuery, sample as sample_lag};
use self::request::{GroupParameters, authorize, require_empty};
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

async fn delete(call: Call, GroupParameters { group }: GroupParameters, (): ()) -> Result<(), Error> {
    authorize(&call, acl::Operation::Delete, Resource::Group, &group)?;
    require_empty(&coordinator::load(&call, &group).await?.1, "deleting it")?;
    for result in call.admin().await?.delete_groups(&[&group]).await {
        result?;
    }
    Ok(())
}
