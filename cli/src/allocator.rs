//! The binary's allocator: mimalloc, made to return the memory that it keeps for reuse.
//!
//! mimalloc gives each thread its own pages, and frees the empty ones only after thousands of
//! allocations. A broker has dozens of threads that take hours to get there, so each also does it at
//! its first large allocation in every minute.

#![expect(unsafe_code, reason = "GlobalAlloc is an unsafe trait, and the mimalloc crate does not expose mi_collect")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ffi::{c_int, c_long};
use std::time::{Duration, Instant};

use mimalloc::MiMalloc;

/// Up to this size, mimalloc has a fast path, which reading the clock would slow down.
const SMALL_BYTES_MAX: usize = 1024;

/// For each thread. Purged memory costs page faults when it is used again.
const PURGE_INTERVAL: Duration = Duration::from_secs(60);

/// `mi_option_purge_delay` in `mimalloc.h`.
const PURGE_DELAY_OPTION: c_int = 15;

/// mimalloc returns all free pages at this interval, however recently they were used. With its
/// default of a second, a busy broker keeps faulting its large buffers in again.
const PURGE_DELAY_MS: c_long = 10_000;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

struct Allocator;

// SAFETY: each method passes its arguments to the same method of `MiMalloc`, and returns its result.
// `purge_if_due` neither allocates nor panics.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.size() > SMALL_BYTES_MAX {
            purge_if_due();
        }
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        unsafe { MiMalloc.realloc(block, layout, new_size) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(block, layout) }
    }
}

// SAFETY: these are the signatures in `mimalloc.h`, of the library that the allocator above links.
// `mi_collect` takes no pointers, frees only unused pages, and may be called from any thread.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
    fn mi_option_set_default(option: c_int, value: c_long);
}

/// Sets the purge delay, unless `MIMALLOC_PURGE_DELAY` does. Call this before any thread is spawned.
pub(crate) fn configure() {
    // SAFETY: the function checks the option's range, and no other thread reads the options yet.
    unsafe { mi_option_set_default(PURGE_DELAY_OPTION, PURGE_DELAY_MS) }
}

/// Frees this thread's empty pages, and returns the free pages of all threads to the kernel.
pub(crate) fn purge() {
    mi_collect(true);
}

#[inline(never)]
fn purge_if_due() {
    thread_local! {
        static PURGED_AT: Cell<Option<Instant>> = const { Cell::new(None) };
    }
    let now = Instant::now();
    match PURGED_AT.get() {
        Some(purged_at) if now.saturating_duration_since(purged_at) < PURGE_INTERVAL => return,
        Some(_) => purge(),
        None => {}
    }
    PURGED_AT.set(Some(now));
}
