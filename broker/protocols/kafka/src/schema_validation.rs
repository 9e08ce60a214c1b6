//! Rejects a produced batch if the topic's schema validation does not accept all of its records.
//! It runs on the connection's validation queue, after the checks that every batch gets.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use leat_config::TopicConfig;
use leat_node::partition::Partition;
use leat_node::schema_validation::{CATCH_UP_TIMEOUT, RecordValidator, VALIDATION_TIMEOUT, Violation};
use leat_node::server::Server;
use leat_protocol::ErrorCode;
use leat_protocol::records::{self, BatchError};
use tokio::runtime::Handle;

use super::validation::{RECORD_ERRORS_MAX, Rejection, ValidatedBatch, with_decompression_limit};
use super::validation_queue::{Progress, Task};

/// The schema validation of one batch.
pub(super) struct SchemaCheck {
    server: Arc<Server>,
    partition: Arc<Partition>,
    config: Arc<TopicConfig>,
    /// The runtime of the connection's shard.
    runtime: Handle,
    /// It counts from the batch's arrival, so that the waits of queued batches do not add up.
    catch_up_deadline: Instant,
}

/// The invalid records, each with its index in the batch.
type Violations = Vec<(i32, Violation)>;

impl SchemaCheck {
    /// Must be called on the shard.
    pub(super) fn new(server: Arc<Server>, partition: Arc<Partition>, config: Arc<TopicConfig>) -> SchemaCheck {
        let catch_up_deadline = Instant::now() + CATCH_UP_TIMEOUT;
        SchemaCheck { server, partition, config, runtime: Handle::current(), catch_up_deadline }
    }

    /// Passes the batch or its rejection to `finish`. A schema may have been registered through
    /// another broker a moment ago, so one that is missing counts only after a catch-up.
    pub(super) fn run(
        self,
        batch: ValidatedBatch,
        finish: impl FnOnce(Result<ValidatedBatch, Rejection>) + Send + 'static,
    ) -> Progress {
        let violations = self.violations(&batch);
        if !violations.iter().flatten().any(|(_, violation)| violation.may_be_outdated()) {
            finish(violations.and_then(reject).map(|()| batch));
            return Progress::Done;
        }
        let runtime = self.runtime.clone();
        let resumption = Box::pin(async move {
            let synced = self.server.sync_image(self.catch_up_deadline.saturating_duration_since(Instant::now())).await;
            Box::new(move || {
                let synced = synced.map_err(|error| {
                    let reason = format!("a record's schema cannot be looked up: {}", error.message);
                    Rejection::new(ErrorCode::NOT_ENOUGH_REPLICAS, reason)
                });
                finish(synced.and_then(|()| self.violations(&batch)).and_then(reject).map(|()| batch));
                Progress::Done
            }) as Task
        });
        Progress::Suspended { runtime, resumption }
    }

    fn violations(&self, batch: &ValidatedBatch) -> Result<Violations, Rejection> {
        // Freezing the batch instead would copy it too, when the shard needs to patch its header.
        let batch = Bytes::copy_from_slice(&batch.batch);
        let check = || with_decompression_limit(&self.config, |bytes_max| self.check_records(&batch, bytes_max));
        // A panic on a pool thread would stop the broker, and the check changes nothing but a cache.
        let checked = catch_unwind(AssertUnwindSafe(check)).map_err(|_| {
            let reason = "schema validation has failed on this batch; see the broker's log".to_owned();
            Rejection::new(ErrorCode::UNKNOWN_SERVER_ERROR, reason)
        })?;
        checked?.ok_or_else(|| {
            let seconds = VALIDATION_TIMEOUT.as_secs();
            let reason = format!("the batch's records take more than {seconds} s to validate: send smaller batches");
            Rejection::new(ErrorCode::MESSAGE_TOO_LARGE, reason)
        })
    }

    /// `None` if it takes too long.
    fn check_records(&self, batch: &Bytes, bytes_max: usize) -> Result<Option<Violations>, BatchError> {
        let (records, image) = (records::records(batch, bytes_max)?, self.server.image());
        let mut validator =
            RecordValidator::new(image.schemas(), &self.server.schemas, &self.partition.topic, &self.config);
        let deadline = Instant::now() + VALIDATION_TIMEOUT;
        let mut violations = Vec::new();
        for (index, record) in (0..).zip(records.refs()) {
            if Instant::now() > deadline {
                return Ok((!violations.is_empty()).then_some(violations));
            }
            let record = record?;
            if let Err(violation) = validator.check(record.key, record.value, record.headers) {
                violations.push((index, violation));
                if violations.len() == RECORD_ERRORS_MAX {
                    break;
                }
            }
        }
        Ok(Some(violations))
    }
}

fn reject(violations: Violations) -> Result<(), Rejection> {
    if violations.is_empty() {
        return Ok(());
    }
    let describe =
        |(index, violation)| (index, format!("record {index} of the batch fails schema validation: {violation}"));
    Err(Rejection::listing(ErrorCode::INVALID_RECORD, violations.into_iter().map(describe).collect()))
}
