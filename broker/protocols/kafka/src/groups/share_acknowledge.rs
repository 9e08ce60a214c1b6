//! ShareAcknowledge: a share group member acknowledges its records, and can close its share
//! session.

use futures_util::future::join_all;
use leat_config::group::ShareConfig;
use leat_coordinator::share_partition::{AcknowledgementBatch, SessionUpdate};
use leat_metadata::acl::Operation;
use leat_protocol::messages::share_acknowledge::{ShareAcknowledgeLeader, ShareAcknowledgeNodeEndpoint};
use leat_protocol::messages::{
    ShareAcknowledgePartitionResponse, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use leat_protocol::{ErrorCode, Str, Uuid};

use super::super::context::{Context, TopicRef};
use super::copy_str;
use super::dead_letters::write_dead_letters;
use leat_node::view::Node;

/// Maximum length of a member id in Kafka.
const MEMBER_ID_BYTES_MAX: usize = 36;

/// A member whose request was validated against its share session.
pub(super) struct SessionMember {
    /// The group id and member id.
    pub(super) key: (Str, Str),
    pub(super) config: ShareConfig,
    pub(super) session: SessionUpdate,
}

impl SessionMember {
    pub(super) fn start(
        context: &Context,
        (group, member, epoch): (Option<&Str>, Option<&Str>, i32),
        added: impl Iterator<Item = (Uuid, i32)>,
        forgotten: impl Iterator<Item = (Uuid, i32)>,
    ) -> Result<SessionMember, ErrorCode> {
        let (group, member) = (group.ok_or(ErrorCode::INVALID_REQUEST)?, member.ok_or(ErrorCode::INVALID_REQUEST)?);
        if member.is_empty() || member.len() > MEMBER_ID_BYTES_MAX {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let key = (copy_str(group), copy_str(member));
        let sessions_max = context.server.config().group_share_max_share_sessions;
        let mut sessions = context.coordinators.shares.sessions.lock();
        let session = sessions.update(&key, epoch, context.connection_id, added, forgotten, sessions_max)?;
        Ok(SessionMember { config: context.coordinators.share_config(&key.0), key, session })
    }

    /// Applies the acknowledgements for one partition. Each range is a first offset, a last offset
    /// and the acknowledge types.
    pub(super) async fn acknowledge(
        &self,
        context: &Context,
        (topic_id, partition): (Uuid, i32),
        ranges: impl Iterator<Item = (i64, i64, Vec<i8>)>,
        is_renewal: bool,
    ) -> Result<(), ErrorCode> {
        let ranges = AcknowledgementBatch::validate(ranges, is_renewal && self.config.allows_renewal)?;
        let topic_ref = TopicRef::Id(topic_id);
        context.authorize_topic_ref(Operation::Read, &topic_ref)?;
        let partition = context.leader_partition(&topic_ref, partition).await?;
        let share_partition = context.coordinators.share_partition(&self.key.0, &partition, &self.config).await?;
        context.coordinators.acknowledge(&share_partition, &self.key.1, &ranges, &self.config).await?;
        if self.config.has_dead_letter_queue {
            write_dead_letters(&context.server, &context.coordinators, &share_partition).await?;
        }
        Ok(())
    }

    /// Releases the member's acquired records if its request closes the session.
    pub(super) async fn finish(self, context: &Context) {
        if self.session.is_closed {
            context
                .coordinators
                .release_partitions(
                    &self.key,
                    self.session.partitions.into_iter().map(|(topic_partition, _)| topic_partition),
                )
                .await;
        }
    }

    /// The acquisition lock timeout: how long the member may hold a record without acknowledging
    /// it.
    pub(super) fn lock_timeout_ms(&self) -> i32 {
        i32::try_from(self.config.lock_ms).unwrap_or(i32::MAX)
    }
}

/// The default message of an error code; `None` on success.
pub(super) fn default_message(code: ErrorCode) -> Option<Str> {
    code.is_err().then(|| Str::from_static(code.message()))
}

pub(crate) async fn handle(
    context: &Context,
    request: ShareAcknowledgeRequest,
    _version: i16,
) -> ShareAcknowledgeResponse {
    let ShareAcknowledgeRequest { group_id, member_id, share_session_epoch: epoch, is_renew_ack, topics } = request;
    let no_partitions = std::iter::empty;
    let member_result = match epoch {
        // Only ShareFetch can open a session.
        0 => Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH),
        _ => SessionMember::start(
            context,
            (group_id.as_ref(), member_id.as_ref(), epoch),
            no_partitions(),
            no_partitions(),
        ),
    };
    let member = match member_result {
        Ok(member) => member,
        Err(error_code) => {
            return ShareAcknowledgeResponse {
                error_code,
                error_message: default_message(error_code),
                ..Default::default()
            };
        }
    };
    let acknowledge_topic = async |topic: leat_protocol::messages::ShareAcknowledgeTopic| {
        let topic_id = topic.topic_id;
        let acknowledge_partition = async |partition: leat_protocol::messages::ShareAcknowledgePartition| {
            let partition_index = partition.partition_index;
            let ranges = partition.acknowledgement_batches.into_iter();
            let ranges = ranges.map(|range| (range.first_offset, range.last_offset, range.acknowledge_types));
            let result = member.acknowledge(context, (topic_id, partition_index), ranges, is_renew_ack).await;
            let error_code = result.err().unwrap_or(ErrorCode::NONE);
            let current_leader = match error_code {
                ErrorCode::NOT_LEADER_OR_FOLLOWER => {
                    let (leader_id, leader_epoch) = context.current_leader(&TopicRef::Id(topic_id), partition_index);
                    ShareAcknowledgeLeader { leader_id, leader_epoch }
                }
                _ => ShareAcknowledgeLeader::default(),
            };
            ShareAcknowledgePartitionResponse {
                partition_index,
                error_code,
                error_message: default_message(error_code),
                current_leader,
            }
        };
        let partitions = join_all(topic.partitions.into_iter().map(acknowledge_partition)).await;
        ShareAcknowledgeTopicResponse { topic_id, partitions }
    };
    let responses = join_all(topics.into_iter().map(acknowledge_topic)).await;
    let failed = responses.iter().flat_map(|topic| &topic.partitions).filter(|partition| partition.error_code.is_err());
    let endpoints = context.endpoints(failed.map(|partition| partition.current_leader.leader_id)).into_iter();
    let endpoint = |Node { id, host, port, rack }| ShareAcknowledgeNodeEndpoint { node_id: id, host, port, rack };
    let response = ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: member.lock_timeout_ms(),
        node_endpoints: endpoints.map(endpoint).collect(),
        responses,
        ..ShareAcknowledgeResponse::default()
    };
    member.finish(context).await;
    response
}
