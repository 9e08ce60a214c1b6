//! The group APIs. As in Kafka, a commit needs a current generation, but not the partition.

use std::collections::{BTreeMap, BTreeSet};

use leat_protocol::messages::offset_commit::*;
use leat_protocol::messages::offset_fetch::*;
use leat_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest, HeartbeatResponse,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use leat_protocol::{ErrorCode, Str};

use super::classic_group::ClassicGroup;
use super::consumer_group::ConsumerGroup;
use super::{Call, Model, PARTITIONS, TOPIC};

/// The id of the client to which each partition was last assigned.
pub(super) type Owners = BTreeMap<i32, Str>;

#[derive(Default)]
pub(in super::super) struct Group {
    pub(in super::super) owners: Owners,
    /// The partitions and offsets of the records that no application has processed.
    pub(in super::super) unprocessed: BTreeSet<(i32, i64)>,
    /// The guarantees that clients have broken.
    pub(in super::super) violations: Vec<String>,
    classic: ClassicGroup,
    consumer: ConsumerGroup,
}

impl Group {
    pub(in super::super) fn check_owner(&mut self, client_id: &str, action: &str, partition: i32) {
        if let Some(owner) = self.owners.get(&partition).filter(|owner| ***owner != *client_id) {
            self.violations.push(format!("{client_id} {action} partition {partition}, which {owner} owns"));
        }
    }
}

impl Model {
    fn coordinate_group<T: Default>(
        &mut self,
        call: Call,
        operation: impl FnOnce(&mut Self) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        if self.group.classic.expire() | self.group.consumer.expire() {
            self.coverage.insert("expired member");
        }
        let mut output = T::default();
        let code = self.coordinate(call, |model| operation(model).map(|result| output = result));
        if code.is_err() { Err(code) } else { Ok(output) }
    }

    pub(super) fn join(&mut self, call: Call, client_id: &Str, request: JoinGroupRequest) -> Option<JoinGroupResponse> {
        self.coordinate_group(call, |model| model.group.classic.join(client_id, call.is_held, request))
            .unwrap_or_else(|error_code| Some(JoinGroupResponse { error_code, ..Default::default() }))
    }

    pub(super) fn sync(&mut self, call: Call, request: SyncGroupRequest) -> Option<SyncGroupResponse> {
        Some(match self.coordinate_group(call, |model| model.group.classic.sync(request, &mut model.group.owners)) {
            Ok(assignment) => SyncGroupResponse { assignment: assignment?, ..Default::default() },
            Err(error_code) => SyncGroupResponse { error_code, ..Default::default() },
        })
    }

    pub(super) fn heartbeat(&mut self, call: Call, request: HeartbeatRequest) -> HeartbeatResponse {
        let result =
            self.coordinate_group(call, |it| it.group.classic.heartbeat(&request.member_id, request.generation_id));
        HeartbeatResponse { error_code: error_code(result), ..Default::default() }
    }

    pub(super) fn leave(&mut self, call: Call, request: LeaveGroupRequest) -> LeaveGroupResponse {
        let result = self.coordinate_group(call, |model| {
            request.members.iter().for_each(|member| model.group.classic.leave(&member.member_id));
            Ok(())
        });
        LeaveGroupResponse { error_code: error_code(result), ..Default::default() }
    }

    pub(super) fn consumer_heartbeat(
        &mut self,
        call: Call,
        client_id: &Str,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        let result = self.coordinate_group(call, |Model { group, topic_id, .. }| {
            group.consumer.heartbeat(client_id, topic_id.unwrap(), request, &mut group.owners)
        });
        result.unwrap_or_else(|error_code| ConsumerGroupHeartbeatResponse { error_code, ..Default::default() })
    }

    pub(super) fn offset_commit(
        &mut self,
        call: Call,
        client_id: &Str,
        request: OffsetCommitRequest,
    ) -> OffsetCommitResponse {
        let (id, generation) = (&request.member_id, request.generation_id_or_member_epoch);
        let partitions = request.topics[0].partitions.iter().map(|commit| {
            let (partition, offset) = (commit.partition_index, commit.committed_offset);
            let result = self.coordinate_group(call, |Model { group, offsets, .. }| {
                match group.consumer.is_empty() {
                    _ if partition >= PARTITIONS => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
                    true => group.classic.check_commit(id, generation),
                    false => group.consumer.check_commit(id, generation),
                }?;
                group.check_owner(client_id, "committed", partition);
                if let Some(record) = group.unprocessed.range((partition, 0)..(partition, offset)).next() {
                    group.violations.push(format!("{client_id} committed the unprocessed record {record:?}"));
                }
                offsets.insert(partition, offset);
                Ok(())
            });
            OffsetCommitResponsePartition { partition_index: partition, error_code: error_code(result) }
        });
        let topic =
            OffsetCommitResponseTopic { name: TOPIC.into(), partitions: partitions.collect(), ..Default::default() };
        OffsetCommitResponse { topics: vec![topic], ..Default::default() }
    }

    pub(super) fn offset_fetch(&mut self, call: Call, request: OffsetFetchRequest) -> OffsetFetchResponse {
        let error_code = self.coordinate(call, |_| Ok(()));
        let indexes = request.topics.into_iter().flatten().flat_map(|topic| topic.partition_indexes);
        let partitions = indexes.map(|partition_index| OffsetFetchResponsePartition {
            partition_index,
            committed_offset: self.offsets.get(&partition_index).copied().unwrap_or(-1),
            ..Default::default()
        });
        let topics = vec![OffsetFetchResponseTopic { name: TOPIC.into(), partitions: partitions.collect() }];
        OffsetFetchResponse { topics, error_code, ..Default::default() }
    }
}

fn error_code(result: Result<(), ErrorCode>) -> ErrorCode {
    result.err().unwrap_or(ErrorCode::NONE)
}
