//! Opens connections, with or without TLS, and keeps idle ones for reuse. Their number is bounded by
//! the number of concurrent requests.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use leat_http_client::{Origin, Proxy, Route};
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use super::upload::Upload;
use crate::backend::Attempt;
use crate::config::Dialer;
use crate::error::Failure;
use crate::{Error, Result};

/// S3 closes a connection after about 20 s without a request.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Outside a cloud, nothing responds at the address of the instance metadata service.
const METADATA_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Trusts the system's certificate authorities, and those in `ca_file`.
#[expect(deprecated, reason = "post-quantum key exchange needs AWS-LC; Leat has only the ring provider")]
pub(crate) fn tls_config(ca_file: Option<&str>) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    if let Some(path) = ca_file {
        let invalid = |problem: &dyn fmt::Display| Error::Config(format!("the option ca_file, {path}: {problem}"));
        for certificate in CertificateDer::pem_file_iter(path).map_err(|error| invalid(&error))? {
            // The parser's error can quote the file, which may be a key.
            let certificate = certificate.map_err(|_| invalid(&"it is not a PEM file"))?;
            roots.add(certificate).map_err(|error| invalid(&error))?;
        }
        if roots.is_empty() {
            return Err(invalid(&"it has no certificate in PEM format"));
        }
    }
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| Error::Config(error.to_string()))?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()))
}

pub(super) fn missing_credentials(origin: &Origin, cause: impl fmt::Display) -> Failure {
    Failure::Inaccessible(format!(
        "no credentials are configured, and the instance metadata service at {} provides none ({cause}); set the \
         provider's environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
         leat.remote.options",
        origin.host
    ))
}

type Connection = leat_http_client::Connection<Upload>;

struct IdleConnection {
    origin: Origin,
    connection: Connection,
    since: Instant,
}

pub(super) struct Pool {
    tls: TlsConnector,
    proxy: Option<Proxy>,
    dialer: Option<Dialer>,
    /// The most recently used one last.
    idle: Mutex<Vec<IdleConnection>>,
}

impl Pool {
    pub(super) fn new(tls: Arc<ClientConfig>, proxy: Option<Proxy>, dialer: Option<Dialer>) -> Self {
        Self { tls: tls.into(), proxy, dialer, idle: Mutex::default() }
    }

    /// Returns a connection that is ready for a request.
    pub(super) async fn take(&self, origin: &Origin, timeout: Duration) -> Attempt<Connection> {
        while let Some(mut connection) = self.take_idle(origin) {
            if let Ok(Ok(())) = tokio::time::timeout(timeout, connection.ready()).await {
                return Ok(connection);
            }
        }
        let limit = if origin.is_metadata_service() { METADATA_CONNECT_TIMEOUT } else { CONNECT_TIMEOUT };
        let route = Route::new(origin.clone(), self.proxy.as_ref());
        let connecting = async {
            let stream = match &self.dialer {
                Some(dialer) => dialer(origin.host.clone(), origin.port).await.map_err(io::Error::other)?,
                None => route.connect().await?,
            };
            Connection::over(stream, &route, Some(&self.tls)).await
        };
        let connected = tokio::time::timeout(timeout.min(limit), connecting).await;
        connected
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(|error| refused(origin, &route, &error))
    }

    fn take_idle(&self, origin: &Origin) -> Option<Connection> {
        let mut idle = self.idle.lock();
        idle.retain(|idle| idle.since.elapsed() < IDLE_TIME_MAX);
        let position = idle.iter().rposition(|idle| idle.origin == *origin)?;
        Some(idle.remove(position).connection)
    }

    pub(super) fn put_back(&self, origin: &Origin, connection: Connection) {
        self.idle.lock().push(IdleConnection { origin: origin.clone(), connection, since: Instant::now() });
    }

    /// Closes the idle connections to a server. Whatever broke one has likely broken them all.
    pub(super) fn discard(&self, origin: &Origin) {
        self.idle.lock().retain(|idle| idle.origin != *origin);
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}

fn refused(origin: &Origin, route: &Route, error: &io::Error) -> Failure {
    match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(_)) => Failure::Permanent(format!(
            "{origin} has an {error}; check the endpoint's host name, and for a private certificate authority set \
             the option ca_file or SSL_CERT_FILE"
        )),
        Some(_) => Failure::Permanent(format!("TLS with {origin} failed: {error}; if it has no TLS, use http://")),
        None if origin.is_metadata_service() => missing_credentials(origin, error),
        None => Failure::Transient(format!("cannot connect to {route}: {error}; check the endpoint and the network")),
    }
}
