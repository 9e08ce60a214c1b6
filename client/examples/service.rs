// Appends the records of `orders` to a file, each at least once. Any number of instances can run,
// each with its own file. Arguments: BOOTSTRAP FILE [PROPERTY=VALUE]...

use std::fs::File;
use std::io::Write as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leat_client::{Consumer, ConsumerRecord, OffsetReset, RebalanceListener, TopicPartition};
use tokio::signal::unix::{SignalKind, signal};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const BUFFERED_RECORDS_MAX: usize = 10_000;

/// Shared by the main loop and the listener, which can run at the same time.
#[derive(Clone)]
struct Archive {
    file: Arc<File>,
    buffer: Arc<Mutex<Vec<ConsumerRecord>>>,
}

impl Archive {
    /// Buffers records, and returns whether the buffer is full.
    fn add(&self, records: Vec<ConsumerRecord>) -> bool {
        let mut buffer = self.buffer.lock().unwrap();
        buffer.extend(records);
        buffer.len() >= BUFFERED_RECORDS_MAX
    }

    /// Makes the buffered records durable, and only then lets the consumer commit them.
    fn flush(&self, consumer: &Consumer) -> Result<()> {
        let mut buffer = self.buffer.lock().unwrap();
        if buffer.is_empty() {
            return Ok(());
        }
        let mut lines = Vec::new();
        for record in buffer.iter() {
            // After a crash, records can repeat. Their partition and offset identify them.
            let value = record.value.as_deref().unwrap_or_default().escape_ascii();
            writeln!(lines, "{}\t{}\t{value}", record.partition, record.offset)?;
        }
        tokio::task::block_in_place(|| (&*self.file).write_all(&lines).and_then(|()| self.file.sync_data()))?;
        consumer.store_records(buffer.iter())?;
        buffer.clear();
        Ok(())
    }
}

impl RebalanceListener for Archive {
    async fn revoked(&self, consumer: &Consumer, _: &[TopicPartition]) {
        // A panic here is an error of the next poll, or of `try_close`.
        self.flush(consumer).expect("the archive is writable");
    }

    async fn lost(&self, _: &Consumer, _: &[TopicPartition]) {
        // The new owners read these records again.
        self.buffer.lock().unwrap().clear();
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let mut args = std::env::args().skip(1);
    let bootstrap = args.next().unwrap_or("localhost:9092".to_owned());
    let file = File::options().create(true).append(true).open(args.next().unwrap_or("orders.tsv".to_owned()))?;
    let archive = Archive { file: Arc::new(file), buffer: Arc::default() };

    let mut builder =
        Consumer::builder().bootstrap(bootstrap).group("archive").auto_offset_reset(OffsetReset::Earliest);
    for property in args {
        let (key, value) = property.split_once('=').ok_or("a property must be KEY=VALUE")?;
        builder = builder.set(key, value)?;
    }
    let consumer = builder.enable_auto_offset_store(false).build().await?;
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    consumer.subscribe_with(&["orders"], archive.clone()).await?;

    let mut every_second = tokio::time::interval(Duration::from_secs(1));
    loop {
        tokio::select! {
            // The consumer retries and logs outages itself, so an error needs an operator.
            records = consumer.poll(Duration::MAX) => if archive.add(records?) {
                archive.flush(&consumer)?;
            },
            _ = every_second.tick() => archive.flush(&consumer)?,
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
        }
    }
    // Calls `revoked`, commits, and leaves the group, so that the other instances take over at once.
    match consumer.try_close().await {
        Err(error) if error.is_fatal() => return Err(error.into()),
        Err(error) => tracing::warn!(%error, "the last records will be delivered again"),
        Ok(()) => {}
    }
    Ok(())
}
