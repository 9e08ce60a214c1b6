//! Validation that a single key's definition cannot express: constraints between keys, and on list
//! values.

use super::broker;
use super::key::{Effect, items};
use super::settings::{Settings, Source, Synonym};
use super::topic::{self, Overrides};
use super::{Config, Error};

impl Config {
    pub fn check(&self) -> Result<(), Error> {
        if self.log_dirs.len() != 1 {
            return Err(self.invalid_value("log.dirs", "Leat supports one data directory; name exactly one"));
        }
        if !["", broker::STANDARD_AUTHORIZER].contains(&self.authorizer_class_name.as_str()) {
            let problem = format!(
                "Leat loads no Java classes; {} turns on its own authorizer, which behaves like Kafka's",
                broker::STANDARD_AUTHORIZER
            );
            return Err(self.invalid_value("authorizer.class.name", &problem));
        }
        self.check_endpoints()?;
        self.check_memory()?;
        self.check_remote()?;
        let is_user =
            |user: &str| user.split_once(':').is_some_and(|(name, password)| !name.is_empty() && !password.is_empty());
        if self.leat_bootstrap_user.as_deref().is_some_and(|user| !is_user(user)) {
            return Err(self.invalid_value("leat.bootstrap.user", "write NAME:PASSWORD"));
        }
        let is_host_pattern = |pattern: &str| {
            let name = pattern.strip_prefix("*.").unwrap_or(pattern);
            pattern == "*" || !(name.is_empty() || name.contains(['*', '/', '@', ' ']))
        };
        if let Some(pattern) = self.leat_http_allowed_hosts.iter().find(|pattern| !is_host_pattern(pattern)) {
            let problem = format!("`{pattern}` is not a host name; write NAME, *.DOMAIN or *, without a scheme");
            return Err(self.invalid_value("leat.http.allowed.hosts", &problem));
        }
        if !self.leat_cluster.is_empty() && self.leat_peer_listen.is_none() {
            return Err(self.invalid_value(
                "leat.cluster",
                "the others must be able to reach this broker; set leat.peer.listen too",
            ));
        }
        for name in ["controller.quorum.voters", "controller.quorum.bootstrap.servers"] {
            let count =
                broker::key(name).and_then(|key| self.settings.get(key).0).map_or(0, |value| items(value).count());
            if count > 1 && self.leat_cluster.is_empty() {
                let problem = "Leat's brokers do not discover each other through this key; name them in leat.cluster, or \
                 this broker runs standalone and has the only copy of its records";
                return Err(self.invalid_value(name, problem));
            }
        }
        for (name, zero) in [
            ("log.retention.ms", self.log_retention_ms == Some(0)),
            ("log.retention.minutes", self.log_retention_minutes == Some(0)),
            ("log.retention.hours", self.log_retention_hours == 0),
        ] {
            if zero {
                return Err(self.invalid_value(name, "must be -1 for no limit, or at least 1"));
            }
        }
        Ok(())
    }

    pub(super) fn invalid_value(&self, name: &str, problem: &str) -> Error {
        let key = broker::key(name);
        let (value, source) = key.map_or((None, Source::Default), |key| self.settings.get(key));
        let value = if key.is_some_and(super::Key::is_sensitive) { value.map(|_| "[hidden]") } else { value };
        Error::Value {
            origin: source.origin().into(),
            key: name.into(),
            value: value.unwrap_or("null").into(),
            problem: problem.into(),
        }
    }

    /// The value of a broker key and its source. Passwords are returned too; the caller must hide
    /// them ([`super::Key::is_sensitive`]).
    pub fn value(&self, key: &super::Key) -> (Option<&str>, Source) {
        self.settings.get(key)
    }

    /// The keys that are set to a non-default value but have no effect in Leat.
    pub fn ineffective(&self) -> impl Iterator<Item = &'static super::Key> {
        broker::keys().filter(|key| key.effect == Effect::Kept && self.settings.get(key).0 != key.default)
    }

    /// The value of a broker key in each source that has one, the effective one first.
    pub fn synonyms(&self, key: &super::Key) -> Vec<Synonym> {
        self.settings.synonyms(key)
    }

    /// The values of a topic's key in this broker, for `DescribeConfigs`.
    pub fn topic_value(&self, topic_key: &topic::TopicKey, overrides: &Overrides) -> (String, Source, Vec<Synonym>) {
        let (value, source) = topic::value(topic_key, overrides, self);
        (value, source, topic::synonyms(topic_key, overrides, self))
    }
}

impl Default for Config {
    #[expect(clippy::expect_used, reason = "a test loads the defaults; no input can reach it")]
    fn default() -> Self {
        Self::from_settings(Settings::default()).expect("the table's defaults are valid")
    }
}
