//! Replica placement. Each replica goes to the least loaded broker. The same image and the same
//! live brokers always produce the same placement.
//!
//! These criteria compare two brokers; the first difference decides:
//!
//! 1. fewer of the partition's replicas are in its rack (KIP-36; brokers without a rack share one);
//! 2. it is up, and not in maintenance;
//! 3. it has less load from this topic. A candidate follower is compared by how often it already
//!    follows this leader, then by how many partitions it follows; a candidate leader by how many
//!    it leads;
//! 4. it has less load in the whole cluster, by the same measures.
//!
//! A broker that is being decommissioned is never chosen. For the state of pipelines, the tag `sql`
//! comes before all of these.

use std::collections::{BTreeMap, BTreeSet};

use super::image::Image;
use super::partition::{Partition, Replica};
use super::record::{BrokerMode, TopicRole};

/// The brokers of an image, and the load of each.
#[derive(Debug)]
pub struct Placer<'a> {
    /// Sorted by node id. The other fields refer to brokers by their index in this list.
    brokers: Vec<Broker<'a>>,
    topic_load: Load,
    cluster_load: Load,
    role: TopicRole,
}

#[derive(Debug)]
struct Broker<'a> {
    node_id: i32,
    rack: Option<&'a str>,
    is_alive: bool,
    is_decommissioning: bool,
    has_sql_tag: bool,
}

/// The load that some partitions put on brokers.
#[derive(Debug)]
struct Load {
    /// For each broker: how many partitions it leads (`.0`), and how many it follows (`.1`).
    leader_follower_counts: Vec<(i32, i32)>,
    /// Indexed by leader, then by broker: how often that broker follows that leader (`.0`), and how
    /// often it is the first follower, which takes over on a failure (`.1`).
    follower_counts: Vec<Vec<(i32, i32)>>,
}

impl Load {
    fn new(broker_count: usize) -> Load {
        Load {
            leader_follower_counts: vec![(0, 0); broker_count],
            follower_counts: vec![vec![(0, 0); broker_count]; broker_count],
        }
    }

    /// Adds the load of one partition on these brokers, the leader first. A `delta` of -1 removes
    /// it.
    fn add_load(&mut self, brokers: impl IntoIterator<Item = usize>, delta: i32) {
        let mut brokers = brokers.into_iter();
        let Some(leader) = brokers.next() else { return };
        self.leader_follower_counts[leader].0 += delta;
        for (position, follower) in brokers.enumerate() {
            self.leader_follower_counts[follower].1 += delta;
            let followers = &mut self.follower_counts[leader][follower];
            followers.0 += delta;
            followers.1 += if position == 0 { delta } else { 0 };
        }
    }

    /// A sort key for a broker as a follower of `leader`, or as a leader if that is `None`. Lower
    /// is better.
    fn weight(&self, broker: usize, leader: Option<usize>) -> [i32; 3] {
        let (leads, follows) = self.leader_follower_counts[broker];
        leader.map_or([0, leads, follows], |leader| [self.follower_counts[leader][broker].0, follows, leads])
    }
}

impl<'a> Placer<'a> {
    pub fn new(image: &'a Image, is_alive: impl Fn(i32) -> bool) -> Placer<'a> {
        let broker = |broker: &'a super::Broker| Broker {
            node_id: broker.node_id,
            rack: broker.rack.as_deref(),
            has_sql_tag: image.has_sql_tag(broker.node_id),
            is_alive: is_alive(broker.node_id) && image.broker_mode(broker.node_id) == BrokerMode::Active,
            is_decommissioning: image.broker_mode(broker.node_id) == BrokerMode::Decommissioning,
        };
        let brokers: Vec<_> = image.brokers().map(|registered| broker(registered)).collect();
        let (topic_load, mut cluster_load) = (Load::new(brokers.len()), Load::new(brokers.len()));
        for partition in image.topics().flat_map(|topic_load| &topic_load.partitions) {
            cluster_load.add_load(broker_indexes(&brokers, partition), 1);
        }
        Placer { brokers, topic_load, cluster_load, role: TopicRole::User }
    }

    /// Number of brokers that can get replicas, whether they are up or not.
    pub fn brokers(&self) -> usize {
        self.brokers.iter().filter(|broker| !broker.is_decommissioning).count()
    }

    pub(crate) fn has_decommissioning_brokers(&self) -> bool {
        self.brokers() < self.brokers.len()
    }

