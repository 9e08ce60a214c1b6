//! Client properties with credentials, and the files that hold them.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::terminal::error::{Error, Result};
use leat_protocol::properties;
use leat_security::jaas;
use tempfile::NamedTempFile;

use crate::session::Connection;

pub(super) const PLAIN: &str = "PLAIN";

/// The SASL mechanisms that use a password, strongest first.
pub(super) const PASSWORD_MECHANISMS: [&str; 3] = ["SCRAM-SHA-512", "SCRAM-SHA-256", PLAIN];

/// New contents for a file that only its owner can read. The file is unchanged until
/// [`StagedFile::commit`], and stays so if this is dropped.
pub(crate) struct StagedFile {
    path: PathBuf,
    temporary: NamedTempFile,
}

impl StagedFile {
    /// Fails if the file could not be replaced, so call it before the change that it records.
    pub(crate) fn create(path: &Path) -> Result<Self> {
        let failed = |error| Error::file(path.display(), &error);
        if path.is_dir() {
            return Err(failed(io::ErrorKind::IsADirectory.into()));
        }
        let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."));
        Ok(Self { path: path.to_owned(), temporary: NamedTempFile::new_in(directory).map_err(failed)? })
    }

    pub(crate) fn write(mut self, text: &str) -> Result<Self> {
        let written = self.temporary.write_all(text.as_bytes()).and_then(|()| self.temporary.as_file().sync_all());
        written.map_err(|error| Error::file(self.path.display(), &error))?;
        Ok(self)
    }

    /// Replaces the file atomically. If that fails, the contents are kept: they may be the only
    /// copy of a password that is already in effect.
    pub(crate) fn commit(self) -> Result<()> {
        let Err(mut failed) = self.temporary.persist(&self.path) else { return Ok(()) };
        failed.file.disable_cleanup(true);
        let (path, kept) = (self.path.display(), failed.file.path().display());
        Err(Error::Failed(format!("{path}: {}; its new contents are in {kept}", failed.error)))
    }
}

/// The properties of a connection without its identity, as the basis for another user's.
pub(crate) struct ClientTemplate {
    text: String,
    /// The connection's SASL mechanism, which the broker is known to have enabled.
    mechanism: String,
}

impl ClientTemplate {
    pub(crate) fn new(connection: &Connection) -> Result<Self> {
        let mut all = Vec::new();
        if let Some(path) = &connection.command_config {
            all = properties::read(&fs::read_to_string(path).map_err(|error| Error::file(path.display(), &error))?);
        }
        all.extend(connection.properties.iter().cloned());
        let config = connection.admin_config()?;
        let mut text = format!("bootstrap.servers={}\n", config.get("bootstrap.servers").unwrap_or_default());
        let excluded = ["sasl.", "ssl.key", "ssl.certificate.", "client.id", "bootstrap.servers", "security.protocol"];
        for (key, value) in all.iter().filter(|(key, _)| !excluded.iter().any(|prefix| key.starts_with(prefix))) {
            text += &format!("{key}={}\n", value.replace('\\', "\\\\").replace('\n', "\\n"));
        }
        let protocol = config.get("security.protocol").filter(|protocol| protocol.starts_with("SASL_"));
        text += &format!("security.protocol={}\n", protocol.as_deref().unwrap_or("SASL_SSL"));
        Ok(Self { text, mechanism: config.get("sasl.mechanism").unwrap_or_default() })
    }

    pub(crate) fn for_user(&self, user: &str, password: &str) -> String {
        let mechanism = PASSWORD_MECHANISMS.into_iter().find(|mechanism| *mechanism == self.mechanism);
        format!("{}{}\n", self.text, sasl_properties(mechanism.unwrap_or(PASSWORD_MECHANISMS[0]), user, password))
    }

    /// Delegation tokens work only with SCRAM.
    pub(crate) fn for_token(&self, id: &str, password: &str) -> String {
        let mechanism = if self.mechanism.starts_with("SCRAM") { &self.mechanism } else { PASSWORD_MECHANISMS[0] };
        format!("{}{} tokenauth=\"true\";\n", self.text, sasl_properties(mechanism, id, password).trim_end_matches(';'))
    }
}

/// The client properties with which a user authenticates.
pub(super) fn sasl_properties(mechanism: &str, user: &str, password: &str) -> String {
    // Escape twice: for the quoted JAAS option, then for the property value. Java reads such files
    // as Latin-1.
    let escape = |text: &str| -> String {
        let option = text.replace('\\', "\\\\").replace('"', "\\\"").replace('\\', "\\\\");
        let escape_non_ascii = |char: char| match u16::try_from(u32::from(char)) {
            Ok(code) if !char.is_ascii() => format!("\\u{code:04x}"),
            _ => char.to_string(),
        };
        option.chars().map(escape_non_ascii).collect()
    };
    let module = if mechanism == PLAIN { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
    format!(
        "sasl.mechanism={mechanism}\n\
         sasl.jaas.config=org.apache.kafka.common.security.{module} required username=\"{}\" password=\"{}\";",
        escape(user),
        escape(password)
    )
}

/// Extracts the password from a properties file.
pub(super) fn password(properties_text: &str) -> Option<String> {
    let (_, jaas_config) = properties::read(properties_text).into_iter().find(|(key, _)| key == "sasl.jaas.config")?;
    jaas::Options::parse(&jaas_config)?.get("password").map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_with_special_characters_round_trips() {
        for text in ["simple", "a \"b\" \\c\\ 'd';=#!", "pêche"] {
            for mechanism in PASSWORD_MECHANISMS {
                assert_eq!(password(&sasl_properties(mechanism, "ann", text)).as_deref(), Some(text));
            }
        }
    }
}
