//! The settings, racks, network and disks of a cluster that has not started yet.

use std::collections::BTreeMap;

use tempfile::TempDir;

use super::Cluster;
use crate::harness::image::DiskImage;
use crate::harness::net::Net;
use crate::harness::{Mount, free_port, leat};

#[derive(Debug)]
#[must_use]
pub(crate) struct ClusterBuilder(Cluster);

impl ClusterBuilder {
    pub(super) fn new(count: usize, is_standalone: bool) -> Self {
        let ports = || (0..count).map(|_| free_port()).collect();
        Self(Cluster {
            directory: tempfile::tempdir().expect("a directory"),
            client_ports: ports(),
            peer_ports: ports(),
            http_ports: ports(),
            overrides: Vec::new(),
            leat: leat().to_owned(),
            brokers: (0..count).map(|_| None).collect(),
            is_standalone,
            net: None,
            disks: BTreeMap::new(),
            disk_images: BTreeMap::new(),
        })
    }

    /// Adds settings: `KEY=VALUE` for all brokers, or `NODE:KEY=VALUE` for one.
    pub(crate) fn set(mut self, settings: &[impl AsRef<str>]) -> Self {
        self.0.overrides.extend(settings.iter().map(|setting| setting.as_ref().to_owned()));
        self
    }

    /// Sets the rack of each broker, from node 1.
    pub(crate) fn racks(self, racks: &[&str]) -> Self {
        self.set(&Vec::from_iter((1..).zip(racks).map(|(node, rack)| format!("{node}:broker.rack={rack}"))))
    }

    /// Sets how soon the brokers notice one that is paused or disconnected.
    pub(crate) fn timeouts(self, election_ms: u32, liveness_ms: u32) -> Self {
        self.set(&[
            format!("leat.election.timeout.ms={election_ms}"),
            format!("leat.liveness.timeout.ms={liveness_ms}"),
        ])
    }

    /// Puts a proxy in front of each peer port, so that [`Cluster::net`] can cut links. The proxy
    /// keeps the port open, so a killed broker is noticed only after the liveness timeout.
    pub(crate) fn proxies(mut self) -> Self {
        let net = self.0.net.insert(Net::default());
        self.0.peer_ports.iter().for_each(|&port| net.add(port));
        self
    }

    /// Uses the existing data in a directory.
    pub(crate) fn directory(mut self, directory: TempDir) -> Self {
        self.0.directory = directory;
        self
    }

    /// Gives each broker a disk of `size`, as tmpfs takes it, such as `24m`. Needs root.
    pub(crate) fn disks(mut self, size: &str) -> Self {
        for node in 1..=self.0.brokers.len() {
            // The broker logs to another file system, so that it can report a full disk.
            let log = self.0.directory(node).with_extension("log");
            self.0.disks.insert(node, Mount::new(size));
            std::os::unix::fs::symlink(log, self.0.directory(node).with_extension("log")).expect("a link");
        }
        self
    }

    /// Gives each broker an `ext4` or `xfs` image, for [`Cluster::cut_power`]. Needs root.
    pub(crate) fn disk_images(mut self, file_system: &str) -> Self {
        for node in 1..=self.0.brokers.len() {
            let image = DiskImage::new(file_system, &format!("node-{node}")).expect("a loop device and xfs_io");
            self.0.disk_images.insert(node, image);
        }
        self
    }

    /// Returns the cluster without starting a broker.
    pub(crate) fn build(self) -> Cluster {
        self.0
    }

    /// Starts the brokers, and waits until all serve.
    pub(crate) fn start(mut self) -> Cluster {
        self.0.restart_all();
        self.0
    }
}
