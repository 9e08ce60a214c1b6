//! Runs idempotent statements on any broker that is up, and retries transient failures.

use std::sync::Arc;

use serde_json::{Map, Value as Json};
use tokio::time::{Instant, sleep, timeout_at};

use super::session::SessionSource;
use crate::baseline::Baseline;
use crate::net::Backoff;
pub(super) use crate::sql::FailureKind;
use crate::sql::{Event, Sql};
use crate::{AdminConfig, Consumer, Error, IsolationLevel, OffsetReset};

/// What statements returned.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub(super) rows: Vec<Map<String, Json>>,
    pub(super) notices: Vec<String>,
}

#[derive(Debug)]
pub(super) struct StatementError {
    pub(super) kind: FailureKind,
    pub(super) error: Error,
}

// A `From` impl to or from `Error` would break type inference at `?` in existing programs.
impl StatementError {
    /// An error that occurred before or outside a statement.
    fn of_request(error: Error) -> Self {
        Self { kind: if error.is_retryable() { FailureKind::Retriable } else { FailureKind::Other }, error }
    }
}

#[derive(Debug, Clone)]
pub(super) struct Executor(Arc<SessionSource>);

impl Executor {
    pub(super) async fn connect(config: AdminConfig, fixed_address: Option<String>) -> Result<Executor, Error> {
        Ok(Executor(SessionSource::connect(config, fixed_address).await?))
    }

    /// Runs statements until they succeed or fail permanently, for at most
    /// `default.api.timeout.ms`.
    pub(super) async fn run(&self, statements: &str) -> Result<Output, StatementError> {
        self.run_guarded(statements, &[], &Baseline::default()).await
    }

    /// Like [`Self::run`], but fails once one of `topics` is newer than the baseline.
    pub(super) async fn run_guarded(
        &self,
        statements: &str,
        topics: &[&str],
        baseline: &Baseline,
    ) -> Result<Output, StatementError> {
        let limit = self.0.config.common.default_api_timeout;
        let deadline = Instant::now() + limit;
        let mut last_error = None;
        let attempts = async {
            let mut failures = 0;
            loop {
                let current = self.0.admin.listed_topics(topics).await;
                if let Err(error) = current.and_then(|current| baseline.check(statements, &current)) {
                    return Err(StatementError::of_request(error));
                }
                let result = self.0.run(|session| Self::run_once(session, statements)).await;
                match result.map_err(StatementError::of_request).flatten() {
                    Err(StatementError { kind: FailureKind::Retriable, error }) => last_error = Some(error),
                    result => return result,
                }
                self.0.start_health_check();
                failures += 1;
                self.back_off(failures).await;
            }
        };
        let result = timeout_at(deadline, attempts).await;
        result.unwrap_or_else(|_| Err(StatementError::of_request(Error::timeout("a SQL statement", limit, last_error))))
    }

    async fn run_once(mut session: Sql, statements: &str) -> Result<Output, StatementError> {
        let mut events = session.run(statements).await.map_err(StatementError::of_request)?;
        let (mut output, mut columns) = (Output::default(), Vec::new());
        loop {
            match events.next().await {
                Ok(Some(Event::Columns(new_columns))) => columns = new_columns,
                Ok(Some(Event::Row(values))) => {
                    output.rows.push(columns.iter().map(|column| column.name.clone()).zip(values).collect());
                }
                Ok(Some(Event::Notice(notice))) => output.notices.push(notice),
                Ok(Some(Event::Done(_))) => {}
                Ok(None) => return Ok(output),
                Err(error) => {
                    return Err(match events.failure_kind() {
                        Some(kind) => StatementError { kind, error },
                        None => StatementError::of_request(error),
                    });
                }
            }
        }
    }

    pub(super) async fn back_off(&self, failures: u32) {
        let common = &self.0.config.common;
        sleep(Backoff::new(common.retry_backoff, common.retry_backoff_max).after(failures)).await;
    }

    pub(super) async fn topic_exists(&self, topic: &str) -> Result<bool, Error> {
        match self.0.admin.describe_topics(&[topic]).await?.pop() {
            Some(Ok(_)) => Ok(true),
            Some(Err(Error::UnknownTopic(_))) | None => Ok(false),
            Some(Err(error)) => Err(error),
        }
    }

    /// A consumer without a group, with the same connection properties.
    pub(super) async fn consumer(&self) -> Result<Consumer, Error> {
        let mut config = Consumer::builder()
            .isolation_level(IsolationLevel::ReadCommitted)
            .auto_offset_reset(OffsetReset::Earliest)
            .allow_auto_create_topics(false);
        config.common = self.0.config.common.clone();
        config.fails_on_recreated_topic = true;
        config.build().await
    }
}
