//! One file per API, and the table that dispatches each API to its handler.
//!
//! A handler takes the connection's context and a decoded request, and returns a response. Produce
//! patches its frame in place and Fetch responds with file ranges, so both have dedicated code
//! paths.

#![forbid(unsafe_code)]

mod admin;
mod api_versions;
mod audit;
mod authorization;
mod connections;
mod context;
mod decision;
mod downloads;
mod eviction;
mod fetch;
mod find_coordinator;
mod groups;
mod init_producer_id;
mod legacy;
mod list_offsets;
mod metadata;
mod offset_for_leader_epoch;
mod produce;
mod response;
mod sasl;
mod schema_validation;
mod sequences;
#[cfg(test)]
mod tests;
mod throttling;
mod timer;
mod transactions;
mod validation;
mod validation_queue;

use std::collections::BTreeSet;
use std::future::ready;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use leat_net::{CloseReason, Limits, PendingRequest, Permit, Reply, Requests, ResponseFuture, Service, StartedRequest};
use leat_protocol::header::RequestHeader;
use leat_protocol::wire::{Part, Reader};
use leat_protocol::{ApiKey, Message};

use self::admin::cluster_api;
use self::authorization::{Authorize, Decision};
pub use self::connections::Connections;
use self::context::Context;
use self::groups::heartbeat_cache;
use self::response::encode;
use self::sasl::Authenticator;
use self::throttling::MeteredFuture;

/// Size limit for every request except Produce. Once decoded, small array elements take many times
/// their wire size.
const NON_PRODUCE_BYTES_MAX: usize = 8 << 20;

macro_rules! serve {
    ($api:expr, $call:expr, $permit:expr; $($name:ident => $handler:path,)*; $($admin:ident),*) => {
        match $api {
            $(ApiKey::$admin)|* => box_response($permit, $call.dispatch_admin()),
            $(ApiKey::$name => box_response($permit, $call.handle_with($handler)),)*
            ApiKey::Produce | ApiKey::Fetch | ApiKey::ApiVersions | ApiKey::JoinGroup | ApiKey::ConsumerGroupHeartbeat
            | ApiKey::ShareGroupHeartbeat | ApiKey::StreamsGroupHeartbeat => {
                unreachable!("these APIs are dispatched separately")
            }
            ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter | ApiKey::StreamsGroupTopologyDescriptionUpdate => {
                unreachable!("the broker does not serve these")
            }
        }
    };
}

/// A request with a decoded header and a body that is still encoded.
struct RawRequest {
    context: Rc<Context>,
    header: RequestHeader,
    api: ApiKey,
    body: Bytes,
}

impl Service for Context {
    fn limits(&self) -> Limits {
        let config = self.server.config();
        Limits {
            frame_bytes_max: config.socket_request_max_bytes as usize,
            requests_max: config.leat_connection_requests_max as usize,
            bytes_max: config.leat_connection_bytes_max as usize,
            // `connections.max.idle.ms` is clamped: Kafka's maximum, and -1 (never), exceed the
            // range of a timer.
            idle_timeout: Duration::from_millis(
                u64::try_from(config.connections_max_idle_ms).unwrap_or(u64::MAX).min(u64::from(u32::MAX) * 1000),
            ),
        }
    }

    fn requests(&self) -> &Requests {
        &self.requests
    }

    fn pending_request(&self) -> &PendingRequest {
        &self.pending
    }

    /// Only Produce requests are pipelined, so that they can share a disk write and an fsync.
    fn is_pipelined(&self, frame: &[u8]) -> bool {
        frame.first_chunk().map(|key| i16::from_be_bytes(*key)) == Some(ApiKey::Produce as i16)
    }

    fn start(self: Rc<Self>, frame: BytesMut, permit: Permit) -> Result<StartedRequest, CloseReason> {
        start(&self, frame, permit)
    }

    fn is_authenticated(&self) -> bool {
        self.authenticator.is_authenticated()
    }

    fn requires_sasl(&self) -> bool {
        self.listener_config().protocol.has_login()
    }

    fn on_tls_established(&self, certificate: Option<&[u8]>) -> Result<(), CloseReason> {
        if self.requires_sasl() {
            return Ok(());
        }
        if let Some(certificate) = certificate {
            let mechanism = self.listener_config().protocol.name();
            let session = self.credential_verifier().certificate(certificate).map_err(|rejection| {
                rejection.audit(&self.server, &self.caller(), mechanism);
                CloseReason::Unauthenticated(rejection.to_string().into())
            })?;
            self.start_session(session, mechanism);
        }
        self.authenticator.mark_authenticated();
        Ok(())
    }

    fn muted_until(&self) -> Option<Instant> {
        self.meter.muted_until()
    }

    fn on_response(&self, api: ApiKey, elapsed: Duration) {
        self.server.metrics.record_request(api, elapsed);
    }
}

