//! A `leat broker` child process that tests can kill.

use std::collections::BTreeSet;
use std::collections::hash_map::RandomState;
use std::fs::{self, File};
use std::hash::{BuildHasher, Hasher};
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::time::{Duration, Instant};
use std::{env, thread};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, setrlimit};

use super::{TIMEOUT, Target};

/// Overrides the path of the binary under test.
const BINARY_ENV: &str = "LEAT_BIN";

#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    pub(crate) target: Target,
    /// Set once the broker has printed its address.
    serving: Arc<OnceLock<()>>,
}

impl Process {
    /// Starts a broker and waits until it serves. It logs to a `.log` file next to the data
    /// directory.
    pub(crate) fn start(data_dir: &Path, listen: &str, overrides: &[&str]) -> Self {
        Self::start_with_binary(leat(), data_dir, listen, overrides)
    }

    /// Like `start`, with another release's binary.
    pub(crate) fn start_with_binary(leat: &Path, data_dir: &Path, listen: &str, overrides: &[&str]) -> Self {
        Self::run(command(leat, data_dir, listen, overrides), data_dir)
    }

    /// Like `start`, but logs at `info` level.
    pub(crate) fn start_verbose(data_dir: &Path) -> Self {
        let mut command = command(leat(), data_dir, "127.0.0.1:0", &[]);
        command.env("LEAT_LOG", "info");
        Self::run(command, data_dir)
    }

    fn run(mut command: Command, data_dir: &Path) -> Self {
        command.stderr(open_log_file(data_dir)).stdout(Stdio::piped());
        let mut child = command.spawn().expect("the leat binary");
        let (sender, line) = mpsc::channel();
        let output = child.stdout.take().expect("its output");
        thread::spawn(move || {
            let mut line = String::new();
            let _ = BufReader::new(output).read_line(&mut line);
            let _ = sender.send(line);
        });
        let Ok(line) = line.recv_timeout(TIMEOUT) else {
            let _ = child.kill();
            let _ = child.wait();
            panic!("leat printed nothing; its log: {}", log_of(data_dir));
        };
        let Some(bootstrap) = line.trim().strip_prefix("bootstrap=") else {
            let _ = child.wait();
            panic!("leat printed {line:?}; its log: {}", log_of(data_dir));
        };
        let address: SocketAddr = bootstrap.parse().expect("an address");
        Self { child, target: Target::at(address), serving: Arc::new(OnceLock::from(())) }
    }

    /// Starts a broker that may have to wait for others, and returns immediately. It logs at `info`
    /// level.
    pub(crate) fn launch(leat: &Path, data_dir: &Path, listen: &str, overrides: &[&str]) -> Self {
        let mut command = command(leat, data_dir, listen, overrides);
        command.env("LEAT_LOG", "info").stderr(open_log_file(data_dir)).stdout(Stdio::piped());
        let mut child = command.spawn().expect("the leat binary");
        let (output, serving) = (child.stdout.take().expect("its output"), Arc::new(OnceLock::new()));
        let serving_flag = serving.clone();
        thread::spawn(move || {
            let mut line = String::new();
            if BufReader::new(output).read_line(&mut line).is_ok() && line.starts_with("bootstrap=") {
                serving_flag.get_or_init(|| ());
            }
        });
        Self { child, target: Target::at(listen.parse().expect("an address")), serving }
    }

    /// Whether the broker has started to serve clients.
    pub(crate) fn is_serving(&self) -> bool {
        self.serving.get().is_some()
    }

