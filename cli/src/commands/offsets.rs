//! `leat offsets`: the start and end offsets of partitions, or the offset for a timestamp.

use leat_client::{Consumer, TopicPartition};
use serde_json::json;

use crate::logging;
use crate::partitions;
use crate::position::{self, Position};
use crate::session::{self, Connection, WithConsumer};
use crate::terminal::error::Result;
use crate::terminal::instant;
use crate::terminal::output::Out;
use crate::terminal::table::{Cell, Table, TableOptions, number};

const EXAMPLES: &str = "\
Examples:
  leat offsets flights
  leat offsets flights --at 2013-01-15T08:00-05:00
  leat offsets flights --json | jq '.latest - .earliest'";

/// Show the earliest and latest offsets of partitions, or the offset for a timestamp
#[derive(Debug, clap::Args)]
#[command(after_help = format!("{}\n\n{EXAMPLES}", position::HELP))]
pub(crate) struct Args {
    /// The topic
    topic: String,

    /// Show the offset of this position. For a time, also show the timestamp of the record there
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    at: Option<Position>,

    /// Only show these partitions
    #[arg(short, long, value_name = "N,...", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,

    /// Write one JSON object for each partition
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    connection: Connection<WithConsumer>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    session::block_on(async {
        let consumer = args.connection.consumer().await?;
        let partitions = partitions::find(&args.connection, &consumer, &args.topic, &args.partition).await?;
        let mut out = Out::stdout();
        let table = match args.at {
            None => offset_ranges(&consumer, &partitions, args.json, &mut out).await,
            Some(Position::Time(timestamp_ms)) => {
                offsets_at_time(&consumer, &partitions, timestamp_ms, args.json, &mut out).await
            }
            Some(position) => at(&consumer, &partitions, position, args.json, &mut out).await,
        }?;
        if !args.json {
            out.table(table, args.table_options)?;
        }
        out.flush()
    })
}

async fn offset_ranges(consumer: &Consumer, partitions: &[TopicPartition], json: bool, out: &mut Out) -> Result<Table> {
    let starts = consumer.beginning_offsets(partitions).await?;
    let ends = consumer.end_offsets(partitions).await?;
    let mut table = Table::list(&["partition", "earliest", "latest", "offsets"]);
    for partition in partitions {
        let (Some(&start), Some(&end)) = (starts.get(partition), ends.get(partition)) else { continue };
        if json {
            out.json(&json!({ "partition": partition.partition, "earliest": start, "latest": end }))?;
        }
        table.add_row([i64::from(partition.partition), start, end, end - start].map(number));
    }
    Ok(table)
}

async fn at(
    consumer: &Consumer,
    partitions: &[TopicPartition],
    position: Position,
    json: bool,
    out: &mut Out,
) -> Result<Table> {
    let mut table = Table::list(&["partition", "offset"]);
    for (partition, offset) in partitions::resolve(consumer, partitions, position).await? {
        if json {
            out.json(&json!({ "partition": partition.partition, "offset": offset }))?;
        }
        table.add_row([i64::from(partition.partition), offset].map(number));
    }
    Ok(table)
}

async fn offsets_at_time(
    consumer: &Consumer,
    partitions: &[TopicPartition],
    timestamp_ms: i64,
    json: bool,
    out: &mut Out,
) -> Result<Table> {
    let times: Vec<_> = partitions.iter().map(|partition| (partition.clone(), timestamp_ms)).collect();
    let offsets = consumer.offsets_for_times(&times).await?;
    let mut table = Table::list(&["partition", "offset", "timestamp", "time"]);
    for partition in partitions {
        let entry = offsets.get(partition).copied().flatten();
        let (offset, timestamp) = entry.unzip();
        if json {
            out.json(&json!({ "partition": partition.partition, "offset": offset, "timestamp": timestamp }))?;
        }
        let or_dash = |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
        table.add_row([
            number(partition.partition),
            number(or_dash(offset)),
            number(or_dash(timestamp)),
            Cell::new(timestamp.map_or_else(|| "-".to_owned(), instant::format_iso)),
        ]);
    }
    Ok(table)
}
