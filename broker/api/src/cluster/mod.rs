//! The cluster's brokers, health and traffic, and the queries through which brokers share what only
//! one of them knows.
//!
//! ```text
//!   handler ─► query ─► this broker, directly ─┬─► its disk, partitions and coordinators
//!                 └───► others, by peer port ──┴─► its History ◄─ sampler, every 10 s
//! ```

mod description;
pub(crate) mod history;
mod problems;
pub(crate) mod query;
mod status;
mod traffic;

use leat_metadata::acl::{self, Resource};

use crate::call::Call;
use crate::error::Error;
use crate::operation::{Method, Operation};

pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new(Method::Get, "/v1/cluster", "getCluster", "Describes brokers and problems", description::get),
        Operation::new(
            Method::Get,
            "/v1/cluster/history",
            "getClusterHistory",
            "Returns the client traffic of the last hour",
            traffic::get,
        ),
    ]
}

fn authorize(call: &Call) -> Result<(), Error> {
    if call.check(acl::Operation::Describe, Resource::Cluster, acl::CLUSTER) {
        return Ok(());
    }
    Err(Error::forbidden(format!("{} needs the Describe permission on the cluster", call.caller().principal())))
}
