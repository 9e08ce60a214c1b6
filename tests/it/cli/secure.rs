//! `--secure` leaves no listener without TLS and authentication, overrides nothing silently, and
//! prints only commands that work.

use std::fs;

use super::certificates::issue_certificate;
use super::leat::{leat, leat_in, start_broker, start_broker_in};
use crate::harness::{Process, free_base_port, free_port};

const AS_ADMIN: &str = "--command-config data-secure/client.properties";

#[test]
fn every_listener_is_secured_whatever_its_name_and_protocol() {
    let cases: [(&[&str], &[&str]); 4] = [
        (&["OUTSIDE", "INSIDE"], &["listener.security.protocol.map=OUTSIDE:PLAINTEXT,INSIDE:SASL_PLAINTEXT"]),
        (&["PLAINTEXT", "SASL_PLAINTEXT", "SSL", "SASL_SSL"], &[]),
        (&["SASL_SSL"], &["listener.security.protocol.map=SASL_SSL:PLAINTEXT"]),
        (
            &["PLAINTEXT"],
            &["listener.security.protocol.map=PLAINTEXT:PLAINTEXT", "inter.broker.listener.name=plaintext"],
        ),
    ];
    for (names, settings) in cases {
        let directory = tempfile::tempdir().unwrap();
        let (data, admin) = (directory.path().join("data"), directory.path().join("data-secure/client.properties"));
        let addresses: Vec<_> = names.iter().map(|_| format!("127.0.0.1:{}", free_port())).collect();
        let listeners: Vec<_> =
            names.iter().zip(&addresses).map(|(name, address)| format!("{name}://{address}")).collect();
        let listeners = listeners.join(",");
        let mut args = vec!["--secure", "--data-dir", data.to_str().unwrap(), "--listen", &listeners];
        args.extend(settings.iter().flat_map(|setting| ["--set", setting]));
        let _broker = start_broker(&args);
        for address in &addresses {
            let error = leat(&["topic", "list", "-b", address]).failed(3);
            assert!(error.contains("requires TLS"), "{listeners}: {error}");
            // Only a super user can list users, so the listener has authenticated the client.
            let users = leat(&["user", "list", "-b", address, "--command-config", admin.to_str().unwrap()]).ok();
            assert!(users.contains("admin"), "{listeners}: {users}");
        }
    }
}

#[test]
fn a_listener_that_requires_client_certificates_keeps_its_protocol() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let (listener, required) = ("SSL://127.0.0.1:0", "listener.name.ssl.ssl.client.auth=required");
    let broker = start_broker(&["--secure", "--data-dir", &path("data"), "--listen", listener, "--set", required]);
    let trusted = format!("ssl.truststore.location={}", path("data-secure/ca.pem"));
    let mut list = vec!["topic", "list", "-b", &broker.bootstrap];
    list.extend(["--property", "security.protocol=SSL", "--property", &trusted]);
    let rejected = leat(&list);
    assert!(rejected.code != 0 && rejected.err.contains("requires a client certificate"), "{rejected:?}");
    let keystore = format!("ssl.keystore.location={}", path("data-secure/broker-0.pem"));
    list.extend(["--property", &keystore]);
    leat(&list).ok();
}

#[test]
fn a_secured_cluster_rejects_an_open_listener() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = directory.path().to_str().unwrap();
    let port = free_base_port().to_string();
    for setting in ["listener.security.protocol.map=SASL_SSL:PLAINTEXT", "1:listeners=PLAINTEXT://127.0.0.1:0"] {
        let cluster = format!("{cluster}/{}", setting.len());
        let up =
            ["cluster", "up", "--secure", "--nodes", "1", "--dir", &cluster, "--base-port", &port, "--set", setting];
        let output = leat(&up);
        leat(&["cluster", "down", "--dir", &cluster]);
        let error = output.failed(2);
        assert!(error.contains("PLAINTEXT") && error.contains("SASL_SSL"), "{error}");
    }
}

