//! `leat broker --secure`: derives its configuration from the unsecured one, and sets up the admin
//! user once the broker runs.

use std::fs;
use std::path::{Path, PathBuf};

use leat_broker::{Broker, Config};

use crate::commands::config::BrokerConfigSources;
use crate::secure::{ADMIN, Access, BrokerSettings, SASL_SSL, SecureDir, insecure_listeners, random_secret};
use crate::terminal::error::{Error, Result};

/// Loopback names and addresses.
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Reads the configuration, and secures each of its listeners.
pub(super) fn load(sources: &BrokerConfigSources) -> Result<(Config, SecureDir)> {
    let unsecured = sources.load()?;
    let [data_dir] = &unsecured.log_dirs[..] else {
        return Err(Error::Usage("--secure: log.dirs is empty".to_owned()));
    };
    let bootstrap_user = unsecured.leat_bootstrap_user.as_deref().and_then(|user| user.split_once(':'));
    let admin_password = bootstrap_user.filter(|(user, _)| *user == ADMIN).map(|(_, password)| password);
    let secure = SecureDir::load_or_create(&secure_dir(data_dir), admin_password)?;
    let advertised = unsecured.advertised_listeners.clone().unwrap_or_default();
    let non_wildcard = unsecured.listeners.iter().chain(&advertised).filter(|listener| !listener.is_wildcard());
    let name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let local_hosts = LOOPBACK_HOSTS.into_iter().chain([name.trim()]).filter(|name| !name.is_empty());
    let mut hosts: Vec<&str> = non_wildcard.map(|listener| listener.host.as_str()).chain(local_hosts).collect();
    hosts.sort_unstable();
    hosts.dedup();
    let name = broker_name(&unsecured);
    secure.issue_broker_certificate(&name, &hosts)?;
    let mut settings = BrokerSettings::new(&secure, &name, &unsecured);
    settings.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    settings.overrides.extend(listener_settings(&unsecured));
    if unsecured.delegation_token_secret_key.is_none() {
        settings.set("delegation.token.secret.key", &secure.token_secret());
    }
    if bootstrap_user.is_none() {
        settings.set("leat.bootstrap.user", &secure.bootstrap_user());
    }
    Ok((sources.load_with(settings.overrides)?, secure))
}

/// The name of the broker's certificate.
fn broker_name(config: &Config) -> String {
    format!("broker-{}", config.node_id)
}

/// The directory beside the data directory.
fn secure_dir(data_dir: &Path) -> PathBuf {
    let with_suffix = |path: &Path| {
        let mut path = path.as_os_str().to_owned();
        path.push("-secure");
        PathBuf::from(path)
    };
    // With a trailing slash or dot, earlier releases put it inside the data directory.
    let trimmed = data_dir.components().as_path();
    if let Some(existing) = [with_suffix(data_dir), with_suffix(trimmed)].into_iter().find(|path| path.exists()) {
        return existing;
    }
    // `.` and `..` have no name to append to.
    let resolved = trimmed.canonicalize().ok().filter(|_| trimmed.file_name().is_none());
    with_suffix(resolved.as_deref().unwrap_or(trimmed))
}

/// Writes the admin's client config files, and creates the user if the cluster has only others.
/// Returns the example commands, if they work.
pub(super) fn set_up_admin(broker: &Broker, config: &Config, mut secure: SecureDir) -> Result<Vec<String>> {
    let mut access = Access::choose(&secure, &broker_name(config), config, |listener| {
        let address = broker.listener_bootstrap(&listener.name).unwrap_or_default();
        // No certificate names a wildcard address.
        match address.rsplit_once(':') {
            Some(("0.0.0.0", port)) => format!("127.0.0.1:{port}"),
            Some(("[::]", port)) => format!("[::1]:{port}"),
            _ => address,
        }
    });
    let is_missing = !broker.has_user(ADMIN);
    if is_missing {
        // The user may have been removed because its password had leaked.
        secure.password = random_secret()?;
    }
    secure.write_client_configs(&access)?;
    if is_missing {
        match broker.create_user(ADMIN, &secure.password) {
            Ok(()) => tracing::warn!("--secure created the super user {ADMIN}, with a new password"),
            Err(error) => access.problem = Some(format!("the user cannot be created: {error}")),
        }
    }
    if access.problem.is_none() && !broker.has_password(ADMIN, access.mechanism(), &secure.password) {
        access.problem = Some("the user has another password; put it into that file".to_owned());
    }
    if let Some(warning) = access.librdkafka_warning() {
        tracing::warn!("{warning}");
    }
    Ok(secure.example_commands(&access).unwrap_or_else(|warning| {
        tracing::warn!("{warning}");
        Vec::new()
    }))
}

/// The settings that switch every insecure listener to SASL_SSL.
fn listener_settings(unsecured: &Config) -> Vec<(String, String)> {
    // Brokers match each other's listeners by name, so rename the default listener, PLAINTEXT, to
    // SASL_SSL as every earlier release does.
    let has_sasl_ssl_listener = unsecured.listeners.iter().any(|listener| listener.name == SASL_SSL);
    let renamed = |name: &str| if name == "PLAINTEXT" && !has_sasl_ssl_listener { SASL_SSL } else { name }.to_owned();
    let insecure = insecure_listeners(unsecured);
    let protocols = unsecured.listeners.iter().map(|listener| {
        let (name, configured) = (renamed(&listener.name), unsecured.protocol(listener).name());
        let is_switched = insecure.iter().any(|(insecure, _)| *insecure == listener.name);
        if is_switched && name == listener.name {
            tracing::warn!(listener = %name, configured, "--secure switches the listener to SASL_SSL");
        }
        format!("{name}:{}", if is_switched || name != listener.name { SASL_SSL } else { configured })
    });
    let mut overrides = vec![("listener.security.protocol.map", protocols.collect::<Vec<_>>().join(","))];
    for (key, listeners) in
        [("listeners", Some(&unsecured.listeners)), ("advertised.listeners", unsecured.advertised_listeners.as_ref())]
    {
        let Some(listeners) = listeners else { continue };
        let listeners = listeners.iter().cloned().map(|mut listener| {
            listener.name = renamed(&listener.name);
            listener.to_string()
        });
        overrides.push((key, listeners.collect::<Vec<_>>().join(",")));
    }
    if let Some(name) = &unsecured.inter_broker_listener_name {
        overrides.push(("inter.broker.listener.name", renamed(&name.to_uppercase())));
    }
    overrides.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secrets_are_beside_a_data_directory_that_is_given_by_dots() {
        let current = std::env::current_dir().unwrap().canonicalize().unwrap();
        assert_eq!(secure_dir(Path::new(".")), PathBuf::from(format!("{}-secure", current.display())));

        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        fs::create_dir_all(root.join("data/inner")).unwrap();
        assert_eq!(secure_dir(&root.join("data/inner/..")), root.join("data-secure"));
        let existing = root.join("data/inner/..-secure");
        fs::create_dir(&existing).unwrap();
        assert_eq!(secure_dir(&root.join("data/inner/..")), existing);
    }
}
