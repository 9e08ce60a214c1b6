//! Delays an abort, so that the other threads can record whose work caused it.
//!
//! A failed allocation, a stack overflow and a panic while panicking all raise SIGABRT on their own
//! thread, and leave the memory of the others intact. The process still dies of that signal.
#![expect(unsafe_code, reason = "handling a signal")]

use std::cell::Cell;
use std::ffi::c_int;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::{io, mem, ptr};

/// An abort is delayed by at most ten seconds.
const POLL_INTERVAL_MS: c_int = 10;
const POLLS_MAX: u32 = 1000;

const NO_OWNER: usize = 0;

thread_local! {
    /// It has a constant initializer and no destructor, so a signal handler can read it.
    static OWNER: Cell<usize> = const { Cell::new(NO_OWNER) };
}

static ABORTING_OWNER: AtomicUsize = AtomicUsize::new(NO_OWNER);
static IS_RECORDED: AtomicBool = AtomicBool::new(false);

/// Installs the handler, unless the process already has one.
pub fn install_handler() -> io::Result<()> {
    // SAFETY: an all-zero `sigaction` is valid, and `on_abort` is a one-argument handler, as the
    // absence of `SA_SIGINFO` requires.
    let status = unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        match libc::sigaction(libc::SIGABRT, ptr::null(), &mut action) {
            0 if action.sa_sigaction == libc::SIG_DFL => {
                (action.sa_sigaction, action.sa_flags) = (on_abort as *const () as usize, 0);
                libc::sigaction(libc::SIGABRT, &action, ptr::null_mut())
            }
            status => status,
        }
    };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Sets the nonzero id of whom the calling thread works for. Only aborts of such work are delayed.
pub fn set_owner(owner: Option<usize>) {
    OWNER.set(owner.unwrap_or(NO_OWNER));
}

/// The owner whose work is aborting the process.
pub fn aborting_owner() -> Option<usize> {
    Some(ABORTING_OWNER.load(SeqCst)).filter(|owner| *owner != NO_OWNER)
}

/// Lets the abort end the process.
pub fn proceed() {
    IS_RECORDED.store(true, SeqCst);
}

/// Runs as a signal handler: it neither allocates nor locks.
extern "C" fn on_abort(signal: c_int) {
    let owner = OWNER.get();
    if owner != NO_OWNER {
        ABORTING_OWNER.store(owner, SeqCst);
        let mut polls = 0;
        while polls < POLLS_MAX && !IS_RECORDED.load(SeqCst) {
            // SAFETY: `poll` is async-signal-safe, and reads no memory without descriptors.
            unsafe { libc::poll(ptr::null_mut(), 0, POLL_INTERVAL_MS) };
            polls += 1;
        }
    }
    // SAFETY: both are async-signal-safe. The signal is delivered when this handler returns.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}
