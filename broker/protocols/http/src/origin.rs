//! Blocks cross-site requests and DNS rebinding: a browser sends requests on behalf of any open
//! page, even to ports on its own machine.
//!
//! The browser identifies the page in `Origin`, and puts the name by which it reached this port in
//! `Host`; the page can forge neither. With DNS rebinding, a page makes its own name resolve to the
//! broker, so that the browser treats this port as the page's origin. Only `Host` reveals that.
//!
//! Programs reach a broker by names that it cannot know, such as those of a load balancer. So
//! unless `leat.http.allowed.hosts` lists them, `Host` is checked only if a browser may have sent
//! the request.

use std::fs;
use std::net::IpAddr;

use axum::http::request::Parts;
use hyper::HeaderMap;
use hyper::header::{ACCEPT_LANGUAGE, HOST, HeaderName, ORIGIN, USER_AGENT};
use leat_config::Config;

use crate::authentication::Peer;

/// Why a request looks like cross-site request forgery or DNS rebinding.
#[derive(Debug, thiserror::Error)]
pub(super) enum OriginError {
    #[error(
        "web pages may not use this port, and Origin shows that one sent this request ({origin:?}): send it \
         from a program, such as curl or leat sql, without that header"
    )]
    ForeignOrigin { origin: String },
    #[error(
        "Host is {host:?}, a name that a web page may have given this machine: use localhost, the machine's own \
         name or an IP address, or add the name to leat.http.allowed.hosts"
    )]
    ForeignHost { host: String },
}

/// What a page would gain from a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sensitivity {
    /// Nothing that a connection attempt does not reveal.
    Public,
    /// Names and counts.
    Monitoring,
    /// Records and schemas, and the means to change them.
    Data,
}

/// Rejects a request that a web page may have sent, unless this port served the page. The error
/// gives the reason and the remedy.
pub(super) fn check(
    request: &Parts,
    peer: &Peer,
    sensitivity: Sensitivity,
    config: &Config,
) -> Result<(), OriginError> {
    let values = |name: HeaderName| {
        let values = request.headers.get_all(name).iter();
        values.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).collect::<Vec<_>>()
    };
    let (origins, mut hosts) = (values(ORIGIN), values(HOST));
    // A proxy may use any of several repeated headers, or the host in the request target, so all of
    // them must be valid.
    hosts.extend(request.uri.authority().map(ToString::to_string));

    // A listed name may be that of a proxy that terminates TLS.
    let may_use_tls = |host: &str| peer.is_encrypted || is_listed(&host_name(host), config);
    let is_same_origin = |origin: &String| {
        !hosts.is_empty() && hosts.iter().all(|host| origin_matches_host(origin, host, may_use_tls(host)))
    };
    if let Some(origin) = origins.iter().find(|origin| !is_same_origin(origin)) {
        return Err(OriginError::ForeignOrigin { origin: origin.clone() });
    }
    let checks_host = if !config.leat_http_allowed_hosts.is_empty() {
        true
    } else if peer.is_encrypted {
        // The broker's certificate is not valid for the page's name.
        false
    } else {
        !origins.is_empty()
            || (sensitivity != Sensitivity::Public && is_from_browser(&request.headers))
            // Most browsers that reach a broker run on its machine, so there no heuristic decides.
            || (sensitivity == Sensitivity::Data && is_loopback(peer.host))
    };
    // A browser always sends a Host, so a request without one comes from a program.
    match hosts.iter().find(|host| checks_host && !is_allowed(&host_name(host), config)) {
        Some(host) => Err(OriginError::ForeignHost { host: host.clone() }),
        None => Ok(()),
    }
}

