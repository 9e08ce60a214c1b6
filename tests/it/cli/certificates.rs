//! Brokers and clients with the files and settings that users bring. The tests of `leat-security`
//! cover every format.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leat_security::authority::{CertificateAuthority, Validity};

use super::leat::{leat_in, start_broker_in};
use crate::harness::wait_until;

/// Writes `tls.key`, `tls.crt` and `ca.crt`, as cert-manager names them.
pub(crate) fn issue_certificate(directory: &Path, host: &str) {
    let from = SystemTime::now().duration_since(UNIX_EPOCH).unwrap() - Duration::from_secs(600);
    let validity = Validity { from, lifetime: Duration::from_secs(90 * 24 * 3600) };
    let ca = CertificateAuthority::new("a CA", validity).unwrap();
    let issued = ca.issue("leat", &[host], validity).unwrap();
    for (name, text) in
        [("tls.key", issued.key.as_str()), ("tls.crt", &issued.certificate), ("ca.crt", ca.certificate())]
    {
        fs::write(directory.join(name), text).unwrap();
    }
}

/// Starts a broker that requires certificates, and connects to it. Both sides have `settings`.
/// Returns the broker's log.
fn connect_with(directory: &Path, settings: &str, client_options: &str) -> String {
    let options =
        |flag: &str| settings.split_whitespace().map(|setting| format!(" {flag} ssl.{setting}")).collect::<String>();
    let listener = "--listen SSL://127.0.0.1:0 --set ssl.client.auth=REQUIRED";
    let broker = start_broker_in(directory, &format!("{listener}{}", options("--set")));
    let list = format!("topic list -b {} -X security.protocol=SSL{} {client_options}", broker.bootstrap, options("-X"));
    leat_in(directory, &list).ok();
    broker.stop().err
}

fn run_script(directory: &Path, script: &str) {
    let output = Command::new("sh").args(["-ec", script]).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn separate_files_and_types_in_lowercase_are_accepted() {
    let directory = tempfile::tempdir().unwrap();
    issue_certificate(directory.path(), "127.0.0.1");
    let files = "key.location=tls.key certificate.location=tls.crt truststore.location=ca.crt";
    connect_with(directory.path(), &format!("{files} keystore.type=pkcs12 truststore.type=Pem"), "");
}

#[test]
#[ignore = "needs keytool"]
fn an_ec_key_of_keytool_is_accepted() {
    let directory = tempfile::tempdir().unwrap();
    let script =
        "keytool -genkeypair -keystore own -storepass changeit -keyalg EC -dname CN=leat -ext san=ip:127.0.0.1";
    run_script(directory.path(), script);
    let settings =
        "keystore.location=own keystore.password=changeit truststore.location=own truststore.password=changeit";
    connect_with(directory.path(), settings, "");
}

#[test]
#[ignore = "needs openssl"]
fn a_key_with_3des_and_a_certificate_without_extensions_are_accepted() {
    let directory = tempfile::tempdir().unwrap();
    let script = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -keyout ca.key -out ca.crt
                  openssl req -newkey rsa:2048 -nodes -subj /CN=leat -keyout plain.key -out request
                  openssl x509 -req -in request -CA ca.crt -CAkey ca.key -CAcreateserial -out tls.crt
                  openssl pkcs8 -topk8 -v2 des3 -in plain.key -passout pass:changeit | cat - tls.crt > own";
    run_script(directory.path(), script);
    let settings = "keystore.location=own key.password=changeit truststore.location=ca.crt";
    let log = connect_with(directory.path(), settings, "-X ssl.endpoint.identification.algorithm=");
    assert!(log.contains("it has no subjectAltName"), "{log}");
}

#[test]
fn a_sasl_listener_requires_certificates_only_by_its_own_key() {
    let directory = tempfile::tempdir().unwrap();
    let list = || leat_in(directory.path(), "topic list --command-config data-secure/client.properties");
    let broker = start_broker_in(directory.path(), "--secure --set ssl.client.auth=required");
    list().ok();
    assert!(broker.stop().err.contains("set listener.name.sasl_ssl.ssl.client.auth"));

    let options = "--secure --listen SASL_SSL://127.0.0.1:0 --set listener.name.sasl_ssl.ssl.client.auth=required";
    let _broker = start_broker_in(directory.path(), options);
    assert!(list().err.contains("requires a client certificate"));
}

#[test]
fn a_certificate_outside_its_validity_does_not_replace_a_valid_one() {
    let directory = tempfile::tempdir().unwrap();
    issue_certificate(directory.path(), "127.0.0.1");
    let options = "--listen SSL://127.0.0.1:0 --set ssl.key.location=tls.key --set ssl.certificate.location=tls.crt";
    let broker = start_broker_in(directory.path(), options);
    let list = format!("topic list -b {} -X security.protocol=SSL -X ssl.ca.location=ca.crt", broker.bootstrap);
    let (now, day) = (SystemTime::now().duration_since(UNIX_EPOCH).unwrap(), Duration::from_secs(24 * 3600));
    for (from, reason) in [(now - 2 * day, "it expired at"), (now + day, "it is not valid before")] {
        let validity = Validity { from, lifetime: day };
        let ca = CertificateAuthority::new("a CA", validity).unwrap();
        let issued = ca.issue("leat", &["127.0.0.1"], validity).unwrap();
        fs::write(directory.path().join("tls.key"), issued.key.as_str()).unwrap();
        fs::write(directory.path().join("tls.crt"), &issued.certificate).unwrap();
        wait_until(reason, || broker.log().contains(reason));
        leat_in(directory.path(), &list).ok();
    }
}
