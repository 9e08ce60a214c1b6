//! Validates an operator's change, and derives its plan and its metadata records. A change that has
//! already been made has no records and is not an error, because clients retry.
//!
//! ```text
//! replicas         moves, the replication factor, cancellations and pins
//! leaders          elections and maintenance
//! decommissioning  its start and its cancellation
//! settings         the feature level and automatic balancing
//! voters           the voters of the metadata
//! selection        the topics, partitions and brokers that a change names
//! effect           the moves of a change, and each broker's load before and after them
//! warnings         the risks of a set of moves
//! ```
//!
//! Warnings name no topic, because the caller may not be authorized to describe it. Rejections
//! use `Cluster::partition_name` for partitions that the change does not name.

mod decommissioning;
mod effect;
mod leaders;
mod replicas;
mod selection;
mod settings;
#[cfg(test)]
mod tests;
mod voters;
mod warnings;

use leat_cluster_api::{Change, Plan};
use leat_metadata::{ApiError, Record};
use leat_protocol::ErrorCode;

use self::selection::select;
use crate::{Cluster, PartitionId};

/// The most records of one change, which is a single metadata entry. A move or a cancellation takes
/// one for each partition, of some 40 bytes.
pub const RECORDS_MAX: usize = 100_000;

/// A valid change, and how to execute it.
#[derive(Clone, Debug, Default)]
pub struct PlannedChange {
    /// Lists all moves, by topic and partition; the caller removes those that it must not show.
    pub plan: Plan,
    /// To commit as one entry.
    pub records: Vec<Record>,
    /// The partitions whose leadership is to be transferred to their first replica.
    pub elections: Vec<PartitionId>,
}

/// Plans a change. An error names its cause and the remedy.
pub fn plan(cluster: Cluster<'_>, change: &Change) -> Result<PlannedChange, ApiError> {
    let selected = |topic: &Option<String>, partitions: &[i32]| select(cluster.image, topic.as_deref(), partitions);
    let mut planned = match change {
        Change::Reassign { assignments } => replicas::reassign(cluster, assignments)?,
        Change::Move { topic, partitions, from, to } => {
            replicas::relocate(cluster, &selected(topic, partitions)?, from, to)?
        }
        Change::SetReplicationFactor { topic, replication_factor } => {
            replicas::set_replication_factor(cluster, topic, usize::from(*replication_factor))?
        }
        Change::CancelMoves { topic, partitions } => replicas::cancel_moves(cluster, &selected(topic, partitions)?),
        Change::Pin { topic, partitions, pinned } => replicas::pin(&selected(topic, partitions)?, *pinned)?,
        Change::ElectLeaders { topic, partitions } => leaders::elect(cluster, &selected(topic, partitions)?),
        Change::RaiseFeatureLevel { level } => settings::raise_feature_level(cluster, *level)?,
        Change::StartMaintenance { broker, force } => leaders::start_maintenance(cluster, *broker, *force)?,
        Change::EndMaintenance { broker } => leaders::end_maintenance(cluster, *broker)?,
        Change::Decommission { broker, allow_fewer_replicas } => {
            decommissioning::start(cluster, *broker, *allow_fewer_replicas)?
        }
        Change::CancelDecommission { broker } => decommissioning::cancel(cluster, *broker)?,
        Change::SetBalancing { enabled } => settings::set_balancing(cluster, *enabled)?,
        Change::SetVoters { brokers } => voters::pin(cluster, brokers)?,
        _ => return Err(ApiError::new(ErrorCode::UNSUPPORTED_VERSION, "This release does not support the change.")),
    };
    check_size(planned.records.len())?;
    planned.plan.has_effect = !planned.records.is_empty() || !planned.elections.is_empty();
    Ok(planned)
}

impl PlannedChange {
    /// A change that has nothing to do.
    fn unchanged(summary: impl Into<String>) -> PlannedChange {
        PlannedChange::new(Plan { summary: summary.into(), ..Plan::default() }, Vec::new())
    }

    fn new(plan: Plan, records: Vec<Record>) -> PlannedChange {
        PlannedChange { plan, records, elections: Vec::new() }
    }
}

fn check_size(partitions: usize) -> Result<(), ApiError> {
    if partitions <= RECORDS_MAX {
        return Ok(());
    }
    Err(conflict(format!(
        "The change affects {partitions} partitions, and the limit is {RECORDS_MAX}: split it by topic or partition."
    )))
}

/// The change is wrong in itself.
fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::INVALID_REQUEST, message)
}

/// The state of the cluster does not allow the change.
fn conflict(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::POLICY_VIOLATION, message)
}

/// For example "1 partition" or "2 partitions".
fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// For example "broker 1" or "brokers 1, 2".
fn broker_list(nodes: impl IntoIterator<Item = i32>) -> String {
    let ids: Vec<String> = nodes.into_iter().map(|node| node.to_string()).collect();
    format!("broker{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
}
