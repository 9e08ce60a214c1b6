//! The watermark of a scan that takes it from the pipeline that writes its topic. That watermark is
//! recorded in the log only now and then, so a query also polls the writer's reports.
//!
//! A writer does not maintain its watermark over idle partitions, or inherit one, for the sake of a
//! query. While it reports no progress, the records' timestamps advance the watermark, with a delay.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use leat_operators::ScanInput;
use leat_protocol::Uuid;
use leat_protocol::records::BatchHeader;
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::query::Cursor;
use tokio::sync::watch;

use super::input::Input;
use crate::progress::{end_offsets, writer_watermark};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long the writer may report no progress before the records' timestamps count.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long to wait for the leaders of the topic.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// A watermark, and the offset in each partition before which all results that it covers lie.
#[derive(Debug, Default)]
struct WriterProgress {
    watermark: i64,
    end_offsets: Vec<(i32, i64)>,
}

/// The writer's watermarks for one partition.
#[derive(Debug)]
pub(super) struct WriterWatermark {
    progress: watch::Receiver<WriterProgress>,
    partition: usize,
    /// The next watermark, and the offset that has to be read first.
    awaited: Option<(i64, i64)>,
    out_of_orderness_ms: i64,
    /// The watermark that the records' timestamps give.
    from_records: i64,
    /// When the watermark last moved, and `from_records` at that time.
    checkpoint: (Instant, i64),
    current: i64,
}

impl WriterWatermark {
    fn new(progress: watch::Receiver<WriterProgress>, partition: usize, out_of_orderness_ms: i64) -> WriterWatermark {
        let (from_records, checkpoint, current) = (i64::MIN, (Instant::now(), i64::MIN), i64::MIN);
        WriterWatermark { progress, partition, awaited: None, out_of_orderness_ms, from_records, checkpoint, current }
    }

    pub(super) fn for_next_partition(&self) -> WriterWatermark {
        WriterWatermark::new(self.progress.clone(), self.partition + 1, self.out_of_orderness_ms)
    }

    /// Takes note of entries that were read.
    pub(super) fn observe(&mut self, entries: &[ScanInput]) {
        for entry in entries {
            if let ScanInput::Batch { batch, .. } = entry
                && let Ok(header) = BatchHeader::parse(batch)
            {
                self.from_records =
                    self.from_records.max(header.max_timestamp.saturating_sub(self.out_of_orderness_ms));
            }
        }
    }

    /// A new watermark that holds once the records before `next_offset` are read. `is_loaded` is
    /// false while the query reads old records, whose timestamps can be far out of order.
    pub(super) fn take(&mut self, next_offset: i64, is_loaded: bool) -> Option<i64> {
        if self.awaited.is_none() && self.progress.has_changed().unwrap_or(false) {
            let progress = self.progress.borrow_and_update();
            self.awaited = progress.end_offsets.get(self.partition).map(|(_, end)| (progress.watermark, *end));
        }
        let watermark = match self.awaited.take_if(|(_, end)| *end <= next_offset) {
            Some((watermark, _)) => watermark,
            None if is_loaded && self.awaited.is_none() && self.checkpoint.0.elapsed() >= STALL_TIMEOUT => {
                self.checkpoint.1
            }
            None => return None,
        };
        self.checkpoint = (Instant::now(), self.from_records);
        (watermark > self.current).then(|| {
            self.current = watermark;
            watermark
        })
    }
}

/// Connects the inputs that follow a writer. The future polls the writers, and never completes.
pub(super) fn follow<'a>(
    pipelines: &'a Pipelines,
    inputs: &mut [Input],
    cursors: &[Cursor],
) -> impl Future<Output = ()> + use<'a> {
    let mut topics = BTreeMap::<Uuid, watch::Sender<WriterProgress>>::new();
    for (input, cursor) in inputs.iter_mut().zip(cursors).filter(|(input, _)| input.scan.follows_writer) {
        let progress = topics.entry(cursor.group.topic_id).or_default().subscribe();
        let partition = cursor.group.partition.unsigned_abs() as usize;
        input.writer = Some(WriterWatermark::new(progress, partition, input.scan.out_of_orderness_ms));
    }
    async move {
        while !topics.is_empty() {
            for (topic, sender) in &topics {
                let watermark = writer_watermark(pipelines, *topic).await;
                let is_new =
                    |watermark: &i64| sender.borrow().end_offsets.is_empty() || *watermark > sender.borrow().watermark;
                let Some(watermark) = watermark.filter(is_new) else { continue };
                let partitions = pipelines.server.image().topic_by_id(*topic).map_or(0, |it| it.partition_count());
                let deadline = Instant::now() + LEADER_TIMEOUT;
                // A partition may have no leader now. The next round tries again.
                if let Ok(end_offsets) = end_offsets(&pipelines.server, *topic, 0..partitions, deadline).await {
                    sender.send_replace(WriterProgress { watermark, end_offsets });
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        std::future::pending().await
    }
}
