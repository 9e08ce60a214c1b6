//! The loop of a query: decides which input to read next, and lets time pass.

use std::time::{Duration, Instant};

use leat_node::clock::now_ms;
use leat_operators::ScanInput;
use leat_operators::stage::TickDemand;
use leat_sql_runtime::account::SpillPermit;
use leat_sql_runtime::query::{Cursor, Cursors};
use tokio::sync::mpsc::{self, UnboundedReceiver};

use super::graph::GraphStages;
use super::input::{Input, Priority};
use super::queue::EntryQueue;
use super::read_ahead::{Range, ReadAhead};
use super::worker::Worker;
use crate::{Event, Failure, ScriptError};

/// How often a query without new entries looks for added partitions and for watermarks of writers.
const IDLE_INTERVAL: Duration = Duration::from_millis(200);

/// The pages, batches and results of a query that emits its state.
const END_BYTES_MAX: u64 = 4 << 20;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// A running query.
pub(super) struct Driver<'a> {
    pub(super) inputs: Vec<Input>,
    pub(super) cursors: Cursors<'a>,
    pub(super) worker: Worker<'a, GraphStages>,
    /// When progress was last reported, if the client wants any.
    pub(super) progress_at: Option<Instant>,
    pub(super) spill_permit: Option<SpillPermit>,
}

