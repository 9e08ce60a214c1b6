//! A Kafka cluster with one topic, one transactional id and one group. It does no I/O, all brokers
//! have current metadata, and no write is ever lost.

mod classic_group;
mod consumer_group;
mod group;
mod partition;
mod transaction;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leat_protocol::header::{RequestHeader, encode_response};
use leat_protocol::messages::api_versions::*;
use leat_protocol::messages::delete_topics::*;
use leat_protocol::messages::metadata::*;
use leat_protocol::messages::{FindCoordinatorResponse, SaslAuthenticateResponse, SaslHandshakeResponse};
use leat_protocol::wire::{Part, Reader};
use leat_protocol::{ApiKey, ErrorCode, Message, Uuid};

use super::{BROKERS, Fault, PARTITIONS, TOPIC};
pub(super) use consumer_group::SESSION_TIMEOUT;
use group::Group;
use partition::Partition;
use transaction::TransactionalId;
pub(super) use transaction::Writes;

/// The lifetime of a SASL session.
pub(super) const SESSION_LIFETIME: Duration = Duration::from_secs(60);
const HOST: &str = "127.0.0.1";

/// The context of a request.
#[derive(Clone, Copy)]
pub(super) struct Call {
    pub(super) node: usize,
    pub(super) api: ApiKey,
    pub(super) fault: Option<Fault>,
    /// Whether the model has seen this request, and had no response yet.
    pub(super) is_held: bool,
}

#[derive(Default)]
pub(super) struct Model {
    /// `None` if the topic is deleted.
    pub(super) topic_id: Option<Uuid>,
    pub(super) partitions: Vec<Partition>,
    /// The broker that coordinates the group and the transactional id.
    pub(super) coordinator: usize,
    pub(super) is_transaction_v2: bool,
    pub(super) denies_reads: bool,
    /// The committed transactions that wrote anything.
    pub(super) commits: Vec<Writes>,
    pub(super) coverage: BTreeSet<&'static str>,
    pub(super) group: Group,
    pub(super) offsets: BTreeMap<i32, i64>,
    transactional_id: TransactionalId,
    last_producer_id: i64,
}

impl Model {
    pub(super) fn new() -> Self {
        let partitions = (0..PARTITIONS as usize).map(Partition::new).collect();
        Self { topic_id: Some(Uuid::from_u128(100)), partitions, ..Self::default() }
    }

    /// Returns the response's frame, and how long the broker holds it back. `None` if the request
    /// waits for other members.
    pub(super) fn handle(
        &mut self,
        call: Call,
        header: &RequestHeader,
        mut body: Reader,
    ) -> Option<(Vec<u8>, Duration)> {
        let client_id = &header.client_id.clone().unwrap_or_default();
        let mut wait = Duration::ZERO;
        // Rows of `API maximum_version: |request| response`.
        macro_rules! serve {
            ($($api:ident $max:literal: $(|$request:ident|)? $response:block)*) => {
                match call.api {
                    ApiKey::ApiVersions => encode(call.api, header, &self.api_versions(&[$((ApiKey::$api, $max)),*])),
                    $(ApiKey::$api => {
                        $(let $request = Message::decode(&mut body, header.api_version).unwrap();)?
                        encode(call.api, header, &$response)
                    })*
                    api => panic!("{api} is not advertised"),
                }
            };
        }
        let frame = serve! {
            Metadata 12: { self.metadata() }
            FindCoordinator 3: { self.find_coordinator() }
            DeleteTopics 6: |request| { self.delete_topics(request) }
            Produce 13: |request| { self.produce(call, request) }
            Fetch 11: |request| { self.fetch(request, &mut wait) }
            ListOffsets 7: |request| { self.list_offsets(request) }
            OffsetForLeaderEpoch 4: |request| { self.offset_for_leader_epoch(call, request) }
            InitProducerId 5: |request| { self.init_producer_id(call, request) }
            AddPartitionsToTxn 3: |request| { self.add_partitions_to_txn(call, request) }
            AddOffsetsToTxn 4: |request| { self.add_offsets_to_txn(call, request) }
            TxnOffsetCommit 5: |request| { self.txn_offset_commit(call, request) }
            EndTxn 5: |request| { self.end_txn(call, request) }
            JoinGroup 5: |request| { self.join(call, client_id, request)? }
            SyncGroup 3: |request| { self.sync(call, request)? }
            Heartbeat 3: |request| { self.heartbeat(call, request) }
            LeaveGroup 3: |request| { self.leave(call, request) }
            ConsumerGroupHeartbeat 1: |request| { self.consumer_heartbeat(call, client_id, request) }
            OffsetCommit 9: |request| { self.offset_commit(call, client_id, request) }
            OffsetFetch 7: |request| { self.offset_fetch(call, request) }
            SaslHandshake 1: { SaslHandshakeResponse::default() }
            SaslAuthenticate 2: { authenticate() }
        };
        Some((frame, wait))
    }

