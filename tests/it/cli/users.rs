//! A secured broker: users, ACLs and quotas.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use super::leat::{command, leat_in, start_broker, start_broker_in};
use crate::harness::CommandOutput;

fn as_user(file: &Path, args: &[&str]) -> CommandOutput {
    command(args).env("LEAT_COMMAND_CONFIG", file).output().unwrap().into()
}

fn produce(file: &Path, topic: &str) -> CommandOutput {
    let mut child = command(&["produce", topic]);
    let child =
        child.env("LEAT_COMMAND_CONFIG", file).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = child.spawn().unwrap();
    // The command may exit before it has read everything.
    let _ = child.stdin.take().unwrap().write_all(b"hello\n");
    child.wait_with_output().unwrap().into()
}

#[test]
fn a_user_has_only_the_granted_permissions() {
    let directory = tempfile::tempdir().unwrap();
    let (data, ann) = (directory.path().join("data"), directory.path().join("ann.properties"));
    let broker = start_broker(&["--data-dir", data.to_str().unwrap(), "--listen", "127.0.0.1:0", "--secure"]);
    let admin = directory.path().join("data-secure/client.properties");
    as_user(&admin, &["topic", "create", "flights", "archive"]).ok();

    assert_eq!(as_user(&admin, &["user", "add", "ann", "--write", ann.to_str().unwrap()]).ok(), "ann added\n");
    assert_eq!(as_user(&ann, &["topic", "list", "--json"]).ok(), "");
    produce(&ann, "flights").failed(1);
    let add_acl = ["acl", "add", "ann", "--allow", "read,write", "--topic", "fli*", "--json"];
    assert_eq!(as_user(&admin, &add_acl).ok().lines().count(), 2);
    produce(&ann, "flights").ok();
    assert_eq!(as_user(&ann, &["consume", "flights", "--from", "earliest", "--count", "1"]).ok(), "hello\n");
    produce(&ann, "archive").failed(1);
    as_user(&ann, &["user", "add", "eve"]).failed(1);

    as_user(&admin, &["quota", "add", "--user", "ann", "producer_byte_rate=1e6"]).ok();
    assert!(as_user(&admin, &["quota", "list"]).ok().contains("1000000"));
    as_user(&admin, &["quota", "remove", "--user", "ann"]).ok();
    as_user(&admin, &["quota", "remove", "--user", "ann"]).failed(4);
    assert_eq!(as_user(&admin, &["acl", "remove", "ann", "--operation", "write"]).ok(), "1 rule removed\n");
    produce(&ann, "flights").failed(1);

    let (password, old) = (directory.path().join("password"), fs::read_to_string(&ann).unwrap());
    fs::write(&password, "another one\n").unwrap();
    as_user(&admin, &["user", "add", "ann", "--password-file", password.to_str().unwrap()]).ok();
    let error = as_user(&ann, &["topic", "list"]).failed(1);
    let secret = old.split("password=\"").nth(1).unwrap().split('"').next().unwrap();
    assert!(error.contains("rejected user ann") && !error.contains(secret), "{error}");
    as_user(&admin, &["user", "remove", "ann"]).ok();
    assert!(!as_user(&admin, &["user", "list"]).ok().contains("ann"));

    let open = command(&["topic", "list", "--bootstrap-server", &broker.bootstrap]).output().unwrap();
    let error = CommandOutput::from(open).failed(3);
    assert!(error.contains("requires TLS") && error.contains("--command-config"), "{error}");
}

#[test]
fn a_credentials_file_is_replaced_only_after_success() {
    let directory = tempfile::tempdir().unwrap();
    let run = |args: &str| leat_in(directory.path(), args);
    // The written files must use the one mechanism that is enabled.
    let _broker = start_broker_in(directory.path(), "--secure --set sasl.enabled.mechanisms=SCRAM-SHA-256");
    let as_admin = "--command-config data-secure/client.properties";
    run(&format!("user add ann --write ann {as_admin}")).ok();
    let file_count = || fs::read_dir(directory.path()).unwrap().count();
    let before = (fs::read(directory.path().join("ann")).unwrap(), file_count());

    run("user add ann --write ann --command-config ann").failed(1);
    run("token add --owner admin --write ann --command-config ann").failed(1);
    // A file that cannot be written changes no password, and creates no token.
    for path in ["data", "missing/ann"] {
        assert_ne!(run(&format!("user add ann --write {path} {as_admin}")).code, 0);
        assert_ne!(run(&format!("token add --write {path} --command-config ann")).code, 0);
    }
    assert_eq!((fs::read(directory.path().join("ann")).unwrap(), file_count()), before);
    assert_eq!(run("token list --json --command-config ann").ok(), "");

    run("token add --write job --command-config ann").ok();
    run("topic list --command-config job").ok();
}
