//! Produces records through the client library, flat out or at a fixed rate.
//!
//! One task sends. One task per partition awaits the deliveries, which complete in order there, so
//! that a slow partition does not hide when the others finished.

use crate::command::{Property, builder};
use crate::pacer::Pacer;
use crate::payload::Payload;
use crate::report::{Latencies, Measurement, Report, Totals};
use crate::{Common, Error};
use leat_client::{Delivery, Producer, ProducerRecord};
use leat_protocol::Str;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;

/// The chunk size when no rate is set: how many deliveries are passed to a partition's task at
/// once, and how many records are sent between checks of the clock and the sockets. Also the number
/// of records that are built once and sent repeatedly.
const DELIVERY_CHUNK_RECORDS: usize = 64;

/// The options of `leat bench produce`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    #[command(flatten)]
    #[expect(missing_docs, reason = "a doc comment here would become the help of the whole command")]
    pub common: Common,

    /// Number of records to send
    #[arg(short = 'n', long, default_value_t = 1_000_000)]
    pub records: u64,

    /// Stop after this many seconds, even if records remain
    #[arg(long)]
    pub seconds: Option<f64>,

    /// Bytes of each value: random letters
    #[arg(short, long, default_value_t = 1024)]
    pub size: usize,

    /// Records per second [default: as fast as possible]
    #[arg(short, long)]
    pub rate: Option<f64>,

    /// Give each record a random key, which spreads small batches over all partitions
    #[arg(long)]
    pub random_keys: bool,
}

/// The deliveries of records that share a start time.
struct DeliveryBatch {
    start: Instant,
    deliveries: Vec<Delivery>,
}

/// Runs the produce benchmark, waiting for every acknowledgement.
pub async fn run(options: &Options) -> Result<Report, Error> {
    let common = &options.common;
    let mut builder = builder!(Producer, common);
    for property in &common.properties {
        builder = builder.set(&property.key, &property.value)?;
    }
    let producer = builder.build().await?;
    let partitions = producer.partitions(&common.topic).await?;

    let mut tracker = DeliveryTracker {
        by_partition: (0..partitions).map(|_| PartitionTracker::start(options.size)).collect::<Result<_, _>>()?,
        chunk_size: if options.rate.is_some() { 1 } else { DELIVERY_CHUNK_RECORDS },
        rejected: Totals::default(),
    };
    let measurement = Measurement::start(common.broker_pid)?;
    send(options, &producer, &mut tracker, measurement.started_at).await?;
    producer.flush().await;

    let mut total = Totals { latency: Some(Latencies::new()?), ..tracker.rejected };
    for partition_tracker in tracker.by_partition {
        let totals = partition_tracker.finish().await?;
        total.records += totals.records;
        total.bytes += totals.bytes;
        total.failed += totals.failed;
        total.first_error = total.first_error.or(totals.first_error);
        if let (Some(total_latency), Some(latency)) = (&mut total.latency, &totals.latency) {
            total_latency.merge(latency);
        }
    }
    let report = measurement.finish("produce", total)?;
    producer.close().await;
    Ok(report)
}

