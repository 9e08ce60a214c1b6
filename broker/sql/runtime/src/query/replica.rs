//! Chooses the replica for a read, and runs the read there: on the scheduler's threads, never on
//! those that serve consumers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_formats::schema::Schemas;
use leat_metadata::ApiError;
use leat_node::partition::{NO_LEADER, Partition, State};
use leat_node::server::Server;
use leat_protocol::ErrorCode;
use leat_replica::is_rollback;
use leat_storage::GroupId;
use leat_values::guard;
use prost::Message;

use super::key_index::KeyIndexes;
use super::pruning::PruningCaches;
use super::{Operation, READ_BYTES_MAX, Request, peer_account, send};
use crate::account::{Account, Reservation};
use crate::scheduler::{Interrupted, Priority};
use crate::{Error, Pipelines, log, tables};

/// How long a query waits for a partition when it starts, and how long a bounded one does later.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const OUTAGE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// How long a replica may take to catch up before the leader is tried.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(20);

/// How long a live leader may take for a read. Reads have a low priority, and a retry starts over.
pub(super) const PEER_TIMEOUT: Duration = Duration::from_secs(120);

/// How often a pending read checks that its broker is still the leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The memory of all key indexes on a broker with ample memory.
const INDEX_BYTES_MAX: u64 = 1 << 30;

const SMALL_READ_BYTES: u64 = 16 << 10;

/// What a replica needs to serve a read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Precondition {
    /// It has the records before this offset.
    pub(super) offset: i64,
    /// Its log has lost nothing since this term; 0 before the first read.
    pub(super) term: u64,
    /// It has waited briefly for the transactions that are open before the offset.
    pub(super) awaits_transactions: bool,
}

/// What a read uses on the broker of its replica.
#[derive(Debug)]
pub(super) struct Replica {
    pub(super) partition: Arc<Partition>,
    pub(super) key_indexes: Arc<KeyIndexes>,
    pub(super) pruning_caches: Arc<PruningCaches>,
    pub(super) index_bytes_max: usize,
    pub(super) schemas: Schemas,
}

/// A short read of one partition.
pub(super) trait Read: Clone + Send + Sync + 'static {
    type Response: Message + Default + 'static;

    fn into_operation(self) -> Operation;

    fn precondition(&self) -> Precondition;

    /// Whether the read follows the end of the log, which a follower may not have.
    fn needs_leader(&self) -> bool {
        false
    }

    /// The response, if it needs neither the disk nor much time.
    fn read_cached(&self, _partition: &Partition, _key_indexes: &KeyIndexes) -> Option<Self::Response> {
        None
    }

    /// Blocks on the disk.
    fn read(&self, replica: &Replica) -> Result<Self::Response, Error>;
}

/// Whether a replica's lack of entries means that there are none.
pub(super) fn knows_tail(partition: &Partition) -> bool {
    partition.state() == State::Open && partition.is_local_leader()
}

/// Whether a replica is expected to follow its leader closely.
fn is_current(partition: &Partition) -> bool {
    let is_impaired = partition.is_reassigning() || partition.is_recovering() || partition.is_disk_full();
    partition.state() == State::Open
        && (partition.is_local_leader() || (partition.leader().0 != NO_LEADER && !is_impaired))
}

/// Whether an error ends with an election or a move.
pub(super) fn is_transient(error: &Error) -> bool {
    // The second code is that of an unreachable broker.
    matches!(error, Error::Api(it) if [ErrorCode::NOT_LEADER_OR_FOLLOWER, ErrorCode::NOT_CONTROLLER].contains(&it.code))
}

pub(crate) fn unavailable(reason: &str) -> Error {
    ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, reason).into()
}

/// Names the partition in an error.
pub(super) fn cannot_read(topic: &str, group: GroupId, reason: Error) -> Error {
    reason.in_partition(topic, group.partition)
}

