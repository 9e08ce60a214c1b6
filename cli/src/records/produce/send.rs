//! The send loop: a thread reads the input, and deliveries are counted as they complete.

use std::collections::VecDeque;

use futures_util::FutureExt;
use leat_client::{Delivery, Producer, RecordMetadata};
use tokio::sync::{Notify, mpsc};

use super::Destination;
use super::ack_counts::AckedRecordCounts;
use super::input::Input;
use crate::records::input::{BadInput, InputWarning, Source};
use crate::records::record::InputRecord;
use crate::terminal::error::{Error, Result};
use crate::terminal::progress::Progress;
use crate::terminal::report;
use crate::terminal::signals::Signals;

/// Capacity, in records, of the channel from the reader thread.
const READER_CHANNEL_CAPACITY: usize = 1024;
/// Records sent between two checks of the deliveries.
const RECORDS_PER_DELIVERY_CHECK: usize = 256;

/// An item from the reader thread.
#[derive(Debug)]
pub(crate) enum ReadItem {
    /// A record and the line where it starts.
    Record(u64, InputRecord),
    Warning(InputWarning),
}

/// Starts the reader thread, which calls `open`. It stops at the end of the input, at the first bad
/// line, or when the receiver is dropped.
pub(crate) fn read(
    open: Box<dyn FnOnce() -> Result<Box<dyn Source>, BadInput> + Send>,
) -> mpsc::Receiver<Result<ReadItem, BadInput>> {
    let (sender, receiver) = mpsc::channel(READER_CHANNEL_CAPACITY);
    // A failed send means that the receiver is gone.
    let send = move |item| sender.blocking_send(item).is_ok();
    std::thread::spawn(move || match open() {
        Ok(mut source) => {
            while let Some(read) = source.next() {
                let is_error = read.is_err();
                if !send(read.map(|(line, input_record)| ReadItem::Record(line, input_record))) || is_error {
                    return;
                }
            }
            source.warnings().into_iter().all(|warning| send(Ok(ReadItem::Warning(warning))));
        }
        Err(bad) => {
            send(Err(bad));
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
        mut records: mpsc::Receiver<Result<ReadItem, BadInput>>,
        signals: &mut Signals,
        progress: &Progress,
    ) -> Result<()> {
        let mut chunk = Vec::with_capacity(RECORDS_PER_DELIVERY_CHECK);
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
                received = records.recv_many(&mut chunk, RECORDS_PER_DELIVERY_CHECK) => {
                    if received == 0 {
                        return Ok(());
                    }
                    self.first_record.notify_one();
                    for item in chunk.drain(..) {
                        let (line, input_record) = match item {
                            Ok(ReadItem::Record(line, input_record)) => (line, input_record),
                            Ok(ReadItem::Warning(warning)) => {
                                if !self.input.is_checked() {
                                    self.input.warn(&warning);
                                }
                                continue;
                            }
                            Err(bad) => return Err(self.bad_input(&bad)),
                        };
                        self.min_timestamp = self.min_timestamp.into_iter().chain(input_record.timestamp).min();
                        let sent = self.producer.send(self.destination.record(input_record)).await;
                        let delivery = sent.map_err(|error| self.record_failure(line, error))?;
                        self.pending.push_back((line, delivery));
                        self.last_sent_line = line;
                    }
                    self.count_delivered()?;
                    progress.set_record_count(self.tally.records());
                }
            }
        }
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
