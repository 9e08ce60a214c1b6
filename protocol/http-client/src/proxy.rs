//! An HTTP proxy. TLS passes through it in a tunnel (RFC 9110, CONNECT).

use std::{fmt, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{HeaderValue, PROXY_AUTHORIZATION};
use hyper::{HeaderMap, Uri};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::Origin;

const RESPONSE_BYTES_MAX: usize = 16 << 10;

/// A malformed proxy URL. It is not quoted, because it may contain a password.
#[derive(Debug, thiserror::Error)]
#[error("write http://[USER:PASSWORD@]HOST:PORT")]
pub struct InvalidProxy;

/// The address of a proxy, and the credentials for it.
#[derive(Clone)]
pub struct Proxy {
    pub(crate) origin: Origin,
    authorization: Option<String>,
    endpoint: Option<Origin>,
}

impl Proxy {
    /// `endpoint` is the only loopback URL that is proxied, and only by a proxy on loopback.
    pub fn parse(url: &str, endpoint: Option<&str>) -> Result<Self, InvalidProxy> {
        let rest = url.strip_prefix("http://").ok_or(InvalidProxy)?;
        let (user, address) = rest.rsplit_once('@').map_or((None, rest), |(user, address)| (Some(user), address));
        let uri: Uri = format!("http://{address}").parse().map_err(|_| InvalidProxy)?;
        let origin = Origin::of(&uri).ok_or(InvalidProxy)?;
        let has_port = uri.authority().is_some_and(|authority| authority.as_str() != origin.host);
        if origin.host.is_empty() || (has_port && uri.port_u16().is_none()) || address.contains(['?', '#']) {
            return Err(InvalidProxy);
        }
        let user = user.map(|user| percent_decode(user).ok_or(InvalidProxy)).transpose()?;
        let endpoint = endpoint.and_then(|endpoint| Origin::of(&endpoint.parse::<Uri>().ok()?));
        Ok(Self { origin, endpoint, authorization: user.map(|user| format!("Basic {}", STANDARD.encode(user))) })
    }

    /// The requests to this machine's credential services must not leave it, even through a local proxy.
    pub(crate) fn serves(&self, origin: &Origin) -> bool {
        !origin.is_metadata_service()
            && (!origin.is_loopback() || (self.origin.is_loopback() && self.endpoint.as_ref() == Some(origin)))
    }

    /// Adds the proxy's credentials to a request that it forwards.
    pub(crate) fn authorize(&self, headers: &mut HeaderMap) {
        if let Some(value) = self.authorization.as_ref().and_then(|value| HeaderValue::from_str(value).ok()) {
            headers.insert(PROXY_AUTHORIZATION, value);
        }
    }

    /// Turns a connection to the proxy into one to `origin`.
    pub(crate) async fn open_tunnel(&self, stream: &mut TcpStream, origin: &Origin) -> io::Result<()> {
        let target = format!("{}:{}", origin.host, origin.port);
        let authorization = self.authorization.as_ref().map(|value| format!("{PROXY_AUTHORIZATION}: {value}\r\n"));
        let request =
            format!("CONNECT {target} HTTP/1.1\r\nhost: {target}\r\n{}\r\n", authorization.unwrap_or_default());
        stream.write_all(request.as_bytes()).await?;
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && head.len() < RESPONSE_BYTES_MAX {
            head.push(stream.read_u8().await?);
        }
        match String::from_utf8_lossy(&head).split_whitespace().nth(1).and_then(|status| status.parse::<u16>().ok()) {
            Some(200..300) => Ok(()),
            Some(status) => Err(io::Error::other(format!("it refused the tunnel with status {status}"))),
            None => Err(io::Error::other("its response is not HTTP")),
        }
    }
}

/// Omits the credentials.
impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxy").field("origin", &self.origin).finish_non_exhaustive()
    }
}

fn percent_decode(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Some(bytes)
}
