//! `leat group reset`: changes a group's committed offsets.

use std::collections::BTreeMap;

use leat_client::cluster_api::offsets::{PartitionOffsets, Reset};
use leat_client::{Consumer, TopicPartition};
use serde_json::json;

use super::progress::{Progress, is_share_group};
use crate::partitions;
use crate::position::{self, Position};
use crate::session::{Connection, WithConsumer};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};
use crate::terminal::report;
use crate::terminal::table::{Cell, Table, TableOptions, number};

const EXAMPLES: &str = "\
Examples:
  leat group reset report --to earliest              show what would change
  leat group reset report --to earliest --execute    apply the reset
  leat group reset report --topic flights --to 2013-01-15T08:00-05:00 --execute
  leat group reset report --topic flights --partition 0 --to 1200 --execute
  leat group reset report --shift -100 --execute     read 100 records again";

/// Reset the committed offsets of a group. Without --execute, this is a dry run
///
/// The group must have no members. An offset outside the log is clamped to its nearest end.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("{}\n\n{EXAMPLES}", position::HELP))]
pub(crate) struct Args {
    /// The group. With --topic it need not exist
    group: String,

    /// Reset the offsets to this position
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, required_unless_present = "shift")]
    to: Option<Position>,

    /// Shift the committed offsets by N, which can be negative
    #[arg(long, value_name = "N", allow_hyphen_values = true, conflicts_with = "to")]
    shift: Option<i64>,

    /// Only reset this topic, in all its partitions [default: all partitions with a committed
    /// offset]
    #[arg(short, long)]
    topic: Option<String>,

    /// Only reset these partitions of the topic
    #[arg(short, long, value_name = "N,...", value_delimiter = ',', requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,

    /// Apply the reset
    #[arg(long)]
    execute: bool,

    /// Write one JSON object for each partition
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    connection: Connection<WithConsumer>,
}

/// A planned change of a partition's committed offset.
struct Change {
    partition: TopicPartition,
    current_offset: Option<i64>,
    new_offset: i64,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let consumer = args.connection.consumer().await?;
    let progress = match Progress::load(&admin, &consumer, &args.group).await {
        Ok(progress) => Some(progress),
        // With a topic, offsets can be set for a group that does not exist yet.
        Err(Error::NotFound(_)) if args.topic.is_some() => None,
        Err(error) => return Err(error),
    };
    let members = progress.as_ref().map_or(0, |progress| progress.group.members.len());
    if args.execute && members > 0 {
        let members = format_count(members as u64, "member");
        return Err(Error::Failed(format!("group {} has {members}: stop them before resetting it", args.group)));
    }
    let committed = progress.iter().flat_map(|progress| &progress.partitions);
    let committed = committed
        .filter(|(_, entry)| entry.exists)
        .filter_map(|(partition, entry)| Some((partition.clone(), entry.committed.as_ref()?.offset)));
    let changes = plan(&args, &consumer, &committed.collect()).await?;
    if args.execute {
        let offsets = changes.iter().map(|change| (change.partition.clone(), change.new_offset));
        let results = if progress.as_ref().is_some_and(|progress| is_share_group(&progress.group)) {
            admin.alter_share_group_offsets(&args.group, &offsets.collect::<Vec<_>>()).await?
        } else {
            let offsets: Vec<_> = offsets.map(|(partition, to)| (partition, to.into())).collect();
            admin.alter_group_offsets(&args.group, &offsets).await?
        };
        for result in results {
            result?;
        }
    }
    print_changes(&args, &changes)?;
    if members > 0 {
        report!("nothing was changed. Stop the group's members, and pass --execute to apply the change");
    } else if !args.execute {
        report!("nothing was changed. Pass --execute to apply the change");
    }
    Ok(())
}

async fn plan(args: &Args, consumer: &Consumer, committed: &BTreeMap<TopicPartition, i64>) -> Result<Vec<Change>> {
    let selected_partitions = match &args.topic {
        Some(topic) => partitions::find(&args.connection, consumer, topic, &args.partition).await?,
        None => committed.keys().cloned().collect(),
    };
    let reset = match args.to {
        Some(Position::Earliest) => Reset::Earliest,
        Some(Position::Latest) => Reset::Latest,
        Some(Position::Offset(offset)) => Reset::Offset(offset),
        Some(Position::Last(count)) => Reset::Last(count),
        Some(Position::Time(timestamp)) => Reset::Timestamp(timestamp),
        None => Reset::Shift(args.shift.unwrap_or_default()),
    };
    let starts = consumer.beginning_offsets(&selected_partitions).await?;
    // Before the lookup by time, so that a record appended between the two is not skipped.
    let ends = consumer.end_offsets(&selected_partitions).await?;
    let mut by_time = BTreeMap::new();
    if let Reset::Timestamp(timestamp) = reset {
        let times: Vec<_> = selected_partitions.iter().map(|partition| (partition.clone(), timestamp)).collect();
        by_time.extend(consumer.offsets_for_times(&times).await?);
    }
    let change = |partition: TopicPartition| {
        let offsets = PartitionOffsets {
            start: *starts.get(&partition)?,
            end: *ends.get(&partition)?,
            committed: committed.get(&partition).copied(),
            at_timestamp: by_time.get(&partition).copied().flatten().map(|(offset, _)| offset),
        };
        Some(Change { new_offset: reset.resolve(offsets)?, current_offset: offsets.committed, partition })
    };
    let changes: Vec<_> = selected_partitions.into_iter().filter_map(change).collect();
    if changes.is_empty() {
        let (group, verb) = (&args.group, if args.shift.is_some() { "shift" } else { "reset" });
        report!("Warning: group {group} has no committed offset to {verb} there; use --topic and --to.");
    }
    Ok(changes)
}

fn print_changes(args: &Args, changes: &[Change]) -> Result<()> {
    let mut out = Out::stdout();
    let mut table = Table::list(&["topic", "partition", "from", "to"]);
    for Change { partition, current_offset, new_offset } in changes {
        if args.json {
            out.json(&json!({
                "topic": &*partition.topic,
                "partition": partition.partition,
                "from": current_offset,
                "to": new_offset,
                "executed": args.execute,
            }))?;
        }
        let current_offset = current_offset.map_or_else(|| "-".to_owned(), |current_offset| current_offset.to_string());
        table.add_row([
            Cell::new(&partition.topic),
            number(partition.partition),
            number(current_offset),
            number(new_offset),
        ]);
    }
    if !args.json {
        out.table(table, args.table_options)?;
    }
    out.flush()
}
