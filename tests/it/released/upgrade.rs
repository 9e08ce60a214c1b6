//! Three brokers are restarted one at a time, with the same or another release's binary, while
//! every kind of client runs. No client sees an error, and nothing is lost or duplicated.

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use leat_client::sql::Sql;
use leat_client::{Consumer, ConsumerRecord, Error, IsolationLevel, Producer, ProducerRecord, Start, TopicPartition};
use leat_tests::wait::wait_until_async;
use tokio::task::JoinHandle;

use super::archive;
use super::contents::{self, Endpoints};
use crate::cluster::history::Load;
use crate::cluster::{create, wait_in_sync};
use crate::harness::{Cluster, leat, skip_unless_leat};
use crate::pipelines::exactly_once;

/// The environment variable with the binary to upgrade from.
const FROM_BINARY_ENV: &str = "LEAT_TEST_FROM";

const PARTITIONS: i32 = 3;
/// The topic that three producers write and a group reads.
const INPUT_TOPIC: &str = "grain";
/// The topic to which a transactional program copies partition 0 of `INPUT_TOPIC`.
const OUTPUT_TOPIC: &str = "flour";

/// The placeholder for a partition's final record count while its producer is still running.
const UNKNOWN_COUNT: usize = usize::MAX;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_causes_no_errors_in_any_client_type() {
    if skip_unless_leat("a_rolling_restart_causes_no_errors_in_any_client_type") {
        return;
    }
    rolling_upgrade(&[leat(), leat()]).await;
}

/// The feature level is not raised, so that the upgrade can be rolled back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the binary of the previous release: `just upgrade`"]
async fn previous_binary_upgrades_and_rolls_back_without_client_errors() {
    let from = previous_binary();
    rolling_upgrade(&[&from, leat(), &from, leat()]).await;
}

/// `just upgrade` runs the ignored tests whose names start with `previous_binary`.
pub(crate) fn previous_binary() -> PathBuf {
    env::var_os(FROM_BINARY_ENV).expect("the previous release's binary").into()
}

/// Starts three brokers of the previous release at feature level 4.
pub(crate) fn start_at_level_4(settings: &[String]) -> Cluster {
    // Unlike data of level 4, that of an earlier level does not look like a copy once it is unpacked.
    let mut cluster = Cluster::builder(3).directory(archive::unpack("b81221a", "three")).set(settings).build();
    cluster.leat = previous_binary();
    cluster.restart_all();
    cluster.cli(1, "cluster upgrade --level 4 --execute").ok();
    cluster
}

/// Stops all three brokers, and starts these with this release.
pub(crate) fn upgrade_offline(cluster: &mut Cluster, nodes: &[usize]) {
    (1..=3).for_each(|node| cluster.terminate(node));
    leat().clone_into(&mut cluster.leat);
    cluster.restart_nodes(nodes);
}

/// Starts three brokers with the first binary, then rolls to each of the others under load.
async fn rolling_upgrade(binaries: &[&Path]) {
    let sets =
        ["leat.pipeline.base.bytes=20000", "offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3"];
    let mut cluster = Cluster::of(tempfile::tempdir().expect("a directory"), 3, &sets);
    cluster.leat = binaries[0].to_owned();
    cluster.restart_all();
    for topic in [INPUT_TOPIC, OUTPUT_TOPIC] {
        create(&cluster, topic, PARTITIONS).await;
    }
    let clients = Clients::start(&cluster).await;
    for binary in &binaries[1..] {
        cluster.leat = (*binary).to_owned();
        for node in 1..=3 {
            cluster.terminate(node);
            cluster.restart(node);
            for (topic, partition) in
                [INPUT_TOPIC, OUTPUT_TOPIC, "clicks", "sums"].iter().flat_map(|topic| [0, 1, 2].map(|p| (topic, p)))
            {
                wait_in_sync(&cluster.bootstrap(), topic, partition).await;
            }
        }
        eprintln!("all brokers run {}", binary.display());
    }
    clients.finish(&cluster).await;
}

struct Clients {
    producers: Vec<Load>,
    /// The final record count of each input partition.
    final_counts: Arc<[AtomicUsize; PARTITIONS as usize]>,
    copier: JoinHandle<()>,
    members: Vec<JoinHandle<Vec<ConsumerRecord>>>,
    read: Arc<AtomicUsize>,
    clicks: JoinHandle<()>,
}

impl Clients {
    async fn start(cluster: &Cluster) -> Clients {
        let bootstrap = cluster.bootstrap();
        Sql::new(cluster.http_address(1)).execute(exactly_once::STATEMENTS).await.expect("a pipeline");
        let final_counts: Arc<[AtomicUsize; 3]> = Arc::new([UNKNOWN_COUNT; 3].map(AtomicUsize::new));
        let read = Arc::new(AtomicUsize::new(0));
        let mut producers = Vec::new();
        for partition in 0..PARTITIONS {
            producers.push(Load::start(&bootstrap, INPUT_TOPIC, partition).await);
        }
        let member = |_| tokio::spawn(member(bootstrap.clone(), final_counts.clone(), read.clone()));
        let members = (0..2).map(member).collect();
        let copier_task = tokio::spawn(copier(bootstrap.clone(), final_counts.clone()));
        let clicks = tokio::spawn(produce_clicks(bootstrap, final_counts.clone()));
        Clients { producers, final_counts, copier: copier_task, members, read, clicks }
    }

