//! Loads a value into the CPU's cache, so that the misses of its fields overlap.

/// Starts to load all of `value`, but nothing that it points to.
#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "the intrinsic requires a target feature")]
pub fn prefetch<T>(value: &T) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};

    const CACHE_LINE_BYTES: usize = 64;
    for offset in (0..size_of::<T>()).step_by(CACHE_LINE_BYTES) {
        // SAFETY: every x86-64 CPU has SSE, and a prefetch neither faults nor changes memory.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(std::ptr::from_ref(value).cast::<i8>().wrapping_add(offset)) }
    }
}

/// Does nothing on this architecture.
#[cfg(not(target_arch = "x86_64"))]
pub fn prefetch<T>(_value: &T) {}
