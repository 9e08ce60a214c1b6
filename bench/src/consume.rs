//! Reads a topic from its start as fast as possible.

use crate::command::builder;
use crate::report::{Measurement, Report, Totals};
use crate::{Common, Error};
use leat_client::{Admin, AdminConfig, Consumer, Start, TopicPartition};
use std::time::Duration;

/// The benchmark fails if no record arrives for this long.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// The options of `leat bench consume`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    #[command(flatten)]
    #[expect(missing_docs, reason = "a doc comment here would become the help of the whole command")]
    pub common: Common,

    /// Number of records to read [default: all that exist now]
    #[arg(short = 'n', long)]
    pub records: Option<u64>,
}

/// Runs the consume benchmark.
pub async fn run(options: &Options) -> Result<Report, Error> {
    let common = &options.common;
    let mut admin = builder!(Admin, common);
    for property in common.properties.iter().filter(|property| AdminConfig::keys().any(|key| key == property.key)) {
        admin = admin.set(&property.key, &property.value)?;
    }
    // A consumer would create a missing topic.
    admin.build().await?.describe_topics(&[&common.topic]).await?.pop().transpose()?;
    let consumer = consumer(common).await?;
    let partitions = assign(&consumer, &common.topic, Start::Earliest).await?;
    let target = match options.records {
        Some(records) => records,
        None => count_records(&consumer, &partitions).await?,
    };
    if target == 0 {
        return Err(Error::Broker(format!("no records to read: run `leat bench produce {}` first", common.topic)));
    }

    let measurement = Measurement::start(common.broker_pid)?;
    let mut totals = Totals::default();
    while totals.records < target {
        let records = consumer.poll(POLL_TIMEOUT).await?;
        if records.is_empty() {
            return Err(Error::Broker(format!("only {} of {target} records arrived", totals.records)));
        }
        totals.records += records.len() as u64;
        let size = |part: &Option<bytes::Bytes>| part.as_ref().map_or(0, |part| part.len() as u64);
        totals.bytes += records.iter().map(|record| size(&record.key) + size(&record.value)).sum::<u64>();
    }
    measurement.finish("consume", totals)
}

pub(crate) async fn consumer(common: &Common) -> Result<Consumer, Error> {
    let mut builder = builder!(Consumer, common);
    for property in &common.properties {
        builder = builder.set(&property.key, &property.value)?;
    }
    Ok(builder.build().await?)
}

/// Assigns all partitions of a topic.
pub(crate) async fn assign(consumer: &Consumer, topic: &str, start: Start) -> Result<Vec<TopicPartition>, Error> {
    let partitions = consumer.partitions(topic).await?;
    consumer.assign(&partitions).await?;
    for partition in &partitions {
        consumer.seek(partition, start).await?;
    }
    Ok(partitions)
}

async fn count_records(consumer: &Consumer, partitions: &[TopicPartition]) -> Result<u64, Error> {
    let (begin, end) = (consumer.beginning_offsets(partitions).await?, consumer.end_offsets(partitions).await?);
    let sum = |offsets: &std::collections::HashMap<TopicPartition, i64>| offsets.values().sum::<i64>();
    Ok(u64::try_from(sum(&end) - sum(&begin)).unwrap_or(0))
}
