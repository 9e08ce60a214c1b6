//! The group APIs. Each handler translates its request for the group coordinator, and the
//! coordinator's result into a response.
//!
//! Strings and bytes that a coordinator retains are copied out of the request, so that they do not
//! pin the request buffer.

pub(super) mod consumer_group_describe;
pub(super) mod consumer_group_heartbeat;
mod dead_letters;
pub(super) mod delete_groups;
pub(super) mod describe_groups;
pub(super) mod heartbeat;
pub(crate) mod heartbeat_cache;
pub(super) mod join_group;
pub(super) mod leave_group;
pub(super) mod list_groups;
pub(super) mod offset_commit;
pub(super) mod offset_delete;
pub(super) mod offset_fetch;
mod offset_reader;
pub(super) mod share_acknowledge;
pub(super) mod share_fetch;
pub(super) mod share_group;
pub(super) mod share_offsets;
pub(super) mod streams_group;
pub(super) mod sync_group;
pub(super) mod txn_offset_commit;

use std::collections::{HashSet, VecDeque};
use std::hash::Hash;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{maybe_done, poll_immediate};
pub(super) use leat_coordinator::groups::copy_str;
use leat_coordinator::groups::{Event, Groups, OFFSETS_TOPIC, Reply, ReplySender, Request};
use leat_coordinator::partition_of;
use leat_node::partition::Partition;
use leat_protocol::{ErrorCode, Str};
use tokio::sync::oneshot;

use super::Context;

/// Maximum length of a name (group id, client id, protocol and so on) in a coordinator log record.
/// It leaves space for the UUID that is appended to a client id or instance id to form a member id.
pub(super) const NAME_BYTES_MAX: usize = 32_000;

/// The index of a group's `__consumer_offsets` partition, and this broker's replica of it.
fn offsets_partition(context: &Context, group: &str) -> Option<(usize, Arc<Partition>)> {
    let image = context.server.image();
    let topic = image.topic(OFFSETS_TOPIC)?;
    let index = partition_of(group, topic.partitions.len());
    Some((index, context.server.partitions.get(topic.id, i32::try_from(index).ok()?)?))
}

/// Sends a request to a group's coordinator and waits for the result. Fails if this broker is not,
/// or no longer, the coordinator.
async fn call_coordinator<R>(
    context: &Context,
    group: &str,
    build_request: impl FnOnce(ReplySender<R>) -> Request,
) -> Result<R, ErrorCode> {
    let (reply, receiver) = oneshot::channel();
    context.coordinators.groups.send(group, build_request(reply));
    context.await_coordinator(receiver).await
}

/// Awaits one call per entry of a request, in order. They overlap, since each would otherwise cost
/// two thread switches. `FuturesOrdered` would hide the poll by which a call notices a shutdown.
async fn call_each<F: Future>(mut calls: impl Iterator<Item = F>) -> Vec<F::Output> {
    const IN_FLIGHT_MAX: usize = 64;
    let (mut in_flight, mut results) = (VecDeque::new(), Vec::new());
    loop {
        for call in calls.by_ref().take(IN_FLIGHT_MAX - in_flight.len()) {
            let mut call = Box::pin(maybe_done(call));
            poll_immediate(call.as_mut()).await;
            in_flight.push_back(call);
        }
        let Some(mut call) = in_flight.pop_front() else { return results };
        call.as_mut().await;
        results.extend(call.as_mut().take_output());
    }
}

/// Sends a classic group event (join, sync, heartbeat or leave) to the group's coordinator and
/// waits for the reply.
async fn send_event(
    context: &Context,
    group: &Str,
    build_event: impl FnOnce(ReplySender<Reply>) -> Event<ReplySender<Reply>>,
) -> Result<Reply, ErrorCode> {
    check_group_id(group)?;
    call_coordinator(context, group, |reply| Request::Member {
        group: copy_str(group),
        event: build_event(reply),
        image: context.server.image(),
    })
    .await
}

/// Runs `query` on the committed state of a group's coordinator.
async fn query_committed_state<R: Send + 'static>(
    context: &Context,
    group: &str,
    query: impl FnOnce(&Groups) -> R + Send + 'static,
) -> Result<R, ErrorCode> {
    call_coordinator(context, group, |reply| {
        Request::Query(Box::new(move |groups| {
            // The client may have disconnected.
            let _ = reply.send(groups.map(query));
        }))
    })
    .await?
}

/// Limits duplicate keys in one request. Kafka responds to every duplicate. Leat responds only to a
/// few, as many as a real client would send, because a key takes a few bytes and its response can
/// take megabytes.
struct DuplicateLimiter<K> {
    seen: HashSet<K>,
    duplicates: usize,
}

impl<K> Default for DuplicateLimiter<K> {
    fn default() -> Self {
        Self { seen: HashSet::new(), duplicates: 0 }
    }
}

impl<K: Eq + Hash> DuplicateLimiter<K> {
    /// Maximum number of duplicates per request that get a response; the rest are omitted.
    const DUPLICATES_MAX: usize = 10;

    fn admit(&mut self, key: K) -> bool {
        if self.seen.insert(key) {
            return true;
        }
        self.duplicates += 1;
        self.duplicates <= Self::DUPLICATES_MAX
    }
}

/// Checks that this is a valid id for a group with members.
fn check_group_id(group: &str) -> Result<(), ErrorCode> {
    if group.is_empty() || group.len() > NAME_BYTES_MAX { Err(ErrorCode::INVALID_GROUP_ID) } else { Ok(()) }
}

fn copy_optional_str(string: Option<&Str>) -> Option<Str> {
    string.map(copy_str)
}

fn copy_bytes(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
