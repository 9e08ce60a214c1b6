//! How the admin user reaches a secured broker: the client config files that follow from the
//! broker's configuration, and the commands that use them.

use crate::terminal::error::Result;
use leat_config::{Config, Listener, Protocol};
use leat_security::tls::{ConfigError, KeyMaterial, Settings, TrustAnchor};

use super::credentials::{PASSWORD_MECHANISMS, PLAIN, sasl_properties};
use super::{ADMIN, BROKER_CA_FILE, CA_CERTIFICATE_FILE, CLIENT_PROPERTIES_FILE, LIBRDKAFKA_CONFIG_FILE};
use super::{SecureDir, now};

/// A listener, as the admin's clients see it.
pub(crate) struct Access {
    bootstrap: String,
    /// The enabled mechanisms that use a password, strongest first.
    mechanisms: Vec<&'static str>,
    /// What clients must trust, if the certificate is not from the directory's CA.
    anchor: Option<TrustAnchor>,
    /// Why the client config files do not work.
    pub(crate) problem: Option<String>,
}

impl Default for Access {
    fn default() -> Self {
        Self { bootstrap: String::new(), mechanisms: PASSWORD_MECHANISMS.into(), anchor: None, problem: None }
    }
}

impl Access {
    /// Chooses the first listener at which a password suffices, or else the first of all.
    /// `name` is the broker's in `secure`, and `bootstrap` returns a listener's addresses.
    pub(crate) fn choose(
        secure: &SecureDir,
        name: &str,
        config: &Config,
        bootstrap: impl Fn(&Listener) -> String,
    ) -> Self {
        let issued = secure.certificate_path(name);
        let candidates = config.listeners.iter().map(|listener| {
            let mut access = Self { bootstrap: bootstrap(listener), ..Self::default() };
            let problem = access.follow(&issued, config, listener).err();
            Self { problem: problem.map(|problem| format!("listener {} {problem}", listener.name)), ..access }
        });
        candidates.min_by_key(|access| access.problem.is_some()).unwrap_or_default()
    }

    /// The SASL mechanism of the client properties.
    pub(crate) fn mechanism(&self) -> &'static str {
        self.mechanisms.first().copied().unwrap_or(PASSWORD_MECHANISMS[0])
    }

    /// Why there is no example command for kcat, although the client properties work.
    pub(crate) fn librdkafka_warning(&self) -> Option<String> {
        let reason = if self.problem.is_some() {
            return None;
        } else if self.anchor.as_ref().is_some_and(|anchor| !anchor.is_root) {
            "librdkafka trusts only a root CA; add the root of the broker's certificate to ssl.truststore.location"
        } else if !self.mechanisms.contains(&PLAIN) {
            "librdkafka up to 2.6.0 needs PLAIN; upgrade it, or add PLAIN to sasl.enabled.mechanisms"
        } else {
            return None;
        };
        Some(format!("kcat may not connect with {LIBRDKAFKA_CONFIG_FILE}: {reason}"))
    }

    /// Adapts to the listener's settings. The error completes a sentence about the listener.
    fn follow(&mut self, issued_certificate: &str, config: &Config, listener: &Listener) -> Result<(), String> {
        let value = |key: &str| config.secured(listener, key).unwrap_or_default();
        if value("ssl.keystore.location") != issued_certificate {
            self.trust(|key| Some(value(key).to_owned()).filter(|value| !value.is_empty()))?;
        }
        if config.protocol(listener) != Protocol::SaslSsl || value("ssl.client.auth") == "required" {
            return Err("requires a client certificate".to_owned());
        }
        self.mechanisms.retain(|mechanism| value("sasl.enabled.mechanisms").split(',').any(|name| name == *mechanism));
        if self.mechanisms.is_empty() {
            return Err("accepts no password (sasl.enabled.mechanisms)".to_owned());
        }
        config.advertised(listener).map(drop).ok_or_else(|| "is not in advertised.listeners".to_owned())
    }

    /// Trusts the certificate that the user has configured, and verifies it as a client will.
    fn trust(&mut self, setting: impl Fn(&str) -> Option<String>) -> Result<(), String> {
        fn load(setting: impl Fn(&str) -> Option<String>) -> Result<KeyMaterial, String> {
            let loaded = Settings::new(setting).and_then(|settings| settings.load());
            loaded.map_err(|error: ConfigError| format!("has an invalid {error}"))
        }
        let server = load(setting)?;
        self.anchor = server.trust_anchor();
        let trusted = self.anchor.as_ref().map(|anchor| &anchor.pem);
        let client = load(|key| trusted.filter(|_| key == "ssl.truststore.certificates").cloned())?;
        let host = self.bootstrap.rsplit_once(':').and_then(|(first, _)| first.rsplit(',').next()).unwrap_or_default();
        let verified = client.verify_server(&server, host.trim_matches(['[', ']']), now());
        verified.map_err(|reason| format!("has a certificate that clients of {host} reject: {reason}"))
    }
}

