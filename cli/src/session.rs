//! Shared by all commands that talk to a broker: connection options, client construction, and the
//! runtime.

use std::future::Future;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use leat_client::sql::Sql;
use leat_client::{Admin, AdminConfig, Consumer, Producer, ProducerConfig};

use crate::probe;
use crate::terminal::error::{Error, Result};

/// Default broker address.
const BOOTSTRAP: &str = "127.0.0.1:9092";

/// Default request timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const SETUP_TIMEOUT_MIN: Duration = Duration::from_secs(3);

/// How long to retry an unknown topic: metadata of a new topic takes time to reach every broker.
const UNKNOWN_TOPIC_TIMEOUT: Duration = Duration::from_secs(1);
const UNKNOWN_TOPIC_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The clients that a command builds. `--property` accepts the properties of all of them.
pub(crate) trait Clients {
    /// Fails if none of the clients has the property, or if its value is invalid.
    fn check(key: &str, value: &str) -> Result<()>;
}

/// Declares a marker type that validates `--property` against the configs of `$client`.
macro_rules! clients {
    ($(#[$doc:meta])* $name:ident, $client:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug)]
        pub(crate) struct $name;

        impl Clients for $name {
            fn check(key: &str, value: &str) -> Result<()> {
                Ok($client::builder().set(key, value).map(drop)?)
            }
        }
    };
}

clients! {
    /// Admin clients only.
    AdminOnly, Admin
}
clients! {
    /// A producer and admin clients.
    WithProducer, Producer
}
clients! {
    /// A consumer and admin clients.
    WithConsumer, Consumer
}

/// Options of each command that talks to a broker.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct Connection<C: Clients = AdminOnly> {
    /// Brokers of the cluster. One reachable broker is enough to discover the others [default: from
    /// --command-config, else 127.0.0.1:9092]
    #[arg(short, long, value_name = "HOST:PORT,...", env = "LEAT_BOOTSTRAP_SERVER")]
    pub(crate) bootstrap_server: Option<String>,

    /// Read client properties from this file, as Kafka's tools do. `leat broker --secure` writes
    /// one
    #[arg(long, value_name = "FILE", env = "LEAT_COMMAND_CONFIG")]
    pub(crate) command_config: Option<PathBuf>,

    /// How long to wait for a broker [default: 1.5 for the first connection, 10 per request]
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub(crate) timeout: Option<Duration>,

    /// Set a client property, using its Kafka name. Can be repeated
    #[arg(short = 'X', long = "property", value_name = "KEY=VALUE", value_parser = key_value)]
    pub(crate) properties: Vec<(String, String)>,

    #[arg(skip)]
    pub(crate) clients: PhantomData<C>,
}

/// Creates a client builder from the options. `--property` overrides the command's settings, which
/// override the file.
macro_rules! builder {
    ($client:ident, $connection:expr, $settings:expr, $timeouts:expr) => {{
        let connection = $connection;
        let mut builder = $client::builder().bootstrap(BOOTSTRAP).client_id("leat");
        let setup_ms = connection.setup_timeout().as_millis().to_string();
        builder = builder.set("socket.connection.setup.timeout.ms", &setup_ms)?;
        if let Some(path) = &connection.command_config {
            builder = builder.properties_file(path)?;
        }
        if let Some(servers) = &connection.bootstrap_server {
            builder = builder.bootstrap(servers);
        }
        let settings: &[(&str, &str)] = $settings;
        for (key, value) in settings {
            builder = builder.set(key, value)?;
        }
        connection.check_properties()?;
        for (key, value) in connection.with_timeouts($timeouts) {
            // The other properties are for another client of the command.
            if builder.get(&key).is_some() {
                builder = builder.set(&key, &value)?;
            }
        }
        builder
    }};
}

/// Builds the client once a broker is reachable.
macro_rules! build {
    ($connection:expr, $builder:expr) => {{
        let builder = $builder;
        let get = |key| builder.get(key).unwrap_or_default();
        let uses_tls = get("security.protocol").ends_with("SSL");
        probe::check(&get("bootstrap.servers"), uses_tls, $connection.timeout).await?;
        Ok(builder.build().await?)
    }};
}

impl<C: Clients> Connection<C> {
    /// Whether the default broker address applies: neither `--bootstrap-server` nor
    /// `--command-config` is set.
    pub(crate) fn is_default(&self) -> bool {
        self.bootstrap_server.is_none() && self.command_config.is_none()
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }

    /// How long a connection may take. If its broker is paused, a request must have time left for another.
    fn setup_timeout(&self) -> Duration {
        (self.request_timeout() / 2).max(SETUP_TIMEOUT_MIN)
    }

    /// Builds the admin client's config from the options.
    pub(crate) fn admin_config(&self) -> Result<AdminConfig> {
        Ok(builder!(Admin, self, &[], &["default.api.timeout.ms", "request.timeout.ms"]))
    }

