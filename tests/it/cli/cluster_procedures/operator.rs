//! An operator who follows the page, and the hosts on which the brokers run.
//!
//! Only locations differ from the page: each host is a directory, and each address a loopback port.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};

use super::page::{self, Step};
use super::wait_until;
use crate::leat::{CommandOutput, free_port, signal};

/// What the page has the reader configure, and settings that keep the tests short.
const BROKER_OPTIONS: &str = "--http-listen= --set default.replication.factor=3 --set leat.shards=1 \
    --set leat.balancer.delay.ms=500 --set leat.disk.low.percent=0 --set offsets.topic.num.partitions=3";

/// A process whose output goes to files; killed when dropped.
pub(super) struct Process {
    child: Child,
    out: NamedTempFile,
    err: NamedTempFile,
}

impl Process {
    pub(super) fn signal(&self, name: &str) {
        signal(&self.child, name);
    }

    fn output(&self, code: i32) -> CommandOutput {
        CommandOutput { code, out: fs::read_to_string(&self.out).unwrap(), err: fs::read_to_string(&self.err).unwrap() }
    }

    #[track_caller]
    pub(super) fn wait_for_output(&mut self, text: &str) {
        wait_until(&format!("a process prints `{text}`"), || {
            let (status, output) = (self.child.try_wait().unwrap(), self.output(0));
            let has_printed = output.out.contains(text) || output.err.contains(text);
            assert!(has_printed || status.is_none(), "exited with {status:?} before `{text}`: {output:?}");
            has_printed
        });
    }

    #[track_caller]
    pub(super) fn finish(mut self) -> CommandOutput {
        wait_until("a process exits", || self.child.try_wait().unwrap().is_some());
        let code = self.child.wait().unwrap().code().unwrap_or(-1);
        self.output(code)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("a process had written:\n{}", fs::read_to_string(&self.err).unwrap_or_default());
        }
    }
}

pub(super) struct Operator {
    directory: TempDir,
    /// The actual port of each `HOST:PORT` of the page.
    ports: BTreeMap<String, u16>,
    /// The command that starts the broker of each host, and the brokers that run.
    commands: BTreeMap<String, String>,
    brokers: BTreeMap<String, Process>,
    exports: String,
    /// The sections that the test has yet to open, and the rest of the current one.
    sections: VecDeque<&'static str>,
    steps: VecDeque<Step>,
}

