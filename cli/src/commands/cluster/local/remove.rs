//! `leat cluster remove`: reassigns a node's replicas and its role as a metadata voter to the other
//! nodes, then stops it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use leat_client::cluster_api::Change;
use leat_client::{Admin, TopicDescription, TopicPartition};
use leat_metadata::Placer;

use super::{Dir, POLL_INTERVAL, STOP_TIMEOUT};
use crate::cluster::Cluster;
use crate::commands::cluster::remote::Goal;
use crate::retried;
use crate::session;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};

/// The feature level from which a cluster decommissions a broker by itself.
const DECOMMISSION_LEVEL: u32 = 4;

/// How often the client moves the node's replicas before it tries to unregister the node.
const PASSES_MAX: usize = 5;

/// Reassignments per request.
const REASSIGNMENT_BATCH: usize = 100;

/// Reassign a node's partitions to the other nodes, remove it from the cluster and stop it
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The node may be down: the other replicas have its records. A partition with a
replica on every node loses one replica. The node id is not reused, and the
node's directory is left in place.

Example: leat cluster remove 3")]
pub(crate) struct Args {
    /// The node id
    #[arg(value_name = "NODE")]
    node: u32,

    #[command(flatten)]
    dir: Dir,
}

pub(super) fn run(args: &Args) -> Result<()> {
    let started = Instant::now();
    let mut cluster = args.dir.cluster()?;
    let remaining_nodes: Vec<i32> =
        cluster.state.nodes.iter().filter(|node| node.id != args.node).map(|node| node.id.cast_signed()).collect();
    let process = cluster.node(args.node)?.process(&cluster.directory);
    if remaining_nodes.is_empty() {
        return Err(Error::Usage(format!("node {} is the last node; `leat cluster down` stops it", args.node)));
    }
    let moved = session::block_on(decommission(&cluster, args.node.cast_signed(), &remaining_nodes))?;
    if let Some(process) = process {
        // A decommissioned broker exits by itself, so the signal may find no process.
        let signalled = process.terminate();
        if !process.wait_for_exit(STOP_TIMEOUT) {
            signalled?;
            let seconds = STOP_TIMEOUT.as_secs();
            return Err(Error::Failed(format!("node {} was removed, but did not exit within {seconds} s", args.node)));
        }
    }
    cluster.remove(args.node)?;
    let mut out = Out::stdout();
    let (moved, seconds) = (format_count(moved, "partition"), started.elapsed().as_secs_f64());
    out.line(format_args!("node {} is out of the cluster: {moved} moved in {seconds:.2} s", args.node))?;
    out.flush()
}

/// Moves all replicas off a node and unregisters it. Returns the number of partitions moved.
async fn decommission(cluster: &Cluster, node: i32, remaining_nodes: &[i32]) -> Result<u64> {
    let admin = cluster.admin().await?;
    let status = match admin.cluster_status(None).await {
        Ok(status) if status.feature_level >= DECOMMISSION_LEVEL => status,
        Ok(_) | Err(leat_client::Error::Unsupported(_)) => {
            return reassign_and_unregister(&admin, node, remaining_nodes).await;
        }
        Err(error) => return Err(error.into()),
    };
    if status.controller.is_some() && status.brokers.iter().all(|broker| broker.id != node) {
        // `leat cluster decommission`, or an interrupted run of this command, has removed it.
        return Ok(0);
    }
    let plan = admin.execute_change(&Change::Decommission { broker: node, allow_fewer_replicas: true }).await?;
    Goal::Unregistered(node).wait(admin, &cluster.admin_config()?).await?;
    Ok(plan.move_count)
}