impl SecureDir {
    /// Writes the client config files.
    pub(crate) fn write_client_configs(&self, access: &Access) -> Result<()> {
        if let Some(anchor) = &access.anchor {
            self.write(BROKER_CA_FILE, &anchor.pem)?;
        }
        let ca = self.path(if access.anchor.is_some() { BROKER_CA_FILE } else { CA_CERTIFICATE_FILE });
        let (bootstrap, password) = (&access.bootstrap, &self.password);
        let strongest = access.mechanism();
        let client = format!(
            "# Super user credentials. Anyone who can read this file has full access.\n\
             bootstrap.servers={bootstrap}\n\
             security.protocol=SASL_SSL\n\
             {}\n\
             ssl.truststore.type=PEM\n\
             ssl.truststore.location={}\n",
            sasl_properties(strongest, ADMIN, password),
            ca.replace('\\', "\\\\"),
        );
        // librdkafka up to 2.6.0 sends a wrong SCRAM nonce, so prefer PLAIN. TLS protects the
        // password.
        let mechanism = if access.mechanisms.contains(&PLAIN) { PLAIN } else { strongest };
        let librdkafka = format!(
            "# Super user credentials. Anyone who can read this file has full access.\n\
             bootstrap.servers={bootstrap}\n\
             security.protocol=SASL_SSL\n\
             sasl.mechanism={mechanism}\n\
             sasl.username={ADMIN}\n\
             sasl.password={password}\n\
             ssl.ca.location={ca}\n"
        );
        self.write(CLIENT_PROPERTIES_FILE, &client)?;
        self.write(LIBRDKAFKA_CONFIG_FILE, &librdkafka)
    }

    /// Example commands that work as printed, with paths relative to the current directory where
    /// possible. Otherwise, a warning that explains why there are none.
    pub(crate) fn example_commands(&self, access: &Access) -> Result<Vec<String>, String> {
        let current_dir = std::env::current_dir().ok();
        let relative = |name| {
            let path = self.directory.join(name);
            let within = current_dir.as_ref().and_then(|current_dir| path.strip_prefix(current_dir).ok());
            shell_quote(&within.unwrap_or(&path).display().to_string())
        };
        if let Some(problem) = &access.problem {
            return Err(format!("{ADMIN} cannot connect with {}: {problem}", relative(CLIENT_PROPERTIES_FILE)));
        }
        let mut commands = vec![format!("leat topic list --command-config {}", relative(CLIENT_PROPERTIES_FILE))];
        if access.librdkafka_warning().is_none() {
            commands.push(format!("kcat -F {} -L", relative(LIBRDKAFKA_CONFIG_FILE)));
        }
        Ok(commands)
    }
}

/// Quotes a word for the shell.
pub(crate) fn shell_quote(word: &str) -> String {
    let is_plain = |char: char| char.is_alphanumeric() || "/._-+:@%".contains(char);
    if word.chars().all(is_plain) { word.to_owned() } else { format!("'{}'", word.replace('\'', "'\\''")) }
}
