//! The location of the object store (`leat.remote.*`), and the rules for a topic's tiering keys.
//! No error here repeats a URL or an option, since a mistaken one may contain credentials.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use super::error::OverrideError;
use super::topic::{Overrides, TopicConfig};
use super::{Config, Error};

const URL_SYNTAX: &str = "write s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or an absolute path";
const ENDPOINT_SYNTAX: &str = "write https://HOST[:PORT] or http://HOST[:PORT]";
const NO_CREDENTIALS: &str =
    "a URL cannot have credentials or a query; pass credentials in environment variables or in leat.remote.options";

/// The API of an object store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    /// Amazon S3, and compatible servers.
    S3,
    /// Google Cloud Storage.
    Gcs,
    /// Azure Blob Storage.
    Azure,
}

/// A parsed `leat.remote.url`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreUrl {
    /// An absolute path.
    Directory(PathBuf),
    /// `prefix` can be empty, and neither starts nor ends with a slash.
    Bucket { provider: Provider, bucket: String, prefix: String },
}

impl FromStr for StoreUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let path = text.strip_prefix("file://").unwrap_or(text);
        if path.starts_with('/') {
            return Ok(Self::Directory(path.into()));
        }
        let (provider, rest) = match text.split_once("://") {
            Some(("s3", rest)) => (Provider::S3, rest),
            Some(("gs", rest)) => (Provider::Gcs, rest),
            Some(("az", rest)) => (Provider::Azure, rest),
            _ => return Err(URL_SYNTAX),
        };
        if rest.contains(['@', '?', '#']) {
            return Err(NO_CREDENTIALS);
        }
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_bucket_char = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        if !bucket.starts_with(|c: char| c.is_ascii_alphanumeric()) || !bucket.chars().all(is_bucket_char) {
            return Err("a bucket's name has only letters, digits, `-`, `.` and `_`; \
                        the address of a server belongs in leat.remote.endpoint");
        }
        let prefix = prefix.trim_end_matches('/');
        if !prefix.is_empty() && !is_object_name(prefix) {
            return Err("the prefix cannot have control characters, or a part that is empty, `.` or `..`");
        }
        Ok(Self::Bucket { provider, bucket: bucket.to_owned(), prefix: prefix.to_owned() })
    }
}

impl StoreUrl {
    fn contains(&self, other: &StoreUrl) -> bool {
        match (self, other) {
            (Self::Directory(path), Self::Directory(other)) => other.starts_with(path),
            (Self::Bucket { bucket, prefix, .. }, Self::Bucket { bucket: same, prefix: other, .. }) => {
                bucket == same && Path::new(other).starts_with(prefix)
            }
            _ => false,
        }
    }
}

/// Whether `name` is a relative path that stays below its root.
pub fn is_object_name(name: &str) -> bool {
    !name.contains(char::is_control) && name.split('/').all(|part| !matches!(part, "" | "." | ".."))
}

/// Validates a `leat.remote.endpoint`, and returns its host.
pub fn endpoint_host(endpoint: &str) -> Result<&str, &'static str> {
    let rest = endpoint.strip_prefix("https://").or(endpoint.strip_prefix("http://")).ok_or(ENDPOINT_SYNTAX)?;
    if rest.contains(['@', '?', '#']) {
        return Err(NO_CREDENTIALS);
    }
    let authority = rest.split('/').next().unwrap_or(rest);
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !authority.ends_with(']') => (host, port),
        _ => (authority, "1"),
    };
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)),
    };
    let is_valid = is_host && port.parse::<u16>().is_ok() && rest.chars().all(|c| c.is_ascii_graphic());
    if is_valid { Ok(host.trim_matches(['[', ']'])) } else { Err(ENDPOINT_SYNTAX) }
}

