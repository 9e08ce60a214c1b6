//! The RabbitMQ source: exactly once from a stream, at least once from other queues.
//!
//! A message is acknowledged after its commit, on the connection that delivered it. That connection
//! stays open while a commit waits, because a quorum queue drops a message after 20 redeliveries.

mod connection;
mod cursor;
mod message;
mod probe;
mod redeliveries;
mod settings;
mod transport;

use std::cell::Cell;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use leat_connector_api::{
    Context, Descriptor, Direction, Driver, Error, Options, Record, Result, Source, SourceOutput, Table, descriptors,
};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use self::connection::{Connection, QueueType, StreamStart};
use self::cursor::Cursor;
use self::message::Message;
use self::probe::Probe;
use self::redeliveries::Redeliveries;
use self::settings::Settings;
use self::transport::HEARTBEAT_TIMEOUT_SECONDS;

/// A batch ends with the message that reaches this size.
const BATCH_BYTES: usize = 1 << 20;
/// How long the first message of a batch waits for others.
const LINGER: Duration = Duration::from_millis(10);
const LAG_INTERVAL: Duration = Duration::from_secs(2);
/// Without a message for this long, none is in transit: both sides have noticed a dead connection.
const IDLE_TIME: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(crate) struct RabbitMqSource;

#[async_trait(?Send)]
impl Driver for RabbitMqSource {
    fn descriptor(&self) -> &'static Descriptor {
        &descriptors::RABBITMQ
    }

    fn url_schemes(&self) -> &'static [&'static str] {
        &["amqp", "amqps"]
    }

    fn position_keys(&self) -> &'static [&'static str] {
        &["queue"]
    }

    fn option_keys(&self) -> &'static [&'static str] {
        settings::OPTION_KEYS
    }

    fn addresses(&self, options: &Options) -> Result<Vec<(String, u16)>> {
        settings::parse_url(options).map(|(_, host, port)| vec![(host, port)])
    }

    fn direction(&self) -> Direction<'_> {
        Direction::Source(self)
    }

    async fn prepare(&self, cx: Context<'_>, table: &mut Table) -> Result<()> {
        let settings = Settings::new(&table.options)?;
        let mut connection = Connection::open(cx, &settings, 0).await?;
        // Only a stream accepts this consumer, and it loses no message to it.
        if connection.consume_stream(StreamStart::First, 1).await? == QueueType::Stream {
            connection.reopen_channel().await?;
        }
        connection.close().await
    }
}

#[async_trait(?Send)]
impl Source for RabbitMqSource {
    fn is_shared(&self) -> bool {
        false
    }

    async fn run(&self, cx: Context<'_>, tables: &[Table], output: &mut dyn SourceOutput) -> Result<()> {
        let [table] = tables else { return Err(Error::fatal("a RabbitMQ task must have exactly one table")) };
        let settings = Settings::new(&table.options)?;
        let cursor = Cursor::new(cx, &settings, table, output.position())?;
        let mut connection = Connection::open(cx, &settings, HEARTBEAT_TIMEOUT_SECONDS).await?;
        let start = cursor.offset().map_or(StreamStart::First, StreamStart::Offset);
        match connection.consume_stream(start, settings.prefetch_count).await? {
            QueueType::Stream => {
                let next_offset = Cell::new(None);
                tokio::select! {
                    result = read_stream(cx, &settings, connection, cursor, &next_offset, output) => result,
                    () = report_stream_lag(cx, &settings, table, &next_offset) => Ok(()),
                }
            }
            _ if cursor.offset().is_some() => Err(cursor.recreated()),
            QueueType::Classic => {
                let unlimited = Settings { delivery_limit: u32::MAX, ..settings.clone() };
                read_queue(cx, &unlimited, table, connection, output).await
            }
            QueueType::Quorum => read_queue(cx, &settings, table, connection, output).await,
        }
    }
}

/// Counts up to the start of the stream's last chunk. A failure does not disturb the consumer.
async fn report_stream_lag(cx: Context<'_>, settings: &Settings, table: &Table, next_offset: &Cell<Option<i64>>) {
    let mut probe = Probe::new(cx, settings);
    loop {
        sleep(LAG_INTERVAL).await;
        let mut warning = None;
        if next_offset.get().is_some() {
            match probe.read(StreamStart::LastChunk).await {
                Ok(last) => {
                    let unread = next_offset.get().zip(last.stream_offset).filter(|(next, last)| next <= last);
                    cx.reporter.lag_records(unread.map_or(0, |(next, last)| last.abs_diff(next).saturating_add(1)));
                }
                Err(error) => warning = Some(format!("its lag cannot be measured: {error}")),
            }
        }
        cx.reporter.set_warning(table.id, "lag", warning.as_deref());
    }
}

