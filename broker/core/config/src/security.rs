//! Kafka's keys for encryption and authentication. Each listener can override them:
//! `listener.name.NAME.KEY` takes precedence over `KEY`.
//!
//! They have no fields in [`Config`]; code that sets up a listener reads them with
//! [`Config::secured`].

use super::key::{Effect, Key, Kind, Unit, Update};
use super::settings::Source;
use super::{Config, Listener, Protocol};

const fn define(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    doc: &'static str,
    default_rationale: &'static str,
) -> Key {
    Key {
        name,
        kind,
        unit: Unit::None,
        default,
        update: Update::Start,
        effect: Effect::Acts,
        doc,
        why: default_rationale,
    }
}

const SAME_DEFAULT_AS_KAFKA: &str = "As Kafka.";
const NOT_SET: &str = "Not set.";
const STORE_TYPE: Kind = Kind::ChoiceIgnoringCase(&["JKS", "PEM", "PKCS12", "JCEKS"]);
const CLIENT_AUTH: &str = "ssl.client.auth";

/// The security keys.
pub const SECURITY: &[Key] = &[
    define(
        "ssl.keystore.location",
        Kind::Text,
        None,
        "The file with the broker's key and certificates: PEM with the key and the chain, PKCS#12 or JKS. The \
         format is detected from the contents. If the file changes, new connections use the new certificate.",
        NOT_SET,
    ),
    define("ssl.keystore.password", Kind::Password, None, "The password of a PKCS#12 or JKS file.", NOT_SET),
    define(
        "ssl.keystore.type",
        STORE_TYPE,
        Some("JKS"),
        "Accepted because Kafka needs it. A JCEKS file has to be converted.",
        SAME_DEFAULT_AS_KAFKA,
    ),
    define(
        "ssl.keystore.key",
        Kind::Password,
        None,
        "The broker's key in PEM, instead of a file. It needs ssl.keystore.certificate.chain.",
        NOT_SET,
    ),
    define(
        "ssl.keystore.certificate.chain",
        Kind::Password,
        None,
        "The certificates for ssl.keystore.key in PEM, in any order.",
        NOT_SET,
    ),
    define(
        "ssl.key.location",
        Kind::Text,
        None,
        "The file with the broker's key alone, such as cert-manager's tls.key, instead of ssl.keystore.location. \
         It needs ssl.certificate.location. The name is librdkafka's.",
        NOT_SET,
    ),
    define(
        "ssl.certificate.location",
        Kind::Text,
        None,
        "The file with the certificates for ssl.key.location, such as cert-manager's tls.crt, in any order.",
        NOT_SET,
    ),
    define(
        "ssl.key.password",
        Kind::Password,
        None,
        "The password of an encrypted key.",
        "Not set: ssl.keystore.password is used.",
    ),
    define(
        "ssl.truststore.location",
        Kind::Text,
        None,
        "The file with the certificates of the CAs that sign client certificates: PEM, DER, PKCS#12 or JKS.",
        NOT_SET,
    ),
    define("ssl.truststore.password", Kind::Password, None, "The password of a PKCS#12 or JKS file.", NOT_SET),
    define("ssl.truststore.type", STORE_TYPE, Some("JKS"), "As ssl.keystore.type.", SAME_DEFAULT_AS_KAFKA),
    define(
        "ssl.truststore.certificates",
        Kind::Password,
        None,
        "The same certificates in PEM, instead of a file.",
        NOT_SET,
    ),
    define(
        CLIENT_AUTH,
        Kind::ChoiceIgnoringCase(&["required", "requested", "none"]),
        Some("none"),
        "Whether clients present a certificate. On a listener with the protocol SSL, it determines their principal. \
         A listener with the protocol SASL_SSL uses only its own listener.name.NAME.ssl.client.auth.",
        SAME_DEFAULT_AS_KAFKA,
    ),
    define(
        "ssl.principal.mapping.rules",
        Kind::Text,
        Some("DEFAULT"),
        "How the subject of a client certificate is mapped to a user name: RULE:PATTERN/REPLACEMENT/, \
         optionally followed by L or U for lowercase or uppercase, or DEFAULT for the whole subject. The \
         first matching rule applies. Patterns support neither look-around nor backreferences.",
        SAME_DEFAULT_AS_KAFKA,
    ),
    define(
        "ssl.enabled.protocols",
        Kind::Choices(&["TLSv1.2", "TLSv1.3"]),
        Some("TLSv1.2,TLSv1.3"),
        "The versions of TLS that clients may use.",
        SAME_DEFAULT_AS_KAFKA,
    ),
    define(
        "ssl.cipher.suites",
        Kind::List,
        Some(""),
        "The cipher suites that clients may use, by Java's names.",
        "Empty: all that are safe.",
    ),
    define(
        "sasl.enabled.mechanisms",
        Kind::Choices(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"]),
        Some("SCRAM-SHA-256,SCRAM-SHA-512"),
        "The SASL mechanisms that clients can use. All password-based mechanisms share the same users. With \
         PLAIN, the broker sees their passwords: use it only with TLS. With OAUTHBEARER, clients present \
         tokens from an external issuer; see sasl.oauthbearer.expected.issuer.",
        "Every client supports one of them, and neither sends a password. Kafka's default, GSSAPI, needs \
         Kerberos, which Leat does not support.",
    ),
    define(
        "sasl.server.callback.handler.class",
        Kind::Choice(&[
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
        ]),
        None,
        "Accepted because Kafka needs it for OAUTHBEARER. Leat checks tokens as this class does, and loads no classes.",
        NOT_SET,
    ),
    define(
        "sasl.oauthbearer.expected.issuer",
        Kind::Text,
        None,
        "The issuer of OAUTHBEARER tokens, as given in their `iss` claim. Tokens from other issuers are rejected.",
        NOT_SET,
    ),
    define(
        "sasl.oauthbearer.expected.audience",
        Kind::List,
        Some(""),
        "The expected audience: a token's `aud` claim must contain one of these names.",
        "Empty, which OAUTHBEARER does not accept: a token meant for another service would grant access to \
         the brokers.",
    ),
    define(
        "sasl.oauthbearer.jwks.endpoint.url",
        Kind::Text,
        None,
        "The URL of the issuer's JWKS: `https://HOST/PATH` or `file:///PATH`. For https, the system's CAs \
         are trusted, or those in the file named by the variable SSL_CERT_FILE.",
        NOT_SET,
    ),
    define(
        "sasl.oauthbearer.sub.claim.name",
        Kind::Text,
        Some("sub"),
        "The claim that contains the user name.",
        SAME_DEFAULT_AS_KAFKA,
    ),
    define(
        "sasl.oauthbearer.clock.skew.seconds",
        Kind::Int(0, 3600),
        Some("30"),
        "How far the clocks of the issuer and of the broker may differ.",
        SAME_DEFAULT_AS_KAFKA,
    ),
    define(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        Kind::Long(0, i64::MAX),
        Some("3600000"),
        "After this time, an authentication fetches the issuer's keys again. A token with an unknown key \
         triggers an immediate fetch, at most once per second.",
        SAME_DEFAULT_AS_KAFKA,
    ),
    define(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        Kind::Long(0, i64::MAX),
        Some("100"),
        "The backoff before the broker retries an issuer that did not respond. It doubles with each failure.",
        SAME_DEFAULT_AS_KAFKA,
    ),
    define(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        Kind::Long(0, i64::MAX),
        Some("10000"),
        "The maximum backoff before the broker retries an issuer.",
        SAME_DEFAULT_AS_KAFKA,
    ),
    define(
        "leat.oauthbearer.jwks.proxy.url",
        Kind::Password,
        None,
        "The proxy for requests to the issuer, unless that is on loopback: `http://[USER:PASSWORD@]HOST:PORT`.",
        "Not set: the broker connects directly, whatever HTTPS_PROXY says.",
    ),
    define(
        "connections.max.reauth.ms",
        Kind::Long(0, i64::MAX),
        Some("0"),
        "How long an authentication is valid. A client that does not re-authenticate in time is disconnected \
         at its next request; 0 means for the lifetime of the connection.",
        SAME_DEFAULT_AS_KAFKA,
    ),
];

/// Splits `NAME.KEY` into the listener name and the key.
pub(super) fn parse_listener_key(name: &str) -> Option<(String, &'static Key)> {
    let parse = |key: &'static Key| Some((name.strip_suffix(key.name)?.strip_suffix('.')?.to_lowercase(), key));
    // Kafka requires the mechanism between the listener name and the key.
    let listener = |name: String| name.strip_suffix(".oauthbearer").map(str::to_owned).unwrap_or(name);
    SECURITY.iter().find_map(parse).map(|(name, key)| (listener(name), key))
}

/// Like [`parse_listener_key`], for the suffix of an environment variable.
pub(super) fn parse_listener_variable(variable: &str) -> Option<(String, &'static Key)> {
    SECURITY.iter().find_map(|key| {
        let end = key.environment().replacen("LEAT", "", 1);
        Some((variable.strip_suffix(&end)?.to_lowercase(), key))
    })
}

impl Config {
    /// The value of one of [`SECURITY`] for a listener: its override, or else the broker-wide
    /// value. A SASL_SSL listener does not inherit `ssl.client.auth` (KIP-684).
    pub fn secured(&self, listener: &Listener, name: &str) -> Option<&str> {
        let key = SECURITY.iter().find(|key| key.name == name)?;
        let inherits = name != CLIENT_AUTH || self.protocol(listener) != Protocol::SaslSsl;
        let fallback = if inherits { self.settings.get(key).0 } else { key.default };
        self.settings.own(&listener.name.to_lowercase(), key).or(fallback)
    }

    /// Whether the broker-wide `ssl.client.auth` requests certificates, but does not apply to this
    /// listener, which has no value of its own either.
    pub fn ignores_client_auth(&self, listener: &Listener) -> bool {
        SECURITY.iter().find(|key| key.name == CLIENT_AUTH).is_some_and(|key| {
            self.settings.own(&listener.name.to_lowercase(), key).is_none()
                && self.secured(listener, CLIENT_AUTH) != self.settings.get(key).0
        })
    }

    /// A listener name that has overrides but is not in `listeners`.
    pub(super) fn unknown_listener(&self) -> Option<&str> {
        let exists = |name: &str| self.listeners.iter().any(|listener| listener.name.eq_ignore_ascii_case(name));
        let mut names = self.settings.owned().map(|(listener, ..)| listener);
        // The listener of Kafka's controllers appears in many configuration files written for
        // Kafka.
        names.find(|name| !exists(name) && *name != "controller")
    }

    /// All per-listener overrides.
    pub(super) fn listener_overrides(&self) -> impl Iterator<Item = (String, &'static Key, &str, Source)> {
        self.settings.owned().map(|(listener, key, value, source)| {
            (format!("listener.name.{listener}.{}", key.name), key, value, source)
        })
    }
}
