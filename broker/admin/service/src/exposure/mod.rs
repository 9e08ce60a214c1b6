//! What a broker's settings leave open, and which of its security settings have no effect.
//!
//! The broker logs the result of [`assess`] at startup, and `leat doctor` requests it from every
//! broker. It does no I/O, and never reveals a secret or the name of a resource.
//!
//! ```text
//! ports          listeners, the peer port and HTTP: who can connect, and what is encrypted
//! authorization  what the authorizer lets through
//! ignored        keys that nothing reads
//! shadowed_topics  only for `leat doctor`, which gets the names that its user may describe
//! ```

mod authorization;
mod ignored;
mod ports;
mod shadowed_topics;
#[cfg(test)]
mod tests;

use leat_authorizer::operation::{Describe, DescribeConfigs};
use leat_authorizer::{Caller, TopicName};
use leat_config::Config;
use leat_metadata::Image;
use leat_protocol::ErrorCode;

pub(crate) use self::ports::any_authenticates;
pub use self::shadowed_topics::{ShadowedTopic, ShadowedTopics};
use crate::cluster::monitor;
use crate::configs::describe::check_is_local_broker;
use crate::{Admin, Error, Result};

/// One setting that leaves something open or has no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exposure {
    pub kind: Kind,
    /// The configuration key that causes it, or that closes it.
    pub key: String,
    pub problem: String,
    pub remedy: String,
}

/// The class of an [`Exposure`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    OpenListener,
    UnencryptedListener,
    UnencryptedCredentials,
    OpenPeerPort,
    UnencryptedPeerPort,
    UnencryptedStore,
    OpenHttp,
    OpenPostgres,
    OpenMetrics,
    UnenforcedClientAuth,
    UnverifiedIssuer,
    WeakSecret,
    NoAuthentication,
    NoAuthorizer,
    AllowEveryone,
    AnonymousAccess,
    UnrestrictedPipeline,
    ShadowedTopic,
    IgnoredKey,
    IgnoredPrincipal,
    IgnoredAcl,
}

impl Kind {
    /// The name in the log and in the output of `leat doctor`. Scripts match it, so it never
    /// changes.
    pub fn name(self) -> &'static str {
        match self {
            Kind::OpenListener => "open-listener",
            Kind::UnencryptedListener => "unencrypted-listener",
            Kind::UnencryptedCredentials => "unencrypted-credentials",
            Kind::OpenPeerPort => "open-peer-port",
            Kind::UnencryptedPeerPort => "unencrypted-peer-port",
            Kind::UnencryptedStore => "unencrypted-store",
            Kind::OpenHttp => "open-http",
            Kind::OpenPostgres => "open-postgres",
            Kind::OpenMetrics => "open-metrics",
            Kind::UnenforcedClientAuth => "unenforced-client-auth",
            Kind::UnverifiedIssuer => "unverified-issuer",
            Kind::WeakSecret => "weak-secret",
            Kind::NoAuthentication => "no-authentication",
            Kind::NoAuthorizer => "no-authorizer",
            Kind::AllowEveryone => "allow-everyone",
            Kind::AnonymousAccess => "anonymous-access",
            Kind::UnrestrictedPipeline => "unrestricted-pipeline",
            Kind::ShadowedTopic => "shadowed-topic",
            Kind::IgnoredKey => "ignored-key",
            Kind::IgnoredPrincipal => "ignored-principal",
            Kind::IgnoredAcl => "ignored-acl",
        }
    }

    /// Whether something is open, as opposed to a setting that merely has no effect.
    pub fn is_exposed(self) -> bool {
        !matches!(self, Kind::IgnoredKey | Kind::IgnoredPrincipal | Kind::IgnoredAcl)
    }

    fn at(self, key: impl Into<String>, problem: impl Into<String>, remedy: impl Into<String>) -> Exposure {
        Exposure { kind: self, key: key.into(), problem: problem.into(), remedy: remedy.into() }
    }
}

impl Exposure {
    pub fn log(&self) {
        tracing::warn!(kind = self.kind.name(), key = self.key.as_str(), "{}; {}", self.problem, self.remedy);
    }
}

/// Lists a broker's exposures, the open ones first. Without an `image`, the list omits those that
/// depend on users, ACLs or pipelines, and is otherwise the same.
///
/// A broker that listens only on loopback and has no security settings has none: that is the
/// default, and nothing suggests that its operator relies on protection.
pub fn assess(config: &Config, image: Option<&Image>) -> Vec<Exposure> {
    let mut exposures = ports::assess(config);
    exposures.extend(authorization::assess_config(config));
    exposures.extend(image.into_iter().flat_map(|image| authorization::assess_metadata(config, image)));
    exposures.extend(ignored::assess(config));
    exposures.sort_by_key(|exposure| !exposure.kind.is_exposed());
    exposures
}

/// The exposures of one broker.
#[derive(Debug)]
pub struct Report {
    /// Every registered broker, so that the caller knows which reports it lacks.
    pub brokers: Vec<i32>,
    pub exposures: Vec<Exposure>,
}

impl Admin<'_> {
    /// Describes the exposures of this broker, whose id must be `broker`. They derive from its
    /// configuration and from the ACLs, so the caller needs the permissions that reveal those:
    /// DescribeConfigs and Describe on the cluster.
    pub fn describe_exposures(self, caller: &Caller, broker: &str) -> Result<Report> {
        self.authorize_cluster::<DescribeConfigs>(caller)?;
        self.authorize_cluster::<Describe>(caller)?;
        let image = self.server.image();
        check_is_local_broker(&image, self.server.node_id, broker)?;
        let brokers = image.brokers().map(|broker| broker.node_id).collect();
        let shadowed = monitor::shadowed_topics(self.server).ok_or_else(|| Error::Rejected {
            code: ErrorCode::BROKER_NOT_AVAILABLE,
            message: "the broker is starting; try again".into(),
        })?;
        let mut exposures = self.with_authorizer(caller, |authorizer| {
            let is_visible = |topic| authorizer.try_authorize::<Describe, _>(TopicName(topic)).is_some();
            Vec::from_iter(shadowed.iter().map(|it| it.exposure(is_visible(&it.topic))))
        });
        exposures.extend(assess(&self.server.config(), Some(&image)));
        Ok(Report { brokers, exposures })
    }
}