#[test]
fn the_configuration_file_keeps_its_certificate_mechanisms_and_users() {
    let directory = tempfile::tempdir().unwrap();
    let run = |args: &str| leat_in(directory.path(), args);
    issue_certificate(directory.path(), "127.0.0.1");
    let config = "ssl.key.location=tls.key\nssl.certificate.location=tls.crt\nssl.truststore.location=ca.crt\n\
                  sasl.enabled.mechanisms=PLAIN\nsuper.users=User:ops\nleat.bootstrap.user=ops:secret\n";
    fs::write(directory.path().join("server.properties"), config).unwrap();
    let broker = start_broker_in(directory.path(), "--secure --config server.properties");
    // Only a super user can list users.
    run(&format!("user list {AS_ADMIN}")).ok();
    let as_ops = format!(
        "user list -b {} -X security.protocol=SASL_SSL -X ssl.ca.location=ca.crt -X sasl.username=ops \
         -X sasl.password=secret",
        broker.bootstrap
    );
    run(&format!("{as_ops} -X sasl.mechanism=PLAIN")).ok();
    run(&format!("{as_ops} -X sasl.mechanism=SCRAM-SHA-512")).failed(1);
    let output = broker.stop();
    assert!(output.out.contains(AS_ADMIN) && output.out.contains("kcat"), "{output:?}");
    assert!(output.err.contains("--secure adds User:admin to super.users=User:ops"), "{output:?}");
}

#[test]
fn disabling_the_authorizer_takes_set_and_is_never_silent() {
    let directory = tempfile::tempdir().unwrap();
    let run = |args: &str| leat_in(directory.path(), args);
    fs::write(directory.path().join("leat.toml"), "authorizer.class.name = \"\"").unwrap();
    for (option, code, warning) in [
        ("--config leat.toml", 1, "--secure overrides authorizer.class.name= of the configuration file"),
        ("--set authorizer.class.name=", 0, "--set authorizer.class.name= overrides --secure"),
    ] {
        let broker = start_broker_in(directory.path(), &format!("--secure {option}"));
        run(&format!("user add ann --write ann {AS_ADMIN}")).ok();
        assert_eq!(run("user list --command-config ann").code, code);
        let output = broker.stop();
        assert!(output.err.contains(warning), "{output:?}");
    }
}

#[test]
fn the_admin_is_created_beside_other_users_and_its_password_is_never_reset() {
    let directory = tempfile::tempdir().unwrap();
    let run = |args: &str| leat_in(directory.path(), args);
    let broker = start_broker_in(directory.path(), "");
    run(&format!("user add ann -b {}", broker.bootstrap)).ok();
    broker.stop();

    let broker = start_broker_in(directory.path(), "--secure");
    fs::copy(directory.path().join("data-secure/client.properties"), directory.path().join("old")).unwrap();
    run(&format!("user remove admin {AS_ADMIN}")).ok();
    assert!(broker.stop().out.contains(AS_ADMIN));

    let broker = start_broker_in(directory.path(), "--secure");
    run(&format!("topic list --command-config old -b {}", broker.bootstrap)).failed(1);
    run(&format!("user add admin --write new {AS_ADMIN}")).ok();
    assert!(broker.stop().err.contains("created the super user admin"));

    let broker = start_broker_in(directory.path(), "--secure");
    run(&format!("user list --command-config new -b {}", broker.bootstrap)).ok();
    let output = broker.stop();
    assert!(output.out.lines().count() == 1 && output.err.contains("the user has another password"), "{output:?}");

    fs::rename(directory.path().join("new"), directory.path().join("data-secure/client.properties")).unwrap();
    let broker = start_broker_in(directory.path(), "--secure");
    run(&format!("user list {AS_ADMIN}")).ok();
    assert!(broker.stop().out.contains(AS_ADMIN));
}

#[test]
fn commands_are_printed_only_if_they_work() {
    let mutual_tls = "--set ssl.client.auth=required --listen SSL://127.0.0.1:0";
    for (options, problem) in [
        (format!("{mutual_tls},SASL_SSL://127.0.0.1:0"), None),
        (mutual_tls.to_owned(), Some("listener SSL requires a client certificate")),
        (
            "--set ssl.key.location=tls.key --set ssl.certificate.location=tls.crt".to_owned(),
            Some("clients of 127.0.0.1 reject"),
        ),
    ] {
        let directory = tempfile::tempdir().unwrap();
        issue_certificate(directory.path(), "one.example");
        let broker = start_broker_in(directory.path(), &format!("--secure {options}"));
        let timeout = if problem.is_none() { 60 } else { 5 };
        let works = leat_in(directory.path(), &format!("user list --timeout {timeout} {AS_ADMIN}")).code == 0;
        let output = broker.stop();
        assert_eq!((works, output.out.contains(AS_ADMIN)), (problem.is_none(), problem.is_none()), "{output:?}");
        assert!(problem.is_none_or(|problem| output.err.contains(problem)), "{output:?}");
    }
}

