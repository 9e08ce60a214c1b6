//! A pipeline that hangs, panics or kills its broker harms no other pipeline and no other broker.
//! Only a debug build can inject these faults.

use std::os::unix::process::ExitStatusExt;

use leat_client::sql::Sql;
use leat_client::{Producer, ProducerRecord};
use rustix::process::Signal;

use super::killable::KillableBroker;
use super::{Fixture, expect_rows, read};
use crate::cluster::leader;
use crate::harness::{Cluster, skip_unless_leat, wait_until, wait_until_async};

const HANG_MESSAGE: &str = "an injected fault hangs";

/// Brokers with the pipelines `faulty` and `sound`, which both copy `notes`.
struct Copies {
    cluster: Cluster,
    producer: Producer,
    leader: usize,
}

impl Copies {
    async fn start(brokers: usize, replicas: usize) -> Copies {
        let mut cluster = Cluster::builder(brokers).set(&["leat.memory.bytes=268435456"]).build();
        launch_with_faults(&mut cluster, 1..=brokers);
        let script = format!(
            "CREATE STREAM notes (note STRING) WITH (kafka_topic='notes', value_format='KAFKA', partitions=1, replicas={replicas});
             CREATE STREAM faulty AS SELECT note FROM notes; CREATE STREAM sound AS SELECT note FROM notes;"
        );
        Sql::new(cluster.http_address(1)).execute(&script).await.expect("pipelines");
        let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
        let leader = leader(&cluster.bootstrap(), "notes", 0, None).await;
        let copies = Copies { cluster, producer, leader };
        copies.send("first").await;
        copies.expect_records("faulty", 1).await;
        copies
    }

    async fn send(&self, note: &str) {
        let delivery = self.producer.send(ProducerRecord::to("notes").value(note.to_owned())).await;
        delivery.expect("buffer space").await.expect("an acknowledgement");
    }

    async fn expect_records(&self, topic: &str, count: usize) {
        assert_eq!(read(&self.cluster.bootstrap(), topic, |records| records.len() >= count).await.len(), count);
    }

    fn sql(&self) -> Sql {
        Sql::new(self.cluster.http_address(self.cluster.serving_nodes()[0]))
    }

    async fn expect_state(&self, words: &[&str]) {
        wait_until_async(&format!("SHOW PIPELINES has {words:?}"), async || {
            let rows = format!("{:?}", Fixture::rows_of(&mut self.sql(), "SHOW PIPELINES;").await);
            words.iter().all(|word| rows.contains(word)).then_some(()).ok_or(rows)
        })
        .await;
    }
}

