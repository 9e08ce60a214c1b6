//! `--secure`: a private certificate authority (CA), certificates, an admin user, and client config
//! files.
//!
//! Everything is in one directory that only its owner can read:
//!
//! | file | contents |
//! |---|---|
//! | `client.properties` | the admin's credentials, for `leat` and Java clients and tools |
//! | `librdkafka.conf` | the admin's credentials, for kcat and other librdkafka clients |
//! | `ca.pem` | the CA certificate, which clients trust |
//! | `ca-key.pem` | the CA key, which signs broker certificates |
//! | `NAME.pem` | a broker's key and certificate |
//! | `broker-ca.pem` | what clients trust instead, if the user has configured a certificate |

mod access;
mod credentials;
mod settings;

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use leat_broker::Config;
use leat_security::authority::{CertificateAuthority, Validity};
use leat_storage::fs::permissions::create_private_dir;
use sha2::{Digest as _, Sha256};

pub(crate) use self::access::{Access, shell_quote};
use self::credentials::password;
pub(crate) use self::credentials::{ClientTemplate, StagedFile};
pub(crate) use self::settings::BrokerSettings;
use crate::terminal::error::{Error, Result};

/// The initial super user.
pub(crate) const ADMIN: &str = "admin";

/// Subject of the CA. It must differ from the brokers' by more than case: OpenSSL ignores case, and
/// treats a certificate whose issuer equals its subject as self-signed.
const CA_SUBJECT: &str = "Leat authority";

/// Subject of all broker certificates. Brokers recognize each other by it.
const BROKER_SUBJECT: &str = "leat";

/// The protocol of secured listeners.
pub(crate) const SASL_SSL: &str = "SASL_SSL";

const CLIENT_PROPERTIES_FILE: &str = "client.properties";
const LIBRDKAFKA_CONFIG_FILE: &str = "librdkafka.conf";
const CA_CERTIFICATE_FILE: &str = "ca.pem";
const BROKER_CA_FILE: &str = "broker-ca.pem";
const CA_PRIVATE_KEY_FILE: &str = "ca-key.pem";

/// Certificate lifetime. Certificates are renewed at each start, so this bounds a broker's uptime.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Tolerated clock skew.
const CLOCK_SKEW: Duration = Duration::from_secs(24 * 3600);

/// The contents of the security directory.
pub(crate) struct SecureDir {
    directory: PathBuf,
    ca: CertificateAuthority,
    /// The password of [`ADMIN`].
    pub(crate) password: String,
}

impl SecureDir {
    /// Loads the directory, creating what is missing. The admin's password is then
    /// `initial_password`, or else random.
    pub(crate) fn load_or_create(directory: &Path, initial_password: Option<&str>) -> Result<SecureDir> {
        let failed = |error| Error::file(directory.display(), &error);
        create_private_dir(directory).map_err(failed)?;
        let directory = directory.canonicalize().map_err(failed)?;
        if directory.join(CLIENT_PROPERTIES_FILE).exists() {
            return SecureDir::load(&directory);
        }
        let password = initial_password.map_or_else(random_secret, |password| Ok(password.to_owned()))?;
        // Clients trust an existing CA, so keep it. Its certificate is written last.
        let has_ca = directory.join(CA_CERTIFICATE_FILE).exists();
        let ca = match has_ca {
            true => load_ca(&directory)?,
            false => CertificateAuthority::new(CA_SUBJECT, validity()).map_err(certificate_error)?,
        };
        let secure = SecureDir { directory, ca, password };
        if !has_ca {
            secure.write(CA_PRIVATE_KEY_FILE, &secure.ca.key())?;
            secure.write(CA_CERTIFICATE_FILE, secure.ca.certificate())?;
        }
        secure.write_client_configs(&Access::default())?;
        Ok(secure)
    }

    /// Loads an existing directory.
    pub(crate) fn load(directory: &Path) -> Result<SecureDir> {
        let ca = load_ca(directory)?;
        let password = password(&read(directory, CLIENT_PROPERTIES_FILE)?).ok_or_else(|| {
            Error::Failed(format!(
                "{}: the file contains no password",
                directory.join(CLIENT_PROPERTIES_FILE).display()
            ))
        })?;
        Ok(SecureDir { directory: directory.to_owned(), ca, password })
    }

