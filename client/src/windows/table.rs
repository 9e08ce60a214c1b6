//! A running aggregation: lookups by key, and streams of results.

use std::fmt::Write as _;
use std::marker::PhantomData;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::executor::Executor;
use super::field::Literal;
use super::quote::{identifier, literal, timestamp};
use super::results::{Results, Tombstones, Windowed, decode_record, decode_row};
use super::statements::{Statements, source_name};
use crate::{ConsumerRecord, Error, Start};

const DEFAULT_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// What has happened to the records of the source topic since the pipeline was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct RecordCounts {
    /// Records that count in at least one window.
    pub applied: u64,
    /// Records whose windows had all closed. They are in the topic `<name>-late`.
    pub late: u64,
    /// Records that failed the filter, or had a null key field.
    pub filtered: u64,
    /// Records that were not JSON, had a field that cannot be converted to its type, or had no
    /// valid event time. They are in the topic `<name>-rejected`, with the reason in the header
    /// `leat.reason`.
    pub rejected: u64,
}

/// The results of a pipeline, with keys of type `K` and values of type `V`. Cheap to clone.
/// Dropping it does not stop the pipeline.
#[derive(Debug)]
pub struct WindowedTable<K, V> {
    executor: Executor,
    statements: Arc<Statements>,
    catch_up_timeout: Duration,
    result_types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Clone for WindowedTable<K, V> {
    fn clone(&self) -> Self {
        Self { executor: self.executor.clone(), statements: self.statements.clone(), ..*self }
    }
}

impl<K, V> WindowedTable<K, V> {
    pub(super) fn new(executor: Executor, statements: Statements) -> Self {
        let statements = Arc::new(statements);
        Self { executor, statements, catch_up_timeout: DEFAULT_CATCH_UP_TIMEOUT, result_types: PhantomData }
    }

    /// The name of the pipeline, and of the topic of its results.
    pub fn name(&self) -> &str {
        &self.statements.name
    }

    /// How long a lookup waits until the pipeline has processed all records that were acknowledged
    /// before it; ten seconds by default. With zero, lookups return the results so far.
    /// `default.api.timeout.ms` also limits the wait.
    #[must_use]
    pub fn catch_up_timeout(mut self, timeout: Duration) -> Self {
        self.catch_up_timeout = timeout;
        self
    }

    /// Moves the watermark to `timestamp_ms`, which closes the windows that end by then, grace
    /// period included. Use it at the end of a backfill.
    ///
    /// This cannot be undone: it is an entry in the source topic's log. It applies to every pipeline
    /// that reads the topic, also to those created later, and records of the closed windows are
    /// late from then on. So never pass a time in the future if more records will follow.
    ///
    /// # Errors
    /// Permission is denied, or no broker responds within `default.api.timeout.ms`.
    pub async fn advance(&self, timestamp_ms: i64) -> Result<(), Error> {
        let source = identifier(&source_name(self.name()));
        self.query(&format!("ADVANCE {source} TO {};", timestamp(timestamp_ms)?)).await.map(drop)
    }

    /// Counts the source records by outcome. Check it if results are missing: a misspelled key
    /// field filters out every record.
    ///
    /// # Errors
    /// Same as [`get`](Self::get).
    pub async fn record_counts(&self) -> Result<RecordCounts, Error> {
        let (table, counts) = (identifier(self.name()), identifier(&format!("{}$counts", self.name())));
        // The first query returns nothing, but waits for the pipeline.
        let query = format!(
            "SELECT * FROM {table} LIMIT 0; SELECT applied, late, filtered, rejected FROM {counts} WHERE stage = 'source';"
        );
        let mut total = RecordCounts::default();
        for row in self.query(&query).await? {
            let partition: RecordCounts =
                serde_json::from_value(Json::Object(row)).map_err(|error| Error::corrupt(&counts, error))?;
            total.applied += partition.applied;
            total.late += partition.late;
            total.filtered += partition.filtered;
            total.rejected += partition.rejected;
        }
        Ok(total)
    }