    /// Returns the exit status, or `None` while the process runs.
    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child process")
    }

    /// Starts a broker that must fail to start, and returns its stderr.
    pub(crate) fn start_error(data_dir: &Path, overrides: &[&str]) -> String {
        let output = command(leat(), data_dir, "127.0.0.1:0", overrides).output().expect("the leat binary");
        assert!(!output.status.success(), "leat started although it should have failed");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(crate) fn kill(mut self) {
        self.child.kill().expect("a process to kill");
        self.child.wait().expect("the process exits");
    }

    /// Sends SIGTERM. Returns the exit status and the shutdown time.
    pub(crate) fn terminate(mut self) -> (ExitStatus, Duration) {
        let started = Instant::now();
        self.signal(Signal::TERM);
        let status = self.child.wait().expect("the process exits");
        let elapsed = started.elapsed();
        assert!(elapsed < TIMEOUT, "the shutdown took {elapsed:?}");
        (status, elapsed)
    }

    pub(crate) fn signal(&self, signal: Signal) {
        rustix::process::kill_process(Pid::from_child(&self.child), signal).expect("a process to signal");
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// The resident set size of the process.
    pub(crate) fn resident_bytes(&self) -> u64 {
        self.status_bytes("VmRSS:")
    }

    /// The peak resident set size of the process.
    pub(crate) fn peak_resident_bytes(&self) -> u64 {
        self.status_bytes("VmHWM:")
    }

    fn status_bytes(&self, field_name: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("its status");
        let line = status.lines().find(|line| line.starts_with(field_name)).expect("a line of this name");
        let kilobytes: u64 = line.split_whitespace().nth(1).and_then(|word| word.parse().ok()).expect("a number");
        kilobytes * 1024
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls fail if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn command(leat: &Path, data_dir: &Path, listen: &str, overrides: &[&str]) -> Command {
    let mut command = clean_command(leat);
    command.arg("broker").arg("--data-dir").arg(data_dir).arg("--listen").arg(listen).args(["--http-listen", ""]);
    for setting in overrides {
        command.arg("--set").arg(setting);
    }
    command
}

/// A command that runs the binary under test without any inherited `LEAT_` variables.
pub(crate) fn leat_command() -> Command {
    clean_command(leat())
}

fn clean_command(leat: &Path) -> Command {
    let mut command = Command::new(leat);
    // The binary treats every `LEAT_` variable as a setting, including those meant for the tests.
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("LEAT_")) {
        command.env_remove(name);
    }
    command.env("LEAT_LOG", "warn").stdin(Stdio::null());
    command
}

fn log_path(data_dir: &Path) -> PathBuf {
    data_dir.with_extension("log")
}

/// The log output (stderr) of the broker with this data directory.
pub(crate) fn log_of(data_dir: &Path) -> String {
    fs::read_to_string(log_path(data_dir)).unwrap_or_default()
}

fn open_log_file(data_dir: &Path) -> File {
    File::options().create(true).append(true).open(log_path(data_dir)).expect("a log file")
}

/// The binary under test: the one in `LEAT_BIN`, or else the one that Cargo built for this test.
pub(crate) fn leat() -> &'static Path {
    static LEAT: OnceLock<PathBuf> = OnceLock::new();
    LEAT.get_or_init(|| env::var_os(BINARY_ENV).unwrap_or_else(|| env!("CARGO_BIN_EXE_leat").into()).into())
}

/// A free port for a broker that has to restart at the same address. Each port is handed out once
/// and is below the ephemeral range.
pub(crate) fn free_port() -> u16 {
    static ALLOCATED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    let mut allocated = ALLOCATED.lock().expect("the port allocation lock");
    loop {
        let port = 12_000 + u16::try_from(random(18_000)).expect("a port");
        if !allocated.contains(&port) && is_port_free(port) {
            allocated.insert(port);
            return port;
        }
    }
}

/// Tests a port without listening on it. A process that another thread spawns would inherit the
/// listener, and keep the port in use until it calls `exec`.
fn is_port_free(port: u16) -> bool {
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("SO_REUSEADDR");
    socket.bind(([127, 0, 0, 1], port).into()).is_ok()
}

/// Raises the open file limit to its maximum, for tests that hold many connections.
pub(crate) fn raise_open_file_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("a higher limit of files");
}

/// A random number less than `below`.
pub(crate) fn random(below: u64) -> u64 {
    RandomState::new().build_hasher().finish() % below
}

/// Waits until a condition is true.
pub(crate) fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < TIMEOUT, "timed out after {TIMEOUT:?} waiting for: {description}");
        thread::sleep(Duration::from_millis(20));
    }
}
