//! Makes the folders of a release, from its binary.

use std::collections::BTreeSet;
use std::env;
use std::time::Duration;

use leat_client::sql::Sql;

use super::archive::{self, Transcript};
use super::contents::{self, Served};
use super::{alone, formats, level3, three};
use crate::features::levels;
use crate::harness::{Cluster, Process, Target};
use crate::pipelines::mortal::Mortal;

/// Names the release whose folders are made; `LEAT_BIN` is its binary.
const RELEASE: &str = "LEAT_TEST_RELEASE";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "makes tests/released anew: `just keep`"]
async fn make() {
    let release = env::var(RELEASE).expect("the release's name");
    let mut used = make_alone(&release).await;
    used.extend(make_three(&release).await);
    if newest_level() >= 3 {
        used.extend(make_level3(&release).await);
    }
    archive::add_formats(&release, &used);
}

async fn make_alone(release: &str) -> BTreeSet<String> {
    let mut broker = Mortal::over(tempfile::tempdir().expect("a folder"), &alone::SETTINGS).await;
    let served = Served { bootstrap: broker.bootstrap.clone(), http: broker.http.clone() };
    alone::fill(&broker.bootstrap, &broker.http).await;
    at_rest(async || contents::read(&served).await).await;
    alone::transactions(&Target::at(broker.bootstrap.parse().expect("an address")));
    let mut used = BTreeSet::new();
    broker.restart(|data| {
        archive::pack(&[data.to_owned()], release, "alone");
        used.extend(formats::used(data));
    });
    let contents = at_rest(async || contents::read(&served).await).await;
    let statements = alone::then();
    broker.sql.execute(&statements).await.expect("statements");
    let results = at_rest(async || contents::results(&served).await).await;
    Transcript { contents, statements, results }.save(release, "alone");
    broker.restart(|data| used.extend(formats::used(data)));
    broker.stop().await;
    used
}

/// The highest feature level of the release.
fn newest_level() -> i16 {
    let directory = tempfile::tempdir().expect("a directory");
    let broker = Process::start(&directory.path().join("data"), "127.0.0.1:0", &[]);
    levels(&mut broker.target.connect()).1
}

async fn make_level3(release: &str) -> BTreeSet<String> {
    let directory = tempfile::tempdir().expect("a directory");
    level3::fill_credentials(&directory.path().join("data")).await;
    let mut broker = Mortal::over(directory, &level3::SETTINGS).await;
    let served = Served { bootstrap: broker.bootstrap.clone(), http: broker.http.clone() };
    level3::fill(&served).await;
    at_rest(async || level3::read(&served).await).await;
    let mut used = BTreeSet::new();
    broker.restart(|data| {
        archive::pack(&[data.to_owned()], release, "level3");
        used.extend(formats::used(data));
    });
    let contents = at_rest(async || level3::read(&served).await).await;
    let statements = level3::then();
    broker.sql.execute(&statements).await.expect("statements");
    let results = at_rest(async || contents::results(&served).await).await;
    Transcript { contents, statements, results }.save(release, "level3");
    broker.restart(|data| used.extend(formats::used(data)));
    broker.stop().await;
    used
}

async fn make_three(release: &str) -> BTreeSet<String> {
    let mut cluster = Cluster::start(3, &three::SETTINGS);
    let served = Served { bootstrap: cluster.bootstrap(), http: cluster.http_address(1) };
    let acknowledged = three::kill_under_load(&mut cluster).await;
    let folders = [1, 2, 3].map(|node| cluster.folder(node));
    archive::pack(&folders, release, "three");
    cluster.restart_all();
    let contents = at_rest(async || contents::read(&served).await).await;
    let contents = three::acknowledged(&acknowledged, contents);
    let statements = three::then();
    Sql::new(served.http.as_str()).execute(&statements).await.expect("statements");
    let results = at_rest(async || contents::results(&served).await).await;
    Transcript { contents, statements, results }.save(release, "three");
    (1..=3).for_each(|node| cluster.terminate(node));
    folders.iter().flat_map(|folder| formats::used(folder)).collect()
}

/// What is read once nothing changes any more: transactions have ended, pipelines have written and topics are compacted.
async fn at_rest(read: impl AsyncFn() -> Vec<String>) -> Vec<String> {
    let mut before = read().await;
    loop {
        tokio::time::sleep(Duration::from_secs(3)).await;
        let now = read().await;
        let is_open = |line: &String| line.contains(" Ongoing ") || line.contains(" Prepare");
        if now == before && !now.iter().any(is_open) {
            return now;
        }
        before = now;
    }
}
