//! Replica assignment: automatic, or chosen by the client and validated.

use std::collections::BTreeSet;

use leat_config::Config;
use leat_protocol::ErrorCode;

use crate::record::{BrokerMode, Placement};
use crate::{ApiError, Image, Partition, Placer};

/// Places the partitions of a new topic. A partition count or replication factor of -1 means the
/// broker's default.
pub fn assign_new_topic(
    placer: &mut Placer<'_>,
    config: &Config,
    partitions: i32,
    replication_factor: i16,
) -> Result<Vec<Placement>, ApiError> {
    let partitions = if partitions == -1 { config.num_partitions } else { partitions };
    let replication_factor =
        if replication_factor == -1 { config.default_replication_factor } else { replication_factor };
    let count = usize::try_from(partitions).unwrap_or(0);
    if count == 0 {
        let message = "Number of partitions was set to an invalid non-positive value.";
        return Err(ApiError::new(ErrorCode::INVALID_PARTITIONS, message));
    }
    if replication_factor < 1 {
        let message = "Replication factor must be larger than 0, or -1 to use the default value.";
        return Err(ApiError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message));
    }
    assign_replicas(placer, &[], count, replication_factor)
}

/// Places `count` more partitions of a topic.
pub fn assign_replicas(
    placer: &mut Placer<'_>,
    partitions: &[Partition],
    count: usize,
    replication_factor: i16,
) -> Result<Vec<Placement>, ApiError> {
    let factor = usize::try_from(replication_factor).unwrap_or(0);
    if factor == 0 || factor > placer.brokers() {
        let condition = if placer.has_decommissioning_brokers() { " and not being decommissioned" } else { "" };
        let message = format!(
            "Unable to replicate the partition {replication_factor} time(s): only {} broker(s) are registered{condition}.",
            placer.brokers()
        );
        return Err(ApiError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message));
    }
    placer.start_topic(partitions);
    Ok((0..count).map(|_| Placement::new(placer.place(factor))).collect())
}

/// Checks one partition's brokers as a client assigned them.
pub fn validate_assignment(image: &Image, nodes: &[i32]) -> Result<Placement, ApiError> {
    let invalid = |message: String| ApiError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message);
    if nodes.is_empty() {
        return Err(invalid("The manual partition assignment includes an empty replica list.".into()));
    }
    let mut seen = BTreeSet::new();
    for node in nodes {
        if image.broker(*node).is_none() {
            return Err(invalid(format!(
                "The manual partition assignment includes broker {node}, but no such broker is registered."
            )));
        }
        if image.broker_mode(*node) == BrokerMode::Decommissioning {
            return Err(invalid(format!(
                "The manual partition assignment includes broker {node}, which is being decommissioned."
            )));
        }
        if !seen.insert(node) {
            return Err(invalid(format!("The manual partition assignment includes the broker {node} more than once.")));
        }
    }
    Ok(Placement::manual(nodes.to_vec()))
}

/// Checks that every partition has `factor` replicas.
pub fn validate_replication_factor(placements: &[Placement], factor: usize) -> Result<(), ApiError> {
    match placements.iter().find(|placement| placement.nodes.len() != factor) {
        None => Ok(()),
        Some(other) => Err(ApiError::new(
            ErrorCode::INVALID_REPLICA_ASSIGNMENT,
            format!(
                "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with \
                 the other partitions, which have {factor} replica(s).",
                other.nodes.len()
            ),
        )),
    }
}

/// Checks that `additional` partitions fit within the cluster's limit.
pub fn check_capacity(image: &Image, already_planned: u64, additional: usize, max: u32) -> Result<(), ApiError> {
    // An `INSERT` can need this topic at any time, so it is exempt.
    let exempt = image.topic("__transaction_state").map_or(0, |topic| topic.partitions.len() as u64);
    let count = image.partition_count() - exempt + already_planned;
    if count + additional as u64 <= u64::from(max) {
        return Ok(());
    }
    let message = format!(
        "The cluster has {count} partitions and may have {max} (leat.max.partitions); {additional} more are too many."
    );
    Err(ApiError::new(ErrorCode::POLICY_VIOLATION, message))
}
