//! `leat group reset`: changes a group's committed offsets.

use leat_client::{GroupReset, OffsetChange, Start};
use serde_json::json;

use super::progress::Progress;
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
    let partitions = match &args.topic {
        Some(topic) => partitions::find(&args.connection, &consumer, topic, &args.partition).await?,
        None => {
            let all = progress.into_iter().flat_map(|progress| progress.partitions);
            all.filter(|(_, entry)| entry.exists && entry.committed.is_some()).map(|(partition, _)| partition).collect()
        }
    };
    let reset = match args.to {
        Some(Position::Earliest) => GroupReset::to(Start::Earliest),
        Some(Position::Latest) => GroupReset::to(Start::Latest),
        Some(Position::Offset(offset)) => GroupReset::to(Start::Offset(offset)),
        Some(Position::Last(count)) => GroupReset::to(Start::Last(count)),
        Some(Position::Time(timestamp)) => GroupReset::to(Start::Timestamp(timestamp)),
        None => GroupReset::shift(args.shift.unwrap_or_default()),
    };
    let reset = reset.partitions(partitions).isolation_level(consumer.isolation_level()).dry_run(!args.execute);
    let changes = admin.reset_group(&args.group, reset).await?;
    if changes.is_empty() {
        let (group, verb) = (&args.group, if args.shift.is_some() { "shift" } else { "reset" });
        report!("Warning: group {group} has no committed offset to {verb} there; use --topic and --to.");
    }
    if let Some(Position::Offset(offset)) = args.to
        && let Some(change) = changes.iter().find(|it| it.to < offset)
    {
        let (partition, end) = (&change.partition, change.to);
        report!("Warning: {partition} ends at offset {end}. For a time in milliseconds, use --to @{offset}.");
    }
    print_changes(&args, &changes)?;
    if members > 0 {
        report!("nothing was changed. Stop the group's members, and pass --execute to apply the change");
    } else if !args.execute {
        report!("nothing was changed. Pass --execute to apply the change");
    }
    Ok(())
}

fn print_changes(args: &Args, changes: &[OffsetChange]) -> Result<()> {
    let mut out = Out::stdout();
    let mut table = Table::list(&["topic", "partition", "from", "to"]);
    for OffsetChange { partition, from: current_offset, to: new_offset, .. } in changes {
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
