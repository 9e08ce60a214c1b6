//! Workloads whose broker is killed in mid-state, right after a backup, and the tests of their
//! archives. Such a directory has the broker's `data` and its object `store`.

use std::fs;
use std::path::Path;

use super::archive::{self, Transcript};
use super::contents::{self, Endpoints};
use super::formats::{partition_batches, used_formats, used_store_formats};
use super::{expect, expect_formats, snapshots, stop};
use crate::features::{levels, update_feature_level};
use crate::harness::{Process, leat_command, wait_until_async};

/// Settings with which stages take snapshots, and tiered records leave the disk, at once.
pub(super) const EAGER_SETTINGS: [&str; 4] = [
    "leat.pipeline.base.bytes=4096",
    "leat.remote.upload.interval.ms=100",
    "remote.log.manager.task.interval.ms=100",
    "log.retention.check.interval.ms=500",
];

/// Settings with which new records stay after the last snapshot, and on the disk.
pub(super) const LAZY_SETTINGS: [&str; 2] =
    ["leat.pipeline.base.bytes=16777216", "remote.log.manager.task.interval.ms=3600000"];

/// An instance owns the mock servers of one run.
pub(super) trait Workload: Default {
    /// The name of its archive.
    const NAME: &str;
    const PLANS_FILE: &str;

    /// Creates everything, and writes the rows that the snapshots cover. Needs [`EAGER_SETTINGS`].
    async fn fill(&self, directory: &Path, endpoints: &Endpoints);

    /// Writes the entries after the snapshots. Needs [`LAZY_SETTINGS`].
    async fn fill_after_snapshots(&self, endpoints: &Endpoints);

    /// The statements that continue the archive, until all windows are closed.
    fn follow_up_sql() -> String;

    async fn read(&self, endpoints: &Endpoints) -> Vec<String>;

    async fn results(&self, endpoints: &Endpoints) -> Vec<String> {
        pipeline_results(endpoints).await
    }

    /// Asserts what [`snapshots::assert_mid_state`] does not cover.
    fn assert_mid_state(directory: &Path, transcript: &Transcript);

    /// Asserts that the stored secrets can be decrypted. A restore point lacks their key.
    async fn check_secrets(_: &Endpoints) {}

    /// Points the connectors at this instance's servers.
    async fn resume_connectors(&self, _: &Endpoints) {}

    fn wait_for_uploads(_directory: &Path) {}

    fn settings(&self) -> Vec<String> {
        Vec::new()
    }

    fn start(&self, directory: &Path, endpoints: &Endpoints, settings: &[&str]) -> Process {
        let mut own = self.settings();
        own.push(format!("leat.remote.url={}", directory.join("store").display()));
        let settings = Vec::from_iter(own.iter().map(String::as_str).chain(settings.iter().copied()));
        super::start(&directory.join("data"), endpoints, &settings)
    }
}

pub(super) async fn check_killed<W: Workload>(release: &str) {
    let (transcript, directory) = (Transcript::of(release, W::NAME), archive::unpack(release, W::NAME));
    let (directory, endpoints) = (directory.path(), Endpoints::allocate());
    let (data, workload) = (directory.join("data"), W::default());
    // tests/sql/tests/released_graphs checks that these plans have every kind of operator.
    assert!(archive::plan_lines(&data) == fs::read_to_string(archive::file(release, W::PLANS_FILE)).expect("plans"));
    snapshots::assert_mid_state(&data);
    W::assert_mid_state(directory, &transcript);

    let (read, results) = (async || workload.read(&endpoints).await, async || workload.results(&endpoints).await);
    let broker = workload.start(directory, &endpoints, &LAZY_SETTINGS);
    expect("contents", &transcript.contents, read).await;
    broker.kill();
    let broker = workload.start(directory, &endpoints, &EAGER_SETTINGS);
    expect("contents after a kill", &transcript.contents, read).await;
    W::check_secrets(&endpoints).await;
    workload.resume_connectors(&endpoints).await;
    endpoints.execute(&transcript.statements).await;
    expect("results", &transcript.results, results).await;
    W::wait_for_uploads(directory);
    stop(broker, &data);

    let broker = workload.start(directory, &endpoints, &LAZY_SETTINGS);
    back_up(&endpoints);
    expect("results after a stop", &transcript.results, results).await;
    stop(broker, &data);
    expect_formats(&(&used_formats(&data) | &used_store_formats(&directory.join("store"))));
}

