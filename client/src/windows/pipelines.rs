//! Creates and deletes the pipelines of aggregations.

use serde_json::Value as Json;

use super::aggregation::Definition;
use super::executor::{Executor, FailureKind, StatementError};
use super::quote::identifier;
use super::statements::{Statements, TOPIC_SUFFIXES, source_name};
use super::table::WindowedTable;
use crate::baseline::Baseline;
use crate::{AdminConfig, Error};

/// How often to run a statement that may have failed because another client ran the same one.
const RACE_ATTEMPTS_MAX: u32 = 8;

/// How often to look for a topic, because a broker may not know yet that it was just deleted.
const TOPIC_CHECKS_MAX: u32 = 4;

/// Manages windowed aggregations in a Leat cluster. Cheap to clone.
///
/// ```no_run
/// # use leat_client::*;
/// # use leat_client::windows::*;
/// # async fn guide(definition: Definition<String, serde_json::Value>) -> Result<(), Error> {
/// let pipelines = Pipelines::connect(Admin::builder().bootstrap("localhost:9092")).await?;
/// let views = pipelines.create(&definition).await?;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct Pipelines {
    executor: Executor,
}

impl Pipelines {
    /// Connects to a cluster. Statements go to the HTTP listener of any broker that is up. Finding
    /// it needs the permissions of [`Sql::discover`](crate::sql::Sql::discover).
    ///
    /// # Errors
    /// A property is invalid, or no Leat broker with an HTTP listener is reachable.
    pub async fn connect(config: AdminConfig) -> Result<Pipelines, Error> {
        Ok(Pipelines { executor: Executor::connect(config, None).await? })
    }

    /// Like [`connect`](Self::connect), but always uses the HTTP listener at `host:port`, such as
    /// that of a load balancer.
    ///
    /// # Errors
    /// A property is invalid, or no broker is reachable.
    pub async fn connect_to(config: AdminConfig, http_address: impl Into<String>) -> Result<Pipelines, Error> {
        let address = http_address.into();
        let host_and_port = address.rsplit_once(':');
        if !host_and_port.is_some_and(|(host, port)| !host.contains('/') && port.parse::<u16>().is_ok()) {
            return Err(Error::Config(format!("the HTTP address {address:?} is invalid: it must be host:port")));
        }
        Ok(Pipelines { executor: Executor::connect(config, Some(address)).await? })
    }

    /// Starts a pipeline, which runs in the brokers until it is deleted. If the same pipeline
    /// exists, it is returned with its state, so every instance of an application can call this
    /// when it starts.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`] if the source topic does not exist. [`Error::Invalid`] if a pipeline
    /// with this name has a different definition, an unrelated topic has this name, or the broker
    /// rejects the definition.
    pub async fn create<K, V>(&self, definition: &Definition<K, V>) -> Result<WindowedTable<K, V>, Error> {
        self.create_statements(&definition.statements).await?;
        Ok(WindowedTable::new(self.executor.clone(), definition.statements.clone()))
    }

