//! Who can connect to the listeners, the peer, HTTP and PostgreSQL ports, and what is encrypted.
//!
//! An unprotected port is reported if other machines can reach it. On loopback, it is reported only
//! if it is weaker than the rest of the broker, because every local user can then bypass the rest.

use std::net::{IpAddr, SocketAddr};

use leat_authorizer::is_authorization_enabled;
use leat_config::key::items;
use leat_config::{Config, Listener, Protocol};

use super::{Exposure, Kind};

/// Shared secrets can be guessed offline from one observed handshake or token.
const SECRET_CHARS_MIN: usize = 16;

/// The example in the `leat.toml` of release 0.3.0, which an upgrade of the package keeps.
const EXAMPLE_PEER_SECRET: &str = "the same on every broker";

pub(super) fn assess(config: &Config) -> Vec<Exposure> {
    let mut exposures = Vec::new();
    for listener in &config.listeners {
        exposures.extend(open_listener(config, listener));
        exposures.extend(unencrypted_listener(config, listener));
        exposures.extend(unencrypted_credentials(config, listener));
        exposures.extend(unverified_issuer(config, listener));
    }
    exposures.extend(peer_port(config));
    exposures.extend(http(config));
    exposures.extend(config.leat_postgres_listen.iter().filter_map(|address| postgres(config, address)));
    exposures.extend(unencrypted_store(config));
    exposures.extend(weak_secrets(config));
    exposures
}

/// Whether a listener rejects clients that do not authenticate.
pub(super) fn authenticates(config: &Config, listener: &Listener) -> bool {
    let protocol = config.protocol(listener);
    protocol.has_login() || protocol.has_tls() && config.secured(listener, "ssl.client.auth") == Some("required")
}

/// Whether any listener authenticates its clients, in which case HTTP does too.
pub(crate) fn any_authenticates(config: &Config) -> bool {
    config.listeners.iter().any(|listener| authenticates(config, listener))
}

pub(super) fn any_has_tls(config: &Config) -> bool {
    config.listeners.iter().any(|listener| config.protocol(listener).has_tls())
}

/// Whether the operator has set up any protection of the client listeners.
fn is_secured(config: &Config) -> bool {
    any_authenticates(config) || any_has_tls(config) || is_authorization_enabled(config)
}

pub(super) fn has_mechanism(config: &Config, listener: &Listener, mechanism: &str) -> bool {
    let enabled = config.secured(listener, "sasl.enabled.mechanisms").unwrap_or_default();
    config.protocol(listener).has_login() && items(enabled).any(|name| name == mechanism)
}

/// Whether only this machine reaches a host. Names are not resolved: any other than `localhost`
/// counts as reachable.
fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
}

/// The key that determines a listener's value: its own, if that is set.
fn effective_key(config: &Config, listener: &Listener, key: &str) -> String {
    let name = listener.name.to_lowercase();
    match config.settings.owned().any(|(owner, own, ..)| owner == name && own.name == key) {
        true => format!("listener.name.{name}.{key}"),
        false => key.to_owned(),
    }
}

fn open_listener(config: &Config, listener: &Listener) -> Option<Exposure> {
    if authenticates(config, listener) || is_loopback(&listener.host) && !is_secured(config) {
        return None;
    }
    let access = if is_authorization_enabled(config) { "as User:ANONYMOUS" } else { "with full access" };
    Some(match config.protocol(listener).has_tls() {
        true => {
            let key = effective_key(config, listener, "ssl.client.auth");
            let problem = format!("{listener} accepts clients without a certificate, {access}");
            Kind::OpenListener.at(&key, problem, format!("set {key}=required, or use the protocol SASL_SSL"))
        }
        false => Kind::OpenListener.at(
            "listeners",
            format!("{listener} accepts anyone who reaches it, unencrypted and {access}"),
            "move its clients to a SASL_SSL listener and remove it",
        ),
    })
}

fn unencrypted_listener(config: &Config, listener: &Listener) -> Option<Exposure> {
    (config.protocol(listener) == Protocol::SaslPlaintext && !is_loopback(&listener.host)).then(|| {
        let problem = format!("{listener} is not encrypted, so its traffic can be read and altered on the network");
        Kind::UnencryptedListener.at("listeners", problem, "use the protocol SASL_SSL")
    })
}

fn unencrypted_credentials(config: &Config, listener: &Listener) -> Option<Exposure> {
    let mut mechanisms = vec!["PLAIN", "OAUTHBEARER"];
    mechanisms.retain(|mechanism| has_mechanism(config, listener, mechanism));
    (!config.protocol(listener).has_tls() && !mechanisms.is_empty()).then(|| {
        let (key, mechanisms) = (effective_key(config, listener, "sasl.enabled.mechanisms"), mechanisms.join(" and "));
        let problem = format!("clients of {listener} may send unencrypted credentials with {mechanisms}");
        Kind::UnencryptedCredentials.at(&key, problem, format!("use SASL_SSL, or remove {mechanisms} from {key}"))
    })
}

fn unverified_issuer(config: &Config, listener: &Listener) -> Option<Exposure> {
    const KEY: &str = "sasl.oauthbearer.jwks.endpoint.url";
    let url = config.secured(listener, KEY)?.trim().to_ascii_lowercase();
    (has_mechanism(config, listener, "OAUTHBEARER") && url.starts_with("http://")).then(|| {
        let problem = format!("anyone who can tamper with the traffic to the issuer can use {listener} as any user");
        Kind::UnverifiedIssuer.at(effective_key(config, listener, KEY), problem, "use an https:// or file:// URL")
    })
}

