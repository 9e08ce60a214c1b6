//! A single-partition topic that tracks its acknowledged records and checks its replicas against
//! them.
//!
//! Requests go directly to individual brokers, not through a client, so that a second leader or a
//! diverged replica is noticed.

use std::sync::atomic::{AtomicUsize, Ordering};

use leat_protocol::ErrorCode;
use leat_protocol::messages::MetadataResponsePartition;

use super::admin::{self, RECOVERING_REPLICAS_METRIC};
use crate::harness::{Cluster, Partition, batch, describe_topic, fetched_batches, values, wait_until};

/// Offsets and values.
pub(super) type Log = Vec<(i64, String)>;

#[derive(Debug, Clone)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) acknowledged: Log,
}

impl Topic {
    /// An existing topic.
    pub(super) fn existing(name: &str) -> Topic {
        Topic { name: name.to_owned(), acknowledged: Vec::new() }
    }

    /// Creates the topic, and waits until every replica has its first ten records.
    pub(super) fn create(cluster: &Cluster, name: &str, replicas: &[usize]) -> Topic {
        assert_eq!(admin::create(cluster, name, 1, replicas), ErrorCode::NONE);
        let mut topic = Topic::existing(name);
        topic.write(cluster);
        topic.verify(cluster);
        topic
    }

    /// The offset after the last acknowledged record.
    pub(super) fn end_offset(&self) -> i64 {
        self.acknowledged.last().map_or(0, |(offset, _)| offset + 1)
    }

    /// The partition as a broker describes it, if it knows the topic.
    pub(super) fn describe(&self, cluster: &Cluster, node: usize) -> Option<MetadataResponsePartition> {
        describe_topic(&mut cluster.connect(node), &self.name).partitions.into_iter().next()
    }

    /// The leader according to the first broker, if it serves.
    pub(super) fn leader(&self, cluster: &Cluster) -> Option<usize> {
        let leader = usize::try_from(self.describe(cluster, admin::any_serving_node(cluster))?.leader_id).ok()?;
        cluster.serving_nodes().contains(&leader).then_some(leader)
    }

    /// Writes ten small records to the leader, and retries until they are acknowledged.
    pub(super) fn write(&mut self, cluster: &Cluster) {
        self.write_padded(cluster, 0);
    }

    /// Writes `batches` batches of 100 KB each.
    pub(super) fn write_bulk(&mut self, cluster: &Cluster, batches: usize) {
        (0..batches).for_each(|_| self.write_padded(cluster, 10_000));
    }

    fn write_padded(&mut self, cluster: &Cluster, padding: usize) {
        wait_until(&format!("{} acknowledges records", self.name), || {
            self.leader(cluster).is_some_and(|leader| self.produce(cluster, leader, padding))
        });
    }

    /// Sends records once to each broker that serves; returns those that acknowledged them.
    pub(super) fn write_to_each_broker(&mut self, cluster: &Cluster) -> Vec<usize> {
        cluster.serving_nodes().into_iter().filter(|&node| self.produce(cluster, node, 0)).collect()
    }

    /// Waits for a condition. No broker may acknowledge a record until then.
    pub(super) fn expect_offline_until(
        &mut self,
        cluster: &Cluster,
        description: &str,
        mut condition: impl FnMut() -> bool,
    ) {
        wait_until(description, || {
            let condition = condition();
            assert_eq!(self.write_to_each_broker(cluster), [0; 0], "brokers acknowledge records of {}", self.name);
            condition
        });
    }

    fn produce(&mut self, cluster: &Cluster, node: usize, padding: usize) -> bool {
        // No value is sent twice, so two logs that have diverged are never equal.
        static NEXT_RECORD_NUMBER: AtomicUsize = AtomicUsize::new(0);
        let first = NEXT_RECORD_NUMBER.fetch_add(10, Ordering::Relaxed);
        let records: Vec<String> =
            (first..first + 10).map(|number| format!("{number}{}", " ".repeat(padding))).collect();
        let mut partition = self.partition_on(cluster, node);
        let mut request = partition.produce_request(-1, batch(&records.iter().map(String::as_str).collect::<Vec<_>>()));
        request.timeout_ms = 2000;
        let response = partition.connection.call(9, &request).responses.remove(0).partition_responses.remove(0);
        let is_acknowledged = response.error_code == ErrorCode::NONE;
        if is_acknowledged {
            self.acknowledged.extend((response.base_offset..).zip(records));
        }
        is_acknowledged
    }

