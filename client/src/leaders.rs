//! Queries the leaders of many partitions, with one request per leader, and retries transient
//! errors.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::{Error, TopicPartition};

/// A query for one partition, with the leader epoch that the client's metadata has for it.
#[derive(Debug, Clone)]
pub(crate) struct PartitionQuery<Q> {
    pub(crate) partition: TopicPartition,
    pub(crate) query: Q,
    pub(crate) leader_epoch: i32,
}

/// One leader's results, by partition.
pub(crate) type LeaderResults<T> = HashMap<TopicPartition, Result<T, Error>>;

/// Groups `items` by partition leader and calls `query_leader` for each group. Retryable errors are
/// retried, and become timeout errors after `timeout`. Returns the results in no particular order.
pub(crate) async fn query_leaders<Q, T, F, Fut>(
    cluster: &Cluster,
    operation: &str,
    items: Vec<(TopicPartition, Q)>,
    timeout: Duration,
    query_leader: F,
) -> Vec<(TopicPartition, Q, Result<T, Error>)>
where
    Q: Clone,
    F: Fn(i32, Vec<PartitionQuery<Q>>) -> Fut,
    Fut: Future<Output = Result<LeaderResults<T>, Error>>,
{
    let deadline = Instant::now() + timeout;
    let mut results = Vec::with_capacity(items.len());
    let mut pending = items;
    let mut failures = 0;
    loop {
        let mut retries = Vec::new();
        for (partition, query, result) in query_once(cluster, pending, deadline, &query_leader).await {
            match result {
                Err(error) if error.is_retryable() && !matches!(error, Error::Timeout { .. }) => {
                    retries.push((partition, query, error))
                }
                result => results.push((partition, query, result)),
            }
        }
        if retries.is_empty() {
            return results;
        }
        failures += 1;
        let wait = cluster.retry_backoff().after(failures);
        if Instant::now() + wait >= deadline {
            results.extend(retries.into_iter().map(|(partition, query, error)| {
                let error = Error::timeout(format!("{operation} of {partition}"), timeout, Some(error));
                (partition, query, Err(error))
            }));
            return results;
        }
        cluster.request_refresh();
        tokio::time::sleep(wait).await;
        pending = retries.into_iter().map(|(partition, query, _)| (partition, query)).collect();
    }
}

/// Queries all leaders concurrently, without retries.
async fn query_once<Q, T, F, Fut>(
    cluster: &Cluster,
    items: Vec<(TopicPartition, Q)>,
    deadline: Instant,
    query_leader: &F,
) -> Vec<(TopicPartition, Q, Result<T, Error>)>
where
    Q: Clone,
    F: Fn(i32, Vec<PartitionQuery<Q>>) -> Fut,
    Fut: Future<Output = Result<LeaderResults<T>, Error>>,
{
    let mut requests: BTreeMap<(i32, usize), Vec<PartitionQuery<Q>>> = BTreeMap::new();
    let mut results = Vec::with_capacity(items.len());
    // A request can contain a partition only once, so additional queries for it go into separate
    // requests.
    let mut occurrences: HashMap<TopicPartition, usize> = HashMap::new();
    for (partition, query) in items {
        if cluster.leader(&partition).is_none() {
            let remaining = deadline.saturating_duration_since(Instant::now());
            if let Err(error) = cluster.topic(&partition.topic, remaining).await {
                results.push((partition, query, Err(error)));
                continue;
            }
        }
        let Some((leader, leader_epoch)) = cluster.leader(&partition) else {
            let error = no_leader_error(cluster, &partition);
            results.push((partition, query, Err(error)));
            continue;
        };
        let occurrence = occurrences.entry(partition.clone()).or_default();
        requests.entry((leader, *occurrence)).or_default().push(PartitionQuery { partition, query, leader_epoch });
        *occurrence += 1;
    }
    let responses =
        requests.into_iter().map(async |((leader, _), items)| (items.clone(), query_leader(leader, items).await));
    for (items, response) in join_all(responses).await {
        match response {
            Ok(mut responses) => results.extend(items.into_iter().map(|item| {
                let missing = || Error::corrupt(format!("response for {}", item.partition), "the partition is missing");
                let result = responses.remove(&item.partition).unwrap_or_else(|| Err(missing()));
                (item.partition, item.query, result)
            })),
            Err(error) => {
                results.extend(items.into_iter().map(|item| (item.partition, item.query, Err(error.clone()))))
            }
        }
    }
    results
}

/// The error for a partition without a leader.
pub(crate) fn no_leader_error(cluster: &Cluster, partition: &TopicPartition) -> Error {
    let metadata = cluster.metadata();
    match metadata.topic(&partition.topic) {
        Some(Ok(topic)) if usize::try_from(partition.partition).is_ok_and(|p| p < topic.partitions.len()) => {
            Error::NoLeader(partition.clone())
        }
        Some(Err(error)) => error.clone(),
        _ => Error::UnknownTopic(partition.to_string()),
    }
}
