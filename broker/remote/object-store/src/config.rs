//! Which store to use, and how to reach it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use leat_config::Config;
use leat_config::remote::{self, StoreUrl};
use tokio::net::TcpStream;

use crate::{Error, Result};

/// The default of `leat.remote.timeout.ms`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// The default of `leat.backup.retry.timeout.ms`.
const DEFAULT_JOB_RETRY_PERIOD: Duration = Duration::from_secs(600);

/// A validated store configuration. Credentials come from its options, or else from the provider's
/// usual environment variables.
#[derive(Clone)]
pub struct StoreConfig {
    /// Has no credentials.
    pub(crate) url: String,
    pub(crate) location: StoreUrl,
    pub(crate) endpoint: Option<String>,
    pub(crate) region: Option<String>,
    pub(crate) options: Vec<(String, String)>,
    pub(crate) timeout: Duration,
    pub(crate) job_retry_period: Duration,
    pub(crate) dialer: Option<Dialer>,
    pub(crate) ignores_environment: bool,
}

/// Connects to a host and a port, or returns why not.
pub(crate) type Dialer = Arc<dyn Fn(String, u16) -> Dialing + Send + Sync>;
type Dialing = BoxFuture<'static, std::result::Result<TcpStream, String>>;

impl StoreConfig {
    /// The arguments are the values of `leat.remote.url`, `leat.remote.endpoint` and
    /// `leat.remote.region`.
    pub fn new(url: &str, endpoint: Option<&str>, region: Option<&str>) -> Result<Self> {
        let location = url.parse().map_err(|problem| Error::Config(format!("the URL: {problem}")))?;
        if let Some(endpoint) = endpoint {
            remote::endpoint_host(endpoint).map_err(|problem| Error::Config(format!("the endpoint: {problem}")))?;
        }
        if region.is_some_and(|region| !region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))) {
            return Err(Error::Config("the region: write a name such as eu-west-1".to_owned()));
        }
        Ok(Self {
            url: url.trim_end_matches('/').to_owned(),
            location,
            endpoint: endpoint.map(str::to_owned),
            region: region.map(str::to_owned),
            options: Vec::new(),
            timeout: DEFAULT_TIMEOUT,
            job_retry_period: DEFAULT_JOB_RETRY_PERIOD,
            dialer: None,
            ignores_environment: false,
        })
    }

    /// The store of a broker; `None` if `leat.remote.url` is not set.
    pub fn from_config(config: &Config) -> Result<Option<Self>> {
        let Some(url) = &config.leat_remote_url else { return Ok(None) };
        let store = Self::new(url, config.leat_remote_endpoint.as_deref(), config.leat_remote_region.as_deref())?
            .with_options(config.leat_remote_options.as_deref().unwrap_or_default())?;
        let store = Self { job_retry_period: Duration::from_millis(config.leat_backup_retry_timeout_ms), ..store };
        Ok(Some(store.with_timeout(Duration::from_millis(config.leat_remote_timeout_ms))))
    }

    /// The store of Iceberg tables; `None` if `leat.iceberg.url` is not set.
    pub fn for_iceberg(config: &Config) -> Result<Option<Self>> {
        let Some(url) = &config.leat_iceberg_url else { return Ok(None) };
        let store = Self::new(url, config.leat_iceberg_endpoint.as_deref(), config.leat_iceberg_region.as_deref())?;
        store.with_options(config.leat_iceberg_options.as_deref().unwrap_or_default()).map(Some)
    }

    /// Replaces the options and the environment, which are for the broker's own stores.
    #[must_use]
    pub fn with_s3_key(mut self, id: &str, secret: &str, session_token: Option<&str>) -> Self {
        let options = [("aws_access_key_id", id), ("aws_secret_access_key", secret)].into_iter();
        let options = options.chain(session_token.map(|token| ("aws_session_token", token)));
        self.options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { ignores_environment: true, ..self }
    }

    /// Opens all connections with `dialer`, which can refuse an address.
    #[must_use]
    pub fn with_dialer(self, dialer: impl Fn(String, u16) -> Dialing + Send + Sync + 'static) -> Self {
        Self { dialer: Some(Arc::new(dialer)), ..self }
    }

    /// Sets the options, written as in `leat.remote.options`.
    pub fn with_options(mut self, options: &str) -> Result<Self> {
        self.options =
            remote::parse_options(options).map_err(|problem| Error::Config(format!("the options: {problem}")))?;
        Ok(self)
    }

    /// Sets how long a request may make no progress.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().rfind(|option| option.0 == name).map(|(_, value)| value.as_str())
    }

    /// An option, or else the environment variable of that name.
    pub(crate) fn option_or_variable(&self, name: &str) -> Option<String> {
        let variable = || environment().find(|variable| variable.0 == name).map(|(_, value)| value);
        self.option(name).map(str::to_owned).or_else(variable).filter(|value| !value.is_empty())
    }
}

/// The environment variables, with their names in lowercase like those of options.
pub(crate) fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.to_str()?.to_ascii_lowercase(), value.into_string().ok()?)))
}

impl fmt::Debug for StoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { url, endpoint, region, .. } = self;
        let mut output = f.debug_struct("StoreConfig");
        output.field("url", url).field("endpoint", endpoint).field("region", region).finish_non_exhaustive()
    }
}
