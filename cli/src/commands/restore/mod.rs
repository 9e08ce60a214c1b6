//! `leat restore`.

mod cluster;
mod stores;
mod topic;

use crate::session::{Connection, block_on};
use crate::terminal::error::Result;
use crate::terminal::report;

/// Restore a cluster, or one topic, from a restore point
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("what").required(true).args(["from", "topic"]),
    after_help = "\
With --from, it builds a new cluster in empty directories, from the object store
alone, and prints the command that starts it. With --topic, it restores one
topic into a running cluster, from that cluster's own store. Records keep their
offsets. If it is interrupted, the same command continues.

For a cluster on several machines, run it on each with that machine's --node-id,
and the same --voters, --cluster-id and --point. Then start the brokers.

Examples:
  leat restore --from s3://bucket/leat --data-dir data
  leat restore --from s3://replica/leat --set leat.remote.url=s3://drill/leat
  leat restore --from /backups --brokers 3 --replication-factor 3
  leat restore --from /bak --cluster-id b --node-id 1 --voters 1@a:9093,2@b:9093
  leat restore --topic orders --as orders-restored --config retention.ms=-1"
)]
pub(crate) struct Args {
    /// The restore point, as `leat backup list` shows it [default: latest]
    #[arg(long, value_name = "ID")]
    point: Option<String>,

    /// The cluster that took the restore point, if the store has several. With --topic, the default is the
    /// running cluster
    #[arg(long, value_name = "CLUSTER_ID", allow_hyphen_values = true)]
    source: Option<String>,

    /// Replicas of each partition [default: as many as it had, at most one per broker]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// Leave out the records of missing and damaged objects, and list them, instead of failing
    #[arg(long)]
    skip_lost: bool,

    #[command(flatten)]
    cluster: cluster::Options,

    #[command(flatten)]
    single_topic: topic::Options,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    match &args.single_topic.topic {
        Some(name) => block_on(topic::run(args, name)),
        None => cluster::run(args),
    }
}

/// Warns that metadata from an earlier time assigns the later ids again, if the registry is in use.
pub(super) fn warn_of_reused_schema_ids(max_id: i32) {
    if max_id > 0 {
        report!(
            "Warning: any schema with an id above {max_id} is lost, and another schema can get its id. Restart the \
             clients of the schema registry, because they cache ids."
        );
    }
}
