//! This release reads everything that each earlier release stored, and the previous release can
//! still read the data afterwards.
//!
//! ```text
//! archive     the directories in tests/released, and what their release read from them
//! contents    what clients read
//! clients     producers, transactions, groups and compaction that resume on the old data
//! formats     which formats a data directory uses
//! standalone, three_brokers   the workloads that produced the archived directories
//! level3      the workload for feature levels 2 and 3, and how it is read
//! level4      the same for level 4: graphs, schemas, a tiered topic and a restore point
//! level5      the same for level 5: patterns, materialized views, functions and a webhook
//! workload, rounds   what these two share: their tests, and the rows of their sources
//! snapshots   whether the archived pipelines have both snapshots and entries to replay
//! rules       pipelines that keep their results at the current feature level
//! cluster_api the released types of the client's cluster operations
//! generate    creates the archives of another release: `just keep`
//! upgrade     brokers that switch to another release under load: `just upgrade`
//! ```

pub(crate) mod archive;
mod clients;
mod cluster_api;
mod contents;
mod formats;
mod generate;
mod level3;
mod level4;
mod level5;
mod rounds;
mod rules;
mod snapshots;
mod standalone;
mod three_brokers;
pub(crate) mod upgrade;
mod workload;

use std::collections::BTreeSet;
use std::path::Path;

use leat_tests::wait::wait_until_async;

use self::archive::Transcript;
use self::contents::Endpoints;
use self::formats::used_formats;
use self::level4::Level4;
use self::level5::Level5;
use self::workload::{check_import, check_killed, check_restore_point};
use crate::harness::{Cluster, Process, log_of, skip_unless_leat};

/// Declares a module for each release, with the tests of its archives.
macro_rules! releases {
    ($($release:ident: $($archive:ident),+;)+) => {
        $(mod $release {
            use super::*;
            $(releases!(@$archive $release);)+
        })+

        #[test]
        fn every_archive_is_tested() {
            let tested = [$($(concat!(stringify!($release), "/", stringify!($archive))),+),+];
            assert_eq!(archive::all(), BTreeSet::from(tested.map(str::to_owned)));
        }
    };
    (@alone $release:ident) => {
        releases!(@test $release, directory_is_fully_readable_and_writable, check_standalone);
        releases!(@test $release, pipeline_keeps_its_results_until_it_is_upgraded, rules::check);
    };
    (@three $release:ident) => {
        releases!(@test $release, killed_cluster_is_fully_readable_and_writable, check_cluster);
    };
    (@level3 $release:ident) => {
        releases!(@test $release, level_3_data_is_preserved, check_level3);
    };
    (@level4 $release:ident) => {
        releases!(@test $release, killed_graphs_schemas_and_tiered_topics_continue, check_killed::<Level4>);
        releases!(@test $release, restore_point_is_restored_and_continues, check_restore_point::<Level4>);
    };
    (@level5 $release:ident) => {
        releases!(@test $release, killed_patterns_views_and_connectors_continue, check_killed::<Level5>);
        releases!(@test $release, restored_patterns_views_and_connectors_continue, check_restore_point::<Level5>);
        releases!(@test $release, imported_definitions_are_restored_and_continue, check_import::<Level5>);
    };
    (@test $release:ident, $name:ident, $check:path) => {
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $name() {
            if !skip_unless_leat(stringify!($name)) {
                $check(stringify!($release)).await;
            }
        }
    };
}

releases! {
    b63ded3: alone, three;
    b81221a: alone, three, level3;
    be43a59: alone, three, level3, level4;
    b78a4722: alone, three, level3, level4, level5;
}

/// Nothing expires during a test, however old the archive is, and a shutdown has time to sync
/// every partition on a busy machine.
const SETTINGS: [&str; 4] = [
    "leat.stop.timeout.ms=60000",
    "log.retention.ms=-1",
    "offsets.retention.minutes=2147483647",
    "transaction.remove.expired.transaction.cleanup.interval.ms=2147483647",
];

/// Starts a standalone broker.
fn start(data: &Path, endpoints: &Endpoints, settings: &[&str]) -> Process {
    let http = format!("leat.http.listen={}", endpoints.http);
    let defaults = [http.as_str(), "leat.pipeline.base.bytes=20000"];
    Process::start(data, &endpoints.bootstrap, &[&defaults[..], &SETTINGS, settings].concat())
}