/// Whether a request without `Origin`, which browsers omit from GET and HEAD, has a browser's
/// headers. A page can change the value of `Accept-Language`, but not remove it. The `fetch` of
/// Node.js sends it too, but with `Sec-Fetch-Mode`, which a page cannot add, and which a browser
/// sends only along with `Sec-Fetch-Site`.
fn is_from_browser(headers: &HeaderMap) -> bool {
    headers.contains_key("sec-fetch-site")
        || (headers.contains_key(ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode"))
        || headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
}

/// Whether `origin` is a scheme followed by `host`. A browser writes the name the same way in both
/// headers, and omits the default port.
fn origin_matches_host(origin: &str, host: &str, may_use_tls: bool) -> bool {
    let (origin, host) = (origin.to_ascii_lowercase(), host.to_ascii_lowercase());
    let (origin_host, default_port) = match origin.split_once("://") {
        Some(("http", origin_host)) => (origin_host, ":80"),
        Some(("https", origin_host)) if may_use_tls => (origin_host, ":443"),
        _ => return false,
    };
    let origin_host = origin_host.strip_suffix(default_port).unwrap_or(origin_host);
    !origin_host.is_empty() && origin_host == host.strip_suffix(default_port).unwrap_or(&host)
}

fn is_loopback(peer: IpAddr) -> bool {
    // On a dual-stack socket, IPv4 clients have IPv4-mapped addresses.
    peer.to_canonical().is_loopback()
}

/// The name or the address in a `Host` header: in lowercase, without port, brackets or final dot.
fn host_name(host: &str) -> String {
    let is_port = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit());
    let name = match host.rsplit_once(':') {
        // Some clients write IPv6 without brackets.
        Some((name, port)) if is_port(port) && host.parse::<IpAddr>().is_err() => name,
        _ => host,
    };
    let address = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
    let name = address.filter(|address| address.parse::<IpAddr>().is_ok()).unwrap_or(name);
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

/// Whether `name` is an IP address, or a name that no page's owner can redirect.
fn is_allowed(name: &str, config: &Config) -> bool {
    let mut listeners = config.listeners.iter().chain(config.advertised_listeners.iter().flatten());
    name.parse::<IpAddr>().is_ok()
        // Nobody can register a name under localhost (RFC 6761).
        || name == "localhost"
        || name.ends_with(".localhost")
        || is_listed(name, config)
        || listeners.any(|listener| !name.is_empty() && listener.host.eq_ignore_ascii_case(name))
        || local_names().iter().any(|local| local == name)
}

fn is_listed(name: &str, config: &Config) -> bool {
    config.leat_http_allowed_hosts.iter().map(|pattern| host_name(pattern)).any(|pattern| {
        match pattern.strip_prefix('*') {
            Some(suffix) => name.ends_with(suffix),
            None => name == pattern,
        }
    })
}

/// The machine's host name, and the names that its hosts file lists for the machine or for
/// loopback. No remote page can have one of these names.
fn local_names() -> Vec<String> {
    let read = |path| fs::read_to_string(path).unwrap_or_default().to_ascii_lowercase();
    let hostname = read("/proc/sys/kernel/hostname").trim().to_owned();
    parse_local_names(&read("/etc/hosts"), hostname)
}

fn parse_local_names(hosts: &str, hostname: String) -> Vec<String> {
    let lines = hosts.lines().map(|line| line.split('#').next().unwrap_or_default().split_whitespace());
    let names = lines.filter_map(|mut words| {
        let address: IpAddr = words.next()?.parse().ok()?;
        let names: Vec<&str> = words.collect();
        (is_loopback(address) || names.contains(&hostname.as_str())).then_some(names)
    });
    let mut names: Vec<String> = names.flatten().map(str::to_owned).collect();
    names.extend(Some(hostname).filter(|hostname| !hostname.is_empty()));
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether an unencrypted request from a peer with these headers is accepted.
    fn is_accepted(sensitivity: Sensitivity, peer: &str, headers: &[(&str, &str)]) -> bool {
        let request =
            headers.iter().fold(hyper::Request::get("/"), |request, (name, value)| request.header(*name, *value));
        let host = peer.parse().unwrap();
        let peer = Peer { host, is_encrypted: false, certificate: None, trusting_listeners: Vec::new() };
        let config = Config::from_settings(Default::default()).unwrap();
        check(&request.body(()).unwrap().into_parts().0, &peer, sensitivity, &config).is_ok()
    }

    const NAME: (&str, &str) = ("Host", "leat.example:9644");

    #[test]
    fn loopback_is_recognized_in_every_form_and_other_machines_may_use_any_name() {
        let is_accepted = |peer, headers: &[_]| is_accepted(Sensitivity::Data, peer, headers);
        for peer in ["127.0.0.1", "127.8.8.8", "::1", "::ffff:127.0.0.1", "::ffff:7f00:2"] {
            assert!(!is_accepted(peer, &[NAME]), "{peer}");
            assert!(is_accepted(peer, &[("Host", "localhost:9644")]), "{peer}");
        }
        for peer in ["10.0.0.1", "::ffff:10.0.0.1", "fe80::1", "2001:db8::1", "172.17.0.1"] {
            assert!(is_accepted(peer, &[NAME]), "{peer}");
            assert!(!is_accepted(peer, &[NAME, ("Origin", "http://leat.example:9644")]), "{peer}: a browser");
            assert!(is_accepted(peer, &[("Host", "10.0.0.2:9644"), ("Origin", "http://10.0.0.2:9644")]), "{peer}");
        }
    }

    #[test]
    fn a_browser_on_another_machine_reads_only_health_checks_under_a_foreign_name() {
        let accepted = |headers: &[_]| {
            [Sensitivity::Public, Sensitivity::Monitoring, Sensitivity::Data]
                .map(|sensitivity| is_accepted(sensitivity, "10.0.0.1", headers))
        };
        for header in [("Accept-Language", ""), ("User-Agent", "Mozilla/5.0"), ("Sec-Fetch-Site", "same-origin")] {
            assert_eq!(accepted(&[NAME, header]), [true, false, false], "{header:?}");
        }
        assert_eq!(accepted(&[NAME, ("User-Agent", "Prometheus/3.5.0")]), [true; 3]);
        assert_eq!(accepted(&[NAME, ("Accept-Language", "*"), ("Sec-Fetch-Mode", "cors")]), [true; 3], "Node.js");
    }

    #[test]
    fn local_names_come_from_the_hosts_file() {
        let hosts = "# 127.0.0.1 comment\n127.0.0.1 localhost kafka # more\n127.0.1.1\tbox.example box\n\n\
            ::1 ip6-localhost\n10.0.0.1 box box.lan\n10.0.0.2 other\nrubbish 127.0.0.1";
        let names = parse_local_names(hosts, "box".to_owned());
        assert_eq!(names, ["localhost", "kafka", "box.example", "box", "ip6-localhost", "box", "box.lan", "box"]);
        assert!(parse_local_names("", String::new()).is_empty());
    }
}
