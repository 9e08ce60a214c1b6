//! A broker process. The pid is verified to be that broker's and then held through a pidfd, so that
//! no signal reaches a process that reused the pid.

use std::fs;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::terminal::error::{Error, Result};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long to wait for a process's command line to appear. Kernel threads never have one.
const COMMAND_LINE_TIMEOUT: Duration = Duration::from_millis(500);

/// A running or paused process.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) pid: i32,
    pidfd: OwnedFd,
}

impl Process {
    /// The process `pid`, if it is the broker with this data directory.
    pub(crate) fn find(pid: i32, data_dir: &Path) -> Option<Process> {
        // Open the pidfd first: if the pid is reused afterwards, the handle still refers to the
        // process that exited.
        let pidfd = pidfd_open(Pid::from_raw(pid)?, PidfdFlags::empty()).ok()?;
        let process = Process { pid, pidfd };
        let line = process.command_line()?;
        let arguments: Vec<_> = line.split(|byte| *byte == 0).collect();
        let is_broker = arguments.get(1) == Some(&&b"broker"[..]);
        let expected = [&b"--data-dir"[..], data_dir.as_os_str().as_encoded_bytes()];
        (is_broker && arguments.windows(2).any(|pair| pair == expected)).then_some(process)
    }

    /// The command line, which is empty for a zombie.
    fn command_line(&self) -> Option<Vec<u8>> {
        let started = Instant::now();
        loop {
            let line = fs::read(self.proc_path("cmdline")).ok()?;
            // It is also empty between exec and the program's first instruction.
            let is_starting = line.is_empty() && self.is_running() && started.elapsed() < COMMAND_LINE_TIMEOUT;
            if !is_starting {
                return Some(line);
            }
            sleep(POLL_INTERVAL);
        }
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        let failed = |error: rustix::io::Errno| Error::Failed(format!("failed to signal pid {}: {error}", self.pid));
        pidfd_send_signal(&self.pidfd, signal).map_err(failed)
    }

    /// Sends SIGTERM, and resumes the process in case it is paused.
    pub(crate) fn terminate(&self) -> Result<()> {
        self.signal(Signal::TERM)?;
        self.signal(Signal::CONT)
    }

    /// Waits for the process to exit. Returns false on timeout.
    pub(crate) fn wait_for_exit(&self, timeout: Duration) -> bool {
        let started = Instant::now();
        while self.is_running() {
            if started.elapsed() > timeout {
                return false;
            }
            sleep(POLL_INTERVAL);
        }
        true
    }

    /// Whether any thread is alive. The main thread may have exited while another waits for disk
    /// I/O, and the ports stay bound until the last one exits.
    fn is_running(&self) -> bool {
        let threads = fs::read_dir(self.proc_path("task")).into_iter().flatten().flatten();
        threads.filter_map(|thread| state(&thread.path())).any(|state| !matches!(state, 'Z' | 'X'))
    }

    pub(crate) fn is_paused(&self) -> bool {
        state(Path::new(&self.proc_path(""))) == Some('T')
    }

    /// Waits until SIGSTOP or SIGCONT has taken effect.
    pub(crate) fn wait_paused(&self, paused: bool, timeout: Duration) {
        let started = Instant::now();
        while self.is_paused() != paused && started.elapsed() < timeout {
            sleep(POLL_INTERVAL);
        }
    }

    /// Resident memory.
    pub(crate) fn resident_bytes(&self) -> Option<u64> {
        let statm = fs::read_to_string(self.proc_path("statm")).ok()?;
        let pages: u64 = statm.split(' ').nth(1)?.parse().ok()?;
        Some(pages * rustix::param::page_size() as u64)
    }

    fn proc_path(&self, name: &str) -> String {
        format!("/proc/{}/{name}", self.pid)
    }
}

/// The state letter of a process or thread, given its directory in /proc.
fn state(directory: &Path) -> Option<char> {
    let stat = fs::read_to_string(directory.join("stat")).ok()?;
    // The state follows the command name, which is in parentheses and may itself contain
    // parentheses.
    stat.rsplit_once(") ")?.1.chars().next()
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use leat_tests::wait::wait_until;

    use super::*;

    /// A script whose main thread exits when its input closes, while another thread keeps running.
    const MAIN_THREAD_EXITS_SCRIPT: &str = "import ctypes, sys, threading, time
sys.stdin.read()
threading.Thread(target=time.sleep, args=(600,)).start()
ctypes.CDLL(None).pthread_exit(None)";

    #[test]
    #[ignore = "needs python3"]
    fn a_process_has_exited_when_its_last_thread_has() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("broker"), MAIN_THREAD_EXITS_SCRIPT).unwrap();
        let mut python = Command::new("python3");
        python.args(["broker", "--data-dir", "data"]).current_dir(directory.path()).stdin(Stdio::piped());
        let mut child = python.spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        // `python3` may be a wrapper script that has yet to exec the interpreter.
        let process = wait_until("Python runs", || Process::find(pid, Path::new("data")));
        drop(child.stdin.take());
        wait_until("the main thread exits", || state(Path::new(&process.proc_path(""))) == Some('Z'));
        assert!(!process.wait_for_exit(Duration::from_millis(50)));
        process.signal(Signal::KILL).unwrap();
        assert!(process.wait_for_exit(Duration::from_secs(60)));
        child.wait().unwrap();
    }
}
