//! A proxy in front of a single broker that injects faults into one API: it closes the connection
//! before a request reaches the broker or before the response reaches the client, or it responds in
//! the broker's place. Metadata responses advertise the proxy as the broker, so that clients keep
//! using it. To test requests that exist only in transaction protocol version 1, it hides the newer
//! protocol from clients.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::{Buf as _, Bytes, BytesMut};
use leat_client::{ErrorCode, Str};
use leat_protocol::header::{RequestHeader, ResponseHeader, encode_request, encode_response};
use leat_protocol::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopicResult, ApiVersionsRequest, ApiVersionsResponse, FetchRequest, FetchResponse,
    FetchableTopicResponse, MetadataResponse, PartitionData,
};
use leat_protocol::wire::{Part, Reader};
use leat_protocol::{ApiKey, Message as _};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

/// The overrides of pending responses, by correlation id.
type Overrides = Arc<Mutex<HashMap<i32, Override>>>;

#[derive(Debug)]
enum Override {
    /// Rewrite a Metadata response of this version to advertise the proxy as every broker.
    Redirected(i16),
    /// Strip the cluster's features from an ApiVersions response of this version.
    WithoutFeatures(i16),
    Frame(Bytes),
    /// Close the connection.
    Close,
}

/// The fault to inject into a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The request never reaches the broker.
    RequestLost,
    /// The broker executes the request, but the response is lost.
    ResponseLost,
    /// Every `one_in`-th request fails, alternating between the two faults above.
    Breaks { one_in: u64 },
    /// Like `ResponseLost`, for the first request only.
    FirstResponseLost,
    /// The proxy rejects the request in the broker's place.
    Rejected(ErrorCode),
}

/// The fault configuration, and counts of the requests seen and broken.
#[derive(Debug)]
pub(crate) struct Faults {
    api: ApiKey,
    fault: Fault,
    suspended: AtomicBool,
    pub(crate) seen: AtomicU64,
    pub(crate) broken: AtomicU64,
}

impl Faults {
    /// The fault for the next request of the API, if any.
    fn next_fault(&self) -> Option<Fault> {
        let seen = self.seen.fetch_add(1, Ordering::Relaxed) + 1;
        let one_in = if let Fault::Breaks { one_in } = self.fault { one_in } else { 1 };
        let is_due = if self.fault == Fault::FirstResponseLost { seen == 1 } else { seen.is_multiple_of(one_in) };
        if self.suspended.load(Ordering::Relaxed) || !is_due {
            return None;
        }
        let broken = self.broken.fetch_add(1, Ordering::Relaxed) + 1;
        Some(match self.fault {
            Fault::Breaks { .. } if broken.is_multiple_of(2) => Fault::RequestLost,
            Fault::Breaks { .. } => Fault::ResponseLost,
            fault => fault,
        })
    }

    /// Suspends fault injection if true, and resumes it if false.
    pub(crate) fn suspend(&self, suspended: bool) {
        self.suspended.store(suspended, Ordering::Relaxed);
    }
}

/// Starts a proxy in front of `upstream` and returns its address.
pub(crate) async fn start(upstream: &str, api: ApiKey, fault: Fault) -> (String, Arc<Faults>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let [seen, broken] = [0; 2].map(AtomicU64::new);
    let faults = Arc::new(Faults { api, fault, suspended: AtomicBool::new(false), seen, broken });
    let (upstream, all) = (upstream.to_owned(), faults.clone());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let Ok(server) = TcpStream::connect(&upstream).await else { continue };
            let (from_client, to_client) = client.into_split();
            let (from_server, to_server) = server.into_split();
            let overrides = Overrides::default();
            let (request_overrides, faults) = (overrides.clone(), all.clone());
            tokio::spawn(async move {
                // When either direction ends, both connections close.
                let forward_requests = requests(from_client, to_server, request_overrides, &faults);
                let forward_responses = responses(from_server, to_client, overrides, address.port());
                tokio::select! {
                    _ = forward_requests => {}
                    _ = forward_responses => {}
                }
            });
        }
    });
    (address.to_string(), faults)
}

async fn requests(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    overrides: Overrides,
    faults: &Faults,
) -> io::Result<()> {
    loop {
        let frame = frame(&mut from).await?;
        let mut head = &frame[4..12];
        let (key, version, id) = (head.get_i16(), head.get_i16(), head.get_i32());
        if key == ApiKey::Metadata as i16 {
            overrides.lock().await.insert(id, Override::Redirected(version));
        }
        if key == ApiKey::ApiVersions as i16
            && [ApiKey::AddPartitionsToTxn, ApiKey::AddOffsetsToTxn].contains(&faults.api)
        {
            overrides.lock().await.insert(id, Override::WithoutFeatures(version));
        }
        match (key == faults.api as i16).then(|| faults.next_fault()).flatten() {
            None => to.write_all(&frame).await?,
            Some(Fault::Rejected(code)) => {
                overrides.lock().await.insert(id, Override::Frame(rejection(&frame, code)));
                // Send a harmless request instead, so that its response keeps the order.
                let header =
                    RequestHeader { api_key: ApiKey::ApiVersions as i16, correlation_id: id, ..Default::default() };
                to.write_all(&bytes(encode_request(&header, &ApiVersionsRequest::default()).unwrap())).await?;
            }
            Some(Fault::ResponseLost | Fault::FirstResponseLost) => {
                overrides.lock().await.insert(id, Override::Close);
                to.write_all(&frame).await?;
            }
            Some(Fault::RequestLost | Fault::Breaks { .. }) => return Ok(()),
        }
    }
}

