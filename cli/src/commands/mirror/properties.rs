//! Reads the client properties of a source. The brokers get no files, so certificates become text.

use std::collections::BTreeMap;
use std::path::PathBuf;

use leat_client::cluster_api::ClientProperties;
use leat_protocol::properties;

use crate::terminal::error::{Error, Result};

const REGISTRY_PREFIX: &str = "schema.registry.";

/// Each property that names a file, with those that get its text.
const FILES: [(&str, &[&str]); 5] = [
    ("ssl.truststore.location", &["ssl.ca.pem"]),
    ("ssl.ca.location", &["ssl.ca.pem"]),
    ("ssl.keystore.location", &["ssl.key.pem", "ssl.certificate.pem"]),
    ("ssl.key.location", &["ssl.key.pem"]),
    ("ssl.certificate.location", &["ssl.certificate.pem"]),
];

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Source")]
pub(super) struct SourceOptions {
    /// Brokers of the source [default: bootstrap.servers of the file]
    #[arg(long, value_name = "HOST:PORT,...")]
    source: Option<String>,

    /// Read security.protocol, sasl.*, ssl.* and schema.registry.* from this file. Certificates must be PEM
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,

    /// Copy the schemas of this registry, with their ids
    #[arg(long, value_name = "URL")]
    registry: Option<String>,
}

impl SourceOptions {
    pub(super) fn has_properties(&self) -> bool {
        self.source_config.is_some() || self.registry.is_some()
    }

    /// The source's addresses, and its properties.
    pub(super) fn read(&self) -> Result<(Option<String>, ClientProperties)> {
        let (mut source, mut selected) = (self.source.clone(), BTreeMap::new());
        if let Some(path) = &self.source_config {
            let text =
                std::fs::read_to_string(path).map_err(|error| Error::Failed(format!("{}: {error}", path.display())))?;
            for (key, value) in properties::read(&text) {
                if key == "bootstrap.servers" {
                    source.get_or_insert(value);
                } else {
                    select(&key, value, &mut selected)?;
                }
            }
        }
        selected.extend(self.registry.clone().map(|url| (format!("{REGISTRY_PREFIX}url"), url)));
        Ok((source, ClientProperties(selected)))
    }
}

/// The file may be an application's, whose other properties do not matter.
fn select(key: &str, value: String, selected: &mut BTreeMap<String, String>) -> Result<()> {
    let is_for_registry = [REGISTRY_PREFIX, "basic.auth.", "bearer.auth."].iter().any(|it| key.starts_with(it));
    let (prefix, name) = (if is_for_registry { REGISTRY_PREFIX } else { "" }, key.trim_start_matches(REGISTRY_PREFIX));
    if let Some((_, text_keys)) = FILES.iter().find(|it| it.0 == name) {
        let bytes = std::fs::read(&value).map_err(|error| Error::Failed(format!("{key}={value}: {error}")))?;
        let Some(text) = String::from_utf8(bytes).ok().filter(|it| it.contains("-----BEGIN")) else {
            let remedy = "`keytool -list -rfc` prints a truststore as PEM, and `openssl pkcs12 -nodes` a keystore";
            return Err(Error::Failed(format!("{key}={value} is not PEM: {remedy}")));
        };
        selected.extend(text_keys.iter().map(|it| (format!("{prefix}{it}"), text.clone())));
    } else if (is_for_registry || ["security.", "sasl.", "ssl."].iter().any(|it| name.starts_with(it)))
        && !name.ends_with("store.type")
        && !name.ends_with("store.password")
    {
        selected.insert(format!("{prefix}{name}"), value);
    }
    Ok(())
}
