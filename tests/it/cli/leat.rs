//! Runs the binary and a broker for it to talk to.

use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

use rustix::process::{Pid, Signal, kill_process};

use crate::harness::{self, Cluster, CommandOutput, Process, clean_command, target, unique};

/// A command that runs the binary under test.
pub(crate) fn command(args: &[&str]) -> Command {
    let mut command = clean_command(harness::leat());
    command.args(args);
    command
}

/// Like [`command`], with the words of `args`, in `directory` and with a umask of 0.
fn command_in(directory: &Path, args: &str) -> Command {
    let mut shell = clean_command("sh");
    shell.args(["-c", r#"umask 0; exec "$0" "$@""#]).arg(harness::leat()).args(args.split_whitespace());
    shell.current_dir(directory);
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

/// Creates a topic with a unique name.
pub(crate) fn topic(name: &str, partitions: u32) -> String {
    let topic = unique(name);
    client(&["topic", "create", &topic, "--partitions", &partitions.to_string()]).ok();
    topic
}

/// Runs `leat broker` with `args` and waits until it accepts clients.
pub(crate) fn start_broker(args: &[&str]) -> Process {
    Process::serve(command(&["broker", "--http-listen", ""]).args(args))
}

/// Runs `leat broker --data-dir data` with the words of `args` in `directory`, with a umask of 0,
/// and waits until it accepts clients.
pub(crate) fn start_broker_in(directory: &Path, args: &str) -> Process {
    let listen = if args.contains("--listen") { "" } else { "--listen 127.0.0.1:0" };
    Process::serve(&mut command_in(directory, &format!("broker --data-dir data --http-listen= {listen} {args}")))
}

/// A broker that also serves HTTP, for commands that need one of their own.
pub(crate) struct HttpBroker {
    pub(crate) bootstrap: String,
    _cluster: Cluster,
}

impl HttpBroker {
    pub(crate) fn start() -> HttpBroker {
        let cluster = Cluster::standalone().start();
        HttpBroker { bootstrap: cluster.bootstrap(), _cluster: cluster }
    }

    pub(crate) fn run(&self, args: &[&str]) -> CommandOutput {
        command(args).env("LEAT_BOOTSTRAP_SERVER", &self.bootstrap).output().unwrap().into()
    }
}

/// Sends SIGTERM.
pub(crate) fn terminate(child: &Child) {
    kill_process(Pid::from_child(child), Signal::TERM).unwrap();
}

/// The address of the broker that all tests share.
pub(crate) fn bootstrap() -> &'static str {
    static BOOTSTRAP: OnceLock<String> = OnceLock::new();
    BOOTSTRAP.get_or_init(|| target().bootstrap())
}
