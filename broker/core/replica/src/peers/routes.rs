//! Decides whether a node is reached directly or through a relay. The caller passes in the time.
//!
//! A link is broken if its probes get no response while a third node keeps reporting responses from
//! the same node. Counting these reports instead of time means that a process that is slow, paused
//! or down, at either end, is not mistaken for a broken link.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The time from the response to a probe until the next probe.
pub const PROBE_INTERVAL: Duration = Duration::from_millis(300);

/// A node is reported as reachable for this long after its response.
const REPORT_TTL: Duration = PROBE_INTERVAL.saturating_mul(2);

/// More reports than fit in [`REPORT_TTL`], during which a node that has stopped is still reported.
const REPORTS_MIN: u128 = 4;

/// A link that keeps breaking must work for up to 2 to this power times as long as detecting the
/// break took. After twice that time, its breaks are forgotten.
const BREAK_COUNT_MAX: u32 = 8;

/// The state of this node's direct link to each other node.
#[derive(Debug)]
pub struct Routes {
    links: BTreeMap<i32, Link>,
    liveness_timeout: Duration,
}

#[derive(Debug, Default)]
struct Link {
    responded_at: Option<Instant>,
    /// The nodes that this one reached directly, according to its last response.
    reachable: Vec<i32>,
    /// How often each other node has reported this one since its last response.
    report_counts: BTreeMap<i32, u128>,
    /// The number of responses since the link was last found broken.
    response_count: u128,
    /// How often the link has recently broken.
    break_count: u32,
    relay: Option<i32>,
}

impl Routes {
    pub fn new(liveness_timeout: Duration) -> Routes {
        Routes { links: BTreeMap::new(), liveness_timeout }
    }

    /// Starts to track a node that is probed from now on.
    pub fn insert(&mut self, node: i32) {
        self.links.entry(node).or_default();
    }

    pub fn remove(&mut self, node: i32) {
        self.links.remove(&node);
    }

    /// Handles a node's response to a probe, which lists the nodes that it reaches directly.
    pub fn on_response(&mut self, node: i32, reachable: Vec<i32>, now: Instant) {
        // A relay takes over just before the ends of the link would consider each other down.
        let intervals = self.liveness_timeout.as_millis() / PROBE_INTERVAL.as_millis();
        let threshold = intervals.saturating_sub(1).max(REPORTS_MIN);
        for (_, link) in self.links.iter_mut().filter(|(other, _)| reachable.contains(other)) {
            link.on_report(node, threshold);
        }
        let has_working_relay = self.has_working_relay(node, now);
        let Some(link) = self.links.get_mut(&node) else { return };
        (link.responded_at, link.reachable) = (Some(now), reachable);
        link.report_counts.clear();
        link.response_count += 1;
        // Each change of route closes connections, so a link must first prove to be stable.
        if !has_working_relay || link.response_count >= threshold << link.break_count {
            link.relay = None;
        }
        if link.response_count >= threshold << (BREAK_COUNT_MAX + 1) {
            link.break_count = 0;
        }
    }

    /// The relay of each node whose direct link is broken.
    pub fn relays(&self) -> BTreeMap<i32, i32> {
        self.links.iter().filter_map(|(&node, link)| Some((node, link.relay?))).collect()
    }

    /// The nodes to report in a response to a probe.
    pub fn directly_reachable(&self, now: Instant) -> Vec<i32> {
        self.links.iter().filter(|(_, link)| link.has_responded(REPORT_TTL, now)).map(|(&node, _)| node).collect()
    }

    /// Whether a node is probed, and no route to it works.
    pub fn is_unreachable(&self, node: i32, now: Instant) -> bool {
        self.links.get(&node).is_some_and(|link| !link.has_responded(self.liveness_timeout, now))
            && !self.has_working_relay(node, now)
    }

    fn has_working_relay(&self, node: i32, now: Instant) -> bool {
        let relay = self.links.get(&node).and_then(|link| self.links.get(&link.relay?));
        relay.is_some_and(|relay| relay.has_responded(self.liveness_timeout, now) && relay.reachable.contains(&node))
    }
}

impl Link {
    fn has_responded(&self, within: Duration, now: Instant) -> bool {
        self.responded_at.is_some_and(|at| now.saturating_duration_since(at) < within)
    }

    fn on_report(&mut self, reporter: i32, threshold: u128) {
        let count = self.report_counts.entry(reporter).or_default();
        *count += 1;
        if *count >= threshold {
            self.break_count = (self.break_count + u32::from(self.relay.is_none())).min(BREAK_COUNT_MAX);
            self.relay = self.relay.filter(|relay| self.report_counts.contains_key(relay)).or(Some(reporter));
            self.report_counts.clear();
            self.response_count = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "an `Instant` has no other constructor")]
    fn a_relay_is_used_only_while_another_node_reaches_the_target() {
        let (mut routes, mut now) = (Routes::new(Duration::from_millis(1500)), Instant::now());
        (2..=4).for_each(|node| routes.insert(node));
        let mut relay_after = |rounds: usize, responding: &[i32], reported: &[i32]| {
            for _ in 0..rounds {
                now += PROBE_INTERVAL;
                responding.iter().for_each(|&node| routes.on_response(node, reported.to_vec(), now));
            }
            routes.relays().get(&2).copied()
        };
        assert_eq!(relay_after(20, &[2, 3, 4], &[2]), None);
        assert_eq!(relay_after(20, &[], &[]), None, "this node is paused");
        assert_eq!(relay_after(20, &[3, 4], &[]), None, "the target is down");
        assert_eq!(relay_after(4, &[3, 4], &[2]), Some(3));
        assert_eq!(relay_after(20, &[4, 3], &[2]), Some(3), "a working relay stays");
        assert_eq!(relay_after(8, &[4], &[2]), Some(4), "a failed relay is replaced");
        assert_eq!(relay_after(3, &[2, 4], &[2]), Some(4), "the link may fail again");
        assert_eq!(relay_after(5, &[2, 4], &[2]), None);
        assert_eq!(relay_after(4, &[4], &[2]), Some(4));
        assert_eq!(relay_after(8, &[2, 4], &[2]), Some(4), "a link that flaps has to work for longer");
        assert_eq!(relay_after(8, &[2, 4], &[2]), None);
    }
}
