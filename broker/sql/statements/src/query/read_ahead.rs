//! Reads and decodes the partitions of a batch query's scan while its stages apply earlier entries.
//!
//! ```text
//!   read ranges in order --> decode, filter and project, on all cores --> the stages, in order
//! ```
//! The sizes of ranges, and which are decoded here, affect neither results nor errors.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use leat_operators::{ScanDecoder, ScanInput};
use leat_sql_runtime::account::{Account, Reservation};
use leat_sql_runtime::query::Cursors;
use leat_sql_runtime::scheduler::{Priority, Slice};
use leat_values::guard::{self, Interruption};
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Context;
use crate::Failure;

/// Reads start small, for a query that needs few rows, and then grow to save switches of threads.
const READ_BYTES_MIN: u32 = 64 << 10;
const READ_BYTES_MAX: u32 = 1 << 20;

/// The memory that a decoded range should have at most. Reads shrink if it has more.
const RANGE_BYTES: u64 = 4 << 20;

/// The most ranges that a query holds. The stages cannot keep up with more decoders.
const RANGES_MAX: usize = 18;

/// Passing smaller batches between threads costs more than decoding them.
const BATCH_BYTES_MIN: u64 = 2 << 10;

/// Consecutive entries of an input.
pub(super) struct Range {
    pub(super) input: usize,
    pub(super) entries: Vec<ScanInput>,
    /// The number of offsets that it covers.
    pub(super) offsets: u64,
    /// The input ends with it.
    pub(super) is_last: bool,
    /// Nothing runs beside the first range of a scan, so the stages decode it.
    is_first: bool,
    memory: Reservation,
    _permit: OwnedSemaphorePermit,
}

/// Limits and decodes the ranges of one scan.
pub(super) struct ReadAhead<'a> {
    cx: Context<'a>,
    /// The inputs in the order in which they are read, which is ascending.
    inputs: Vec<(usize, Option<ScanDecoder>)>,
    /// The decoders that wait for another range of their input.
    idle: RefCell<Vec<(usize, Box<ScanDecoder>)>>,
    ranges_max: usize,
    read_bytes: Cell<u32>,
}

impl<'a> ReadAhead<'a> {
    /// With one core or little free memory, there is one range at a time, which the stages decode.
    pub(super) fn new(cx: Context<'a>, inputs: Vec<(usize, Option<ScanDecoder>)>) -> ReadAhead<'a> {
        let cores = cx.pipelines.scheduler.cores();
        let useful = if cores > 1 { (2 * cores + 2).min(RANGES_MAX) } else { 1 };
        let ranges_max = ((cx.account.pool().free_bytes() / 4 / RANGE_BYTES) as usize).clamp(1, useful);
        ReadAhead { cx, inputs, idle: RefCell::default(), ranges_max, read_bytes: Cell::new(READ_BYTES_MIN) }
    }

    /// Sends ranges until the inputs end, or one is unavailable. An error follows the ranges before
    /// it. Their permits bound the channels.
    pub(super) async fn run(self, cursors: &mut Cursors<'_>, out: UnboundedSender<Result<Range, Failure>>) {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let decode = async {
            let ranges = stream::poll_fn(|cx| receiver.poll_recv(cx));
            let mut ranges = ranges.map(|range| self.decode(range)).buffered(self.ranges_max);
            while let Some(range) = ranges.next().await {
                let _ = out.send(range);
            }
        };
        if let (Err(failure), ()) = tokio::join!(self.read(cursors, sender), decode) {
            let _ = out.send(Err(failure));
        }
    }

