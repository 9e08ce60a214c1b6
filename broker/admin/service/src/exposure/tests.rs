use leat_config::Config;
use leat_config::key::Kind as KeyKind;
use leat_config::security::SECURITY;

use super::{Exposure, assess};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const SECRET: &str = "0123456789abcdef";

/// A broker on the network that exposes nothing.
const SECURED: &[&str] = &[
    "listeners=SASL_SSL://one.example:9093",
    "leat.peer.listen=one.example:9192",
    "leat.http.listen=0.0.0.0:9644",
    "security.inter.broker.protocol=SSL",
    "ssl.keystore.location=broker.pem",
    "ssl.truststore.location=ca.pem",
    "super.users=User:admin",
    AUTHORIZER,
];

fn exposures(base: &[&str], settings: &[&str]) -> Vec<Exposure> {
    let pairs = base.iter().chain(settings).map(|setting| setting.split_once('=').expect("KEY=VALUE"));
    let pairs: Vec<_> = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    assess(&Config::load(None, [], &pairs).expect("a valid configuration"), None)
}

/// Asserts that each list of settings, on top of `base`, has exactly these exposures: `KIND KEY`.
#[track_caller]
fn check(base: &[&str], cases: &[(&[&str], &[&str])]) {
    for (settings, expected) in cases {
        let exposures = exposures(base, settings);
        let found: Vec<_> = exposures.iter().map(|found| format!("{} {}", found.kind.name(), found.key)).collect();
        assert_eq!(found, *expected, "{settings:?}: {exposures:#?}");
    }
}

#[test]
fn an_unsecured_broker_is_reported_only_if_other_machines_reach_it() {
    let secret = format!("leat.peer.secret={SECRET}");
    check(
        &[],
        &[
            (&[], &[]),
            (&["listeners=localhost:1", "leat.peer.listen=[::1]:2", "leat.http.listen=127.0.0.2:3"], &[]),
            (&["listeners=:9092"], &["open-listener listeners"]),
            (&["listeners=[::]:9092"], &["open-listener listeners"]),
            (&["listeners=one.example:9092"], &["open-listener listeners"]),
            (&["leat.postgres.listen=127.0.0.1:1,0.0.0.0:2"], &["open-postgres leat.postgres.listen"]),
            (&["leat.http.listen=127.0.0.1:1,0.0.0.0:2"], &["open-http leat.http.listen"]),
            (&["leat.peer.listen=10.0.0.1:9192"], &["open-peer-port security.inter.broker.protocol"]),
            (&["leat.peer.listen=10.0.0.1:9192", &secret], &["unencrypted-peer-port security.inter.broker.protocol"]),
            (&["leat.peer.listen=localhost:9192", "leat.peer.secret=short"], &["weak-secret leat.peer.secret"]),
            (
                &["leat.peer.listen=localhost:9192", "leat.peer.secret=the same on every broker"],
                &["weak-secret leat.peer.secret"],
            ),
            (&[AUTHORIZER], &["open-listener listeners", "open-http leat.http.listen"]),
        ],
    );
}

#[test]
fn a_port_that_is_weaker_than_the_others_is_reported_even_on_loopback() {
    let ssl = "listeners=SSL://one.example:9093";
    check(
        SECURED,
        &[
            (&[], &[]),
            (&["listeners=SASL_SSL://:9093,PLAINTEXT://127.0.0.1:9092"], &["open-listener listeners"]),
            (&["listener.security.protocol.map=SASL_SSL:PLAINTEXT", "leat.http.listen="], &["open-listener listeners"]),
            (&[ssl], &["open-listener ssl.client.auth", "open-http leat.http.listen"]),
            (&[ssl, "ssl.client.auth=required"], &[]),
            (
                &[ssl, "listener.name.ssl.ssl.client.auth=requested", "leat.http.listen="],
                &["open-listener listener.name.ssl.ssl.client.auth"],
            ),
            (&["leat.peer.plaintext=true"], &["open-peer-port leat.peer.plaintext"]),
            (
                &["leat.peer.listen=127.0.0.1:9192", "security.inter.broker.protocol=PLAINTEXT"],
                &["open-peer-port security.inter.broker.protocol", "ignored-key ssl.truststore.location"],
            ),
            (&["leat.http.metrics.open=true"], &["open-metrics leat.http.metrics.open"]),
        ],
    );
}

#[test]
fn an_object_store_without_tls_is_reported_unless_it_is_local() {
    check(
        &["leat.remote.url=s3://bucket"],
        &[
            (&["leat.remote.endpoint=http://store.example:9000"], &["unencrypted-store leat.remote.endpoint"]),
            (&["leat.remote.endpoint=https://store.example"], &[]),
            (&["leat.remote.endpoint=http://[::1]:9000"], &[]),
        ],
    );
}

