//! Results of an aggregation, decoded from rows and from the records of its output topic.

use std::marker::PhantomData;
use std::sync::Arc;

use futures_util::{Stream, stream};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json};

use super::executor::Executor;
use super::statements::Statements;
use crate::{Consumer, ConsumerRecord, Error, RecordField, Start};

/// The result of one window and key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Windowed<K, V> {
    pub key: K,
    /// The window's start, in milliseconds since the Unix epoch.
    pub start_ms: i64,
    /// The window's end, which is exclusive. For a session, it is the time of its last record.
    pub end_ms: i64,
    pub value: V,
}

/// What to do with a record that deletes a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tombstones {
    Skip,
    /// Deserialize the value from null.
    Report,
}

/// Reads the results of a pipeline from its output topic.
#[derive(Debug)]
pub struct Results<K, V> {
    consumer: Consumer,
    statements: Arc<Statements>,
    tombstones: Tombstones,
    result_types: PhantomData<fn() -> (K, V)>,
}

impl<K: DeserializeOwned, V: DeserializeOwned> Results<K, V> {
    pub(super) async fn open(
        executor: &Executor,
        statements: &Arc<Statements>,
        start: Start,
        tombstones: Tombstones,
    ) -> Result<Self, Error> {
        let consumer = executor.consumer().await?;
        let partitions = consumer.partitions(&statements.name).await?;
        consumer.assign(&partitions).await?;
        consumer.seek_all(start).await?;
        // Resolve the start now, so that `Start::Latest` misses no result that follows this call.
        for partition in &partitions {
            consumer.position(partition).await?;
        }
        Ok(Self { consumer, statements: statements.clone(), tombstones, result_types: PhantomData })
    }

    /// Waits for the next result. Cancel safe: dropping the future loses none.
    ///
    /// # Errors
    /// Same as [`Consumer::recv`], plus [`Error::Deserialize`] if a result does not fit `K` and
    /// `V`. The next call continues after that result. Once the pipeline has been deleted and
    /// created again, every call fails with [`Error::Invalid`].
    pub async fn recv(&self) -> Result<Windowed<K, V>, Error> {
        loop {
            let record = self.consumer.recv().await?;
            if record.value.is_some() || self.tombstones == Tombstones::Report {
                return decode_record(&self.statements, &record);
            }
        }
    }

    /// Returns the results as an endless stream. An error does not end it; see
    /// [`recv`](Self::recv).
    pub fn stream(&self) -> impl Stream<Item = Result<Windowed<K, V>, Error>> + Send + Unpin + '_ {
        Box::pin(stream::unfold((), move |()| async move { Some((self.recv().await, ())) }))
    }
}

pub(super) fn decode_record<K: DeserializeOwned, V: DeserializeOwned>(
    statements: &Statements,
    record: &ConsumerRecord,
) -> Result<Windowed<K, V>, Error> {
    let key = serde_json::from_slice(record.key.as_deref().unwrap_or_default()).map_err(in_key);
    let value = record.value.as_deref().map_or(Ok(Json::Null), serde_json::from_slice).map_err(in_value);
    key.and_then(|key| decode(statements, key, value?)).map_err(|(field, error)| Error::Deserialize {
        topic: record.topic.to_string(),
        partition: record.partition,
        offset: record.offset,
        field,
        reason: error.to_string(),
    })
}

pub(super) fn decode_row<K: DeserializeOwned, V: DeserializeOwned>(
    statements: &Statements,
    mut row: Map<String, Json>,
) -> Result<Windowed<K, V>, Error> {
    let value = statements.aggregate_names.iter().filter_map(|name| row.remove_entry(name)).collect();
    decode(statements, row, Json::Object(value)).map_err(|(field, error)| {
        Error::Invalid(format!("cannot deserialize the {field} of a result of {}: {error}", statements.name))
    })
}

type DecodeError = (RecordField, serde_json::Error);

fn in_key(error: serde_json::Error) -> DecodeError {
    (RecordField::Key, error)
}

fn in_value(error: serde_json::Error) -> DecodeError {
    (RecordField::Value, error)
}

/// `key_fields` has the fields of the key and the bounds of the window.
fn decode<K: DeserializeOwned, V: DeserializeOwned>(
    statements: &Statements,
    mut key_fields: Map<String, Json>,
    value: Json,
) -> Result<Windowed<K, V>, DecodeError> {
    let mut take = |name: &str| key_fields.remove(name).unwrap_or_default();
    let key = match statements.key_names.as_slice() {
        [] => Json::Null,
        [name] => take(name),
        names => names.iter().map(|name| take(name)).collect(),
    };
    Ok(Windowed {
        key: serde_json::from_value(key).map_err(in_key)?,
        start_ms: serde_json::from_value(take("window_start")).map_err(in_key)?,
        end_ms: serde_json::from_value(take("window_end")).map_err(in_key)?,
        value: serde_json::from_value(value).map_err(in_value)?,
    })
}
