//! HTTP connections, for SQL and the schema registry. HTTP sends the password or token itself, so a
//! client with credentials gets a connection only if it is encrypted or stays on this machine.

use std::net::SocketAddr;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{Request, Response};
use leat_http_client::{Connection, Route};
use tokio::net::{TcpStream, lookup_host};

use super::{ConnectionSecurity, ReadHalf, WriteHalf, connection_error, host};
use crate::Error;
use crate::config::common::Connector;
use crate::config::plugin::Plugin;

/// An HTTP address, and how to secure connections to it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Endpoint {
    pub(crate) address: String,
    pub(crate) security: ConnectionSecurity,
    /// The name in the server's certificate, if it is not the host of `address`.
    pub(crate) server_name: Option<String>,
    pub(crate) bootstrap_servers: Vec<String>,
    pub(crate) cleartext: CleartextPolicy,
    /// Set if connections go through a proxy.
    pub(crate) proxy_route: Option<Box<Route>>,
    /// Opens the sockets instead.
    pub(crate) connector: Option<Plugin<Connector>>,
}

/// Whether credentials may go unencrypted to another machine.
#[derive(Debug, Clone, Copy)]
pub(crate) enum CleartextPolicy {
    /// The connection fails, with this remedy.
    Refuse(&'static str),
    #[cfg(feature = "schema-registry")]
    Allow,
}

impl Default for CleartextPolicy {
    fn default() -> Self {
        CleartextPolicy::Refuse(
            "Set security.protocol = SASL_SSL (the broker needs ssl.keystore.location), or connect to 127.0.0.1 on \
             the broker's machine",
        )
    }
}

/// An HTTP/1.1 connection. Dropping it closes the socket, which ends the body of a response.
#[derive(Debug)]
pub(crate) struct HttpConnection {
    address: String,
    connection: Connection<Full<Bytes>>,
}

impl HttpConnection {
    /// Sends a request and waits for the head of its response.
    pub(crate) async fn send(&mut self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, Error> {
        let error = match self.connection.send(request).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        // In TLS 1.3, only here does a client learn that its certificate was rejected.
        let mut causes = std::iter::successors(std::error::Error::source(&error), |cause| cause.source());
        Err(match causes.find_map(|cause| cause.downcast_ref()) {
            Some(io_error) => connection_error(&self.address, io_error),
            None => Error::Connection { address: self.address.clone(), reason: error.to_string() },
        })
    }
}

impl Endpoint {
    /// Adds the credentials, if there are any, to a request.
    pub(crate) async fn authenticate(&self, request: &mut Request<Full<Bytes>>) -> Result<(), Error> {
        let Some(login) = &self.security.login else { return Ok(()) };
        let failure = |reason: &dyn std::fmt::Display| Error::Authentication {
            address: self.address.clone(),
            reason: format!("cannot get credentials: {reason}"),
        };
        let text = login.http_authorization().await.map_err(|error| failure(&error))?;
        let mut value = HeaderValue::try_from(text.as_str())
            .map_err(|_| failure(&"they contain characters that HTTP does not allow"))?;
        value.set_sensitive(true);
        request.headers_mut().insert(AUTHORIZATION, value);
        Ok(())
    }

    pub(crate) async fn open(&self) -> Result<HttpConnection, Error> {
        let (reader, writer) = self.connect().await?;
        let connection = Connection::handshake(tokio::io::join(reader, writer), self.proxy_route.as_deref()).await;
        let connection = connection.map_err(|error| connection_error(&self.address, &error))?;
        Ok(HttpConnection { address: self.address.clone(), connection })
    }

    async fn connect(&self) -> Result<(ReadHalf, WriteHalf), Error> {
        // A proxy resolves the name itself, so no address is known to be local.
        let mut resolved: Vec<SocketAddr> = Vec::new();
        if self.proxy_route.is_none() {
            resolved.extend(lookup_host(&self.address).await.map_err(|error| connection_error(&self.address, &error))?);
        }
        match self.cleartext {
            CleartextPolicy::Refuse(remedy) if self.security.login.is_some() && !self.security.uses_tls() => {
                resolved.retain(is_local);
                if resolved.is_empty() {
                    let reason = format!(
                        "refusing to send credentials unencrypted to another machine: HTTP sends the password or \
                         token itself. {remedy}"
                    );
                    return Err(Error::Authentication { address: self.address.clone(), reason });
                }
            }
            _ => {}
        }
        if let Some(route) = &self.proxy_route {
            let stream = route.connect().await.map_err(|error| Error::Connection {
                address: self.address.clone(),
                reason: format!("cannot connect to {route}: {error}"),
            })?;
            return self.security.wrap_stream(stream, &self.address).await;
        }
        let expected_name = self.server_name.as_deref().unwrap_or(host(&self.address));
        let error = match self.connect_as(&resolved, expected_name).await {
            Err(error @ Error::Authentication { .. }) => error,
            result => return result,
        };
        // The port listens on loopback by default, which certificates rarely name. A server that
        // has the certificate of a bootstrap server is trusted with the same credentials anyway.
        let bootstrap_servers = if resolved.iter().all(is_local) { &self.bootstrap_servers[..] } else { &[] };
        for address in [&self.address].into_iter().chain(bootstrap_servers) {
            let server_name = host(address);
            if server_name != expected_name
                && let Ok(halves) = self.connect_as(&resolved, server_name).await
            {
                return Ok(halves);
            }
        }
        Err(error)
    }

    async fn connect_as(&self, resolved: &[SocketAddr], server_name: &str) -> Result<(ReadHalf, WriteHalf), Error> {
        let stream = match &self.connector {
            Some(connector) => connector(&self.address).await,
            None => TcpStream::connect(resolved).await,
        };
        let stream = stream.map_err(|error| connection_error(&self.address, &error))?;
        self.security.wrap_stream_for(stream, &self.address, server_name).await
    }
}

/// Whether a connection to this address stays on this machine. One to the wildcard address, which a
/// broker may print as its own, goes to loopback.
fn is_local(address: &SocketAddr) -> bool {
    let ip = address.ip().to_canonical();
    ip.is_loopback() || ip.is_unspecified()
}
