//! A machine whose clock is wrong by a year.

use leat_client::cluster_api::ProblemKind;
use leat_client::{Consumer, NewTopic, Producer, ProducerRecord, TopicPartition};

use super::health::{problems, wait_for_problems};
use super::{admin, elect, elect_preferred, leader, wait_in_sync};
use crate::api::Api;
use crate::harness::{
    Cluster, CommandOutput, build_shim, leat_command, skip_unless_leat, wait_until, wait_until_async,
};

/// An `LD_PRELOAD` shim that moves the wall clock by `YEARS`.
const CLOCK_SHIM_SOURCE: &str = "
#define _GNU_SOURCE
#include <dlfcn.h>
#include <time.h>
int clock_gettime(clockid_t clock, struct timespec *now) {
    int (*real)(clockid_t, struct timespec *) = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, \"clock_gettime\");
    int done = real(clock, now);
    if (clock == CLOCK_REALTIME) now->tv_sec += YEARS * 365 * 24 * 60 * 60;
    return done;
}
";

const RECENT_HITS: &str = "
    CREATE STREAM hits (page STRING) WITH (kafka_topic='hits', value_format='JSON', partitions=1);
    CREATE TABLE recent AS SELECT page, COUNT(*) AS n FROM hits WHERE ROWTIME > NOW() - INTERVAL '1' HOUR GROUP BY page;
    INSERT INTO hits VALUES ('home');";

fn restart_a_year_ahead(cluster: &mut Cluster) {
    cluster.terminate(1);
    launch_with_wrong_clock(cluster, 1, 1);
}

fn launch_with_wrong_clock(cluster: &mut Cluster, node: usize, years: i32) {
    let directory = tempfile::tempdir().unwrap();
    let shim = build_shim(directory.path(), &CLOCK_SHIM_SOURCE.replace("YEARS", &years.to_string()));
    cluster.launch_command(node, cluster.command(node).env("LD_PRELOAD", shim));
    cluster.wait_until_serving();
}

fn sql(cluster: &Cluster, text: &str) -> String {
    let output = leat_command().args(["sql", "--http", &cluster.http_address(1), "-o", "json", "-e", text]).output();
    CommandOutput::from(output.unwrap()).ok()
}

async fn log_start_offset(consumer: &Consumer, topic: &str) -> i64 {
    let partition = TopicPartition::new(topic, 0);
    consumer.beginning_offsets(std::slice::from_ref(&partition)).await.expect("a log start offset")[&partition]
}

/// The leader applies retention for all replicas.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_clock_is_a_year_ahead_deletes_nothing_early() {
    if skip_unless_leat("a_leader_whose_clock_is_a_year_ahead_deletes_nothing_early") {
        return;
    }
    let mut cluster = Cluster::start(
        3,
        &[
            "log.retention.check.interval.ms=100",
            "offsets.retention.check.interval.ms=100",
            "offsets.topic.num.partitions=3",
        ],
    );
    let admin_client = admin(&cluster.bootstrap()).await;
    for (topic, retention_ms) in [("week", "604800000"), ("second", "1000")] {
        let topic = NewTopic::new(topic).replicas(&[1, 2, 3]).config("retention.ms", retention_ms);
        admin_client.create_topic(topic).await.expect("a topic");
    }
    // One in each partition of the offsets topic.
    let groups = ["a", "b", "c"];
    for group in groups {
        let offsets = [(TopicPartition::new("week", 0), 0.into())];
        admin_client.alter_group_offsets(group, &offsets).await.unwrap().remove(0).unwrap();
    }
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
    let send = async |topic| {
        let record = ProducerRecord::to(topic).value("a record");
        producer.send(record).await.expect("buffer space").await.expect("an offset").offset
    };
    assert_eq!(send("week").await, 0);
    let consumer = Consumer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a consumer");
    let expect_exact_retention = async |cluster: &Cluster| {
        for topic in ["week", "second"] {
            elect_preferred(cluster, topic, 1).await;
        }
        wait_until_async("the broker coordinates a group", async || {
            elect(&mut cluster.connect(1), 0, "__consumer_offsets", &[0, 1, 2]);
            let is_leader = async |n| leader(&cluster.address(1), "__consumer_offsets", n, None).await == 1;
            is_leader(0).await || is_leader(1).await || is_leader(2).await
        })
        .await;
        let last_offset = send("second").await;
        wait_until_async("retention applies", async || log_start_offset(&consumer, "second").await > last_offset).await;
        assert_eq!(log_start_offset(&consumer, "week").await, 0);
        for group in groups {
            assert_eq!(admin_client.list_group_offsets(group).await.unwrap().len(), 1, "the offset of {group}");
        }
        wait_until("health names the broker", || {
            problems(cluster, 2).iter().any(|it| it.kind == ProblemKind::WrongClock && it.broker == Some(1))
        });
    };

    restart_a_year_ahead(&mut cluster);
    for topic in ["week", "second"] {
        wait_in_sync(&cluster.bootstrap(), topic, 0).await;
    }
    cluster.terminate(3);
    expect_exact_retention(&cluster).await;
    // Now it knows only one other clock.
    restart_a_year_ahead(&mut cluster);
    expect_exact_retention(&cluster).await;
    admin_client.close().await;
    consumer.close().await;
    producer.close().await;
}

