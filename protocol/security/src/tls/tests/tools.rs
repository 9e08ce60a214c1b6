//! Creates keys and certificates with the tools that users have: OpenSSL 3 and `keytool`.

use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::{handshake, material};
use crate::tls::{ConfigError, KeyMaterial};

pub(super) const PASSWORD: &str = "changeit";

/// Shell functions for every script. `issue NAME [OPTION...]` signs NAME.key into NAME.crt.
const PRELUDE: &str = r#"
set -e
P256='-algorithm EC -pkeyopt ec_paramgen_curve:P-256'
request() { openssl req -new -key "$1.key" -subj "/CN=$1"; }
issue() {
    name=$1; shift
    request "$name" | openssl x509 -req -CA ca.crt -CAkey ca.key -days 2 -extfile host.ext -out "$name.crt" "$@"
}
"#;

/// A directory with a CA (`ca.key`, `ca.crt`) and a certificate for localhost (`tls.key`,
/// `tls.crt`).
pub(super) struct Tools(TempDir);

impl Tools {
    pub(super) fn new() -> Self {
        let tools = Self(tempfile::tempdir().unwrap());
        tools.run(
            "echo subjectAltName=DNS:localhost > host.ext
             openssl genpkey $P256 -out ca.key; openssl req -x509 -key ca.key -subj /CN=ca -days 2 -out ca.crt
             openssl genpkey $P256 -out tls.key; issue tls",
        );
        tools
    }

    #[track_caller]
    pub(super) fn run(&self, script: &str) {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{PRELUDE}{script}")]).current_dir(self.0.path()).stdin(Stdio::null());
        let output = shell.env("P", format!("pass:{PASSWORD}")).output().unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Runs the command that `error` suggests. Arguments stand in for the passwords that a user
    /// would type.
    #[track_caller]
    pub(super) fn run_suggestion(&self, error: &str) {
        let command = error.rsplit('`').nth(1).unwrap_or_else(|| panic!("no command in: {error}"));
        self.run(&format!(
            r#"openssl() {{
                   case $1 in
                       pkcs8 | pkcs12) command openssl "$@" -passin $P -passout $P;;
                       *) command openssl "$@";;
                   esac
               }}
               keytool() {{ command keytool "$@" -srcstorepass {PASSWORD} -deststorepass {PASSWORD}; }}
               {}"#,
            command.replace("HOST", "localhost")
        ));
    }

    pub(super) fn read(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.0.path().join(name)).unwrap()
    }

    /// Loads settings written as `key=value ...`, without the prefix `ssl.` and with paths relative
    /// to the directory.
    pub(super) fn load(&self, settings: &str) -> Result<KeyMaterial, ConfigError> {
        let setting = |setting: &str| {
            let (key, value) = setting.split_once('=').unwrap();
            let path = || self.0.path().join(value).display().to_string();
            (format!("ssl.{key}"), if key.ends_with("location") { path() } else { value.to_owned() })
        };
        // The first value of a key counts.
        let settings: Vec<_> = settings.split_whitespace().chain(["truststore.location=ca.crt"]).map(setting).collect();
        material(&settings.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect::<Vec<_>>())
    }

    #[track_caller]
    pub(super) fn error(&self, settings: &str) -> String {
        self.load(settings).expect_err(settings).to_string()
    }

    /// Runs a handshake in which the client presents its certificate, and returns that one's
    /// subject.
    pub(super) fn connect(&self, server: &str, client: &str) -> Result<String, String> {
        let server = self.load(&format!("{server} client.auth=required")).map_err(|error| error.to_string())?;
        let client = self.load(client).map_err(|error| error.to_string())?;
        Ok(handshake(&server, &client, "localhost")?.0.unwrap())
    }

    /// Asserts that the settings work for a server and for a client.
    #[track_caller]
    pub(super) fn assert_works(&self, settings: &str) {
        if let Err(error) = self.connect(settings, settings) {
            panic!("{settings}: {error}");
        }
    }
}