fn stop(broker: Process, data: &Path) {
    let (status, _) = broker.terminate();
    assert!(status.success(), "{status}; its log: {}", log_of(data));
}

/// Waits until the lines match `expected`. On timeout, reports the first mismatch.
async fn expect(subject: &str, expected: &[String], read: impl AsyncFn() -> Vec<String>) {
    wait_until_async(&format!("the {subject} match those of the release"), async || {
        let actual = read().await;
        let at = actual.iter().zip(expected).take_while(|(actual, expected)| actual == expected).count();
        match (actual.get(at), expected.get(at)) {
            (None, None) => Ok(()),
            (actual, expected) => Err(format!("line {}: found {actual:?}, expected {expected:?}", at + 1)),
        }
    })
    .await;
}

/// Asserts that the previous release can read these formats, so that it can take over.
fn expect_formats(used: &BTreeSet<String>) {
    const PREVIOUS_RELEASE: &str = "b78a4722";
    let unknown = used - &archive::formats(PREVIOUS_RELEASE);
    assert!(unknown.is_empty(), "{PREVIOUS_RELEASE} can not read this: {unknown:?}");
}

async fn check_standalone(release: &str) {
    let (transcript, directory) = (Transcript::of(release, "alone"), archive::unpack(release, "alone"));
    let (data, endpoints) = (directory.path().join("data"), Endpoints::allocate());
    let start = || start(&data, &endpoints, &["log.cleaner.backoff.ms=50"]);
    let (read, results) = (async || contents::read(&endpoints).await, async || contents::results(&endpoints).await);
    let broker = start();
    expect("contents", &transcript.contents, read).await;
    stop(broker, &data);
    expect_formats(&used_formats(&data));
    let broker = start();
    expect("contents after a stop", &transcript.contents, read).await;
    broker.kill();
    let broker = start();
    expect("contents after a kill", &transcript.contents, read).await;
    endpoints.execute(&transcript.statements).await;
    expect("results", &transcript.results, results).await;
    clients::resume(&endpoints).await;
    stop(broker, &data);
    expect_formats(&used_formats(&data));
    let _broker = start();
    expect("results after a stop", &transcript.results, results).await;
}

async fn check_cluster(release: &str) {
    let transcript = Transcript::of(release, "three");
    let mut cluster = Cluster::of(archive::unpack(release, "three"), 3, &SETTINGS);
    cluster.restart_all();
    let [endpoints, second] =
        [1, 2].map(|node| Endpoints { bootstrap: cluster.bootstrap(), http: cluster.http_address(node) });
    let check_contents = async |subject: &str| {
        let read = async || three_brokers::acknowledged(&transcript.contents, contents::read(&endpoints).await);
        expect(subject, &transcript.contents, read).await;
        three_brokers::check(&endpoints).await;
    };
    check_contents("contents").await;
    (1..=3).for_each(|node| cluster.kill(node));
    cluster.restart_all();
    check_contents("contents after a kill").await;
    second.execute(&transcript.statements).await;
    expect("results", &transcript.results, async || contents::results(&endpoints).await).await;
    for node in 1..=3 {
        cluster.terminate(node);
        expect_formats(&used_formats(&cluster.directory(node)));
    }
}

async fn check_level3(release: &str) {
    let (transcript, directory) = (Transcript::of(release, "level3"), archive::unpack(release, "level3"));
    let (data, endpoints) = (directory.path().join("data"), Endpoints::allocate());
    level3::check_credentials(&data).await;
    let start = || level3::start(&data, &endpoints);
    let (read, results) = (async || level3::read(&endpoints).await, async || contents::results(&endpoints).await);
    let broker = start();
    expect("contents", &transcript.contents, read).await;
    broker.kill();
    let broker = start();
    expect("contents after a kill", &transcript.contents, read).await;
    endpoints.execute(&transcript.statements).await;
    expect("results", &transcript.results, results).await;
    level3::resume(&endpoints).await;
    stop(broker, &data);
    expect_formats(&used_formats(&data));
    let _broker = start();
    expect("results after a stop", &transcript.results, results).await;
}
