//! `leat topic recover`: forces the recovery of partitions that have lost the majority of their
//! replicas.

use leat_client::{PartitionRecovery, TopicPartition};
use leat_protocol::ErrorCode;
use serde_json::json;

use crate::session::Connection;
use crate::terminal::error::unknown_topic;
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};
use crate::terminal::report;

/// Recover partitions that have lost the majority of their replicas
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --execute, the command only shows what each replica has and what would
be lost. If a lost broker can return with its data, wait for it instead.

This is an unclean leader election: the live replica with the longest log
becomes the leader, and all others replicate from it.
Partitions that can still elect a leader are not changed.

Examples:
  leat topic recover
  leat topic recover orders --partition 3
  leat topic recover orders --partition 3 --execute")]
pub(crate) struct Args {
    /// The topic [default: all topics]
    topic: Option<String>,

    /// Only these partitions
    #[arg(short, long, value_name = "N,...", requires = "topic", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,

    /// Recover the partitions. This cannot be undone
    #[arg(long)]
    execute: bool,

    /// If no live replica has a log, restart at offset 0
    #[arg(long)]
    allow_empty: bool,

    /// Write one JSON object for each partition
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let partitions = match &args.topic {
        None => None,
        Some(topic) => {
            let mut indexes = args.partition.clone();
            if indexes.is_empty() {
                let described = admin.describe_topics(&[topic]).await?.pop().ok_or_else(|| unknown_topic(topic))??;
                indexes = described.partitions.iter().map(|partition| partition.partition).collect();
            }
            Some(indexes.into_iter().map(|index| TopicPartition::new(topic.as_str(), index)).collect::<Vec<_>>())
        }
    };
    let recovery = PartitionRecovery::default().dry_run(!args.execute).allow_empty(args.allow_empty);
    let (mut out, mut failures) = (Out::stdout(), Vec::new());
    let (mut recoverable, mut unrecoverable) = (0, 0);
    for (partition, result) in admin.recover_partitions(recovery, partitions.as_deref()).await? {
        let (is_recoverable, summary) = match result {
            Ok(summary) => (true, summary),
            Err(error) if error.code() == Some(ErrorCode::ELECTION_NOT_NEEDED) => continue,
            Err(leat_client::Error::Broker {
                code: ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE,
                message: Some(message),
                ..
            }) if !args.execute => (false, message.to_string()),
            Err(error) => {
                failures.push(Error::from(error));
                continue;
            }
        };
        *(if is_recoverable { &mut recoverable } else { &mut unrecoverable }) += 1;
        if args.json {
            out.json(&json!({
                "topic": &*partition.topic, "partition": partition.partition, "recoverable": is_recoverable,
                "recovered": args.execute, "summary": summary,
            }))?;
        } else {
            out.line(format_args!("{partition}: {summary}"))?;
        }
    }
    out.flush()?;
    let count = format_count(recoverable, "partition");
    match (recoverable, unrecoverable + failures.len() as u64) {
        (0, 0) => report!("No partition has lost its majority."),
        (0, _) => {}
        _ if args.execute => report!("Recovered {count}. The other replicas now copy the log."),
        _ => report!("Nothing was changed. --execute recovers {count} as shown."),
    }
    Error::all(failures)
}
