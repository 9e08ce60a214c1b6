//! Aborts the transactions that are open in a locally led partition and that no coordinator will
//! end, and reports those that it cannot abort. Age alone never aborts a transaction; see
//! docs/internals/coordinators.md.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_cluster_api::{Problem, ProblemKind, Severity};
use leat_coordinator::transactions::Producer;
use leat_protocol::ErrorCode;
use leat_protocol::records::Marker;
use leat_replica::producers::OpenTransaction;
use leat_storage::GroupId;
use tokio::time::{sleep, timeout};

use super::Coordinators;
use super::lookup::Lookup;
use super::markers::write_local_marker_if;
use crate::partition::{EndCondition, Partition, State};
use crate::server::Server;

/// A partition is checked if two successive scans find the same earliest open transaction.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a check, which queries all coordinators.
const CHECK_BACKOFF: Duration = Duration::from_secs(4);

/// How long a check waits for one partition.
const PARTITION_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a transaction is overdue or without a coordinator before it is reported. A failover
/// takes less.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// A partition, and the first offset of a transaction in it.
type TransactionKey = (GroupId, i64);

type Ages = HashMap<TransactionKey, Age>;

#[derive(Clone, Copy)]
struct Age {
    first_seen: Instant,
    /// Since when it has been past its timeout, or without a coordinator.
    overdue_since: Option<Instant>,
}

impl Coordinators {
    /// Runs until the broker stops.
    pub async fn abort_hanging_transactions(self: Arc<Self>) {
        let mut stop = self.server.stopping.subscribe();
        tokio::select! {
            () = scan_periodically(&self) => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }
}

async fn scan_periodically(coordinators: &Coordinators) {
    let (mut earliest, mut ages) = (HashSet::<TransactionKey>::new(), Ages::new());
    let key = |partition: &Arc<Partition>| (partition.group, partition.first_unstable_offset());
    loop {
        sleep(SCAN_INTERVAL).await;
        let mut partitions = coordinators.server.partitions.all();
        partitions
            .retain(|it| it.first_unstable_offset() < i64::MAX && it.state() == State::Open && it.is_ready_leader());
        let previous = std::mem::replace(&mut earliest, partitions.iter().map(key).collect());
        partitions.retain(|partition| previous.contains(&key(partition)));
        report(&coordinators.server, &check(coordinators, &partitions, &mut ages).await);
        if !ages.is_empty() {
            sleep(CHECK_BACKOFF).await;
        }
    }
}

/// Aborts what no coordinator knows. Returns the topic of each overdue transaction that remains.
async fn check<'a>(coordinators: &Coordinators, partitions: &'a [Arc<Partition>], ages: &mut Ages) -> Vec<&'a str> {
    let (server, previous) = (&coordinators.server, std::mem::take(ages));
    let open = join_all(partitions.iter().map(|partition| watch(server, partition))).await.concat();
    if open.is_empty() {
        return Vec::new();
    }
    let lookup = Lookup::of(coordinators, open.iter().map(|(_, it)| it.producer_id).collect()).await;
    let aborts = open.iter().map(async |&(partition, transaction)| {
        lookup.error.is_none()
            && lookup.timeout(transaction.producer_id, partition).is_none()
            && timeout(PARTITION_TIMEOUT, abort_if_unchanged(coordinators, partition, transaction)).await == Ok(true)
    });
    let aborted = join_all(aborts).await;
    // Below the feature level of lookups, only the longest possible timeout is known.
    let timeout_max = Duration::from_millis(server.config().transaction_max_timeout_ms.unsigned_abs().into());
    let assumed_timeout = (lookup.error == Some(ErrorCode::UNSUPPORTED_VERSION)).then_some(timeout_max);
    let (now, mut overdue) = (Instant::now(), Vec::new());
    for (&(partition, transaction), _) in open.iter().zip(aborted).filter(|(_, is_aborted)| !is_aborted) {
        let key = (partition.group, transaction.first_offset);
        let mut age = previous.get(&key).copied().unwrap_or(Age { first_seen: now, overdue_since: None });
        let limit = lookup.timeout(transaction.producer_id, partition).or(assumed_timeout);
        let is_overdue = limit.is_none_or(|limit| now - age.first_seen > limit);
        age.overdue_since = is_overdue.then_some(age.overdue_since.unwrap_or(now));
        if age.overdue_since.is_some_and(|since| now - since >= GRACE_PERIOD) {
            overdue.push(&*partition.topic);
        }
        ages.insert(key, age);
    }
    overdue
}

