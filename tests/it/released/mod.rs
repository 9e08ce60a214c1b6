//! What each release has stored is whole for this one, and can still be read by that one.
//!
//! ```text
//! archive     the folders in tests/released, and what their release has read from them
//! contents    what clients read
//! clients     producers, transactions, groups and compaction that go on
//! formats     which formats a data folder uses
//! alone, three   what the brokers were given whose folders are kept
//! level3      the same for what feature levels 2 and 3 add, and how it is read
//! rules       pipelines that keep their answers at today's feature level
//! make        makes the folders of another release: `just keep`
//! upgrade     brokers that change to another release under load: `just upgrade`
//! ```

mod alone;
pub(crate) mod archive;
mod clients;
mod contents;
mod formats;
mod level3;
mod make;
mod rules;
mod three;
mod upgrade;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use leat_client::sql::Sql;

use self::archive::Transcript;
use self::contents::Served;
use crate::harness::{Cluster, PATIENCE, skip_unless_leat};
use crate::pipelines::mortal::Mortal;

/// Waits until the lines are those that are expected, and names the first one that is not.
async fn expect(what: &str, expected: &[String], read: impl AsyncFn() -> Vec<String>) {
    let begun = Instant::now();
    loop {
        let found = read().await;
        if found == expected {
            return;
        }
        if begun.elapsed() > PATIENCE {
            let at = found.iter().zip(expected).take_while(|(found, expected)| found == expected).count();
            panic!("{what}, line {}: found {:?}, expected {:?}", at + 1, found.get(at), expected.get(at));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// What a release has to find where it has to go back to is in its own formats.
fn expect_formats(release: &str, data: &Path) {
    let known: BTreeSet<String> = archive::formats(release);
    let used = formats::used(data);
    let unknown: Vec<_> = used.difference(&known).collect();
    assert!(unknown.is_empty(), "{release} can not read this: {unknown:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_of_each_release_is_read_whole_and_gone_on_with() {
    if skip_unless_leat("a_folder_of_each_release_is_read_whole_and_gone_on_with") {
        return;
    }
    for release in archive::releases() {
        let known = Transcript::of(&release, "alone");
        let mut broker = Mortal::over(archive::unpack(&release, "alone"), &["log.cleaner.backoff.ms=50"]).await;
        let served = Served { bootstrap: broker.bootstrap.clone(), http: broker.http.clone() };
        let all = async |when: &str| {
            expect(&format!("{release}, {when}"), &known.contents, async || contents::read(&served).await).await;
        };
        all("at first").await;
        broker.restart(|data| expect_formats(&release, data));
        all("after a stop").await;
        broker.kill();
        all("after a kill").await;
        broker.sql.execute(&known.statements).await.expect("statements");
        let results = async || contents::results(&served).await;
        expect(&format!("{release}, results"), &known.results, results).await;
        clients::go_on(&served).await;
        broker.restart(|data| expect_formats(&release, data));
        expect(&format!("{release}, results after a stop"), &known.results, results).await;
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_folders_of_each_release_that_was_killed_are_read_whole_and_gone_on_with() {
    if skip_unless_leat("three_folders_of_each_release_that_was_killed_are_read_whole_and_gone_on_with") {
        return;
    }
    for release in archive::releases() {
        let known = Transcript::of(&release, "three");
        let mut cluster = Cluster::of(archive::unpack(&release, "three"), 3, &[]);
        cluster.restart_all();
        let served = Served { bootstrap: cluster.bootstrap(), http: cluster.http_address(1) };
        let all = async |when: &str| {
            let read = async || three::acknowledged(&known.contents, contents::read(&served).await);
            expect(&format!("{release}, {when}"), &known.contents, read).await;
            three::check(&served).await;
        };
        all("at first").await;
        (1..=3).for_each(|node| cluster.kill(node));
        cluster.restart_all();
        all("after a kill").await;
        let mut sql = Sql::new(cluster.http_address(2));
        sql.execute(&known.statements).await.expect("statements");
        let results = async || contents::results(&served).await;
        expect(&format!("{release}, results"), &known.results, results).await;
        for node in 1..=3 {
            cluster.terminate(node);
            expect_formats(&release, &cluster.folder(node));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_acls_quotas_and_newer_groups_of_each_release_are_kept() {
    if skip_unless_leat("users_acls_quotas_and_newer_groups_of_each_release_are_kept") {
        return;
    }
    let releases = archive::releases_with("level3");
    assert!(!releases.is_empty());
    for release in releases {
        let known = Transcript::of(&release, "level3");
        let directory = archive::unpack(&release, "level3");
        level3::check_credentials(&directory.path().join("data")).await;
        let mut broker = Mortal::over(directory, &level3::SETTINGS).await;
        let served = Served { bootstrap: broker.bootstrap.clone(), http: broker.http.clone() };
        let read = async || level3::read(&served).await;
        expect(&format!("{release}, at first"), &known.contents, read).await;
        broker.kill();
        expect(&format!("{release}, after a kill"), &known.contents, read).await;
        broker.sql.execute(&known.statements).await.expect("statements");
        expect(&format!("{release}, results"), &known.results, async || contents::results(&served).await).await;
        level3::go_on(&served).await;
        broker.restart(|data| expect_formats(&release, data));
        broker.stop().await;
    }
}
