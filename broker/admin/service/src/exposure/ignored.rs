//! Security keys that are set, but that nothing reads. An operator who sets one relies on it.
//!
//! They are warnings rather than errors, because one file often serves brokers with different
//! listeners, and because a rolling migration sets keys before the listener that uses them.

use std::net::SocketAddr;

use leat_authorizer::is_authorization_enabled;
use leat_config::security::SECURITY;
use leat_config::{Config, Key, Listener, Protocol, broker};

use super::ports::{any_authenticates, any_has_tls, has_mechanism};
use super::{Exposure, Kind};

/// The prefixes of the security keys among Kafka's keys that have no effect in Leat.
const SECURITY_PREFIXES: [&str; 3] = ["ssl.", "sasl.", "delegation.token."];

/// What a listener needs in order to read one of [`SECURITY`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Feature {
    Tls,
    ClientAuth,
    ClientCertificates,
    PrincipalMapping,
    Sasl,
    OAuth,
}

impl Feature {
    fn of(key: &Key) -> Feature {
        match key.name {
            "ssl.client.auth" => Feature::ClientAuth,
            "ssl.principal.mapping.rules" => Feature::PrincipalMapping,
            "sasl.server.callback.handler.class" => Feature::OAuth,
            name if name.starts_with("ssl.truststore.") => Feature::ClientCertificates,
            name if name.starts_with("ssl.") => Feature::Tls,
            name if name.contains(".oauthbearer.") => Feature::OAuth,
            _ => Feature::Sasl,
        }
    }

    fn is_used_by(self, config: &Config, listener: &Listener) -> bool {
        let protocol = config.protocol(listener);
        let requests_certificates =
            || protocol.has_tls() && config.secured(listener, "ssl.client.auth") != Some("none");
        match self {
            Feature::Tls | Feature::ClientAuth => protocol.has_tls(),
            // The remedy of `client_auth_on_sasl` needs the truststore.
            Feature::ClientCertificates => requests_certificates() || config.ignores_client_auth(listener),
            Feature::PrincipalMapping => protocol == Protocol::Ssl && requests_certificates(),
            Feature::Sasl => protocol.has_login(),
            Feature::OAuth => has_mechanism(config, listener, "OAUTHBEARER"),
        }
    }

    /// Whether connections between brokers use it. They always require a certificate.
    fn is_used_by_peers(self, config: &Config) -> bool {
        config.peers_have_tls()
            && matches!(self, Feature::Tls | Feature::ClientCertificates | Feature::PrincipalMapping)
    }

    /// The listeners that use it.
    fn listeners(self) -> &'static str {
        match self {
            Feature::Tls => "a listener with the protocol SSL or SASL_SSL",
            Feature::ClientAuth => "a listener with the protocol SSL",
            Feature::ClientCertificates => "a TLS listener with ssl.client.auth",
            Feature::PrincipalMapping => "an SSL listener with ssl.client.auth",
            Feature::Sasl => "a listener with the protocol SASL_SSL or SASL_PLAINTEXT",
            Feature::OAuth => "a SASL listener with OAUTHBEARER in sasl.enabled.mechanisms",
        }
    }
}

pub(super) fn assess(config: &Config) -> Vec<Exposure> {
    let mut exposures: Vec<Exposure> = SECURITY.iter().filter_map(|key| broker_wide_key(config, key)).collect();
    exposures
        .extend(config.settings.owned().filter_map(|(name, key, value, _)| listener_key(config, name, key, value)));
    exposures.extend(config.listeners.iter().filter_map(|listener| client_auth_on_sasl(config, listener)));
    exposures.extend(dependent_keys(config));
    let kafka_keys =
        config.ineffective().filter(|key| SECURITY_PREFIXES.iter().any(|start| key.name.starts_with(start)));
    exposures.extend(kafka_keys.map(|key| ignored(key.name, "Leat does not implement this Kafka key", "remove it")));
    exposures
}

fn ignored(key: &str, reason: &str, remedy: &str) -> Exposure {
    Kind::IgnoredKey.at(key, format!("{key} has no effect: {reason}"), remedy)
}

fn is_set(config: &Config, key: &Key) -> bool {
    config.value(key).0.unwrap_or_default() != key.default.unwrap_or_default()
}

fn is_inter_broker_listener(config: &Config, listener: &Listener) -> bool {
    config.inter_broker_listener_name.as_ref().is_some_and(|name| name.eq_ignore_ascii_case(&listener.name))
}