impl Driver<'_> {
    /// Runs until all inputs have ended, or the client needs no more rows.
    pub(super) async fn run(mut self) -> Result<(), ScriptError> {
        let cx = self.worker.cx;
        let is_bounded = self.inputs.iter().all(|input| input.scan.is_bounded);
        if self.inputs.is_empty() {
            self.worker.run().await?;
        }
        let mut clock_set_at = self.worker.stages().reads_clock().then(Instant::now);
        while !self.worker.is_complete() && !self.inputs.iter().all(Input::is_done) {
            if is_bounded {
                self.before_bounded_read(self.progress()).await?;
            }
            if let Some(at) = clock_set_at.as_mut().filter(|at| at.elapsed() >= IDLE_INTERVAL / 2) {
                *at = Instant::now();
                self.worker.stages().push_clock();
                self.worker.run().await?;
            }
            let has_read = self.read_round().await?;
            cx.out.send_updates(self.cursors.poll()).await?;
            if !has_read {
                self.add_partitions().await?;
                let timeout = self.tick_idle_inputs().await?;
                self.advance_idle_inputs().await?;
                self.worker.flush().await?;
                self.cursors.wait(if self.worker.is_complete() { Duration::ZERO } else { timeout }).await;
            }
        }
        for index in self.select(|_| true) {
            self.close(index).await?;
        }
        for event in self.worker.stages().profile_events() {
            cx.out.send(event).await?;
        }
        self.worker.finish().await
    }

    /// The number of offsets that have been read, and of all.
    fn progress(&self) -> (u64, u64) {
        let partitions = self.cursors.all().iter().map(Cursor::progress);
        partitions.fold((0, 0), |sum, (read, total)| (sum.0 + read, sum.1 + total))
    }

    /// Waits for the query's turn to spill, and reports its progress.
    async fn before_bounded_read(&mut self, (records, total): (u64, u64)) -> Result<(), ScriptError> {
        if self.spill_permit.is_none() {
            self.spill_permit = self.worker.cx.account.spill_permit().await;
        }
        let Some(at) = self.progress_at.as_mut().filter(|at| at.elapsed() >= PROGRESS_INTERVAL) else { return Ok(()) };
        *at = Instant::now();
        self.worker.cx.out.send(Event::Progress { records, total }).await
    }

    async fn apply(&mut self, index: usize, entries: Vec<ScanInput>) -> Result<(), ScriptError> {
        self.worker.stages().push(EntryQueue::new(index, entries));
        self.worker.run().await
    }

    /// Reads some entries. Returns whether there were any.
    async fn read_round(&mut self) -> Result<bool, ScriptError> {
        // Rows would only wait in the state until the tables are loaded.
        let loading = self.select(|input| input.scan.priority == Priority::Table && !input.is_loaded);
        if !loading.is_empty() {
            return self.read_each(loading).await;
        }
        let sequential = self.inputs.iter().enumerate().filter_map(|(index, input)| match input.scan.priority {
            Priority::Sequential { rank } if !input.is_closed => Some((rank, index)),
            _ => None,
        });
        if let Some((_, index)) = sequential.min() {
            return Box::pin(self.read_scan(self.inputs[index].scan.index)).await;
        }
        let has_read = self.read_each(self.select(|input| input.scan.priority != Priority::EventTime)).await?;
        // Rows wait in the state for the lowest watermark, so the input that has it is read first.
        let mut by_watermark = self.select(|input| input.scan.priority == Priority::EventTime);
        by_watermark.sort_by_key(|&index| (self.worker.stages().watermark(index), self.inputs[index].last_data_at));
        for index in by_watermark {
            if self.read(index).await? {
                return Ok(true);
            }
        }
        Ok(has_read)
    }

    /// Reads a scan of a batch query, until it ends or a partition is unavailable. Returns whether
    /// there were any entries.
    async fn read_scan(&mut self, scan: usize) -> Result<bool, ScriptError> {
        let (cx, progress, indexes) = (self.worker.cx, self.progress(), self.select(|input| input.scan.index == scan));
        let inputs = indexes.into_iter().map(|index| (index, self.worker.stages().scan_decoder(index))).collect();
        let mut cursors = std::mem::replace(&mut self.cursors, Cursors::new(cx.pipelines, cx.account.clone()));
        let (sender, ranges) = mpsc::unbounded_channel();
        let read = async {
            ReadAhead::new(cx, inputs).run(&mut cursors, sender).await;
            std::future::pending::<Result<bool, ScriptError>>().await
        };
        let result = tokio::select! {
            biased;
            result = self.apply_ranges(ranges, progress) => result,
            result = read => result,
        };
        self.cursors = cursors;
        result
    }

    async fn apply_ranges(
        &mut self,
        mut ranges: UnboundedReceiver<Result<Range, Failure>>,
        (mut records, total): (u64, u64),
    ) -> Result<bool, ScriptError> {
        let mut has_read = false;
        while !self.worker.is_complete()
            && let Some(range) = ranges.recv().await
        {
            let mut range = range?;
            let (index, is_last) = (range.input, range.is_last);
            self.before_bounded_read((records, total)).await?;
            (has_read, records) = (true, total.min(records + range.offsets));
            range.entries.extend(is_last.then_some(ScanInput::Loaded));
            self.apply(index, std::mem::take(&mut range.entries)).await?;
            drop(range);
            if is_last {
                self.inputs[index].is_loaded = true;
                self.close(index).await?;
            }
        }
        Ok(has_read)
    }

    fn select(&self, is_selected: impl Fn(&Input) -> bool) -> Vec<usize> {
        let is_selected = |input: &Input| !input.is_closed && is_selected(input);
        (0..self.inputs.len()).filter(|&index| is_selected(&self.inputs[index])).collect()
    }

    async fn read_each(&mut self, indexes: Vec<usize>) -> Result<bool, ScriptError> {
        let mut has_read = false;
        for index in indexes {
            has_read |= !self.worker.is_complete() && self.read(index).await?;
        }
        Ok(has_read)
    }

    /// Applies the next entries of an input. Returns whether there were any.
    async fn read(&mut self, index: usize) -> Result<bool, ScriptError> {
        let (input, cursor) = (&mut self.inputs[index], &self.cursors.all()[index]);
        if !input.is_loaded && cursor.has_reached_end() {
            input.is_loaded = true;
            let closes = input.is_done();
            self.apply(index, vec![ScanInput::Loaded]).await?;
            if closes {
                self.close(index).await?;
            }
            return Ok(true);
        }
        if let Some(watermark) = input.writer.as_mut().and_then(|it| it.take(cursor.next_offset(), input.is_loaded)) {
            return self.apply(index, vec![ScanInput::Advance(watermark)]).await.map(|()| true);
        }
        let Some((mut entries, _reservation)) = self.cursors.read(index).await? else { return Ok(false) };
        if entries.iter().any(|entry| matches!(entry, ScanInput::Batch { .. })) {
            (input.last_data_at, input.idle_target) = (Instant::now(), None);
        }
        if let Some(writer) = &mut input.writer {
            writer.observe(&entries);
        }
        // A stage accepts only rows at most `max_future_ms` after its wall-clock time.
        let lag_ms = now_ms().saturating_sub(self.worker.stages().wall_ms(index));
        if input.scan.max_future_ms.is_some_and(|max_future_ms| lag_ms >= max_future_ms / 4) {
            entries.insert(0, tick(Duration::ZERO));
        }
        // After the read, so that no record from after a partition was added closes a window without it.
        self.add_partitions().await?;
        self.apply(index, entries).await.map(|()| true)
    }

    async fn add_partitions(&mut self) -> Result<(), ScriptError> {
        while !self.worker.is_complete()
            && let Some(previous) = self.cursors.open_added_partition()
        {
            let Input { scan, ref writer, .. } = self.inputs[previous];
            let writer = writer.as_ref().map(|writer| writer.for_next_partition());
            self.inputs.push(Input { writer, ..Input::new(scan) });
            self.worker.stages().add_input(scan.index)?;
            self.worker.run().await?;
        }
        Ok(())
    }

    /// Flushes an input that has ended, and lets its watermark pass all windows.
    async fn close(&mut self, index: usize) -> Result<(), ScriptError> {
        self.inputs[index].is_closed = true;
        // The end makes operators emit their state, which needs memory as a read does.
        let account = self.worker.cx.account;
        let reservation = account.reserve(END_BYTES_MAX.min(account.memory_bytes() + account.disk_bytes())).await;
        let _reservation = reservation.map_err(|reason| Failure::new(leat_metadata::ErrorKind::Exhausted, reason.0))?;
        self.apply(index, vec![tick(Duration::ZERO), ScanInput::End]).await
    }

    /// Reports idle time to the stages, as a leader's ticks would. Returns when to call it again.
    async fn tick_idle_inputs(&mut self) -> Result<Duration, ScriptError> {
        let flush_interval = Duration::from_millis(self.worker.cx.pipelines.server.config().leat_pipeline_flush_ms);
        let mut timeout = IDLE_INTERVAL;
        for index in self.select(|input| !input.scan.is_bounded) {
            let input = &mut self.inputs[index];
            let since = input.last_data_at.max(input.last_tick_at);
            let idle_for = self.cursors.all()[index].caught_up_at().unwrap_or(since).saturating_duration_since(since);
            let demand = self.worker.stages().tick_demand(index);
            input.unflushed_since = (demand == TickDemand::Flush).then(|| input.unflushed_since.unwrap_or(since));
            let until_flush = input.unflushed_since.map(|at| flush_interval.saturating_sub(at.elapsed()));
            timeout = timeout.min(until_flush.unwrap_or(timeout));
            let is_due = match demand {
                TickDemand::AfterInactivity(ms) => idle_for >= Duration::from_millis(ms.unsigned_abs()),
                TickDemand::None | TickDemand::Flush => until_flush == Some(Duration::ZERO),
            };
            if is_due {
                (input.last_tick_at, input.unflushed_since) = (since + idle_for, None);
                self.apply(index, vec![tick(idle_for)]).await?;
            }
        }
        Ok(timeout)
    }

    /// Advances the watermarks of idle partitions to follow the active ones. Inputs that are idle
    /// and have no other partition to follow in their scan follow the other scans.
    async fn advance_idle_inputs(&mut self) -> Result<(), ScriptError> {
        let followers = self.select(|input| input.scan.idle_timeout.is_some());
        let (inputs, cursors, stages) = (&mut self.inputs, self.cursors.all(), &*self.worker.stages());
        let (mut idle, active): (Vec<_>, Vec<_>) =
            (followers.into_iter().map(|index| (inputs[index].scan.index, index)))
                .partition(|&(_, index)| inputs[index].is_idle(&cursors[index]));
        idle.sort_unstable();
        let watermark = |(_, index): &(usize, usize)| stages.watermark(*index);
        let mut advances = Vec::new();
        for scan in idle.chunk_by(|left, right| left.0 == right.0) {
            let target = active.iter().filter(|other| other.0 == scan[0].0).map(watermark).min();
            let target = target.or_else(|| scan.iter().map(watermark).chain(active.iter().map(watermark).min()).max());
            for &(_, index) in scan {
                let pending = &mut inputs[index].idle_target;
                let due = pending.take_if(|(_, at)| cursors[index].caught_up_at() >= Some(*at)).map(|(to, _)| to);
                let target = target.filter(|to| Some(*to) > due && *to > stages.watermark(index));
                *pending = pending.or(target.map(|to| (to, Instant::now())));
                advances.extend(due.map(|to| (index, to)));
            }
        }
        for (index, to) in advances {
            self.apply(index, vec![ScanInput::Advance(to)]).await?;
        }
        Ok(())
    }
}

fn tick(elapsed: Duration) -> ScanInput {
    ScanInput::Tick { elapsed_ms: i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX), wall_ms: now_ms() }
}
