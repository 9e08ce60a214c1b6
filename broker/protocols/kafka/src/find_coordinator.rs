//! FindCoordinator: the broker that coordinates a group or a transactional id. The first request
//! creates the coordinators' internal topic.

use std::sync::Arc;

use leat_admin::{Admin, Caller};
use leat_coordinator::groups::OFFSETS_TOPIC;
use leat_coordinator::partition_of;
use leat_coordinator::transactions::STATE_TOPIC;
use leat_metadata::Topic;
use leat_protocol::messages::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use leat_protocol::{ErrorCode, Str};
use leat_storage::GroupId;

use super::context::Context;
use leat_node::cluster::LEADER_WAIT_TIMEOUT;
use leat_node::view::Node;

/// Values of the request's `key_type`: whether the key is a group id or a transactional id.
const KEY_TYPE_GROUP: i8 = 0;
const KEY_TYPE_TRANSACTION: i8 = 1;

/// First version that accepts multiple keys.
const BATCHED_VERSION: i16 = 4;

pub(crate) async fn handle(
    context: &Context,
    request: FindCoordinatorRequest,
    version: i16,
) -> FindCoordinatorResponse {
    let topic = match request.key_type {
        KEY_TYPE_GROUP => ensure_topic(context, OFFSETS_TOPIC).await,
        KEY_TYPE_TRANSACTION => ensure_topic(context, STATE_TOPIC).await,
        _ => Err((ErrorCode::INVALID_REQUEST, "The key type is neither group nor transaction.")),
    };
    let nodes = context.nodes(&context.server.image());
    let coordinator = |key: Str| match topic.clone().and_then(|topic| coordinator_node(context, &nodes, &topic, &key)) {
        Ok(Node { id: node_id, host, port, .. }) => Coordinator { key, node_id, host, port, ..Coordinator::default() },
        Err((error_code, message)) => Coordinator {
            key,
            node_id: -1,
            port: -1,
            error_code,
            error_message: Some(Str::from_static(message)),
            ..Coordinator::default()
        },
    };
    if version >= BATCHED_VERSION {
        let coordinators = request.coordinator_keys.into_iter().map(coordinator).collect();
        return FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() };
    }
    let Coordinator { node_id, host, port, error_code, error_message, .. } = coordinator(request.key);
    FindCoordinatorResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        node_id,
        host,
        port,
        coordinators: Vec::new(),
    }
}

pub(super) type LookupError = (ErrorCode, &'static str);

/// Returns the leader of the partition that owns `key`.
fn coordinator_node(context: &Context, nodes: &[Node], topic: &Topic, key: &str) -> Result<Node, LookupError> {
    let partition = i32::try_from(partition_of(key, topic.partitions.len())).unwrap_or(0);
    let leader = context.server.leader_of(GroupId { topic_id: topic.id, partition });
    let node = leader.and_then(|info| nodes.iter().find(|node| node.id == info.leader));
    node.cloned().ok_or((ErrorCode::COORDINATOR_NOT_AVAILABLE, "The coordinator is being elected."))
}

/// Returns the internal topic `name` (`__consumer_offsets` or `__transaction_state`), and creates
/// it on first use.
pub(super) async fn ensure_topic(context: &Context, name: &'static str) -> Result<Arc<Topic>, LookupError> {
    let server = &context.server;
    let lookup = || server.image().topic(name).cloned();
    if lookup().is_none()
        && let Err(reason) = Admin::new(server).create_coordinator_topic(&Caller::internal(), name).await
    {
        tracing::warn!(code = reason.code().name(), %reason, topic = name, "could not create the coordinator topic");
    }
    server.wait_for_leaders(name, LEADER_WAIT_TIMEOUT).await;
    lookup().ok_or((ErrorCode::COORDINATOR_NOT_AVAILABLE, "The coordinator topic could not be created."))
}
