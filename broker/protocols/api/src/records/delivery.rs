//! Writes the records of one request, in their order within each partition, and reports the outcome
//! of each before the request times out.
//!
//! A broker rejects a whole batch for one invalid record. So each partition is sent about one batch
//! at a time, and the valid records of a rejected batch are sent again before any later one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use leat_client::{Error as ClientError, Producer, ProducerRecord, RecordMetadata, partition_for_key};
use leat_metadata::Topic;
use leat_node::clock::timestamp_ms;
use leat_protocol::records::HEADER_LEN;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, timeout_at};

use super::topic::check_partition;
use crate::call::Call;
use crate::clients::PRODUCER_BATCH_BYTES;
use crate::error::Error;

/// The records of one request.
pub(super) const RECORDS_MAX: usize = 10_000;

/// The keys and values of one request, encoded. A schema's defaults can make a record far larger
/// than its JSON.
const ENCODED_BYTES_MAX: usize = 16 << 20;

/// The time to write the records of one request.
const TIMEOUT: Duration = Duration::from_secs(18);

/// The part of the server's request timeout that is left for the response.
const RESPONSE_TIME: Duration = Duration::from_secs(2);

/// An upper bound on what a record or a header adds to a batch, besides its contents.
const OVERHEAD_BYTES: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ProduceOutcome {
    /// The record is not in the log, and never will be.
    NotWritten,
    /// The record may be in the log, so sending it again can duplicate it.
    Unknown,
}

pub(super) type DeliveryResult = Result<RecordMetadata, (Error, ProduceOutcome)>;

type Queue = VecDeque<(usize, ProducerRecord)>;

/// When to stop writing. A request that has waited for its turn gets less time: after the server's
/// timeout, its client would not learn which records were written.
pub(super) fn deadline(call: &Call) -> Instant {
    (Instant::now() + TIMEOUT).min(call.deadline - RESPONSE_TIME)
}

pub(super) fn check_encoded_bytes(bytes: usize) -> Result<(), Error> {
    if bytes > ENCODED_BYTES_MAX {
        let mib = ENCODED_BYTES_MAX >> 20;
        return Err(Error::new(
            413,
            format!("the encoded records exceed {mib} MiB; none was written, so split the body"),
        ));
    }
    Ok(())
}

/// Returns a result for each input, in order.
pub(super) async fn deliver(
    call: &Call,
    topic: &Topic,
    records: Vec<Result<ProducerRecord, Error>>,
    deadline: Instant,
) -> Result<Vec<DeliveryResult>, Error> {
    let producer = call.producer().await?;
    let default_partition = choose_partition(call, topic, &records).await;
    let (mut results, mut queues) = (vec![None::<DeliveryResult>; records.len()], BTreeMap::<i32, Queue>::new());
    for (index, record) in records.into_iter().enumerate() {
        // The producer's own partition count never shrinks, not even if the topic is recreated.
        let assigned = record.and_then(|record| {
            let by_key = || Some(partition_for_key(record.key.as_ref()?, topic.partitions.len()) as i32);
            let partition = record.partition.or_else(by_key).unwrap_or(default_partition);
            check_partition(topic, partition)?;
            // The producer would read the machine's clock, which may be wrong.
            let timestamp = record.timestamp.unwrap_or_else(timestamp_ms);
            Ok((
                partition,
                ProducerRecord { topic: topic.name.clone(), ..record }.partition(partition).timestamp(timestamp),
            ))
        });
        match assigned {
            Ok((partition, record)) => queues.entry(partition).or_default().push_back((index, record)),
            Err(error) => results[index] = Some(Err((error, ProduceOutcome::NotWritten))),
        }
    }
    let batch_bytes = batch_bytes(call, topic);
    let send = |queue| send_partition(call, &producer, queue, batch_bytes, deadline);
    let sent = join_all(queues.into_values().map(send)).await;
    for (index, result) in sent.into_iter().flatten() {
        results[index] = Some(result);
    }
    Ok(results.into_iter().map(|result| result.expect("every record has a result")).collect())
}

/// The partition for the records without a key. Requests take turns among those with a leader.
async fn choose_partition(call: &Call, topic: &Topic, records: &[Result<ProducerRecord, Error>]) -> i32 {
    static TURN: AtomicUsize = AtomicUsize::new(0);
    if topic.partitions.len() == 1 || !records.iter().flatten().any(|it| it.key.is_none() && it.partition.is_none()) {
        return 0;
    }
    let leaderless = super::topic::leaderless_partitions(call, &topic.name).await.unwrap_or_default();
    let available: Vec<_> = (0..topic.partition_count()).filter(|it| leaderless.binary_search(it).is_err()).collect();
    // Hashed, so that requests that alternate between topics still reach all partitions of each.
    let turn = TURN.fetch_add(1, Ordering::Relaxed).to_le_bytes();
    available.get(partition_for_key(&turn, available.len())).copied().unwrap_or(0)
}