/// Runs a read that decompresses batches. One that is too large fails this read, and not its account,
/// which may be shared.
fn with_memory_limit<T>(bytes_max: u64, read: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    guard::run_with_limit(bytes_max as usize, read).map_err(|_| {
        let message = format!("a batch has more than {bytes_max} bytes when decompressed: raise leat.memory.bytes");
        ApiError::new(ErrorCode::THROTTLING_QUOTA_EXCEEDED, message)
    })?
}

/// Waits for the memory of a read. One that is probably small does not queue behind scans.
pub(super) async fn reserve(account: &Arc<Account>, is_small: bool) -> Result<Reservation, ApiError> {
    let reservation = account.reserve(if is_small { SMALL_READ_BYTES } else { READ_BYTES_MAX.into() }).await;
    reservation.map_err(|cancellation| ApiError::new(ErrorCode::THROTTLING_QUOTA_EXCEEDED, cancellation.0))
}

/// Makes one attempt. Returns the response, and the node that has served it.
pub(super) async fn read<R: Read>(
    pipelines: &Pipelines,
    account: &Arc<Account>,
    group: GroupId,
    request: &R,
) -> Result<(R::Response, i32), Error> {
    let server = &pipelines.server;
    if server.image().topic_by_id(group.topic_id).is_none() {
        return Err(ApiError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "the topic was deleted").into());
    }
    let local = open(server, group).await;
    let leader = server.leader_of(group).map(|it| it.leader).filter(|node| ![NO_LEADER, server.node_id].contains(node));
    let has_alternative = leader.is_some();
    if let Some(partition) = local.filter(|it| !has_alternative || (is_current(it) && !request.needs_leader())) {
        match serve(pipelines, account, partition, request, |response| response).await {
            Err(error) if has_alternative && !error.is_remote() => {}
            result => return Ok((result?, server.node_id)),
        }
    }
    let leader = leader.ok_or_else(|| unavailable("it has no leader"))?;
    let request = Request { group: Some(group.into()), operation: Some(request.clone().into_operation()) };
    let mut response = std::pin::pin!(send::<R::Response>(server, leader, request));
    while server.leader_of(group).is_some_and(|it| it.leader == leader) {
        if let Ok(result) = tokio::time::timeout(LEADER_CHECK_INTERVAL, response.as_mut()).await {
            return Ok((result?, leader));
        }
    }
    Err(unavailable("its leader has changed or is unreachable"))
}

