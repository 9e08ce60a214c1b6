//! The binary's allocator. It keeps freed memory for reuse, which a broker near its limit cannot afford.

#![expect(unsafe_code, reason = "the mimalloc crate does not expose mi_collect")]

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

// SAFETY: this is the signature in `mimalloc.h`, of the library that the allocator above links. The
// function takes no pointers, frees only unused pages, and may be called from any thread.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

/// Returns unused memory to the kernel.
pub(crate) fn purge() {
    mi_collect(true);
}
