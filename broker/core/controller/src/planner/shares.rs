//! Each broker's even share of bytes, replicas and leaders. Shares do not depend on where movable
//! replicas are, so they stay the same while a plan is executed.

use std::collections::BTreeMap;

use super::layout::{Broker, Layout};
use crate::Settings;

/// A broker's bytes can always differ from its share by this much.
const TOLERANCE_BYTES_MIN: f64 = 1024.0 * 1024.0;
/// Volumes whose sizes are within this ratio count as equal.
const SIMILAR_CAPACITY_RATIO: f64 = 1.1;

#[derive(Debug)]
pub(super) struct Shares {
    /// The brokers that share the load.
    pub members: Vec<usize>,
    /// As a fraction of a share.
    pub tolerance: f64,
    /// By broker.
    pub bytes: Vec<f64>,
    /// By broker.
    pub replicas: Vec<f64>,
    pub leaders: f64,
    /// By replication factor and broker: the share of the replicas of one partition.
    of_partition: BTreeMap<usize, Vec<f64>>,
    /// By topic: its highest replication factor.
    replication_factors: Vec<usize>,
}

/// An amount of bytes or replicas to share.
#[derive(Clone, Debug)]
struct Demand {
    /// By replication factor: the amount of one replica of each such partition.
    amounts: Vec<f64>,
    /// By broker: the part that cannot leave it.
    pinned: Vec<f64>,
}

impl Shares {
    pub(super) fn new(layout: &Layout, settings: &Settings, is_member: impl Fn(&Broker) -> bool) -> Shares {
        let is_member: Vec<bool> = layout.brokers.iter().map(is_member).collect();
        let members: Vec<usize> = (0..is_member.len()).filter(|&broker| is_member[broker]).collect();
        let mut racks = vec![Vec::new(); layout.rack_count];
        for &broker in &members {
            racks[layout.brokers[broker].rack].push(broker);
        }
        let weights = weights(layout, &members);

        let none = Demand { amounts: vec![0.0; members.len() + 1], pinned: vec![0.0; is_member.len()] };
        let (mut bytes, mut replicas) = (none.clone(), none.clone());
        let mut replication_factors = vec![0; layout.topics.len()];
        for partition in &layout.partitions {
            // Replicas on other brokers stay there or, in an evacuation, are about to arrive.
            let factor = partition.replicas.len().min(members.len());
            replication_factors[partition.topic] = factor.max(replication_factors[partition.topic]);
            bytes.amounts[factor] += partition.load;
            replicas.amounts[factor] += 1.0;
            if partition.is_pinned {
                for &broker in &partition.replicas {
                    bytes.pinned[broker] += partition.load;
                    replicas.pinned[broker] += 1.0;
                }
            }
        }
        let mut of_partition = BTreeMap::new();
        for &factor in &replication_factors {
            of_partition.entry(factor).or_insert_with(|| {
                let mut one = none.clone();
                one.amounts[factor] = 1.0;
                one.divide(&racks, &weights)
            });
        }
        Shares {
            tolerance: f64::from(settings.tolerance_percent) / 100.0,
            bytes: bytes.divide(&racks, &weights),
            replicas: replicas.divide(&racks, &weights),
            leaders: layout.partitions.len() as f64 / members.len().max(1) as f64,
            members,
            of_partition,
            replication_factors,
        }
    }

    /// How far a broker's bytes can differ from its share before a pass starts.
    pub(super) fn tolerance_bytes(&self, broker: usize) -> f64 {
        (self.tolerance * self.bytes[broker]).max(TOLERANCE_BYTES_MIN)
    }

    /// How far a broker's bytes are above its share, in units of the tolerance.
    pub(super) fn byte_deviation(&self, layout: &Layout, broker: usize) -> f64 {
        (layout.brokers[broker].load - self.bytes[broker]) / self.tolerance_bytes(broker)
    }