/// Like [`read`], but waits out elections and moves.
pub(super) async fn read_with_retry<R: Read>(
    pipelines: &Pipelines,
    account: &Arc<Account>,
    group: GroupId,
    request: &R,
) -> Result<R::Response, Error> {
    let mut failed_at: Option<Instant> = None;
    loop {
        match read(pipelines, account, group, request).await {
            Err(error) if is_transient(&error) && failed_at.is_none_or(|at| at.elapsed() < OUTAGE_TIMEOUT) => {
                failed_at.get_or_insert_with(Instant::now);
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            result => return Ok(result?.0),
        }
    }
}

/// An encoded response, which is charged for as long as it is in memory.
struct ResponseBody {
    bytes: Vec<u8>,
    _memory: Reservation,
}

impl AsRef<[u8]> for ResponseBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Serves the read of another broker, and encodes the response.
pub(super) async fn handle<R: Read>(pipelines: &Pipelines, group: GroupId, request: R) -> Result<Bytes, ApiError> {
    let result = match open(&pipelines.server, group).await.filter(|partition| partition.is_local_leader()) {
        Some(partition) => {
            let account = peer_account(pipelines);
            let respond = async {
                let mut memory = account.reserve_for_peer(READ_BYTES_MAX.into()).await;
                let bytes: Vec<u8> =
                    serve(pipelines, &account, partition, &request, |it: R::Response| it.encode_to_vec()).await?;
                memory.set(bytes.len() as u64);
                Ok::<_, Error>(Bytes::from_owner(ResponseBody { bytes, _memory: memory }))
            };
            let result = tokio::time::timeout(PEER_TIMEOUT, respond).await;
            result.unwrap_or_else(|_| Err(unavailable("its leader is busy")))
        }
        None => Err(unavailable("its leader has changed")),
    };
    result.map_err(|error| match error {
        Error::Api(error) => error,
        other => ApiError::new(ErrorCode::KAFKA_STORAGE_ERROR, other.to_string()),
    })
}

async fn open(server: &Server, group: GroupId) -> Option<Arc<Partition>> {
    let partition = server.partition_of(group)?;
    server.shard(&partition).open(&partition).await;
    (partition.state() == State::Open).then_some(partition)
}

/// `finish` runs on the thread of the read.
async fn serve<R: Read, T: Send + 'static>(
    pipelines: &Pipelines,
    account: &Arc<Account>,
    partition: Arc<Partition>,
    request: &R,
    finish: fn(R::Response) -> T,
) -> Result<T, Error> {
    let log_id = partition.log_id();
    meet(&pipelines.server, &partition, request.precondition()).await?;
    if let Some(response) = request.read_cached(&partition, &pipelines.queries.key_indexes) {
        return Ok(finish(response));
    }
    let replica = Replica {
        partition: partition.clone(),
        key_indexes: pipelines.queries.key_indexes.clone(),
        pruning_caches: pipelines.queries.pruning_caches.clone(),
        index_bytes_max: (pipelines.memory.limit_bytes() / 2).min(INDEX_BYTES_MAX) as usize,
        schemas: pipelines.schemas.clone(),
    };
    let (request, replica) = (request.clone(), Arc::new(replica));
    let bytes_max = pipelines.memory.limit_bytes();
    let read = move || with_memory_limit(bytes_max, || request.read(&replica)).map(finish);
    let attempt = pipelines.scheduler.run(account, Priority::Normal, read.clone()).await;
    let result = match attempt {
        Ok(attempt) => log::finish_remotely(attempt, read).await,
        Err(panic @ Interrupted::Panicked(_)) => {
            Err(ApiError::new(ErrorCode::UNKNOWN_SERVER_ERROR, panic.to_string()).into())
        }
        Err(reason) => Err(unavailable(&reason.to_string())),
    };
    // A log that was closed meanwhile may have looked empty.
    let is_same_log = partition.state() == State::Open && partition.log_id() == log_id;
    if is_same_log { result } else { Err(unavailable("its replica was closed")) }
}

async fn meet(server: &Server, partition: &Arc<Partition>, precondition: Precondition) -> Result<(), Error> {
    let Precondition { offset, term, awaits_transactions } = precondition;
    if term > 0 && is_rollback(term, last_term(partition)) {
        let message = "it was restored or recovered, and may have lost records that the query has read; run the \
                       query again";
        return Err(ApiError::new(ErrorCode::OFFSET_OUT_OF_RANGE, message).into());
    }
    let caught_up = tokio::time::timeout(CATCH_UP_TIMEOUT, tables::wait_for_offset(partition, offset)).await;
    caught_up.map_err(|_| unavailable(&format!("no reachable replica has reached offset {offset}")))?;
    if awaits_transactions {
        tables::wait_for_transactions(partition, offset).await;
        // A read that ended there could return some rows of a committed statement without the others.
        if tables::has_open_insert(server, partition, offset).await {
            return Err(unavailable("the transaction of an INSERT is still open; see `leat transaction list`"));
        }
    }
    Ok(())
}

/// The term of a replica's log. A sole voter writes nothing in its term until the first record.
pub(super) fn last_term(partition: &Partition) -> u64 {
    let led_term = if partition.is_ready_leader() { u64::try_from(partition.leader_epoch()).unwrap_or(0) } else { 0 };
    partition.reader().map_or(0, |reader| reader.last_entry().1).max(led_term)
}
