//! Sends requests on one connection, one at a time.

use std::io;

use hyper::body::{Body, Incoming};
use hyper::client::conn::http1;
use hyper::header::{HOST, HeaderValue};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;
#[cfg(feature = "tls")]
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

use crate::Route;

/// Dropping it closes the socket, which ends the body of a response. `B` is the body of its requests.
#[derive(Debug)]
pub struct Connection<B> {
    sender: http1::SendRequest<B>,
    task: JoinSet<hyper::Result<()>>,
    /// Set if a proxy reads and forwards the requests. It never is in a tunnel.
    forwarding: Option<Route>,
}

impl<B> Connection<B>
where
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    /// Connects along `route`. A server with TLS requires `tls`.
    #[cfg(feature = "tls")]
    pub async fn open(route: &Route, tls: Option<&TlsConnector>) -> io::Result<Self> {
        Self::over(route.connect().await?, route, tls).await
    }

    /// Like [`Connection::open`], on a stream that the caller has connected along `route`.
    #[cfg(feature = "tls")]
    pub async fn over(stream: tokio::net::TcpStream, route: &Route, tls: Option<&TlsConnector>) -> io::Result<Self> {
        if !route.origin.is_tls {
            return Self::handshake(stream, Some(route)).await;
        }
        let tls = tls.ok_or_else(|| io::Error::other("TLS is not configured"))?;
        let name = ServerName::try_from(route.origin.bare_host().to_owned()).map_err(io::Error::other)?;
        let stream = tls.connect(name, stream).await?;
        Self::handshake(stream, Some(route)).await
    }

    /// Starts HTTP on a stream that the caller has connected, along `route` if any, and secured.
    pub async fn handshake(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        route: Option<&Route>,
    ) -> io::Result<Self> {
        let (sender, driver) = http1::handshake::<_, B>(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        let mut task = JoinSet::new();
        task.spawn(driver);
        let forwarding = route.filter(|route| route.is_proxied() && !route.origin.is_tls).cloned();
        Ok(Self { sender, task, forwarding })
    }

    /// Waits until a request can be sent. Fails if the connection is closed.
    pub async fn ready(&mut self) -> hyper::Result<()> {
        self.sender.ready().await
    }

    /// Sends a request, which has an absolute URI or a `Host` header, and waits for the head of its response.
    pub async fn send(&mut self, mut request: Request<B>) -> hyper::Result<Response<Incoming>> {
        self.set_target(&mut request);
        let sent = match self.ready().await {
            Ok(()) => self.sender.send_request(request).await,
            Err(error) => Err(error),
        };
        match sent {
            // If the connection fails before the request is sent, only its task has the cause.
            Err(error) if error.is_canceled() || error.is_closed() => {
                Err(self.task.join_next().await.and_then(Result::ok).and_then(Result::err).unwrap_or(error))
            }
            sent => sent,
        }
    }

    /// A server expects a path, and a proxy an absolute URI (RFC 9112, section 3.2).
    fn set_target(&self, request: &mut Request<B>) {
        let uri = request.uri().clone();
        // A user and password in the URI are never sent (RFC 9110, section 4.2.4).
        let host = uri.authority().and_then(|authority| authority.as_str().rsplit('@').next());
        if let Some(host) = host.and_then(|host| HeaderValue::from_str(host).ok()) {
            request.headers_mut().entry(HOST).or_insert(host);
        }
        let mut target = uri.path_and_query().map_or_else(|| "/".to_owned(), ToString::to_string);
        if let Some(Route { origin, proxy: Some(proxy) }) = &self.forwarding {
            proxy.authorize(request.headers_mut());
            // A proxy derives `Host` from the URI, and a signature may cover that header.
            target = match host {
                Some(host) => format!("http://{host}{target}"),
                None => format!("{origin}{target}"),
            };
        }
        *request.uri_mut() = target.parse().unwrap_or(uri);
    }
}
