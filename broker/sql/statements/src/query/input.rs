//! One partition that a query reads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use leat_node::server::Server;
use leat_pipeline::graph::ScanInput;
use leat_pipeline::graph::plan::ScanRange;
use leat_pipeline::plan::Source;
use leat_protocol::Uuid;
use leat_sql_runtime::tables;
use leat_storage::GroupId;

use super::local_log::LocalLog;
use super::remote_log::{RemoteLog, needs_replica};
use super::writer_watermark::WriterWatermark;
use crate::topics::require;
use crate::{Failure, ScriptError};

/// When an input is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Priority {
    /// Its existing records are read before those of all other inputs.
    Table,
    /// When it has the lowest watermark among the inputs with this priority.
    EventTime,
    RoundRobin,
    /// Once the inputs before it have ended, so that only one has buffered rows.
    Sequential,
}

/// How the partitions of one source are read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scan {
    pub(super) index: usize,
    pub(super) priority: Priority,
    /// Reading stops at the current end of the log.
    pub(super) is_bounded: bool,
    /// A bounded input stops holding back the watermark once it has ended, not once all have.
    pub(super) closes_at_own_end: bool,
    /// The watermark comes from the pipeline that writes the topic.
    pub(super) follows_writer: bool,
    pub(super) out_of_orderness_ms: i64,
    pub(super) idle_timeout: Option<Duration>,
    pub(super) max_future_ms: Option<i64>,
}

impl Scan {
    /// A scan with the source's limits on time, which is read in turn with the others.
    pub(super) fn new(index: usize, source: &Source, is_bounded: bool) -> Scan {
        Scan {
            index,
            priority: Priority::RoundRobin,
            is_bounded,
            closes_at_own_end: false,
            follows_writer: source.watermark_from_writer && !is_bounded,
            out_of_orderness_ms: source.out_of_orderness_ms,
            idle_timeout: source.idle_timeout_ms.map(|ms| Duration::from_millis(ms.unsigned_abs())),
            max_future_ms: source.max_future_ms,
        }
    }
}

/// The entries of a partition, in order.
pub(super) trait Log: Send {
    /// The next entries; `None` if there are none now. A bounded log has none after its end.
    fn read(&mut self) -> Result<Option<Vec<ScanInput>>, Failure>;

    /// The offset after the records that have been read.
    fn next_offset(&self) -> i64;

    /// The offset at which the log ended when it was opened, or at which a bounded query stops.
    fn end_offset(&self) -> i64;

    /// Whether a bounded query stops early, at the start of an open transaction.
    fn ends_at_open_transaction(&self) -> bool {
        false
    }

    /// Whether everything that the log held when it was opened has been read.
    fn has_reached_end(&self) -> bool;
}

pub(super) struct Input {
    pub(super) scan: Scan,
    pub(super) topic: Uuid,
    log: Box<dyn Log>,
    start_offset: i64,
    pub(super) writer: Option<WriterWatermark>,
    is_loaded: bool,
    /// The stage has received the final watermark.
    pub(super) is_closed: bool,
    /// When the last record arrived, and when the stage last received a tick.
    pub(super) last_data_at: Instant,
    pub(super) last_tick_at: Instant,
}

impl Input {
    /// Opens all partitions of a source. A bounded scan includes everything that was acknowledged
    /// before the call, and may skip the records outside of `range`.
    pub(super) async fn open_all(
        server: &Arc<Server>,
        source: &Source,
        scan: Scan,
        range: &ScanRange,
    ) -> Result<Vec<Input>, ScriptError> {
        let image = server.image();
        let topic = require(&image, &source.topic)?;
        let open = async |partition| -> Result<Input, Failure> {
            let log =
                open_log(server, source, GroupId { topic_id: topic.id, partition }, scan.is_bounded, range).await?;
            let now = Instant::now();
            Ok(Input {
                scan,
                topic: topic.id,
                start_offset: log.next_offset(),
                log,
                writer: None,
                is_loaded: false,
                is_closed: false,
                last_data_at: now,
                last_tick_at: now,
            })
        };
        Ok(try_join_all((0..topic.partition_count()).map(open)).await?)
    }

    /// The number of offsets that have been read, and of all up to the end.
    pub(super) fn progress(&self) -> (u64, u64) {
        let count = |end: i64| end.saturating_sub(self.start_offset).max(0).unsigned_abs();
        (count(self.log.next_offset().min(self.log.end_offset())), count(self.log.end_offset()))
    }

    pub(super) fn ends_at_open_transaction(&self) -> bool {
        self.log.ends_at_open_transaction()
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    pub(super) fn is_done(&self) -> bool {
        self.scan.is_bounded && self.is_loaded
    }

    pub(super) fn is_idle(&self) -> bool {
        self.scan.idle_timeout.is_some_and(|timeout| self.last_data_at.elapsed() >= timeout)
    }

    /// The next entries; `None` if there are none now.
    pub(super) fn read(&mut self) -> Result<Option<Vec<ScanInput>>, Failure> {
        if !self.is_loaded && self.log.has_reached_end() {
            self.is_loaded = true;
            return Ok(Some(vec![ScanInput::Loaded]));
        }
        if let Some(watermark) =
            self.writer.as_mut().and_then(|writer| writer.take(self.log.next_offset(), self.is_loaded))
        {
            return Ok(Some(vec![ScanInput::Advance(watermark)]));
        }
        let entries = self.log.read()?;
        if entries.iter().flatten().any(|entry| matches!(entry, ScanInput::Batch { .. })) {
            self.last_data_at = Instant::now();
        }
        if let (Some(writer), Some(entries)) = (&mut self.writer, &entries) {
            writer.observe(entries);
        }
        Ok(entries)
    }
}

async fn open_log(
    server: &Arc<Server>,
    source: &Source,
    group: GroupId,
    is_bounded: bool,
    range: &ScanRange,
) -> Result<Box<dyn Log>, Failure> {
    let is_read = range.partitions.contains(&group.partition.into());
    let offsets = *range.offsets.start()..if is_read { range.offsets.end().saturating_add(1) } else { 0 };
    let name = format!("partition {} of {}", group.partition, source.topic);
    let replica = if is_bounded {
        let caught_up = tables::catch_up(server, group).await;
        match caught_up
            .map_err(|reason| Failure::new(reason.kind(), format!("cannot read {name} right now: {reason}")))?
        {
            (_, Some(replica)) => replica,
            (end_offset, None) => {
                return Ok(Box::new(RemoteLog::new(server.clone(), group, name, source, end_offset)?.within(offsets)));
            }
        }
    } else {
        let no_replica = || needs_replica(&name, "does not end");
        let replica = server.partition_of(group).ok_or_else(no_replica)?;
        server.shard(&replica).open(&replica).await;
        replica
    };
    Ok(Box::new(LocalLog::new(replica, source, is_bounded, offsets, *range.timestamps.start()).await?))
}