    /// Starts placing a topic that already has these partitions. Later calls balance the load of
    /// this topic.
    pub fn start_topic(&mut self, partitions: &[Partition]) {
        self.topic_load = Load::new(self.brokers.len());
        partitions.iter().for_each(|partition| self.topic_load.add_load(broker_indexes(&self.brokers, partition), 1));
    }

    /// Sets the role of the topics that later calls place.
    pub fn set_role(&mut self, role: TopicRole) {
        self.role = role;
    }

    fn lacks_tag(&self, broker: usize) -> bool {
        self.role == TopicRole::State && !self.brokers[broker].has_sql_tag
    }

    /// Chooses the brokers of a new partition, its leader first: as many as requested, or all if
    /// there are fewer.
    pub fn place(&mut self, replication_factor: usize) -> Vec<i32> {
        let mut chosen = Vec::with_capacity(replication_factor);
        while chosen.len() < replication_factor
            && let Some(next) = self.choose(&chosen, chosen.first().copied(), |_| true)
        {
            chosen.push(next);
        }
        // Balance the first followers, so that a failed leader's partitions are spread over all
        // other brokers.
        let failover_rank = |&at: &usize| {
            let successions = self.cluster_load.follower_counts[chosen[0]][chosen[at]].1;
            (self.lacks_tag(chosen[at]), !self.brokers[chosen[at]].is_alive, successions)
        };
        if let Some(successor) = (1..chosen.len()).min_by_key(failover_rank) {
            chosen[1..=successor].rotate_right(1);
        }
        self.add_load(&chosen, 1);
        chosen.into_iter().map(|at| self.brokers[at].node_id).collect()
    }

    /// The brokers of one of the topic's partitions, with lost brokers replaced by live ones where
    /// possible.
    pub fn replace(&mut self, partition: &Partition, is_lost: impl Fn(i32) -> bool) -> Vec<i32> {
        let assigned = broker_indexes(&self.brokers, partition).collect();
        self.replace_indexes(assigned, is_lost)
    }

    /// Replaces `node` in the replica lists of each topic, for a client, which has no image.
    /// `targets` has the rack of each broker that can take replicas. A replica that none can take
    /// is dropped.
    pub fn evacuate(topics: &mut [Vec<Vec<i32>>], node: i32, targets: &BTreeMap<i32, Option<&'a str>>) {
        let node_ids: BTreeSet<i32> = topics.iter().flatten().flatten().chain(targets.keys()).copied().collect();
        let node_ids = Vec::from_iter(node_ids);
        let indexes = |replicas: &[i32]| -> Vec<usize> {
            replicas.iter().filter_map(|id| node_ids.binary_search(id).ok()).collect()
        };
        let load = |topics: &[Vec<Vec<i32>>]| {
            let mut load = Load::new(node_ids.len());
            topics.iter().flatten().for_each(|replicas| load.add_load(indexes(replicas), 1));
            load
        };
        let broker = |&node_id: &i32| Broker {
            node_id,
            rack: targets.get(&node_id).copied().flatten(),
            is_alive: targets.contains_key(&node_id),
            is_decommissioning: node_id == node,
            has_sql_tag: false,
        };
        let brokers = node_ids.iter().map(broker).collect();
        let mut placer = Placer { brokers, topic_load: load(&[]), cluster_load: load(topics), role: TopicRole::User };
        for topic in topics {
            placer.topic_load = load(std::slice::from_ref(topic));
            for replicas in topic.iter_mut().filter(|replicas| replicas.contains(&node)) {
                *replicas = placer.replace_indexes(indexes(replicas), |id| id == node);
                replicas.retain(|&id| id != node);
            }
        }
    }

    fn replace_indexes(&mut self, mut assigned: Vec<usize>, is_lost: impl Fn(i32) -> bool) -> Vec<i32> {
        let lost: Vec<bool> = self.brokers.iter().map(|broker| is_lost(broker.node_id)).collect();
        self.add_load(&assigned, -1);
        for position in 0..assigned.len() {
            if lost[assigned[position]] {
                let remaining: Vec<usize> = assigned.iter().copied().filter(|&broker| !lost[broker]).collect();
                let leader = remaining.first().copied().filter(|_| position > 0);
                assigned[position] =
                    self.choose(&remaining, leader, |broker| broker.is_alive).unwrap_or(assigned[position]);
            }
        }
        self.add_load(&assigned, 1);
        assigned.into_iter().map(|at| self.brokers[at].node_id).collect()
    }

