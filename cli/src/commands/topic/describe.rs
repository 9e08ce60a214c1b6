//! `leat topic describe`.

use leat_client::{
    Admin, ConfigEntry, ConfigResource, ConfigSource, Consumer, PartitionDescription, TopicDescription, TopicPartition,
};
use serde_json::{Value, json};

use super::lag::LagsByFollower;
use super::tiers::{self, Tiers};
use crate::commands::config::entries;
use crate::lost_quorum;
use crate::session::{Connection, WithConsumer};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::{Out, format_count};
use crate::terminal::table::{Cell, Table, TableOptions, number};

/// Show the partitions, offsets and configs of topics
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  leat topic describe flights
  leat topic describe flights --all-config
  leat topic describe flights --json | jq '.partitions[].leader'

LAG is the number of records that each follower is missing, by broker: 2:0,3:15.
A broker that does not respond is omitted.

A tiered topic has a second table: the offsets in the object store (REMOTE), on
the leader's disk (LOCAL), and how many are not uploaded yet (UPLOAD LAG).")]
pub(crate) struct Args {
    /// The topics to describe
    #[arg(required = true)]
    topics: Vec<String>,

    /// Show all topic configs, including those at their default
    #[arg(short, long)]
    all_config: bool,

    /// Write one JSON object for each topic
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    table_options: TableOptions,

    #[command(flatten)]
    connection: Connection<WithConsumer>,
}

/// Everything that is shown about a topic.
struct TopicDetails {
    topic: TopicDescription,
    /// Start and end offset of each partition; `None` if no leader reported them.
    offsets: Vec<Option<(i64, i64)>>,
    lags: Vec<LagsByFollower>,
    /// Empty unless the topic is tiered.
    tiers: Vec<Option<Tiers>>,
    config: Vec<ConfigEntry>,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let consumer = args.connection.consumer().await?;
    let names: Vec<&str> = args.topics.iter().map(String::as_str).collect();
    let mut out = Out::stdout();
    let mut failures = Vec::new();
    for (i, described) in admin.describe_topics(&names).await?.into_iter().enumerate() {
        let described = match described {
            Ok(described) => described,
            Err(error) => {
                failures.push(Error::from(error));
                continue;
            }
        };
        let details = fetch_details(&admin, &consumer, described, args.all_config).await?;
        if args.json {
            out.json(&details.to_json())?;
            continue;
        }
        if i > 0 {
            out.line("")?;
        }
        details.write(&mut out, args.table_options)?;
        if let Some(diagnosis) = lost_quorum::describe_lost_quorum(&details.topic) {
            out.line(format_args!("\n{diagnosis}."))?;
        }
    }
    out.flush()?;
    Error::all(failures)
}

async fn fetch_details(
    admin: &Admin,
    consumer: &Consumer,
    topic: TopicDescription,
    all_config: bool,
) -> Result<TopicDetails> {
    let resource = ConfigResource::topic(&*topic.name);
    let mut config = Vec::new();
    for entries in admin.describe_configs(&[resource]).await? {
        config.extend(entries?);
    }
    let is_tiered = tiers::is_enabled(&config);
    config.retain(|entry| all_config || entry.source != ConfigSource::Default);
    config.sort_by(|a, b| a.name.cmp(&b.name));

    // Query only partitions that have a leader; the others would block the request.
    let online = topic.partitions.iter().filter(|partition| partition.leader.is_some());
    let online: Vec<_> =
        online.map(|description| TopicPartition::new(topic.name.clone(), description.partition)).collect();
    let starts = consumer.beginning_offsets(&online).await?;
    let ends = consumer.end_offsets(&online).await?;
    let partitions = || topic.partitions.iter().map(|it| TopicPartition::new(topic.name.clone(), it.partition));
    let offsets: Vec<_> = partitions().map(|it| Some((*starts.get(&it)?, *ends.get(&it)?))).collect();
    let tiers = match is_tiered {
        true => tiers::collect(admin, partitions().zip(offsets.clone()).collect()).await?,
        false => Vec::new(),
    };
    Ok(TopicDetails { offsets, lags: super::lag::collect(admin, &topic).await, tiers, topic, config })
}

impl TopicDetails {
    fn partitions(&self) -> impl Iterator<Item = (&PartitionDescription, &Option<(i64, i64)>, &LagsByFollower)> {
        let partitions = self.topic.partitions.iter().zip(&self.offsets).zip(&self.lags);
        partitions.map(|((description, offsets), lags)| (description, offsets, lags))
    }

    fn to_json(&self) -> Value {
        let partitions = self.partitions().map(|(description, offsets, lags)| {
            let lags = lags.iter().map(|(replica, records)| json!({ "replica": replica, "records": records }));
            json!({
                "partition": description.partition,
                "leader": description.leader,
                "leader_epoch": description.leader_epoch,
                "replicas": description.replicas,
                "in_sync": description.in_sync,
                "offline": description.offline,
                "lag": lags.collect::<Vec<_>>(),
                "earliest": offsets.map(|(start, _)| start),
                "latest": offsets.map(|(_, end)| end),
            })
        });
        let mut partitions: Vec<Value> = partitions.collect();
        for (partition, tiers) in partitions.iter_mut().zip(&self.tiers) {
            partition["tiers"] = tiers.as_ref().map_or(Value::Null, Tiers::to_json);
        }
        let config = self.config.iter().map(entries::json);
        json!({
            "name": &*self.topic.name,
            "id": self.topic.id.to_string(),
            "internal": self.topic.internal,
            "partitions": partitions,
            "config": config.collect::<Vec<_>>(),
        })
    }

    fn write(&self, out: &mut Out, table_options: TableOptions) -> Result<()> {
        let partitions = format_count(self.topic.partitions.len() as u64, "partition");
        out.line(format_args!("{}  id {}  {partitions}\n", self.topic.name, self.topic.id))?;
        let header = ["partition", "leader", "epoch", "replicas", "in sync", "lag", "earliest", "latest"];
        let mut table = Table::list(&header).optional(&["epoch", "lag"]);
        for (description, offsets, lags) in self.partitions() {
            let or_dash = |value: Option<i64>| value.map_or_else(|| "-".to_owned(), |value| value.to_string());
            table.add_row(vec![
                number(description.partition),
                number(or_dash(description.leader.map(i64::from))),
                number(or_dash(description.leader.map(|_| i64::from(description.leader_epoch)))),
                Cell::new(format_broker_ids(&description.replicas)),
                Cell::new(format_broker_ids(&description.in_sync)),
                Cell::new(format_lags(lags)),
                number(or_dash(offsets.map(|(start, _)| start))),
                number(or_dash(offsets.map(|(_, end)| end))),
            ]);
        }
        out.table(table, table_options)?;
        if !self.tiers.is_empty() {
            let mut table = Table::list(&tiers::HEADER);
            for (description, tiers) in self.topic.partitions.iter().zip(&self.tiers) {
                table.add_row(tiers::row(description.partition, tiers.as_ref()));
            }
            out.line("")?;
            out.table(table, table_options)?;
        }
        if self.config.is_empty() {
            return Ok(());
        }
        out.line("")?;
        out.table(entries::table(&self.config), table_options)
    }
}

/// Formats the lag of each follower.
fn format_lags(lags: &LagsByFollower) -> String {
    let lags: Vec<_> = lags.iter().map(|(replica, records)| format!("{replica}:{records}")).collect();
    if lags.is_empty() { "-".to_owned() } else { lags.join(",") }
}

fn format_broker_ids(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}
