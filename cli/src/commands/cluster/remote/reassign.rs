//! `leat cluster move`.

use std::path::PathBuf;

use clap::ArgGroup;
use leat_client::cluster_api::{Assignment, Change};

use super::change::ChangeOptions;
use super::partitions::Selection;
use super::{assignment_file, non_negative};
use crate::terminal::error::{Result, unknown_topic};

/// Move partitions to other brokers
#[derive(Debug, clap::Args)]
#[command(
    group(ArgGroup::new("destination").args(["replicas", "from", "to", "file"]).required(true).multiple(true)),
    after_help = "\
Clients keep working during a move. It continues if this command or a broker
stops; repeat the command to follow it again, or use `leat cluster cancel`.
Moved partitions are pinned: the balancer leaves them where they are.

The broker config leader.replication.throttled.rate limits the bytes per second
that each broker sends.

Examples:
  leat cluster move orders --partition 0 --replicas 2,3,4
  leat cluster move orders --from 1 --to 4 --execute
  leat cluster move --file moves.json --execute --no-wait
  leat config broker --config leader.replication.throttled.rate=50000000"
)]
pub(crate) struct Args {
    #[command(flatten)]
    selection: Selection,

    /// The new brokers of each partition, the preferred leader first
    #[arg(long, value_name = "BROKER,...", value_delimiter = ',', value_parser = non_negative())]
    #[arg(requires = "topic", conflicts_with_all = ["from", "to"])]
    replicas: Vec<i32>,

    /// Move the replicas off these brokers [default: all that are not in --to]
    #[arg(long, value_name = "BROKER,...", value_delimiter = ',', value_parser = non_negative())]
    from: Vec<i32>,

    /// Choose the new brokers among these [default: all others]
    #[arg(long, value_name = "BROKER,...", value_delimiter = ',', value_parser = non_negative())]
    to: Vec<i32>,

    /// Read the new brokers from a file in Kafka's reassignment JSON format, of up to 8 MiB; - is
    /// standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["topic", "partition", "replicas", "from", "to"])]
    file: Option<PathBuf>,

    #[command(flatten)]
    options: ChangeOptions,
}

pub(super) async fn run(args: Args) -> Result<()> {
    let Args { selection: Selection { topic, partition: mut partitions }, replicas, from, to, file, options } = args;
    let change = match (file, topic) {
        (Some(path), _) => Change::Reassign { assignments: assignment_file::read(&path)? },
        (None, Some(topic)) if !replicas.is_empty() => {
            if partitions.is_empty() {
                let admin = options.target.resolve()?.admin().await?;
                let described =
                    admin.describe_topics(&[&topic]).await?.pop().ok_or_else(|| unknown_topic(&topic))??;
                partitions = described.partitions.iter().map(|partition| partition.partition).collect();
            }
            let assign = |partition| Assignment { topic: topic.clone(), partition, replicas: replicas.clone() };
            Change::Reassign { assignments: partitions.into_iter().map(assign).collect() }
        }
        (None, topic) => Change::Move { topic, partitions, from, to },
    };
    options.run(change).await
}
