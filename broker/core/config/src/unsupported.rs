//! Kafka's broker keys that protect data or brokers there but are not supported here yet. An
//! operator who sets one relies on it, so only the default is accepted. A key leaves this table
//! once Leat implements it.
//!
//! Names, types, ranges and defaults are those of `AbstractKafkaConfig.CONFIG_DEF` of Kafka 4.4.0.

use super::key::{Effect, Key, Kind, Unit, Update, int, long};

const fn define(name: &'static str, kind: Kind, default: Option<&'static str>, reason: &'static str) -> Key {
    let (unit, update, effect) = (Unit::None, Update::Start, Effect::Refused);
    Key { name, kind, unit, default, update, effect, doc: reason, why: "" }
}

const fn java_class(name: &'static str, kind: Kind, default: Option<&'static str>) -> Key {
    define(name, kind, default, "Leat loads no Java classes, so what this class checks or looks up would be missing.")
}

const fn missing_safeguard(name: &'static str, kind: Kind, default: Option<&'static str>) -> Key {
    define(name, kind, default, "Leat does not have this safeguard yet.")
}

const fn kerberos(name: &'static str, kind: Kind, default: Option<&'static str>) -> Key {
    define(
        name,
        kind,
        default,
        "Leat has no Kerberos. Its users authenticate with SCRAM or PLAIN; see sasl.enabled.mechanisms.",
    )
}

const fn oauth(name: &'static str, kind: Kind, default: Option<&'static str>) -> Key {
    define(
        name,
        kind,
        default,
        "Brokers fetch no tokens: they only validate clients' tokens, always including issuer and audience.",
    )
}

const fn inter_broker(name: &'static str, kind: Kind, default: Option<&'static str>) -> Key {
    define(name, kind, default, "Leat's brokers do not use a Kafka listener between each other; see leat.peer.listen.")
}

const fn tls(name: &'static str, kind: Kind, default: Option<&'static str>) -> Key {
    define(
        name,
        kind,
        default,
        "It chooses classes of Java's TLS, which Leat does not use; see ssl.enabled.protocols and ssl.cipher.suites.",
    )
}

const fn tiered_storage(name: &'static str, kind: Kind, default: Option<&'static str>) -> Key {
    define(
        name,
        kind,
        default,
        "Leat's tiered storage is built in and has no such setting; see leat.remote.url and the other leat.remote.* keys.",
    )
}

