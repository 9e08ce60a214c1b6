//! Opens connections, with or without TLS, and keeps idle ones for reuse. Their number is bounded by
//! the number of concurrent requests.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use hyper::Uri;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::proxy::Proxy;
use super::upload::Upload;
use crate::backend::Attempt;
use crate::error::Failure;
use crate::executor::AbortOnDrop;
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

/// The part of a URL that selects a server. It has no credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) is_tls: bool,
    /// An IPv6 address is in brackets.
    pub(super) host: String,
    pub(super) port: u16,
}

impl Origin {
    pub(super) fn of(uri: &Uri) -> Attempt<Self> {
        let (Some(scheme @ ("http" | "https")), Some(host)) = (uri.scheme_str(), uri.host()) else {
            return Err(Failure::Permanent("an endpoint must start with https:// or http://".to_owned()));
        };
        let is_tls = scheme == "https";
        Ok(Self { is_tls, host: host.to_owned(), port: uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 }) })
    }

    /// Whether this is where a cloud provides credentials, which is tried if none are configured.
    pub(super) fn is_metadata_service(&self) -> bool {
        self.host.starts_with("169.254.")
            || self.host.starts_with("[fd00:ec2:")
            || self.host == "metadata.google.internal"
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.bare_host().parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }

    fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    pub(super) fn missing_credentials(&self, cause: impl fmt::Display) -> Failure {
        Failure::Inaccessible(format!(
            "no credentials are configured, and the instance metadata service at {} provides none ({cause}); set the \
             provider's environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
             leat.remote.options",
            self.host
        ))
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}", if self.is_tls { "https" } else { "http" }, self.host, self.port)
    }
}

/// Closed when it is dropped, also in the middle of a request.
pub(super) struct Connection {
    pub(super) sender: SendRequest<Upload>,
    _task: AbortOnDrop<hyper::Result<()>>,
}

struct IdleConnection {
    origin: Origin,
    connection: Connection,
    since: Instant,
}

pub(super) struct Pool {
    tls: TlsConnector,
    proxy: Option<Proxy>,
    /// The most recently used one last.
    idle: Mutex<Vec<IdleConnection>>,
}

impl Pool {
    pub(super) fn new(tls: Arc<ClientConfig>, proxy: Option<Proxy>) -> Self {
        Self { tls: tls.into(), proxy, idle: Mutex::default() }
    }

    pub(super) fn proxy_for(&self, origin: &Origin) -> Option<&Proxy> {
        self.proxy.as_ref().filter(|proxy| proxy.serves(origin))
    }

    /// Returns a connection that is ready for a request.
    pub(super) async fn take(&self, origin: &Origin, timeout: Duration) -> Attempt<Connection> {
        while let Some(mut connection) = self.take_idle(origin) {
            if let Ok(Ok(())) = tokio::time::timeout(timeout, connection.sender.ready()).await {
                return Ok(connection);
            }
        }
        let limit = if origin.is_metadata_service() { METADATA_CONNECT_TIMEOUT } else { CONNECT_TIMEOUT };
        let connected = tokio::time::timeout(timeout.min(limit), self.connect(origin)).await;
        connected
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(|error| refused(origin, self.proxy_for(origin), &error))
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

    async fn connect(&self, origin: &Origin) -> io::Result<Connection> {
        let proxy = self.proxy_for(origin);
        let server = proxy.map_or(origin, |proxy| &proxy.origin);
        let mut stream = TcpStream::connect((server.bare_host(), server.port)).await?;
        stream.set_nodelay(true)?;
        if !origin.is_tls {
            return handshake(stream).await;
        }
        if let Some(proxy) = proxy {
            proxy.open_tunnel(&mut stream, origin).await?;
        }
        let name = ServerName::try_from(origin.bare_host().to_owned()).map_err(io::Error::other)?;
        handshake(self.tls.connect(name, stream).await?).await
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}

async fn handshake(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> io::Result<Connection> {
    let (mut sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    let task = AbortOnDrop(tokio::spawn(driver));
    sender.ready().await.map_err(io::Error::other)?;
    Ok(Connection { sender, _task: task })
}

fn refused(origin: &Origin, proxy: Option<&Proxy>, error: &io::Error) -> Failure {
    let route = proxy.map(|proxy| format!(" through the proxy {}", proxy.origin)).unwrap_or_default();
    match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(_)) => Failure::Permanent(format!(
            "{origin} has an {error}; check the endpoint's host name, and for a private certificate authority set \
             the option ca_file or SSL_CERT_FILE"
        )),
        Some(_) => Failure::Permanent(format!("TLS with {origin} failed: {error}; if it has no TLS, use http://")),
        None if origin.is_metadata_service() => origin.missing_credentials(error),
        None => Failure::Transient(format!(
            "cannot connect to {origin}{route}: {error}; check the endpoint and the network"
        )),
    }
}
