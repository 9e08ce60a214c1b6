//! The HTTP/1.1 client under the `object_store` crate, for the store and its credential services.
//!
//! It reads each response to its end, and turns failures into a [`Failure`]. So the per-byte work is
//! done here, and no error body, which can echo credentials, gets any further.

mod connection;
mod status;
mod upload;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, HeaderValue, USER_AGENT};
use hyper::{Method, Request, Response, StatusCode, Uri};
use leat_http_client::{Origin, Proxy};
use leat_storage::remote::Buffer;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::time::Instant;

use self::connection::Pool;
pub(crate) use self::connection::tls_config;
pub(crate) use self::status::UNAVAILABLE_CODES;
use self::upload::Upload;
use crate::backend::{self, Attempt, OBJECT_BYTES_MAX};
use crate::error::Failure;
use crate::executor::ATTEMPT_STARTED_AT;
use crate::provider::{CONTAINER_TOKEN, PROXY_URL};
use crate::{Error, StoreConfig};

/// The most that is allocated for a declared length. A larger body grows as it arrives.
const PREALLOCATION_BYTES_MAX: u64 = 72 << 20;

/// Clones share their connections.
#[derive(Clone)]
pub(crate) struct Client {
    pool: Arc<Pool>,
    /// How long a request may make no progress.
    timeout: Duration,
    /// For the credential service of a container, if it has no token file.
    container_token: Option<HeaderValue>,
    last_failure: Arc<Mutex<Option<FailedExchange>>>,
}

/// A request that got no response.
struct FailedExchange {
    method: Method,
    uri: Uri,
    ended_at: std::time::Instant,
    failure: Failure,
}

impl Client {
    pub(crate) fn new(tls: Arc<ClientConfig>, config: &StoreConfig) -> crate::Result<Self> {
        let proxy = config.option(PROXY_URL).map(|url| Proxy::parse(url, config.endpoint.as_deref())).transpose();
        let proxy = proxy.map_err(|error| Error::Config(format!("the option {PROXY_URL}: {error}")))?;
        let pool = Arc::new(Pool::new(tls, proxy, config.dialer.clone()));
        let token = config.option_or_variable(CONTAINER_TOKEN).map(|token| HeaderValue::from_str(token.trim()));
        let invalid = |_| Error::Config(format!("{CONTAINER_TOKEN} has a control character"));
        let container_token = token.transpose().map_err(invalid)?;
        Ok(Self { pool, timeout: config.timeout, container_token, last_failure: Arc::default() })
    }

    async fn execute(&self, mut request: HttpRequest) -> Attempt<Response<Bytes>> {
        if request.headers().get(AUTHORIZATION).is_some_and(HeaderValue::is_empty) {
            request.headers_mut().remove(AUTHORIZATION);
            request.headers_mut().extend(self.container_token.clone().map(|token| (AUTHORIZATION, token)));
        }
        let origin = Origin::of(request.uri())
            .ok_or_else(|| Failure::Permanent("an endpoint must start with https:// or http://".to_owned()))?;
        let kind = status::RequestKind::of(request.method(), request.uri());
        if let Some(failure) = self.concurrent_failure(&request) {
            return Err(failure);
        }
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let response = self.exchange(&origin, request).await.inspect_err(|failure| {
            self.pool.discard(&origin);
            let ended_at = std::time::Instant::now();
            *self.last_failure.lock() = Some(FailedExchange { method, uri, ended_at, failure: failure.clone() });
        })?;
        match status::failure(&origin, kind, &response) {
            Some(failure) => Err(failure),
            None if response.status() == StatusCode::NOT_FOUND => Ok(response.map(|_| Bytes::new())),
            None => Ok(response),
        }
    }

    /// The failure of the same request since the current attempt started. Attempts ask for credentials
    /// one at a time, so each would otherwise wait for the timeouts of all that are before it.
    fn concurrent_failure(&self, request: &HttpRequest) -> Option<Failure> {
        let started_at = ATTEMPT_STARTED_AT.try_with(|at| *at).ok()?;
        let last = self.last_failure.lock();
        let last = last.as_ref().filter(|last| last.ended_at > started_at)?;
        (last.method == request.method() && last.uri == *request.uri()).then(|| last.failure.clone())
    }

    async fn exchange(&self, origin: &Origin, request: HttpRequest) -> Attempt<Response<Bytes>> {
        let mut connection = self.pool.take(origin, self.timeout).await?;
        let progress_at = Arc::new(Mutex::new(Instant::now()));
        let mut sending = Box::pin(connection.send(prepare(request, progress_at.clone())));
        // An upload may take any time, as long as it advances.
        let deadline = || *progress_at.lock() + self.timeout;
        let response = loop {
            match tokio::time::timeout_at(deadline(), &mut sending).await {
                Ok(response) => break response.map_err(|error| interrupted(origin, &error))?,
                Err(_) if deadline() <= Instant::now() => return Err(self.timed_out(origin)),
                Err(_) => {}
            }
        };
        drop(sending);
        let (head, body) = response.into_parts();
        let body = self.read_body(origin, body).await?;
        self.pool.put_back(origin, connection);
        Ok(Response::from_parts(head, body))
    }

    /// Copies each byte once, from the connection's buffer to the result.
    async fn read_body(&self, origin: &Origin, mut body: Incoming) -> Attempt<Bytes> {
        let declared_bytes = body.size_hint().lower();
        if declared_bytes > OBJECT_BYTES_MAX {
            return Err(backend::too_large(declared_bytes));
        }
        let mut data = Buffer::with_capacity(declared_bytes.min(PREALLOCATION_BYTES_MAX) as usize);
        while let Some(frame) =
            tokio::time::timeout(self.timeout, body.frame()).await.map_err(|_| self.timed_out(origin))?
        {
            if let Some(bytes) = frame.map_err(|error| interrupted(origin, &error))?.data_ref() {
                let size = (data.len() + bytes.len()) as u64;
                if size > OBJECT_BYTES_MAX {
                    return Err(backend::too_large(size));
                }
                data.extend_from_slice(bytes);
            }
        }
        Ok(data.into())
    }

    fn timed_out(&self, origin: &Origin) -> Failure {
        Failure::Transient(format!(
            "{origin} did not respond within {} ms; check the store and the network, or raise leat.remote.timeout.ms",
            self.timeout.as_millis()
        ))
    }
}

/// Omits the last failure, whose URI can contain a token.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

fn prepare(request: HttpRequest, progress_at: Arc<Mutex<Instant>>) -> Request<Upload> {
    let (mut head, body) = request.into_parts();
    if head.method == Method::PUT || head.method == Method::POST {
        head.headers.entry(CONTENT_LENGTH).or_insert(body.content_length().into());
    }
    head.headers.entry(USER_AGENT).or_insert(HeaderValue::from_static(concat!("leat/", env!("CARGO_PKG_VERSION"))));
    Request::from_parts(head, Upload::new(body, progress_at))
}

fn interrupted(origin: &Origin, error: &hyper::Error) -> Failure {
    let cause = std::error::Error::source(error).map_or_else(String::new, |cause| format!(": {cause}"));
    Failure::Transient(format!("the connection to {origin} failed: {error}{cause}"))
}

#[async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        match self.execute(request).await {
            Ok(response) => Ok(response.map(Into::into)),
            Err(failure) => Err(HttpError::new(HttpErrorKind::Unknown, failure)),
        }
    }
}

impl HttpConnector for Client {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
