//! Counters that the broker updates as it runs. Recording is an atomic add: it takes no lock,
//! allocates nothing and reads no clock.
//!
//! Values that can be read on demand (sizes, offsets, lags) are not tracked here;
//! `leat_http::scrape` reads them.

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leat_protocol::{ApiKey, ErrorCode, Message};
use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::{
    Gauge, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
};

/// Histogram buckets for request latency, from in-memory responses to client-requested waits.
const REQUEST_LATENCY_BUCKETS: &[f64] =
    &[0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];

/// Histogram buckets for sync latency, from a battery-backed drive to a stalled one.
const SYNC_LATENCY_BUCKETS: &[f64] =
    &[0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0];

/// Exclusive upper bound of API keys.
const API_KEY_LIMIT: usize = 128;

/// The broker's counters.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    requests: HistogramVec,
    /// The histogram of each API, by its key; created at the API's first request.
    request_latency_by_api: [OnceLock<Histogram>; API_KEY_LIMIT],
    errors: IntCounterVec,
    health_problems: IntGaugeVec,
    /// The labels of all problems so far. One that has ended is exported as 0.
    health_labels: Mutex<BTreeSet<[String; 2]>>,
    pub connections: IntGauge,
    pub postgres_connections: IntGauge,
    pub postgres_connections_refused: IntCounter,
    pub requests_overdue: IntCounter,
    pub produce_conversions: IntCounter,
    pub fetch_conversions: IntCounter,
    pub(crate) syncs: Histogram,
    pub checkpoints: IntCounter,
    pub snapshots_fetched: IntCounter,
    pub strays: IntGauge,
    pub recovering_replicas: IntGauge,
    pub unclean_elections: IntCounter,
    pub(crate) broker_mode: IntGauge,
    pub(crate) hanging_transactions: IntGauge,
    pub(crate) hanging_transactions_aborted: IntCounter,
    pub controller_moves_started: IntCounter,
    pub controller_moves_pending: IntGauge,
    pub backup_last_success: IntGauge,
    pub backup_duration: Gauge,
    pub backup_failures: IntCounter,
    pub backup_schedule_failures: IntGauge,
    pub backup_uploaded_bytes: IntCounter,
    pub scrub_bytes: IntCounter,
    pub scrub_passes: IntCounter,
    pub compactions: IntCounter,
    pub compactions_failed: IntCounter,
    pub compaction_bytes_in: IntCounter,
    pub compaction_bytes_out: IntCounter,
    pub remote_uploads: IntCounter,
    pub remote_uploads_failed: IntCounter,
    pub remote_upload_bytes: IntCounter,
    pub remote_deletions: IntCounter,
    pub remote_sweeps_failed: IntCounter,
}