fn launch_with_faults(cluster: &mut Cluster, nodes: impl IntoIterator<Item = usize>) {
    for node in nodes {
        let mut command = cluster.command(node);
        cluster.launch_command(node, command.env("FAULTY_PIPELINE", "faulty"));
    }
    cluster.wait_until_serving();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_that_aborts_its_leader_is_paused_before_another_broker_takes_over() {
    if skip_unless_leat("a_pipeline_that_aborts_its_leader_is_paused_before_another_broker_takes_over") {
        return;
    }
    let mut copies = Copies::start(3, 3).await;
    copies.send("fault:abort").await;
    let crashed = wait_until("a broker exits", || (1..=3).find(|node| copies.cluster.has_exited(*node)));
    assert_eq!(copies.cluster.wait_for_exit(crashed).signal(), Some(Signal::ABORT.as_raw()));
    copies.send("after the crash").await;
    copies.expect_state(&["paused", &format!("crashed broker {crashed}")]).await;
    launch_with_faults(&mut copies.cluster, [crashed]);
    copies.send("after the restart").await;
    copies.expect_records("sound", 4).await;
    copies.cluster.assert_none_exited();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_that_overflowed_its_stack_is_paused_at_the_next_start_and_loses_nothing() {
    if skip_unless_leat("a_pipeline_that_overflowed_its_stack_is_paused_at_the_next_start_and_loses_nothing") {
        return;
    }
    let mut copies = Copies::start(1, 1).await;
    copies.send("fault:overflow").await;
    copies.cluster.wait_for_exit(1);
    copies.cluster.restart(1);
    copies.expect_state(&["paused", "crashed broker 1"]).await;
    expect_rows(&copies.sql(), "SELECT applied FROM faulty$counts;", serde_json::json!([[null]])).await;
    copies.sql().execute("RESUME faulty;").await.expect("a resumption");
    copies.expect_records("faulty", 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_that_fills_the_memory_is_paused_even_if_its_broker_dies_before_it_can_commit_that() {
    if skip_unless_leat("a_pipeline_that_fills_the_memory_is_paused_even_if_its_broker_dies_before_it_can_commit_that")
    {
        return;
    }
    let mut copies = Copies::start(3, 1).await;
    let (leader, file) = (copies.leader, copies.cluster.directory(copies.leader).join("quarantine"));
    copies.cluster.kill_nodes(&[leader % 3 + 1, (leader + 1) % 3 + 1]);
    copies.send("fault:leak").await;
    wait_until("the broker has recorded the culprit", || file.exists());
    copies.cluster.kill(leader);
    // Without the fault, only the file can pause the pipeline.
    copies.cluster.restart_all();
    copies.expect_state(&["paused", "running out of memory"]).await;
    wait_until("the file is removed", || !file.exists());
    copies.expect_records("sound", 2).await;
    copies.expect_records("faulty", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endless_slice_reaches_no_standby_and_kill_9_during_it_pauses_nothing() {
    if skip_unless_leat("an_endless_slice_reaches_no_standby_and_kill_9_during_it_pauses_nothing") {
        return;
    }
    let mut copies = Copies::start(3, 3).await;
    let hanging = |copies: &Copies| (1..=3).filter(|node| copies.cluster.log(*node).contains(HANG_MESSAGE)).count();
    copies.send("fault:hang").await;
    wait_until("the leader hangs", || hanging(&copies) > 0);
    copies.sql().execute("CREATE STREAM later AS SELECT note FROM notes;").await.expect("a pipeline");
    for count in 3..10 {
        copies.send("beside it").await;
        copies.expect_records("later", count).await;
    }
    assert_eq!(hanging(&copies), 1);
    copies.cluster.kill_nodes(&[1, 2, 3]);
    copies.cluster.restart_all();
    copies.expect_records("faulty", 9).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_stops_only_its_pipeline() {
    if skip_unless_leat("a_panic_stops_only_its_pipeline") {
        return;
    }
    let copies = Copies::start(1, 1).await;
    copies.send("fault:panic").await;
    copies.expect_state(&["internal error (an injected fault)"]).await;
    copies.send("after the panic").await;
    copies.expect_records("sound", 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_pipeline_reports_the_counts_of_its_snapshot_after_a_restart() {
    if skip_unless_leat("a_paused_pipeline_reports_the_counts_of_its_snapshot_after_a_restart") {
        return;
    }
    let mut broker = KillableBroker::start(&[]).await;
    // The record makes a snapshot due, and a savepoint is written after that.
    let script = format!(
        "CREATE STREAM notes (note STRING) WITH (kafka_topic='notes', value_format='KAFKA', partitions=1);
         CREATE STREAM copied AS SELECT note FROM notes; INSERT INTO notes VALUES ('{}');
         SAVEPOINT copied 'after'; PAUSE copied;",
        "n".repeat(30_000)
    );
    broker.sql.execute(&script).await.expect("a paused pipeline");
    broker.kill();
    expect_rows(&broker.sql, "SELECT applied FROM copied$counts;", serde_json::json!([[1]])).await;
    broker.stop().await;
}

/// One entry would take hours, and emits nothing, so backpressure does not interrupt it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_endless_entries_than_threads_leave_room_for_others() {
    if skip_unless_leat("more_endless_entries_than_threads_leave_room_for_others") {
        return;
    }
    let copies = Copies::start(1, 1).await;
    let series = "CROSS JOIN UNNEST(GENERATE_SERIES(1, 1000 + LEN(note)))";
    let count = std::thread::available_parallelism().map_or(1, usize::from) + 2;
    for index in 0..count {
        let heavy = format!(
            "CREATE STREAM heavy_{index} AS SELECT note FROM notes {series} AS t1 (a) {series} AS t2 (b)
             {series} AS t3 (c) {series} AS t4 (d) WHERE a + b + c + d = 0;"
        );
        copies.sql().execute(&heavy).await.expect("a pipeline");
    }
    copies.send("beside them").await;
    copies.expect_records("sound", 2).await;
    assert_eq!(Fixture::rows_of(&mut copies.sql().until_end(true), "SELECT note FROM notes;").await.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_that_crashes_the_planner_does_so_only_once() {
    if skip_unless_leat("a_pipeline_that_crashes_the_planner_does_so_only_once") {
        return;
    }
    let mut copies = Copies::start(1, 1).await;
    copies.sql().execute("DROP STREAM faulty;").await.expect("a drop");
    let create = "CREATE STREAM faulty AS SELECT note FROM notes WHERE note <> 'fault:planner';";
    // The broker may die before it responds.
    let _ = copies.sql().execute(create).await;
    copies.cluster.wait_for_exit(1);
    launch_with_faults(&mut copies.cluster, [1]);
    copies.expect_state(&["cannot be compiled", "crashed the planner of broker 1"]).await;
    copies.send("after the restart").await;
    copies.expect_records("sound", 2).await;
    // It defines nothing, but its name can be freed.
    let again = "DROP STREAM faulty DELETE TOPIC; CREATE STREAM faulty AS SELECT note FROM notes;";
    copies.sql().execute(again).await.expect("a new pipeline");
}
