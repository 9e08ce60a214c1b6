//! The scheme, host and port of a server.

use std::fmt;
use std::net::IpAddr;

use hyper::Uri;

/// The part of a URL that selects a server. It has no credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub is_tls: bool,
    /// An IPv6 address is in brackets.
    pub host: String,
    pub port: u16,
}

impl Origin {
    /// `None` unless the URI is absolute, with the scheme `http` or `https`.
    pub fn of(uri: &Uri) -> Option<Self> {
        let (Some(scheme @ ("http" | "https")), Some(host)) = (uri.scheme_str(), uri.host()) else {
            return None;
        };
        let is_tls = scheme == "https";
        Some(Self { is_tls, host: host.to_owned(), port: uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 }) })
    }

    /// Whether this is where a cloud provides credentials, which is tried if none are configured.
    pub fn is_metadata_service(&self) -> bool {
        self.host.starts_with("169.254.")
            || self.host.starts_with("[fd00:ec2:")
            || self.host == "metadata.google.internal"
    }

    pub(crate) fn is_loopback(&self) -> bool {
        let is_local = |ip: IpAddr| ip.to_canonical().is_loopback() || ip.is_unspecified();
        self.host.eq_ignore_ascii_case("localhost") || self.bare_host().parse().is_ok_and(is_local)
    }

    pub(crate) fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}", if self.is_tls { "https" } else { "http" }, self.host, self.port)
    }
}