impl Default for Metrics {
    fn default() -> Metrics {
        let registry = Registry::new();
        let counter = |name, help| register(&registry, IntCounter::new(name, help));
        let histogram_opts = |name, help, bounds: &[f64]| HistogramOpts::new(name, help).buckets(bounds.to_vec());
        let requests = histogram_opts(
            "leat_request_duration_seconds",
            "Time from the arrival of a request to its response, including waits requested by the client.",
            REQUEST_LATENCY_BUCKETS,
        );
        let errors = Opts::new("kafka_network_requestmetrics_errors_total", "Error codes in responses.");
        let problems = Opts::new("leat_health_problems", "Problems of the cluster and of this broker.");
        let health_problems = register(&registry, IntGaugeVec::new(problems, &["kind", "severity"]));
        // A metric without a series is not exported.
        health_problems.with_label_values(&["offline_partitions", "critical"]).set(0);
        Metrics {
            health_problems,
            health_labels: Mutex::default(),
            requests: register(&registry, HistogramVec::new(requests, &["request"])),
            request_latency_by_api: [const { OnceLock::new() }; API_KEY_LIMIT],
            errors: register(&registry, IntCounterVec::new(errors, &["request", "error"])),
            connections: register(&registry, IntGauge::new("leat_connections_open", "Open client connections.")),
            postgres_connections: register(
                &registry,
                IntGauge::new("leat_postgres_connections_open", "Authenticated connections of PostgreSQL clients."),
            ),
            postgres_connections_refused: counter(
                "leat_postgres_connections_refused_total",
                "Connections of PostgreSQL clients that got an error instead of a session.",
            ),
            requests_overdue: counter(
                "leat_requests_overdue_total",
                "Requests still without a response long after their deadline.",
            ),
            produce_conversions: counter(
                "kafka_server_brokertopicmetrics_producemessageconversions_total",
                "Produced records converted from message format 0 or 1.",
            ),
            fetch_conversions: counter(
                "kafka_server_brokertopicmetrics_fetchmessageconversions_total",
                "Fetched records converted to message format 0 or 1.",
            ),
            syncs: register(
                &registry,
                Histogram::with_opts(histogram_opts(
                    "leat_log_sync_duration_seconds",
                    "Time to sync a partition's log to stable storage.",
                    SYNC_LATENCY_BUCKETS,
                )),
            ),
            checkpoints: counter("leat_checkpoints_saved_total", "Partition checkpoints saved."),
            snapshots_fetched: counter(
                "leat_logs_fetched_total",
                "Corrupt logs that were repaired from other copies, and logs that a snapshot replaced.",
            ),
            strays: register(
                &registry,
                IntGauge::new("leat_stray_partitions", "Quarantined partitions that are not in the metadata."),
            ),
            recovering_replicas: register(
                &registry,
                IntGauge::new(
                    "leat_recovering_replicas",
                    "Local replicas that may have lost data and have not caught up.",
                ),
            ),
            unclean_elections: counter(
                "kafka_controller_controllerstats_uncleanleaderelections_total",
                "Partitions that continued without an intact majority, so that acknowledged records may be lost.",
            ),
            broker_mode: register(
                &registry,
                IntGauge::new("leat_broker_mode", "0 if the broker is active, 1 in maintenance, 2 decommissioning."),
            ),
            hanging_transactions: register(
                &registry,
                IntGauge::new(
                    "leat_hanging_transactions",
                    "Transactions that hang in partitions that this broker leads.",
                ),
            ),
            hanging_transactions_aborted: counter(
                "leat_hanging_transactions_aborted_total",
                "Transactions that this broker aborted in a partition because no coordinator knew them.",
            ),
            controller_moves_started: counter(
                "leat_controller_moves_started_total",
                "Moves that this broker started to balance the cluster or to decommission a broker.",
            ),
            controller_moves_pending: register(
                &registry,
                IntGauge::new(
                    "leat_controller_moves_pending",
                    "Moves of balancing and decommissioning that have not completed; 0 unless this broker leads the \
                     metadata.",
                ),
            ),
            backup_last_success: register(
                &registry,
                IntGauge::new(
                    "leat_backup_last_success_timestamp_seconds",
                    "Time of the newest restore point that this broker has seen as metadata leader; else 0.",
                ),
            ),
            backup_duration: register(
                &registry,
                Gauge::new("leat_backup_duration_seconds", "Duration of the last backup that this broker coordinated."),
            ),
            backup_failures: counter("leat_backup_failures_total", "Failed backups that this broker coordinated."),
            backup_schedule_failures: register(
                &registry,
                IntGauge::new(
                    "leat_backup_schedule_failures",
                    "Consecutive failures of the scheduled backup, on the metadata leader; else 0.",
                ),
            ),
            backup_uploaded_bytes: counter("leat_backup_uploaded_bytes_total", "Bytes uploaded for restore points."),
            scrub_bytes: counter("leat_scrub_bytes_total", "Bytes of local logs that were read and verified."),
            scrub_passes: counter("leat_scrub_passes_total", "Completed passes of the scrubber over all local logs."),
            compactions: counter("leat_compactions_total", "Compaction passes completed."),
            compactions_failed: counter("leat_compactions_failed_total", "Compaction passes that failed."),
            compaction_bytes_in: counter("leat_compaction_bytes_in_total", "Log bytes processed by compaction."),
            compaction_bytes_out: counter("leat_compaction_bytes_out_total", "Log bytes retained by compaction."),
            remote_uploads: counter("leat_remote_uploads_total", "Chunks uploaded and committed."),
            remote_uploads_failed: counter(
                "leat_remote_uploads_failed_total",
                "Attempts to upload a chunk that failed.",
            ),
            remote_upload_bytes: counter("leat_remote_upload_bytes_total", "Bytes of uploaded and committed chunks."),
            remote_deletions: counter("leat_remote_deletions_total", "Chunks deleted from the object store."),
            remote_sweeps_failed: counter(
                "leat_remote_sweeps_failed_total",
                "Attempts to list and delete unreferenced chunks that failed.",
            ),
            registry,
        }
    }
}