fn start(context: &Rc<Context>, frame: BytesMut, permit: Permit) -> Result<StartedRequest, CloseReason> {
    let frame = frame.freeze();
    if context.authenticator.expects_raw_token() {
        return Ok(StartedRequest {
            api: ApiKey::SaslAuthenticate,
            is_pipelined: false,
            response: handle_raw_sasl(context.clone(), frame, permit),
        });
    }
    let (header, body) = split_header(&frame)?;
    let api = match ApiKey::from_i16(header.api_key) {
        Some(api) if api.api().served => api,
        None if cluster_api::is_request(&header) => cluster_api::ACCOUNTED_AS,
        _ => return Err(CloseReason::UnsupportedApi(header.api_key)),
    };
    context.authenticator.check_api_allowed(api, &context.session.borrow())?;
    context.pending.set_api(api);
    tracing::trace!(peer = %context.peer, api = header.api_key, version = header.api_version, "request");
    let is_metered = context.start_metering(&header);
    let metered = |future| if is_metered { MeteredFuture::wrap(context.clone(), future) } else { future };
    if api == ApiKey::Produce {
        let future = produce::start(context, header, frame, body, permit)?;
        // The batches are already proposed, so the next request can start.
        return Ok(StartedRequest { api, is_pipelined: true, response: metered(future) });
    }
    if api == ApiKey::ConsumerGroupHeartbeat
        && let Some(reply) = heartbeat_cache::cached_response(context, &header, &body)
    {
        return Ok(StartedRequest { api, is_pipelined: false, response: box_response(permit, ready(Ok(reply))) });
    }
    if api != ApiKey::Fetch && !cluster_api::is_request(&header) {
        context.check_eviction()?;
    }
    if frame.len() > NON_PRODUCE_BYTES_MAX {
        return Err(CloseReason::RequestTooLarge { api, bytes: frame.len(), bytes_max: NON_PRODUCE_BYTES_MAX });
    }
    drop(frame);
    let request = RawRequest { context: context.clone(), header, api, body };
    Ok(StartedRequest { api, is_pipelined: false, response: metered(request.dispatch(permit)) })
}

/// Returns the header and the body, which both share the frame's memory.
fn split_header(frame: &Bytes) -> Result<(RequestHeader, Bytes), CloseReason> {
    let mut reader = Reader::new(frame.clone());
    let header = RequestHeader::decode(&mut reader).map_err(|error| CloseReason::MalformedHeader(Box::new(error)))?;
    Ok((header, frame.slice(frame.len() - reader.remaining()..)))
}

/// Boxes each API's future separately: a single future for all APIs would be as large as the
/// largest.
fn box_response(permit: Permit, reply: impl Future<Output = Result<Reply, CloseReason>> + 'static) -> ResponseFuture {
    Box::pin(reply.map(move |reply| {
        drop(permit);
        reply.map(Some)
    }))
}

/// Handles a raw SASL token, which has no request header (SaslHandshake version 0).
fn handle_raw_sasl(context: Rc<Context>, message: Bytes, permit: Permit) -> ResponseFuture {
    Box::pin(async move {
        let response = sasl::authenticate_raw(&context, &message).await?;
        drop(permit);
        let size = u32::try_from(response.len())
            .map_err(|_| CloseReason::Unauthenticated("a SASL message is too large".into()))?;
        let parts = vec![Part::Bytes([&size.to_be_bytes(), response.as_slice()].concat().into())];
        Ok(Some(Reply { parts, ..Reply::default() }))
    })
}

