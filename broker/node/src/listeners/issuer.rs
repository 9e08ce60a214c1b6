//! The issuer of OAUTHBEARER tokens and its signing keys (JWKS). Keys come from a file or a URL and
//! are fetched when an authentication needs them.

use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::header::{ACCEPT, CONNECTION};
use hyper::{Request, StatusCode, Uri};
use leat_http_client::{Connection, Origin, Proxy, Route};
use leat_security::oauth::{Bearer, KeySet, KeySetError, Token, TokenError, TokenValidator};
use leat_security::tls::Settings;
use tokio::sync::Mutex;
use tokio_rustls::TlsConnector;

use super::SaslConfigError;
use crate::clock::now_ms;

/// Why the issuer's JSON Web Key Set cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum JwksError {
    #[error("{url} is not a valid URL: {error}")]
    InvalidUrl { url: String, error: hyper::http::uri::InvalidUri },
    #[error("{url} is none of https://HOST/PATH, http://HOST/PATH and file:///PATH")]
    UnsupportedScheme { url: String },
    #[error("cannot connect to {route}: {error}")]
    Connect { route: String, error: std::io::Error },
    #[error("no response within {FETCH_TIMEOUT:?}")]
    Timeout,
    #[error("the issuer responded with {}", .status)]
    Status { status: StatusCode },
    #[error("{location}: {reason}")]
    WithLocation { location: String, reason: Box<JwksError> },
    #[error(transparent)]
    Transport(Box<dyn std::error::Error + Send + Sync>),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Tls(#[from] leat_security::tls::ConfigError),
    #[error(transparent)]
    KeySet(#[from] KeySetError),
}

impl JwksError {
    fn transport(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        JwksError::Transport(Box::new(error))
    }
}

/// Why a bearer token is rejected.
#[derive(Debug, thiserror::Error)]
pub enum BearerError {
    #[error("the issuer's keys could not be fetched yet")]
    NoKeys,
    #[error(transparent)]
    Token(#[from] TokenError),
}

/// Maximum size of a key set.
const KEY_SET_BYTES_MAX: usize = 1 << 20;
/// Timeout for a request to the issuer.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum time between fetches triggered by tokens with unknown keys.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The issuer whose tokens a listener accepts.
pub struct Issuer {
    validator: TokenValidator,
    source: KeySource,
    refresh_interval: Duration,
    retry_backoff_range: (Duration, Duration),
    cached: ArcSwap<CachedKeys>,
    schedule: Mutex<FetchSchedule>,
}

enum KeySource {
    File(PathBuf),
    Http { address: Uri, route: Box<Route>, tls: Option<TlsConnector> },
}

#[derive(Default)]
struct CachedKeys {
    keys: KeySet,
    fetched_at: Option<Instant>,
}

/// When the keys may next be fetched, and the backoff after a failure.
struct FetchSchedule {
    not_before: Instant,
    backoff: Duration,
}

impl Issuer {
    /// Reads the issuer's configuration; `value` looks up a configuration key. The error names the
    /// missing or invalid key.
    pub(super) fn new<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Result<Self, SaslConfigError> {
        let required = |key: &'static str, reason: &'static str| {
            let value = value(key).map(str::trim).filter(|value| !value.is_empty());
            value.ok_or(SaslConfigError::MissingKey { key, reason })
        };
        let config_duration =
            |key: &str| value(key).and_then(|ms| ms.parse().ok()).map_or(Duration::ZERO, Duration::from_millis);
        let key = "leat.oauthbearer.jwks.proxy.url";
        let proxy = value(key).map(str::trim).filter(|url| !url.is_empty()).map(|url| Proxy::parse(url, None));
        let proxy =
            proxy.transpose().map_err(|error| SaslConfigError::Jwks { key, reason: JwksError::transport(error) })?;
        let key = "sasl.oauthbearer.jwks.endpoint.url";
        let source = KeySource::parse(required(key, "the keys that sign tokens")?, proxy.as_ref())
            .map_err(|reason| SaslConfigError::Jwks { key, reason })?;
        let audiences = required("sasl.oauthbearer.expected.audience", "which tokens are for these brokers")?;
        let validator = TokenValidator {
            issuer: required("sasl.oauthbearer.expected.issuer", "whose tokens to accept")?.to_owned(),
            audiences: audiences.split(',').map(|name| name.trim().to_owned()).collect(),
            user_claim: value("sasl.oauthbearer.sub.claim.name").unwrap_or("sub").to_owned(),
            skew_s: value("sasl.oauthbearer.clock.skew.seconds").and_then(|skew| skew.parse().ok()).unwrap_or(0),
        };
        let retry_backoff_key = "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms";
        let retry_backoff_range = (
            config_duration(retry_backoff_key),
            config_duration("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
        );
        let cached = match &source {
            // Read the file now, so that a wrong path fails at startup.
            KeySource::File(path) => CachedKeys {
                keys: read(path).map_err(|reason| SaslConfigError::Jwks { key, reason })?,
                fetched_at: Some(Instant::now()),
            },
            KeySource::Http { .. } => CachedKeys::default(),
        };
        Ok(Self {
            validator,
            source,
            refresh_interval: config_duration("sasl.oauthbearer.jwks.endpoint.refresh.ms"),
            retry_backoff_range,
            cached: ArcSwap::from_pointee(cached),
            schedule: Mutex::new(FetchSchedule { not_before: Instant::now(), backoff: retry_backoff_range.0 }),
        })
    }

    /// Validates a token and returns the user that it authenticates. The error is meant for the
    /// broker's log.
    pub async fn validate(&self, token: &str) -> Result<Bearer, BearerError> {
        let token = Token::parse(token)?;
        self.refresh_keys(token.key_id()).await;
        let cached = self.cached.load();
        if cached.fetched_at.is_none() {
            return Err(BearerError::NoKeys);
        }
        Ok(self.validator.validate(&token, &cached.keys, now_ms())?)
    }

    /// Fetches the keys if they are stale or do not include `key_id`. Authentications that cannot
    /// proceed without them wait for the fetch in progress.
    async fn refresh_keys(&self, key_id: Option<&str>) {
        let has_key = self.cached.load().keys.contains(key_id);
        if has_key && !self.is_stale() {
            return;
        }
        let mut schedule = match has_key {
            true => match self.schedule.try_lock() {
                Ok(schedule) => schedule,
                Err(_) => return,
            },
            false => self.schedule.lock().await,
        };
        let is_already_refreshed = self.cached.load().keys.contains(key_id) && !self.is_stale();
        if is_already_refreshed || Instant::now() < schedule.not_before {
            return;
        }
        match self.source.fetch().await {
            Ok(keys) => {
                self.cached.store(Arc::new(CachedKeys { keys, fetched_at: Some(Instant::now()) }));
                *schedule = FetchSchedule {
                    not_before: Instant::now() + FETCH_INTERVAL_MIN,
                    backoff: self.retry_backoff_range.0,
                };
            }
            Err(problem) => {
                tracing::warn!(issuer = %self.validator.issuer, %problem, "could not fetch the keys that sign tokens");
                let not_before = Instant::now() + schedule.backoff;
                *schedule =
                    FetchSchedule { not_before, backoff: (schedule.backoff * 2).min(self.retry_backoff_range.1) };
            }
        }
    }

    fn is_stale(&self) -> bool {
        self.cached.load().fetched_at.is_none_or(|at| at.elapsed() >= self.refresh_interval)
    }
}

impl KeySource {
    fn parse(url: &str, proxy: Option<&Proxy>) -> Result<Self, JwksError> {
        if let Some(path) = url.strip_prefix("file:") {
            return Ok(Self::File(path.trim_start_matches("//").into()));
        }
        let address: Uri = url.parse().map_err(|error| JwksError::InvalidUrl { url: url.to_owned(), error })?;
        let origin = Origin::of(&address).ok_or_else(|| JwksError::UnsupportedScheme { url: url.to_owned() })?;
        let config = origin.is_tls.then(|| Settings::new(|_| None).and_then(|settings| settings.load()?.client()));
        let tls = config.transpose()?.map(TlsConnector::from);
        Ok(Self::Http { address, route: Box::new(Route::new(origin, proxy)), tls })
    }

    async fn fetch(&self) -> Result<KeySet, JwksError> {
        match self {
            Self::File(path) => {
                let path = path.clone();
                tokio::task::spawn_blocking(move || read(&path)).await.map_err(JwksError::transport)?
            }
            Self::Http { address, route, tls } => {
                let fetched = tokio::time::timeout(FETCH_TIMEOUT, fetch(address, route, tls.as_ref())).await;
                let fetched = fetched.unwrap_or(Err(JwksError::Timeout));
                let keys = fetched.and_then(|json| Ok(KeySet::parse(&json)?));
                keys.map_err(|reason| JwksError::WithLocation {
                    location: address.to_string(),
                    reason: Box::new(reason),
                })
            }
        }
    }
}

fn read(path: &PathBuf) -> Result<KeySet, JwksError> {
    let mut json = Vec::new();
    let read = File::open(path).and_then(|file| file.take(KEY_SET_BYTES_MAX as u64).read_to_end(&mut json));
    let keys = read.map_err(JwksError::from).and_then(|_| Ok(KeySet::parse(&json)?));
    keys.map_err(|reason| JwksError::WithLocation { location: path.display().to_string(), reason: Box::new(reason) })
}

async fn fetch(address: &Uri, route: &Route, tls: Option<&TlsConnector>) -> Result<Bytes, JwksError> {
    let connection = Connection::open(route, tls).await;
    let mut connection = connection.map_err(|error| JwksError::Connect { route: route.to_string(), error })?;
    let request = Request::get(address).header(ACCEPT, "application/json").header(CONNECTION, "close");
    let request = request.body(Empty::<Bytes>::new()).map_err(JwksError::transport)?;
    let response = connection.send(request).await.map_err(JwksError::transport)?;
    if response.status() != StatusCode::OK {
        return Err(JwksError::Status { status: response.status() });
    }
    let body = Limited::new(response.into_body(), KEY_SET_BYTES_MAX).collect().await;
    body.map(|body| body.to_bytes()).map_err(JwksError::Transport)
}

impl fmt::Debug for Issuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Issuer").field("validator", &self.validator).finish_non_exhaustive()
    }
}
