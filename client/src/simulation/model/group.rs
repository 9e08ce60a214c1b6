//! The coordinator of a classic group with a single member, whose session never expires.

use leat_protocol::ErrorCode;
use leat_protocol::messages::join_group::*;
use leat_protocol::messages::offset_commit::*;
use leat_protocol::messages::offset_fetch::*;
use leat_protocol::messages::sync_group::*;

use super::{Model, PARTITIONS, TOPIC};

const MEMBER_ID: &str = "member";

pub(super) fn join(mut request: JoinGroupRequest) -> JoinGroupResponse {
    let JoinGroupRequestProtocol { name, metadata } = request.protocols.remove(0);
    JoinGroupResponse {
        generation_id: 1,
        protocol_name: Some(name),
        leader: MEMBER_ID.into(),
        member_id: MEMBER_ID.into(),
        members: vec![JoinGroupResponseMember { member_id: MEMBER_ID.into(), group_instance_id: None, metadata }],
        ..Default::default()
    }
}

pub(super) fn sync(mut request: SyncGroupRequest) -> SyncGroupResponse {
    SyncGroupResponse { assignment: request.assignments.remove(0).assignment, ..Default::default() }
}

impl Model {
    pub(super) fn offset_commit(&mut self, request: OffsetCommitRequest) -> OffsetCommitResponse {
        let partitions = request.topics[0].partitions.iter().map(|commit| {
            let error_code = if commit.partition_index < PARTITIONS {
                self.offsets.insert(commit.partition_index, commit.committed_offset);
                ErrorCode::NONE
            } else {
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            };
            OffsetCommitResponsePartition { partition_index: commit.partition_index, error_code }
        });
        let topic =
            OffsetCommitResponseTopic { name: TOPIC.into(), partitions: partitions.collect(), ..Default::default() };
        OffsetCommitResponse { topics: vec![topic], ..Default::default() }
    }

    pub(super) fn offset_fetch(&self, request: OffsetFetchRequest) -> OffsetFetchResponse {
        let indexes = request.topics.into_iter().flatten().flat_map(|topic| topic.partition_indexes);
        let partitions = indexes.map(|partition_index| OffsetFetchResponsePartition {
            partition_index,
            committed_offset: self.offsets.get(&partition_index).copied().unwrap_or(-1),
            ..Default::default()
        });
        let topics = vec![OffsetFetchResponseTopic { name: TOPIC.into(), partitions: partitions.collect() }];
        OffsetFetchResponse { topics, ..Default::default() }
    }
}