/// Does the same from the client, for a cluster at a lower feature level.
async fn reassign_and_unregister(admin: &Admin, node: i32, remaining_nodes: &[i32]) -> Result<u64> {
    let brokers = admin.describe_cluster().await?.brokers;
    let racks = brokers.into_iter().filter_map(|broker| Some((broker.id, broker.rack?.to_string()))).collect();
    let mut moved = BTreeSet::new();
    // A broker that has just started can put a replica of an internal topic back on the node.
    for _ in 0..PASSES_MAX {
        let moves = plan_moves(&describe_all_topics(admin).await?, node, remaining_nodes, &racks);
        if moves.is_empty() {
            break;
        }
        for batch in moves.chunks(REASSIGNMENT_BATCH) {
            for result in admin.reassign_partitions(batch).await? {
                result?;
            }
            let partitions: Vec<_> = batch.iter().map(|(partition, _)| partition.clone()).collect();
            while !admin.list_partition_reassignments(Some(&partitions)).await?.is_empty() {
                tokio::time::sleep(POLL_INTERVAL * 10).await;
            }
            moved.extend(partitions);
        }
    }
    retried::resolve_removal(admin.unregister_broker(node).await, true)?;
    Ok(moved.len() as u64)
}

async fn describe_all_topics(admin: &Admin) -> Result<Vec<TopicDescription>> {
    let listed = admin.list_topics().await?;
    let names: Vec<&str> = listed.iter().map(|topic| &*topic.name).collect();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    // Ignore topics that were deleted in the meantime.
    Ok(admin.describe_topics(&names).await?.into_iter().flatten().collect())
}

/// The new replicas of each partition that has one on `node`.
fn plan_moves(
    topics: &[TopicDescription],
    node: i32,
    remaining_nodes: &[i32],
    racks: &BTreeMap<i32, String>,
) -> Vec<(TopicPartition, Option<Vec<i32>>)> {
    let targets = remaining_nodes.iter().map(|id| (*id, racks.get(id).map(String::as_str))).collect();
    let mut replicas: Vec<Vec<_>> =
        topics.iter().map(|topic| topic.partitions.iter().map(|it| it.replicas.clone()).collect()).collect();
    Placer::evacuate(&mut replicas, node, &targets);
    let partitions = topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)));
    let moves = partitions.zip(replicas.into_iter().flatten()).filter(|((_, it), to)| it.replicas != *to);
    moves.map(|((topic, it), to)| (TopicPartition::new(topic.clone(), it.partition), Some(to))).collect()
}

#[cfg(test)]
mod tests {
    use leat_client::PartitionDescription;

    use super::*;

    fn topic(replicas: &[&[i32]]) -> TopicDescription {
        let partition = |(partition, replicas): (i32, &&[i32])| PartitionDescription {
            partition,
            leader: None,
            leader_epoch: 0,
            replicas: replicas.to_vec(),
            in_sync: Vec::new(),
            offline: Vec::new(),
        };
        let partitions = (0..).zip(replicas).map(partition).collect();
        TopicDescription { name: "t".into(), id: Default::default(), internal: false, partitions }
    }

    #[test]
    fn replicas_move_to_the_least_loaded_node_or_are_dropped() {
        let topics = [topic(&[&[3, 1], &[1, 3], &[2, 4], &[1, 2], &[4, 3, 2, 1]])];
        let to: Vec<_> = plan_moves(&topics, 3, &[1, 2, 4], &BTreeMap::new())
            .into_iter()
            .map(|(of, to)| (of.partition, to.unwrap()))
            .collect();
        assert_eq!(to, [(0, vec![4, 1]), (1, vec![1, 4]), (4, vec![4, 2, 1])], "2 already follows 1");
        let racks = [(1, "a"), (2, "b"), (3, "b"), (4, "a")].map(|(node, rack)| (node, rack.to_owned())).into();
        let to: Vec<_> =
            plan_moves(&topics[..1], 3, &[1, 2, 4], &racks).into_iter().map(|(_, to)| to.unwrap()).collect();
        assert_eq!(to, [vec![2, 1], vec![1, 2], vec![4, 2, 1]], "both racks keep a replica");
    }
}
