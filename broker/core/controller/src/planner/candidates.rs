//! Which replicas the search can move from one broker to another, and how large they can be.

use super::potential::{BYTE_BAND, topic_change};
use super::replicas::Search;

/// A move for bytes is smaller than the gap between its brokers by this fraction of the tolerance,
/// so that noise cannot make the opposite move an improvement.
pub(super) const BYTE_MARGIN: f64 = 0.2;
/// How many partitions of about the right size are compared by their topic.
const CANDIDATES_MAX: usize = 16;

impl Search<'_> {
    /// The partitions of `held` that can move, with a load in the inclusive range and at most
    /// `space` bytes. Those nearest to the ideal load come first.
    pub(super) fn candidates(
        &self,
        held: &[usize],
        source: usize,
        target: usize,
        ideal: f64,
        (least, most): (f64, f64),
        space: f64,
    ) -> impl Iterator<Item = usize> {
        let partitions = &self.layout.partitions;
        let held = &held[held.partition_point(|&it| partitions[it].load < least)..];
        let held =
            &held[..held.partition_point(|&it| partitions[it].load <= most && partitions[it].bytes as f64 <= space)];
        let mut above = held.partition_point(|&it| partitions[it].load < ideal);
        let mut below = above;
        let nearest = std::iter::from_fn(move || {
            let is_below_nearer = || ideal - partitions[held[below - 1]].load < partitions[held[above]].load - ideal;
            if below > 0 && (above == held.len() || is_below_nearer()) {
                below -= 1;
                Some(held[below])
            } else if above < held.len() {
                above += 1;
                Some(held[above - 1])
            } else {
                None
            }
        });
        nearest.filter(move |&index| self.can_move(index, source, target))
    }

    /// Whether a replica can move without leaving its partition less spread over racks.
    fn can_move(&self, index: usize, source: usize, target: usize) -> bool {
        let (brokers, partition) = (&self.layout.brokers[..], &self.layout.partitions[index]);
        let (source_rack, target_rack) = (brokers[source].rack, brokers[target].rack);
        let mut surplus = 0;
        for &broker in &partition.replicas {
            if broker == target {
                return false;
            }
            surplus += i32::from(brokers[broker].rack == source_rack) - i32::from(brokers[broker].rack == target_rack);
        }
        let is_movable = if self.is_relieving { partition.can_relieve } else { partition.is_movable };
        is_movable && (source_rack == target_rack || surplus > 0) && !self.layout.loses_tag(index, source, target)
    }

    /// Of the first candidates, the one whose move is best for the spread of its topic.
    pub(super) fn least_harmful(
        &self,
        candidates: impl Iterator<Item = usize>,
        source: usize,
        target: usize,
    ) -> Option<usize> {
        let rank = |&index: &usize| (self.topic_harm(index, source, target), self.layout.partitions[index].is_moving);
        candidates.take(CANDIDATES_MAX).min_by_key(rank)
    }

    pub(super) fn topic_harm(&self, index: usize, source: usize, target: usize) -> i64 {
        let topic = self.layout.partitions[index].topic;
        topic_change(self.layout, self.shares, topic, source, -1)
            + topic_change(self.layout, self.shares, topic, target, 1)
    }

    /// The largest load whose move narrows the gap between two brokers, with a margin.
    pub(super) fn narrowing_load(&self, source: usize, target: usize) -> f64 {
        let gap = self.shares.byte_deviation(self.layout, source) - self.shares.byte_deviation(self.layout, target);
        (gap - BYTE_MARGIN - self.extra_margin)
            * self.shares.tolerance_bytes(source).min(self.shares.tolerance_bytes(target))
    }

    /// The largest load whose move does not raise the potential's term for bytes.
    pub(super) fn harmless_load(&self, source: usize, target: usize) -> f64 {
        let to_band_edge = |broker: usize, sign: f64| {
            (BYTE_BAND - self.extra_margin + sign * self.shares.byte_deviation(self.layout, broker))
                * self.shares.tolerance_bytes(broker)
        };
        let within_bands = to_band_edge(source, 1.0).min(to_band_edge(target, -1.0)).max(0.0);
        if self.is_direct { within_bands } else { within_bands.max(self.narrowing_load(source, target)) }
    }
}
