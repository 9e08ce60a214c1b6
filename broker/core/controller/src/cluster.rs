//! The input of every decision: the committed metadata, and what one broker has observed.

use std::collections::{BTreeMap, BTreeSet};

use leat_cluster_api::Disk;
use leat_config::Config;
use leat_metadata::Image;
use leat_metadata::record::MetadataReplica;
use leat_protocol::Uuid;

/// A topic id and a partition index.
pub type PartitionId = (Uuid, i32);

/// A cluster at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Cluster<'a> {
    pub image: &'a Image,
    pub observed: &'a Observations,
    pub settings: &'a Settings,
}

impl Cluster<'_> {
    /// A partition's name in a rejection.
    pub(crate) fn partition_name(&self, (topic_id, index): PartitionId) -> String {
        let topic = self.image.topic_by_id(topic_id).filter(|_| !self.observed.hidden_topics.contains(&topic_id));
        format!("{}-{index}", topic.map_or("<hidden topic>", |topic| &topic.name))
    }
}

/// The state that is not in the metadata. It can be incomplete and slightly outdated.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// In epoch milliseconds.
    pub now_ms: i64,
    /// The brokers that are alive.
    pub brokers: BTreeMap<i32, BrokerObservation>,
    /// A partition is missing if nothing is known about it.
    pub partitions: BTreeMap<PartitionId, PartitionObservation>,
    /// The metadata's own Raft group.
    pub metadata: PartitionObservation,
    /// The metadata's voters for as long as [`Image::metadata`] lists none.
    pub initial_voters: Vec<MetadataReplica>,
    /// The topics that the caller of a change is not authorized to describe.
    pub hidden_topics: BTreeSet<Uuid>,
}

#[derive(Clone, Debug, Default)]
pub struct BrokerObservation {
    /// Changes when the broker restarts.
    pub incarnation: u64,
    /// Its disk accepts writes.
    pub is_writable: bool,
    /// If false, its disk and the sizes of its replicas are unknown.
    pub has_reported: bool,
    pub disk: Option<Disk>,
}

#[derive(Clone, Debug, Default)]
pub struct PartitionObservation {
    /// A live leader.
    pub leader: Option<i32>,
    /// The live brokers whose replicas are in sync, including the leader.
    pub in_sync: Vec<i32>,
    /// Each broker that has reported its replica, with the size of that log.
    pub replica_bytes: Vec<(i32, u64)>,
}

impl PartitionObservation {
    /// The size of the largest replica.
    pub fn bytes(&self) -> u64 {
        self.replica_bytes.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0)
    }
}

/// The configuration that decisions depend on; docs/reference/configuration.md explains the keys.
#[derive(Clone, Debug)]
pub struct Settings {
    pub is_balancing_enabled: bool,
    pub rebalances_leaders: bool,
    pub accepts_missing_racks: bool,
    pub delay_ms: u64,
    pub moves_max: usize,
    pub tolerance_percent: u32,
    pub disk_high_percent: u32,
    pub disk_low_percent: u32,
    /// For topics that do not set `min.insync.replicas`.
    pub min_insync_replicas: usize,
}

impl Settings {
    pub fn new(config: &Config, image: &Image) -> Settings {
        Settings {
            is_balancing_enabled: config.leat_balancer_enable.unwrap_or(image.balances_by_default()),
            rebalances_leaders: config.auto_leader_rebalance_enable,
            accepts_missing_racks: config.leat_health_accepted_risks.iter().any(|risk| risk == "missing_racks"),
            delay_ms: config.leat_balancer_delay_ms,
            moves_max: config.leat_balancer_moves_max as usize,
            tolerance_percent: config.leat_balancer_tolerance_percent,
            disk_high_percent: config.leat_balancer_disk_high_percent,
            disk_low_percent: config.leat_disk_low_percent,
            min_insync_replicas: usize::try_from(config.min_insync_replicas).unwrap_or(1),
        }
    }
}
