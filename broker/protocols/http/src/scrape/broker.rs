//! Metrics of the process, its memory and its disk.

use std::fmt::Display;
use std::fs;

use leat_api::services::Services;
use rustix::process::Resource;
use rustix::time::ClockId;

use super::metrics_writer::{MetricType, MetricsWriter};

pub(super) fn write(services: &Services, writer: &mut MetricsWriter) {
    let server = &services.server;
    let labels: [&dyn Display; 3] = [&env!("CARGO_PKG_VERSION"), &server.cluster_id, &server.node_id];
    let family = ("leat_broker_info", MetricType::Gauge, "Always 1.");
    writer.family(family, ["version", "cluster_id", "node_id"], [(labels, 1)]);
    let family = ("leat_requests_in_flight_bytes", MetricType::Gauge, "Memory of requests in progress.");
    writer.scalar(family, services.requests.budget.used_bytes());
    if let Ok(volume) = rustix::fs::statvfs(&server.directory) {
        let bytes = |blocks: u64| blocks.saturating_mul(volume.f_frsize);
        writer.scalar(
            ("leat_disk_size_bytes", MetricType::Gauge, "Size of the data directory's volume."),
            bytes(volume.f_blocks),
        );
        writer.scalar(
            ("leat_disk_free_bytes", MetricType::Gauge, "Free space on the data directory's volume."),
            bytes(volume.f_bavail),
        );
    }
    let peer_certificate =
        server.peers.local.encryption.certificate().map(|certificate| ("leat.peer.listen", certificate));
    let certificates =
        server.listeners.iter().filter_map(|listener| Some((listener.name.as_str(), listener.certificate.as_ref()?)));
    let certificates: Vec<_> = certificates.chain(peer_certificate).collect();
    let family = (
        "leat_certificate_ends_seconds",
        MetricType::Gauge,
        "When a listener's certificate expires, in seconds since 1970.",
    );
    writer.family(
        family,
        ["listener"],
        certificates.iter().map(|(listener, certificate)| ([listener as &dyn Display], certificate.expires_at())),
    );
    write_process_metrics(writer);
}

/// Writes the standard Prometheus process metrics. Values that the kernel does not report are
/// omitted.
fn write_process_metrics(writer: &mut MetricsWriter) {
    let cpu = rustix::time::clock_gettime(ClockId::ProcessCPUTime);
    let family = ("process_cpu_seconds_total", MetricType::Counter, "CPU time, user and system.");
    writer.scalar(family, format_args!("{}.{:09}", cpu.tv_sec, cpu.tv_nsec));
    if let Some(bytes) = resident_bytes() {
        writer.scalar(("process_resident_memory_bytes", MetricType::Gauge, "Resident memory."), bytes);
    }
    if let Ok(files) = fs::read_dir("/proc/self/fd") {
        writer.scalar(("process_open_fds", MetricType::Gauge, "Open file descriptors."), files.count());
    }
    if let Some(files_max) = rustix::process::getrlimit(Resource::Nofile).current {
        writer.scalar(("process_max_fds", MetricType::Gauge, "Maximum number of open file descriptors."), files_max);
    }
}

/// The process's resident memory. The second field of `/proc/self/statm` is the number of resident
/// pages.
fn resident_bytes() -> Option<u64> {
    let statm = fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = statm.split(' ').nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}
