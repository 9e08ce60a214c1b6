//! One pass over a file: in blocks where its rows allow that, and otherwise row by row.
//! With a second core, another thread reads the blocks. Rows keep their order.

use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use super::super::BadInput;
use super::block::Block;
use super::value::Fields;
use super::{Rows, TableOptions};

/// A smaller block does not repay its setup. Single rows follow it, twice as many each time.
const BLOCK_BYTES_MIN: usize = 32 << 10;
const SINGLE_ROWS_MAX: usize = 1_024;
/// The thread starts after this many consecutive blocks, and reads at most as many ahead.
const PREFETCH_BLOCKS: usize = 3;

pub(super) enum Part<'a> {
    /// The caller's block has the next rows.
    Block,
    Row(u64, Fields<'a>),
}

pub(super) struct Scan {
    /// `None` while the thread has them.
    rows: Option<Box<dyn Rows>>,
    prefetch: Option<Prefetch>,
    may_prefetch: bool,
    consecutive_blocks: usize,
    single_rows: usize,
    single_rows_remaining: usize,
}

impl Scan {
    pub(super) fn new(rows: Box<dyn Rows>, options: &TableOptions) -> Self {
        let may_prefetch = !options.is_confined && thread::available_parallelism().is_ok_and(|cores| cores.get() > 1);
        let (rows, single_rows_remaining) = (Some(rows), 0);
        #[cfg(test)]
        let single_rows_remaining = if options.reads_single_rows { usize::MAX } else { single_rows_remaining };
        Scan { rows, prefetch: None, may_prefetch, consecutive_blocks: 0, single_rows: 0, single_rows_remaining }
    }

    /// `None` at the end. Unless the result is a block, `block` is left without rows.
    pub(super) fn next(&mut self, block: &mut Block) -> Result<Option<Part<'_>>, BadInput> {
        block.clear();
        if self.single_rows_remaining == 0 {
            self.read_block(block).inspect_err(|_| block.clear())?;
            (self.consecutive_blocks, self.single_rows) = match block.bytes() >= BLOCK_BYTES_MIN {
                true => (self.consecutive_blocks + 1, 0),
                false => (0, (self.single_rows * 2).clamp(1, SINGLE_ROWS_MAX)),
            };
            self.single_rows_remaining = self.single_rows;
            if !block.lines.is_empty() {
                return Ok(Some(Part::Block));
            }
        }
        self.single_rows_remaining = self.single_rows_remaining.saturating_sub(1);
        Ok(self.rows()?.next()?.map(|(line, fields)| Part::Row(line, fields)))
    }

    /// The reader, for a caller that has reached the end.
    pub(super) fn rows(&mut self) -> Result<&mut Box<dyn Rows>, BadInput> {
        if let Some(Prefetch { thread, empty, .. }) = self.prefetch.take() {
            drop(empty);
            self.rows = thread.join().ok();
        }
        self.rows.as_mut().ok_or_else(thread_failure)
    }

    fn read_block(&mut self, block: &mut Block) -> Result<(), BadInput> {
        if self.may_prefetch && self.consecutive_blocks == PREFETCH_BLOCKS {
            self.prefetch = self.rows.take().map(Prefetch::spawn);
        }
        let Some(prefetch) = &self.prefetch else { return self.rows()?.read_block(block) };
        let full = prefetch.full.recv().map_err(|_| thread_failure())??;
        // The thread is gone once it has sent its last block.
        _ = prefetch.empty.send(std::mem::replace(block, full));
        Ok(())
    }
}

fn thread_failure() -> BadInput {
    BadInput::for_whole_input("the reader thread ended unexpectedly")
}

/// A thread that stops after a small block or an error, or when this is dropped.
struct Prefetch {
    thread: JoinHandle<Box<dyn Rows>>,
    full: mpsc::Receiver<Result<Block, BadInput>>,
    empty: mpsc::Sender<Block>,
}

impl Prefetch {
    fn spawn(mut rows: Box<dyn Rows>) -> Self {
        let ((sender, full), (empty, reused)) = (mpsc::channel(), mpsc::channel::<Block>());
        let thread = thread::spawn(move || {
            for mut block in std::iter::repeat_with(Block::default).take(PREFETCH_BLOCKS).chain(reused) {
                let result = rows.read_block(&mut block);
                let is_last = result.is_err() || block.bytes() < BLOCK_BYTES_MIN;
                if sender.send(result.map(|()| block)).is_err() || is_last {
                    break;
                }
            }
            rows
        });
        Prefetch { thread, full, empty }
    }
}
