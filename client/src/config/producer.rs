//! The producer's properties.

use std::sync::Arc;
use std::time::Duration;

use leat_protocol::records::Compression;

use super::common::{CommonConfig, common_setters};
use super::plugin::Plugin;
use super::table::{any, table};
use super::value::Value;
use crate::producer::Partitioner;
use crate::trace::TraceContextSource;
use crate::{Error, TraceContext};

/// Which replicas must have a batch before the leader responds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// No response is sent, so a lost batch goes unnoticed.
    None,
    /// Only the leader.
    Leader,
    /// All in-sync replicas.
    All,
}

impl Acks {
    pub(crate) fn wire(self) -> i16 {
        match self {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        }
    }
}

impl Value for Acks {
    const EXPECTS: &'static str = "all, -1, 0 or 1";

    fn parse(text: &str) -> Option<Self> {
        Some(match text {
            "all" | "-1" => Acks::All,
            "0" => Acks::None,
            "1" => Acks::Leader,
            _ => return None,
        })
    }

    fn show(&self) -> String {
        match self {
            Acks::None => "0",
            Acks::Leader => "1",
            Acks::All => "all",
        }
        .to_owned()
    }
}

const DEFAULT_DELIVERY_TIMEOUT: Duration = Duration::from_millis(120_000);

table! {
    /// Builds a [`Producer`](crate::Producer).
    pub struct ProducerConfig with common: CommonConfig, partitioner: Option<Plugin<dyn Partitioner>>,
        trace_context_source: Option<Plugin<TraceContextSource>>, has_batch_size: bool;

    /// Which replicas must have a batch before it counts as delivered.
    "acks", acks: Acks = Acks::All, any, "";
    /// The size in bytes at which a partition's batch is closed and sent. If it is not set, the
    /// batches of a busy topic [grow](crate#producing) to at most 1 MB.
    "batch.size", batch_size [has_batch_size]: usize = 16_384, |v| *v <= 512 << 20, "a number of bytes from 0 to 536870912";
    /// How long a batch waits for more records before it is sent anyway.
    "linger.ms", linger: Duration = Duration::from_millis(5), any, "";
    /// The maximum bytes of records awaiting delivery. Further sends wait for buffer space.
    "buffer.memory", buffer_memory: usize = 32 << 20, |v| *v > 0, "a number of bytes of at least 1";
    /// How long a send may wait for metadata and buffer space.
    "max.block.ms", max_block: Duration = Duration::from_millis(60_000), any, "";
    /// The maximum size of a request and of a record, in bytes before compression.
    "max.request.size", max_request_size: usize = 1 << 20, |v| *v <= i32::MAX as usize, "a number of bytes up to 2147483647";
    /// How long a record may take from `send` to its acknowledgement, retries included.
    "delivery.timeout.ms", delivery_timeout: Duration = DEFAULT_DELIVERY_TIMEOUT, |v| !v.is_zero(), "a number of milliseconds of at least 1";
    /// The maximum number of retries per batch. Prefer `delivery.timeout.ms` to bound retries.
    "retries", retries: u32 = i32::MAX as u32, any, "";
    /// The maximum number of in-flight requests per broker.
    "max.in.flight.requests.per.connection", max_in_flight: usize = 5, |v| *v > 0, "a whole number of at least 1";
    /// Whether brokers discard duplicate batches caused by retries. Enabled by default, unless
    /// other settings conflict with it.
    "enable.idempotence", enable_idempotence: Option<bool> = None, any, "";
    /// The transactional id. A new producer with the same id fences the old one. Empty disables
    /// transactions.
    "transactional.id", transactional_id: String = String::new(), any, "";
    /// How long a transaction may be open before its coordinator aborts it.
    "transaction.timeout.ms", transaction_timeout: Duration = Duration::from_millis(60_000), |v| !v.is_zero() && v.as_millis() <= i32::MAX as u128, "1 to 2147483647";
    /// How batches are compressed.
    "compression.type", compression: Compression = Compression::None, any, "";
    /// The gzip level: 1 (fastest) to 9 (smallest), or -1 for the library's default.
    "compression.gzip.level", compression_gzip_level: i32 = -1, |v| (-1..=9).contains(v) && *v != 0, "-1, or 1 to 9";
    /// The lz4 level. Accepted for compatibility with Kafka; this encoder has only one level.
    "compression.lz4.level", compression_lz4_level: i32 = 9, |v| (1..=17).contains(v), "1 to 17";
    /// The zstd level.
    "compression.zstd.level", compression_zstd_level: i32 = 3, |v| (-131_072..=22).contains(v), "-131072 to 22";
    /// Metadata of a topic that has received no record for this long is no longer refreshed, until
    /// the next record.
    "metadata.max.idle.ms", metadata_max_idle: Duration = Duration::from_millis(300_000), |v| !v.is_zero(), "a number of milliseconds of at least 1";
    /// Whether keys are ignored when a partition is chosen.
    "partitioner.ignore.keys", partitioner_ignore_keys: bool = false, any, "";
    /// Whether records without a key prefer partitions with short queues.
    "partitioner.adaptive.partitioning.enable", partitioner_adaptive: bool = true, any, "";
    /// A partition whose broker has not accepted a batch for this long gets no records without a
    /// key; 0 disables this.
    "partitioner.availability.timeout.ms", partitioner_availability_timeout: Duration = Duration::ZERO, any, "";
}