impl RawRequest {
    fn dispatch(self, permit: Permit) -> ResponseFuture {
        if self.api == ApiKey::ApiVersions {
            let future = async move { api_versions::handle(&self.context, &self.header, self.body) };
            return box_response(permit, future);
        }
        if !self.api.versions().contains(self.header.api_version) {
            return legacy::dispatch(self, permit);
        }
        if self.api == ApiKey::Fetch {
            let future = async move { fetch::handle(&self.context, &self.header, self.body).await };
            return box_response(permit, future);
        }
        if self.api == ApiKey::JoinGroup {
            // Only JoinGroup and the three group heartbeat APIs below need the client id.
            let client_id = self.header.client_id.clone();
            let join = async move |context: &Context, request, version| {
                groups::join_group::handle(context, request, version, client_id).await
            };
            return box_response(permit, self.handle_with(join));
        }
        if self.api == ApiKey::ConsumerGroupHeartbeat {
            let client_id = self.header.client_id.clone();
            let heartbeat = async move |context: &Context, request, _| {
                groups::consumer_group_heartbeat::handle(context, request, client_id).await
            };
            let (context, header, body) = (self.context.clone(), self.header.clone(), self.body.clone());
            return box_response(permit, async move {
                heartbeat_cache::handle_and_cache(context, &header, body, self.handle_with(heartbeat)).await
            });
        }
        if self.api == ApiKey::ShareGroupHeartbeat {
            let client_id = self.header.client_id.clone();
            let heartbeat = async move |context: &Context, request, _| {
                groups::share_group::heartbeat(context, request, client_id).await
            };
            return box_response(permit, self.handle_with(heartbeat));
        }
        if self.api == ApiKey::StreamsGroupHeartbeat {
            let client_id = self.header.client_id.clone();
            let heartbeat = async move |context: &Context, request, version| {
                groups::streams_group::heartbeat(context, request, version, client_id).await
            };
            return box_response(permit, self.handle_with(heartbeat));
        }
        serve! { self.api, self, permit;
            ListOffsets => list_offsets::handle,
            OffsetCommit => groups::offset_commit::handle,
            OffsetFetch => groups::offset_fetch::handle,
            FindCoordinator => find_coordinator::handle,
            Heartbeat => groups::heartbeat::handle,
            LeaveGroup => groups::leave_group::handle,
            SyncGroup => groups::sync_group::handle,
            ConsumerGroupDescribe => groups::consumer_group_describe::handle,
            ShareGroupDescribe => groups::share_group::describe,
            StreamsGroupDescribe => groups::streams_group::describe,
            ShareFetch => groups::share_fetch::handle,
            ShareAcknowledge => groups::share_acknowledge::handle,
            DescribeShareGroupOffsets => groups::share_offsets::describe,
            AlterShareGroupOffsets => groups::share_offsets::alter,
            DeleteShareGroupOffsets => groups::share_offsets::delete,
            DescribeGroups => groups::describe_groups::handle,
            ListGroups => groups::list_groups::handle,
            DeleteGroups => groups::delete_groups::handle,
            OffsetDelete => groups::offset_delete::handle,
            Metadata => metadata::handle,
            InitProducerId => init_producer_id::handle,
            OffsetForLeaderEpoch => offset_for_leader_epoch::handle,
            AddPartitionsToTxn => transactions::add_partitions_to_txn::handle,
            AddOffsetsToTxn => transactions::add_offsets_to_txn::handle,
            EndTxn => transactions::end_txn::handle,
            WriteTxnMarkers => transactions::write_txn_markers::handle,
            TxnOffsetCommit => groups::txn_offset_commit::handle,
            DescribeTransactions => transactions::describe_transactions::handle,
            ListTransactions => transactions::list_transactions::handle,
            SaslHandshake => sasl::handshake,
            SaslAuthenticate => sasl::authenticate,
            ;
            AlterClientQuotas, AlterConfigs, AlterPartitionReassignments, AlterReplicaLogDirs,
            AlterUserScramCredentials, CreateAcls, CreateDelegationToken, CreatePartitions, CreateTopics, DeleteAcls,
            DeleteRecords, DeleteTopics, DescribeAcls, DescribeClientQuotas, DescribeCluster, DescribeConfigs,
            DescribeDelegationToken, DescribeLogDirs, DescribeProducers, DescribeQuorum, DescribeTopicPartitions,
            DescribeUserScramCredentials, ElectLeaders, ExpireDelegationToken, IncrementalAlterConfigs,
            ListConfigResources, ListPartitionReassignments, RenewDelegationToken, UnregisterBroker, UpdateFeatures
        }
    }

    /// Hands the request to `admin`, which authorizes it.
    fn dispatch_admin(self) -> LocalBoxFuture<'static, Result<Reply, CloseReason>> {
        let RawRequest { context, header, api, body } = self;
        let caller = context.caller().clone().with_client_id(header.client_id.as_deref());
        let context = admin::Context { server: context.server.clone(), caller, connection: context };
        admin::dispatch(context, api, &header, body)
    }

    /// Decodes the request, authorizes it, runs `handler` and encodes the response.
    async fn handle_with<R: Authorize + 'static>(
        self,
        handler: impl AsyncFnOnce(&Context, R, i16) -> R::Response,
    ) -> Result<Reply, CloseReason> {
        let RawRequest { context, header, api, body } = self;
        let version = header.api_version;
        let mut reader = Reader::new(body);
        let mut request = R::decode(&mut reader, version).map_err(|error| CloseReason::malformed(api, error))?;
        let audit = &context.server.audit;
        let changed_groups = if audit.is_enabled() { audit::changed_groups(&request) } else { None };
        let decision =
            if context.authorizer.is_some() { request.authorize(&context, version) } else { Decision::Allowed };
        let response = match decision {
            Decision::Allowed => handler(&context, request, version).await,
            Decision::Denied(response) => response,
            Decision::Filtered(post_process) => {
                let mut response = handler(&context, request, version).await;
                post_process(&context, &mut response);
                response
            }
        };
        if let Some(group_ids) = changed_groups {
            let mut errors = BTreeSet::new();
            response.errors(&mut |error| {
                if error.is_err() {
                    errors.insert(error.name());
                }
            });
            let changes = audit::changes(&group_ids, &response);
            audit.changed(context.caller().client(), api.name(), &group_ids, &Vec::from_iter(errors), &changes);
        }
        encode(&context, api, version, header.correlation_id, response)
    }
}
