//! Assigns partitions to shards when a replica starts on this node. Nothing on disk depends on the
//! assignment.

use std::collections::HashMap;

use leat_metadata::Topic;

use crate::partition::NO_LEADER;

/// Returns the shard of each partition of a topic.
///
/// A partition goes to the shard on which its preferred leader would lead the fewest partitions of
/// the topic. Ties go to the shard with the fewest of the topic's partitions. Every node computes
/// the same assignment, so a shard's messages are addressed to a single shard on the other node.
pub(super) fn assign(topic: &Topic, shard_count: usize) -> Vec<usize> {
    // Vary the starting shard, so that single-partition topics are spread out.
    let first_shard = topic.id.as_bytes()[15] as usize;
    let mut partition_counts = vec![0; shard_count];
    let mut leader_counts: HashMap<i32, Vec<usize>> = HashMap::new();
    let choose = |partition: &leat_metadata::Partition| {
        let leader = partition.replicas.first().map_or(NO_LEADER, |replica| replica.node_id);
        let leader_counts = leader_counts.entry(leader).or_insert_with(|| vec![0; shard_count]);
        let candidates = (0..shard_count).map(|step| (first_shard + step) % shard_count);
        let shard = candidates.min_by_key(|&shard| (leader_counts[shard], partition_counts[shard])).unwrap_or(0);
        leader_counts[shard] += 1;
        partition_counts[shard] += 1;
        shard
    };
    topic.partitions.iter().map(choose).collect()
}

#[cfg(test)]
mod tests {
    use leat_protocol::Uuid;

    use super::*;
    use leat_config::Overrides;
    use leat_metadata::{Partition, Replica};

    /// Builds a topic with round-robin leaders, each followed by the next two nodes.
    fn topic(partitions: i32, nodes: i32) -> Topic {
        let replica = |node_id| Replica { id: 1, node_id };
        let replicas = |index| (0..nodes.min(3)).map(|next| replica((index + next) % nodes)).collect();
        let partitions = (0..partitions).map(|index| Partition { replicas: replicas(index), ..Partition::default() });
        let id = Uuid::from_u128(7);
        Topic {
            name: "t".into(),
            id,
            partitions: partitions.collect(),
            configs: Overrides::new(),
            role: Default::default(),
            created_by: None,
        }
    }

    /// How many of these partitions each shard has.
    fn count_per_shard(shards: &[usize], count: usize, partitions: impl Iterator<Item = usize>) -> Vec<usize> {
        let mut counts = vec![0; count];
        partitions.for_each(|partition| counts[shards[partition]] += 1);
        counts
    }

    #[test]
    fn a_node_leads_a_topic_on_all_of_its_shards() {
        for (nodes, count) in [(2, 2), (3, 2), (4, 2), (4, 4), (6, 4), (3, 9), (1, 4), (5, 3)] {
            let topic = topic(nodes * count * 2, nodes);
            let shards = assign(&topic, count as usize);
            let count = count as usize;
            for node in 0..nodes as usize {
                let leader_partitions = (node..topic.partitions.len()).step_by(nodes as usize);
                assert_eq!(
                    count_per_shard(&shards, count, leader_partitions),
                    vec![2; count],
                    "node {node} of {nodes}"
                );
            }
            assert_eq!(count_per_shard(&shards, count, 0..shards.len()), vec![2 * nodes as usize; count]);
        }
    }

    #[test]
    fn partitions_are_spread_and_adding_more_moves_none() {
        for nodes in 1..5 {
            let few = assign(&topic(4, nodes), 4);
            assert_eq!(count_per_shard(&few, 4, 0..4), [1; 4]);
            assert_eq!(assign(&topic(9, nodes), 4)[..4], few);
        }
    }
}
