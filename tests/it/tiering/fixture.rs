//! Brokers with a directory as their object store, tiny chunks and short intervals.

use std::fs;
use std::path::{Path, PathBuf};

use leat_protocol::ErrorCode;
use leat_protocol::messages::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic, IncrementalAlterConfigsRequest,
    incremental_alter_configs,
};
use tempfile::TempDir;

use crate::harness::{
    Cluster, CommandOutput, Partition, TIMEOUT_MS, Target, batch, describe_topic, fetched_batches, leat_command,
    topic_id, unique, values, wait_until,
};

/// The timestamps with which ListOffsets returns the log end, the log start, the local start, and
/// the last uploaded offset.
pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const EARLIEST_LOCAL: i64 = -4;
pub(crate) const LATEST_TIERED: i64 = -5;

/// The size of [`value`].
pub(crate) const VALUE_BYTES: usize = 4096;

/// A topic whose closed segments, of up to 15 [`value`]s, are deleted locally once uploaded. A segment
/// is also closed when the uploads catch up.
pub(crate) const TIERED: &[(&str, &str)] =
    &[("remote.storage.enable", "true"), ("segment.bytes", "65536"), ("local.retention.bytes", "1")];

/// Broker settings with which uploads, retention and deletions follow at once.
pub(crate) const FAST_SETTINGS: &[&str] = &[
    "leat.remote.chunk.bytes=65536",
    "leat.remote.upload.interval.ms=100",
    "leat.remote.delete.delay.ms=300",
    "remote.log.manager.task.interval.ms=50",
    "log.retention.check.interval.ms=100",
];

/// A temporary directory that serves as the object store.
#[derive(Debug)]
pub(crate) struct Bucket {
    parent: TempDir,
    path: PathBuf,
}

impl Bucket {
    pub(crate) fn new() -> Bucket {
        let parent = tempfile::tempdir().expect("a directory");
        let path = parent.path().join("bucket");
        fs::create_dir(&path).expect("a directory");
        Bucket { parent, path }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Makes every request fail, as if the directory were unmounted.
    pub(crate) fn take_down(&self) {
        fs::rename(&self.path, self.parent.path().join("down")).expect("a bucket that is up");
    }

    pub(crate) fn bring_up(&self) {
        fs::rename(self.parent.path().join("down"), &self.path).expect("a bucket that is down");
    }

    /// The bucket's URL and [`FAST_SETTINGS`], followed by `overrides`, which take precedence.
    pub(crate) fn settings(&self, overrides: &[&str]) -> Vec<String> {
        let url = format!("leat.remote.url={}", self.path().display());
        [&[url.as_str()], FAST_SETTINGS, overrides].concat().into_iter().map(str::to_owned).collect()
    }

    /// Starts a cluster on this bucket.
    pub(crate) fn cluster(&self, count: usize, overrides: &[&str]) -> Cluster {
        Cluster::builder(count).set(&self.settings(overrides)).start()
    }

    /// The directory of a partition's objects, which may not exist yet. Requires that exactly one
    /// cluster has written to the bucket, and waits for that.
    pub(crate) fn prefix(&self, partition: &mut Partition) -> PathBuf {
        let clusters = || files_in(self.path()).into_iter().find(|path| path.join("topics").is_dir());
        wait_until("a cluster has uploaded", || clusters().is_some());
        let topic_id = topic_id(&mut partition.connection, &partition.topic);
        clusters().expect("a cluster").join(format!("topics/{topic_id}/0"))
    }
}

/// The entries of a directory, sorted; empty if it does not exist.
pub(crate) fn files_in(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// The files of a directory that have this extension, such as `chunk` or `log`.
pub(crate) fn files_with(directory: &Path, extension: &str) -> Vec<PathBuf> {
    files_in(directory).into_iter().filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
}

/// One broker process with its own bucket. It restarts at the same address.
#[derive(Debug)]
pub(crate) struct TieredBroker {
    pub(crate) cluster: Cluster,
    pub(crate) bucket: Bucket,
}

impl TieredBroker {
    pub(crate) fn start(overrides: &[&str]) -> TieredBroker {
        let bucket = Bucket::new();
        TieredBroker { cluster: Cluster::standalone().set(&bucket.settings(overrides)).start(), bucket }
    }

    /// Kills the broker and starts it again.
    pub(crate) fn restart(&mut self) {
        self.cluster.kill(1);
        self.cluster.restart(1);
    }

    pub(crate) fn target(&self) -> &Target {
        self.cluster.target(1)
    }

    /// The body of the response to a GET request.
    pub(crate) fn get(&self, path: &str) -> String {
        crate::http::get(self.cluster.http_address(1).parse().expect("an address"), path).1
    }

    /// The value of a metric without labels.
    pub(crate) fn metric(&self, name: &str) -> f64 {
        let metrics = self.get("/metrics");
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        value.unwrap_or_else(|| panic!("there is no metric {name}"))
    }

    pub(crate) fn has_problem(&self, kind: &str) -> bool {
        problem(&self.cluster, 1, kind).is_some()
    }

    pub(crate) fn log(&self) -> String {
        self.cluster.log(1)
    }

    /// A new topic with one partition, and with [`TIERED`] except for the keys in `configs`.
    pub(crate) fn topic(&self, prefix: &str, configs: &[(&str, &str)]) -> Partition {
        Partition::with_configs(self.target(), prefix, &tiered_with(configs))
    }
}

/// The first problem of a kind in a node's health check.
pub(crate) fn problem(cluster: &Cluster, node: usize, kind: &str) -> Option<serde_json::Value> {
    let health = crate::api::Api::at(cluster.http_address(node)).get("/v1/cluster/health").expect("the health");
    health["problems"].as_array().expect("a list").iter().find(|problem| problem["kind"] == kind).cloned()
}

/// Runs `leat` with the words of `args` against a cluster.
pub(crate) fn run_leat(cluster: &Cluster, args: &str) -> CommandOutput {
    leat_command().args(args.split(' ')).args(["-b", &cluster.bootstrap()]).output().expect("leat").into()
}

/// The files below a directory, at any depth.
pub(crate) fn files_below(directory: &Path) -> Vec<PathBuf> {
    files_in(directory)
        .into_iter()
        .flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] })
        .collect()
}

