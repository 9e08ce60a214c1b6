//! The search for moves of replicas: a greedy descent, one replica at a time. No step raises a term
//! of the potential that is more important than the one it lowers.

use super::assignment::preference;
use super::candidates::BYTE_MARGIN;
use super::layout::Layout;
use super::potential::{Band, EPSILON, count_change, rack_term, topic_change};
use super::shares::Shares;
use super::volume::{BALANCING_HEADROOM, URGENT_HEADROOM};

/// Bytes move until each broker is within this fraction of the tolerance. It is wider than the
/// band of the potential, so that noise cannot make a move for counts a reason to move bytes.
const BYTE_GOAL: f64 = 1.0 / 3.0;
/// Bounds the time of one plan. The next plan continues where it stopped.
const ROUNDS_MAX: usize = 16;

/// `extra_margin` lowers the largest load that can move, by a fraction of the tolerance.
pub(super) fn improve(layout: &mut Layout, shares: &Shares, extra_margin: f64) {
    let mut search = Search { layout, shares, extra_margin, is_direct: true, is_relieving: false };
    search.spread_over_racks();
    search.relieve_disks();
    for _ in 0..ROUNDS_MAX {
        let changes = search.layout.changes.len();
        // Topics come before bytes, because a move that serves both saves another.
        search.spread_topics();
        search.even_out_bytes(false);
        if !search.is_direct {
            search.even_out_bytes(true);
        }
        search.even_out_counts();
        if !search.is_direct && search.layout.changes.len() == changes {
            break;
        }
        search.is_direct = false;
    }
}

pub(super) struct Search<'a> {
    pub layout: &'a mut Layout,
    pub shares: &'a Shares,
    pub extra_margin: f64,
    /// Replicas move only from brokers above their share to brokers below it, and neither passes
    /// its band. Such moves copy no more than necessary, so they are exhausted first.
    pub is_direct: bool,
    /// The search is for replicas that leave full disks.
    pub is_relieving: bool,
}

/// A broker's position relative to its share of something.
#[derive(Clone, Copy)]
struct Standing {
    broker: usize,
    /// Negative below the share.
    excess: f64,
    is_outside_goal: bool,
}