async fn send(
    options: &Options,
    producer: &Producer,
    tracker: &mut DeliveryTracker,
    started: Instant,
) -> Result<(), Error> {
    let common = &options.common;
    let topic = Str::from(common.topic.as_str());
    let mut pacer = options.rate.map(Pacer::start).transpose()?;
    let deadline = options.seconds.map(|seconds| started + Duration::from_secs_f64(seconds));
    let compresses = |property: &Property| property.key == "compression.type";
    let may_compress = common.command_config.is_some() || common.properties.iter().any(compresses);
    let mut payload = Payload::new(options.size, may_compress);
    let mut keys = options.random_keys.then(Payload::keys);
    let mut new_record = || {
        let mut record = ProducerRecord::to(topic.clone()).value(payload.value());
        record.key = keys.as_mut().map(Payload::value);
        record
    };
    // Compression would exploit repeated values, and repeated keys would miss partitions.
    let prebuilt: Vec<_> = if may_compress || options.random_keys {
        Vec::new()
    } else {
        (0..DELIVERY_CHUNK_RECORDS).map(|_| new_record()).collect()
    };
    let mut start = started;
    for index in 0..options.records {
        match &mut pacer {
            Some(pacer) => start = pacer.wait(index).await?,
            None if index % DELIVERY_CHUNK_RECORDS as u64 == 0 => start = Instant::now(),
            None => {}
        }
        if deadline.is_some_and(|deadline| start >= deadline) {
            break;
        }
        let fresh_record;
        let record = match prebuilt.get(index as usize % DELIVERY_CHUNK_RECORDS) {
            Some(record) => record,
            None => {
                fresh_record = new_record();
                &fresh_record
            }
        };
        if !tracker.track(start, producer.try_send(record)) {
            let sent = producer.send(record.clone()).await;
            tracker.track(start, sent);
            start = Instant::now();
        }
        // A send never waits while there is buffer space, so without this the sockets would never
        // be polled.
        if pacer.is_none() && index % DELIVERY_CHUNK_RECORDS as u64 == 0 {
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

/// Tracks the deliveries of all partitions.
struct DeliveryTracker {
    by_partition: Vec<PartitionTracker>,
    /// How many deliveries are passed to a partition's task at once.
    chunk_size: usize,
    rejected: Totals,
}

impl DeliveryTracker {
    /// Tracks the outcome of a send. Returns false if the record has to wait for buffer space.
    #[inline(always)]
    fn track(&mut self, start: Instant, sent: Result<Delivery, leat_client::Error>) -> bool {
        match sent {
            Ok(delivery) => {
                if let Some(partition_tracker) =
                    self.by_partition.get_mut(usize::try_from(delivery.partition()).unwrap_or(0))
                {
                    partition_tracker.push(start, delivery, self.chunk_size);
                }
            }
            Err(leat_client::Error::WouldBlock(_)) => return false,
            Err(error) => self.rejected.record_failure(error),
        }
        true
    }
}

/// Awaits the deliveries of one partition.
struct PartitionTracker {
    pending: Option<DeliveryBatch>,
    to_task: UnboundedSender<DeliveryBatch>,
    task: JoinHandle<Totals>,
}

impl PartitionTracker {
    fn start(size: usize) -> Result<Self, Error> {
        let (to_task, deliveries) = unbounded_channel();
        let totals = Totals { latency: Some(Latencies::new()?), ..Totals::default() };
        let task = tokio::spawn(await_deliveries(deliveries, totals, size as u64));
        Ok(Self { pending: None, to_task, task })
    }

    #[inline]
    fn push(&mut self, start: Instant, delivery: Delivery, chunk_size: usize) {
        if self.pending.as_ref().is_some_and(|batch| batch.start != start) {
            self.send_to_task();
        }
        let batch =
            self.pending.get_or_insert_with(|| DeliveryBatch { start, deliveries: Vec::with_capacity(chunk_size) });
        batch.deliveries.push(delivery);
        if batch.deliveries.len() >= chunk_size {
            self.send_to_task();
        }
    }

    fn send_to_task(&mut self) {
        if let Some(batch) = self.pending.take() {
            // The task exits only after this sender is dropped.
            let _ = self.to_task.send(batch);
        }
    }

    async fn finish(mut self) -> Result<Totals, Error> {
        self.send_to_task();
        drop(self.to_task);
        self.task.await.map_err(|error| Error::Usage(format!("a load generator task failed: {error}")))
    }
}

async fn await_deliveries(mut deliveries: UnboundedReceiver<DeliveryBatch>, mut totals: Totals, size: u64) -> Totals {
    while let Some(DeliveryBatch { start, deliveries }) = deliveries.recv().await {
        let mut now = Instant::now();
        for mut delivery in deliveries {
            let mut has_waited = false;
            poll_fn(|context| {
                let Poll::Ready(delivered) = Pin::new(&mut delivery).poll(context) else {
                    has_waited = true;
                    return Poll::Pending;
                };
                if has_waited {
                    now = Instant::now();
                }
                match delivered {
                    Ok(_) => {
                        totals.records += 1;
                        totals.bytes += size;
                        if let Some(latency) = &mut totals.latency {
                            latency.record(now.saturating_duration_since(start));
                        }
                    }
                    Err(error) => totals.record_failure(error),
                }
                Poll::Ready(())
            })
            .await;
        }
    }
    totals
}
