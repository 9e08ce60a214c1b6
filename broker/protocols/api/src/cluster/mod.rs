//! The cluster's brokers, health and traffic, and the queries through which brokers share what only
//! one of them knows.
//!
//! ```text
//!   handler ─► query ─► this broker, directly ─┬─► its disk, partitions and coordinators
//!                 └───► others, by peer port ──┴─► its History ◄─ sampler, every 10 s
//! ```

mod changes;
mod checks;
mod description;
pub(crate) mod history;
pub(crate) mod query;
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
        Operation::new(Method::Get, "/v1/cluster/health", "getClusterHealth", "Lists the problems", checks::health),
        Operation::new(
            Method::Get,
            "/v1/cluster/brokers/{broker}/restart-check",
            "checkRestart",
            "Checks whether a broker can be restarted safely",
            checks::restart,
        ),
        Operation::new(
            Method::Get,
            "/v1/cluster/status",
            "getClusterStatus",
            "Describes the brokers' modes, the moves in progress and the balancer",
            changes::status,
        ),
        Operation::new(
            Method::Post,
            "/v1/cluster/changes/plan",
            "planChange",
            "Returns the effect of a change, and changes nothing",
            changes::plan,
        ),
        Operation::new(
            Method::Post,
            "/v1/cluster/changes/execute",
            "executeChange",
            "Starts a change, which continues without its client",
            changes::execute,
        ),
    ]
}

fn authorize(call: &Call) -> Result<(), Error> {
    if call.check(acl::Operation::Describe, Resource::Cluster, acl::CLUSTER) {
        return Ok(());
    }
    Err(Error::forbidden(format!("{} needs the Describe permission on the cluster", call.caller().principal())))
}