common_setters!(ProducerConfig);

impl ProducerConfig {
    /// Makes the producer transactional under this id. Kafka's `transactional.id`.
    #[must_use]
    pub fn transactional(self, id: impl Into<String>) -> Self {
        self.transactional_id(id.into())
    }

    /// Sets a custom partitioner for records that have no explicit partition.
    ///
    /// ```
    /// # use leat_client::{Producer, ProducerRecord};
    /// // All records of a tenant, the first part of the key, go to one partition.
    /// let by_tenant = |record: &ProducerRecord, partitions: usize| {
    ///     let tenant = record.key.as_ref()?.split(|byte| *byte == b':').next()?;
    ///     Some(leat_client::partition_for_key(tenant, partitions))
    /// };
    /// let builder = Producer::builder().partitioner(by_tenant);
    /// ```
    #[must_use]
    pub fn partitioner(mut self, partitioner: impl Partitioner) -> Self {
        self.partitioner = Some(Plugin(Arc::new(partitioner)));
        self
    }

    /// Adds the W3C headers `traceparent` and `tracestate` to each record that has no
    /// `traceparent`. `source` returns the context to send, or `None` for no headers. It runs in
    /// the sending task, and gets the record's `send` span, or the current span if that is
    /// disabled. See [Tracing](crate#tracing).
    #[must_use]
    pub fn propagate_trace_context(
        mut self,
        source: impl Fn(&tracing::Span) -> Option<TraceContext> + Send + Sync + 'static,
    ) -> Self {
        self.trace_context_source = Some(Plugin(Arc::new(source)));
        self
    }

    /// Whether idempotence is enabled: as configured, or by default if the other settings allow it,
    /// as in Java.
    pub(crate) fn is_idempotent(&self) -> bool {
        let is_possible = self.acks == Acks::All && self.retries > 0 && self.max_in_flight <= 5;
        !self.transactional_id.is_empty() || self.enable_idempotence.unwrap_or(is_possible)
    }

    pub(crate) fn compression_level(&self) -> Option<i32> {
        match self.compression {
            Compression::Gzip if self.compression_gzip_level > 0 => Some(self.compression_gzip_level),
            Compression::Zstd => Some(self.compression_zstd_level),
            _ => None,
        }
    }

    /// Validates each property, then the constraints between properties.
    pub(crate) fn check(&mut self) -> Result<(), Error> {
        self.check_rows()?;
        let is_transactional = !self.transactional_id.is_empty();
        if is_transactional && self.enable_idempotence == Some(false) {
            return Err(Error::invalid_value("enable.idempotence", "false", "true, since there is a transactional.id"));
        }
        if self.enable_idempotence == Some(true) || is_transactional {
            if self.acks != Acks::All {
                return Err(Error::invalid_value("acks", &self.acks.show(), "all, since the producer is idempotent"));
            }
            if self.retries == 0 {
                return Err(Error::invalid_value("retries", "0", "at least 1, since the producer is idempotent"));
            }
            if self.max_in_flight > 5 {
                let key = "max.in.flight.requests.per.connection";
                let value = self.max_in_flight.to_string();
                return Err(Error::invalid_value(key, &value, "at most 5, since the producer is idempotent"));
            }
        }
        let minimum = self.linger + self.common.request_timeout;
        if self.delivery_timeout < minimum {
            // As in Java, only an explicitly set value is an error. The default is raised instead.
            if self.delivery_timeout != DEFAULT_DELIVERY_TIMEOUT {
                let value = self.delivery_timeout.show();
                let expected = "at least linger.ms + request.timeout.ms";
                return Err(Error::invalid_value("delivery.timeout.ms", &value, expected));
            }
            self.delivery_timeout = minimum;
        }
        Ok(())
    }
}