    /// Runs statements once the pipeline has caught up.
    async fn query(&self, statements: &str) -> Result<Vec<serde_json::Map<String, Json>>, Error> {
        let wait_ms = u32::try_from(self.catch_up_timeout.as_millis()).unwrap_or(u32::MAX);
        let output = self
            .executor
            .run(&format!("SET 'wait' = '{wait_ms} ms'; {statements}"))
            .await
            .map_err(|failure| failure.error)?;
        // The only notice of these statements reports that the wait timed out.
        match output.notices.into_iter().next() {
            Some(notice) => {
                let what = format!("waiting for the pipeline {}", self.name());
                Err(Error::timeout(what, self.catch_up_timeout, Some(Error::invalid(notice))))
            }
            None => Ok(output.rows),
        }
    }
}

impl<K: Serialize + DeserializeOwned, V: DeserializeOwned> WindowedTable<K, V> {
    /// Returns the current result of each window of a key, ordered by start. With
    /// [`Emit::Final`](super::Emit::Final), a window has a result only once it has closed.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # use leat_client::windows::*;
    /// # async fn guide(views: WindowedTable<String, serde_json::Value>) -> Result<(), Error> {
    /// for window in views.get("home").await? {
    ///     println!("{}: {}", window.start_ms, window.value);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Timeout`] if the pipeline is paused or stopped, or does not catch up within
    /// [`catch_up_timeout`](Self::catch_up_timeout). [`Error::Invalid`] if a result does not fit
    /// `V`.
    pub async fn get(&self, key: impl Into<K>) -> Result<Vec<Windowed<K, V>>, Error> {
        self.get_range(key, ..).await
    }

    /// Like [`get`](Self::get), for the windows whose start is in a range of milliseconds since the
    /// Unix epoch.
    ///
    /// # Errors
    /// Same as [`get`](Self::get).
    pub async fn get_range(
        &self,
        key: impl Into<K>,
        starts_ms: impl RangeBounds<i64>,
    ) -> Result<Vec<Windowed<K, V>>, Error> {
        let key = serde_json::to_value(key.into()).map_err(|error| Error::invalid(error.to_string()))?;
        let query = lookup(&self.statements, key, starts_ms.start_bound().cloned(), starts_ms.end_bound().cloned())?;
        let rows = self.query(&query).await?.into_iter();
        let mut results = rows.map(|row| decode_row(&self.statements, row)).collect::<Result<Vec<_>, _>>()?;
        results.sort_by_key(|result| (result.start_ms, result.end_ms));
        Ok(results)
    }

    /// Streams the results from the output topic, from `start` on. Those of one key are in order.
    /// Unless the aggregation has [`Emit::Final`](super::Emit::Final), a later result for a window
    /// and key replaces the earlier one.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # use leat_client::windows::*;
    /// # async fn guide(views: WindowedTable<String, serde_json::Value>) -> Result<(), Error> {
    /// let results = views.results(Start::Latest).await?;
    /// println!("{:?}", results.recv().await?);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Invalid`] for session windows without `Emit::Final`, whose results are retracted
    /// when sessions merge; use [`changes`](Self::changes).
    pub async fn results(&self, start: Start) -> Result<Results<K, V>, Error> {
        if self.statements.retracts_results {
            return Err(Error::Invalid(format!(
                "{:?} retracts results when sessions merge: read it with `changes`, or use Emit::Final",
                self.name()
            )));
        }
        Results::open(&self.executor, &self.statements, start, Tombstones::Skip).await
    }

    /// Like [`results`](Self::results), but also reports deleted results, with the value `None`:
    /// sessions that were merged into another, and windows whose retention has expired.
    ///
    /// # Errors
    /// The output topic cannot be read.
    pub async fn changes(&self, start: Start) -> Result<Results<K, Option<V>>, Error> {
        Results::open(&self.executor, &self.statements, start, Tombstones::Report).await
    }

    /// Decodes a record of the output topic as [`changes`](Self::changes) does. With this, a
    /// [`Consumer`](crate::Consumer) in a group can share the results and commit its position.
    ///
    /// # Errors
    /// [`Error::Deserialize`] if the record is not a result, or does not fit `K` and `V`.
    pub fn decode(&self, record: &ConsumerRecord) -> Result<Windowed<K, Option<V>>, Error> {
        decode_record(&self.statements, record)
    }
}

/// The pull query for the windows of a key. `key` is one value, or an array for a tuple.
fn lookup(statements: &Statements, key: Json, from: Bound<i64>, to: Bound<i64>) -> Result<String, Error> {
    let values = match key {
        Json::Array(values) => values,
        value => vec![value],
    };
    let mut query = format!("SELECT * FROM {} WHERE true", identifier(&statements.name));
    for (name, value) in statements.key_names.iter().zip(values) {
        let value = match value {
            Json::Bool(value) => Literal::Boolean(value),
            Json::String(text) => Literal::String(text),
            other => Literal::Integer(other.as_i64().ok_or_else(|| Error::Invalid(format!("{other} is not a key")))?),
        };
        _ = write!(query, " AND {} = {}", identifier(name), literal(&value)?);
    }
    for (bound, operator) in [(from, '>'), (to, '<')] {
        match bound {
            Bound::Included(ms) => _ = write!(query, " AND window_start {operator}= {ms}"),
            Bound::Excluded(ms) => _ = write!(query, " AND window_start {operator} {ms}"),
            Bound::Unbounded => {}
        }
    }
    Ok(query + ";")
}
