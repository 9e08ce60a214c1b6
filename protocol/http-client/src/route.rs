//! Connects to a server, directly or through a proxy.

use std::{fmt, io};

use tokio::net::TcpStream;

use crate::{Origin, Proxy};

/// A server, and the proxy that it is reached through, if any.
#[derive(Clone, Debug)]
pub struct Route {
    pub(crate) origin: Origin,
    pub(crate) proxy: Option<Proxy>,
}

impl Route {
    /// Bypasses `proxy` for loopback and for a cloud's metadata service.
    pub fn new(origin: Origin, proxy: Option<&Proxy>) -> Self {
        let proxy = proxy.filter(|proxy| proxy.serves(&origin)).cloned();
        Self { origin, proxy }
    }

    pub fn is_proxied(&self) -> bool {
        self.proxy.is_some()
    }

    /// Returns a stream that is ready for the TLS handshake, or for HTTP if the server has no TLS.
    pub async fn connect(&self) -> io::Result<TcpStream> {
        let server = self.proxy.as_ref().map_or(&self.origin, |proxy| &proxy.origin);
        let mut stream = TcpStream::connect((server.bare_host(), server.port)).await?;
        stream.set_nodelay(true)?;
        if self.origin.is_tls
            && let Some(proxy) = &self.proxy
        {
            proxy.open_tunnel(&mut stream, &self.origin).await?;
        }
        Ok(stream)
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.proxy {
            Some(proxy) => write!(f, "{} through the proxy {}", self.origin, proxy.origin),
            None => write!(f, "{}", self.origin),
        }
    }
}
