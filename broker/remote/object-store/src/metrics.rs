//! The store's metrics, by operation. Every attempt counts as a request.

use std::time::Duration;

use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, Opts};

/// From a small file in the page cache to a large upload over a slow link.
const LATENCY_BUCKETS: &[f64] = &[0.001, 0.005, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Put,
    Get,
    Head,
    List,
    Delete,
    Copy,
}

impl Operation {
    const ALL: [Self; 6] = [Self::Put, Self::Get, Self::Head, Self::List, Self::Delete, Self::Copy];

    fn label(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::Head => "head",
            Self::List => "list",
            Self::Delete => "delete",
            Self::Copy => "copy",
        }
    }

    /// The verb in error messages.
    pub(crate) fn verb(self) -> &'static str {
        match self {
            Self::Put => "write",
            Self::Get => "read",
            Self::Head => "look up",
            Self::List => "list",
            Self::Delete => "delete",
            Self::Copy => "copy",
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    requests: HistogramVec,
    errors: IntCounterVec,
    bytes: IntCounterVec,
}

impl Metrics {
    pub(crate) fn new() -> prometheus::Result<Self> {
        let counter = |name, help| IntCounterVec::new(Opts::new(name, help), &["operation"]);
        let requests = HistogramOpts::new(
            "leat_object_store_request_duration_seconds",
            "Duration of requests to the object store.",
        );
        let metrics = Self {
            requests: HistogramVec::new(requests.buckets(LATENCY_BUCKETS.to_vec()), &["operation"])?,
            errors: counter("leat_object_store_errors_total", "Failed requests, including those that were retried.")?,
            bytes: counter("leat_object_store_bytes_total", "Bytes written to and read from the object store.")?,
        };
        // A series that starts at zero lets `rate()` see its first increase.
        for operation in Operation::ALL {
            metrics.requests.with_label_values(&[operation.label()]);
            metrics.errors.with_label_values(&[operation.label()]);
        }
        metrics.add_bytes(Operation::Put, 0);
        metrics.add_bytes(Operation::Get, 0);
        Ok(metrics)
    }

    pub(crate) fn record(&self, operation: Operation, duration: Duration, has_failed: bool) {
        self.requests.with_label_values(&[operation.label()]).observe(duration.as_secs_f64());
        if has_failed {
            self.errors.with_label_values(&[operation.label()]).inc();
        }
    }

    pub(crate) fn add_bytes(&self, operation: Operation, bytes: usize) {
        self.bytes.with_label_values(&[operation.label()]).inc_by(bytes as u64);
    }

    pub(crate) fn gather(&self) -> Vec<MetricFamily> {
        [self.requests.collect(), self.errors.collect(), self.bytes.collect()].concat()
    }
}
