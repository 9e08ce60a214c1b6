//! The send loop: a thread reads the input, and deliveries are counted as they complete.

use std::collections::VecDeque;
use std::time::UNIX_EPOCH;

use futures_util::FutureExt;
use leat_client::{Bytes, Delivery, Producer, ProducerRecord, RecordMetadata, Str};
use tokio::sync::{Notify, mpsc};

use super::Destination;
use super::ack_counts::AckedRecordCounts;
use super::input::Input;
use crate::records::input::{BadInput, Chunk, Source};
use crate::terminal::error::{Error, Result};
use crate::terminal::progress::Progress;
use crate::terminal::report;
use crate::terminal::signals::Signals;

/// Capacity of the channel from the reader of a stream, whose chunks have one record each.
const STREAM_CHUNKS_MAX: usize = 1024;
/// Capacity of the channel from the reader of a file.
const FILE_CHUNKS_MAX: usize = 4;
/// A chunk of a file ends with the record that reaches this size.
const FILE_CHUNK_BYTES: usize = 256 << 10;
/// The most chunks that are sent between two checks of the deliveries.
const CHUNKS_PER_DELIVERY_CHECK: usize = 256;
/// Records that are sent without waiting share a reading of the clock.
const RECORDS_PER_CLOCK_READ: usize = 64;

/// Starts the reader thread, which calls `open`. It stops at the end of the input, at the first bad
/// line, or when the receiver is dropped. A record of a stream never waits for the next one.
pub(crate) fn read(
    is_file: bool,
    open: Box<dyn FnOnce() -> Result<Box<dyn Source>, BadInput> + Send>,
) -> mpsc::Receiver<Chunk> {
    let (capacity, chunk_bytes) = if is_file { (FILE_CHUNKS_MAX, FILE_CHUNK_BYTES) } else { (STREAM_CHUNKS_MAX, 0) };
    let (sender, receiver) = mpsc::channel(capacity);
    std::thread::spawn(move || {
        let mut source = open();
        loop {
            let chunk = match &mut source {
                Ok(source) => source.next_chunk(chunk_bytes),
                Err(bad) => Chunk { end: Some(Err(bad.clone())), ..Chunk::default() },
            };
            let is_last = chunk.end.is_some();
            if sender.blocking_send(chunk).is_err() || is_last {
                return;
            }
        }
    });
    receiver
}

/// One run of the command.
#[derive(Debug)]
pub(crate) struct ProduceRun<'a> {
    destination: &'a Destination,
    input: &'a Input,
    producer: &'a Producer,
    /// Notified when there are records to send.
    first_record: &'a Notify,
    /// The input line and delivery of each record that is sent and not yet acknowledged, oldest
    /// first; bounded by the producer's `buffer.memory`.
    pending: VecDeque<(u64, Delivery)>,
    tally: AckedRecordCounts,
    /// The line of the record that was sent last.
    last_sent_line: u64,
    /// The first line whose record was not produced, and the number of later records that were.
    first_unproduced: Option<(u64, u64)>,
    min_timestamp: Option<i64>,
}

impl<'a> ProduceRun<'a> {
    /// Creates a run with nothing sent yet.
    pub(crate) fn new(
        destination: &'a Destination,
        input: &'a Input,
        producer: &'a Producer,
        first_record: &'a Notify,
    ) -> Self {
        let (pending, tally) = (VecDeque::new(), AckedRecordCounts::default());
        ProduceRun {
            destination,
            input,
            producer,
            first_record,
            pending,
            tally,
            last_sent_line: 0,
            first_unproduced: None,
            min_timestamp: None,
        }
    }

    /// The counts of the records that were acknowledged so far.
    pub(crate) fn tally(&self) -> &AckedRecordCounts {
        &self.tally
    }

    /// The lowest timestamp in the input.
    pub(crate) fn min_timestamp(&self) -> Option<i64> {
        self.min_timestamp
    }

    /// Prints how to resume after a failure.
    pub(crate) fn print_resume_hint(&self) {
        let oldest_pending = self.pending.front().map(|(line, _)| (*line, 0));
        let (line, produced_after) = self.first_unproduced.or(oldest_pending).unwrap_or((self.last_sent_line + 1, 0));
        if self.tally.records() == 0 || line == 0 || self.input.is_interactive() {
            return;
        }
        match produced_after {
            0 => report!("every record before line {line} was produced: --from-line {line} resumes there"),
            _ => report!(
                "{produced_after} records after line {line} were produced too: --from-line {line} would repeat them"
            ),
        }
    }