    /// Stops all clients and verifies their results.
    async fn finish(self, cluster: &Cluster) {
        let mut counts = Vec::new();
        for load in self.producers {
            counts.push(load.finish(&cluster.bootstrap()).await.delivery_results.len());
        }
        self.final_counts.iter().zip(&counts).for_each(|(finish, count)| finish.store(*count, Ordering::Relaxed));
        let endpoints = Endpoints { bootstrap: cluster.bootstrap(), http: cluster.http_address(1) };

        self.copier.await.expect("transactions without an error");
        let output_partitions: Vec<_> =
            (0..PARTITIONS).map(|partition| TopicPartition::new(OUTPUT_TOPIC, partition)).collect();
        // Transaction markers reach the partitions shortly after the program gets its response.
        let copied = wait_until_async("all copies are committed", async || {
            let copied = contents::consume(&endpoints, &output_partitions, IsolationLevel::ReadCommitted).await;
            if copied.len() >= counts[0] { Ok(copied) } else { Err(format!("{} of {}", copied.len(), counts[0])) }
        })
        .await;
        assert_exactly_once(OUTPUT_TOPIC, copied.iter().map(|record| (0, number(record))), &counts[..1]);

        let mut read = Vec::new();
        for member in self.members {
            read.extend(member.await.expect("a member without an error"));
        }
        assert_eq!(self.read.load(Ordering::Relaxed), read.len());
        assert_exactly_once(INPUT_TOPIC, read.iter().map(|record| (record.partition, number(record))), &counts);

        self.clicks.await.expect("rows without an error");
        Sql::new(endpoints.http).execute(exactly_once::CLOSE_WINDOWS_SQL).await.expect("the watermark advances");
        exactly_once::check(&endpoints.bootstrap).await;
        eprintln!("{counts:?} records, {} read by a group, {} written in transactions", read.len(), copied.len());
    }
}

/// Asserts that each number below its partition's count occurs exactly once.
fn assert_exactly_once(topic: &str, records: impl Iterator<Item = (i32, usize)>, counts: &[usize]) {
    let mut occurrences: BTreeMap<(i32, usize), usize> = BTreeMap::new();
    records.for_each(|key| *occurrences.entry(key).or_default() += 1);
    let all = (0..).zip(counts).flat_map(|(partition, &count)| (0..count).map(move |number| (partition, number)));
    let not_once: Vec<_> = all.filter(|key| occurrences.remove(key) != Some(1)).collect();
    assert!(not_once.is_empty() && occurrences.is_empty(), "{topic}: not once {not_once:?}, not sent {occurrences:?}");
}

fn number(record: &ConsumerRecord) -> usize {
    let value = record.value.as_deref().expect("a value");
    std::str::from_utf8(value).ok().and_then(|text| text.parse().ok()).expect("a number")
}

/// Copies partition 0 in transactions, which also commit the consumed offsets.
async fn copier(bootstrap: String, final_counts: Arc<[AtomicUsize; 3]>) {
    copy_transactionally(&bootstrap, &final_counts[0]).await.expect("no error");
}

async fn copy_transactionally(bootstrap: &str, end: &AtomicUsize) -> Result<(), Error> {
    let producer = Producer::builder().bootstrap(bootstrap).transactional_id("mill".to_owned()).build().await?;
    let source = TopicPartition::new(INPUT_TOPIC, 0);
    let consumer = Consumer::builder().bootstrap(bootstrap).group_id("mill".to_owned()).enable_auto_commit(false);
    let consumer = consumer.isolation_level(IsolationLevel::ReadCommitted).build().await?;
    consumer.assign(std::slice::from_ref(&source)).await?;
    consumer.seek(&source, Start::Earliest).await?;
    let mut copied = 0;
    while copied < end.load(Ordering::Relaxed) {
        let records = consumer.poll(Duration::from_millis(100)).await?;
        if records.is_empty() {
            continue;
        }
        producer.begin_transaction()?;
        for record in &records {
            let partition = i32::try_from(record.offset % i64::from(PARTITIONS)).unwrap_or(0);
            let value = record.value.clone().unwrap_or_default();
            drop(producer.send(ProducerRecord::to(OUTPUT_TOPIC).partition(partition).value(value)).await?);
        }
        producer.commit_records(&consumer, &records).await?;
        producer.commit_transaction().await?;
        copied += records.len();
    }
    producer.close().await;
    consumer.close().await;
    Ok(())
}

/// Consumes as one of two group members until they have read everything between them.
async fn member(bootstrap: String, final_counts: Arc<[AtomicUsize; 3]>, read: Arc<AtomicUsize>) -> Vec<ConsumerRecord> {
    let consumer = Consumer::builder().bootstrap(bootstrap).group_id("bakers".to_owned());
    let consumer = consumer.set("auto.offset.reset", "earliest").expect("a property").build().await;
    let consumer = consumer.expect("a consumer");
    consumer.subscribe(&[INPUT_TOPIC]).await.expect("a subscription");
    let total_count = || final_counts.iter().map(|end| end.load(Ordering::Relaxed)).fold(0, usize::saturating_add);
    let mut records = Vec::new();
    while read.load(Ordering::Relaxed) < total_count() {
        let more = consumer.poll(Duration::from_millis(100)).await.expect("records");
        read.fetch_add(more.len(), Ordering::Relaxed);
        records.extend(more);
    }
    consumer.close().await;
    records
}

/// Sends rows to the pipeline: slowly until the other producers stop, then all the remaining ones.
async fn produce_clicks(bootstrap: String, final_counts: Arc<[AtomicUsize; 3]>) {
    let producer = Producer::builder().bootstrap(bootstrap).build().await.expect("a producer");
    let mut sent = 0;
    while sent < exactly_once::ROWS {
        let have_producers_stopped = final_counts[0].load(Ordering::Relaxed) < UNKNOWN_COUNT;
        let until = if have_producers_stopped { exactly_once::ROWS } else { (sent + 10).min(exactly_once::ROWS) };
        exactly_once::send(&producer, sent..until).await;
        sent = until;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    producer.close().await;
}
