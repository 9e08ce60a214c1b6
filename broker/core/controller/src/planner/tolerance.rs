//! Whether an imbalance justifies a pass: something must be outside the tolerance, and the plan
//! must make a difference to it. An imbalance that cannot be fixed starts nothing.

use super::layout::Layout;
use super::potential::{EPSILON, rack_term};
use super::shares::Shares;
use super::tags::tag_term;

/// A move justifies a pass only if it is possible with this fraction of the tolerance to spare.
/// Otherwise noise would admit moves that the last pass narrowly rejected.
pub(super) const START_MARGIN: f64 = 0.15;

/// Something that has an even share. The last field is a broker, and the one before it a topic.
#[derive(Clone, Copy, Debug)]
enum Measure {
    /// Over all partitions, the replicas on brokers that lack their tag.
    Tags,
    /// Over all partitions, the replicas that share a rack.
    Racks,
    Disk(usize),
    Bytes(usize),
    Replicas(usize),
    Leaders(usize),
    TopicReplicas(usize, usize),
    TopicLeaders(usize, usize),
}

/// A measure that is outside the tolerance.
#[derive(Debug)]
pub(super) struct Violation {
    measure: Measure,
    deviation: f64,
}

pub(super) fn violations(layout: &Layout, shares: &Shares) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut check = |measure: Measure| {
        let (deviation, tolerance) = measure.read(layout, shares);
        if deviation > tolerance {
            violations.push(Violation { measure, deviation });
        }
    };
    check(Measure::Tags);
    check(Measure::Racks);
    for &broker in &shares.members {
        [Measure::Disk, Measure::Bytes, Measure::Replicas, Measure::Leaders].iter().for_each(|it| check(it(broker)));
    }
    for topic in (0..layout.topics.len()).filter(|&topic| !layout.topics[topic].replicas.is_empty()) {
        for &broker in &shares.members {
            check(Measure::TopicReplicas(topic, broker));
            check(Measure::TopicLeaders(topic, broker));
        }
    }
    violations
}

impl Violation {
    /// Whether the planned layout is within the tolerance, or nearer by half of it.
    pub(super) fn is_reduced(&self, planned: &Layout, shares: &Shares) -> bool {
        let (deviation, tolerance) = self.measure.read(planned, shares);
        deviation <= tolerance || self.deviation - deviation > tolerance / 2.0
    }
}

impl Measure {
    /// Its distance from the ideal, and the distance that is tolerated.
    fn read(self, layout: &Layout, shares: &Shares) -> (f64, f64) {
        // A count can be off by one, but a broker whose share is one must not have none.
        let of_count = |count: f64, share: f64| {
            let least = if count == 0.0 { 1.0 - EPSILON } else { 1.0 + EPSILON };
            ((count - share).abs(), (shares.tolerance * share).max(least))
        };
        match self {
            Measure::Tags => {
                let terms =
                    layout.partitions.iter().enumerate().map(|(index, it)| tag_term(layout, index, &it.replicas));
                (terms.sum::<usize>() as f64, 0.0)
            }
            Measure::Racks => {
                (layout.partitions.iter().map(|it| rack_term(layout, &it.replicas)).sum::<usize>() as f64, 0.0)
            }
            Measure::Disk(broker) => {
                let volume = layout.brokers[broker].volume.filter(|it| it.is_high() && !layout.are_all_disks_high);
                (volume.map_or(0.0, |volume| volume.excess()), 0.0)
            }
            Measure::Bytes(broker) => (shares.byte_deviation(layout, broker).abs(), 1.0),
            Measure::Replicas(broker) => {
                of_count(layout.brokers[broker].partitions.len() as f64, shares.replicas[broker])
            }
            Measure::Leaders(broker) => of_count(layout.brokers[broker].leaders.into(), shares.leaders),
            Measure::TopicReplicas(topic, broker) => {
                of_count(layout.topics[topic].replicas[broker].into(), shares.topic_replicas(layout, topic, broker))
            }
            Measure::TopicLeaders(topic, broker) => {
                of_count(layout.topics[topic].leaders[broker].into(), shares.topic_leaders(layout, topic))
            }
        }
    }
}
