//! A cluster of broker processes that tests can kill, pause and restart.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::thread;

use rustix::process::Signal;
use tempfile::TempDir;

use super::connection::Connection;
use super::image::DiskImage;
use super::mount::Mount;
use super::net::Net;
use super::process::{Process, free_port, leat, log_of, wait_until};
use super::slow::SlowDisk;

/// Lines of each broker's log that a failing test prints.
const LOG_TAIL_LINES: usize = 15;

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
    net: Option<Net>,
    /// Dedicated file systems that tests can fill up, by node id.
    disks: BTreeMap<usize, Mount>,
    /// Disk images that can simulate a power loss, by node.
    disk_images: BTreeMap<usize, DiskImage>,
}

impl Cluster {
    /// Starts `count` brokers with ids from 1, and waits until all serve.
    pub(crate) fn start(count: usize, overrides: &[&str]) -> Cluster {
        let mut cluster = Cluster::new(count, overrides);
        cluster.restart_all();
        cluster
    }

    /// Like `start`, with a proxy in front of each broker, so that the inter-broker network can be
    /// partitioned.
    pub(crate) fn start_with_proxies(count: usize, overrides: &[&str]) -> Cluster {
        let mut cluster = Cluster::new(count, overrides);
        cluster.net = Some(Net::in_front_of(&cluster.peer_ports));
        cluster.restart_all();
        cluster
    }

    /// Like `start`, with a dedicated disk of `size` (as tmpfs takes it, such as `24m`) for each
    /// broker. Returns `None` without permission to mount. `test` names the test in the skip
    /// notice.
    pub(crate) fn start_with_disks(test: &str, count: usize, size: &str, overrides: &[&str]) -> Option<Cluster> {
        let mut cluster = Cluster::new(count, overrides);
        for node in 1..=count {
            cluster.disks.insert(node, Mount::new(test, size)?);
            // The broker logs to another file system, so that it can report a full disk.
            let log = cluster.directory.path().join(format!("node-{node}.log"));
            std::os::unix::fs::symlink(log, cluster.directory(node).with_extension("log")).expect("a link");
        }
        cluster.restart_all();
        Some(cluster)
    }

    /// Like `start`, on disk images that can simulate a power loss. `file_system` is `ext4` or
    /// `xfs`. Returns `None` without permission to mount.
    pub(crate) fn start_with_disk_images(
        test: &str,
        count: usize,
        file_system: &str,
        overrides: &[&str],
    ) -> Option<Cluster> {
        let mut cluster = Cluster::new(count, overrides);
        for node in 1..=count {
            cluster.disk_images.insert(node, DiskImage::new(test, file_system, &format!("node-{node}"))?);
        }
        cluster.restart_all();
        Some(cluster)
    }

    fn new(count: usize, overrides: &[&str]) -> Cluster {
        Cluster::of(tempfile::tempdir().expect("a directory"), count, overrides)
    }

    /// A cluster over the data in `node-1` to `node-N` of a directory, at new addresses. No broker
    /// runs yet.
    pub(crate) fn of(directory: TempDir, count: usize, overrides: &[&str]) -> Cluster {
        let defaults = [
            "default.replication.factor=3",
            "min.insync.replicas=2",
            "group.initial.rebalance.delay.ms=0",
            "group.min.session.timeout.ms=100",
        ];
        Cluster {
            directory,
            client_ports: (0..count).map(|_| free_port()).collect(),
            peer_ports: (0..count).map(|_| free_port()).collect(),
            http_ports: (0..count).map(|_| free_port()).collect(),
            overrides: defaults.iter().chain(overrides).map(|setting| (*setting).to_owned()).collect(),
            leat: leat().to_owned(),
            brokers: (0..count).map(|_| None).collect(),
            net: None,
            disks: BTreeMap::new(),
            disk_images: BTreeMap::new(),
        }
    }

    /// Starts all brokers in parallel. None may be running.
    pub(crate) fn restart_all(&mut self) {
        self.restart_nodes(&(1..=self.brokers.len()).collect::<Vec<_>>());
    }

    /// Starts the given brokers in parallel.
    pub(crate) fn restart_nodes(&mut self, nodes: &[usize]) {
        let started: Vec<Process> = thread::scope(|scope| {
            let spawn = |node| self.spawn(node);
            let starting: Vec<_> = nodes.iter().map(|&node| scope.spawn(move || spawn(node))).collect();
            starting.into_iter().map(|broker| broker.join().expect("a broker")).collect()
        });
        for (&node, broker) in nodes.iter().zip(started) {
            self.brokers[node - 1] = Some(broker);
        }
    }

    /// The inter-broker network. Requires `start_with_proxies`.
    pub(crate) fn net(&self) -> &Net {
        self.net.as_ref().expect("a cluster with a network")
    }

    /// A node's dedicated disk.
    pub(crate) fn disk(&self, node: usize) -> &Mount {
        &self.disks[&node]
    }

    pub(crate) fn directory(&self, node: usize) -> PathBuf {
        let disk = self.disks.get(&node).map(Mount::path).or(self.disk_images.get(&node).map(DiskImage::path));
        disk.unwrap_or(self.directory.path()).join(format!("node-{node}"))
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
        self.client_ports.push(free_port());
        self.peer_ports.push(free_port());
        self.http_ports.push(free_port());
        self.brokers.push(None);
        self.restart(self.brokers.len());
        self.brokers.len()
    }

    fn spawn(&self, node: usize) -> Process {
        let node_settings = self.settings(node);
        let overrides: Vec<&str> = node_settings.iter().map(String::as_str).collect();
        Process::start_with_binary(&self.leat, &self.directory(node), &self.address(node), &overrides)
    }

