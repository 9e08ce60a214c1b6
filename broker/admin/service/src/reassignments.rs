//! Starts and cancels partition reassignments.

use std::collections::BTreeSet;

use leat_authorizer::operation::Alter;
use leat_authorizer::{Authorized, Caller, Cluster};
use leat_metadata::Image;
use leat_metadata::record::{BrokerMode, Kind, PartitionReassigned, Placement};
use leat_node::cluster::LEADER_WAIT_TIMEOUT;
use leat_protocol::ErrorCode;

use crate::audit::Changes;
use crate::plan::Plan;
use crate::service::{check_partition_count, errors};
use crate::{Admin, Error, Result};

/// The reassignments of one topic.
#[derive(Debug, Clone)]
pub struct TopicReassignment<'a> {
    pub topic: &'a str,
    /// Each partition with its target replicas; `None` cancels its reassignment.
    pub partitions: Vec<(i32, Option<&'a [i32]>)>,
}

impl Admin<'_> {
    /// Returns one result per partition, in request order. Needs Alter on the cluster.
    pub async fn alter_reassignments(
        self,
        caller: &Caller,
        topics: &[TopicReassignment<'_>],
        allow_replication_factor_change: bool,
    ) -> Result<Vec<Result<()>>> {
        let mut changes = Changes::default();
        let altered = async {
            let cluster = self.authorize_cluster(caller)?;
            check_partition_count(partitions(topics).count())?;
            let results =
                self.commit(&mut changes, |image| plan(&cluster, image, topics, allow_replication_factor_change)).await;
            // Tools expect a cancelled reassignment to be gone when they get the response; the wait
            // is short.
            for (topic, partition, _) in partitions(topics).filter(|(_, _, replicas)| replicas.is_none()) {
                self.server.wait_for_reassignment(topic, partition, LEADER_WAIT_TIMEOUT).await;
            }
            Ok(results)
        };
        let result = altered.await;
        let errors = result.iter().flat_map(|results| errors(results)).chain(result.as_ref().err());
        self.audit(caller, "AlterPartitionReassignments", topics.iter().map(|topic| topic.topic), errors, changes);
        result
    }
}

fn partitions<'a>(topics: &'a [TopicReassignment<'a>]) -> impl Iterator<Item = (&'a str, i32, Option<&'a [i32]>)> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(|&(index, replicas)| (topic.topic, index, replicas)))
}

fn plan(
    _: &Authorized<Alter, Cluster>,
    image: &Image,
    topics: &[TopicReassignment<'_>],
    allow_replication_factor_change: bool,
) -> Plan<()> {
    Plan::from_changes(partitions(topics).map(|(name, index, replicas)| {
        let lookup = image.topic(name).and_then(|topic| Some((topic, topic.partition(index)?)));
        let (topic, partition) = lookup.ok_or_else(|| {
            let message = format!("There is no partition {index} of a topic named {name:?}.");
            Error::rejected(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
        })?;
        let target = match replicas {
            None if partition.reassignment.is_none() => return Err(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS.into()),
            None => None,
            Some(nodes) => {
                check_replicas(image, nodes)?;
                let (current_factor, target_factor) = (partition.replicas.len(), nodes.len());
                if !allow_replication_factor_change && current_factor != target_factor {
                    let message = format!("The replication factor is changed from {current_factor} to {target_factor}");
                    return Err(Error::rejected(ErrorCode::INVALID_REPLICATION_FACTOR, message));
                }
                Some(Placement::manual(nodes.to_vec()))
            }
        };
        let record = PartitionReassigned { topic_id: topic.id.as_bytes().to_vec(), partition: index, target };
        Ok(((), vec![Kind::PartitionReassigned(record).into()]))
    }))
}

fn check_replicas(image: &Image, nodes: &[i32]) -> Result<()> {
    let invalid = |problem: &str| {
        let message = format!("The manual partition assignment includes {problem}.");
        Err(Error::rejected(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message))
    };
    if nodes.is_empty() {
        return invalid("an empty replica list");
    }
    let mut seen = BTreeSet::new();
    for node in nodes {
        if image.broker(*node).is_none() {
            return invalid(&format!("broker {node}, but no such broker is registered"));
        }
        if image.broker_mode(*node) == BrokerMode::Decommissioning {
            return invalid(&format!("broker {node}, which is being decommissioned"));
        }
        if !seen.insert(node) {
            return invalid(&format!("the broker {node} more than once"));
        }
    }
    Ok(())
}
