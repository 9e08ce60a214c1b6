//! `leat cluster restart`: a rolling restart, so that a replicated cluster stays available.

use std::time::{Duration, Instant};

use leat_client::Admin;
use leat_metadata::SERVING_LEVEL_MIN;

use super::{Dir, POLL_INTERVAL, READY_TIMEOUT, STOP_TIMEOUT, forget_removed_nodes, wait_ready};
use crate::cluster::{Cluster, Node, status};
use crate::commands::cluster::remote::{Deadline, restart_is_safe, watch};
use crate::session;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;
use crate::terminal::report;

/// How long the first node waits until its restart is safe. It is then restarted anyway, since that
/// may be the fix for what is wrong.
const FIRST_NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// Restart nodes one at a time
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each node is restarted only after the previous one is ready and in sync in all
its partitions. If all nodes are running, each also waits until its restart is
safe, but the first node waits only 5 s and is then restarted anyway, with a
warning. Outages that no waiting prevents are only warnings. To restart a node
only if that is safe, run `leat cluster wait-safe` first.

Examples:
  leat cluster restart 2
  leat cluster restart")]
pub(crate) struct Args {
    /// The node ids [default: all]
    #[arg(value_name = "NODE")]
    nodes: Vec<u32>,

    #[command(flatten)]
    dir: Dir,
}

pub(super) fn run(args: &Args) -> Result<()> {
    let mut cluster = args.dir.cluster()?;
    forget_removed_nodes(&mut cluster)?;
    check_feature_level(&cluster)?;
    let all_ids = || cluster.state.nodes.iter().map(|node| node.id).collect();
    let nodes = if args.nodes.is_empty() { all_ids() } else { args.nodes.clone() };
    let mut out = Out::stdout();
    for (index, id) in nodes.iter().enumerate() {
        cluster.node(*id)?;
        let timeout = if index == 0 { FIRST_NODE_TIMEOUT } else { READY_TIMEOUT };
        match session::block_on(wait_safe(&cluster, *id, timeout)) {
            Err(error) if index == 0 => report!("Warning: restarting node {id} anyway: {error}"),
            result => result?,
        }
        restart(&mut cluster, *id)?;
        out.line(format_args!("node {id} restarted (pid {})", cluster.node(*id)?.pid.unwrap_or_default()))?;
        out.flush()?;
        if index + 1 < nodes.len() {
            session::block_on(wait_in_sync(&cluster, *id))?;
        }
    }
    Ok(())
}

/// Fails if a restarted node, which runs this release, could not rejoin the others.
fn check_feature_level(cluster: &Cluster) -> Result<()> {
    let (nodes, directory) = (&cluster.state.nodes, &cluster.directory);
    let running = nodes.iter().filter(|node| node.process(directory).is_some_and(|process| !process.is_paused()));
    match running.filter_map(|node| Some(status(node.ports.http, directory)?.feature_level)).max() {
        Some(level @ 1..SERVING_LEVEL_MIN) if nodes.len() > 1 => Err(Error::Failed(format!(
            "the cluster is at feature level {level}, and a rolling restart needs {SERVING_LEVEL_MIN}: run \
             `leat cluster down` and then `leat cluster up`, which raises the level and cannot be undone"
        ))),
        _ => Ok(()),
    }
}

fn restart(cluster: &mut Cluster, id: u32) -> Result<()> {
    if let Some(process) = cluster.node(id)?.process(&cluster.directory) {
        process.terminate()?;
        if !process.wait_for_exit(STOP_TIMEOUT) {
            let seconds = STOP_TIMEOUT.as_secs();
            return Err(Error::Failed(format!("node {id} did not exit within {seconds} s (pid {})", process.pid)));
        }
    }
    cluster.start(id)?;
    wait_ready(cluster, [cluster.node(id)?])
}

/// Waits until nothing blocks the restart of a node, if the cluster has the restart check. No waiting
/// helps while a node is down or paused.
async fn wait_safe(cluster: &Cluster, id: u32, timeout: Duration) -> Result<()> {
    let is_running = |node: &Node| node.process(&cluster.directory).is_some_and(|process| !process.is_paused());
    if cluster.state.nodes.len() == 1 || !cluster.state.nodes.iter().all(is_running) {
        return Ok(());
    }
    let wait = async {
        let (admin, broker) = (cluster.admin().await?, id.cast_signed());
        match admin.check_restart(broker).await {
            Ok(check) if check.is_safe => return Ok(()),
            Err(leat_client::Error::Unsupported(_)) => return Ok(()),
            _ => {}
        }
        let mut outages = Vec::new();
        let result = watch(Deadline::After(timeout), async || {
            let (check, observation) = restart_is_safe(&admin, broker).await?;
            outages = check.outages;
            Ok(observation)
        })
        .await;
        outages.iter().for_each(|outage| report!("Warning: node {id}: {outage}"));
        result
    };
    let no_response = |_| Error::Unavailable(format!("the restart check of node {id} got no response"));
    tokio::time::timeout(2 * timeout, wait).await.map_err(no_response)?
}

/// Waits until a node is in sync in all its partitions.
async fn wait_in_sync(cluster: &Cluster, id: u32) -> Result<()> {
    let started = Instant::now();
    let admin = cluster.admin().await?;
    while let Some(partition) = lagging_partition(&admin, id.cast_signed()).await? {
        if started.elapsed() > READY_TIMEOUT {
            let seconds = READY_TIMEOUT.as_secs();
            return Err(Error::Unavailable(format!("node {id} is not in sync in {partition} after {seconds} s")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// A partition in which a node is not in sync, if there is one.
async fn lagging_partition(admin: &Admin, node: i32) -> Result<Option<String>> {
    let listed = admin.list_topics().await?;
    let names: Vec<&str> = listed.iter().map(|topic| &*topic.name).collect();
    if names.is_empty() {
        return Ok(None);
    }
    // Ignore topics that were deleted in the meantime.
    for topic in admin.describe_topics(&names).await?.into_iter().flatten() {
        let lagging = topic.partitions.iter().find(|partition| {
            let in_sync = partition.leader.is_some() && partition.in_sync.contains(&node);
            partition.replicas.contains(&node) && !in_sync
        });
        if let Some(partition) = lagging {
            return Ok(Some(format!("{}-{}", topic.name, partition.partition)));
        }
    }
    Ok(None)
}
