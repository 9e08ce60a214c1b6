//! The cluster rig: broker processes that tests can kill, pause, disconnect and restart.
//!
//! Leaders and replicas move only if a test causes it, however busy the machine is.

mod builder;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::thread;

use rustix::process::Signal;
use tempfile::TempDir;

use self::builder::ClusterBuilder;
use super::connection::Connection;
use super::image::DiskImage;
use super::mount::Mount;
use super::net::Net;
use super::process::print_log_tail;
use super::slow::SlowDisk;
use super::{Process, Target, broker_command, free_port, leat, log_of, wait_until};

/// Timeouts that an unoptimized broker on a busy machine meets. A killed broker is still noticed at
/// once. The election timeout is the lower one, because a split vote takes that long to resolve.
pub(crate) const TIMEOUT_SETTINGS: [&str; 3] =
    ["leat.election.timeout.ms=3000", "leat.liveness.timeout.ms=10000", "leat.stop.timeout.ms=15000"];

const NO_BALANCING_SETTINGS: [&str; 2] = ["auto.leader.rebalance.enable=false", "leat.balancer.delay.ms=86400000"];

/// Set if the binary under test is that of an earlier release.
const RELEASE_ENV: &str = "LEAT_TEST_RELEASE";

/// The brokers of one cluster. They are killed on drop.
#[derive(Debug)]
pub(crate) struct Cluster {
    directory: TempDir,
    client_ports: Vec<u16>,
    /// Inter-broker ports. A change takes effect at the node's next start.
    pub(crate) peer_ports: Vec<u16>,
    http_ports: Vec<u16>,
    /// Settings applied at each broker's next start.
    pub(crate) overrides: Vec<String>,
    /// The binary used for future starts.
    pub(crate) leat: PathBuf,
    brokers: Vec<Option<Process>>,
    is_standalone: bool,
    net: Option<Net>,
    /// Dedicated file systems that tests can fill up, by node id.
    disks: BTreeMap<usize, Mount>,
    /// Disk images that can simulate a power loss, by node.
    disk_images: BTreeMap<usize, DiskImage>,
}

impl Cluster {
    /// Describes `count` brokers with ids from 1. Topics have three replicas by default.
    pub(crate) fn builder(count: usize) -> ClusterBuilder {
        ClusterBuilder::new(count, false).set(&[
            "default.replication.factor=3",
            "min.insync.replicas=2",
            "group.initial.rebalance.delay.ms=0",
            "group.min.session.timeout.ms=100",
        ])
    }

    /// Describes one broker without a peer port and with the default settings. The rig calls it
    /// node 1, and its directory is `data`.
    pub(crate) fn standalone() -> ClusterBuilder {
        ClusterBuilder::new(1, true)
    }

    /// Starts `count` brokers, and waits until all serve.
    pub(crate) fn start(count: usize, overrides: &[&str]) -> Cluster {
        Cluster::builder(count).set(overrides).start()
    }

    /// A cluster over the data in `node-1` to `node-N` of a directory, at new addresses. No broker
    /// runs yet.
    pub(crate) fn of(directory: TempDir, count: usize, overrides: &[&str]) -> Cluster {
        Cluster::builder(count).directory(directory).set(overrides).build()
    }

    /// Starts all brokers in parallel. None may be running.
    pub(crate) fn restart_all(&mut self) {
        self.restart_nodes(&(1..=self.brokers.len()).collect::<Vec<_>>());
    }

    /// Starts the given brokers in parallel.
    pub(crate) fn restart_nodes(&mut self, nodes: &[usize]) {
        for &node in nodes {
            self.launch_command(node, self.command(node).env("LEAT_LOG", "warn"));
        }
        for &node in nodes {
            self.brokers[node - 1].as_mut().expect("a running broker").wait_until_serving();
        }
    }

    /// The inter-broker network. Requires [`ClusterBuilder::proxies`].
    pub(crate) fn net(&self) -> &Net {
        self.net.as_ref().expect("a cluster with a network")
    }

    /// A node's dedicated disk.
    pub(crate) fn disk(&self, node: usize) -> &Mount {
        &self.disks[&node]
    }

    pub(crate) fn directory(&self, node: usize) -> PathBuf {
        let disk = self.disks.get(&node).map(Mount::path).or(self.disk_images.get(&node).map(DiskImage::path));
        let name = if self.is_standalone { "data".to_owned() } else { format!("node-{node}") };
        disk.unwrap_or(self.directory.path()).join(name)
    }

