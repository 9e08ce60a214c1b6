//! `leat mirror`.

mod properties;
mod render;
mod verify;

use std::time::{Duration, Instant};

use leat_client::ErrorCode;
use leat_client::cluster_api::{MirrorDescription, MirrorRequest, NewMirror};

use self::properties::SourceOptions;
use self::render::Output;
use crate::position::Position;
use crate::session::{self, Connection};
use crate::terminal::error::{Error, Result};
use crate::terminal::report;
use crate::{logging, operation_error};

const PROMOTE_INTERVAL: Duration = Duration::from_secs(1);

/// Copy topics, group offsets and schemas from Kafka or another Leat cluster, with the same offsets
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
The source's brokers must be in leat.connector.allowed.hosts of all brokers.
A mirror only reads its source. Its topics refuse producers until promotion.

Examples:
  leat mirror create old --source kafka:9092 --topics 'shop.*' --groups '.*'
  leat mirror describe old
  leat mirror verify old
  leat mirror promote old")]
pub(crate) enum Command {
    /// Follow the topics and groups of another cluster
    #[command(after_help = "Example:\n  leat mirror create old --source kafka:9092 --topics 'shop.*' --groups '.*'")]
    Create(CreateArgs),
    /// Show the lag, the stopped partitions and what is not copied
    #[command(after_help = "Example:\n  leat mirror describe old")]
    Describe(DescribeArgs),
    Verify(verify::Args),
    /// Change the source's addresses, its credentials, or the throttle
    #[command(after_help = "Example:\n  leat mirror alter old --throttle 50000000")]
    Alter(AlterArgs),
    /// Stop copying for now
    #[command(after_help = "Example:\n  leat mirror pause old")]
    Pause(TopicArgs),
    /// Continue copying, and retry stopped partitions
    #[command(after_help = "Example:\n  leat mirror resume old --topics orders")]
    Resume(ResumeArgs),
    /// Make topics writable, once nothing is missing. Stop the source's producers and consumers first
    #[command(after_help = "Example:\n  leat mirror promote old --wait 300")]
    Promote(PromoteArgs),
    /// Make topics writable at once, without the source. What is not copied is lost
    #[command(after_help = "Example:\n  leat mirror failover old")]
    Failover(TopicArgs),
    /// Remove a mirror whose topics are promoted or deleted
    #[command(after_help = "Example:\n  leat mirror delete old")]
    Delete(MirrorArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct MirrorArgs {
    /// The name of the mirror
    name: String,

    #[command(flatten)]
    output: Output,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, clap::Args)]
pub(crate) struct TopicArgs {
    /// Only the topics whose whole names match this regular expression. Can be repeated
    #[arg(long, value_name = "PATTERN")]
    topics: Vec<String>,

    #[command(flatten)]
    mirror: MirrorArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CreateArgs {
    /// Copy the topics whose whole names match this regular expression. Can be repeated
    #[arg(long, value_name = "PATTERN", required = true)]
    topics: Vec<String>,

    /// Copy the offsets of the groups whose whole names match. Can be repeated
    #[arg(long, value_name = "PATTERN")]
    groups: Vec<String>,

    /// Start at this time instead of the earliest record, as in -7d or 2026-01-15
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    from: Option<Position>,

    /// The most that each broker fetches [default: no limit]
    #[arg(long, value_name = "BYTES_PER_SECOND")]
    throttle: Option<u64>,

    /// The number of replicas of each partition [default: that of this cluster]
    #[arg(long, value_name = "N")]
    replication_factor: Option<i16>,

    /// Show what would be copied, and change nothing
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    source: SourceOptions,

    #[command(flatten)]
    mirror: MirrorArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DescribeArgs {
    /// The name of the mirror [default: all]
    name: Option<String>,

    #[command(flatten)]
    output: Output,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, clap::Args)]
pub(crate) struct AlterArgs {
    /// The most that each broker fetches; 0 is no limit
    #[arg(long, value_name = "BYTES_PER_SECOND")]
    throttle: Option<u64>,

    #[command(flatten)]
    source: SourceOptions,

