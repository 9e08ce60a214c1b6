//! Logs what recovering replicas are waiting for, and what an operator can do about it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use leat_replica::{Replica, WaitReason};
use leat_storage::{GroupId, some_of};
use tokio::sync::watch;

use leat_node::partition::Partition;
use leat_node::server::Server;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Number of checks before a wait is first logged, and between repeats.
const CHECKS_BEFORE_FIRST_LOG: u32 = 3;
const CHECKS_BETWEEN_LOGS: u32 = 30;

/// Maximum number of partitions named in one log line.
const LOGGED_NAMES_MAX: usize = 20;

/// Describes what a replica is waiting for; `None` unless it is recovering.
pub async fn reason(server: &Server, partition: &Arc<Partition>) -> Option<String> {
    let wait = server.shard(partition).inspect(partition, Replica::recovery_wait_reason).await??;
    let remedy = match partition.group {
        GroupId::METADATA => "see `leat broker recover`",
        _ => "`leat topic recover` continues without them",
    };
    Some(match wait {
        WaitReason::Reports(replicas) if replicas.is_empty() => format!(
            "waiting for the other brokers, which are listed in leat.cluster or the data directory and may \
             have newer data; start them, or if they are gone for good, remove them from leat.cluster or \
             {remedy}"
        ),
        WaitReason::Reports(replicas) => {
            let alive = server.peers.alive();
            let name = |id: u64| partition.node_of(id).map_or_else(|| format!("of replica {id}"), |it| it.to_string());
            let is_down = |id: &u64| partition.node_of(*id).is_none_or(|node| !alive.contains_key(&node));
            let brokers = replicas.iter().map(|id| name(*id)).collect::<Vec<_>>().join(", ");
            let advice = match replicas.iter().any(is_down) {
                true => format!("start them, or if they are lost for good, {remedy}"),
                false => "they are up, but are still starting or cannot open their logs".to_owned(),
            };
            format!(
                "waiting for brokers {brokers}, which may have acknowledged records that are missing here; {advice}"
            )
        }
        WaitReason::Leader => "waiting for the other replicas to elect a leader".to_owned(),
        WaitReason::Operator if partition.is_replicated() => format!(
            "a majority of the replicas has lost its logs, so acknowledged records may be gone; bring their data \
             directories back, or else {remedy}"
        ),
        WaitReason::Operator => {
            "the only replica has lost its log; stop the broker and restore the partition's directory, or \
             restart at offset 0 with `leat topic recover --allow-empty`"
                .to_owned()
        }
        WaitReason::Entries => "catching up with the leader".to_owned(),
    })
}

/// Logs the reasons while any replica is recovering, until `stop` is set.
pub async fn run(server: Arc<Server>, mut stop: watch::Receiver<bool>) {
    let mut checks = 0;
    loop {
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        let is_recovering = server.metrics.recovering_replicas.get() > 0;
        if !is_recovering && checks >= CHECKS_BEFORE_FIRST_LOG {
            tracing::info!("no replica is recovering any longer");
        }
        checks = if is_recovering { checks + 1 } else { 0 };
        if checks % CHECKS_BETWEEN_LOGS == CHECKS_BEFORE_FIRST_LOG {
            log_wait_reasons(&server).await;
        }
    }
}

async fn log_wait_reasons(server: &Server) {
    let mut by_reason: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let partitions = server.partitions.all().into_iter().chain([server.metadata.clone()]);
    for partition in partitions.filter(|partition| partition.is_recovering()) {
        if let Some(reason) = reason(server, &partition).await {
            by_reason.entry(reason).or_default().push(partition.dir_name());
        }
    }
    for (reason, names) in by_reason {
        let partitions = some_of(names.iter().map(String::as_str), LOGGED_NAMES_MAX);
        tracing::warn!(%partitions, %reason, "replicas that may have lost data are not participating yet");
    }
}
