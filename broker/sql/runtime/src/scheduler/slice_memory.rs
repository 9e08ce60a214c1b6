//! Estimates what a slice in progress has allocated outside all budgets. A slice reports its memory
//! only when it ends, which may be too late.
//!
//! Memory becomes resident through page faults, which Linux counts for each thread. So a slice is
//! charged with the process's growth in proportion to its faults, and one that waits with none.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use crate::account::{Account, Reservation};

/// Counting page faults is expensive, so it starts only when unaccounted memory grows this much.
const GROWTH_BYTES_MIN: u64 = 1 << 20;

thread_local! {
    static STAT_PATH: Arc<PathBuf> = Arc::new(fs::canonicalize("/proc/thread-self/stat").unwrap_or_default());
}

/// A slice that has left the queue.
#[derive(Debug)]
pub(crate) struct RunningSlice {
    pub(crate) account: Arc<Account>,
    pub(crate) started_at: Instant,
    stat_path: OnceLock<Arc<PathBuf>>,
}

impl RunningSlice {
    pub(super) fn new(account: Arc<Account>) -> Arc<RunningSlice> {
        Arc::new(RunningSlice { account, started_at: Instant::now(), stat_path: OnceLock::new() })
    }

    pub(super) fn attach_to_current_thread(&self) {
        self.stat_path.get_or_init(|| STAT_PATH.with(Arc::clone));
    }

    /// The unaccounted bytes of the process, its page faults, and those of the slice's thread.
    fn sample(&self) -> Option<[u64; 3]> {
        let thread_faults = page_faults(self.stat_path.get()?)?;
        Some([self.account.pool().unaccounted_bytes(), page_faults(Path::new("/proc/self/stat"))?, thread_faults])
    }
}

/// The number of minor faults is the eighth field after the thread's name.
fn page_faults(stat_path: &Path) -> Option<u64> {
    fs::read_to_string(stat_path).ok()?.rsplit_once(')')?.1.split_whitespace().nth(7)?.parse().ok()
}

/// The charge for one slice, until this is dropped.
#[derive(Debug)]
pub(crate) struct SliceMemory {
    pub(crate) slice: Arc<RunningSlice>,
    first_sample: Option<[u64; 3]>,
    charge: Reservation,
}

impl SliceMemory {
    fn new(slice: Arc<RunningSlice>) -> SliceMemory {
        SliceMemory { charge: slice.account.reservation(), slice, first_sample: None }
    }

    /// Charges the growth since the first call, and returns it.
    pub(crate) fn update(&mut self) -> u64 {
        let Some(sample) = self.slice.sample() else { return 0 };
        let first = *self.first_sample.get_or_insert(sample);
        let [growth_bytes, all_faults, own_faults] = [0, 1, 2].map(|index| sample[index].saturating_sub(first[index]));
        let bytes = growth_bytes / all_faults.max(own_faults).max(1) * own_faults;
        self.charge.set_state(bytes, 0);
        bytes
    }
}

/// The slices whose page faults are counted.
#[derive(Debug, Default)]
pub(crate) struct WatchedSlices {
    slices: Vec<SliceMemory>,
    /// The least unaccounted memory since slices were last added.
    baseline_bytes: u64,
}

impl WatchedSlices {
    pub(crate) fn is_empty(&self) -> bool {
        self.slices.is_empty()
    }

    /// Drops the slices that have ended, and adds the running ones if the process's memory has grown.
    pub(crate) fn select(&mut self, mut running: Vec<Arc<RunningSlice>>, unaccounted_bytes: u64) -> &mut [SliceMemory] {
        self.slices.retain(|known| running.iter().any(|slice| Arc::ptr_eq(slice, &known.slice)));
        running.retain(|slice| !self.slices.iter().any(|known| Arc::ptr_eq(slice, &known.slice)));
        self.baseline_bytes = self.baseline_bytes.min(unaccounted_bytes);
        if !running.is_empty() && unaccounted_bytes >= self.baseline_bytes + GROWTH_BYTES_MIN {
            self.baseline_bytes = unaccounted_bytes;
            self.slices.extend(running.into_iter().map(SliceMemory::new));
        }
        &mut self.slices
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use leat_state::Backend;

    use super::*;
    use crate::account::MemoryPool;

    #[test]
    fn a_slice_is_watched_from_the_growth_of_the_process_until_it_ends() {
        let account = MemoryPool::new(1 << 40, Backend::in_memory(0), 0).query();
        let slices = [(); 3].map(|()| RunningSlice::new(account.clone()));
        let mut watched = WatchedSlices::default();
        let mut count = |running: &[Arc<RunningSlice>], quarters: u64| {
            watched.select(running.to_vec(), quarters * GROWTH_BYTES_MIN / 4).len()
        };
        assert_eq!([400, 800].map(|it| count(&slices[..1], it)), [1, 1]);
        assert_eq!(count(&[], 400), 0);
        assert_eq!([400, 402, 403, 404].map(|it| count(&slices[1..2], it)), [0, 0, 0, 1], "slow growth adds up");
        assert_eq!([404, 8, 12].map(|it| count(&slices[1..], it)), [1, 1, 2], "growth below an earlier peak counts");
    }

    #[test]
    fn only_the_thread_that_allocates_is_charged() {
        let watch = || {
            let slice = RunningSlice::new(MemoryPool::new(1 << 40, Backend::in_memory(0), 0).query());
            slice.attach_to_current_thread();
            let mut memory = SliceMemory::new(slice);
            memory.update();
            memory
        };
        let mut waiting = watch();
        let allocate = move || {
            let (mut memory, held) = (watch(), black_box(vec![1_u8; 128 << 20]));
            (memory.update(), held)
        };
        let (charged_bytes, _held) = std::thread::spawn(allocate).join().unwrap();
        assert!(charged_bytes > 2 * waiting.update());
    }
}
