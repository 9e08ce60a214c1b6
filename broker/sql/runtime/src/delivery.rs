//! Commits control entries for pipelines to a partition, through its leader on this node or
//! another.

use leat_pipeline::operator::{Control, SourcePartitions};
use leat_plan::Stage;
use leat_protocol::ErrorCode;
use leat_protocol::records::entry::EntryKind;
use leat_replica::ProposalOutcome;
use leat_storage::GroupId;

use leat_metadata::ApiError;
use leat_node::partition::NO_LEADER;
use leat_node::peers::{PeerRequest, Punctuation};
use leat_node::server::Server;

use crate::status::StatusBoard;
use crate::{Error, Pipelines};

/// In place of a watermark in the response to an announcement: it is committed, but not applied.
const NOT_APPLIED: i64 = i64::MAX;

/// Commits a punctuation (a pipeline control entry, such as a watermark or a savepoint barrier) to
/// a partition, through its leader. Returns the offset of the record after it, or 0 from a leader before feature level 6.
pub async fn punctuate(server: &Server, group: GroupId, control: &Control) -> Result<i64, Error> {
    let leader = server.leader_of(group).map_or(NO_LEADER, |observed| observed.leader);
    if leader == NO_LEADER {
        return Err(ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "the partition has no leader").into());
    }
    if leader != server.node_id {
        return call(server, leader, group, control).await.map(u64::cast_signed);
    }
    let partition = server.partition_of(group).ok_or_else(|| {
        ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "the partition has no replica on this broker")
    })?;
    let (kind, payload) = control.encode();
    match server.shard(&partition).control(&partition, kind, payload).await {
        ProposalOutcome::Appended { base_offset, .. } | ProposalOutcome::Duplicate { base_offset, .. } => {
            Ok(base_offset)
        }
        ProposalOutcome::NotLeader => {
            Err(ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "this broker is no longer the partition's leader")
                .into())
        }
        ProposalOutcome::Rejected(code, reason) => Err(ApiError::new(code, reason).into()),
    }
}

async fn call(server: &Server, leader: i32, group: GroupId, control: &Control) -> Result<u64, Error> {
    let (kind, payload) = control.encode();
    let request = Punctuation { group: Some(group.into()), kind: u32::from(kind as u8), payload };
    Ok(server.peers.call(leader, PeerRequest::Punctuate(request)).await?)
}

/// Commits the number of a source's partitions to a partition of the internal topic, unless its stage
/// knows it. If it does, returns the stage's watermark for that source.
pub(crate) async fn announce(
    server: &Server,
    board: &StatusBoard,
    group: GroupId,
    entry: SourcePartitions,
) -> Result<Option<i64>, Error> {
    let watermark = match server.leader_of(group).map_or(NO_LEADER, |observed| observed.leader) {
        leader if leader == NO_LEADER || leader == server.node_id => {
            announce_locally(server, board, group, entry).await?
        }
        leader => call(server, leader, group, &Control::SourcePartitions(entry)).await?.cast_signed(),
    };
    Ok((watermark != NOT_APPLIED).then_some(watermark))
}

async fn announce_locally(
    server: &Server,
    board: &StatusBoard,
    group: GroupId,
    entry: SourcePartitions,
) -> Result<i64, Error> {
    let known = (board.stages_of(entry.pipeline).into_iter())
        .filter(|(id, _)| (id.stage, id.partition) == (Stage::Merge, group.partition))
        .flat_map(|(_, status)| status.senders)
        .find(|senders| senders.scan == entry.scan && senders.count >= entry.count);
    match known {
        Some(senders) => Ok(senders.watermark.min(NOT_APPLIED - 1)),
        None => punctuate(server, group, &Control::SourcePartitions(entry)).await.map(|_| NOT_APPLIED),
    }
}

/// Handles a punctuation request from a node that believes this one is the leader.
pub async fn handle_punctuation(pipelines: &Pipelines, request: &Punctuation) -> Result<u64, ApiError> {
    let server = &pipelines.server;
    let not_leader = || ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "this broker is not the partition's leader");
    let group: GroupId = request.group.ok_or_else(not_leader)?.into();
    // Never forwarded, because two nodes might each believe that the other is the leader.
    if !server.partition_of(group).is_some_and(|partition| partition.is_local_leader()) {
        return Err(not_leader());
    }
    let kind = u8::try_from(request.kind).ok().and_then(EntryKind::from_id);
    let result = match kind.map(|kind| Control::decode(kind, request.payload.clone())) {
        Some(Ok(Some(
            control @ (Control::Advance(_)
            | Control::Barrier(_)
            | Control::CutBarrier { .. }
            | Control::Switch(_)
            | Control::LossAccepted { .. }),
        ))) => punctuate(server, group, &control).await.map(i64::cast_unsigned),
        Some(Ok(Some(Control::SourcePartitions(entry)))) => {
            announce_locally(server, &pipelines.status_board, group, entry).await.map(i64::cast_unsigned)
        }
        _ => return Err(ApiError::new(ErrorCode::INVALID_REQUEST, "only the partition's leader may write this entry")),
    };
    result.map_err(|reason| ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, reason.to_string()))
}