/// Whether a node has the first segment of partition 0.
pub(crate) fn has_first_segment(cluster: &Cluster, node: usize, topic: &str) -> bool {
    cluster.directory(node).join(format!("{topic}-0/{:020}.log", 0)).exists()
}

/// [`TIERED`], with `configs` added or replacing its keys.
pub(crate) fn tiered_with<'a>(configs: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    let defaults = TIERED.iter().filter(|(key, _)| configs.iter().all(|(other, _)| other != key));
    defaults.chain(configs).copied().collect()
}

/// Creates a topic as [`TieredBroker::topic`] does, in a cluster whose node 1 runs.
pub(crate) fn replicated_topic(cluster: &Cluster, prefix: &str, configs: &[(&str, &str)]) -> (usize, Partition) {
    let topic = unique(prefix);
    let created = crate::harness::create_topic(&mut cluster.connect(1), &topic, 1, &tiered_with(configs));
    assert_eq!(created.error_code, ErrorCode::NONE, "{:?}", created.error_message);
    at_leader(cluster, &topic, &cluster.serving_nodes())
}

/// Waits until one of `nodes` leads partition 0. Returns that node, and a connection to it.
pub(crate) fn at_leader(cluster: &Cluster, topic: &str, nodes: &[usize]) -> (usize, Partition) {
    wait_until("the partition has a leader", || {
        nodes.iter().find_map(|&node| {
            let mut partition = Partition { topic: topic.to_owned(), connection: cluster.connect(node) };
            let described = describe_topic(&mut partition.connection, topic);
            let is_leader = described.partitions.first().is_some_and(|it| usize::try_from(it.leader_id) == Ok(node));
            (is_leader && partition.list_offset(LATEST).error_code == ErrorCode::NONE).then_some((node, partition))
        })
    })
}

/// The value that [`fill`] writes at an offset.
pub(crate) fn value(offset: i64) -> String {
    format!("{offset:.<VALUE_BYTES$}")
}

/// Appends `count` batches of one [`value`] each, and returns the log end.
pub(crate) fn fill(partition: &mut Partition, count: i64) -> i64 {
    let first = partition.offset_at_leader(LATEST);
    for offset in first..first + count {
        partition.append_at(offset, batch(&[&value(offset)]));
    }
    first + count
}

/// Waits until the record at `offset` is no longer on the leader's disk.
pub(crate) fn wait_until_only_remote(partition: &mut Partition, offset: i64) {
    wait_until("the record is only remote", || partition.offset_at_leader(EARLIEST_LOCAL) > offset);
}

/// Waits until all records before `end` are uploaded.
pub(crate) fn wait_until_uploaded(partition: &mut Partition, end: i64) {
    wait_until("the records are uploaded", || partition.offset_at_leader(LATEST_TIERED) >= end - 1);
}

/// Checks that the offsets have the values that [`fill`] wrote.
pub(crate) fn assert_values(partition: &mut Partition, offsets: std::ops::Range<i64>) {
    let mut next = offsets.start;
    wait_until("all records are read", || {
        let data = partition.retry_at_leader(|partition| {
            let data = partition.fetch(next);
            (data.error_code, data)
        });
        for (offset, found) in values(&fetched_batches(&data)) {
            assert_eq!(offset, next);
            assert!(offset >= offsets.end || found == value(offset), "the record at {offset} differs");
            next += 1;
        }
        next >= offsets.end
    });
}

/// Sets topic keys, and returns the error.
pub(crate) fn alter(partition: &mut Partition, configs: &[(&str, &str)]) -> (ErrorCode, String) {
    let configs = configs.iter().map(|&(name, value)| incremental_alter_configs::AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    });
    let resource = incremental_alter_configs::AlterConfigsResource {
        resource_type: 2,
        resource_name: partition.topic.as_str().into(),
        configs: configs.collect(),
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let response = partition.connection.call(1, &request).responses.remove(0);
    (response.error_code, response.error_message.unwrap_or_default().to_string())
}

pub(crate) fn delete_records(partition: &mut Partition, offset: i64) {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
    let topics = vec![DeleteRecordsTopic { name: partition.topic.as_str().into(), partitions }];
    let response = partition.connection.call(2, &DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS });
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NONE);
}
