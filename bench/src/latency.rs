//! Measures the time from when a record is due until it is received. Producer and consumer run in
//! one process, so they share a clock.

use crate::command::{Property, builder};
use crate::pacer::Pacer;
use crate::payload::Payload;
use crate::report::{Latencies, Measurement, Report, Totals};
use crate::{Common, Error, consume};
use bytes::Bytes;
use leat_client::{Consumer, ConsumerConfig, Producer, ProducerConfig, ProducerRecord, Start};
use leat_protocol::Str;
use std::time::{Duration, Instant};

/// Records sent before the measurement, so that connections, caches and code are warm.
const WARM_UP_RECORDS: u64 = 500;
/// The benchmark fails if no record arrives for this long.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);

/// The options of `leat bench latency`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    #[command(flatten)]
    #[expect(missing_docs, reason = "a doc comment here would become the help of the whole command")]
    pub common: Common,

    /// Records per second
    #[arg(short, long, default_value_t = 1000.0)]
    pub rate: f64,

    /// Duration of the run
    #[arg(long, default_value_t = 10.0)]
    pub seconds: f64,

    /// Bytes of each value
    #[arg(short, long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(8..))]
    pub size: u64,

    /// Give each record a random key, which spreads small batches over all partitions
    #[arg(long)]
    pub random_keys: bool,
}

/// Runs the latency benchmark.
pub async fn run(options: &Options) -> Result<Report, Error> {
    let common = &options.common;
    // Each client gets the properties that it supports; the producer reports those that neither
    // supports.
    let is_consumer_property = |property: &Property| ConsumerConfig::keys().any(|key| key == property.key);
    let is_producer_property = |property: &Property| ProducerConfig::keys().any(|key| key == property.key);
    let consumer_properties =
        common.properties.iter().filter(|property| is_consumer_property(property)).cloned().collect();
    let producer_properties =
        common.properties.iter().filter(|property| is_producer_property(property) || !is_consumer_property(property));
    let consumer = consume::consumer(&Common { properties: consumer_properties, ..common.clone() }).await?;
    consume::assign(&consumer, &common.topic, Start::Latest).await?;
    // The first poll resolves "latest", so that no record is sent before the consumer is
    // positioned.
    consumer.poll(Duration::from_millis(200)).await?;

    let mut builder = builder!(Producer, common);
    builder = builder.set("linger.ms", "0")?;
    for property in producer_properties {
        builder = builder.set(&property.key, &property.value)?;
    }
    let producer = builder.build().await?;

    let time_origin = Instant::now();
    let count = (options.rate * options.seconds) as u64;
    let send_task = tokio::spawn(send(producer, options.clone(), time_origin, count + WARM_UP_RECORDS));
    let measurement = Measurement::start(common.broker_pid)?;
    let totals = receive(&consumer, time_origin, count).await?;
    let report = measurement.finish("latency", totals)?;
    send_task.await.map_err(|error| Error::Usage(format!("the sender task failed: {error}")))??;
    Ok(report)
}

/// Sends `count` records at the configured rate. Each value starts with its index and the time at
/// which it was due.
async fn send(producer: Producer, options: Options, time_origin: Instant, count: u64) -> Result<(), Error> {
    let topic = Str::from(options.common.topic.as_str());
    let filler = vec![b'x'; usize::try_from(options.size).unwrap_or(usize::MAX).saturating_sub(16)];
    let mut keys = options.random_keys.then(Payload::keys);
    let mut pacer = Pacer::start(options.rate)?;
    for index in 0..count {
        let due = pacer.wait(index).await?.saturating_duration_since(time_origin);
        let mut value = Vec::with_capacity(16 + filler.len());
        value.extend_from_slice(&index.to_be_bytes());
        value.extend_from_slice(&u64::try_from(due.as_nanos()).unwrap_or(u64::MAX).to_be_bytes());
        value.extend_from_slice(&filler);
        let mut record = ProducerRecord::to(topic.clone()).value(value);
        record.key = keys.as_mut().map(Payload::value);
        // A record that fails does not arrive, which the receiver reports.
        drop(producer.send(record).await?);
    }
    producer.close().await;
    Ok(())
}

async fn receive(consumer: &Consumer, time_origin: Instant, count: u64) -> Result<Totals, Error> {
    let mut latency = Latencies::new()?;
    let mut totals = Totals::default();
    while totals.records < count {
        let records = consumer.poll(POLL_TIMEOUT).await?;
        let now = time_origin.elapsed();
        if records.is_empty() {
            return Err(Error::Broker(format!("only {} of {count} records came back", totals.records)));
        }
        for (index, due, size) in records.iter().filter_map(|record| parse_stamp(record.value.as_ref()?)) {
            if index >= WARM_UP_RECORDS {
                totals.records += 1;
                totals.bytes += size;
                latency.record(now.saturating_sub(due));
            }
        }
    }
    Ok(Totals { latency: Some(latency), ..totals })
}

fn parse_stamp(value: &Bytes) -> Option<(u64, Duration, u64)> {
    let (index, rest) = value.split_first_chunk()?;
    let due = Duration::from_nanos(u64::from_be_bytes(*rest.first_chunk()?));
    Some((u64::from_be_bytes(*index), due, value.len() as u64))
}