    /// The brokers of one of the topic's partitions, extended with live, allowed brokers until
    /// there are `replication_factor`.
    pub fn grow(
        &mut self,
        partition: &Partition,
        replication_factor: usize,
        is_allowed: impl Fn(i32) -> bool,
    ) -> Vec<i32> {
        let mut assigned: Vec<usize> = broker_indexes(&self.brokers, partition).collect();
        self.add_load(&assigned, -1);
        while assigned.len() < replication_factor
            && let Some(next) =
                self.choose(&assigned, assigned.first().copied(), |it| it.is_alive && is_allowed(it.node_id))
        {
            assigned.push(next);
        }
        self.add_load(&assigned, 1);
        assigned.into_iter().map(|at| self.brokers[at].node_id).collect()
    }

    /// The broker for one more replica in addition to `existing`: for a follower of `leader`, or
    /// for a leader if there is none.
    fn choose(
        &self,
        existing: &[usize],
        leader: Option<usize>,
        is_eligible: impl Fn(&Broker<'_>) -> bool,
    ) -> Option<usize> {
        let weight = |&at: &usize| {
            let Broker { rack, is_alive, .. } = self.brokers[at];
            let replicas_in_rack = existing.iter().filter(|&&other| self.brokers[other].rack == rack).count();
            let load = (self.topic_load.weight(at, leader), self.cluster_load.weight(at, leader));
            (self.lacks_tag(at), replicas_in_rack, !is_alive, load)
        };
        let is_candidate = |broker: &Broker<'_>| !broker.is_decommissioning && is_eligible(broker);
        let candidates =
            (0..self.brokers.len()).filter(|at| !existing.contains(at) && is_candidate(&self.brokers[*at]));
        candidates.min_by_key(weight)
    }

    fn add_load(&mut self, brokers: &[usize], delta: i32) {
        self.topic_load.add_load(brokers.iter().copied(), delta);
        self.cluster_load.add_load(brokers.iter().copied(), delta);
    }
}

/// The indexes of a partition's target brokers.
fn broker_indexes(brokers: &[Broker<'_>], partition: &Partition) -> impl Iterator<Item = usize> {
    let index_of = |replica: &Replica| brokers.binary_search_by_key(&replica.node_id, |broker| broker.node_id).ok();
    partition.replicas.iter().filter_map(index_of)
}

#[cfg(test)]
mod tests {
    use leat_protocol::Uuid;

    use super::*;
    use crate::record::{BrokerRegistered, Kind, Placement, TopicCreated};

    /// Brokers numbered from 0, each in the rack of its letter.
    fn cluster(racks: &str) -> Image {
        let mut image = Image::default();
        for (node_id, rack) in (0..).zip(racks.chars()) {
            let rack = (rack != '-').then(|| rack.to_string());
            image
                .apply(&Kind::BrokerRegistered(BrokerRegistered { node_id, rack, ..Default::default() }).into())
                .unwrap();
        }
        image
    }

    /// Creates a topic where the placer puts it, and returns the brokers of each partition.
    fn create(image: &mut Image, partitions: usize, replicas: usize, is_alive: impl Fn(i32) -> bool) -> Vec<Vec<i32>> {
        let mut placer = Placer::new(image, is_alive);
        placer.start_topic(&[]);
        let placed: Vec<Vec<i32>> = (0..partitions).map(|_| placer.place(replicas)).collect();
        let id = Uuid::from_u128(image.topic_count() as u128 + 1);
        let partitions = placed.iter().map(|nodes| Placement::new(nodes.clone())).collect();
        let record = TopicCreated {
            name: id.to_string(),
            id: id.as_bytes().to_vec(),
            partitions,
            configs: Vec::new(),
            ..Default::default()
        };
        image.apply(&Kind::TopicCreated(record).into()).unwrap();
        placed
    }

    /// How often each broker occurs in `nodes`.
    fn occurrences<'a>(brokers: usize, nodes: impl IntoIterator<Item = &'a i32>) -> Vec<usize> {
        let mut counts = vec![0; brokers];
        nodes.into_iter().for_each(|node| counts[*node as usize] += 1);
        counts
    }

    fn spread(counts: &[usize]) -> usize {
        counts.iter().max().unwrap() - counts.iter().min().unwrap()
    }

    #[test]
    fn leaders_and_replicas_of_a_topic_are_balanced() {
        for (brokers, replicas) in (1..=9).flat_map(|brokers| (1..=brokers.min(5)).map(move |count| (brokers, count))) {
            let mut image = cluster(&"-".repeat(brokers));
            for partitions in [1, 3, brokers, 2 * brokers + 1, 12 * brokers] {
                let placed = create(&mut image, partitions, replicas, |_| true);
                let leaders = occurrences(brokers, placed.iter().map(|nodes| &nodes[0]));
                let assigned = occurrences(brokers, placed.iter().flatten());
                let what = format!("{partitions} partitions, {replicas} of {brokers}: {leaders:?} {assigned:?}");
                assert!(spread(&leaders) <= 1 && spread(&assigned) <= 2, "{what}");
            }
        }
    }

    #[test]
    fn small_topics_are_spread_too_and_a_new_broker_gets_the_next_ones() {
        let mut image = cluster("----");
        let placed: Vec<_> = (0..40).flat_map(|_| create(&mut image, 1, 3, |node| node != 3)).collect();
        assert_eq!(spread(&occurrences(3, placed.iter().map(|nodes| &nodes[0]))), 1);
        let next: Vec<_> = (0..4).flat_map(|_| create(&mut image, 1, 2, |_| true)).collect();
        assert!(next.iter().all(|nodes| nodes[0] == 3), "{next:?}");
    }

    #[test]
    fn leadership_of_a_failed_broker_is_spread_over_all_others() {
        for brokers in 3..8 {
            let placed = create(&mut cluster(&"-".repeat(brokers)), 4 * brokers * (brokers - 1), 3, |_| true);
            for node in 0..brokers as i32 {
                let next = placed.iter().filter(|nodes| nodes[0] == node).map(|nodes| &nodes[1]);
                let mut successors = occurrences(brokers, next);
                successors.remove(node as usize);
                assert!(
                    successors.iter().all(|partitions| (2..=6).contains(partitions)),
                    "{node} of {brokers}: {successors:?}"
                );
            }
        }
    }

    #[test]
    fn a_down_broker_is_the_last_choice_and_never_leads() {
        let is_alive = |node| node != 1;
        let placed = create(&mut cluster("----"), 12, 3, is_alive);
        assert!(placed.iter().all(|nodes| !nodes.contains(&1)));
        let placed = create(&mut cluster("---"), 12, 3, is_alive);
        assert!(placed.iter().all(|nodes| nodes[2] == 1), "{placed:?}");
    }

    #[test]
    fn replicas_span_as_many_racks_as_possible_and_are_balanced() {
        for (racks, replicas, expected) in
            [("aabbcc", 3, 3), ("abcabc", 2, 2), ("aabb", 3, 2), ("aaabbbccc", 3, 3), ("ab-", 3, 3)]
        {
            let placed = create(&mut cluster(racks), racks.len() * 4, replicas, |_| true);
            for nodes in &placed {
                let mut assigned: Vec<_> = nodes.iter().map(|node| racks.as_bytes()[*node as usize]).collect();
                assigned.sort_unstable();
                assigned.dedup();
                assert_eq!(assigned.len(), expected, "{nodes:?} of {racks}");
            }
            let leaders = occurrences(racks.len(), placed.iter().map(|nodes| &nodes[0]));
            let assigned = occurrences(racks.len(), placed.iter().flatten());
            assert!(spread(&leaders) == 0 && spread(&assigned) <= 2, "{racks}: {leaders:?} {assigned:?}");
        }
    }

    #[test]
    fn a_rack_that_is_down_keeps_its_replica() {
        let placed = create(&mut cluster("aabbc"), 4, 3, |node| node != 4);
        assert!(placed.iter().all(|nodes| nodes[2] == 4), "{placed:?}");
    }

    #[test]
    fn a_lost_broker_is_replaced_in_place_by_the_least_loaded_one_in_an_unused_rack() {
        let mut image = cluster("abcabc");
        create(&mut image, 6, 3, |node| node < 5);
        let lost = |node| node == 2;
        let mut placer = Placer::new(&image, |node| node != 2);
        placer.start_topic(&[]);
        let mut replaced = |nodes: &[i32]| {
            let replicas = nodes.iter().map(|&node_id| Replica { id: 1, node_id }).collect();
            placer.replace(&Partition { replicas, ..Partition::default() }, lost)
        };
        assert_eq!(replaced(&[0, 1, 2]), [0, 1, 5]);
        assert_eq!(replaced(&[2, 1, 0]), [5, 1, 0]);
        assert_eq!(replaced(&[0, 1]), [0, 1]);
        // No broker is left to replace it.
        assert_eq!(replaced(&[0, 1, 2, 3, 4, 5]), [0, 1, 2, 3, 4, 5]);
    }
}