/// Keeps `next_offset` at the first uncommitted offset, or at `None` while the stream is idle.
async fn read_stream(
    cx: Context<'_>,
    settings: &Settings,
    mut connection: Connection<'_>,
    mut cursor: Cursor<'_>,
    next_offset: &Cell<Option<i64>>,
    output: &mut dyn SourceOutput,
) -> Result<()> {
    let mut pending = cursor.resume(&mut connection).await?;
    cx.reporter.running();
    loop {
        let first = match pending.take() {
            Some(message) => message,
            None => {
                let Ok(message) = timeout(LAG_INTERVAL, connection.next()).await else {
                    next_offset.set(None);
                    cx.reporter.lag_records(0);
                    continue;
                };
                message?
            }
        };
        next_offset.set(first.stream_offset);
        let mut batch = read_batch(&mut connection, first).await?;
        let gap = connection.keep_alive_during(cursor.truncate_at_gap(&mut batch)).await?;
        commit(cx, settings, &mut connection, &batch, output, |last| cursor.advance(last)).await?;
        next_offset.set(cursor.offset().map(|offset| offset.saturating_add(1)));
        if let Some(error) = gap {
            return Err(error);
        }
    }
}

async fn read_queue(
    cx: Context<'_>,
    settings: &Settings,
    table: &Table,
    mut connection: Connection<'_>,
    output: &mut dyn SourceOutput,
) -> Result<()> {
    let description = connection.describe_queue().await?;
    let is_empty = description.as_ref().is_some_and(|it| it.message_count == 0 && it.consumer_count == 0);
    let stored = if is_empty { Bytes::new() } else { output.position() };
    let redeliveries = Redeliveries::new(cx, settings, table, stored.clone())?;
    let position = redeliveries.before_consumer()?;
    connection.keep_alive_during(sleep(redeliveries.backoff())).await;
    // A connection that has failed meanwhile must not count.
    connection.reopen_channel().await?;
    connection.keep_alive_during(output.commit(position)).await?;
    if let Err(refusal) = connection.consume_queue().await? {
        output.commit(stored).await?;
        return Err(refusal);
    }
    cx.reporter.running();
    let mut idle_since = Instant::now();
    loop {
        if description.is_some() {
            connection.request_length().await?;
        }
        let deadline = Instant::now() + LAG_INTERVAL;
        while Instant::now() < deadline {
            let Ok(first) = timeout_at(deadline, connection.next()).await else { break };
            let batch = read_batch(&mut connection, first?).await?;
            redeliveries.warn_near_limit(batch.iter().map(|it| it.redeliveries).max().unwrap_or(0));
            commit(cx, settings, &mut connection, &batch, output, |last| Ok(redeliveries.after(last))).await?;
            idle_since = Instant::now();
        }
        if idle_since.elapsed() > IDLE_TIME && output.position() != redeliveries.after_idle() {
            connection.keep_alive_during(output.commit(redeliveries.after_idle())).await?;
        }
    }
}

async fn read_batch(connection: &mut Connection<'_>, first: Message) -> Result<Vec<Message>> {
    let deadline = Instant::now() + LINGER;
    let mut bytes = first.memory_bytes();
    let mut batch = vec![first];
    while bytes < BATCH_BYTES {
        let Ok(message) = timeout_at(deadline, connection.next()).await else { break };
        let message = message?;
        bytes += message.memory_bytes();
        batch.push(message);
    }
    Ok(batch)
}

/// Commits and acknowledges the messages, up to one that is too large.
async fn commit(
    cx: Context<'_>,
    settings: &Settings,
    connection: &mut Connection<'_>,
    batch: &[Message],
    output: &mut dyn SourceOutput,
    mut position_after: impl FnMut(&Message) -> Result<Bytes>,
) -> Result<()> {
    let mut uncommitted = None;
    for (index, message) in batch.iter().enumerate() {
        let result = write(cx, settings, message, output);
        if result.is_ok() {
            uncommitted = Some(message);
        }
        if let Some(last) = uncommitted.take_if(|_| result.is_err() || output.is_full() || index + 1 == batch.len()) {
            connection.keep_alive_during(output.commit(position_after(last)?)).await?;
            connection.acknowledge(last).await?;
        }
        if result.is_err() {
            // Closing a socket with unread data could discard the acknowledgement.
            let _ = connection.reopen_channel().await;
            return result;
        }
    }
    Ok(())
}

fn write(cx: Context<'_>, settings: &Settings, message: &Message, output: &mut dyn SourceOutput) -> Result<()> {
    let headers = message.headers.iter().map(|(name, value)| (str::from_utf8(name).unwrap_or_default(), &value[..]));
    let headers: Vec<_> = headers.collect();
    let record = Record { value: Some(&message.body), headers: &headers, ..Record::default() };
    if message.is_truncated() || !output.fits(0, record) {
        let limit = match message.is_truncated() {
            true => format!("the limit of {}, which grows with leat.memory.bytes up to 64 MiB", cx.message_bytes_max),
            false => "the max.message.bytes of the table's two topics".to_owned(),
        };
        let problem = format!("a message of {} bytes is too large for {limit}", message.body_bytes);
        if !settings.truncates_oversized {
            return Err(Error::Fatal(format!(
                "{problem}. It remains in RabbitMQ: raise that limit, or set 'truncate-oversized'='true' to reject \
                 it and keep only its start; then RESUME"
            )));
        }
        output.reject(0, Record { value: Some(message.prefix()), ..record }, &format!("{problem}; this is its start"));
    } else if message.has_invalid_properties {
        output.reject(0, record, "the properties of the message are not valid AMQP 0-9-1");
    } else {
        output.write(0, record);
    }
    Ok(())
}
