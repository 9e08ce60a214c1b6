//! Three chained pipelines on three brokers. Each round kills the leader of a partition that a
//! stage reads or writes.

use std::time::Duration;

use leat_client::Producer;
use leat_client::sql::Sql;

use super::counts::assert_counts_add_up;
use super::exactly_once::{CLOSE_WINDOWS_SQL, ROWS, STATEMENTS, expected, send};
use super::stages::{DOWNSTREAM_STATEMENTS, check_all, ten_second_windows};
use crate::cluster::{leader, rounds};
use crate::harness::{Cluster, skip_unless_leat, wait_until_async};

/// The topics that the stages read and write, in order; each has three partitions.
const TOPICS: [&str; 7] = ["clicks", "sums-partials", "sums", "tens-partials", "tens", "lasts-partials", "lasts"];

/// A round's rows are sent in this many chunks, with a pause after each, so that some are in flight
/// whenever a broker dies.
const CHUNKS: usize = 20;
const CHUNK_INTERVAL: Duration = Duration::from_millis(10);

/// Kills the leader of the round's partition, and restarts it.
async fn kill_leader(cluster: &mut Cluster, round: usize) {
    let (topic, partition) = (TOPICS[round % TOPICS.len()], round / TOPICS.len() % 3);
    let leader_id = leader(&cluster.bootstrap(), topic, partition, None).await;
    cluster.kill(leader_id);
    // In most rounds this is long enough for another broker to take over.
    tokio::time::sleep(Duration::from_millis(round as u64 * 71 % 400)).await;
    cluster.restart(leader_id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_leaders_of_every_stage_change_nothing_in_three_stages() {
    if skip_unless_leat("killed_leaders_of_every_stage_change_nothing_in_three_stages") {
        return;
    }
    let rounds = rounds(7);
    let mut cluster = Cluster::start(3, &["leat.pipeline.base.bytes=20000"]);
    let mut sql = Sql::new(cluster.http_address(1));
    sql.execute(&format!("{STATEMENTS}{DOWNSTREAM_STATEMENTS}")).await.expect("three pipelines");
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
    let rows = usize::try_from(ROWS).expect("small");
    for round in 0..rounds {
        let (rows, producer) = (round * rows / rounds..(round + 1) * rows / rounds, producer.clone());
        let load = tokio::spawn(async move {
            let chunk = rows.len().div_ceil(CHUNKS);
            for first in rows.clone().step_by(chunk) {
                send(&producer, first as i64..rows.end.min(first + chunk) as i64).await;
                tokio::time::sleep(CHUNK_INTERVAL).await;
            }
        });
        tokio::time::sleep(Duration::from_millis(round as u64 * 53 % 190)).await;
        kill_leader(&mut cluster, round).await;
        load.await.expect("all rows are acknowledged");
    }
    // A partition may be without a leader for a moment.
    wait_until_async("the watermark advances", async || sql.execute(CLOSE_WINDOWS_SQL).await).await;
    // One more kill while the stages close their windows in turn.
    kill_leader(&mut cluster, rounds).await;
    check_all(&cluster.bootstrap()).await;
    let tens: usize = ten_second_windows().values().map(Vec::len).sum();
    for (pipeline, rows) in [("sums", rows), ("tens", expected().len()), ("lasts", tens)] {
        let counts = assert_counts_add_up(&mut sql, pipeline, rows as i64).await;
        assert_eq!(counts["applied"], rows as i64, "{pipeline}: {counts:?}");
    }
    producer.close().await;
}