#[test]
fn credentials_that_can_be_read_or_forged_are_reported() {
    let (local, oauth) = ("listeners=SASL_PLAINTEXT://127.0.0.1:9092", "sasl.enabled.mechanisms=OAUTHBEARER");
    check(
        SECURED,
        &[
            (&["sasl.enabled.mechanisms=PLAIN"], &[]),
            (&[local], &[]),
            (&["listeners=SASL_PLAINTEXT://:9092"], &["unencrypted-listener listeners"]),
            (&[local, "sasl.enabled.mechanisms=PLAIN"], &["unencrypted-credentials sasl.enabled.mechanisms"]),
            (&[local, oauth], &["unencrypted-credentials sasl.enabled.mechanisms"]),
            (&[oauth, "sasl.oauthbearer.jwks.endpoint.url=https://login.example/keys"], &[]),
            (
                &[oauth, "sasl.oauthbearer.jwks.endpoint.url=HTTP://login.example/keys"],
                &["unverified-issuer sasl.oauthbearer.jwks.endpoint.url"],
            ),
            (&["delegation.token.secret.key=secret"], &["weak-secret delegation.token.secret.key"]),
        ],
    );
}

#[test]
fn gaps_in_authorization_are_reported() {
    check(
        SECURED,
        &[
            (&["authorizer.class.name="], &["no-authorizer authorizer.class.name"]),
            (&["allow.everyone.if.no.acl.found=true"], &["allow-everyone allow.everyone.if.no.acl.found"]),
            (&["super.users=User:admin; User:ANONYMOUS"], &["anonymous-access super.users"]),
            (&["super.users=User:CN=leat,O=Example Inc; User:ann;"], &[]),
        ],
    );
    for malformed in
        ["admin", "user:admin", "Group:ops", "User:", "User:*", "User: ann", "User:a,User:b", "User:a User:b"]
    {
        check(SECURED, &[(&[&format!("super.users=User:admin;{malformed}")], &["ignored-principal super.users"])]);
    }
}

#[test]
fn every_security_key_is_reported_on_a_plaintext_broker() {
    for key in SECURITY {
        let value = match key.kind {
            KeyKind::Choice(words) | KeyKind::ChoiceIgnoringCase(words) | KeyKind::Choices(words) => {
                words.iter().copied().find(|word| Some(*word) != key.default).expect("another value")
            }
            _ => "7",
        };
        for name in [key.name.to_owned(), format!("listener.name.plaintext.{}", key.name)] {
            check(&[], &[(&[&format!("{name}={value}")], &[&format!("ignored-key {name}")])]);
        }
    }
}

#[test]
fn a_key_without_its_prerequisite_is_reported() {
    for setting in [
        "super.users=User:admin",
        "allow.everyone.if.no.acl.found=true",
        &format!("delegation.token.secret.key={SECRET}"),
        "delegation.token.max.lifetime.ms=1",
        "delegation.token.expiry.time.ms=1",
        "leat.peer.secret=s",
        "leat.peer.plaintext=true",
        "leat.http.metrics.open=true",
        "listener.name.controller.ssl.client.auth=required",
        "ssl.allow.dn.changes=true",
        "sasl.server.max.receive.size=1",
        "sasl.oauthbearer.scope.claim.name=scp",
        "delegation.token.expiry.check.interval.ms=1",
    ] {
        let key = setting.split('=').next().expect("a key");
        check(&[], &[(&[setting], &[&format!("ignored-key {key}")])]);
    }
}

#[test]
fn a_key_counts_as_used_only_where_it_applies() {
    let own_mechanisms = "listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-512";
    let own_truststore = "listener.name.sasl_ssl.ssl.truststore.location=peers.pem";
    check(
        SECURED,
        &[
            (&["ssl.client.auth=requested"], &["ignored-key ssl.client.auth"]),
            (&["listener.name.sasl_ssl.ssl.client.auth=required"], &[]),
            (&["leat.oauthbearer.jwks.proxy.url=http://127.0.0.1:1"], &["ignored-key leat.oauthbearer.jwks.proxy.url"]),
            (&["sasl.oauthbearer.expected.audience=leat"], &["ignored-key sasl.oauthbearer.expected.audience"]),
            (&["sasl.enabled.mechanisms=PLAIN", own_mechanisms], &["ignored-key sasl.enabled.mechanisms"]),
            (&[own_truststore], &["ignored-key listener.name.sasl_ssl.ssl.truststore.location"]),
            (&[own_truststore, "inter.broker.listener.name=SASL_SSL"], &["ignored-key ssl.truststore.location"]),
        ],
    );
}

#[test]
fn no_secret_is_revealed() {
    let keys = ["leat.peer.secret", "delegation.token.secret.key", "ssl.keystore.password", "ssl.keystore.key"];
    let settings = keys.map(|key| format!("{key}=hunter2"));
    let exposures = exposures(&["leat.peer.listen=10.0.0.1:9192"], &settings.each_ref().map(String::as_str));
    assert!(keys.iter().all(|key| exposures.iter().any(|exposure| exposure.key == *key)), "{exposures:#?}");
    assert!(!format!("{exposures:?}").contains("hunter2"), "{exposures:#?}");
}

#[test]
fn required_certificates_that_a_sasl_listener_does_not_inherit_are_an_exposure() {
    let base = [
        "listeners=SASL_SSL://127.0.0.1:9093",
        "ssl.keystore.location=broker.pem",
        "ssl.truststore.location=ca.pem",
        "ssl.client.auth=required",
        AUTHORIZER,
    ];
    check(&base, &[(&[], &["unenforced-client-auth ssl.client.auth"])]);
    assert!(exposures(&base, &[])[0].kind.is_exposed());
    let remedied = exposures(&base, &["listener.name.sasl_ssl.ssl.client.auth=required"]);
    assert!(remedied.iter().all(|exposure| !exposure.kind.is_exposed()), "{remedied:#?}");
}
