//! What an operator does to the directories of a stopped broker.

use std::fs;
use std::path::{Path, PathBuf};

use crate::harness::Cluster;

/// The topic whose directory holds the metadata.
pub(super) const METADATA_TOPIC: &str = "__cluster_metadata";

/// The directory of a topic's partition 0.
pub(super) fn partition_directory(data_dir: &Path, topic: &str) -> PathBuf {
    data_dir.join(format!("{topic}-0"))
}

pub(super) fn backup_directory(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.directory(node).with_extension("backup")
}

pub(super) fn wipe(cluster: &Cluster, node: usize) {
    remove(&cluster.directory(node));
    fs::create_dir(cluster.directory(node)).expect("an empty directory");
}

pub(crate) fn delete_partition(cluster: &Cluster, node: usize, topic: &str) {
    remove(&partition_directory(&cluster.directory(node), topic));
}

pub(crate) fn back_up(cluster: &Cluster, node: usize) {
    replace_with_copy(&cluster.directory(node), &backup_directory(cluster, node));
}

pub(super) fn restore(cluster: &Cluster, node: usize) {
    replace_with_copy(&backup_directory(cluster, node), &cluster.directory(node));
}

/// Restores one partition's directory from the backup. If the backup does not have it, it is
/// removed from the broker too.
pub(crate) fn restore_partition(cluster: &Cluster, node: usize, topic: &str) {
    cluster.empty_journal(node);
    let from = partition_directory(&backup_directory(cluster, node), topic);
    replace_with_copy(&from, &partition_directory(&cluster.directory(node), topic));
}

/// Simulates a disk snapshot, which preserves file creation times: the original files become the
/// snapshot, and the broker continues on a copy.
pub(super) fn take_disk_snapshot(cluster: &Cluster, node: usize) {
    let (data_dir, snapshot) = (cluster.directory(node), cluster.directory(node).with_extension("snapshot"));
    fs::rename(&data_dir, &snapshot).expect("a data directory");
    replace_with_copy(&snapshot, &data_dir);
}

pub(super) fn restore_disk_snapshot(cluster: &Cluster, node: usize) {
    let data_dir = cluster.directory(node);
    remove(&data_dir);
    fs::rename(data_dir.with_extension("snapshot"), &data_dir).expect("a snapshot");
}

/// Makes `to` a copy of `from`.
pub(crate) fn replace_with_copy(from: &Path, to: &Path) {
    remove(to);
    if !from.exists() {
        return;
    }
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            replace_with_copy(&from, &to);
        } else if entry.file_name() == "reserve" {
            // The file holds only zeros, up to 64 MiB.
            let length = entry.metadata().expect("its length").len();
            fs::File::create(to).and_then(|file| file.set_len(length)).expect("a sparse copy");
        } else {
            fs::copy(from, to).expect("a copy");
        }
    }
}

fn remove(directory: &Path) {
    if directory.exists() {
        fs::remove_dir_all(directory).expect("a directory to remove");
    }
}

/// The segments of a broker's replica, oldest first.
pub(super) fn segments(cluster: &Cluster, node: usize, topic: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(partition_directory(&cluster.directory(node), topic)).into_iter().flatten().flatten();
    let mut segments: Vec<PathBuf> = files.map(|file| file.path()).collect();
    segments.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    segments.sort();
    segments
}

/// Bytes in the segments of a broker's replica.
pub(super) fn log_bytes(cluster: &Cluster, node: usize, topic: &str) -> u64 {
    segments(cluster, node, topic)
        .iter()
        .filter_map(|segment| segment.metadata().ok())
        .map(|metadata| metadata.len())
        .sum()
}