    /// Issues a broker certificate for these host names and addresses.
    pub(crate) fn issue_broker_certificate(&self, name: &str, hosts: &[&str]) -> Result<()> {
        let issued = self.ca.issue(BROKER_SUBJECT, hosts, validity()).map_err(certificate_error)?;
        self.write(&format!("{name}.pem"), &format!("{}{}", issued.key.as_str(), issued.certificate))
    }

    /// The value of `leat.bootstrap.user`, which creates the admin user in a new cluster.
    pub(crate) fn bootstrap_user(&self) -> String {
        format!("{ADMIN}:{}", self.password)
    }

    /// The value of `delegation.token.secret.key`, derived from the CA key, which all brokers of
    /// the cluster share.
    pub(crate) fn token_secret(&self) -> String {
        let digest = Sha256::new().chain_update("delegation tokens").chain_update(self.ca.key().as_bytes());
        BASE64.encode(digest.finalize())
    }

    /// Path of the admin's client properties.
    pub(crate) fn client_properties_path(&self) -> PathBuf {
        self.directory.join(CLIENT_PROPERTIES_FILE)
    }

    fn certificate_path(&self, name: &str) -> String {
        self.path(&format!("{name}.pem"))
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        StagedFile::create(&self.directory.join(name))?.write(text)?.commit()
    }
}

/// The name and protocol of each listener that lacks TLS or accepts unauthenticated clients.
pub(crate) fn insecure_listeners(config: &Config) -> Vec<(&str, &'static str)> {
    let insecure = config.listeners.iter().filter_map(|listener| {
        let protocol = config.protocol(listener);
        let authenticates = protocol.has_login() || config.secured(listener, "ssl.client.auth") == Some("required");
        (!protocol.has_tls() || !authenticates).then_some((listener.name.as_str(), protocol.name()))
    });
    insecure.collect()
}

fn read(directory: &Path, name: &str) -> Result<String> {
    let path = directory.join(name);
    fs::read_to_string(&path).map_err(|error| Error::file(path.display(), &error))
}

fn load_ca(directory: &Path) -> Result<CertificateAuthority> {
    CertificateAuthority::from_pem(&read(directory, CA_CERTIFICATE_FILE)?, &read(directory, CA_PRIVATE_KEY_FILE)?)
        .map_err(certificate_error)
}

/// The HTTP `Authorization` header of the admin user, if the directory has its credentials.
pub(crate) fn http_auth_header(directory: &Path) -> Option<String> {
    let password = password(&fs::read_to_string(directory.join(CLIENT_PROPERTIES_FILE)).ok()?)?;
    Some(format!("Basic {}", BASE64.encode(format!("{ADMIN}:{password}"))))
}

/// Generates a random secret.
pub(crate) fn random_secret() -> Result<String> {
    let mut bytes = [0; 16];
    let read = File::open("/dev/urandom").and_then(|mut source| source.read_exact(&mut bytes));
    read.map_err(|error| Error::file("/dev/urandom", &error))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn validity() -> Validity {
    Validity { from: now().saturating_sub(CLOCK_SKEW), lifetime: CERTIFICATE_LIFETIME }
}

fn certificate_error(error: leat_security::authority::CaError) -> Error {
    Error::Failed(error.to_string())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn the_ca_and_password_persist_and_are_private() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path().join("secure");
        let first = SecureDir::load_or_create(&directory, None).unwrap();
        first.issue_broker_certificate("node-1", &["127.0.0.1", "localhost"]).unwrap();
        let again = SecureDir::load_or_create(&directory, None).unwrap();
        assert_eq!(again.bootstrap_user(), first.bootstrap_user());
        assert_eq!(again.ca.certificate(), first.ca.certificate());
        let files: Vec<_> = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().metadata().unwrap()).collect();
        assert_eq!(files.len(), 5);
        assert!(files.iter().all(|file| file.mode() & 0o077 == 0));
        assert_eq!(fs::metadata(&directory).unwrap().mode() & 0o077, 0);

        fs::remove_file(directory.join(CLIENT_PROPERTIES_FILE)).unwrap();
        assert_eq!(SecureDir::load_or_create(&directory, None).unwrap().ca.certificate(), first.ca.certificate());
    }
}
