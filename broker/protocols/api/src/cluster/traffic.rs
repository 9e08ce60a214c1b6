//! Client traffic over the last hour: each broker's samples, and their sum.

use std::collections::{BTreeSet, HashMap};
use std::time::Instant;

use leat_node::clock;
use leat_node::server::Server;
use leat_storage::GroupId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::authorization::authorize;
use crate::call::Call;
use crate::error::Error;
use crate::history::{RETENTION_MS, Rates, TrafficHistory};
use crate::operation::{Json, NoParameters};
use crate::query::{self, Query};
use crate::services::Services;

pub(crate) const INTERVAL_MS: i64 = 10_000;

/// Measures the traffic between two readings. It compares partition by partition, because the sum
/// of the counters falls when a partition is removed. The last interval of that partition is lost.
pub(crate) struct TrafficMeter {
    /// By partition and replica id. Partitions without traffic are omitted.
    counters: HashMap<(GroupId, u64), [u64; 4]>,
    read_at: Instant,
}

impl TrafficMeter {
    pub(crate) fn new() -> TrafficMeter {
        TrafficMeter { counters: HashMap::new(), read_at: Instant::now() }
    }

    pub(crate) fn read(&mut self, server: &Server) -> Rates {
        let (mut counters, mut sums) = (HashMap::with_capacity(self.counters.len()), [0; 4]);
        for partition in server.partitions.all() {
            let (key, current) = ((partition.group, partition.replica_id), partition.traffic.read());
            if current != [0; 4] {
                let previous = self.counters.get(&key).copied().unwrap_or_default();
                (0..4).for_each(|index| sums[index] += current[index].saturating_sub(previous[index]));
                counters.insert(key, current);
            }
        }
        let seconds = self.read_at.elapsed().as_secs_f64().max(0.001);
        *self = TrafficMeter { counters, read_at: Instant::now() };
        sums.map(|sum| sum as f64 / seconds)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct TrafficQuery {}

impl Query for TrafficQuery {
    const NAME: &str = "traffic";
    type Response = TrafficHistory;

    async fn run(&self, services: &Services) -> TrafficHistory {
        services.history.traffic.lock().clone()
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ClusterHistory {
    interval_ms: i64,
    /// Oldest first, one for each interval since the oldest sample of any broker.
    samples: Vec<TrafficSample>,
}

#[derive(Debug, PartialEq, Serialize, JsonSchema)]
struct TrafficSample {
    /// The end of the interval.
    timestamp: i64,
    /// The sum over all brokers; null if any is missing.
    total: Option<TrafficRates>,
    /// If some brokers are missing, the sum over the others, which is a lower bound.
    partial: Option<TrafficRates>,
    /// Brokers that are down, run an older release, or have started since.
    missing_brokers: Vec<i32>,
}

/// Per second, from producers and to consumers. Replication and pipelines are not included.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
struct TrafficRates {
    bytes_in: f64,
    records_in: f64,
    bytes_out: f64,
    records_out: f64,
}

pub(super) async fn get(call: Call, _: NoParameters, (): ()) -> Result<Json<ClusterHistory>, Error> {
    authorize(&call)?;
    // Some brokers may still be taking the latest sample.
    let until = clock::now_ms() - INTERVAL_MS / 10;
    let histories = query::send_to_all(&call.services, &TrafficQuery {}).await;
    Ok(Json(ClusterHistory { interval_ms: INTERVAL_MS, samples: merge(&histories, until) }))
}

fn merge(histories: &[(i32, Option<TrafficHistory>)], until: i64) -> Vec<TrafficSample> {
    let timestamps = histories.iter().flat_map(|(_, history)| history).flat_map(|history| history.0.keys().copied());
    let timestamps: BTreeSet<i64> = timestamps.filter(|at| (until - RETENTION_MS..=until).contains(at)).collect();
    let (Some(&first), Some(&last)) = (timestamps.first(), timestamps.last()) else { return Vec::new() };
    let sample = |timestamp: i64| {
        let (mut sums, mut missing_brokers) = ([0.0; 4], Vec::new());
        for (node, history) in histories {
            match history.as_ref().and_then(|history| history.0.get(&timestamp)) {
                Some(rates) => sums.iter_mut().zip(rates).for_each(|(sum, rate)| *sum += rate),
                None => missing_brokers.push(*node),
            }
        }
        let [bytes_in, records_in, bytes_out, records_out] = sums.map(|sum: f64| (sum * 100.0).round() / 100.0);
        let rates = TrafficRates { bytes_in, records_in, bytes_out, records_out };
        TrafficSample {
            timestamp,
            total: missing_brokers.is_empty().then_some(rates),
            partial: (1..histories.len()).contains(&missing_brokers.len()).then_some(rates),
            missing_brokers,
        }
    };
    (first..=last).step_by(INTERVAL_MS as usize).map(sample).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(timestamps: impl IntoIterator<Item = i64>) -> TrafficHistory {
        let mut history = TrafficHistory::default();
        timestamps.into_iter().for_each(|at| history.push(at * INTERVAL_MS, [1.0; 4]));
        history
    }

    #[test]
    fn an_interval_has_a_total_only_if_every_broker_has_sampled_it() {
        let samples = merge(&[(1, Some(history([1, 3, 4]))), (2, Some(history([3])))], 3 * INTERVAL_MS);
        let bytes = |rates: Option<TrafficRates>| rates.map(|rates| rates.bytes_in);
        let found: Vec<_> =
            samples.iter().map(|it| (bytes(it.total), bytes(it.partial), &it.missing_brokers[..])).collect();
        assert_eq!(found, [(None, Some(1.0), &[2][..]), (None, None, &[1, 2]), (Some(2.0), None, &[])]);
    }

    #[test]
    fn the_history_is_bounded_also_if_the_clock_is_set_back() {
        assert_eq!(history(0..1000).0.len(), 360);
        assert_eq!(history([7, 8, 9, 8]).0.len(), 2);
    }
}