    async fn read(&self, cursors: &mut Cursors<'_>, out: UnboundedSender<Range>) -> Result<(), Failure> {
        let (account, permits, mut count) = (self.cx.account, Arc::new(Semaphore::new(1)), 0_u64);
        for &(input, _) in &self.inputs {
            while let Ok(mut permit) = permits.clone().acquire_owned().await {
                // Nothing is read ahead until the first range has turned out not to be enough.
                if count == 1 {
                    permits.add_permits(self.ranges_max - 1);
                }
                if count > 0 && self.is_memory_short() {
                    // Waits until the stages have applied all earlier ranges.
                    drop(permits.acquire_many(self.ranges_max as u32 - 1).await);
                }
                let (before, mut read) = (cursors.all()[input].progress().0, Some((Vec::new(), account.reservation())));
                if !cursors.all()[input].has_reached_end() {
                    let memory = account.reserve_up_to(self.read_bytes.get().into());
                    cursors.set_read_bytes(input, (memory.bytes() as u32).max(READ_BYTES_MIN));
                    read = cursors.read(input).await?;
                }
                let Some((entries, memory)) = read else { return Ok(()) };
                // A single batch can be as large as many ranges.
                let excess =
                    if count == 0 { 0 } else { (memory.bytes() / RANGE_BYTES).min(self.ranges_max as u64 - 1) };
                if let Ok(more) = permits.clone().acquire_many_owned(excess as u32).await {
                    permit.merge(more);
                }
                let cursor = &cursors.all()[input];
                let (offsets, is_last) = (cursor.progress().0.saturating_sub(before), cursor.has_reached_end());
                let _ =
                    out.send(Range { input, entries, offsets, is_last, is_first: count == 0, memory, _permit: permit });
                count += 1;
                if is_last {
                    break;
                }
            }
        }
        Ok(())
    }

    async fn decode(&self, mut range: Range) -> Result<Range, Failure> {
        let Context { pipelines, account, .. } = self.cx;
        let read_bytes = range.memory.bytes();
        if self.ranges_max > 1
            && !range.is_first
            && read_bytes > range.entries.len() as u64 * BATCH_BYTES_MIN
            && !self.is_memory_short()
            && let Some(mut decoder) = self.take_decoder(range.input)
        {
            range.memory.set(read_bytes + ScanDecoder::BYTES_MAX as u64);
            let mut has_work = true;
            while has_work {
                let owner = account.clone();
                let slice = move || (run_slice(owner, &mut decoder, &mut range.entries), decoder, range);
                let result = pipelines.scheduler.run(account, Priority::Normal, slice).await;
                (has_work, decoder, range) = result.map_err(Failure::from)?;
            }
            range.memory.set(read_bytes + decoder.finish() as u64);
            self.idle.borrow_mut().push((range.input, decoder));
        }
        let fitting_bytes = (RANGE_BYTES * read_bytes).checked_div(range.memory.bytes()).unwrap_or(RANGE_BYTES);
        let bytes = (fitting_bytes as u32).min(2 * self.read_bytes.get());
        self.read_bytes.set(bytes.clamp(READ_BYTES_MIN, READ_BYTES_MAX));
        Ok(range)
    }

    /// A query keeps its ranges while it waits for its client or its turn to spill. So all queries
    /// together leave a quarter of the pool to work that cannot do without.
    fn is_memory_short(&self) -> bool {
        let pool = self.cx.account.pool();
        pool.free_bytes() < pool.limit_bytes() / 4 + ScanDecoder::BYTES_MAX as u64
    }

    fn take_decoder(&self, input: usize) -> Option<Box<ScanDecoder>> {
        let mut idle = self.idle.borrow_mut();
        idle.retain(|(other, _)| *other == input);
        idle.pop().map(|(_, decoder)| decoder).or_else(|| {
            let index = self.inputs.binary_search_by_key(&input, |(other, _)| *other).ok()?;
            Some(Box::new(self.inputs[index].1.as_ref()?.fork()))
        })
    }
}

/// Returns whether work is left. A large value is left to the stages, which may never need it.
fn run_slice(account: Arc<Account>, decoder: &mut ScanDecoder, entries: &mut [ScanInput]) -> bool {
    let check = move |bytes: usize| match bytes <= ScanDecoder::BYTES_MAX && account.check().is_ok() {
        true => Ok(()),
        false => Err(Interruption(String::new())),
    };
    let work = || {
        let slice = Slice::start();
        while decoder.step(entries) {
            if slice.is_over() {
                return true;
            }
        }
        false
    };
    guard::run(check, work).unwrap_or(false)
}