pub(super) async fn check_restore_point<W: Workload>(release: &str) {
    let (transcript, directory) = (Transcript::of(release, W::NAME), archive::unpack(release, W::NAME));
    let (directory, endpoints) = (directory.path(), Endpoints::allocate());
    let (data, workload) = (directory.join("data"), W::default());
    restore(directory);
    let broker = workload.start(directory, &endpoints, &LAZY_SETTINGS);
    expect("contents", &kept(transcript.contents), async || kept(workload.read(&endpoints).await)).await;
    workload.resume_connectors(&endpoints).await;
    endpoints.execute(&transcript.statements).await;
    expect("results", &kept(transcript.results), async || kept(workload.results(&endpoints).await)).await;
    stop(broker, &data);
    expect_formats(&used_formats(&data));
}

/// The definitions that are stored when the feature level rises give the release's results, also in a
/// cluster that is restored with them.
pub(super) async fn check_import<W: Workload>(release: &str) {
    let (transcript, directory) = (Transcript::of(release, W::NAME), archive::unpack(release, W::NAME));
    let (directory, endpoints) = (directory.path(), Endpoints::allocate());
    let (data, workload) = (directory.join("data"), W::default());
    let broker = workload.start(directory, &endpoints, &LAZY_SETTINGS);
    expect("contents", &transcript.contents, async || workload.read(&endpoints).await).await;
    let columns = "SELECT table_name, column_name, data_type FROM information_schema.columns \
                   WHERE table_schema = 'public' ORDER BY 1, 2;";
    let definitions = async || contents::rows(&endpoints, columns).await;
    let (compiled, mut connection) = (definitions().await, broker.target.connect());
    let (_, newest, _) = levels(&mut connection);
    assert_eq!(update_feature_level(&mut connection, newest, false).error_message, None);
    let is_imported = async || {
        let batches = partition_batches(&data.join("__cluster_metadata-0"));
        batches.iter().any(|(_, batch)| String::from_utf8_lossy(batch).contains(r#""dependencies":["#))
    };
    wait_until_async("the definitions are stored", is_imported).await;
    back_up(&endpoints);
    stop(broker, &data);

    restore(directory);
    let broker = workload.start(directory, &endpoints, &LAZY_SETTINGS);
    wait_until_async("the definitions are unchanged", async || definitions().await == compiled).await;
    workload.resume_connectors(&endpoints).await;
    endpoints.execute(&transcript.statements).await;
    expect("results", &kept(transcript.results), async || kept(workload.results(&endpoints).await)).await;
    stop(broker, &data);
}

/// The lines that a restore keeps. The cluster id is new, and so is what derives from it.
fn kept(lines: Vec<String>) -> Vec<String> {
    lines.into_iter().filter(|line| !line.starts_with("cluster ")).collect()
}

pub(super) fn back_up(endpoints: &Endpoints) {
    run(&["backup", "--timeout", "120", "--bootstrap-server", &endpoints.bootstrap]);
}

/// Replaces the data directory by one that is restored from the store.
fn restore(directory: &Path) {
    let [data, store] = ["data", "store"].map(|name| directory.join(name).display().to_string());
    fs::remove_dir_all(&data).expect("a data directory");
    run(&["backup", "verify", "--from", &store]);
    run(&["restore", "--from", &store, "--data-dir", &data]);
}

fn run(args: &[&str]) {
    let output = leat_command().args(args).output().expect("the leat binary");
    assert!(output.status.success(), "leat {args:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// The lines of [`contents::results`] without deleted keys: whether a key exists briefly depends on
/// timing.
pub(super) async fn pipeline_results(endpoints: &Endpoints) -> Vec<String> {
    let is_deleted_key = |line: &String| line.ends_with(" null") && line.split(' ').nth(1) != Some("time");
    contents::results(endpoints).await.into_iter().filter(|line| !is_deleted_key(line)).collect()
}
