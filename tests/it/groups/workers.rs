//! Share group workers on three brokers, whose leaders and coordinators are stopped in turn.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leat_client::{
    Acknowledgement, Admin, ConfigOperation, ConfigResource, Error, NewTopic, Producer, ProducerRecord, ShareConsumer,
};

use crate::harness::{Cluster, skip_unless_leat, wait_until_async};

const GROUP: &str = "workers";
const TOPIC: &str = "jobs";

/// Jobs per round and partition.
const JOBS_PER_PARTITION: i64 = 100;
const PARTITIONS: i32 = 2;

/// Records by partition and offset.
type RecordPositions = BTreeSet<(i32, i64)>;

#[derive(Debug, Default)]
struct Progress {
    /// Records whose acknowledgement was confirmed.
    confirmed: RecordPositions,
    /// Records that were processed, but whose acknowledgement has an unknown outcome.
    unconfirmed: RecordPositions,
}

async fn run_worker(bootstrap: String, progress: Arc<Mutex<Progress>>) {
    let worker = ShareConsumer::builder().bootstrap(bootstrap).group(GROUP).explicit().build().await.unwrap();
    worker.subscribe(&[TOPIC]).unwrap();
    loop {
        let record = match worker.recv().await {
            Ok(record) => record,
            Err(Error::Closed) => return,
            Err(error) => panic!("a worker failed: {error}"),
        };
        let position = (record.partition, record.offset);
        assert!(
            !progress.lock().unwrap().confirmed.contains(&position),
            "{position:?} was redelivered after its acknowledgement was confirmed"
        );
        worker.acknowledge(&record, Acknowledgement::Accept).unwrap();
        let outcome = worker.commit().await;
        let mut progress = progress.lock().unwrap();
        match outcome {
            Ok(()) => _ = progress.confirmed.insert(position),
            Err(_) => _ = progress.unconfirmed.insert(position),
        }
    }
}

async fn leader(admin: &Admin) -> usize {
    let lookup = async || admin.describe_topics(&[TOPIC]).await.unwrap().remove(0).ok()?.partitions[0].leader;
    usize::try_from(wait_until_async("the topic has a leader", lookup).await).unwrap()
}

async fn coordinator(admin: &Admin) -> usize {
    let group = admin.describe_groups(&[GROUP]).await.remove(0).unwrap();
    usize::try_from(group.coordinator.id).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_lose_and_repeat_no_job_when_leaders_and_coordinators_fail() {
    if skip_unless_leat("workers_lose_and_repeat_no_job_when_leaders_and_coordinators_fail") {
        return;
    }
    let mut cluster = Cluster::start(3, &["offsets.topic.num.partitions=9"]);
    let admin = Admin::builder().bootstrap(cluster.bootstrap()).build().await.unwrap();
    admin.create_topic(NewTopic::new(TOPIC).partitions(PARTITIONS)).await.unwrap();
    let configs = [("share.auto.offset.reset", "earliest"), ("share.delivery.count.limit", "10")];
    let configs = configs.map(|(name, value)| (name.into(), ConfigOperation::Set(value.into())));
    admin.incremental_alter_configs(&ConfigResource::group(GROUP), &configs, false).await.unwrap();
    let progress = Arc::new(Mutex::new(Progress::default()));
    let workers: Vec<_> = (0..4).map(|_| tokio::spawn(run_worker(cluster.bootstrap(), progress.clone()))).collect();
    let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.unwrap();

    for round in 0..4 {
        let mut deliveries = Vec::new();
        for job in 0..JOBS_PER_PARTITION * i64::from(PARTITIONS) {
            let partition = i32::try_from(job).unwrap() % PARTITIONS;
            let record = ProducerRecord::to(TOPIC).partition(partition).value(job.to_string());
            deliveries.push(producer.send(record).await.unwrap());
        }
        for delivery in deliveries {
            delivery.await.unwrap();
        }
        // The workers are still processing.
        let (node, is_kill) = match round {
            0 => (leader(&admin).await, true),
            1 => (coordinator(&admin).await, true),
            2 => (leader(&admin).await, false),
            _ => (coordinator(&admin).await, false),
        };
        if is_kill {
            cluster.kill(node)
        } else {
            cluster.terminate(node)
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
        cluster.restart(node);
    }

    let all_jobs: RecordPositions = (0..PARTITIONS)
        .flat_map(|partition| (0..4 * JOBS_PER_PARTITION).map(move |offset| (partition, offset)))
        .collect();
    wait_until_async("all jobs are done", async || {
        assert!(workers.iter().all(|worker| !worker.is_finished()), "a worker has ended");
        let offsets = admin.list_share_group_offsets(GROUP).await.unwrap();
        let total_lag: Option<i64> = offsets.values().map(|offset| offset.lag).sum();
        let missing = {
            let progress = progress.lock().unwrap();
            all_jobs
                .iter()
                .filter(|position| !progress.confirmed.contains(position) && !progress.unconfirmed.contains(position))
                .count()
        };
        let is_done = total_lag == Some(0) && missing == 0 && offsets.len() == PARTITIONS as usize;
        is_done.then_some(()).ok_or_else(|| format!("{missing} jobs were never delivered: {offsets:?}"))
    })
    .await;
    for worker in workers {
        worker.abort();
        assert!(worker.await.is_err_and(|error| error.is_cancelled()));
    }
    producer.close().await;
}
