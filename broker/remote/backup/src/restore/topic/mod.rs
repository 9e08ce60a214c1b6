//! Restores one topic into a running cluster, at the offsets that it had.
//!
//! ```text
//!   start: a metadata record creates the topic, which rejects producers
//!   poll:  each leader starts or continues its partition; once all are complete, a record opens the topic
//! ```
//!
//! The only progress is each partition's end offset, and a batch is appended only at its own offset.
//! So any leader can continue at any time, and an attempt that is repeated or late has no effect.

mod partition;
mod source;
pub(super) mod transactions;
mod workers;

use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use leat_cluster_api::{Details, RestoreProgress, RestoreTopic, TopicRestore};
use leat_config::Overrides;
use leat_metadata::record::{RestoreSource, TopicRestoreCompleted};
use leat_metadata::{ApiError, Kind, Topic, is_internal};
use leat_node::partition::NO_LEADER;
use leat_node::peers::{PeerRequest, PeerResponse};
use leat_node::server::Server;
use leat_object_store::Store;
use leat_protocol::{ErrorCode, Uuid};
use leat_storage::GroupId;

use self::partition::Outcome;
use self::source::Source;
pub use self::workers::{handle_request, install};
use crate::jobs::PROBE_TIMEOUT;
use crate::restore::{Error, Result, point};

/// The number of leaders that a poll queries at a time.
const CONCURRENT_CALLS: usize = 64;

/// The code of a failure that ends the restore until it is requested again. Clients do not retry it.
const FAILED: ErrorCode = ErrorCode::UNKNOWN_SERVER_ERROR;

/// The code with which a leader reports that it waits for the end of an outage of the store.
const WAITING: ErrorCode = ErrorCode::KAFKA_STORAGE_ERROR;

/// The topic that a request restores.
#[derive(Debug)]
pub struct Plan {
    pub source: RestoreSource,
    pub replication_factor: i16,
    pub configs: Overrides,
    /// Its `topic_id` is empty unless the request continues an earlier one.
    pub description: TopicRestore,
}

/// Finds the topic of `request` in the store. Changes nothing. A client's request cannot wait for the
/// end of an outage, so it gets [`Error::Outage`] for as long as a job would wait.
pub async fn plan(server: &Server, request: &RestoreTopic) -> Result<Plan> {
    let store = store_of(server)?;
    let cause = match tokio::time::timeout(PROBE_TIMEOUT, crate::list(store, &server.store_prefix())).await {
        Err(_) => format!("{} does not respond", store.url()),
        Ok(Err(crate::Error::Store(error))) if error.is_outage() => error.to_string(),
        Ok(_) => match read_plan(server, request).await {
            Err(Error::Backup(crate::Error::Store(error))) if error.is_outage() => error.to_string(),
            result => return result,
        },
    };
    let period = Duration::from_millis(server.config().leat_backup_retry_timeout_ms);
    match store.was_reached() && workers::extend_outage(server) < period {
        true => Err(Error::Outage { seconds: period.as_secs(), cause }),
        false => Err(crate::Error::Failed(cause).into()),
    }
}

async fn read_plan(server: &Server, request: &RestoreTopic) -> Result<Plan> {
    let (store, image) = (store_of(server)?, server.image());
    let name = request.name.as_ref().unwrap_or(&request.topic);
    if is_internal(name) {
        return Err(Error::Invalid(format!("{name} is an internal topic; restore it under another name, with --as")));
    }
    let existing = image.topic(name);
    let manifest = match existing.map(|topic| image.restore_source(topic.id)) {
        None => find_point(store, &server.store_prefix(), request).await?,
        Some(Some(source)) if continues(request, source) => source::load_manifest(store, source).await?,
        Some(Some(RestoreSource { topic, point, .. })) => {
            return Err(Error::InUse(format!(
                "topic {name} is being restored from {topic} in restore point {point}; delete it to start again"
            )));
        }
        Some(None) => {
            return Err(Error::InUse(format!(
                "topic {name} already exists; delete it, or restore under another name with --as"
            )));
        }
    };
    let is_latest = existing.is_none() && request.point.as_deref().is_none_or(|id| id == point::LATEST);
    if is_latest && manifest.is_from_copy && leat_tiering::check_ownership(server, store).await.is_ok() {
        return Err(Error::Invalid(format!(
            "the latest restore point, {}, was taken by a copy of the cluster; choose it or another with --point",
            manifest.id
        )));
    }
    let source = Source::new(server, store, manifest, &request.topic).await?;
    let (cluster_id, point) = (source.manifest.cluster_id.clone(), source.manifest.id.to_string());
    let replicas = source.topic.partitions.first().map_or(1, |first| first.intended_replica_count());
    let brokers = leat_metadata::Placer::new(&image, |_| true).brokers();
    let mut configs = source.topic.configs.clone();
    configs.extend(request.configs.clone());
    let description = TopicRestore {
        topic: name.clone(),
        topic_id: existing.map(|topic| topic.id.to_string()).unwrap_or_default(),
        source: cluster_id.clone(),
        point: point.clone(),
        partitions: source.topic.partition_count(),
        offsets: source.entries.iter().map(|entry| entry.end_offset.unsigned_abs()).fold(0, u64::saturating_add),
    };
    Ok(Plan {
        source: RestoreSource { cluster_id, point, topic: request.topic.clone() },
        replication_factor: (request.replication_factor)
            .unwrap_or_else(|| i16::try_from(replicas.min(brokers)).unwrap_or(i16::MAX)),
        configs,
        description,
    })
}