/// Registers a metric. Panics if it is invalid: names and labels are constants, so it would fail on
/// every startup.
fn register<C: Collector + Clone + 'static>(registry: &Registry, result: prometheus::Result<C>) -> C {
    let registered = result.and_then(|metric| registry.register(Box::new(metric.clone())).map(|()| metric));
    registered.unwrap_or_else(|error| unreachable!("invalid or duplicate metric name: {error}"))
}

impl Metrics {
    /// Exports the result of a health check: the kind and the severity of each problem.
    pub fn set_health_problems(&self, problems: &[[String; 2]]) {
        let mut all = self.health_labels.lock();
        all.extend(problems.iter().cloned());
        for labels in all.iter() {
            let count = problems.iter().filter(|problem| *problem == labels).count();
            self.health_problems.with_label_values(&[labels[0].as_str(), labels[1].as_str()]).set(count as i64);
        }
    }

    /// Records a completed request and its latency.
    pub fn record_request(&self, api: ApiKey, latency: Duration) {
        if let Some(histogram) = usize::try_from(api as i16).ok().and_then(|key| self.request_latency_by_api.get(key)) {
            let create = || self.requests.with_label_values(&[api.name()]);
            histogram.get_or_init(create).observe(latency.as_secs_f64());
        }
    }

    /// Counts the errors in a response.
    pub fn record_errors(&self, api: ApiKey, response: &impl Message) {
        response.errors(&mut |error| {
            if error != ErrorCode::NONE {
                self.errors.with_label_values(&[api.name(), error.name()]).inc();
            }
        });
    }

    /// The metrics that the write threads update.
    pub fn disk_metrics(&self) -> leat_disk::Metrics {
        leat_disk::Metrics { syncs: self.syncs.clone(), checkpoints: self.checkpoints.clone() }
    }

    /// Collects all recorded metrics.
    pub fn gather(&self) -> Vec<prometheus::proto::MetricFamily> {
        self.registry.gather()
    }
}

/// Client traffic to and from a partition since startup.
#[derive(Debug, Default)]
pub struct Traffic {
    bytes_in: AtomicU64,
    records_in: AtomicU64,
    bytes_out: AtomicU64,
    records_out: AtomicU64,
}

impl Traffic {
    pub fn record_produce(&self, bytes: u64, records: u64) {
        self.bytes_in.fetch_add(bytes, Ordering::Relaxed);
        self.records_in.fetch_add(records, Ordering::Relaxed);
    }

    pub fn record_fetch(&self, bytes: u64, records: u64) {
        self.bytes_out.fetch_add(bytes, Ordering::Relaxed);
        self.records_out.fetch_add(records, Ordering::Relaxed);
    }

    /// Returns the counters in this order: bytes in, records in, bytes out, records out.
    pub fn read(&self) -> [u64; 4] {
        [&self.bytes_in, &self.records_in, &self.bytes_out, &self.records_out]
            .map(|count| count.load(Ordering::Relaxed))
    }
}
