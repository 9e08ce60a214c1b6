//! Combines the broker settings of `--secure` with the user's. Whatever one overrides of the other
//! yields a warning.

use leat_config::broker::{self, STANDARD_AUTHORIZER};
use leat_config::{Config, Source};

use super::{ADMIN, CA_CERTIFICATE_FILE, SecureDir};

/// The keys with which the user provides a broker's certificate, and its truststore.
const CERTIFICATE_KEYS: [&str; 5] = [
    "ssl.keystore.location",
    "ssl.key.location",
    "ssl.certificate.location",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
];
const TRUSTSTORE_KEYS: [&str; 2] = ["ssl.truststore.location", "ssl.truststore.certificates"];

/// What `--secure` adds to a broker's configuration.
#[derive(Default)]
pub(crate) struct BrokerSettings {
    /// These take precedence over the user's settings.
    pub(crate) overrides: Vec<(String, String)>,
    pub(crate) warnings: Vec<String>,
}

impl BrokerSettings {
    /// The settings for the broker whose certificate has this name in `secure`.
    pub(crate) fn new(secure: &SecureDir, name: &str, configured: &Config) -> Self {
        let mut settings = Self::default();
        let is_set = |key: &&str| explicit(configured, key).is_some_and(|(value, _)| !value.is_empty());
        let (has_certificate, has_truststore) =
            (CERTIFICATE_KEYS.iter().any(is_set), TRUSTSTORE_KEYS.iter().any(is_set));
        if !has_certificate {
            settings.set("ssl.keystore.type", "PEM");
            settings.set("ssl.keystore.location", &secure.certificate_path(name));
        }
        if !has_truststore {
            settings.set("ssl.truststore.type", "PEM");
            settings.set("ssl.truststore.location", &secure.path(CA_CERTIFICATE_FILE));
        }
        if has_certificate != has_truststore && configured.leat_peer_listen.is_some() {
            settings.warnings.push(
                "only one of ssl.keystore.location and ssl.truststore.location is set, and --secure provides the \
                 other; brokers reject each other unless the truststore has the CA of their certificates"
                    .to_owned(),
            );
        }
        if !is_set(&"sasl.enabled.mechanisms") {
            settings.set("sasl.enabled.mechanisms", "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN");
        }
        settings.require(configured, "security.inter.broker.protocol", &["SSL", "SASL_SSL"]);
        settings.require(configured, "authorizer.class.name", &[STANDARD_AUTHORIZER]);
        settings.add_super_user(&configured.super_users);
        settings
    }

    pub(crate) fn set(&mut self, key: &str, value: &str) {
        self.overrides.push((key.to_owned(), value.to_owned()));
    }

    /// Sets the first of `secure_values`, unless the key has one of them. Only `--set` can choose
    /// another value: a file or the environment may date from before `--secure`.
    fn require(&mut self, configured: &Config, key: &str, secure_values: &[&str]) {
        let secure = secure_values[0];
        match explicit(configured, key) {
            None => self.set(key, secure),
            Some((value, _)) if secure_values.contains(&value) => {}
            Some((value, Source::Set)) => {
                self.warnings.push(format!("--set {key}={value} overrides --secure, which sets it to {secure}"));
            }
            Some((value, source)) => {
                self.warnings
                    .push(format!("--secure overrides {key}={value} of the {} with {secure}", source.origin()));
                self.set(key, secure);
            }
        }
    }

    fn add_super_user(&mut self, configured: &str) {
        let admin = format!("User:{ADMIN}");
        let mut users: Vec<_> = configured.split(';').map(str::trim).filter(|user| !user.is_empty()).collect();
        if !users.contains(&admin.as_str()) {
            if !users.is_empty() {
                self.warnings.push(format!("--secure adds {admin} to super.users={configured}"));
            }
            users.push(&admin);
            self.set("super.users", &users.join(";"));
        }
    }
}

/// The value of a key and its source, unless it is the default.
fn explicit<'a>(config: &'a Config, key: &str) -> Option<(&'a str, Source)> {
    let (value, source) = config.value(broker::key(key)?);
    Some((value?, source)).filter(|_| source != Source::Default)
}