impl Search<'_> {
    fn spread_over_racks(&mut self) {
        let mut racks = vec![Vec::new(); self.layout.rack_count];
        for &broker in self.shares.members.iter().filter(|&&broker| self.layout.brokers[broker].is_target()) {
            racks[self.layout.brokers[broker].rack].push(broker);
        }
        racks.retain(|rack| !rack.is_empty());
        for index in (0..self.layout.partitions.len()).rev() {
            while let Some((source, target)) = self.rack_move(index, &racks) {
                self.layout.relocate(index, source, target);
            }
        }
    }

    fn rack_move(&self, index: usize, racks: &[Vec<usize>]) -> Option<(usize, usize)> {
        let (layout, partition) = (&*self.layout, &self.layout.partitions[index]);
        if !partition.is_movable || rack_term(layout, &partition.replicas) == 0 {
            return None;
        }
        let crowding = |broker: usize| layout.count_in_rack(&partition.replicas, layout.brokers[broker].rack);
        let most = partition.replicas.iter().map(|&broker| crowding(broker)).max()?;
        let mut targets = racks.iter().filter(|rack| crowding(rack[0]) + 1 < most).flatten().copied().peekable();
        targets.peek()?;
        let rank = |broker: usize| preference(layout, self.shares, index, broker, -1);
        let source =
            partition.replicas.iter().copied().filter(|&it| crowding(it) == most).min_by_key(|&it| rank(it))?;
        let target = targets
            .filter(|target| !partition.replicas.contains(target) && !layout.loses_tag(index, source, *target))
            .filter(|&target| partition.bytes as f64 <= layout.space(source, target, URGENT_HEADROOM))
            .min_by_key(|&target| (crowding(target), preference(layout, self.shares, index, target, 1)))?;
        Some((source, target))
    }

    fn relieve_disks(&mut self) {
        let standing = |search: &Self, broker: usize| {
            let volume = search.layout.brokers[broker].volume;
            let excess = volume.map_or(-1.0, |volume| volume.excess() / volume.total);
            Standing { broker, excess, is_outside_goal: excess > 0.0 && volume.is_some_and(|it| it.is_high()) }
        };
        self.is_relieving = true;
        self.transfer(0.0, standing, |search, source, target| {
            let (from, to) = (search.layout.brokers[source].volume?, search.layout.brokers[target].volume);
            if to.is_some_and(|to| to.resembles(&from)) {
                return None;
            }
            let space = to.map_or(f64::INFINITY, |to| to.space(URGENT_HEADROOM));
            // Of a large excess, each target takes a part in turn.
            let ideal = from.excess().min(search.shares.tolerance_bytes(target));
            let held = &search.layout.brokers[source].partitions;
            search.least_harmful(search.candidates(held, source, target, ideal, (1.0, space), space), source, target)
        });
        self.is_relieving = false;
    }

    /// Small topics come first, while the brokers' bytes still allow their moves.
    fn spread_topics(&mut self) {
        let mean_load = |partitions: &[usize]| {
            partitions.iter().map(|&index| self.layout.partitions[index].load).sum::<f64>() / partitions.len() as f64
        };
        let topics = self.layout.topics.iter().enumerate().filter(|(_, topic)| !topic.replicas.is_empty());
        let mut topics: Vec<_> = topics.map(|(index, topic)| (mean_load(&topic.partitions), index)).collect();
        topics.sort_by(|a, b| a.0.total_cmp(&b.0));
        for (mean_load, topic) in topics {
            self.spread_topic(topic, mean_load);
        }
    }

    fn spread_topic(&mut self, topic: usize, mean_load: f64) {
        let standing = |search: &Self, broker: usize| {
            let share = search.shares.topic_replicas(search.layout, topic, broker);
            search.count_standing(broker, search.layout.topics[topic].replicas[broker].into(), share)
        };
        if !self.shares.members.iter().any(|&broker| standing(self, broker).is_outside_goal) {
            return;
        }
        let mut held = vec![Vec::new(); self.layout.brokers.len()];
        for &index in &self.layout.topics[topic].partitions {
            self.layout.partitions[index].replicas.iter().for_each(|&broker| held[broker].push(index));
        }
        self.transfer(1.0, standing, |search, source, target| {
            let change = |broker, change| topic_change(search.layout, search.shares, topic, broker, change);
            if change(source, -1) + change(target, 1) >= 0 {
                return None;
            }
            let needs_bytes = search.shares.byte_deviation(search.layout, target) < -BYTE_GOAL;
            let ideal = if needs_bytes { mean_load } else { 0.0 };
            let loads = (0.0, search.harmless_load(source, target));
            let space = search.layout.space(source, target, BALANCING_HEADROOM);
            let index = search.candidates(&held[source], source, target, ideal, loads, space).next()?;
            held[source].retain(|&other| other != index);
            Some(index)
        });
    }

    fn even_out_bytes(&mut self, may_harm_topics: bool) {
        // Noise must not make a partition that moved for its bytes negligible, and free to return.
        let least = (2.0 * self.layout.negligible_bytes).max(1.0);
        let standing = |search: &Self, broker: usize| {
            let excess = search.shares.byte_deviation(search.layout, broker);
            Standing { broker, excess, is_outside_goal: excess.abs() > BYTE_GOAL }
        };
        self.transfer(BYTE_MARGIN, standing, |search, source, target| {
            let (layout, shares) = (&*search.layout, search.shares);
            let (from, to) = (&layout.brokers[source], &layout.brokers[target]);
            let most = search.narrowing_load(source, target).min(search.harmless_load(source, target));
            // With replicas of this size, bytes and counts become even together.
            let bytes = (from.load - shares.bytes[source]) - (to.load - shares.bytes[target]);
            let count = (from.partitions.len() as f64 - shares.replicas[source])
                - (to.partitions.len() as f64 - shares.replicas[target]);
            let space = layout.space(source, target, BALANCING_HEADROOM);
            let candidates =
                search.candidates(&from.partitions, source, target, bytes / count.max(2.0), (least, most), space);
            let index = search.least_harmful(candidates, source, target)?;
            (may_harm_topics || search.topic_harm(index, source, target) <= 0).then_some(index)
        });
    }

    fn even_out_counts(&mut self) {
        let standing = |search: &Self, broker: usize| {
            let count = search.layout.brokers[broker].partitions.len() as i64;
            search.count_standing(broker, count, search.shares.replicas[broker])
        };
        self.transfer(1.0, standing, |search, source, target| {
            let (layout, shares) = (&*search.layout, search.shares);
            if count_change(layout, shares, source, -1) + count_change(layout, shares, target, 1) >= 0 {
                return None;
            }
            let loads = (0.0, search.harmless_load(source, target));
            let space = layout.space(source, target, BALANCING_HEADROOM);
            let mut smallest = search.candidates(&layout.brokers[source].partitions, source, target, 0.0, loads, space);
            smallest.find(|&index| search.topic_harm(index, source, target) <= 0)
        });
    }

    fn count_standing(&self, broker: usize, count: i64, share: f64) -> Standing {
        let is_outside_goal = Band::new(share, self.shares).distance(count) != 0;
        Standing { broker, excess: count as f64 - share, is_outside_goal }
    }

    /// Moves the replicas that `choose` selects between brokers whose excesses differ by more than
    /// `gap`, of which one is outside the goal. The brokers take turns, the most uneven first.
    fn transfer(
        &mut self,
        gap: f64,
        standing: impl Fn(&Self, usize) -> Standing,
        mut choose: impl FnMut(&Self, usize, usize) -> Option<usize>,
    ) {
        let broker_count = self.layout.brokers.len();
        let mut is_exhausted = vec![false; broker_count * broker_count];
        let mut order = self.shares.members.clone();
        loop {
            let ranked = |&broker: &usize| (standing(self, broker), self.shares.byte_deviation(self.layout, broker));
            let mut standings: Vec<_> = order.iter().map(ranked).collect();
            standings.sort_by(|a, b| a.0.excess.total_cmp(&b.0.excess).then(a.1.total_cmp(&b.1)));
            order = standings.iter().map(|(it, _)| it.broker).collect();
            let standings = standings.iter().map(|(standing, _)| *standing);
            let sources: Vec<_> = standings.clone().rev().filter(|it| !self.is_direct || it.excess > 0.0).collect();
            let urgent: Vec<_> = sources.iter().copied().filter(|it| it.is_outside_goal && it.excess > 0.0).collect();

            let mut has_moved = vec![false; broker_count];
            for target in standings {
                if self.is_direct && target.excess >= 0.0 {
                    break;
                }
                if has_moved[target.broker] || !self.layout.brokers[target.broker].is_target() {
                    continue;
                }
                for source in if target.is_outside_goal && target.excess < 0.0 { &sources } else { &urgent } {
                    let pair = source.broker * broker_count + target.broker;
                    if source.excess - target.excess <= gap + EPSILON {
                        break;
                    } else if has_moved[source.broker] || is_exhausted[pair] {
                        continue;
                    } else if let Some(index) = choose(self, source.broker, target.broker) {
                        self.layout.relocate(index, source.broker, target.broker);
                        (has_moved[source.broker], has_moved[target.broker]) = (true, true);
                        break;
                    }
                    is_exhausted[pair] = true;
                }
            }
            if !has_moved.contains(&true) {
                return;
            }
        }
    }
}