    /// Starts a broker without waiting until it serves.
    pub(crate) fn launch(&mut self, node: usize) {
        assert!(!self.is_running(node), "node {node} is already running");
        let node_settings = self.settings(node);
        let overrides: Vec<&str> = node_settings.iter().map(String::as_str).collect();
        self.brokers[node - 1] =
            Some(Process::launch(&self.leat, &self.directory(node), &self.address(node), &overrides));
    }

    /// Starts a second process with a broker's id, on another data directory and at other
    /// addresses.
    pub(crate) fn launch_duplicate(&self, node: usize, data_dir: &Path) -> Process {
        let [client_address, peer_listen_address] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        let mut node_settings = self.settings(node);
        node_settings.retain(|setting| {
            !setting.starts_with("leat.http.listen=") && !setting.starts_with("leat.peer.advertised=")
        });
        node_settings.push(format!("leat.peer.listen={peer_listen_address}"));
        Process::launch(
            &self.leat,
            data_dir,
            &client_address,
            &node_settings.iter().map(String::as_str).collect::<Vec<_>>(),
        )
    }

    /// The most memory that a running broker has had.
    pub(crate) fn peak_resident_bytes(&self, node: usize) -> u64 {
        self.brokers[node - 1].as_ref().expect("a running broker").peak_resident_bytes()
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

    /// Panics if a broker has exited by itself.
    pub(crate) fn assert_none_exited(&mut self) {
        for node in 1..=self.brokers.len() {
            if let Some(status) = self.brokers[node - 1].as_mut().and_then(Process::exit_status) {
                panic!("node {node} exited with {status}: {}", self.log(node).lines().last().unwrap_or_default());
            }
        }
    }

    pub(crate) fn connect(&self, node: usize) -> Connection {
        Connection::open(self.address(node).parse().expect("an address"))
    }

    /// A broker's log output, across all its starts.
    pub(crate) fn log(&self, node: usize) -> String {
        log_of(&self.directory(node))
    }

    /// The settings that a broker is started with.
    pub(crate) fn settings(&self, node: usize) -> Vec<String> {
        let reachable_address =
            |node| self.net.as_ref().map_or_else(|| self.peer_address(node), |net| net.address(node));
        let seeds: Vec<String> = (1..=self.peer_ports.len()).map(reachable_address).collect();
        let node_settings = [
            format!("leat.peer.advertised={}", reachable_address(node)),
            format!("node.id={node}"),
            format!("leat.peer.listen={}", self.peer_address(node)),
            format!("leat.cluster={}", seeds.join(",")),
            format!("leat.http.listen={}", self.http_address(node)),
        ];
        // As in `leat cluster up --set`, a node id before a key limits the setting to that node.
        let applicable = self.overrides.iter().filter_map(|setting| match setting.split_once(':') {
            Some((node_prefix, node_settings)) if node_prefix.parse::<usize>().is_ok() => {
                (node_prefix == node.to_string()).then_some(node_settings)
            }
            _ => Some(setting.as_str()),
        });
        // The balancer must not move a slow test's partitions. Earlier releases do not have the key.
        let is_delay_set = self.overrides.iter().any(|setting| setting.contains("leat.balancer.delay.ms"));
        let delay = (self.leat == leat() && !is_delay_set).then_some("leat.balancer.delay.ms=86400000");
        node_settings.into_iter().chain(applicable.chain(delay).map(str::to_owned)).collect()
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
            self.brokers[node - 1].as_ref().expect("a running broker").signal(Signal::KILL);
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
        assert!(self.brokers[node - 1].is_none(), "node {node} is already running");
        self.brokers[node - 1] = Some(self.spawn(node));
    }

    /// Sends SIGTERM and waits for the exit.
    pub(crate) fn terminate(&mut self, node: usize) {
        let (status, _) = self.brokers[node - 1].take().expect("a running broker").terminate();
        assert!(status.success(), "node {node} ended with {status}; its log: {}", log_of(&self.directory(node)));
    }

    /// Sends SIGTERM without waiting for the exit.
    pub(crate) fn begin_shutdown(&self, node: usize) {
        self.brokers[node - 1].as_ref().expect("a running broker").signal(Signal::TERM);
    }

    /// Waits until a broker exits by itself.
    pub(crate) fn wait_for_exit(&mut self, node: usize) -> std::process::ExitStatus {
        let mut broker = self.brokers[node - 1].take().expect("a running broker");
        wait_until("the broker exits", || broker.exit_status().is_some());
        broker.exit_status().expect("an exit status")
    }

    /// Sends SIGSTOP: the broker's connections stay open, but it stops responding.
    pub(crate) fn pause(&self, node: usize) {
        self.brokers[node - 1].as_ref().expect("a running broker").signal(Signal::STOP);
    }

    /// Delays each of a broker's fsync calls until the result is dropped. Returns `None` without
    /// permission to trace the process.
    pub(crate) fn slow_disk(&self, test: &str, node: usize, delay_ms: u32) -> Option<SlowDisk> {
        SlowDisk::delay_syncs(test, self.brokers[node - 1].as_ref().expect("a running broker").id(), delay_ms)
    }

    pub(crate) fn resume(&self, node: usize) {
        self.brokers[node - 1].as_ref().expect("a running broker").signal(Signal::CONT);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in (1..=self.brokers.len()).filter(|_| thread::panicking()) {
            let log = self.log(node);
            let tail: Vec<&str> = log.lines().skip(log.lines().count().saturating_sub(LOG_TAIL_LINES)).collect();
            eprintln!("the log of node {node} ends with:\n{}", tail.join("\n"));
        }
        // Kill the brokers before their directories are removed.
        self.brokers.clear();
    }
}