    /// Deletes a pipeline with its state, and the topics of its results, late records and rejected
    /// records. The source topic stays. Does nothing if no aggregation has this name.
    ///
    /// # Errors
    /// Another pipeline reads the results, or permission is denied.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        // A table without this stream was not created from a `Definition`.
        if self.stored_text("STREAM", &source_name(name)).await?.is_none() {
            return Ok(());
        }
        let (table, source) = (identifier(name), identifier(&source_name(name)));
        let statements = format!("DROP TABLE IF EXISTS {table} DELETE TOPIC; DROP STREAM IF EXISTS {source};");
        self.run_despite_races(&statements, &[name], &[FailureKind::NotFound]).await
    }

    async fn create_statements(&self, statements: &Statements) -> Result<(), Error> {
        let Statements { name, source_topic, create_source, create_table, .. } = statements;
        let source = source_name(name);
        let drop_source = format!("DROP STREAM IF EXISTS {};", identifier(&source));
        let different_definition = || {
            Error::Invalid(format!(
                "{name:?} already exists with a different definition: choose another output name, or delete the \
                 pipeline and its results with Pipelines::delete. `SHOW CREATE TABLE {}` shows it",
                identifier(name)
            ))
        };
        if let Some(stored) = self.stored_text("TABLE", name).await? {
            let is_same = stored == *create_table
                && self.stored_text("STREAM", &source).await?.is_some_and(|stored| stored == *create_source);
            return if is_same { Ok(()) } else { Err(different_definition()) };
        }
        // The statement would create a misspelled topic, and the pipeline would never see a record.
        if !self.executor.topic_exists(source_topic).await? {
            return Err(Error::UnknownTopic(source_topic.clone()));
        }
        for suffix in TOPIC_SUFFIXES {
            self.check_output_topic(name, &format!("{name}{suffix}")).await?;
        }
        if !self.ensure("STREAM", &source, create_source).await? {
            return Err(different_definition());
        }
        match self.ensure("TABLE", name, create_table).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(different_definition()),
            Err(error) if error.is_retryable() => Err(error),
            Err(error) => {
                // The stream would conflict with a corrected definition. The broker keeps it if a
                // pipeline reads it.
                _ = self.executor.run(&drop_source).await;
                Err(error)
            }
        }
    }

    /// Fails if one of a new pipeline's topics exists and is unrelated. The pipeline would write
    /// among its records, and [`delete`](Self::delete) would delete them all.
    async fn check_output_topic(&self, name: &str, topic: &str) -> Result<(), Error> {
        for attempt in 1..=TOPIC_CHECKS_MAX {
            // A pipeline's stream is created before its topic, and dropped after it.
            if !self.executor.topic_exists(topic).await?
                || self.stored_text("STREAM", &source_name(name)).await?.is_some()
            {
                return Ok(());
            }
            self.executor.back_off(attempt).await;
        }
        Err(Error::Invalid(format!(
            "the topic {topic:?} already exists, but the aggregation {name:?} needs a new one of that name: choose \
             another output name, or delete the topic"
        )))
    }

    /// Runs a `CREATE ... IF NOT EXISTS`, and returns whether the broker now has that statement
    /// under the name.
    async fn ensure(&self, kind: &str, name: &str, statement: &str) -> Result<bool, Error> {
        self.run_despite_races(statement, &[], &[FailureKind::Conflict, FailureKind::NotFound]).await?;
        Ok(self.stored_text(kind, name).await?.is_some_and(|stored| stored == statement))
    }

    /// Runs statements, and repeats them after the kinds of failure that another client causes by
    /// running the same ones concurrently.
    async fn run_despite_races(
        &self,
        statements: &str,
        deleted_topics: &[&str],
        race_kinds: &[FailureKind],
    ) -> Result<(), Error> {
        let (mut attempts, baseline) = (0, Baseline::default());
        loop {
            attempts += 1;
            match self.executor.run_guarded(statements, deleted_topics, &baseline).await {
                Err(failure) if race_kinds.contains(&failure.kind) && attempts < RACE_ATTEMPTS_MAX => {
                    self.executor.back_off(attempts).await;
                }
                result => return result.map(drop).map_err(|failure| failure.error),
            }
        }
    }

    /// The statement that created a stream or table, if one has this name.
    async fn stored_text(&self, kind: &str, name: &str) -> Result<Option<String>, Error> {
        match self.executor.run(&format!("SHOW CREATE {kind} {};", identifier(name))).await {
            Ok(output) => {
                let text = output.rows.first().and_then(|row| row.get("statement")).and_then(Json::as_str);
                Ok(text.map(str::to_owned))
            }
            Err(StatementError { kind: FailureKind::NotFound, .. }) => Ok(None),
            Err(failure) => Err(failure.error),
        }
    }
}