    fn partition_on(&self, cluster: &Cluster, node: usize) -> Partition {
        Partition { topic: self.name.clone(), connection: cluster.connect(node) }
    }

    /// The high watermark of a broker's replica, if it serves reads.
    pub(super) fn high_watermark(&self, cluster: &Cluster, node: usize) -> Option<i64> {
        self.fetch(cluster, node, 0).map(|(_, high_watermark)| high_watermark)
    }

    /// Everything that a broker's replica serves.
    pub(super) fn read(&self, cluster: &Cluster, node: usize) -> Option<Log> {
        let mut log = Log::new();
        loop {
            let (records, _) = self.fetch(cluster, node, log.last().map_or(0, |(offset, _)| offset + 1))?;
            if records.is_empty() {
                return Some(log);
            }
            log.extend(records);
        }
    }

    fn fetch(&self, cluster: &Cluster, node: usize, offset: i64) -> Option<(Log, i64)> {
        let mut partition = self.partition_on(cluster, node);
        let mut request = partition.fetch_request(offset);
        request.max_wait_ms = 0;
        let data = partition.call_fetch(&request);
        (data.error_code == ErrorCode::NONE).then(|| (values(&fetched_batches(&data)), data.high_watermark))
    }

    /// The replicas, if all serving brokers agree on them and no reassignment is in progress.
    pub(super) fn agreed_replicas(&self, cluster: &Cluster) -> Option<Vec<usize>> {
        let replicas_seen_by = |node: usize| {
            let is_reassigning = admin::is_reassigning(cluster, node, &self.name);
            self.describe(cluster, node)
                .filter(|_| !is_reassigning)
                .map(|partition| admin::to_node_numbers(&partition.replica_nodes))
        };
        let views: Vec<Vec<usize>> =
            cluster.serving_nodes().into_iter().map(replicas_seen_by).collect::<Option<_>>()?;
        views.first().filter(|first| views.iter().all(|view| view == *first)).cloned()
    }

    pub(super) fn wait_for_replicas(&self, cluster: &Cluster, replicas: &[usize]) {
        let description = format!("{} is on {replicas:?}", self.name);
        wait_until(&description, || self.agreed_replicas(cluster).is_some_and(|agreed| agreed == replicas));
    }

    pub(super) fn reassign_and_wait(&self, cluster: &Cluster, replicas: &[usize]) {
        assert_eq!(admin::reassign(cluster, &self.name, Some(replicas)), ErrorCode::NONE);
        self.wait_for_replicas(cluster, replicas);
    }

    /// Waits until all replicas are in sync, have recovered and serve the same log. Asserts that
    /// this log has every acknowledged record at its offset, and returns it.
    pub(super) fn verify(&self, cluster: &Cluster) -> Log {
        let log = wait_until(&format!("the replicas of {} converge", self.name), || self.common_log(cluster));
        for (offset, value) in &self.acknowledged {
            let stored = log.binary_search_by_key(offset, |(offset, _)| *offset).ok().map(|index| &log[index].1);
            let (name, unpadded) = (&self.name, |value: &String| value.trim().to_owned());
            assert!(
                stored == Some(value),
                "{name} has {:?} at {offset}, not {}",
                stored.map(unpadded),
                unpadded(value)
            );
        }
        log
    }

    /// The log that all replicas share, or the reason why they have not converged.
    fn common_log(&self, cluster: &Cluster) -> Result<Log, String> {
        let replicas = self
            .agreed_replicas(cluster)
            .ok_or("brokers report different replicas, or a reassignment is in progress")?;
        let leader = self.leader(cluster).ok_or("no leader")?;
        let in_sync = self.describe(cluster, leader).map(|partition| partition.isr_nodes).unwrap_or_default();
        if in_sync.len() < replicas.len() {
            return Err(format!("of {replicas:?}, {in_sync:?} are in sync"));
        }
        let log = self.read(cluster, leader).ok_or("the leader serves no reads")?;
        for node in replicas {
            let replica_log = self.read(cluster, node).ok_or_else(|| format!("broker {node} serves no reads"))?;
            if replica_log != log {
                return Err(format!(
                    "broker {node} has other records than leader {leader}: {}, {}",
                    replica_log.len(),
                    log.len()
                ));
            }
            if admin::metric(cluster, node, RECOVERING_REPLICAS_METRIC).is_some_and(|count| count > 0.0) {
                return Err(format!("broker {node} has recovering replicas"));
            }
        }
        Ok(log)
    }
}
