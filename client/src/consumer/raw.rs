//! Fetches batches without decoding them, for a broker that mirrors another cluster. It is no stable API.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use leat_protocol::messages::fetch::PartitionData;
use leat_protocol::messages::offset_for_leader_epoch::EpochEndOffset;
use leat_protocol::messages::{
    FetchRequest, OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use leat_protocol::{Str, Uuid};

pub use super::session::PartitionFetch;
use super::session::Session;
use crate::cluster::ConnectionKind;
use crate::{Admin, Error, IsolationLevel, TopicPartition};

const SESSIONS_MIN_VERSION: i16 = 7;
const TOPIC_IDS_MIN_VERSION: i16 = 13;

/// The leader of a partition, as the cached metadata has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    pub node: i32,
    pub epoch: i32,
    pub topic_id: Uuid,
}

/// Keeps the metadata of exactly these topics fresh.
pub fn track(admin: &Admin, topics: BTreeSet<Str>) {
    admin.cluster().track_only(topics);
}

/// Requests new metadata.
pub fn refresh(admin: &Admin) {
    admin.cluster().request_refresh();
}

/// Without a leader, it requests new metadata.
pub fn leader(admin: &Admin, partition: &TopicPartition) -> Option<Leader> {
    let (cluster, metadata) = (admin.cluster(), admin.cluster().metadata());
    let topic = metadata.topic(&partition.topic).and_then(|it| it.as_ref().ok());
    let state = topic.and_then(|it| it.partitions.get(partition.partition as usize)).filter(|it| it.leader >= 0);
    if state.is_none() {
        cluster.request_refresh();
    }
    Some(Leader { node: state?.leader, epoch: state?.leader_epoch, topic_id: topic?.id })
}

/// A fetch session with one broker.
#[derive(Debug)]
pub struct Fetcher {
    admin: Admin,
    node: i32,
    session: Session,
}

impl Fetcher {
    pub fn new(admin: &Admin, node: i32) -> Fetcher {
        Fetcher { admin: admin.clone(), node, session: Session::default() }
    }

    /// Reads up to the last stable offsets. The response omits partitions that have not changed.
    pub async fn fetch(
        &mut self,
        partitions: &[PartitionFetch],
        max_bytes: i32,
        max_wait: Duration,
    ) -> Result<HashMap<TopicPartition, PartitionData>, Error> {
        let cluster = self.admin.cluster();
        // A failure leaves a new session.
        let mut session = std::mem::take(&mut self.session);
        let connection = cluster.connection(self.node, ConnectionKind::Fetch).await?;
        let lacks_ids = partitions.iter().any(|it| it.topic_id.is_nil());
        let version = connection.version::<FetchRequest>(lacks_ids.then_some(TOPIC_IDS_MIN_VERSION - 1))?;
        if version < SESSIONS_MIN_VERSION {
            session.reset();
        }
        let changes = session.request(partitions, version >= TOPIC_IDS_MIN_VERSION);
        let request = FetchRequest {
            max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes,
            isolation_level: IsolationLevel::ReadCommitted.wire(),
            session_id: changes.id,
            session_epoch: changes.epoch,
            topics: changes.topics,
            forgotten_topics_data: changes.forgotten_topics,
            ..FetchRequest::default()
        };
        let response = connection.call_version(&request, version, cluster.config().request_timeout + max_wait).await;
        let response = response.inspect_err(|_| cluster.request_refresh())?;
        Error::check(response.error_code, None, || format!("a fetch from broker {}", self.node))?;
        session.on_response(response.session_id);
        self.session = session;
        let names: HashMap<Uuid, &Str> = partitions.iter().map(|it| (it.topic_id, &it.partition.topic)).collect();
        let mut fetched = HashMap::new();
        for topic in response.responses {
            let name = if topic.topic.is_empty() { names.get(&topic.topic_id).copied() } else { Some(&topic.topic) };
            let Some(name) = name else { continue };
            fetched.extend(
                topic.partitions.into_iter().map(|it| (TopicPartition::new(name.clone(), it.partition_index), it)),
            );
        }
        if fetched.values().any(|it| it.error_code.is_err()) {
            cluster.request_refresh();
        }
        Ok(fetched)
    }

    /// Where an epoch of each partition ends. A partition comes with its current epoch, and then that one.
    pub async fn epoch_ends(
        &self,
        partitions: &[(TopicPartition, i32, i32)],
    ) -> Result<HashMap<TopicPartition, EpochEndOffset>, Error> {
        let (cluster, mut topics) = (self.admin.cluster(), HashMap::<&Str, Vec<_>>::new());
        for &(TopicPartition { ref topic, partition }, current_leader_epoch, leader_epoch) in partitions {
            topics.entry(topic).or_default().push(OffsetForLeaderPartition {
                partition,
                current_leader_epoch,
                leader_epoch,
            });
        }
        let topics =
            topics.into_iter().map(|(topic, partitions)| OffsetForLeaderTopic { topic: topic.clone(), partitions });
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect() };
        let connection = cluster.connection(self.node, ConnectionKind::Fetch).await?;
        let mut ends = HashMap::new();
        for topic in connection.call(&request, cluster.config().request_timeout).await?.topics {
            ends.extend(
                topic.partitions.into_iter().map(|it| (TopicPartition::new(topic.topic.clone(), it.partition), it)),
            );
        }
        if ends.values().any(|it| it.error_code.is_err()) {
            cluster.request_refresh();
        }
        Ok(ends)
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        let cluster = self.admin.cluster();
        if let Some(connection) = cluster.existing_connection(self.node, ConnectionKind::Fetch) {
            super::fetcher::close_session(&connection, self.session.id, cluster.config().request_timeout);
        }
    }
}