fn broker_wide_key(config: &Config, key: &'static Key) -> Option<Exposure> {
    let feature = Feature::of(key);
    let inherits = |listener: &Listener| config.settings.own(&listener.name.to_lowercase(), key).is_none();
    let readers: Vec<&Listener> =
        config.listeners.iter().filter(|listener| feature.is_used_by(config, listener)).collect();
    let mut peer_listeners = config.listeners.iter().filter(|listener| is_inter_broker_listener(config, listener));
    // Beside plaintext listeners, a certificate is hardly meant only for HTTPS on loopback.
    let needs_https = |address: &SocketAddr| any_has_tls(config) || !address.ip().is_loopback();
    let is_used_by_http = feature == Feature::Tls && config.leat_http_listen.iter().any(needs_https);
    let is_used = readers.iter().any(|listener| inherits(listener))
        || feature.is_used_by_peers(config) && peer_listeners.all(inherits)
        || is_used_by_http
        || feature == Feature::Tls && !config.leat_postgres_listen.is_empty();
    if is_used || !is_set(config, key) {
        return None;
    }
    if !readers.is_empty() {
        return Some(ignored(key.name, "every listener that would use it has its own value", "remove it"));
    }
    let problem = format!("{} has no effect on any listener", key.name);
    Some(Kind::IgnoredKey.at(key.name, problem, format!("use {}, or remove the key", feature.listeners())))
}

fn listener_key(config: &Config, name: &str, key: &'static Key, value: &str) -> Option<Exposure> {
    let full_name = format!("listener.name.{name}.{}", key.name);
    // Validation rejects the keys of every other listener that does not exist.
    let Some(listener) = config.listeners.iter().find(|listener| listener.name.eq_ignore_ascii_case(name)) else {
        return Some(ignored(&full_name, "Leat has no controller listener", "remove it"));
    };
    let feature = Feature::of(key);
    let is_used = feature.is_used_by(config, listener)
        || feature.is_used_by_peers(config) && is_inter_broker_listener(config, listener);
    let reason = format!("it needs {}", feature.listeners());
    let remedy = format!("change the listener {}, or remove the key", listener.name);
    (!is_used && value != key.default.unwrap_or_default()).then(|| ignored(&full_name, &reason, &remedy))
}

/// As in Kafka (KIP-684), a SASL_SSL listener does not inherit `ssl.client.auth`. In release 0.2.0
/// it did, so with `required`, an upgrade admits clients that were rejected.
fn client_auth_on_sasl(config: &Config, listener: &Listener) -> Option<Exposure> {
    config.ignores_client_auth(listener).then(|| {
        let problem = format!("ssl.client.auth does not apply to {listener}, because its protocol is SASL_SSL");
        let remedy =
            format!("set listener.name.{}.ssl.client.auth to required, or to none", listener.name.to_lowercase());
        let key = SECURITY.iter().find(|key| key.name == "ssl.client.auth");
        if key.is_some_and(|key| config.value(key).0.unwrap_or_default().eq_ignore_ascii_case("required")) {
            let problem = format!("{problem}, so it accepts clients without a certificate");
            Kind::UnenforcedClientAuth.at("ssl.client.auth", problem, remedy)
        } else {
            Kind::IgnoredKey.at("ssl.client.auth", problem, remedy)
        }
    })
}

/// Keys that take effect only together with another.
fn dependent_keys(config: &Config) -> Vec<Exposure> {
    let has_peers = config.leat_peer_listen.is_some();
    let has_scram = |listener: &Listener| {
        ["SCRAM-SHA-256", "SCRAM-SHA-512"].iter().any(|mechanism| has_mechanism(config, listener, mechanism))
    };
    let has_tokens = config.delegation_token_secret_key.is_some();
    let dependencies = [
        // With TLS between brokers, `super.users` also lists their subjects.
        (
            "super.users",
            is_authorization_enabled(config) || has_peers && config.peers_have_tls(),
            "authorizer.class.name",
        ),
        ("allow.everyone.if.no.acl.found", is_authorization_enabled(config), "authorizer.class.name"),
        ("delegation.token.secret.key", config.listeners.iter().any(has_scram), "a SASL listener with SCRAM"),
        ("delegation.token.max.lifetime.ms", has_tokens, "delegation.token.secret.key"),
        ("delegation.token.expiry.time.ms", has_tokens, "delegation.token.secret.key"),
        ("leat.peer.secret", has_peers, "leat.peer.listen"),
        ("leat.peer.alternate.secret", has_peers, "leat.peer.listen"),
        (
            "leat.peer.plaintext",
            has_peers && config.peers_have_tls(),
            "leat.peer.listen and security.inter.broker.protocol=SSL",
        ),
        (
            "leat.http.metrics.open",
            !config.leat_http_listen.is_empty() && (any_authenticates(config) || is_authorization_enabled(config)),
            "leat.http.listen and a listener that authenticates its clients",
        ),
    ];
    let unmet = dependencies
        .into_iter()
        .filter(|(name, is_met, _)| !is_met && broker::key(name).is_some_and(|key| is_set(config, key)));
    unmet.map(|(name, _, needed)| ignored(name, &format!("it needs {needed}"), "add that, or remove the key")).collect()
}