    pub(super) fn topic_replicas(&self, layout: &Layout, topic: usize, broker: usize) -> f64 {
        layout.topics[topic].partitions.len() as f64 * self.of_partition[&self.replication_factors[topic]][broker]
    }

    pub(super) fn topic_leaders(&self, layout: &Layout, topic: usize) -> f64 {
        layout.topics[topic].partitions.len() as f64 / self.members.len().max(1) as f64
    }
}

/// By broker: the size of its volume, with similar sizes made equal. An unknown size is the median.
fn weights(layout: &Layout, members: &[usize]) -> Vec<f64> {
    let mut sizes: Vec<f64> = members.iter().filter_map(|&it| Some(layout.brokers[it].volume?.total)).collect();
    sizes.sort_by(f64::total_cmp);
    let median = sizes.get(sizes.len() / 2).copied().unwrap_or(1.0);
    sizes.dedup_by(|size, smallest| *size <= *smallest * SIMILAR_CAPACITY_RATIO);
    let weight = |broker: &Broker| {
        let size = broker.volume.map_or(median, |volume| volume.total);
        sizes.iter().rfind(|&&class| class <= size).map_or(1.0, |class| class / sizes[0])
    };
    layout.brokers.iter().map(weight).collect()
}

impl Demand {
    /// Divides it in proportion to the weights, within the bounds of racks and brokers
    /// (water-filling).
    fn divide(&self, racks: &[Vec<usize>], weights: &[f64]) -> Vec<f64> {
        let total: f64 = self.amounts.iter().enumerate().map(|(factor, amount)| factor as f64 * amount).sum();
        let broker_max: f64 = self.amounts.iter().sum();
        let of_broker = |broker: usize, level: f64| (level * weights[broker]).max(self.pinned[broker]).min(broker_max);
        let of_rack = |rack: &[usize], level: f64| rack.iter().map(|&broker| of_broker(broker, level)).sum::<f64>();
        let bounds = self.rack_bounds(racks);
        let bounded = |rack: usize, level: f64| of_rack(&racks[rack], level).min(bounds[rack].1).max(bounds[rack].0);
        let level = solve(total, broker_max, |level| (0..racks.len()).map(|rack| bounded(rack, level)).sum());

        let mut shares = vec![0.0; weights.len()];
        for (index, rack) in racks.iter().enumerate() {
            let level = solve(bounded(index, level), broker_max, |level| of_rack(rack, level));
            for &broker in rack {
                shares[broker] = of_broker(broker, level);
            }
        }
        shares
    }

    /// By rack: the least and the most that it holds if every partition is spread over the racks.
    fn rack_bounds(&self, racks: &[Vec<usize>]) -> Vec<(f64, f64)> {
        let mut bounds = vec![(0.0, 0.0); racks.len()];
        for (factor, amount) in self.amounts.iter().enumerate().skip(1).filter(|(_, amount)| **amount > 0.0) {
            let capacity = |per_rack: usize| racks.iter().map(|rack| rack.len().min(per_rack)).sum::<usize>();
            let per_rack = (1..factor).find(|&per_rack| capacity(per_rack) >= factor).unwrap_or(factor);
            let spare = capacity(per_rack).saturating_sub(factor);
            for (rack, (least, most)) in racks.iter().zip(&mut bounds) {
                let highest = rack.len().min(per_rack);
                *least += amount * rack.len().min(per_rack - 1).max(highest.saturating_sub(spare)) as f64;
                *most += amount * highest as f64;
            }
        }
        bounds
    }
}

/// The level between 0 and `high` at which a non-decreasing function reaches `goal`, by bisection.
fn solve(goal: f64, mut high: f64, function: impl Fn(f64) -> f64) -> f64 {
    let mut low = 0.0;
    for _ in 0..56 {
        let middle = (low + high) / 2.0;
        if function(middle) < goal * (1.0 - 1e-13) { low = middle } else { high = middle }
    }
    high
}