    fn api_versions(&self, apis: &[(ApiKey, i16)]) -> ApiVersionsResponse {
        let range = |&(api, max_version)| ApiVersion { api_key: api as i16, min_version: 0, max_version };
        let level = if self.is_transaction_v2 { 2 } else { 1 };
        let feature = FinalizedFeatureKey {
            name: "transaction.version".into(),
            max_version_level: level,
            min_version_level: level,
        };
        let api_keys = apis.iter().map(range).collect();
        ApiVersionsResponse { api_keys, finalized_features: vec![feature], ..Default::default() }
    }

    fn metadata(&self) -> MetadataResponse {
        let broker = |node_id| MetadataResponseBroker { node_id, host: HOST.into(), port: node_id + 1, rack: None };
        let partitions =
            self.partitions.iter().zip(0..).map(|(partition, partition_index)| MetadataResponsePartition {
                partition_index,
                leader_id: partition.leader as i32,
                leader_epoch: partition.leader_epoch,
                ..Default::default()
            });
        let topic = self.topic_id.map(|topic_id| MetadataResponseTopic {
            name: Some(TOPIC.into()),
            topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        });
        let brokers = (0..BROKERS.len() as i32).map(broker).collect();
        MetadataResponse { brokers, topics: topic.into_iter().collect(), ..Default::default() }
    }

    fn find_coordinator(&self) -> FindCoordinatorResponse {
        let node_id = self.coordinator as i32;
        FindCoordinatorResponse { node_id, host: HOST.into(), port: node_id + 1, ..Default::default() }
    }

    fn delete_topics(&mut self, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
        let delete = |DeleteTopicState { name, topic_id }| {
            let (name, topic_id, error_code) =
                match self.topic_id.take_if(|id| *id == topic_id || name.as_deref() == Some(TOPIC)) {
                    Some(id) => (Some(TOPIC.into()), id, ErrorCode::NONE),
                    None if name.is_some() => (name, topic_id, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
                    None => (name, topic_id, ErrorCode::UNKNOWN_TOPIC_ID),
                };
            DeletableTopicResult { name, topic_id, error_code, error_message: None }
        };
        DeleteTopicsResponse { responses: request.topics.into_iter().map(delete).collect(), ..Default::default() }
    }
}

fn authenticate() -> SaslAuthenticateResponse {
    SaslAuthenticateResponse { session_lifetime_ms: SESSION_LIFETIME.as_millis() as i64, ..Default::default() }
}

fn encode(api: ApiKey, header: &RequestHeader, response: &impl Message) -> Vec<u8> {
    let mut frame = Vec::new();
    for part in encode_response(api, header.api_version, header.correlation_id, response).unwrap() {
        let Part::Bytes(bytes) = part else { panic!("the model has no files") };
        frame.extend_from_slice(&bytes);
    }
    frame
}
