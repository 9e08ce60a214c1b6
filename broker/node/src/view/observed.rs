//! The partition state that this node observes, for the APIs that describe the cluster.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use leat_metadata::{Image, Topic};
use leat_protocol::messages::describe_producers::ProducerState;
use leat_protocol::{ErrorCode, Str, Uuid};
use leat_storage::GroupId;

use super::{ClusterView, Leadership, LogDir, LogSize, Node, PartitionInfo};
use crate::cluster::LEADER_WAIT_TIMEOUT;
use crate::fence::FenceReason;
use crate::partition::{NO_LEADER, Partition, State};
use crate::server::Server;

/// Idempotent producers by topic id and partition.
pub type Producers = HashMap<(Uuid, i32), Vec<ProducerState>>;

/// Builds the [`ClusterView`] of one client connection.
#[derive(Debug, Clone, Copy)]
pub struct Viewer<'a> {
    pub server: &'a Server,
    /// The name of the listener that the client connected to.
    pub listener: &'a str,
    /// The address that the client connected to, if the listener advertises none.
    pub local_address: Option<SocketAddr>,
}

impl Viewer<'_> {
    /// The live brokers that have the client's listener. A broker that is partitioned from the
    /// majority cannot know which are alive, so it lists all of them to let its clients find a
    /// working one.
    pub fn nodes(&self, image: &Image) -> Vec<Node> {
        let (alive, broker_count) = (self.server.peers.alive(), image.brokers().count());
        let is_partitioned =
            alive.len() * 2 <= broker_count || self.server.peers.fence.reason() == Some(FenceReason::NoMajority);
        let listed = image.brokers().filter(|broker| is_partitioned || alive.contains_key(&broker.node_id));
        match self.local_address.filter(|_| broker_count == 1) {
            Some(address) => listed.map(|broker| Node::at_address(broker, address)).collect(),
            None => listed.filter_map(|broker| Node::on_listener(broker, self.listener)).collect(),
        }
    }

    /// Calls `read` with the current view.
    pub fn view<R>(&self, read: impl FnOnce(&ClusterView<'_>) -> R) -> R {
        self.view_with_producers(Producers::new(), read)
    }

    /// Waits briefly until the partitions of `topics` have leaders, then calls `read`. A client
    /// that gets no leader backs off before it retries.
    pub async fn view_with_leaders<'t, R>(
        &self,
        topics: impl Iterator<Item = &'t Str> + Clone,
        read: impl Fn(&ClusterView<'_>) -> R,
    ) -> R {
        let deadline = Instant::now() + LEADER_WAIT_TIMEOUT;
        loop {
            let alive = self.server.peers.alive();
            for name in topics.clone() {
                self.server.wait_for_leaders(name, deadline.saturating_duration_since(Instant::now())).await;
            }
            let result = self.view(&read);
            // A leader may have been found dead since the wait started.
            if Arc::ptr_eq(&alive, &self.server.peers.alive()) || Instant::now() >= deadline {
                return result;
            }
        }
    }

    /// Calls `read` with a view that includes producer states, which only the shards know.
    pub fn view_with_producers<R>(&self, producers: Producers, read: impl FnOnce(&ClusterView<'_>) -> R) -> R {
        let server = self.server;
        let (image, config, alive) = (server.image(), server.config(), server.peers.alive());
        let nodes = self.nodes(&image);
        read(&ClusterView {
            image: &image,
            config: &config,
            cluster_id: &server.cluster_id,
            node_id: server.node_id,
            // Some clients give up if the response has no controller, so fall back to this broker.
            // Any broker forwards controller operations, and waits for the next controller if there
            // is none.
            controller_id: Some(server.metadata.leader().0)
                .filter(|node| alive.contains_key(node))
                .unwrap_or(server.node_id),
            listener: self.listener,
            nodes: &nodes,
            partitions: &ObservedPartitions { server, producers },
        })
    }
}

/// This node's view of the partitions. The caller collects the state that only a shard has.
struct ObservedPartitions<'a> {
    server: &'a Server,
    producers: HashMap<(Uuid, i32), Vec<ProducerState>>,
}

impl ObservedPartitions<'_> {
    fn partition(&self, topic_id: Uuid, partition: i32) -> Option<Arc<Partition>> {
        self.server.partitions.get(topic_id, partition)
    }
}

impl PartitionInfo for ObservedPartitions<'_> {
    fn leadership(&self, topic: &Topic, partition: i32) -> Leadership {
        let group = GroupId { topic_id: topic.id, partition };
        let alive = self.server.peers.alive();
        let local = self.partition(topic.id, partition);
        let has_failed_locally = local.is_some_and(|partition| partition.state() == State::Offline);
        let offline = |node: &i32| !alive.contains_key(node) || (*node == self.server.node_id && has_failed_locally);
        let (down, live): (Vec<i32>, Vec<i32>) = topic
            .partition(partition)
            .map(|placement| placement.nodes())
            .unwrap_or_default()
            .into_iter()
            .partition(offline);
        let peers = &self.server.peers;
        let was_in_sync =
            |node: &i32| peers.leader_cache.last_in_sync(group).contains(node) && !peers.is_corrupt(*node, group);
        // The leader may have failed since it was last reported.
        match self.server.leader_of(group).filter(|reported| !offline(&reported.leader)) {
            Some(reported) => Leadership {
                error: ErrorCode::NONE,
                leader_id: reported.leader,
                leader_epoch: reported.epoch,
                isr: reported.in_sync.into_iter().filter(|node| !offline(node)).collect(),
                offline: down,
            },
            None => Leadership {
                error: ErrorCode::LEADER_NOT_AVAILABLE,
                leader_id: NO_LEADER,
                leader_epoch: self.server.peers.leader_cache.last_epoch(group),
                isr: live.into_iter().filter(was_in_sync).collect(),
                offline: down,
            },
        }
    }

    fn log_size(&self, topic: &Topic, partition: i32) -> Option<LogSize> {
        let partition = self.partition(topic.id, partition)?;
        let bytes = partition.reader().map_or(0, |reader| reader.size_bytes().unwrap_or(0));
        Some(LogSize { bytes: i64::try_from(bytes).unwrap_or(i64::MAX), offset_lag: 0 })
    }

    fn log_dir(&self) -> LogDir {
        let dir = &self.server.directory;
        let path = std::path::absolute(dir).unwrap_or_else(|_| dir.clone());
        let volume = rustix::fs::statvfs(dir);
        let bytes = |blocks: u64, size: u64| i64::try_from(blocks.saturating_mul(size)).unwrap_or(i64::MAX);
        LogDir {
            path: Str::from(path.display().to_string()),
            total_bytes: volume.as_ref().map_or(-1, |volume| bytes(volume.f_blocks, volume.f_frsize)),
            usable_bytes: volume.as_ref().map_or(-1, |volume| bytes(volume.f_bavail, volume.f_frsize)),
            error: volume.map_or(ErrorCode::KAFKA_STORAGE_ERROR, |_| ErrorCode::NONE),
        }
    }

    fn producers(&self, topic_id: Uuid, partition: i32) -> Result<Vec<ProducerState>, ErrorCode> {
        let local = self.partition(topic_id, partition).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        local.check_open()?;
        if !local.is_local_leader() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        Ok(self.producers.get(&(topic_id, partition)).cloned().unwrap_or_default())
    }
}