/// How much of a partition is sent at a time. The producer would split a batch that is too large for
/// the topic, and its parts could then fail separately. Concurrent requests share batches.
fn batch_bytes(call: &Call, topic: &Topic) -> usize {
    let configured = topic.configs.get("max.message.bytes").and_then(|bytes| bytes.parse().ok());
    let bytes_max = configured.unwrap_or(call.server().config().topic_defaults().max_message_bytes as usize);
    bytes_max.saturating_sub(HEADER_LEN).min(PRODUCER_BATCH_BYTES / 2)
}

async fn send_partition(
    call: &Call,
    producer: &Producer,
    mut queue: Queue,
    batch_bytes: usize,
    deadline: Instant,
) -> Vec<(usize, DeliveryResult)> {
    let (mut results, mut is_available) = (Vec::with_capacity(queue.len()), true);
    while !queue.is_empty() && is_available && Instant::now() < deadline {
        let batch = take_batch(&mut queue, batch_bytes);
        let outcomes = send_batch(producer, &batch, deadline).await;
        // A record is not sent again if it could overtake a later one.
        let mut can_resend = true;
        for ((index, record), outcome) in batch.into_iter().zip(outcomes).rev() {
            let result = match outcome {
                Ok(metadata) => Ok(metadata),
                Err((error, _)) if can_resend && error.is_rejected_with_batch() => {
                    queue.push_front((index, record));
                    continue;
                }
                Err((error, outcome)) => {
                    let is_fatal = error.is_fatal();
                    let error = describe(error);
                    if is_fatal || error.status == 403 {
                        call.discard_clients();
                    }
                    is_available &= error.status < 500;
                    Err((error, outcome))
                }
            };
            can_resend &= matches!(result, Err((_, ProduceOutcome::NotWritten)));
            results.push((index, result));
        }
        tokio::task::yield_now().await;
    }
    let unsent = Error::unavailable("not sent, because earlier records of its partition took too long; send it again");
    results.extend(queue.into_iter().map(|(index, _)| (index, Err((unsent.clone(), ProduceOutcome::NotWritten)))));
    results
}

/// Takes at least one record.
fn take_batch(queue: &mut Queue, bytes_max: usize) -> Vec<(usize, ProducerRecord)> {
    let mut bytes = 0;
    let fits = |(_, record): &&(usize, ProducerRecord)| {
        let header_bytes = record.headers.iter().map(|it| it.key.len() + it.value.as_ref().map_or(0, |it| it.len()));
        bytes += record.payload_len() + header_bytes.sum::<usize>() + OVERHEAD_BYTES * (1 + record.headers.len());
        bytes <= bytes_max
    };
    let count = queue.iter().take_while(fits).count().max(1);
    queue.drain(..count).collect()
}

async fn send_batch(
    producer: &Producer,
    batch: &[(usize, ProducerRecord)],
    deadline: Instant,
) -> Vec<Result<RecordMetadata, (ClientError, ProduceOutcome)>> {
    let timed_out = || ClientError::Timeout { what: "the request".to_owned(), after: TIMEOUT, cause: None };
    let mut deliveries = Vec::with_capacity(batch.len());
    for (_, record) in batch {
        let queued = match producer.try_send(record) {
            Ok(delivery) => Ok(Ok(delivery)),
            // Yielding would let the producer close the batch early.
            Err(_) => timeout_at(deadline, unconstrained(producer.send(record.clone()))).await,
        };
        match queued.unwrap_or_else(|_| Err(timed_out())) {
            Ok(delivery) => deliveries.push(Ok(delivery)),
            Err(error) => {
                let count = if error.is_retryable() { batch.len() - deliveries.len() } else { 1 };
                deliveries.extend((0..count).map(|_| Err(error.clone())));
            }
        }
        if deliveries.len() == batch.len() {
            break;
        }
    }
    let mut outcomes = Vec::with_capacity(batch.len());
    for delivery in deliveries {
        outcomes.push(match delivery {
            Err(error) => Err((error, ProduceOutcome::NotWritten)),
            Ok(mut delivery) => {
                // The records of a batch complete together, so only the first needs a timer.
                let result = match (&mut delivery).now_or_never() {
                    Some(result) => result,
                    None => timeout_at(deadline, delivery).await.unwrap_or_else(|_| Err(timed_out())),
                };
                result.map_err(|error| (error.clone(), outcome_of(error)))
            }
        });
    }
    outcomes
}

/// The outcome of a record that the producer has accepted.
fn outcome_of(error: ClientError) -> ProduceOutcome {
    let is_refused = match error {
        ClientError::Timeout { .. } => error.was_never_sent(),
        // Every attempt fails in the same way for the record's contents. Any other refusal, such as
        // for a revoked permission, may follow an attempt that was written but not acknowledged.
        error @ ClientError::Broker { .. } => matches!(Error::from(error).status, 400 | 413),
        _ => false,
    };
    if is_refused { ProduceOutcome::NotWritten } else { ProduceOutcome::Unknown }
}

fn describe(error: ClientError) -> Error {
    match error {
        ClientError::Timeout { .. } => Error::unavailable(format!("{error}; check that the partition has a leader")),
        _ if error.is_rejected_with_batch() => Error::new(409, format!("{error}; send this record again")),
        error => error.into(),
    }
}