/// Splits a `leat.remote.options` into lowercase names and their values.
pub fn parse_options(text: &str) -> Result<Vec<(String, String)>, &'static str> {
    let option = |item: &str| match item.split_once('=') {
        Some((name, value)) => Ok((name.trim().to_ascii_lowercase(), value.trim().to_owned())),
        None => Err("write NAME=VALUE, separated by commas"),
    };
    super::key::items(text).map(option).collect()
}

impl Config {
    pub(super) fn check_remote(&self) -> Result<(), Error> {
        let invalid = |name: &str, problem: &str| {
            let mut error = self.invalid_value(name, problem);
            if let Error::Value { value, .. } = &mut error {
                "[hidden]".clone_into(value);
            }
            error
        };
        let mut locations = Vec::new();
        for (store, url, endpoint, options) in [
            ("remote", &self.leat_remote_url, &self.leat_remote_endpoint, &self.leat_remote_options),
            ("iceberg", &self.leat_iceberg_url, &self.leat_iceberg_endpoint, &self.leat_iceberg_options),
        ] {
            let invalid =
                |key: &str, problem: &str| invalid(&format!("leat.{store}.{key}"), &problem.replace("remote", store));
            if let Some(url) = url {
                locations.push(url.parse::<StoreUrl>().map_err(|problem| invalid("url", problem))?);
            }
            if let Some(endpoint) = endpoint {
                endpoint_host(endpoint).map_err(|problem| invalid("endpoint", problem))?;
            }
            if let Some(options) = options {
                parse_options(options).map_err(|problem| invalid("options", problem))?;
            }
        }
        if let [remote, iceberg] = &locations[..]
            && (remote.contains(iceberg) || iceberg.contains(remote))
        {
            let problem = "it overlaps leat.remote.url, whose backups the readers of tables must not see";
            return Err(invalid("leat.iceberg.url", problem));
        }
        if self.leat_remote_url.is_none() {
            for (name, needs_store) in [
                ("remote.log.storage.system.enable", self.remote_log_storage_system_enable),
                ("leat.backup.interval.ms", self.leat_backup_interval_ms > 0),
            ] {
                if needs_store {
                    return Err(self.invalid_value(name, "this needs an object store; name it in leat.remote.url"));
                }
            }
        }
        Ok(())
    }
}

