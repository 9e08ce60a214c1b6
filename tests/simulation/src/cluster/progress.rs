//! Progress during a network fault that never ends: a client that can reach a majority of a
//! partition's replicas gets its records.

use leat_replica::Replica;
use leat_storage::GroupId;

use super::node::Token;
use super::world::{World, trace};

/// Steps within which each stage of the check must complete.
const TIMEOUT_STEPS: u32 = 40_000;

const NEW_BATCHES: u32 = 3;

impl World {
    /// Cuts links around the leader of a settled partition, and writes to it. Every replica starts
    /// with a consumer that, like a real one, moves only if its replica knows no leader.
    pub(super) fn check_progress(&mut self) -> Result<(), String> {
        let is_fault_tolerant = |(group, _): &(GroupId, _)| self.hosts(*group).len() >= 3;
        let Some(producer) = self.producers.iter().position(is_fault_tolerant) else { return Ok(()) };
        let group = self.producers[producer].0;
        let hosts = self.hosts(group);
        let old_leader = self.step_until("the partition quiesces", |world| {
            world.leader_among(&hosts, group).filter(|(_, leader)| !leader.needs_ticks()).map(|(node, _)| node)
        })?;
        let majority = self.cut_around(old_leader, &hosts);
        // A write to the old leader would wake it, so the producer is one that knows the new epoch.
        self.producers[producer].1.leader_epoch = self.step_until("the majority has a leader", |world| {
            world.leader_among(&majority, group).map(|(_, leader)| leader.leader_epoch())
        })?;
        self.producers[producer].1.add_batches(NEW_BATCHES);
        self.step_until("the records are acknowledged", |world| world.producers[producer].1.is_done().then_some(()))?;
        let end_offset = self.histories[&group].end_offset();
        for mut node in hosts {
            self.step_until(&format!("the consumer from node {} has the records", node + 1), |world| {
                let replica = world.open_replica_of(node, group).filter(|replica| replica.leader() != 0);
                if replica.is_none() {
                    node = (node + 1) % world.nodes.len();
                }
                (replica?.high_watermark() >= end_offset).then_some(())
            })?;
        }
        self.summary.progress_checks += 1;
        Ok(())
    }

    /// Cuts one link of the leader, or all links of a minority that includes it. Returns the hosts
    /// that still reach a majority.
    fn cut_around(&mut self, leader: usize, hosts: &[usize]) -> Vec<usize> {
        let followers: Vec<usize> = hosts.iter().copied().filter(|node| *node != leader).collect();
        let (near, far, majority) = if self.random.per_mille(300) {
            (vec![leader], vec![followers[0]], hosts)
        } else {
            let (companions, majority) = followers.split_at(self.random.below(followers.len() / 2));
            let minority = [&[leader], companions].concat();
            let others = (0..self.nodes.len()).filter(|node| !minority.contains(node)).collect();
            (minority, others, majority)
        };
        for (near, far) in near.iter().flat_map(|near| far.iter().map(move |far| (*near as i32 + 1, *far as i32 + 1))) {
            trace!(self, "the link between nodes {near} and {far} is cut for good");
            self.network.cut(near, far, self.now);
            self.network.cut(far, near, self.now);
        }
        majority.to_vec()
    }

    fn step_until<T>(&mut self, goal: &str, mut check: impl FnMut(&World) -> Option<T>) -> Result<T, String> {
        for _ in 0..TIMEOUT_STEPS {
            if let Some(result) = check(self) {
                return Ok(result);
            }
            self.step()?;
        }
        Err(format!("waited in vain until {goal}; {}", self.stall_report()))
    }

    /// The indexes of the nodes that have a replica of a partition.
    fn hosts(&self, group: GroupId) -> Vec<usize> {
        (0..self.nodes.len()).filter(|&node| self.open_replica_of(node, group).is_some()).collect()
    }

    fn leader_among(&self, nodes: &[usize], group: GroupId) -> Option<(usize, &Replica<Token>)> {
        let mut replicas = nodes.iter().filter_map(|&node| Some((node, self.open_replica_of(node, group)?)));
        replicas.find(|(_, replica)| replica.is_established_leader())
    }

    fn open_replica_of(&self, node: usize, group: GroupId) -> Option<&Replica<Token>> {
        self.nodes[node].replicas.get(&group)?.replica.as_ref()
    }
}