    #[command(flatten)]
    mirror: MirrorArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ResumeArgs {
    /// Let stopped partitions continue without the records that the source has removed
    #[arg(long)]
    skip_lost: bool,

    #[command(flatten)]
    selection: TopicArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PromoteArgs {
    /// How long to wait for the copy to be complete
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    wait: u32,

    #[command(flatten)]
    selection: TopicArgs,
}

pub(crate) fn run(command: Command) -> Result<()> {
    logging::start("warn", logging::Format::Text)?;
    session::block_on(async {
        let mut wait = Duration::ZERO;
        let (request, mirror) = match command {
            Command::Verify(args) => return verify::run(args).await,
            Command::Describe(DescribeArgs { name, output, connection }) => {
                return output.write(&send(&connection, &MirrorRequest::Describe { name }, wait).await?);
            }
            Command::Create(args) => (args.request()?, args.mirror),
            Command::Alter(AlterArgs { throttle, source, mirror }) => {
                let (address, properties) = source.read()?;
                let properties = source.has_properties().then_some(properties);
                (
                    MirrorRequest::Alter {
                        name: mirror.name.clone(),
                        source: address,
                        properties,
                        bytes_per_second: throttle,
                    },
                    mirror,
                )
            }
            Command::Pause(TopicArgs { topics, mirror }) => {
                (MirrorRequest::Pause { name: mirror.name.clone(), topics }, mirror)
            }
            Command::Resume(ResumeArgs { skip_lost, selection: TopicArgs { topics, mirror } }) => {
                (MirrorRequest::Resume { name: mirror.name.clone(), topics, skips_lost: skip_lost }, mirror)
            }
            Command::Promote(PromoteArgs { wait: seconds, selection: TopicArgs { topics, mirror } }) => {
                wait = Duration::from_secs(seconds.into());
                (MirrorRequest::Promote { name: mirror.name.clone(), topics }, mirror)
            }
            Command::Failover(TopicArgs { topics, mirror }) => {
                (MirrorRequest::Failover { name: mirror.name.clone(), topics }, mirror)
            }
            Command::Delete(mirror) => {
                send(&mirror.connection, &MirrorRequest::Delete { name: mirror.name.clone() }, wait).await?;
                report!("Deleted the mirror {}", mirror.name);
                return Ok(());
            }
        };
        mirror.output.write(&send(&mirror.connection, &request, wait).await?)?;
        if matches!(request, MirrorRequest::Create { dry_run: true, .. }) {
            report!("nothing was changed. Repeat without --dry-run to create the mirror");
        }
        Ok(())
    })
}

impl CreateArgs {
    fn request(&self) -> Result<MirrorRequest> {
        let from_ms = match self.from {
            None | Some(Position::Earliest) => None,
            Some(Position::Latest) => Some(jiff::Timestamp::now().as_millisecond()),
            Some(Position::Time(time)) => Some(time),
            Some(_) => {
                return Err(Error::Usage("--from needs a time, since each partition has its own offsets".to_owned()));
            }
        };
        let (source, properties) = self.source.read()?;
        let mirror = NewMirror {
            name: self.mirror.name.clone(),
            source: source.ok_or_else(|| Error::Usage("give --source, or a file with bootstrap.servers".to_owned()))?,
            properties,
            topics: self.topics.clone(),
            groups: self.groups.clone(),
            from_ms,
            bytes_per_second: self.throttle.unwrap_or(0),
            replication_factor: self.replication_factor,
        };
        Ok(MirrorRequest::Create { mirror, dry_run: self.dry_run })
    }
}

/// Repeats a request that has to wait, for up to `wait`.
async fn send(connection: &Connection, request: &MirrorRequest, wait: Duration) -> Result<Vec<MirrorDescription>> {
    let (admin, started_at, mut reported_at) = (connection.admin().await?, Instant::now(), None::<Instant>);
    loop {
        match admin.mirror(request).await {
            Err(error) if error.code() == Some(ErrorCode::OPERATION_NOT_ATTEMPTED) => {
                let reason = operation_error::convert(error);
                if started_at.elapsed() >= wait {
                    return Err(Error::Failed(format!("nothing was promoted: {reason}")));
                }
                if reported_at.is_none_or(|at| at.elapsed() >= 10 * PROMOTE_INTERVAL) {
                    report!("Waiting: {reason}");
                    reported_at = Some(Instant::now());
                }
            }
            result => return result.map_err(operation_error::convert),
        }
        tokio::time::sleep(PROMOTE_INTERVAL).await;
    }
}
