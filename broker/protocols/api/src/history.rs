//! This broker's samples of traffic and lag over the last hour. They are in memory only.

use std::collections::{BTreeMap, HashMap, VecDeque};

use leat_cluster_api::offsets;
use leat_node::peers::PeerCall;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

pub(crate) const RETENTION_MS: i64 = 3_600_000;

/// The number of queries that are served at once, and that can wait. Further ones are dropped.
pub(crate) const QUERIES_MAX: usize = 256;

pub(crate) const LAG_INTERVAL_MS: i64 = 30_000;

const SAMPLES_MAX: usize = (RETENTION_MS / LAG_INTERVAL_MS) as usize;

/// The number of pairs of group and topic, of about 1 KiB each. A group that exceeds it has no
/// history.
const SERIES_MAX: usize = 20_000;

/// In place of a lag: the group had no offsets in the topic, or was not coordinated here.
const ABSENT: i64 = -1;

/// In place of a lag: an end offset was unknown.
const UNKNOWN: i64 = -2;

/// The lags in one topic, newest first, in the order of [`LagHistory::timestamps`].
type Series = VecDeque<i64>;

/// The lag in each topic at one time.
pub(crate) type TopicLags = BTreeMap<String, Option<i64>>;

#[derive(Debug)]
pub(crate) struct History {
    pub(crate) traffic: Mutex<TrafficHistory>,
    pub(crate) lag: Mutex<LagHistory>,
    calls: mpsc::Sender<PeerCall>,
    pub(crate) call_receiver: Mutex<Option<mpsc::Receiver<PeerCall>>>,
}

impl History {
    pub(crate) fn new() -> History {
        let (calls, receiver) = mpsc::channel(QUERIES_MAX);
        History { traffic: Mutex::default(), lag: Mutex::default(), calls, call_receiver: Mutex::new(Some(receiver)) }
    }

    /// Queues another broker's query, so that it cannot delay the heartbeats of the peer thread.
    pub(crate) fn enqueue(&self, call: PeerCall) {
        // The sender of a dropped query times out.
        let _ = self.calls.try_send(call);
    }
}

/// Bytes in, records in, bytes out and records out, per second.
pub(crate) type Rates = [f64; 4];

/// One broker's rates, by the end of their interval.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct TrafficHistory(pub(crate) BTreeMap<i64, Rates>);

impl TrafficHistory {
    pub(crate) fn push(&mut self, timestamp: i64, rates: Rates) {
        self.0.retain(|at, _| (timestamp - RETENTION_MS + 1..timestamp).contains(at));
        self.0.insert(timestamp, rates);
    }
}

/// The lag over the last hour of the groups that this broker has coordinated. It is kept by topic,
/// so that a caller's sum can omit the topics that it cannot describe.
#[derive(Debug, Default)]
pub(crate) struct LagHistory {
    /// Newest first.
    timestamps: VecDeque<i64>,
    groups: HashMap<String, BTreeMap<String, Series>>,
}

impl LagHistory {
    pub(crate) fn push(&mut self, timestamp: i64, groups: impl IntoIterator<Item = (String, TopicLags)>) {
        if self.timestamps.front().is_some_and(|newest| *newest >= timestamp) {
            // The clock was set back.
            *self = LagHistory::default();
        }
        self.timestamps.truncate(SAMPLES_MAX - 1);
        self.timestamps.push_front(timestamp);
        self.groups.retain(|_, topics| {
            topics.retain(|_, series| {
                series.truncate(SAMPLES_MAX - 1);
                series.push_front(ABSENT);
                series.iter().any(|lag| *lag != ABSENT)
            });
            !topics.is_empty()
        });
        let mut series_count: usize = self.groups.values().map(BTreeMap::len).sum();
        for (group, lags) in groups.into_iter().filter(|(_, lags)| !lags.is_empty()) {
            let known = self.groups.get(&group);
            let added = lags.keys().filter(|topic| known.is_none_or(|known| !known.contains_key(*topic))).count();
            // A sample with only some of the group's topics would give a wrong sum.
            if series_count + added > SERIES_MAX {
                continue;
            }
            series_count += added;
            let topics = self.groups.entry(group).or_default();
            for (topic, lag) in lags {
                topics.entry(topic).or_insert_with(|| Series::from([ABSENT]))[0] = lag.unwrap_or(UNKNOWN);
            }
        }
    }

    pub(crate) fn of_group(&self, group: &str) -> GroupSeries {
        let topics = self.groups.get(group).cloned().unwrap_or_default();
        GroupSeries { timestamps: self.timestamps.clone(), topics }
    }
}

/// One broker's samples of one group.
#[derive(Serialize, Deserialize)]
pub(crate) struct GroupSeries {
    timestamps: VecDeque<i64>,
    topics: BTreeMap<String, Series>,
}

impl GroupSeries {
    /// The times at which the lag in the selected topics is known, each with the sum.
    pub(crate) fn sums(mut self, is_selected: impl Fn(&str) -> bool) -> Vec<(i64, i64)> {
        self.topics.retain(|topic, _| is_selected(topic));
        let sums = self.timestamps.iter().enumerate().filter_map(|(index, timestamp)| {
            let lags = self.topics.values().filter_map(|series| series.get(index)).filter(|lag| **lag != ABSENT);
            Some((*timestamp, offsets::total_lag(lags.map(|lag| (*lag != UNKNOWN).then_some(*lag)))?))
        });
        sums.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(lags: &[(&str, Option<i64>)]) -> [(String, TopicLags); 1] {
        [("g".to_owned(), lags.iter().map(|(topic, lag)| ((*topic).to_owned(), *lag)).collect())]
    }

    #[test]
    fn a_sum_has_only_selected_topics_and_is_omitted_if_one_is_unknown() {
        let mut history = LagHistory::default();
        history.push(1, group(&[("a", Some(1))]));
        history.push(2, group(&[("a", Some(2)), ("b", Some(20))]));
        history.push(3, group(&[("a", Some(3)), ("b", None)]));
        history.push(4, []);
        assert_eq!(history.of_group("g").sums(|_| true), [(2, 22), (1, 1)]);
        assert_eq!(history.of_group("g").sums(|topic| topic == "a"), [(3, 3), (2, 2), (1, 1)]);
    }

    #[test]
    fn samples_and_series_are_bounded() {
        let mut history = LagHistory::default();
        (0..200).for_each(|at| history.push(at, group(&[("a", Some(at))])));
        assert_eq!(history.of_group("g").sums(|_| true).len(), SAMPLES_MAX);
        let wide = (0..SERIES_MAX).map(|topic| (topic.to_string(), Some(1))).collect();
        history.push(200, [("wide".to_owned(), wide)]);
        assert!(!history.groups.contains_key("wide"));
        (201..320).for_each(|at| history.push(at, []));
        assert!(history.groups.is_empty());
    }
}