    /// The bootstrap servers for clients.
    pub(crate) fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.client_ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        addresses.join(",")
    }

    pub(crate) fn address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.client_ports[node - 1])
    }

    pub(crate) fn peer_address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.peer_ports[node - 1])
    }

    pub(crate) fn http_address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.http_ports[node - 1])
    }

    /// Starts an additional broker that is not in the others' configuration, and returns its node
    /// id.
    pub(crate) fn add(&mut self) -> usize {
        let node = self.add_stopped();
        self.restart(node);
        node
    }

    /// Like [`Cluster::add`], but does not start the broker.
    pub(crate) fn add_stopped(&mut self) -> usize {
        self.client_ports.push(free_port());
        self.peer_ports.push(free_port());
        self.http_ports.push(free_port());
        self.brokers.push(None);
        if let Some(net) = &mut self.net {
            net.add(self.peer_ports[self.brokers.len() - 1]);
        }
        self.brokers.len()
    }

    /// The command that starts a broker with its settings.
    pub(crate) fn command(&self, node: usize) -> Command {
        broker_command(&self.leat, &self.directory(node), &self.address(node), &self.settings(node))
    }

    /// Starts a broker without waiting until it serves. It logs at `info` level.
    pub(crate) fn launch(&mut self, node: usize) {
        self.launch_command(node, &mut self.command(node));
    }

    /// Like `launch`, with the test's own command, to which the rig adds no settings.
    pub(crate) fn launch_command(&mut self, node: usize, command: &mut Command) {
        assert!(!self.is_running(node), "node {node} is already running");
        self.brokers[node - 1] = Some(Process::spawn(command, Some(&self.directory(node))));
    }

    /// Starts a second process with a broker's id, on another data directory and at other
    /// addresses.
    pub(crate) fn launch_duplicate(&self, node: usize, data_dir: &Path, settings: &[&str]) -> Process {
        let [client_address, peer_listen_address] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        let mut node_settings = self.settings(node);
        node_settings.retain(|setting| {
            !setting.starts_with("leat.http.listen=") && !setting.starts_with("leat.peer.advertised=")
        });
        node_settings.push(format!("leat.peer.listen={peer_listen_address}"));
        node_settings.extend(settings.iter().copied().map(str::to_owned));
        Process::spawn(&mut broker_command(&self.leat, data_dir, &client_address, &node_settings), Some(data_dir))
    }

    fn process(&self, node: usize) -> &Process {
        self.brokers[node - 1].as_ref().expect("a running broker")
    }

    /// A broker that was started with `restart` or by the builder.
    pub(crate) fn target(&self, node: usize) -> &Target {
        &self.process(node).target
    }

    /// The most memory that a running broker has had.
    pub(crate) fn peak_resident_bytes(&self, node: usize) -> u64 {
        self.process(node).peak_resident_bytes()
    }

    pub(crate) fn peak_anonymous_bytes(&self, node: usize) -> u64 {
        self.process(node).peak_anonymous_bytes()
    }

    /// Whether a broker was started, and not stopped since.
    pub(crate) fn is_running(&self, node: usize) -> bool {
        self.brokers[node - 1].is_some()
    }

    /// The running brokers that have started to serve clients.
    pub(crate) fn serving_nodes(&self) -> Vec<usize> {
        (1..=self.brokers.len())
            .filter(|node| self.brokers[node - 1].as_ref().is_some_and(Process::is_serving))
            .collect()
    }

    /// Waits until all running brokers serve clients.
    pub(crate) fn wait_until_serving(&mut self) {
        wait_until("all running brokers serve", || {
            self.assert_none_exited();
            self.brokers.iter().flatten().all(Process::is_serving)
        });
    }

    pub(crate) fn has_exited(&mut self, node: usize) -> bool {
        self.brokers[node - 1].as_mut().and_then(Process::exit_status).is_some()
    }

    /// Panics if a broker has exited by itself.
    pub(crate) fn assert_none_exited(&mut self) {
        for node in 1..=self.brokers.len() {
            if let Some(status) = self.brokers[node - 1].as_mut().and_then(Process::exit_status) {
                panic!("node {node} exited with {status}: {}", self.log(node).lines().last().unwrap_or_default());
            }
        }
    }

    /// Runs `leat` with the words of `args`, and a broker as its bootstrap server.
    pub(crate) fn cli(&self, node: usize, args: &str) -> super::CommandOutput {
        let mut command = super::leat_command();
        command.args(args.split(' ')).args(["--bootstrap-server", &self.address(node), "--timeout", "60"]);
        command.output().expect("the binary runs").into()
    }

    pub(crate) fn connect(&self, node: usize) -> Connection {
        Connection::open(self.address(node).parse().expect("an address"))
    }

    /// A broker's log output, across all its starts.
    pub(crate) fn log(&self, node: usize) -> String {
        log_of(&self.directory(node))
    }

    /// The settings that a broker is started with. The last value of a key applies.
    pub(crate) fn settings(&self, node: usize) -> Vec<String> {
        let reachable_address =
            |node| self.net.as_ref().map_or_else(|| self.peer_address(node), |net| net.address(node));
        let seeds: Vec<String> = (1..=self.peer_ports.len()).map(reachable_address).collect();
        let mut settings = vec![format!("leat.http.listen={}", self.http_address(node))];
        if !self.is_standalone {
            settings.extend([
                format!("leat.peer.advertised={}", reachable_address(node)),
                format!("node.id={node}"),
                format!("leat.peer.listen={}", self.peer_address(node)),
                format!("leat.cluster={}", seeds.join(",")),
            ]);
            // Earlier releases reject these keys.
            if self.leat == leat() && std::env::var_os(RELEASE_ENV).is_none() {
                settings.extend(TIMEOUT_SETTINGS.into_iter().chain(NO_BALANCING_SETTINGS).map(str::to_owned));
            }
        }
        // As in `leat cluster up --set`, a node id before a key limits the setting to that node.
        let applicable = self.overrides.iter().filter_map(|setting| match setting.split_once(':') {
            Some((node_prefix, node_settings)) if node_prefix.parse::<usize>().is_ok() => {
                (node_prefix == node.to_string()).then_some(node_settings)
            }
            _ => Some(setting.as_str()),
        });
        settings.extend(applicable.map(str::to_owned));
        settings
    }

    /// Sends SIGKILL to a broker and waits for it to exit.
    pub(crate) fn kill(&mut self, node: usize) {
        self.brokers[node - 1].take().expect("a running broker").kill();
    }

    /// Sends SIGKILL to several brokers at once and waits for them to exit.
    pub(crate) fn kill_nodes(&mut self, nodes: &[usize]) {
        self.signal_kill(nodes);
        nodes.iter().for_each(|&node| self.kill(node));
    }

    fn signal_kill(&self, nodes: &[usize]) {
        for &node in nodes {
            self.process(node).signal(Signal::KILL);
        }
    }

    /// Empties the journal of a killed broker, which would otherwise undo a test's damage to its segments.
    pub(crate) fn empty_journal(&self, node: usize) {
        for path in ["journal.0", "journal.1"].map(|name| self.directory(node).join(name)) {
            std::fs::write(&path, vec![0; path.metadata().map_or(0, |it| it.len() as usize)]).unwrap();
        }
    }

    /// Simulates a power loss on all nodes and remounts their disks. No broker runs afterwards.
    pub(crate) fn cut_power(&mut self) {
        let nodes: Vec<usize> = (1..=self.brokers.len()).collect();
        // Kill first, because Linux falsely reports success for some syncs that are in progress
        // when a file system shuts down.
        self.signal_kill(&nodes);
        let shutdowns: Vec<_> = self.disk_images.values().map(DiskImage::cut_power).collect();
        for mut shutdown in shutdowns {
            assert!(shutdown.wait().expect("the process exits").success(), "a file system was not shut down");
        }
        nodes.iter().for_each(|&node| self.kill(node));
        self.disk_images.values().for_each(DiskImage::remount);
    }

    /// Starts a stopped broker and waits until it serves.
    pub(crate) fn restart(&mut self, node: usize) {
        self.restart_nodes(&[node]);
    }

    /// Sends SIGTERM and waits for the exit.
    pub(crate) fn terminate(&mut self, node: usize) {
        let (status, _) = self.brokers[node - 1].take().expect("a running broker").terminate();
        assert!(status.success(), "node {node} ended with {status}; its log: {}", log_of(&self.directory(node)));
    }

    /// Sends SIGTERM without waiting for the exit.
    pub(crate) fn begin_shutdown(&self, node: usize) {
        self.process(node).signal(Signal::TERM);
    }

    /// Waits until a broker exits by itself.
    pub(crate) fn wait_for_exit(&mut self, node: usize) -> ExitStatus {
        self.brokers[node - 1].take().expect("a running broker").wait_for_exit()
    }

    /// Sends SIGSTOP: the broker's connections stay open, but it stops responding.
    pub(crate) fn pause(&self, node: usize) {
        self.process(node).pause();
    }

    /// Delays each of a broker's fsync calls until the result is dropped.
    pub(crate) fn slow_disk(&self, node: usize, delay_ms: u32) -> SlowDisk {
        SlowDisk::delay_syscalls(self.process(node).id(), "fsync,fdatasync", delay_ms)
    }

    /// Fails each of a broker's fsync calls with EIO until the result is dropped.
    pub(crate) fn failing_disk(&self, node: usize) -> SlowDisk {
        SlowDisk::inject(self.process(node).id(), "fsync,fdatasync", "error=EIO")
    }

    pub(crate) fn resume(&self, node: usize) {
        self.process(node).signal(Signal::CONT);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // A running broker prints its own log when it is dropped.
        for node in (1..=self.brokers.len()).filter(|&node| thread::panicking() && !self.is_running(node)) {
            print_log_tail(&format!("the log of node {node}"), &self.log(node));
        }
        // Kill the brokers before their directories are removed.
        self.brokers.clear();
    }
}
