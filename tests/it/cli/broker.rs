//! `leat broker`: address reporting, shutdown, and durability of acknowledged records.

use std::process::Stdio;

use super::leat::{command, leat, start_broker};
use crate::harness::{Process, wait_until};

fn run_against(broker: &Process, args: &[&str]) -> String {
    let output = command(args).env("LEAT_BOOTSTRAP_SERVER", &broker.bootstrap).output().unwrap();
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn it_reports_its_free_port_and_stops_on_sigterm() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let port_file = directory.path().join("port");
    let broker = start_broker(&[
        "--data-dir",
        data.to_str().unwrap(),
        "--listen",
        "127.0.0.1:0",
        "--port-file",
        port_file.to_str().unwrap(),
    ]);
    let port = std::fs::read_to_string(&port_file).unwrap();
    assert_eq!(broker.bootstrap, format!("127.0.0.1:{}", port.trim()));
    run_against(&broker, &["topic", "create", "t"]);

    broker.stop().ok();
}

#[test]
fn acknowledged_records_survive_a_kill() {
    let directory = tempfile::tempdir().unwrap();
    let args = ["--data-dir", directory.path().to_str().unwrap(), "--listen", "127.0.0.1:0"];
    let broker = start_broker(&args);
    run_against(&broker, &["topic", "create", "t", "--partitions", "2", "--config", "retention.ms=-1"]);
    let input = directory.path().join("lines");
    std::fs::write(&input, "one\ntwo\nthree\n").unwrap();
    run_against(&broker, &["produce", "t", "--partition", "1", input.to_str().unwrap()]);
    // Dropping it is a kill -9.
    drop(broker);

    let broker = start_broker(&args);
    assert_eq!(run_against(&broker, &["consume", "t", "--until", "latest"]), "one\ntwo\nthree\n");
    assert_eq!(run_against(&broker, &["consume", "t", "--from", "-1", "--until", "latest"]), "three\n");
}

#[test]
fn a_directory_in_use_and_an_address_in_use_are_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let broker = start_broker(&["--data-dir", data.to_str().unwrap(), "--listen", "127.0.0.1:0"]);
    let error = leat(&["broker", "--data-dir", data.to_str().unwrap(), "--listen", "127.0.0.1:0"]).failed(1);
    assert!(error.contains(data.to_str().unwrap()), "{error}");

    let other = directory.path().join("other");
    let error = leat(&["broker", "--data-dir", other.to_str().unwrap(), "--listen", &broker.bootstrap]).failed(1);
    assert!(error.contains(&broker.bootstrap), "{error}");
}

#[test]
fn it_keeps_serving_with_stdout_closed_and_stderr_full() {
    let directory = tempfile::tempdir().unwrap();
    let port_file = directory.path().join("port");
    let data = directory.path().join("data");
    let mut child = command(&["broker", "--listen", "127.0.0.1:0", "--http-listen", ""])
        .args(["--data-dir", data.to_str().unwrap()])
        .args(["--port-file", port_file.to_str().unwrap()])
        .env("LEAT_LOG", "info")
        .stdout(Stdio::piped())
        .stderr(std::fs::File::options().write(true).open("/dev/full").unwrap())
        .spawn()
        .unwrap();
    drop(child.stdout.take());
    wait_until("the broker writes its port or exits", || port_file.exists() || child.try_wait().unwrap().is_some());
    let address = format!("127.0.0.1:{}", std::fs::read_to_string(&port_file).unwrap().trim());
    let listed = leat(&["topic", "list", "-b", &address]);
    child.kill().unwrap();
    child.wait().unwrap();
    listed.ok();
}

#[test]
fn its_configuration_changes_while_it_runs() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start_broker(&["--data-dir", directory.path().to_str().unwrap(), "--listen", "127.0.0.1:0"]);
    let shown = || run_against(&broker, &["config", "broker", "0", "--json"]);
    assert!(!shown().contains("log.retention.ms"));
    run_against(&broker, &["config", "broker", "0", "--config", "log.retention.ms=86400000"]);
    assert!(shown().contains(r#"{"name":"log.retention.ms","value":"86400000","source":"broker","read_only":false}"#));
    run_against(&broker, &["config", "broker", "0", "--unset", "log.retention.ms"]);
    assert!(!shown().contains("log.retention.ms"));
}