/// The keys, grouped by the missing feature.
pub(super) const UNSUPPORTED: &[Key] = &[
    java_class("alter.config.policy.class.name", Kind::Class, None),
    java_class("client.quota.callback.class", Kind::Class, None),
    java_class("config.providers", Kind::List, Some("")),
    java_class("create.topic.policy.class.name", Kind::Class, None),
    java_class(
        "principal.builder.class",
        Kind::Class,
        Some("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"),
    ),
    java_class("sasl.client.callback.handler.class", Kind::Class, None),
    java_class("sasl.login.callback.handler.class", Kind::Class, None),
    java_class("sasl.login.class", Kind::Class, None),
    java_class("security.providers", Kind::Text, None),
    java_class("ssl.engine.factory.class", Kind::Class, None),
    missing_safeguard("cordoned.log.dirs", Kind::List, Some("")),
    missing_safeguard("max.connection.creation.rate", int(0), Some("2147483647")),
    missing_safeguard("max.connections.per.ip", int(0), Some("2147483647")),
    missing_safeguard("max.connections.per.ip.overrides", Kind::Text, Some("")),
    missing_safeguard("max.decompressed.message.bytes", Kind::Int(1, 2_147_483_639), Some("2147483639")),
    missing_safeguard("transaction.two.phase.commit.enable", Kind::Bool, Some("false")),
    define(
        "sasl.jaas.config",
        Kind::Password,
        None,
        "Leat stores its users in the cluster's metadata: create them with `leat` or `kafka-configs`.",
    ),
    inter_broker("sasl.mechanism.controller.protocol", Kind::Text, Some("GSSAPI")),
    inter_broker("sasl.mechanism.inter.broker.protocol", Kind::Text, Some("GSSAPI")),
    inter_broker("ssl.endpoint.identification.algorithm", Kind::Text, Some("https")),
    kerberos("sasl.kerberos.principal.to.local.rules", Kind::List, Some("DEFAULT")),
    kerberos("sasl.kerberos.service.name", Kind::Text, None),
    oauth("sasl.oauthbearer.allow.unverified.audience", Kind::Bool, Some("false")),
    oauth("sasl.oauthbearer.allow.unverified.issuer", Kind::Bool, Some("false")),
    oauth("sasl.oauthbearer.assertion.algorithm", Kind::Choice(&["RS256", "ES256"]), Some("RS256")),
    oauth("sasl.oauthbearer.assertion.claim.aud", Kind::Text, None),
    oauth("sasl.oauthbearer.assertion.claim.exp.seconds", Kind::Int(0, 86_400), Some("300")),
    oauth("sasl.oauthbearer.assertion.claim.iss", Kind::Text, None),
    oauth("sasl.oauthbearer.assertion.claim.jti.include", Kind::Bool, Some("false")),
    oauth("sasl.oauthbearer.assertion.claim.nbf.seconds", Kind::Int(0, 3600), Some("60")),
    oauth("sasl.oauthbearer.assertion.claim.sub", Kind::Text, None),
    oauth("sasl.oauthbearer.assertion.file", Kind::Text, None),
    oauth("sasl.oauthbearer.assertion.private.key.file", Kind::Text, None),
    oauth("sasl.oauthbearer.assertion.private.key.passphrase", Kind::Password, None),
    oauth("sasl.oauthbearer.assertion.template.file", Kind::Text, None),
    oauth("sasl.oauthbearer.client.credentials.client.id", Kind::Text, None),
    oauth("sasl.oauthbearer.client.credentials.client.secret", Kind::Password, None),
    oauth(
        "sasl.oauthbearer.jwt.retriever.class",
        Kind::Class,
        Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"),
    ),
    oauth(
        "sasl.oauthbearer.jwt.validator.class",
        Kind::Class,
        Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"),
    ),
    oauth("sasl.oauthbearer.scope", Kind::Text, None),
    oauth("sasl.oauthbearer.token.endpoint.url", Kind::Text, None),
    tls("ssl.keymanager.algorithm", Kind::Text, Some("SunX509")),
    tls("ssl.protocol", Kind::Text, Some("TLSv1.3")),
    tls("ssl.provider", Kind::Text, None),
    tls("ssl.secure.random.implementation", Kind::Text, None),
    tls("ssl.trustmanager.algorithm", Kind::Text, Some("PKIX")),
    tiered_storage("log.remote.copy.lag.bytes", long(-1), Some("-1")),
    tiered_storage("log.remote.copy.lag.ms", long(-1), Some("0")),
    tiered_storage("remote.list.offsets.request.timeout.ms", long(1), Some("30000")),
    tiered_storage("remote.log.index.file.cache.total.size.bytes", long(1), Some("1073741824")),
    tiered_storage("remote.log.index.file.cache.ttl.ms", long(-1), Some("900000")),
    tiered_storage("remote.log.manager.copier.thread.pool.size", int(1), Some("10")),
    tiered_storage("remote.log.manager.copy.quota.window.num", int(1), Some("11")),
    tiered_storage("remote.log.manager.copy.quota.window.size.seconds", int(1), Some("1")),
    tiered_storage("remote.log.manager.expiration.thread.pool.size", int(1), Some("10")),
    tiered_storage("remote.log.manager.fetch.quota.window.num", int(1), Some("11")),
    tiered_storage("remote.log.manager.fetch.quota.window.size.seconds", int(1), Some("1")),
    tiered_storage("remote.log.manager.follower.thread.pool.size", int(1), Some("2")),
    tiered_storage("remote.log.manager.task.retry.backoff.max.ms", long(1), Some("30000")),
    tiered_storage("remote.log.manager.task.retry.backoff.ms", long(1), Some("500")),
    tiered_storage("remote.log.manager.task.retry.jitter", Kind::Double(0.0, 0.5), Some("0.2")),
    tiered_storage("remote.log.manager.thread.pool.size", int(1), Some("2")),
    tiered_storage("remote.log.metadata.custom.metadata.max.bytes", int(0), Some("128")),
    tiered_storage(
        "remote.log.metadata.manager.class.name",
        Kind::Text,
        Some("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"),
    ),
    tiered_storage("remote.log.metadata.manager.class.path", Kind::Text, None),
    tiered_storage("remote.log.metadata.manager.impl.prefix", Kind::Text, Some("rlmm.config.")),
    tiered_storage("remote.log.metadata.manager.listener.name", Kind::Text, None),
    tiered_storage("remote.log.reader.max.pending.tasks", int(1), Some("100")),
    tiered_storage("remote.log.reader.threads", int(1), Some("10")),
    tiered_storage("remote.log.storage.manager.class.name", Kind::Text, None),
    tiered_storage("remote.log.storage.manager.class.path", Kind::Text, None),
    tiered_storage("remote.log.storage.manager.impl.prefix", Kind::Text, Some("rsm.config.")),
];
