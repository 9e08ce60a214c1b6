//! Runs the binary and a broker for it to talk to.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use tempfile::NamedTempFile;

/// A command's exit code and output.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl CommandOutput {
    /// Asserts success and returns standard output.
    #[track_caller]
    pub(crate) fn ok(self) -> String {
        assert_eq!(self.code, 0, "{self:?}");
        self.out
    }

    /// Asserts the exit code `code` and returns standard error.
    #[track_caller]
    pub(crate) fn failed(self, code: i32) -> String {
        assert_eq!(self.code, code, "{self:?}");
        self.err
    }
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> Self {
        CommandOutput {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// A command that runs the binary under test without any inherited `LEAT_` variables.
pub(crate) fn command(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_leat"));
    command.args(args).stdin(Stdio::null());
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("LEAT_")) {
        command.env_remove(name);
    }
    command
}

/// Like [`command`], with the words of `args`, in `directory` and with a umask of 0.
fn command_in(directory: &Path, args: &str) -> Command {
    let leat = command(&[]);
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"umask 0; exec "$0" "$@""#]).arg(leat.get_program()).args(args.split_whitespace());
    shell.current_dir(directory).stdin(Stdio::null());
    for (name, _) in leat.get_envs() {
        shell.env_remove(name);
    }
    shell
}

/// Runs the binary with the words of `args`, in `directory` and with a umask of 0.
pub(crate) fn leat_in(directory: &Path, args: &str) -> CommandOutput {
    command_in(directory, args).output().unwrap().into()
}

/// Runs the binary without a broker.
pub(crate) fn leat(args: &[&str]) -> CommandOutput {
    command(args).output().unwrap().into()
}

/// Runs the binary against the broker.
pub(crate) fn client(args: &[&str]) -> CommandOutput {
    command(args).env("LEAT_BOOTSTRAP_SERVER", bootstrap()).output().unwrap().into()
}

/// Runs the binary against the broker, with `input` as standard input.
pub(crate) fn client_with_input(args: &[&str], input: &[u8]) -> CommandOutput {
    let mut child = command(args)
        .env("LEAT_BOOTSTRAP_SERVER", bootstrap())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The command may exit before it has read everything.
    let _ = child.stdin.take().unwrap().write_all(input);
    child.wait_with_output().unwrap().into()
}

/// A topic name that no other test has, on this broker or in an earlier run.
pub(crate) fn unique(name: &str) -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    format!("{name}-{}-{number}", std::process::id())
}

/// A free port below the ephemeral range.
pub(crate) fn free_port() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    loop {
        // Below the ports that `leat cluster up` and the documentation tests choose from.
        let port = 2_000 + (std::process::id() + NEXT.fetch_add(7, Ordering::Relaxed)) % 6_997;
        let port = u16::try_from(port).unwrap();
        if is_port_free(port) {
            return port;
        }
    }
}

/// Tests a port without listening on it. A process that another thread spawns would inherit the
/// listener, and keep the port in use until it calls `exec`.
pub(crate) fn is_port_free(port: u16) -> bool {
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("SO_REUSEADDR");
    socket.bind(([127, 0, 0, 1], port).into()).is_ok()
}

/// Creates a topic with a unique name.
pub(crate) fn topic(name: &str, partitions: u32) -> String {
    let topic = unique(name);
    client(&["topic", "create", &topic, "--partitions", &partitions.to_string()]).ok();
    topic
}

/// A running `leat broker`; killed when dropped.
#[derive(Debug)]
pub(crate) struct BrokerProcess {
    pub(crate) child: Child,
    pub(crate) bootstrap: String,
}

impl BrokerProcess {
    /// Runs `leat broker` with `args` and waits until it accepts clients.
    pub(crate) fn start(args: &[&str]) -> BrokerProcess {
        let mut child = command(&["broker", "--http-listen", ""]).args(args).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let bootstrap = line.trim_end().strip_prefix("bootstrap=");
        let bootstrap = bootstrap.unwrap_or_else(|| panic!("the broker wrote {line:?}")).to_owned();
        BrokerProcess { child, bootstrap }
    }
}

/// A running `leat broker` with its own working directory, whose output is kept.
#[derive(Debug)]
pub(crate) struct RecordedBroker {
    process: BrokerProcess,
    output: BufReader<ChildStdout>,
    log: NamedTempFile,
}

impl RecordedBroker {
    /// Runs `leat broker --data-dir data` with the words of `args` in `directory`, with a umask of
    /// 0, and waits until it accepts clients.
    pub(crate) fn start(directory: &Path, args: &str) -> RecordedBroker {
        let log = NamedTempFile::new().unwrap();
        let listen = if args.contains("--listen") { "" } else { "--listen 127.0.0.1:0" };
        let mut broker = command_in(directory, &format!("broker --data-dir data --http-listen= {listen} {args}"));
        let mut child = broker.stdout(Stdio::piped()).stderr(log.reopen().unwrap()).spawn().unwrap();
        let (mut output, mut line) = (BufReader::new(child.stdout.take().unwrap()), String::new());
        output.read_line(&mut line).unwrap();
        let process = BrokerProcess { child, bootstrap: line.trim_end().replace("bootstrap=", "") };
        assert!(line.starts_with("bootstrap="), "{args}: {}", std::fs::read_to_string(&log).unwrap());
        RecordedBroker { process, output, log }
    }

    pub(crate) fn bootstrap(&self) -> &str {
        &self.process.bootstrap
    }

    /// What the broker has logged so far.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    /// Stops the broker. Returns its output after the first line, and its log.
    pub(crate) fn stop(mut self) -> CommandOutput {
        signal(&self.process.child, "TERM");
        let out = std::io::read_to_string(&mut self.output).unwrap();
        let code = self.process.child.wait().unwrap().code().unwrap_or(-1);
        CommandOutput { code, out, err: std::fs::read_to_string(&self.log).unwrap() }
    }
}

impl Drop for BrokerProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends `child` a signal, by its name without SIG.
pub(crate) fn signal(child: &Child, name: &str) {
    let sent = Command::new("kill").args([&format!("-{name}"), &child.id().to_string()]).status().unwrap();
    assert!(sent.success());
}

/// The broker that all tests share; it stops with this process.
pub(crate) fn bootstrap() -> &'static str {
    static BOOTSTRAP: OnceLock<String> = OnceLock::new();
    BOOTSTRAP.get_or_init(|| match std::env::var("LEAT_TEST_BOOTSTRAP") {
        Ok(given) => given,
        Err(_) => start_in_process_broker(),
    })
}

/// Runs the broker in this process, since nothing would stop a child after the last test. Its
/// directory is under Cargo's target directory, where the next run removes it.
fn start_in_process_broker() -> String {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("broker");
    let _ = std::fs::remove_dir_all(&directory);
    let sets = [
        ("log.dirs", directory.to_str().unwrap()),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("leat.http.listen", ""),
        ("group.initial.rebalance.delay.ms", "0"),
    ];
    let sets = sets.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let config = leat_broker::Config::load(None, [], &sets).unwrap();
    let broker = leat_broker::Broker::start(config).unwrap();
    let bootstrap = broker.bootstrap();
    // It serves until the process ends.
    std::mem::forget(broker);
    bootstrap
}