impl Operator {
    pub(super) fn new(sections: &[&'static str]) -> Operator {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("bin")).unwrap();
        symlink(env!("CARGO_BIN_EXE_leat"), directory.path().join("bin/leat")).unwrap();
        let hosts = ["host-a", "host-b", "host-c", "host-d", "leat-1", "leat-2", "leat-3"];
        let addresses = hosts.iter().flat_map(|host| [9092, 9192, 19092].map(|port| format!("{host}:{port}")));
        Operator {
            directory,
            ports: addresses.map(|address| (address, free_port())).collect(),
            commands: BTreeMap::new(),
            brokers: BTreeMap::new(),
            exports: String::new(),
            sections: sections.iter().copied().collect(),
            steps: VecDeque::new(),
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Replaces the page's addresses. A wildcard or a published port belongs to `host`.
    pub(super) fn localize(&self, host: &str, command: &str) -> String {
        let mut command = command.replace("example.com:", &format!("{host}:"));
        command = command.replace("://:", &format!("://{host}:")).replace(" :9", &format!(" {host}:9"));
        for (address, port) in &self.ports {
            command = command.replace(address, &format!("127.0.0.1:{port}"));
        }
        for address in command.split([' ', ',', '=']).filter(|word| word.ends_with("092") || word.ends_with("192")) {
            assert!(!address.contains(':') || address.contains("127.0.0.1:"), "{address} is not a host of the test");
        }
        command
    }

    fn spawn_on(&self, host: &str, script: &str) -> Process {
        let (out, err) = (NamedTempFile::new().unwrap(), NamedTempFile::new().unwrap());
        let mut shell = Command::new("bash");
        shell.args(["-eo", "pipefail", "-c", &self.localize(host, script)]);
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("LEAT_")) {
            shell.env_remove(name);
        }
        shell.env("PATH", format!("{}:{}", self.path("bin").display(), std::env::var("PATH").unwrap()));
        fs::create_dir_all(self.path(host)).unwrap();
        shell.current_dir(self.path(host)).stdin(Stdio::null());
        let child = shell.stdout(File::create(&out).unwrap()).stderr(File::create(&err).unwrap()).spawn().unwrap();
        Process { child, out, err }
    }

    /// Starts a command in the operator's shell. With `exec`, signals reach the command.
    pub(super) fn spawn(&self, command: &str) -> Process {
        self.spawn_on("", &format!("{}exec {command}", self.exports))
    }

    /// Runs a command that is not on the page.
    #[track_caller]
    pub(super) fn run(&self, command: &str) -> CommandOutput {
        self.spawn(command).finish()
    }

    #[track_caller]
    pub(super) fn json(&self, command: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{command} --json")).ok()).unwrap()
    }

    /// Runs the rest of the current section, and turns to the next.
    #[track_caller]
    pub(super) fn open(&mut self, section: &str) {
        self.follow_rest();
        assert_eq!(self.sections.pop_front(), Some(section));
        self.steps = page::steps(section).into();
    }

    /// Runs the section's commands up to the next that contains `words`, and returns its output.
    #[track_caller]
    pub(super) fn follow_through(&mut self, words: &str) -> String {
        loop {
            let step = self.steps.pop_front().unwrap_or_else(|| panic!("the section has no further `{words}`"));
            let output = self.perform(&step);
            if step.command.contains(words) {
                return output;
            }
        }
    }

    #[track_caller]
    pub(super) fn follow_rest(&mut self) {
        while let Some(step) = self.steps.pop_front() {
            self.perform(&step);
        }
    }

    /// Runs the rest of the last section, so that no command of the test's sections is left out.
    #[track_caller]
    pub(super) fn finish(&mut self) {
        self.follow_rest();
        assert!(self.sections.is_empty(), "the test has not followed {:?}", self.sections);
    }

    #[track_caller]
    pub(super) fn perform(&mut self, Step { host, command }: &Step) -> String {
        if command.starts_with("export ") {
            self.exports += &format!("{command}\n");
        } else if command.starts_with("leat broker --") {
            self.commands.insert(host.clone(), command.clone());
            self.start(host, "");
        } else {
            let output = self.spawn_on(host, &format!("{}{command}", self.exports)).finish();
            assert_eq!(output.code, 0, "{command}\n{output:?}");
            return output.out + &output.err;
        }
        String::new()
    }

    /// Starts the broker of a host with its command from the page, and further options.
    pub(super) fn start(&mut self, host: &str, options: &str) {
        let process = self.spawn_on(host, &format!("exec {} {BROKER_OPTIONS} {options}", self.commands[host]));
        self.brokers.insert(host.to_owned(), process);
    }

    #[track_caller]
    pub(super) fn wait_until_started(&mut self) {
        self.brokers.values_mut().for_each(|broker| broker.wait_for_output("bootstrap="));
    }

    #[track_caller]
    pub(super) fn stop(&mut self, host: &str) {
        self.brokers[host].signal("TERM");
        self.wait_for_exit(host);
    }

    #[track_caller]
    pub(super) fn wait_for_exit(&mut self, host: &str) {
        self.brokers.remove(host).unwrap().finish().ok();
    }

    pub(super) fn kill(&mut self, host: &str) {
        drop(self.brokers.remove(host).unwrap());
    }

    pub(super) fn lose_disk(&mut self, host: &str) {
        self.kill(host);
        fs::remove_dir_all(self.path(host).join("data")).unwrap();
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        self.brokers.clear();
        if self.path("leat-cluster/cluster.json").exists() {
            _ = self.spawn("leat cluster down").child.wait();
        }
    }
}
