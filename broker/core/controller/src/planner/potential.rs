//! The measure of imbalance that every balancing move lowers. Its terms are compared in the order
//! of their priority. Each is zero in a band around a broker's share, which leaves the later terms
//! free to move replicas there.

use super::layout::Layout;
use super::shares::Shares;
use super::tags::tag_term;

/// The band of bytes, as a fraction of the tolerance.
pub(super) const BYTE_BAND: f64 = 0.2;
/// The band of counts, as a fraction of the tolerance.
const COUNT_BAND: f64 = 1.0 / 3.0;
/// Absorbs the rounding errors of shares.
pub(super) const EPSILON: f64 = 1e-6;
/// How often a move that depends on later ones is tried again.
const REPLAYS_MAX: usize = 4;

/// The counts that are as good as a share. It always includes the nearest whole numbers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Band {
    low: i64,
    high: i64,
}

impl Band {
    pub(super) fn new(share: f64, shares: &Shares) -> Band {
        let width = share * shares.tolerance * COUNT_BAND;
        let low = (share + EPSILON).floor().min((share - width).ceil());
        let high = (share - EPSILON).ceil().max((share + width).floor());
        Band { low: low as i64, high: high as i64 }
    }

    /// How far a count is above the band, or below it if negative.
    pub(super) fn distance(self, count: i64) -> i64 {
        if count > self.high {
            count - self.high
        } else if count < self.low {
            count - self.low
        } else {
            0
        }
    }

    /// The change of the potential if a count changes.
    pub(super) fn change(self, count: i64, change: i64) -> i64 {
        let (before, after) = (self.distance(count), self.distance(count + change));
        after * after - before * before
    }
}

/// The change of the term of a topic's replicas if a broker gains or loses one.
pub(super) fn topic_change(layout: &Layout, shares: &Shares, topic: usize, broker: usize, change: i64) -> i64 {
    let Some(&count) = layout.topics[topic].replicas.get(broker) else { return 0 };
    Band::new(shares.topic_replicas(layout, topic, broker), shares).change(count.into(), change)
}

/// The change of the term of replica counts if a broker gains or loses one.
pub(super) fn count_change(layout: &Layout, shares: &Shares, broker: usize, change: i64) -> i64 {
    Band::new(shares.replicas[broker], shares).change(layout.brokers[broker].partitions.len() as i64, change)
}

/// The change of the terms of a topic's leaders and of all leaders if a leadership moves.
pub(super) fn leader_change(layout: &Layout, bands: [Band; 2], topic: usize, from: usize, to: usize) -> (i64, i64) {
    let change = |band: Band, from: u32, to: u32| band.change(from.into(), -1) + band.change(to.into(), 1);
    let leaders = &layout.topics[topic].leaders;
    let of_topic = if leaders.is_empty() { 0 } else { change(bands[0], leaders[from], leaders[to]) };
    (of_topic, change(bands[1], layout.brokers[from].leaders, layout.brokers[to].leaders))
}

/// The bands of a topic's leaders and of all leaders.
pub(super) fn leader_bands(layout: &Layout, shares: &Shares, topic: usize) -> [Band; 2] {
    [Band::new(shares.topic_leaders(layout, topic), shares), Band::new(shares.leaders, shares)]
}

/// The number of ordered pairs of replicas that share a rack.
pub(super) fn rack_term(layout: &Layout, replicas: &[usize]) -> usize {
    replicas.iter().map(|&broker| layout.count_in_rack(replicas, layout.brokers[broker].rack) - 1).sum()
}

fn byte_term(shares: &Shares, broker: usize, load: f64) -> f64 {
    let tolerance = shares.tolerance_bytes(broker);
    let distance = ((load - shares.bytes[broker]).abs() - BYTE_BAND * tolerance).max(0.0);
    distance * distance / tolerance
}

/// A change of the potential, most important term first.
#[derive(Debug, Default, PartialEq, PartialOrd)]
struct Change {
    tags: i64,
    racks: i64,
    bytes_on_high_disks: i128,
    bytes: f64,
    topic_replicas: i64,
    replicas: i64,
    leaders: (i64, i64),
}

fn change(layout: &Layout, shares: &Shares, index: usize, to: &[usize]) -> Change {
    let partition = &layout.partitions[index];
    let from = &partition.replicas;
    let mut sum = Change {
        tags: tag_term(layout, index, to) as i64 - tag_term(layout, index, from) as i64,
        racks: rack_term(layout, to) as i64 - rack_term(layout, from) as i64,
        ..Change::default()
    };
    let removed = from.iter().filter(|broker| !to.contains(broker)).map(|&broker| (broker, -1));
    let added = to.iter().filter(|broker| !from.contains(broker)).map(|&broker| (broker, 1));
    for (broker, sign) in removed.chain(added) {
        if layout.brokers[broker].volume.is_some_and(|volume| volume.is_high()) && !layout.are_all_disks_high {
            sum.bytes_on_high_disks += i128::from(sign) * i128::from(partition.bytes);
        }
        let load = layout.brokers[broker].load;
        sum.bytes += byte_term(shares, broker, load + sign as f64 * partition.load) - byte_term(shares, broker, load);
        sum.topic_replicas += topic_change(layout, shares, partition.topic, broker, sign);
        sum.replicas += count_change(layout, shares, broker, sign);
    }
    if from[0] != to[0] {
        let bands = leader_bands(layout, shares, partition.topic);
        sum.leaders = leader_change(layout, bands, partition.topic, from[0], to[0]);
    }
    sum
}

/// Replays the plan with one move for each partition, and keeps those that lower the potential
/// after the moves before them. So every prefix of the plan is an improvement.
///
/// The search may also have changed partitions that are moving, rather than move worse ones in
/// their place. Those changes are left to a later plan.
///
/// Returns false if another search can replace a rejected move.
pub(super) fn retain_improvements(layout: &mut Layout, shares: &Shares) -> bool {
    let (mut pending, mut must_wait) = (Vec::new(), false);
    for index in layout.changed() {
        let partition = &layout.partitions[index];
        must_wait |= partition.is_moving;
        if !partition.is_moving {
            pending.push((index, partition.replicas.clone()));
        }
        layout.assign(index, partition.original.clone());
    }
    layout.changes.clear();
    for _ in 0..REPLAYS_MAX {
        pending.retain_mut(|(index, replicas)| {
            let is_improvement = change(layout, shares, *index, replicas) < Change::default();
            if is_improvement {
                layout.assign(*index, std::mem::take(replicas));
            }
            !is_improvement
        });
    }
    pending.is_empty() || must_wait
}