fn unencrypted_store(config: &Config) -> Option<Exposure> {
    let endpoint = config.leat_remote_endpoint.as_deref().filter(|_| config.leat_remote_url.is_some())?;
    let host = leat_config::remote::endpoint_host(endpoint).ok()?;
    (endpoint.starts_with("http://") && !is_loopback(host)).then(|| {
        let problem = "anyone on the network can read the records and backups that go to the object store";
        Kind::UnencryptedStore.at("leat.remote.endpoint", problem, "use an https:// URL")
    })
}

fn peer_port(config: &Config) -> Option<Exposure> {
    let address = config.leat_peer_listen.as_ref()?;
    let (key, remedy) = match (config.peers_have_tls(), config.leat_peer_plaintext) {
        (true, false) => return None,
        (true, true) => ("leat.peer.plaintext", "remove leat.peer.plaintext once all brokers have certificates"),
        (false, _) => ("security.inter.broker.protocol", "set security.inter.broker.protocol=SSL"),
    };
    let is_remote = !is_loopback(&address.host);
    if config.leat_peer_secret.as_deref().unwrap_or_default().is_empty() {
        let problem = format!(
            "the peer port is open: without leat.peer.secret, anyone who reaches {address} can join the cluster and \
             read all data"
        );
        return (is_remote || is_secured(config) || config.peers_have_tls())
            .then(|| Kind::OpenPeerPort.at(key, problem, remedy));
    }
    let problem = format!("the peer port is not encrypted, so the records that pass through {address} can be read");
    (is_remote || any_has_tls(config) || config.peers_have_tls())
        .then(|| Kind::UnencryptedPeerPort.at(key, problem, remedy))
}

fn http(config: &Config) -> Vec<Exposure> {
    let exposure = |address: &SocketAddr| {
        match any_authenticates(config) {
        true => config.leat_http_metrics_open.then(|| {
            Kind::OpenMetrics.at(
                "leat.http.metrics.open",
                format!("anyone who reaches {address} can read the names of all topics and groups from /metrics"),
                "give the scraper a user with describe on the cluster, and remove leat.http.metrics.open",
            )
        }),
        false => (!address.ip().to_canonical().is_loopback() || is_secured(config)).then(|| {
            Kind::OpenHttp.at(
                "leat.http.listen",
                format!("anyone who reaches {address} can run SQL and use the HTTP API, because no listener authenticates its clients"),
                "add a SASL_SSL listener, whose users HTTP then requires, or set leat.http.listen to an empty value",
            )
        }),
    }
    };
    config.leat_http_listen.iter().filter_map(exposure).collect()
}

fn postgres(config: &Config, address: &SocketAddr) -> Option<Exposure> {
    const KEY: &str = "leat.postgres.listen";
    let is_remote = !address.ip().to_canonical().is_loopback();
    if !any_authenticates(config) {
        let problem =
            format!("anyone who reaches {address} can run SQL, because no listener authenticates its clients");
        let remedy = format!("add a SASL_SSL listener, whose users this port then requires, or remove {KEY}");
        return (is_remote || is_secured(config)).then(|| Kind::OpenPostgres.at(KEY, problem, remedy));
    }
    let listener = config.listeners.iter().find(|it| config.protocol(it) == Protocol::SaslPlaintext)?;
    let problem = format!("{address} accepts unencrypted connections, because {listener} does");
    is_remote.then(|| Kind::UnencryptedListener.at(KEY, problem, "use the protocol SASL_SSL"))
}

fn weak_secrets(config: &Config) -> impl Iterator<Item = Exposure> {
    // An empty peer secret is none at all, and with TLS it is not what identifies a broker.
    let needs_peer_secret =
        config.leat_peer_listen.is_some() && (!config.peers_have_tls() || config.leat_peer_plaintext);
    let peer_secret = config.leat_peer_secret.as_deref().filter(|secret| needs_peer_secret && !secret.is_empty());
    let secrets = [
        ("leat.peer.secret", peer_secret),
        (
            "leat.peer.alternate.secret",
            peer_secret.and(config.leat_peer_alternate_secret.as_deref()).filter(|it| !it.is_empty()),
        ),
        ("delegation.token.secret.key", config.delegation_token_secret_key.as_deref()),
    ];
    let is_weak = |secret: &str| secret.chars().count() < SECRET_CHARS_MIN;
    let short = secrets.into_iter().filter(move |(_, secret)| secret.is_some_and(is_weak));
    let short = short.map(|(key, _)| (key, format!("has fewer than {SECRET_CHARS_MIN} characters")));
    // With TLS too, the key of HTTP session tokens is derived from a secret of this length.
    let example = (config.leat_peer_secret.as_deref() == Some(EXAMPLE_PEER_SECRET))
        .then(|| ("leat.peer.secret", "is a published example".to_owned()));
    short.chain(example).map(|(key, cause)| {
        let problem = format!("{key} {cause}, so it can be guessed");
        Kind::WeakSecret.at(key, problem, "use a random value, such as that of `openssl rand -hex 16`")
    })
}
