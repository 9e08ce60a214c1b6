//! A consumer group member that tests drive one request at a time.

use leat_protocol::consumer_protocol::{self, ConsumerProtocolSubscription};
use leat_protocol::messages::join_group::JoinGroupRequestProtocol;
use leat_protocol::messages::leave_group::MemberIdentity;
use leat_protocol::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use leat_protocol::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponsePartitions,
};
use leat_protocol::messages::sync_group::SyncGroupRequestAssignment;
use leat_protocol::messages::{
    FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest, SyncGroupResponse,
};
use leat_protocol::{Bytes, ErrorCode, Str};

use super::{Connection, Target, unique, wait_until};

/// A classic group member. Its id is empty until it joins.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) connection: Connection,
    pub(crate) group: Str,
    pub(crate) id: Str,
    pub(crate) instance_id: Option<Str>,
    pub(crate) generation: i32,
    pub(crate) topics: Vec<Str>,
    pub(crate) session_timeout_ms: i32,
    pub(crate) rebalance_timeout_ms: i32,
}

impl Member {
    /// A member of a new, unique group. Waits until the coordinator is ready.
    pub(crate) fn in_new_group(target: &Target, prefix: &str) -> Self {
        Self::of(target, &unique(prefix))
    }

    pub(crate) fn of(target: &Target, group: &str) -> Self {
        let mut connection = target.connect();
        find_coordinator(&mut connection, group);
        Self {
            connection,
            group: group.into(),
            id: Str::default(),
            instance_id: None,
            generation: -1,
            topics: vec!["some".into()],
            session_timeout_ms: 300_000,
            rebalance_timeout_ms: 300_000,
        }
    }

    /// Another member of the same group.
    pub(crate) fn sibling(&self, target: &Target) -> Self {
        Self::of(target, &self.group)
    }

    pub(crate) fn with_instance_id(mut self, instance_id: &str) -> Self {
        self.instance_id = Some(instance_id.into());
        self
    }

    pub(crate) fn join_request(&self) -> JoinGroupRequest {
        let subscription = ConsumerProtocolSubscription { topics: self.topics.clone(), ..Default::default() };
        let metadata = consumer_protocol::write(&subscription, 3).expect("a subscription");
        JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: self.session_timeout_ms,
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata }],
            reason: None,
        }
    }

    /// Obtains a member id from the coordinator.
    pub(crate) fn obtain_member_id(&mut self) {
        let request = self.join_request();
        let response = self.connection.call(9, &request);
        assert_eq!(response.error_code, ErrorCode::MEMBER_ID_REQUIRED);
        self.id = response.member_id;
    }

    /// Sends JoinGroup without waiting for the response.
    pub(crate) fn start_join(&mut self) {
        if self.id.is_empty() && self.instance_id.is_none() {
            self.obtain_member_id();
        }
        let request = self.join_request();
        self.connection.send(9, &request);
    }

    pub(crate) fn finish_join(&mut self) -> JoinGroupResponse {
        let response = self.connection.receive::<JoinGroupRequest>(9);
        if !response.error_code.is_err() {
            self.id = response.member_id.clone();
            self.generation = response.generation_id;
        }
        response
    }

    pub(crate) fn join(&mut self) -> JoinGroupResponse {
        self.start_join();
        let response = self.finish_join();
        assert_eq!(response.error_code, ErrorCode::NONE);
        response
    }

    pub(crate) fn start_sync(&mut self, assignments: &[(&Str, &'static [u8])]) {
        let request = self.sync_request(assignments);
        self.connection.send(5, &request);
    }

    pub(crate) fn finish_sync(&mut self) -> SyncGroupResponse {
        self.connection.receive::<SyncGroupRequest>(5)
    }

    pub(crate) fn sync(&mut self, assignments: &[(&Str, &'static [u8])]) -> SyncGroupResponse {
        self.start_sync(assignments);
        self.finish_sync()
    }

    pub(crate) fn sync_request(&self, assignments: &[(&Str, &'static [u8])]) -> SyncGroupRequest {
        let assignments = assignments.iter().map(|(id, assignment)| SyncGroupRequestAssignment {
            member_id: (*id).clone(),
            assignment: Bytes::from_static(assignment),
        });
        SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            assignments: assignments.collect(),
        }
    }

    /// Joins an empty group and, as its leader, sends its own assignment with SyncGroup.
    pub(crate) fn join_and_sync(&mut self) {
        self.join();
        let id = self.id.clone();
        let synced = self.sync(&[(&id, b"mine")]);
        assert_eq!((synced.error_code, &synced.assignment[..]), (ErrorCode::NONE, &b"mine"[..]));
    }

    pub(crate) fn heartbeat(&mut self) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
        };
        self.connection.call(4, &request).error_code
    }

    pub(crate) fn leave(&mut self) -> ErrorCode {
        let member = MemberIdentity {
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            reason: Some("the test is over".into()),
        };
        let request = LeaveGroupRequest { group_id: self.group.clone(), members: vec![member], ..Default::default() };
        let response = self.connection.call(5, &request);
        if response.error_code.is_err() { response.error_code } else { response.members[0].error_code }
    }

    pub(crate) fn commit_request(&self, topic: &str, offset: i64) -> OffsetCommitRequest {
        let partition = OffsetCommitRequestPartition {
            partition_index: 0,
            committed_offset: offset,
            committed_leader_epoch: -1,
            committed_metadata: Some(Str::default()),
        };
        let topic = OffsetCommitRequestTopic { name: topic.into(), partitions: vec![partition], ..Default::default() };
        OffsetCommitRequest {
            group_id: self.group.clone(),
            generation_id_or_member_epoch: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            topics: vec![topic],
            ..OffsetCommitRequest::default()
        }
    }

    /// Commits an offset of a topic's first partition.
    pub(crate) fn commit(&mut self, topic: &str, offset: i64) -> ErrorCode {
        let request = self.commit_request(topic, offset);
        self.connection.call(9, &request).topics[0].partitions[0].error_code
    }

    /// The committed offset of a topic's first partition.
    pub(crate) fn committed_offset(&mut self, topic: &str) -> OffsetFetchResponsePartitions {
        let topic = OffsetFetchRequestTopics { name: topic.into(), partition_indexes: vec![0], ..Default::default() };
        let group =
            OffsetFetchRequestGroup { group_id: self.group.clone(), topics: Some(vec![topic]), ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };
        let mut response = self.connection.call(9, &request);
        assert_eq!(response.groups[0].error_code, ErrorCode::NONE);
        response.groups[0].topics[0].partitions.remove(0)
    }
}

/// Waits until a group has a coordinator that has loaded its log.
pub(crate) fn find_coordinator(connection: &mut Connection, group: &str) {
    wait_until(&format!("{group} has a coordinator"), || {
        let request = FindCoordinatorRequest { coordinator_keys: vec![group.into()], ..Default::default() };
        let error_code = connection.call(4, &request).coordinators[0].error_code;
        let fetch_group = OffsetFetchRequestGroup { group_id: group.into(), topics: None, ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![fetch_group], ..OffsetFetchRequest::default() };
        !error_code.is_err() && !connection.call(9, &request).groups[0].error_code.is_err()
    });
}
