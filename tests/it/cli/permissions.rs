//! Data directories are private to their owner. Every command here runs with a umask of 0.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use super::leat::{leat_in, start_broker_in};
use crate::harness::free_base_port;

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}

/// The distinct permissions of `path` and of everything below it, in octal.
fn modes_below(path: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(path).into_iter().flatten();
    entries.flat_map(|entry| modes_below(&entry.unwrap().path())).chain([format!("{:o}", mode(path) & 0o777)]).collect()
}

/// Writes a record, so that a partition has files.
fn produce(directory: &Path, connection: &str) {
    fs::write(directory.join("input"), "hello\n").unwrap();
    leat_in(directory, &format!("topic create flights {connection}")).ok();
    leat_in(directory, &format!("produce flights input {connection}")).ok();
}

#[test]
fn a_new_data_directory_is_private() {
    let directory = tempfile::tempdir().unwrap();
    let broker = start_broker_in(directory.path(), "--secure");
    produce(directory.path(), "--command-config data-secure/client.properties");
    broker.stop();
    assert!(directory.path().join("data/flights-0").is_dir());
    for name in ["data", "data-secure"] {
        assert_eq!(Vec::from_iter(modes_below(&directory.path().join(name))), ["600", "700"], "{name}");
    }
}

#[test]
fn a_cluster_directory_is_private() {
    let directory = tempfile::tempdir().unwrap();
    let up = leat_in(directory.path(), &format!("cluster up --secure --nodes 2 --base-port {}", free_base_port()));
    leat_in(directory.path(), "cluster down").ok();
    up.ok();
    assert_eq!(Vec::from_iter(modes_below(&directory.path().join("leat-cluster"))), ["600", "700"]);
}

#[test]
fn an_existing_directory_keeps_only_the_group_access_that_was_chosen() {
    for (before, after, modes) in [
        (0o755, 0o700, ["600", "700"]),
        (0o777, 0o700, ["600", "700"]),
        // For a backup user, and as Kubernetes prepares a volume for `fsGroup`.
        (0o750, 0o750, ["640", "750"]),
        (0o2775, 0o2770, ["660", "770"]),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        fs::create_dir(&data).unwrap();
        fs::set_permissions(&data, Permissions::from_mode(before)).unwrap();
        let broker = start_broker_in(directory.path(), "");
        produce(directory.path(), &format!("-b {}", broker.bootstrap));
        let log = broker.stop().err;
        assert_eq!(
            (mode(&data), log.contains("restricted a directory")),
            (after, before != after),
            "{before:o}: {log}"
        );
        assert_eq!(Vec::from_iter(modes_below(&data)), modes, "{before:o}");
    }
}

#[test]
fn a_directory_that_is_not_the_brokers_keeps_its_permissions() {
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), Permissions::from_mode(0o755)).unwrap();
    fs::write(directory.path().join("notes"), "mine").unwrap();
    for command in ["broker --data-dir . --listen 127.0.0.1:0 --http-listen=", "cluster up --dir ."] {
        leat_in(directory.path(), command).failed(1);
        assert_eq!(mode(directory.path()), 0o755, "{command}");
    }
}