#[test]
fn a_secured_cluster_combines_its_settings_and_prints_only_commands_that_work() {
    let directory = tempfile::tempdir().unwrap();
    let run = |args: &str| leat_in(directory.path(), args);
    let as_admin = "--command-config leat-cluster/secure/client.properties";
    let settings = "--set super.users=User:ops --set sasl.enabled.mechanisms=PLAIN";
    let first = run(&format!("cluster up --secure --nodes 1 --base-port {} {settings}", free_base_port()));
    let changed = run(&format!("user add admin {as_admin}"));
    let second = run("cluster up");
    run("cluster down").ok();
    assert!(first.out.contains(as_admin) && first.err.contains("--secure adds User:admin"), "{first:?}");
    changed.ok();
    assert!(!second.out.contains(as_admin) && second.err.contains("admin cannot connect"), "{second:?}");
}

#[test]
fn an_unwritable_audit_file_is_reported_at_startup() {
    for (file, is_reported) in [("missing/audit.log", true), (".", true), ("audit.log", false)] {
        let directory = tempfile::tempdir().unwrap();
        let output = start_broker_in(directory.path(), &format!("--set leat.audit.file={file}")).stop();
        assert_eq!(output.err.contains("leat.audit.file cannot be written"), is_reported, "{output:?}");
    }
}

#[test]
fn a_missing_kcat_command_is_explained() {
    for (options, reason) in [
        ("--set ssl.key.location=tls.key --set ssl.certificate.location=tls.crt", "trusts only a root CA"),
        ("--set sasl.enabled.mechanisms=SCRAM-SHA-512", "needs PLAIN"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        issue_certificate(directory.path(), "127.0.0.1");
        let output = start_broker_in(directory.path(), &format!("--secure {options}")).stop();
        assert!(!output.out.contains("kcat") && output.err.contains(reason), "{output:?}");
    }
}

#[test]
fn a_secured_broker_starts_open_only_on_purpose() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    start_broker_in(directory.path(), "--secure").kill();
    let error = Process::start_error(&data, &[]);
    assert!(error.contains("no listener authenticates") && error.contains("--secure"), "{error}");
    let error = Process::start_error(&data, &["listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT"]);
    assert!(error.contains("no ACL would be enforced"), "{error}");

    for args in ["--set leat.security.downgrade=true", ""] {
        let broker = start_broker_in(directory.path(), args);
        leat(&["user", "list", "-b", &broker.bootstrap]).ok();
        broker.stop();
    }
    start_broker_in(directory.path(), "--secure").stop();
    assert!(Process::start_error(&data, &[]).contains("leat.security.downgrade"));
}

#[test]
fn a_forgotten_flag_is_noticed_on_the_data_of_an_earlier_release() {
    let directory = crate::released::archive::unpack("b81221a", "level3");
    start_broker_in(directory.path(), "--secure").kill();
    assert!(Process::start_error(&directory.path().join("data"), &[]).contains("no listener authenticates"));
    for args in ["--set leat.security.downgrade=true", ""] {
        start_broker_in(directory.path(), args).kill();
    }
}

#[test]
fn removing_the_last_user_does_not_revive_its_password() {
    let directory = tempfile::tempdir().unwrap();
    let run = |args: &str| leat_in(directory.path(), args);
    let broker = start_broker_in(directory.path(), "--secure");
    fs::copy(directory.path().join("data-secure/client.properties"), directory.path().join("old")).unwrap();
    run(&format!("user remove admin {AS_ADMIN}")).ok();
    broker.kill();

    let broker = start_broker_in(directory.path(), "--secure");
    run(&format!("topic list --command-config old -b {}", broker.bootstrap)).failed(1);
    run(&format!("user remove admin {AS_ADMIN}")).ok();
    broker.stop();

    let _broker = start_broker_in(directory.path(), "--secure --set leat.bootstrap.user=ann:another");
    assert!(run(&format!("user list {AS_ADMIN}")).ok().contains("ann"));
}