    /// Sends everything and counts what is acknowledged meanwhile, until the end, the first
    /// failure, or Ctrl-C.
    pub(crate) async fn send_all(
        &mut self,
        mut records: mpsc::Receiver<Chunk>,
        signals: &mut Signals,
        progress: &Progress,
    ) -> Result<()> {
        let (mut chunks, topic) = (Vec::new(), Str::from(self.destination.topic.as_str()));
        loop {
            let oldest = async {
                match self.pending.front_mut() {
                    Some((_, delivery)) => delivery.await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                _ = signals.next() => return Err(Error::Interrupted),
                delivered = oldest => {
                    let line = self.pending.pop_front().map_or(0, |(line, _)| line);
                    self.record_delivery(line, delivered)?;
                }
                received = records.recv_many(&mut chunks, CHUNKS_PER_DELIVERY_CHECK) => {
                    if received == 0 {
                        return Err(self.bad_input(&BadInput::for_whole_input("the reader thread ended unexpectedly")));
                    }
                    for mut chunk in chunks.drain(..) {
                        let end = chunk.end.take();
                        self.send_chunk(chunk, &topic).await?;
                        if let Some(end) = end {
                            let warnings = end.map_err(|bad| self.bad_input(&bad))?;
                            if !self.input.is_checked() {
                                warnings.iter().for_each(|warning| self.input.warn(warning));
                            }
                            return Ok(());
                        }
                    }
                    self.count_delivered()?;
                    progress.set_record_count(self.tally.records());
                }
            }
        }
    }

    async fn send_chunk(&mut self, chunk: Chunk, topic: &Str) -> Result<()> {
        if !chunk.records.is_empty() {
            self.first_record.notify_one();
        }
        let mut values = Bytes::from(chunk.values);
        let (topic, mut now) = (topic.clone(), None);
        let mut record =
            ProducerRecord { topic, partition: None, timestamp: None, key: None, value: None, headers: Vec::new() };
        for (index, (line, input_record, value_bytes)) in chunk.records.into_iter().enumerate() {
            if now.is_none() || index.is_multiple_of(RECORDS_PER_CLOCK_READ) {
                now = i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).ok();
            }
            if let Some(timestamp) = input_record.timestamp {
                self.min_timestamp = Some(self.min_timestamp.map_or(timestamp, |lowest| lowest.min(timestamp)));
            }
            let value = value_bytes.map(|length| values.split_to(length));
            self.destination.fill(&mut record, input_record, value);
            let timestamp = record.timestamp;
            record.timestamp = timestamp.or(now);
            if let Ok(delivery) = self.producer.try_send(&record) {
                self.pending.push_back((line, delivery));
            } else {
                now = None;
                let sent = self.producer.send(ProducerRecord { timestamp, ..record.clone() }).await;
                let delivery = sent.map_err(|error| self.record_failure(line, error))?;
                self.pending.push_back((line, delivery));
            }
            self.last_sent_line = line;
        }
        Ok(())
    }

    /// Counts what has been acknowledged, without waiting.
    fn count_delivered(&mut self) -> Result<()> {
        while let Some((line, delivery)) = self.pending.front_mut() {
            let line = *line;
            match delivery.now_or_never() {
                None => return Ok(()),
                Some(delivered) => {
                    self.pending.pop_front();
                    self.record_delivery(line, delivered)?;
                }
            }
        }
        Ok(())
    }

    /// Waits for everything that was sent; the first failure is returned, the rest is still
    /// counted.
    pub(crate) async fn drain(&mut self) -> Result<()> {
        self.producer.flush().await;
        let mut result = Ok(());
        while let Some((line, delivery)) = self.pending.front_mut() {
            let (line, delivered) = (*line, delivery.await);
            self.pending.pop_front();
            let counted = self.record_delivery(line, delivered);
            result = result.and(counted);
        }
        result
    }

    fn record_delivery(&mut self, line: u64, delivered: Result<RecordMetadata, leat_client::Error>) -> Result<()> {
        let metadata = delivered.map_err(|error| self.record_failure(line, error))?;
        self.tally.add(&metadata);
        if let Some((unproduced_line, produced_after)) = &mut self.first_unproduced {
            *produced_after += u64::from(line > *unproduced_line);
        }
        Ok(())
    }

    fn bad_input(&mut self, bad: &BadInput) -> Error {
        self.first_unproduced.get_or_insert((bad.line, 0));
        Error::Failed(format!("{}; nothing after it was produced", bad.describe(&self.input.name)))
    }

    fn record_failure(&mut self, line: u64, error: leat_client::Error) -> Error {
        self.first_unproduced.get_or_insert((line, 0));
        Error::from(error).context(format_args!("{}, line {line}", self.input.name))
    }
}
