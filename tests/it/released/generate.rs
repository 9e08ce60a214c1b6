//! Creates the archived directories of a release from its binary.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use std::{env, fs, slice};

use leat_tests::wait::wait_until_async;

use super::archive::{self, Transcript};
use super::contents::{self, Endpoints};
use super::level4::Level4;
use super::level5::Level5;
use super::workload::{EAGER_SETTINGS, LAZY_SETTINGS, Workload, back_up};
use super::{formats, level3, snapshots, standalone, start, stop, three_brokers};
use crate::features::levels;
use crate::harness::{Cluster, Process};

/// Contents count as final once they have not changed for this long. The generator has no expected
/// result to wait for.
const STABLE_PERIOD: Duration = Duration::from_secs(3);

/// The environment variable with the name of the release to archive. `LEAT_BIN` is its binary.
const RELEASE_ENV: &str = "LEAT_TEST_RELEASE";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "regenerates tests/released: `just keep`"]
async fn make() {
    let release = env::var(RELEASE_ENV).expect("the release's name");
    keep(&release, "alone", archive_standalone).await;
    keep(&release, "three", archive_three).await;
    let level = max_feature_level();
    if level >= 3 {
        keep(&release, "level3", archive_level3).await;
    }
    if level >= 4 {
        keep(&release, Level4::NAME, archive_workload::<Level4>).await;
    }
    if level >= 5 {
        keep(&release, Level5::NAME, archive_workload::<Level5>).await;
    }
}

/// Creates an archive unless its transcript exists, so that a failed run can be continued.
async fn keep(release: &str, name: &str, create: impl AsyncFn(&str) -> BTreeSet<String>) {
    if !archive::file(release, name).with_extension("txt").exists() {
        archive::add_formats(release, &create(release).await);
    }
}

async fn archive_standalone(release: &str) -> BTreeSet<String> {
    let directory = tempfile::tempdir().expect("a directory");
    let (data, endpoints) = (directory.path().join("data"), Endpoints::allocate());
    let broker = start(&data, &endpoints, &standalone::SETTINGS);
    standalone::fill(&endpoints.bootstrap, &endpoints.http).await;
    read_when_stable(async || contents::read(&endpoints).await).await;
    standalone::transactions(&broker.target);
    stop(broker, &data);
    archive::pack(slice::from_ref(&data), release, "alone");
    let archived_formats = formats::used_formats(&data);
    let broker = start(&data, &endpoints, &standalone::SETTINGS);
    let contents = read_when_stable(async || contents::read(&endpoints).await).await;
    let statements = standalone::follow_up_sql();
    endpoints.execute(&statements).await;
    let results = read_when_stable(async || contents::results(&endpoints).await).await;
    Transcript { contents, statements, results }.save(release, "alone");
    stop(broker, &data);
    &archived_formats | &formats::used_formats(&data)
}

/// The highest feature level of the release.
fn max_feature_level() -> i16 {
    let directory = tempfile::tempdir().expect("a directory");
    let broker = Process::start(&directory.path().join("data"), "127.0.0.1:0", &[]);
    levels(&mut broker.target.connect()).1
}

async fn archive_level3(release: &str) -> BTreeSet<String> {
    let directory = tempfile::tempdir().expect("a directory");
    let (data, endpoints) = (directory.path().join("data"), Endpoints::allocate());
    level3::fill_credentials(&data).await;
    let broker = level3::start(&data, &endpoints);
    level3::fill(&endpoints).await;
    read_when_stable(async || level3::read(&endpoints).await).await;
    stop(broker, &data);
    archive::pack(slice::from_ref(&data), release, "level3");
    let archived_formats = formats::used_formats(&data);
    let broker = level3::start(&data, &endpoints);
    let contents = read_when_stable(async || level3::read(&endpoints).await).await;
    let statements = level3::follow_up_sql();
    endpoints.execute(&statements).await;
    let results = read_when_stable(async || contents::results(&endpoints).await).await;
    Transcript { contents, statements, results }.save(release, "level3");
    stop(broker, &data);
    &archived_formats | &formats::used_formats(&data)
}

async fn archive_workload<W: Workload>(release: &str) -> BTreeSet<String> {
    let (directory, endpoints) = (tempfile::tempdir().expect("a directory"), Endpoints::allocate());
    let [data, store] = ["data", "store"].map(|name| directory.path().join(name));
    let workload = W::default();
    fs::create_dir(&store).expect("a directory");
    let broker = workload.start(directory.path(), &endpoints, &EAGER_SETTINGS);
    workload.fill(directory.path(), &endpoints).await;
    read_when_stable(async || contents::read(&endpoints).await).await;
    stop(broker, &data);

    let broker = workload.start(directory.path(), &endpoints, &LAZY_SETTINGS);
    workload.fill_after_snapshots(&endpoints).await;
    // Reading before the kill shows that no replay adds or loses a record.
    let contents = read_when_stable(async || workload.read(&endpoints).await).await;
    back_up(&endpoints);
    broker.kill();
    archive::pack(&[data.clone(), store.clone()], release, W::NAME);
    fs::write(archive::file(release, W::PLANS_FILE), archive::plan_lines(&data)).expect("the plans");
    snapshots::assert_mid_state(&data);
    let archived_formats = &formats::used_formats(&data) | &formats::used_store_formats(&store);

    let workload = W::default();
    let broker = workload.start(directory.path(), &endpoints, &EAGER_SETTINGS);
    workload.resume_connectors(&endpoints).await;
    let statements = W::follow_up_sql();
    endpoints.execute(&statements).await;
    let results = read_when_stable(async || workload.results(&endpoints).await).await;
    Transcript { contents, statements, results }.save(release, W::NAME);
    stop(broker, &data);
    &archived_formats | &formats::used_formats(&data)
}

async fn archive_three(release: &str) -> BTreeSet<String> {
    let mut cluster = Cluster::start(3, &three_brokers::SETTINGS);
    let endpoints = Endpoints { bootstrap: cluster.bootstrap(), http: cluster.http_address(1) };
    let acknowledged = three_brokers::kill_under_load(&mut cluster).await;
    let directories = [1, 2, 3].map(|node| cluster.directory(node));
    archive::pack(&directories, release, "three");
    cluster.restart_all();
    let contents = read_when_stable(async || contents::read(&endpoints).await).await;
    let contents = three_brokers::acknowledged(&acknowledged, contents);
    let statements = three_brokers::follow_up_sql();
    endpoints.execute(&statements).await;
    let results = read_when_stable(async || contents::results(&endpoints).await).await;
    Transcript { contents, statements, results }.save(release, "three");
    (1..=3).for_each(|node| cluster.terminate(node));
    directories.iter().flat_map(|directory| formats::used_formats(directory)).collect()
}

/// Reads until the result stops changing: transactions have ended, pipelines have written their
/// output and topics are compacted.
async fn read_when_stable(read: impl AsyncFn() -> Vec<String>) -> Vec<String> {
    let (mut previous, mut changed_at) = (Vec::new(), Instant::now());
    wait_until_async("the contents are stable", async || {
        let (unchanged_for, current) = (changed_at.elapsed(), read().await);
        if current != previous || current.iter().any(|line| line.contains(" Ongoing ") || line.contains(" Prepare")) {
            (previous, changed_at) = (current, Instant::now());
            return None;
        }
        (unchanged_for >= STABLE_PERIOD).then_some(current)
    })
    .await
}
