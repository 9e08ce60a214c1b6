//! When a query reads each partition, and what it knows about the partition's time.

use std::time::{Duration, Instant};

use leat_plan::Source;
use leat_plan::graph::ScanRange;
use leat_sql_runtime::query::{Cursor, Cursors};

use super::Context;
use super::writer_watermark::WriterWatermark;
use crate::ScriptError;
use crate::progress::recording_writer;
use crate::topics::require;

/// When an input is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Priority {
    /// Its existing records are read before those of all other inputs.
    Table,
    /// When it has the lowest watermark among the inputs with this priority.
    EventTime,
    RoundRobin,
    /// Once the inputs with a lower rank, and the earlier ones with this rank, have ended. So only
    /// one has buffered rows.
    Sequential {
        rank: u64,
    },
}

/// How the partitions of one source are read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scan {
    pub(super) index: usize,
    pub(super) priority: Priority,
    /// Reading stops at the current end of the log.
    pub(super) is_bounded: bool,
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
            follows_writer: source.watermark_from_writer && !is_bounded,
            out_of_orderness_ms: source.out_of_orderness_ms,
            idle_timeout: source.idle_timeout_ms.map(|ms| Duration::from_millis(ms.unsigned_abs())),
            max_future_ms: source.max_future_ms,
        }
    }
}

/// One partition of a scan. It has the same index as its cursor and its source stage.
pub(super) struct Input {
    pub(super) scan: Scan,
    pub(super) writer: Option<WriterWatermark>,
    /// The stage has received all records that existed when the query started.
    pub(super) is_loaded: bool,
    /// The stage has received the final watermark.
    pub(super) is_closed: bool,
    pub(super) last_data_at: Instant,
    /// The end of the idle time that ticks have reported.
    pub(super) last_tick_at: Instant,
    pub(super) unflushed_since: Option<Instant>,
    /// The watermark of the other partitions at some time. It applies if this one was idle until then.
    pub(super) idle_target: Option<(i64, Instant)>,
}

impl Input {
    pub(super) fn new(scan: Scan) -> Input {
        let now = Instant::now();
        Input {
            scan,
            writer: None,
            is_loaded: false,
            is_closed: false,
            last_data_at: now,
            last_tick_at: now,
            unflushed_since: None,
            idle_target: None,
        }
    }

    /// Opens all partitions of a source.
    pub(super) async fn open_all(
        cx: Context<'_>,
        cursors: &mut Cursors<'_>,
        source: &Source,
        scan: Scan,
        range: &ScanRange,
    ) -> Result<Vec<Input>, ScriptError> {
        let image = cx.pipelines.server.image();
        let topic = require(&image, &source.topic)?;
        if scan.is_bounded {
            cursors.end_at_cut(topic).await;
        }
        let opened = cursors.open(topic, &source.start, range, scan.is_bounded).await?;
        let catalog = cx.pipelines.catalog(&image);
        let declaration = catalog.find(&source.name).ok().map(|entry| entry.statement.compile_order);
        let writer = scan.follows_writer.then(|| recording_writer(&catalog, topic.id)).flatten();
        cursors.follow_watermarks(opened.clone(), declaration, writer);
        Ok(opened.map(|_| Input::new(scan)).collect())
    }

    pub(super) fn is_done(&self) -> bool {
        self.scan.is_bounded && self.is_loaded
    }

    /// Only time in which a replica had no records counts, not that of an outage or a slow client.
    pub(super) fn is_idle(&self, cursor: &Cursor) -> bool {
        let idle_for = cursor.caught_up_at().map(|at| at.saturating_duration_since(self.last_data_at));
        self.scan.idle_timeout.zip(idle_for).is_some_and(|(timeout, idle_for)| idle_for >= timeout)
    }
}