/// Uses another cluster only if the request names it or one of its restore points.
async fn find_point(store: &Store, own_cluster: &str, request: &RestoreTopic) -> Result<crate::Manifest> {
    let (source, id) = (request.source.as_deref(), request.point.as_deref());
    match point::find_in(store, source.unwrap_or(own_cluster), id).await {
        Err(error @ Error::NotFound(_)) if source.is_none() && id.is_some_and(|id| id != point::LATEST) => {
            // The other error could name the other clusters.
            point::find(store, None, id).await.map_err(|_| error)
        }
        found => found,
    }
}

fn continues(request: &RestoreTopic, source: &RestoreSource) -> bool {
    request.topic == source.topic
        && request.source.as_ref().is_none_or(|cluster_id| *cluster_id == source.cluster_id)
        && request.point.as_ref().is_none_or(|id| id == point::LATEST || *id == source.point)
}

fn store_of(server: &Server) -> Result<&Store> {
    let message = || format!("broker {} has no object store; start it with leat.remote.url", server.node_id);
    server.store().ok_or_else(|| Error::Invalid(message()))
}

/// Lets the leader of each partition of a topic continue, and opens the topic to producers if all
/// are complete. With `skips_lost`, the offsets of missing and damaged objects become gaps.
pub async fn poll(
    server: &Server,
    topic_id: Uuid,
    skips_lost: bool,
) -> std::result::Result<Details<RestoreProgress>, ApiError> {
    server.refresh_image().await?;
    let image = server.image();
    let deleted = || ApiError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "the topic was deleted during its restore");
    let topic = image.topic_by_id(topic_id).ok_or_else(deleted)?;
    if image.restore_source(topic_id).is_none() {
        let completed_partitions = topic.partition_count();
        return Ok(Details::new(RestoreProgress {
            is_complete: true,
            completed_partitions,
            ..RestoreProgress::default()
        }));
    }
    let mut progress = poll_leaders(server, topic, skips_lost).await?;
    if progress.value.completed_partitions == topic.partition_count() {
        let completed = Kind::TopicRestoreCompleted(TopicRestoreCompleted { topic_id: topic_id.as_bytes().to_vec() });
        let outcomes = server.commit_records(vec![completed.into()]).await?;
        progress.value.is_complete = matches!(outcomes[..], [Ok(_)]);
    }
    Ok(progress)
}

async fn poll_leaders(
    server: &Server,
    topic: &Topic,
    skips_lost: bool,
) -> std::result::Result<Details<RestoreProgress>, ApiError> {
    let groups = (0..topic.partition_count()).map(|partition| GroupId { topic_id: topic.id, partition });
    let calls: Vec<_> = groups.map(|group| poll_leader(server, group, skips_lost)).collect();
    let mut responses = stream::iter(calls).buffered(CONCURRENT_CALLS).enumerate();
    let mut progress = Details::new(RestoreProgress::default());
    while let Some((partition, response)) = responses.next().await {
        match response {
            Ok(PeerResponse { index, body }) => {
                progress.value.offsets = progress.value.offsets.saturating_add(index);
                progress.value.completed_partitions += i32::from(!body.is_empty());
                let outcome: Outcome = serde_json::from_slice(&body).unwrap_or_default();
                progress.omissions.extend(outcome.omissions);
                progress.has_expired_records |= outcome.has_expired_records;
            }
            Err(ApiError { code: FAILED, message }) => {
                return Err(ApiError::new(FAILED, format!("cannot restore partition {partition}: {message}")));
            }
            Err(ApiError { code: WAITING, message }) => progress.store_outage = Some(message.to_string()),
            Err(ApiError { message, .. }) => {
                progress.value.waiting_for = Some(format!("partition {partition}: {message}"))
            }
        }
    }
    Ok(progress)
}

async fn poll_leader(server: &Server, group: GroupId, skips_lost: bool) -> std::result::Result<PeerResponse, ApiError> {
    match server.leader_of(group).map_or(NO_LEADER, |observed| observed.leader) {
        NO_LEADER => Err(ApiError::new(ErrorCode::LEADER_NOT_AVAILABLE, "it has no leader")),
        leader if leader == server.node_id => handle_request(server, group, skips_lost),
        leader if skips_lost => {
            server.peers.request(leader, PeerRequest::RestorePartitionPartially(group.into())).await
        }
        leader => server.peers.request(leader, PeerRequest::RestorePartition(group.into())).await,
    }
}