/// A record with an old timestamp would expire as soon as the clocks agree.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_knows_one_other_clock_stamps_records_by_the_right_one() {
    if skip_unless_leat("a_broker_that_knows_one_other_clock_stamps_records_by_the_right_one") {
        return;
    }
    let now_ms = || std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let mut cluster = Cluster::start(3, &[]);
    let admin_client = admin(&cluster.bootstrap()).await;
    for (topic, timestamp_type) in [("appended", "LogAppendTime"), ("created", "CreateTime")] {
        let topic = NewTopic::new(topic).replicas(&[1, 2, 3]).config("message.timestamp.type", timestamp_type);
        admin_client.create_topic(topic).await.expect("a topic");
    }
    admin_client.close().await;
    sql(&cluster, "CREATE STREAM created (n INT) WITH (kafka_topic='created', value_format='JSON')");
    cluster.terminate(2);
    launch_with_wrong_clock(&mut cluster, 2, 1);
    wait_until("broker 2 knows that its clock is wrong", || cluster.log(2).contains("uses the time of the other"));
    cluster.terminate(3);

    // Broker 1 restarts beside a clock that is ahead, and then with one that is behind.
    for (round, years) in [0, -1].into_iter().enumerate() {
        cluster.terminate(1);
        launch_with_wrong_clock(&mut cluster, 1, years);
        let start_ms = now_ms();
        let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
        for topic in ["appended", "created"] {
            elect_preferred(&cluster, topic, 1).await;
            producer.send(ProducerRecord::to(topic).value("{}")).await.unwrap().await.expect("an offset");
        }
        producer.close().await;
        sql(&cluster, "INSERT INTO created VALUES (1)");
        let posted = Api::at(cluster.http_address(1)).send("POST", "/v1/topics/created/records", r#"{"value":{}}"#);
        assert_eq!(posted.0, 200, "{posted:?}");

        let right = format!("WHERE ROWTIME BETWEEN {} AND {}", start_ms - 60_000, now_ms() + 60_000);
        let text = format!(
            "SELECT COUNT(*) AS n FROM (SELECT 1 FROM created {right} UNION ALL SELECT 1 FROM appended {right})"
        );
        assert_eq!(sql(&cluster, &text).trim(), format!(r#"{{"n":{}}}"#, 4 * (round + 1)), "{years}");
    }
    wait_until("the lag is saved", || cluster.directory(1).join("clock-lag").exists());
}

#[test]
fn a_tie_with_a_clock_that_is_ahead_does_no_lasting_harm_to_a_pipeline() {
    if skip_unless_leat("a_tie_with_a_clock_that_is_ahead_does_no_lasting_harm_to_a_pipeline") {
        return;
    }
    let mut cluster = Cluster::start(2, &["default.replication.factor=2"]);
    sql(&cluster, &RECENT_HITS.replace("partitions=1", "partitions=2"));
    restart_a_year_ahead(&mut cluster);
    let insert = |cluster: &Cluster| {
        let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
        let rows = Vec::from_iter((0..8).map(|n| format!("({now_ms}, 'page {n}')")));
        sql(cluster, &format!("INSERT INTO hits (ROWTIME, page) VALUES {}", rows.join(", ")));
    };
    let total = |cluster: &Cluster| sql(cluster, "SELECT SUM(n) AS n FROM recent WHERE page LIKE 'page%'");
    insert(&cluster);
    wait_until("the rows are counted in the tie", || total(&cluster).trim() == r#"{"n":8}"#);
    cluster.terminate(1);
    cluster.restart(1);
    insert(&cluster);
    wait_until("the rows are counted after it", || total(&cluster).trim() == r#"{"n":16}"#);
}

#[test]
fn a_pipeline_whose_clock_is_in_the_future_is_stalled() {
    if skip_unless_leat("a_pipeline_whose_clock_is_in_the_future_is_stalled") {
        return;
    }
    let mut cluster = Cluster::standalone().start();
    restart_a_year_ahead(&mut cluster);
    sql(&cluster, RECENT_HITS);
    wait_until("the row is counted", || sql(&cluster, "SELECT page FROM recent").contains("home"));
    cluster.terminate(1);
    cluster.restart(1);
    wait_for_problems(&cluster, 1, &[ProblemKind::StoppedPipelines]);
    wait_until("the reason is shown", || sql(&cluster, "SHOW PIPELINES").contains("in the future"));
}