async fn responses(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, overrides: Overrides, port: u16) -> io::Result<()> {
    loop {
        let frame = frame(&mut from).await?;
        let id = (&frame[4..8]).get_i32();
        match overrides.lock().await.remove(&id) {
            None => to.write_all(&frame).await?,
            Some(Override::Redirected(version)) => {
                to.write_all(&redirected(&frame, version, id, port)).await?;
            }
            Some(Override::WithoutFeatures(version)) => to.write_all(&without_features(&frame, version, id)).await?,
            Some(Override::Frame(frame)) => to.write_all(&frame).await?,
            Some(Override::Close) => return Ok(()),
        }
    }
}

/// Strips the features from an ApiVersions response. An unsupported version gets a version 0
/// response, which has none.
fn without_features(frame: &Bytes, version: i16, id: i32) -> Bytes {
    let mut reader = Reader::new(frame.slice(4..));
    ResponseHeader::decode(&mut reader, ApiKey::ApiVersions, version).unwrap();
    let Ok(mut response) = ApiVersionsResponse::decode(&mut reader, version) else { return frame.clone() };
    response.finalized_features.clear();
    bytes(encode_response(ApiKey::ApiVersions, version, id, &response).unwrap())
}

/// Rewrites a Metadata response to advertise this proxy as every broker.
pub(super) fn redirected(frame: &Bytes, version: i16, id: i32, port: u16) -> Bytes {
    let mut reader = Reader::new(frame.slice(4..));
    ResponseHeader::decode(&mut reader, ApiKey::Metadata, version).unwrap();
    let mut response = MetadataResponse::decode(&mut reader, version).unwrap();
    for broker in &mut response.brokers {
        broker.host = Str::from_static("127.0.0.1");
        broker.port = i32::from(port);
    }
    bytes(encode_response(ApiKey::Metadata, version, id, &response).unwrap())
}

/// Builds a response that rejects all partitions, or that rejects adding anything to a transaction.
fn rejection(frame: &Bytes, code: ErrorCode) -> Bytes {
    let mut reader = Reader::new(frame.slice(4..));
    let header = RequestHeader::decode(&mut reader).unwrap();
    let (version, id) = (header.api_version, header.correlation_id);
    let parts = match ApiKey::from_i16(header.api_key) {
        Some(api @ ApiKey::AddPartitionsToTxn) => {
            let request = AddPartitionsToTxnRequest::decode(&mut reader, version).unwrap();
            let rejected =
                |partition_index| AddPartitionsToTxnPartitionResult { partition_index, partition_error_code: code };
            let topics = request.v3_and_below_topics.into_iter().map(|topic| AddPartitionsToTxnTopicResult {
                name: topic.name,
                results_by_partition: topic.partitions.into_iter().map(rejected).collect(),
            });
            let results_by_topic_v3_and_below = topics.collect();
            let response = AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() };
            encode_response(api, version, id, &response)
        }
        Some(api @ ApiKey::AddOffsetsToTxn) => {
            encode_response(api, version, id, &AddOffsetsToTxnResponse { error_code: code, ..Default::default() })
        }
        Some(api @ ApiKey::Fetch) => {
            let request = FetchRequest::decode(&mut reader, version).unwrap();
            let rejected = |partition_index| PartitionData { partition_index, error_code: code, ..Default::default() };
            let topics = request.topics.into_iter().map(|topic| FetchableTopicResponse {
                topic_id: topic.topic_id,
                topic: topic.topic,
                partitions: topic.partitions.into_iter().map(|request| rejected(request.partition)).collect(),
            });
            encode_response(api, version, id, &FetchResponse { responses: topics.collect(), ..Default::default() })
        }
        api => panic!("cannot build an error response for {api:?}"),
    };
    bytes(parts.unwrap())
}

pub(super) fn bytes(parts: Vec<Part>) -> Bytes {
    let mut bytes = BytesMut::new();
    for part in parts {
        if let Part::Bytes(part) = part {
            bytes.extend_from_slice(&part);
        }
    }
    bytes.freeze()
}

/// Reads one frame, including its length prefix.
pub(super) async fn frame(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let size = from.read_u32().await?;
    let mut bytes = BytesMut::zeroed(size as usize + 4);
    bytes[..4].copy_from_slice(&size.to_be_bytes());
    from.read_exact(&mut bytes[4..]).await?;
    Ok(bytes.freeze())
}
