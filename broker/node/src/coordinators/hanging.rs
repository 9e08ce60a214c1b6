//! Scans the locally led partitions for open transactions that no coordinator will end, ends them, and
//! reports those that it cannot end. Age alone never ends one; see docs/internals/coordinators.md.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_cluster_api::{Problem, ProblemKind, Severity};
use leat_storage::GroupId;
use tokio::time::{sleep, timeout};

use super::Coordinators;
use super::lookup::Lookup;
use super::resolve::{self, LocalTransaction};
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
    pub async fn end_hanging_transactions(self: Arc<Self>) {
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
        let problem = coordinators.unknown_outcomes.problem(coordinators.server.node_id);
        coordinators.server.problems.set(ProblemKind::UnknownTransactionOutcomes, problem);
        if !ages.is_empty() {
            sleep(CHECK_BACKOFF).await;
        }
    }
}

/// Ends what no coordinator will end. Returns the topic of each overdue transaction that remains.
async fn check<'a>(coordinators: &Coordinators, partitions: &'a [Arc<Partition>], ages: &mut Ages) -> Vec<&'a str> {
    let (server, previous) = (&coordinators.server, std::mem::take(ages));
    let open = join_all(partitions.iter().map(|partition| watch(server, partition))).await.concat();
    if open.is_empty() {
        return Vec::new();
    }
    let lookup = Lookup::of(coordinators, open.iter().map(|(_, it)| it.open.producer_id).collect()).await;
    let ends = open.iter().map(async |&(partition, local)| {
        let Ok(resolution) = local.resolve(partition, &lookup) else { return false };
        let end = resolve::end(coordinators, partition, local, resolution, EndCondition::IfIdle);
        timeout(PARTITION_TIMEOUT, end).await == Ok(Ok(true))
    });
    let ended = join_all(ends).await;
    let (now, mut overdue) = (Instant::now(), Vec::new());
    for (&(partition, local), _) in open.iter().zip(ended).filter(|(_, has_ended)| !has_ended) {
        let key = (partition.group, local.open.first_offset);
        let mut age = previous.get(&key).copied().unwrap_or(Age { first_seen: now, overdue_since: None });
        let timeout_ms = lookup.get(local.open.producer_id).ok().flatten().map(|known| known.timeout_ms);
        let limit = timeout_ms.map(|ms| Duration::from_millis(ms.unsigned_abs().into()));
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
async fn watch<'a>(server: &Server, partition: &'a Arc<Partition>) -> Vec<(&'a Arc<Partition>, LocalTransaction)> {
    let inspection = server.shard(partition).inspect(partition, |replica| {
        let open = replica.producers().open_transactions();
        open.into_iter().map(|open| LocalTransaction::new(replica, open)).collect::<Vec<_>>()
    });
    let open = timeout(PARTITION_TIMEOUT, inspection).await.ok().flatten().unwrap_or_default();
    partition.gate.watch(partition.leader_epoch(), open.iter().map(|it| it.open.producer_id).collect());
    open.into_iter().map(|transaction| (partition, transaction)).collect()
}

fn report(server: &Server, topics: &[&str]) {
    server.metrics.hanging_transactions.set(i64::try_from(topics.len()).unwrap_or(i64::MAX));
    let problem = (!topics.is_empty()).then(|| Problem {
        severity: Severity::Critical,
        summary: format!("Broker {} leads partitions with hanging transactions", server.node_id),
        detail: "They are past their timeout, or their coordinator is unavailable. Pipelines, compaction and \
                 read_committed consumers stop at their first record."
            .to_owned(),
        remedy: "They end once every partition of __transaction_state has a leader that this broker can reach."
            .to_owned(),
        command: Some("leat transaction list --hanging".to_owned()),
        topics: BTreeSet::from_iter(topics).into_iter().map(|topic| (*topic).to_owned()).collect(),
        ..Problem::default()
    });
    server.problems.set(ProblemKind::HangingTransactions, problem);
}
