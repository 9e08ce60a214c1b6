//! The keys of a cluster without `leat.connector.secret.key`. They never enter the metadata, which
//! restore points contain. An id is a hash of its key, so brokers need not agree on one.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use leat_connector_api::{Error, Result};
use leat_metadata::{ApiError, Image};
use leat_node::peers::{PeerRequest, PeerResponse};
use leat_node::server::Server;
use leat_protocol::ErrorCode;
use leat_storage::connector_keys::{self, Key};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};

use crate::Pipelines;

/// Stands for `leat.connector.secret.key`.
pub(super) const CONFIGURED_ID: u64 = 0;

const RETRY_INTERVAL_MIN: Duration = Duration::from_millis(100);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// How long a request is repeated, since a broker that has just started may not be connected yet.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

type PeerResult = std::result::Result<PeerResponse, ApiError>;

/// A key that most brokers have stored, and its id.
pub(super) async fn durable(pipelines: &Pipelines) -> Result<(u64, Key)> {
    let key = load(pipelines).await?.first().copied().map_or_else(random_bytes, Ok)?;
    store(pipelines, key).await?;
    let mut responses = broadcast(&pipelines.server, PeerRequest::StoreConnectorKey(Bytes::copy_from_slice(&key)));
    let mut missing = responses.len().div_ceil(2);
    while missing > 0 {
        let response = responses.next().await.ok_or_else(|| {
            Error::transient("the key for secrets could not be stored on most brokers; try again when they are up")
        })?;
        missing -= usize::from(response.is_ok());
    }
    Ok((id_of(&key), key))
}

/// `None` if no broker has the key.
pub(super) async fn find(pipelines: &Pipelines, id: u64) -> Result<Option<Key>> {
    if let Some(key) = find_local(pipelines, id).await? {
        return Ok(Some(key));
    }
    let (mut responses, mut result) = (broadcast(&pipelines.server, PeerRequest::ConnectorKey(id)), Ok(None));
    while let Some(response) = responses.next().await {
        match response.map(|response| Key::try_from(&response.body[..])) {
            Ok(Ok(key)) if id_of(&key) == id => return store(pipelines, key).await.map(|()| Some(key)),
            Ok(_) => {}
            Err(_) => {
                let message =
                    "no reachable broker has the key of the secrets; start the others, or set the secrets again";
                result = Err(Error::transient(message));
            }
        }
    }
    result
}

/// Fetches every key that is in use, so that it outlives the brokers that stored it first. Runs until
/// the broker stops.
pub(crate) async fn replicate(pipelines: &Pipelines) {
    let (mut changes, mut stored) = (pipelines.server.applied(), BTreeSet::from([CONFIGURED_ID]));
    let mut retry_interval = RETRY_INTERVAL_MIN;
    loop {
        changes.mark_unchanged();
        let used = used_ids(&pipelines.server.image());
        for id in &used - &stored {
            // A connector that needs the key reports the error.
            if matches!(find(pipelines, id).await, Ok(Some(_))) {
                stored.insert(id);
            }
        }
        if !used.is_subset(&stored) {
            tokio::time::sleep(retry_interval).await;
            retry_interval = (retry_interval * 2).min(RETRY_INTERVAL_MAX);
        } else if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Handles [`PeerRequest::ConnectorKey`].
pub async fn handle_fetch(pipelines: &Pipelines, id: u64) -> PeerResult {
    let key = find_local(pipelines, id).await.map_err(peer_error)?;
    Ok(PeerResponse { index: 0, body: key.map(|key| Bytes::copy_from_slice(&key)).unwrap_or_default() })
}

/// Handles [`PeerRequest::StoreConnectorKey`].
pub async fn handle_store(pipelines: &Pipelines, key: &[u8]) -> PeerResult {
    let key = Key::try_from(key).map_err(|_| ApiError::from(ErrorCode::INVALID_REQUEST))?;
    store(pipelines, key).await.map(|()| PeerResponse::default()).map_err(peer_error)
}

pub(super) fn random_bytes() -> Result<[u8; 32]> {
    let mut bytes = [0; 32];
    SystemRandom::new().fill(&mut bytes).map_err(|_| Error::transient("the system provides no random numbers"))?;
    Ok(bytes)
}

fn id_of(key: &Key) -> u64 {
    digest(&SHA256, key).as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes) | 1
}

fn used_ids(image: &Image) -> BTreeSet<u64> {
    let dropped = image.connectors().filter_map(|it| it.dropped_connection.as_ref()).map(|it| &it.options);
    let options = image.connections().map(|it| &it.options).chain(image.connectors().map(|it| &it.options));
    let options = options.chain(image.mirrors().map(|it| &it.properties));
    options.chain(dropped).flat_map(|options| options.secrets.values()).map(|secret| secret.key_id).collect()
}

fn broadcast(server: &Server, request: PeerRequest) -> FuturesUnordered<impl Future<Output = PeerResult>> {
    let image = server.image();
    let others = image.brokers().map(|broker| broker.node_id).filter(|node| *node != server.node_id);
    others.map(|node| request_from(server, node, request.clone())).collect()
}

async fn request_from(server: &Server, node: i32, request: PeerRequest) -> PeerResult {
    let started_at = Instant::now();
    loop {
        let result = server.peers.request(node, request.clone()).await;
        if result.is_ok() || started_at.elapsed() >= CONNECT_TIMEOUT {
            return result;
        }
        tokio::time::sleep(RETRY_INTERVAL_MIN).await;
    }
}

async fn find_local(pipelines: &Pipelines, id: u64) -> Result<Option<Key>> {
    Ok(load(pipelines).await?.into_iter().find(|key| id_of(key) == id))
}

async fn load(pipelines: &Pipelines) -> Result<Vec<Key>> {
    disk_result(pipelines.server.run_blocking(|server| connector_keys::load(&server.env, &server.directory)).await)
}

async fn store(pipelines: &Pipelines, key: Key) -> Result<()> {
    let lock = pipelines.connectors.key_file_lock.clone();
    let add = move |server: &Server| {
        let _guard = lock.lock();
        connector_keys::add(&server.env, &server.directory, key)
    };
    disk_result(pipelines.server.run_blocking(add).await)
}

fn disk_result<T>(result: Option<leat_storage::Result<T>>) -> Result<T> {
    let result = result.ok_or_else(|| Error::transient("the broker is stopping"))?;
    result.map_err(|error| Error::Transient(format!("the keys for secrets are unavailable: {error}")))
}

fn peer_error(error: Error) -> ApiError {
    ApiError::new(ErrorCode::KAFKA_STORAGE_ERROR, error.to_string())
}
