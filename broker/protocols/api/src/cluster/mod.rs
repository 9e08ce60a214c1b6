//! The cluster's brokers, health and traffic.

mod authorization;
mod changes;
mod checks;
mod description;
pub(crate) mod traffic;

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