/// Returns a partition's open transactions, and has its gate watch their producers.
async fn watch<'a>(server: &Server, partition: &'a Arc<Partition>) -> Vec<(&'a Arc<Partition>, OpenTransaction)> {
    let inspection = server.shard(partition).inspect(partition, |replica| replica.producers().open_transactions());
    let open = timeout(PARTITION_TIMEOUT, inspection).await.ok().flatten().unwrap_or_default();
    partition.gate.watch(partition.leader_epoch(), open.iter().map(|it| it.producer_id).collect());
    open.into_iter().map(|transaction| (partition, transaction)).collect()
}

/// No coordinator knows a transaction that has just ended either. But then its marker was written
/// before the lookup, and a confirmed leader has it.
async fn abort_if_unchanged(coordinators: &Coordinators, partition: &Arc<Partition>, open: OpenTransaction) -> bool {
    let server = &coordinators.server;
    server.local_read_index(partition.group).await.is_ok()
        && open_transaction(server, partition, open.producer_id).await == Some(open)
        && abort(coordinators, partition, open, EndCondition::IfIdle).await.is_ok()
}

/// Aborts a transaction that is open in an earlier epoch of a verified producer. A coordinator opens
/// a transaction only after all markers of the previous one, so it will not end that one.
pub(super) async fn abort_earlier_epoch(
    coordinators: &Coordinators,
    partition: &Arc<Partition>,
    producer: Producer,
) -> Result<(), ErrorCode> {
    if partition.state() == State::Open && partition.first_unstable_offset() == i64::MAX {
        return Ok(());
    }
    match open_transaction(&coordinators.server, partition, producer.id).await {
        Some(open) if open.epoch < producer.epoch => abort(coordinators, partition, open, EndCondition::Always).await,
        _ => Ok(()),
    }
}

async fn open_transaction(server: &Server, partition: &Arc<Partition>, producer_id: i64) -> Option<OpenTransaction> {
    server.open_for_request(partition).await.ok()?;
    server.shard(partition).inspect(partition, move |replica| replica.producers().open_transaction(producer_id)).await?
}

/// The marker has the next epoch. It thus fences the producer, which could otherwise commit the
/// rest of the transaction, and cannot end a transaction of a later epoch.
async fn abort(
    coordinators: &Coordinators,
    partition: &Partition,
    open: OpenTransaction,
    condition: EndCondition,
) -> Result<(), ErrorCode> {
    let OpenTransaction { producer_id, epoch, first_offset, coordinator_epoch } = open;
    let producer = Producer { id: producer_id, epoch: epoch.saturating_add(1) };
    let marker = Marker { committed: false, coordinator_epoch: coordinator_epoch.max(0) };
    let result = write_local_marker_if(coordinators, partition.group, producer, marker, true, condition).await;
    result.map_err(|error| error.code)?;
    coordinators.server.metrics.hanging_transactions_aborted.inc();
    let partition = partition.dir_name();
    tracing::warn!(%partition, producer_id, epoch, first_offset, "aborted a transaction that no coordinator knows; it may have committed in other partitions");
    Ok(())
}

fn report(server: &Server, topics: &[&str]) {
    server.metrics.hanging_transactions.set(i64::try_from(topics.len()).unwrap_or(i64::MAX));
    let problem = (!topics.is_empty()).then(|| Problem {
        severity: Severity::Critical,
        summary: format!("Broker {} leads partitions with hanging transactions", server.node_id),
        detail: "They are past their timeout, or their coordinator is unavailable. Pipelines, compaction and \
                 read_committed consumers stop at their first record."
            .to_owned(),
        remedy: "They end once every partition of __transaction_state has a leader that this broker can reach. Below \
                 feature level 5, abort those that no coordinator knows."
            .to_owned(),
        command: Some("leat transaction list --hanging".to_owned()),
        topics: BTreeSet::from_iter(topics).into_iter().map(|topic| (*topic).to_owned()).collect(),
        ..Problem::default()
    });
    server.problems.set(ProblemKind::HangingTransactions, problem);
}
