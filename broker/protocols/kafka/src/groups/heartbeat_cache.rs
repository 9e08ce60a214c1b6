//! Fast path for the ConsumerGroupHeartbeat requests of stable members. Such a heartbeat is
//! identical to the previous one, and so is its response. The coordinator grants a stable member a
//! lease; while it can be renewed, the cached response is returned without decoding the request or
//! consulting the coordinator.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use leat_config::Config;
use leat_coordinator::groups::HeartbeatLease;
use leat_net::{CloseReason, Reply};
use leat_protocol::Str;
use leat_protocol::header::RequestHeader;
use leat_protocol::wire::Part;

use super::super::context::Context;
use leat_node::clock;

/// Larger heartbeats are not cached, because every connection can cache one.
const CACHED_REQUEST_BYTES_MAX: usize = 4096;

/// Position of the correlation id in a response: right after the size prefix.
const CORRELATION_ID_RANGE: std::ops::Range<usize> = 4..8;

/// Caches a connection's last heartbeat while its member is stable.
#[derive(Debug, Default)]
pub(crate) struct HeartbeatCache {
    /// The lease that the coordinator granted for the heartbeat in progress.
    granted_lease: RefCell<Option<HeartbeatLease>>,
    last: RefCell<Option<Box<CachedHeartbeat>>>,
}

#[derive(Debug)]
struct CachedHeartbeat {
    version: i16,
    client_id: Option<Str>,
    request: Bytes,
    response: Bytes,
    lease: HeartbeatLease,
    /// The metadata image version. The response also depends on the topics and on the client's
    /// permissions.
    image_version: u64,
    config: Arc<Config>,
}

impl HeartbeatCache {
    pub(super) fn set_lease(&self, lease: Option<HeartbeatLease>) {
        self.granted_lease.replace(lease);
    }
}

/// Returns the cached response if the heartbeat is identical to the previous one.
pub(crate) fn cached_response(context: &Context, header: &RequestHeader, body: &Bytes) -> Option<Reply> {
    let (last, server) = (context.heartbeat_cache.last.borrow(), &context.server);
    let last = last.as_ref()?;
    let is_same = last.request == *body && last.version == header.api_version && last.client_id == header.client_id;
    let may_be_stale = server.image().version() != last.image_version
        || !Arc::ptr_eq(&server.config(), &last.config)
        || server.quotas.is_enabled()
        // This node has suspended its heartbeats to its peers, so the coordinator may be stalled.
        || server.peers.has_suspended_heartbeats();
    if !is_same || may_be_stale || !last.lease.renew(clock::up_ms()) {
        return None;
    }
    let mut response = BytesMut::from(&last.response[..]);
    response[CORRELATION_ID_RANGE].copy_from_slice(&header.correlation_id.to_be_bytes());
    Some(Reply { parts: vec![Part::Bytes(response.freeze())], ..Reply::default() })
}

/// Awaits `future`, and caches the request and its response if the member is granted a lease.
pub(crate) async fn handle_and_cache(
    context: Rc<Context>,
    header: &RequestHeader,
    request: Bytes,
    future: impl Future<Output = Result<Reply, CloseReason>>,
) -> Result<Reply, CloseReason> {
    let (version, client_id) = (header.api_version, header.client_id.clone());
    // Read the image version and the config before handling the request, so that the next heartbeat
    // detects a concurrent change.
    let (image_version, config) = (context.server.image().version(), context.server.config());
    let reply = future.await?;
    let last = match (context.heartbeat_cache.granted_lease.take(), &reply.parts[..]) {
        (Some(lease), [Part::Bytes(response)])
            if request.len() <= CACHED_REQUEST_BYTES_MAX && response.len() >= CORRELATION_ID_RANGE.end =>
        {
            // Copy, because the reply's buffer is larger than the response.
            let response = Bytes::copy_from_slice(response);
            Some(Box::new(CachedHeartbeat { version, client_id, request, response, lease, image_version, config }))
        }
        _ => None,
    };
    context.heartbeat_cache.last.replace(last);
    Ok(reply)
}