    /// Builds an admin client.
    pub(crate) async fn admin(&self) -> Result<Admin> {
        build!(self, self.admin_config()?)
    }

    /// Opens a SQL session on a broker's HTTP address.
    pub(crate) fn sql(&self, address: String) -> Result<Sql> {
        Ok(Sql::new(address).secured(&self.admin_config()?)?)
    }

    /// Fails if the cluster has no such topic.
    pub(crate) async fn check_topic(&self, name: &str) -> Result<()> {
        let admin = self.admin().await?;
        let deadline = Instant::now() + self.timeout.unwrap_or(UNKNOWN_TOPIC_TIMEOUT);
        loop {
            match admin.describe_topics(&[name]).await?.pop() {
                Some(Err(leat_client::Error::UnknownTopic(_))) if Instant::now() < deadline => {
                    tokio::time::sleep(UNKNOWN_TOPIC_RETRY_INTERVAL).await;
                }
                Some(Err(error)) => return Err(error.into()),
                _ => return Ok(()),
            }
        }
    }

    fn check_properties(&self) -> Result<()> {
        self.properties.iter().try_for_each(|(key, value)| C::check(key, value))
    }

    /// The properties to set: `--timeout` under each of `timeout_keys`, then the user's properties.
    fn with_timeouts(&self, timeout_keys: &[&str]) -> impl Iterator<Item = (String, String)> {
        let timeout = self.request_timeout().as_millis();
        let timeouts: Vec<_> = timeout_keys.iter().map(|&name| (name.to_owned(), timeout.to_string())).collect();
        timeouts.into_iter().chain(self.properties.iter().cloned())
    }
}

impl Connection<WithProducer> {
    /// Builds a producer's config. `--property` overrides `settings`.
    pub(crate) fn producer_config(&self, settings: &[(&str, &str)]) -> Result<ProducerConfig> {
        Ok(builder!(Producer, self, settings, &["default.api.timeout.ms", "max.block.ms", "request.timeout.ms"]))
    }

    /// Builds a producer. `--property` overrides `settings`.
    pub(crate) async fn producer(&self, settings: &[(&str, &str)]) -> Result<Producer> {
        build!(self, self.producer_config(settings)?)
    }
}

impl<C: Clients> Connection<C> {
    /// Builds a consumer that never resets its offset and never auto-creates a topic.
    pub(crate) async fn consumer(&self) -> Result<Consumer> {
        // The file may belong to an application whose group must not be affected.
        self.consumer_with(&[("auto.offset.reset", "none"), ("group.id", "")]).await
    }

    /// Builds a group consumer with manual commits. `auto_offset_reset` applies to partitions
    /// without a committed offset.
    pub(crate) async fn group_consumer(&self, group: &str, auto_offset_reset: &str) -> Result<Consumer> {
        self.consumer_with(&[
            ("group.id", group),
            ("auto.offset.reset", auto_offset_reset),
            ("enable.auto.commit", "false"),
        ])
        .await
    }

    pub(crate) async fn consumer_with(&self, settings: &[(&str, &str)]) -> Result<Consumer> {
        let settings = [&[("allow.auto.create.topics", "false")], settings].concat();
        build!(self, builder!(Consumer, self, &settings, &["default.api.timeout.ms", "request.timeout.ms"]))
    }
}

/// Parses `KEY=VALUE`; the value may be empty or contain `=`.
pub(crate) fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.to_owned())),
        _ => Err(format!("`{text}` is not KEY=VALUE")),
    }
}

fn seconds(text: &str) -> Result<Duration, String> {
    match text.parse() {
        Ok(seconds @ 0.001..=86_400.0) => Ok(Duration::from_secs_f64(seconds)),
        _ => Err("must be a number of seconds from 0.001 to 86400".into()),
    }
}

/// Runs a command's future to completion.
pub(crate) fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    run_on(&mut tokio::runtime::Builder::new_multi_thread(), future)
}

/// Like [`block_on`], without idle threads, for a command that mostly waits.
pub(crate) fn block_on_this_thread<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    run_on(tokio::runtime::Builder::new_current_thread().thread_keep_alive(Duration::ZERO), future)
}

fn run_on<T>(builder: &mut tokio::runtime::Builder, future: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime =
        builder.enable_all().build().map_err(|error| Error::Failed(format!("failed to start the runtime: {error}")))?;
    let result = runtime.block_on(future);
    // The command no longer needs any remaining tasks.
    runtime.shutdown_background();
    result
}

/// Runs blocking work, such as starting or stopping a broker, on the blocking pool.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let joined = tokio::task::spawn_blocking(work).await;
    joined.map_err(|join_error| Error::Failed(format!("a thread ended unexpectedly: {join_error}")))
}
