//! An operator who follows the page, and the hosts on which the brokers run.
//!
//! Only locations differ from the page: each host is a directory, and each address a loopback port.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::page::{self, Step};
use crate::harness::{Cluster, CommandOutput, Process, TIMEOUT_SETTINGS, free_port, shell_command};

/// What the page has the reader configure, and settings that keep the tests short.
const BROKER_OPTIONS: &str = "--http-listen= --set default.replication.factor=3 --set leat.shards=1 \
    --set leat.balancer.delay.ms=500 --set leat.disk.low.percent=0 --set offsets.topic.num.partitions=3";

const HOSTS: [&str; 7] = ["host-a", "host-b", "host-c", "host-d", "leat-1", "leat-2", "leat-3"];

/// The node of the rig that stands for a host.
fn node(host: &str) -> usize {
    HOSTS.iter().position(|known| *known == host).expect("a host of the page") + 1
}

pub(super) struct Operator {
    cluster: Cluster,
    directory: TempDir,
    /// The actual port of each `HOST:PORT` of the page.
    ports: BTreeMap<String, u16>,
    /// The command that starts the broker of each host.
    commands: BTreeMap<String, String>,
    exports: String,
    /// The sections that the test has yet to open, and the rest of the current one.
    sections: VecDeque<&'static str>,
    steps: VecDeque<Step>,
}

impl Operator {
    pub(super) fn new(sections: &[&'static str]) -> Operator {
        let directory = tempfile::tempdir().unwrap();
        let addresses = HOSTS.iter().flat_map(|host| [9092, 9192, 19092].map(|port| format!("{host}:{port}")));
        Operator {
            cluster: Cluster::builder(HOSTS.len()).build(),
            directory,
            ports: addresses.map(|address| (address, free_port())).collect(),
            commands: BTreeMap::new(),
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

    fn shell(&self, host: &str, script: &str) -> Command {
        fs::create_dir_all(self.path(host)).unwrap();
        let mut shell = shell_command("sh", self.directory.path());
        shell.args(["-ec", &self.localize(host, script)]).current_dir(self.path(host));
        shell
    }

    fn spawn_on(&self, host: &str, script: &str) -> Process {
        Process::spawn(&mut self.shell(host, script), None)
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
        let (command, timeouts) = (&self.commands[host], TIMEOUT_SETTINGS.join(" --set "));
        let mut shell = self.shell(host, &format!("exec {command} {BROKER_OPTIONS} --set {timeouts} {options}"));
        self.cluster.launch_command(node(host), &mut shell);
    }

    #[track_caller]
    pub(super) fn wait_until_started(&mut self) {
        self.cluster.wait_until_serving();
    }

    #[track_caller]
    pub(super) fn stop(&mut self, host: &str) {
        self.cluster.terminate(node(host));
    }

    #[track_caller]
    pub(super) fn wait_for_exit(&mut self, host: &str) {
        assert!(self.cluster.wait_for_exit(node(host)).success(), "{host}");
    }

    pub(super) fn kill(&mut self, host: &str) {
        self.cluster.kill(node(host));
    }

    pub(super) fn lose_disk(&mut self, host: &str) {
        self.kill(host);
        fs::remove_dir_all(self.path(host).join("data")).unwrap();
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        if self.path("leat-cluster/cluster.json").exists() {
            _ = self.shell("", "leat cluster down").output();
        }
    }
}
