//! Serves other brokers: handles their requests and forwards their Raft messages to the shards.

use std::sync::Arc;

use leat_protocol::Uuid;

use leat_metadata::ApiError;
use leat_node::coordinators::{self, Coordinators};
use leat_node::peers::{HandshakeError, PeerCall, PeerCallbacks, PeerRequest, PeerResponse};
use leat_node::server::Server;
use leat_node::shard::{Command, ReplicaCommand};
use leat_sql_runtime::{self as pipelines, Pipelines};

/// Handles one request from another broker.
async fn handle(server: &Arc<Server>, coordinators: &Arc<Coordinators>, pipelines: &Arc<Pipelines>, call: PeerCall) {
    let result = match &call.request {
        PeerRequest::Emit(emit) => leat_node::append::handle_emit(server, emit).await.map(PeerResponse::from),
        PeerRequest::Punctuate(request) => {
            pipelines::handle_punctuation(pipelines, request).await.map(PeerResponse::from)
        }
        PeerRequest::EndTransaction(request) => coordinators::handle_end_transaction(coordinators, request).await,
        PeerRequest::VerifyTransaction(request) => match coordinators::handle_verification(coordinators, request).await
        {
            Ok(()) => Ok(PeerResponse::default()),
            Err(code) => Err(ApiError::from(code)),
        },
        PeerRequest::FindTransactions(request) => coordinators::handle_find_transactions(coordinators, request).await,
        PeerRequest::ShareState(request) => coordinators::handle_share_state(coordinators, request).await,
        PeerRequest::Records(records_request) => pipelines::handle_records_request(server, *records_request).await,
        PeerRequest::Query(request) => pipelines::query::handle_request(pipelines, request.clone()).await,
        PeerRequest::ReadIndex(group) => server.handle_read_index((*group).into()).await,
        PeerRequest::VerifyReplica(request) => Ok((server.verify_local_replica(*request) as u64).into()),
        PeerRequest::CompareEntries(request) => {
            leat_maintenance::scrub::handle_comparison(server, request.clone()).await.map(PeerResponse::from)
        }
        PeerRequest::CopyFrames(request) => Ok(server.copy_frames(*request).await),
        PeerRequest::FirstLocalOffset(group) => Ok(server.first_local_offset((*group).into()).cast_unsigned().into()),
        PeerRequest::CleanEnd(group) => leat_maintenance::compaction::handle_clean_end(server, (*group).into()).await,
        PeerRequest::Term(group) => server.term_of((*group).into()).await.map(PeerResponse::from),
        PeerRequest::Stages(query) => Ok(pipelines::handle_stages_request(pipelines, *query)),
        PeerRequest::RestorePartition(group) => {
            leat_backup::restore::topic::handle_request(server, (*group).into(), false)
        }
        PeerRequest::RestorePartitionPartially(group) => {
            leat_backup::restore::topic::handle_request(server, (*group).into(), true)
        }
        PeerRequest::RepairChunk(request) => leat_tiering::handle_repair(server, *request).await,
        PeerRequest::LocalStart(request) => leat_tiering::handle_local_start(server, *request).await,
        PeerRequest::ConnectorKey(id) => pipelines::connectors::keys::handle_fetch(pipelines, *id).await,
        PeerRequest::StoreConnectorKey(key) => pipelines::connectors::keys::handle_store(pipelines, key).await,
        PeerRequest::Join(join) => server.handle_join(join).await,
        PeerRequest::Report(group) => server.encoded_report((*group).into()).await,
        PeerRequest::DescribeQuorum(_) => server.encoded_quorum().await,
        PeerRequest::Backup(request) => leat_backup::handle_peer_request(server, request.clone()).await,
        PeerRequest::BrokerReport(request) => {
            leat_admin::cluster::monitor::handle_report_request(server, request).await
        }
        request => server.handle_leader_request(request).await.map(PeerResponse::from),
    };
    // The peer may have disconnected.
    let _ = call.reply.send(result);
}

/// The memory for entries that followers have not synced yet, if there is enough.
const APPEND_BYTES_PER_SHARD: u64 = 16 << 20;

/// Builds the callbacks through which the peer thread dispatches incoming messages.
/// `handle_api_call` receives each [`PeerRequest::Api`], and must not block.
pub(crate) fn callbacks(
    server: &Arc<Server>,
    coordinators: &Arc<Coordinators>,
    pipelines: &Arc<Pipelines>,
    handle_api_call: Box<dyn Fn(PeerCall) + Send + Sync>,
) -> PeerCallbacks {
    let (raft_server, notice_server, snapshot_server) = (server.clone(), server.clone(), server.clone());
    let (registration_server, shards) = (server.clone(), server.clone());
    let services = (server.clone(), coordinators.clone(), pipelines.clone());
    let (audit_server, gateway_server) = (server.clone(), server.clone());
    let append_bytes = server.config().memory_budget(APPEND_BYTES_PER_SHARD * server.shards().len().max(4) as u64);
    PeerCallbacks {
        on_handshake_error: Box::new(move |host, error| {
            leat_node::listeners::audit_rejected_certificate(&audit_server.audit, host, error);
        }),
        append_budget: leat_node::peers::AppendBudget::new(append_bytes.max(APPEND_BYTES_PER_SHARD)),
        on_raft_message: Box::new(move |group, node_id, message, permit| {
            if let Some(partition) = raft_server.partition_of(group) {
                partition.record_sender(message.from, node_id);
                let message = Box::new(message);
                raft_server.shard(&partition).send_to(&partition, ReplicaCommand::Peer { message, permit });
            }
        }),
        on_snapshot_needed: Box::new(move |group, leader, first_index| {
            if let Some(partition) = notice_server.partition_of(group) {
                notice_server
                    .shard(&partition)
                    .send_to(&partition, ReplicaCommand::SnapshotNeeded { leader, first_index });
            }
        }),
        snapshot_source: Box::new(move |group, must_be_complete, reply| {
            let server = snapshot_server.clone();
            tokio::task::spawn_local(async move {
                // The peer may have disconnected.
                let _ = reply.send(server.snapshot(group, must_be_complete).await);
            });
        }),
        pool: server.pool.clone(),
        catch_up_throttle: server.catch_up_throttle.clone(),
        handle_call: Box::new(move |request| {
            if matches!(request.request, PeerRequest::Api(_)) {
                return handle_api_call(request);
            }
            let (server, coordinators, pipelines) = services.clone();
            tokio::task::spawn_local(async move { handle(&server, &coordinators, &pipelines, request).await });
        }),
        registered_directory_id: Box::new(move |node| {
            let image = registration_server.image();
            if image.is_fully_removed(node) {
                return Err(HandshakeError::Unregistered { node });
            }
            Ok(image.broker(node).and_then(|broker| Uuid::from_slice(&broker.directory_id).ok()))
        }),
        connect_client: Box::new(move |caller| gateway_server.connect_locally(caller)),
        run_on_shard: Box::new(move |shard, run| {
            let shards = shards.shards();
            shards[shard % shards.len()].send(Command::Run(run));
        }),
    }
}