/// Checks the change of a topic's overrides from `old` (empty for a new topic) to `new`, by the rules
/// of Kafka 4 (KIP-405, KIP-950).
pub fn check_tiering(old: &Overrides, new: &Overrides, config: &Config) -> Result<(), OverrideError> {
    let was_tiered = TopicConfig::resolve(old, config).remote_storage_enable;
    let topic = TopicConfig::as_configured(new, config);
    if !topic.remote_storage_enable {
        let loses_records = was_tiered && !topic.remote_log_delete_on_disable;
        return if loses_records { Err(OverrideError::TieringDisabledWithoutDeletion) } else { Ok(()) };
    }
    if !was_tiered && config.leat_remote_url.is_none() {
        return Err(OverrideError::TieringWithoutStore);
    }
    if topic.cleanup_policy.compact {
        return Err(OverrideError::TieringWithCompaction);
    }
    for (unit, local, total) in [
        ("ms", topic.local_retention_ms, topic.retention_ms),
        ("bytes", topic.local_retention_bytes, topic.retention_bytes),
    ] {
        if let Some(total) = total.filter(|total| local.is_none_or(|local| local > *total)) {
            let local = local.map_or_else(|| "-1".to_owned(), |local| local.to_string());
            return Err(OverrideError::LocalRetentionAboveTotal { unit, local, total });
        }
        if topic.remote_log_copy_disable && local != total {
            return Err(OverrideError::LocalRetentionWithoutCopy { unit });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(sets: &[(&str, &str)]) -> Result<Config, Error> {
        let sets: Vec<_> = sets.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Config::load(None, [], &sets)
    }

    fn overrides(text: &str) -> Overrides {
        text.split_whitespace().filter_map(|it| it.split_once('=')).map(|(k, v)| (k.to_owned(), v.to_owned())).collect()
    }

    #[test]
    fn a_url_names_a_bucket_or_a_directory() {
        let bucket = |provider, prefix: &str| StoreUrl::Bucket { provider, bucket: "b".into(), prefix: prefix.into() };
        assert_eq!("s3://b".parse(), Ok(bucket(Provider::S3, "")));
        assert_eq!("gs://b/x/y/".parse(), Ok(bucket(Provider::Gcs, "x/y")));
        assert_eq!("file:///a b".parse(), Ok(StoreUrl::Directory("/a b".into())));
        for url in ["b", "file://a", "s3://", "s3://host:9000/b", "s3://b/../x", "s3://b//x", "https://b"] {
            assert!(url.parse::<StoreUrl>().is_err(), "{url}");
        }
        assert_eq!(endpoint_host("http://[::1]:9000/"), Ok("::1"));
        assert_eq!(endpoint_host("https://store.example"), Ok("store.example"));
    }

    #[test]
    fn errors_do_not_repeat_credentials() {
        for set in [
            ("leat.remote.url", "s3://key:hunter2@b"),
            ("leat.remote.url", "az://b?sig=hunter2"),
            ("leat.remote.endpoint", "https://key:hunter2@host"),
            ("leat.remote.endpoint", "https://key:hunter2"),
            ("leat.remote.options", "hunter2"),
        ] {
            let error = load(&[set]).expect_err("an invalid value").to_string();
            assert!(error.contains(set.0) && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn local_retention_follows_retention_unless_it_is_set() {
        let config = load(&[("log.retention.ms", "50"), ("log.local.retention.bytes", "7")]).expect("valid");
        let local = |topic: TopicConfig| (topic.local_retention_ms, topic.local_retention_bytes);
        let of = |text| local(TopicConfig::resolve(&overrides(text), &config));
        assert_eq!(local(*config.topic_defaults()), (Some(50), Some(7)));
        assert_eq!(of("retention.ms=90 local.retention.bytes=-2"), (Some(90), None));
        assert_eq!(of("local.retention.ms=-1 local.retention.bytes=3"), (None, Some(3)));
    }

    #[test]
    fn tiering_follows_kafkas_rules() {
        const ON: &str = "remote.storage.enable=true";
        let config = load(&[("leat.remote.url", "/store"), ("log.retention.ms", "50")]).expect("valid");
        let check = |old: &str, new: &str| check_tiering(&overrides(old), &overrides(new), &config);
        assert_eq!(check("", "local.retention.ms=51 cleanup.policy=compact"), Ok(()));
        assert_eq!(check("", &format!("{ON} local.retention.ms=50 local.retention.bytes=-1")), Ok(()));
        assert_eq!(check(ON, "remote.log.delete.on.disable=true"), Ok(()));
        assert_eq!(check(ON, ""), Err(OverrideError::TieringDisabledWithoutDeletion));
        for (extra, reason) in [
            ("cleanup.policy=compact,delete", "compact"),
            ("local.retention.ms=51", "local.retention.ms=51"),
            ("local.retention.ms=-1", "local.retention.ms=-1"),
            ("retention.bytes=5 local.retention.bytes=6", "retention.bytes=5"),
            ("remote.log.copy.disable=true local.retention.ms=1", "remote.log.copy.disable"),
        ] {
            let error = check(ON, &format!("{ON} {extra}")).expect_err(extra).to_string();
            assert!(error.contains(reason), "{error}");
        }
        let without_store = check_tiering(&overrides(""), &overrides(ON), &Config::default());
        assert_eq!(without_store, Err(OverrideError::TieringWithoutStore));
    }

    #[test]
    fn a_brokers_default_does_not_compact_a_tiered_topic() {
        let config = load(&[("log.cleanup.policy", "compact")]).expect("valid");
        assert!(!TopicConfig::resolve(&overrides("remote.storage.enable=true"), &config).cleanup_policy.compact);
    }
}
