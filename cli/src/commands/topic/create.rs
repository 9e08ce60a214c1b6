//! `leat topic create`.

use leat_client::NewTopic;
use leat_protocol::ErrorCode;
use serde_json::json;

use crate::retried;
use crate::session::{Connection, key_value};
use crate::terminal::error::{Error, Result};
use crate::terminal::output::Out;
use crate::terminal::report;

/// Create topics
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  leat topic create flights --partitions 4 --config retention.ms=-1
  leat topic create a b c --if-not-exists")]
pub(crate) struct Args {
    /// The topics to create
    #[arg(required = true)]
    topics: Vec<String>,

    /// Number of partitions [default: the broker's num.partitions]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,

    /// Number of replicas of each partition [default: the broker's default.replication.factor]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// Set a topic config. Can be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,

    /// Succeed without a change if the topic exists
    #[arg(long)]
    if_not_exists: bool,

    /// Only validate the request, without creating the topics
    #[arg(long)]
    validate_only: bool,

    /// Write one JSON object for each topic
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let admin = args.connection.admin().await?;
    let topics: Vec<_> = args.topics.iter().map(|name| args.topic(name)).collect();
    let existing = retried::topic_names(&admin).await?;
    let results = admin.create_topics(&topics, args.validate_only).await?;
    let mut out = Out::stdout();
    let mut failures = Vec::new();
    for ((name, topic), result) in args.topics.iter().zip(&topics).zip(results) {
        let is_created = async || retried::exists_as_requested(&admin, topic).await == Ok(true);
        let result =
            if existing.contains(name) { result.map(drop) } else { retried::resolve(result, is_created).await };
        let created = match result {
            Ok(()) => !args.validate_only,
            Err(error) if args.if_not_exists && error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) => false,
            Err(error) => {
                failures.push(Error::from(error));
                continue;
            }
        };
        if args.json {
            out.json(&json!({ "name": name, "created": created }))?;
        } else if created {
            out.line(format_args!("{name} created"))?;
        }
    }
    out.flush()?;
    if args.replication_factor == Some(2) && failures.is_empty() {
        report!("note: with two replicas, both must be up to accept writes; three survive the loss of one");
    }
    Error::all(failures)
}

impl Args {
    fn topic(&self, name: &str) -> NewTopic {
        let mut topic = NewTopic::new(name);
        if let Some(partitions) = self.partitions {
            topic = topic.partitions(partitions);
        }
        if let Some(factor) = self.replication_factor {
            topic = topic.replication_factor(factor);
        }
        self.config.iter().fold(topic, |topic, (key, value)| topic.config(key.as_str(), value.as_str()))
    }
}
