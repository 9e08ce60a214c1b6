//! Reads the records of a partition from its leader, since this node may have no replica.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use leat_protocol::ErrorCode;
use leat_storage::GroupId;

use super::log;
use super::sample::{self, PartitionSample};
use crate::Error;
use leat_metadata::ApiError;
use leat_node::partition::{NO_LEADER, Partition};
use leat_node::peers::{PeerRequest, PeerResponse, RecordsRequest};
use leat_node::server::Server;

/// Reads the next committed batches from an offset on, and returns the offset to continue from; `None` at
/// the end.
pub async fn read(server: &Server, group: GroupId, offset: i64) -> Result<Option<(Vec<Bytes>, i64)>, Error> {
    let leader = match leader_of(server, group)? {
        Leader::Local(partition) => return read_local(server, partition, offset).await,
        Leader::Remote(leader) => leader,
    };
    let request =
        PeerRequest::Records(RecordsRequest { group: Some(group.into()), offset, ..RecordsRequest::default() });
    let response = server.peers.request(leader, request).await?;
    let next_offset = response.index.cast_signed();
    Ok((next_offset > offset).then_some((log::split(response.body)?, next_offset)))
}

/// Takes a sample of about `bytes` from the committed records: spread over the partition, or
/// consecutive ones from an offset.
pub async fn sample(
    server: &Server,
    group: GroupId,
    from_offset: Option<i64>,
    bytes: u32,
) -> Result<PartitionSample, Error> {
    let leader = match leader_of(server, group)? {
        Leader::Local(partition) => {
            return on_disk_pool(server, partition, move |it| sample::take(it, from_offset, bytes)).await;
        }
        Leader::Remote(leader) => leader,
    };
    let request = RecordsRequest {
        group: Some(group.into()),
        offset: from_offset.unwrap_or(-1),
        sample_bytes: bytes.max(1),
        is_for_clean_end: false,
    };
    let response = server.peers.request(leader, PeerRequest::Records(request)).await?;
    Ok(PartitionSample {
        batch: response.body,
        first_skipped_offset: (response.index > 0).then_some(response.index.cast_signed()),
    })
}

/// The offset from which a record has all earlier ones of its key in the leader's log. There is none if its start is deleted.
pub async fn clean_end(server: &Server, group: GroupId) -> Result<i64, Error> {
    let request = RecordsRequest { group: Some(group.into()), is_for_clean_end: true, ..RecordsRequest::default() };
    let response = match leader_of(server, group)? {
        Leader::Local(_) => handle_request(server, request).await?,
        Leader::Remote(leader) => server.peers.request(leader, PeerRequest::Records(request)).await?,
    };
    Ok(response.index.cast_signed())
}

enum Leader {
    Local(Arc<Partition>),
    Remote(i32),
}

fn leader_of(server: &Server, group: GroupId) -> Result<Leader, ApiError> {
    let unavailable = |reason: &str| ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, reason);
    match server.leader_of(group).map_or(NO_LEADER, |observed| observed.leader) {
        NO_LEADER => Err(unavailable("the partition has no leader")),
        leader if leader == server.node_id => {
            let partition = server.partition_of(group);
            partition.map(Leader::Local).ok_or_else(|| unavailable("the partition has no replica on this broker"))
        }
        leader => Ok(Leader::Remote(leader)),
    }
}

/// Handles a read request from another node that believes this one is the leader.
pub async fn handle_request(server: &Server, request: RecordsRequest) -> Result<PeerResponse, ApiError> {
    let not_leader = || ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "this broker is not the partition's leader");
    let group: GroupId = request.group.ok_or_else(not_leader)?.into();
    let partition =
        server.partition_of(group).filter(|partition| partition.is_local_leader()).ok_or_else(not_leader)?;
    let storage_error = |reason: Error| ApiError::new(ErrorCode::KAFKA_STORAGE_ERROR, reason.to_string());
    if request.is_for_clean_end {
        server.shard(&partition).open(&partition).await;
        let index = partition.reader().map_or(0, |reader| reader.clean_end());
        let index = if partition.log_start() > 0 { i64::MAX } else { index }.cast_unsigned();
        return Ok(PeerResponse { index, body: Bytes::new() });
    }
    if request.sample_bytes > 0 {
        let from_offset = (request.offset >= 0).then_some(request.offset);
        let sample =
            on_disk_pool(server, partition, move |it| sample::take(it, from_offset, request.sample_bytes)).await;
        let sample = sample.map_err(storage_error)?;
        return Ok(PeerResponse {
            index: sample.first_skipped_offset.unwrap_or(0).cast_unsigned(),
            body: sample.batch,
        });
    }
    let read = read_local(server, partition, request.offset).await.map_err(storage_error)?;
    let (batches, next_offset) = read.unwrap_or((Vec::new(), request.offset));
    let mut body = BytesMut::new();
    batches.iter().for_each(|batch| body.extend_from_slice(batch));
    Ok(PeerResponse { index: next_offset.cast_unsigned(), body: body.freeze() })
}

async fn read_local(
    server: &Server,
    partition: Arc<Partition>,
    offset: i64,
) -> Result<Option<(Vec<Bytes>, i64)>, Error> {
    server.shard(&partition).open(&partition).await;
    super::tables::wait_for_transactions(&partition, offset.saturating_add(1)).await;
    on_disk_pool(server, partition, move |partition| {
        let Some(reader) = partition.reader() else { return Ok(None) };
        log::check_start(partition)?;
        // Records before the log start offset have been deleted.
        log::committed_batches(
            partition,
            &reader,
            offset.max(reader.log_start_offset()),
            partition.last_stable_offset(),
            log::READ_BYTES_MAX as u32,
        )
    })
    .await
}

/// Opens a replica, and reads it off the shard.
async fn on_disk_pool<T: Send + 'static>(
    server: &Server,
    partition: Arc<Partition>,
    read: impl Fn(&Partition) -> Result<T, Error> + Send + Sync + 'static,
) -> Result<T, Error> {
    server.shard(&partition).open(&partition).await;
    log::on_pool(&server.pool, move || read(&partition)).await
}
