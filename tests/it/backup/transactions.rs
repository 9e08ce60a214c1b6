//! A restore point that is taken under transactional load splits no transaction.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use leat_client::{Error, Producer, ProducerRecord};
use leat_protocol::ErrorCode;

use crate::harness::{Process, TransactionalProducer, create_topic, leat_command, skip_unless_leat, wait_until};
use crate::tiering::fixture::Bucket;

const PARTITIONS: i32 = 6;
const WRITERS: [&str; 4] = ["a", "b", "c", "d"];
const SETTINGS: &[&str] = &["transaction.state.log.num.partitions=3", "offsets.topic.num.partitions=1"];

fn leat(args: &str) -> String {
    let output = leat_command().args(args.split(' ')).output().expect("a process");
    assert!(output.status.success(), "leat {args}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Commits transactions that each write one value to all partitions, until `is_done`.
async fn write(bootstrap: &str, id: &str, commits: &AtomicUsize, is_done: &AtomicBool) -> Result<(), Error> {
    let producer = Producer::builder().bootstrap(bootstrap).set("transactional.id", id)?.build().await?;
    for number in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
        producer.begin_transaction()?;
        for partition in 0..PARTITIONS {
            drop(
                producer.send(ProducerRecord::to("ledger").partition(partition).value(format!("{id}{number}"))).await?,
            );
        }
        producer.commit_transaction().await?;
        commits.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

#[test]
fn a_restored_transaction_is_in_all_of_its_partitions_or_in_none() {
    if skip_unless_leat("a_restored_transaction_is_in_all_of_its_partitions_or_in_none") {
        return;
    }
    let bucket = Bucket::new();
    let cluster = bucket.cluster(3, SETTINGS);
    assert_eq!(create_topic(&mut cluster.connect(1), "ledger", PARTITIONS, &[]).error_code, ErrorCode::NONE);
    let (bootstrap, commits, is_done) = (&cluster.bootstrap(), &AtomicUsize::new(0), &AtomicBool::new(false));
    let committed_before = std::thread::scope(|scope| {
        for id in WRITERS {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            scope.spawn(move || runtime.block_on(write(bootstrap, id, commits, is_done)).expect("transactions"));
        }
        let backup = scope.spawn(move || {
            wait_until("transactions are committed", || commits.load(Ordering::Relaxed) >= 20);
            let committed_before = commits.load(Ordering::Relaxed);
            leat(&format!("backup --timeout 60 -b {bootstrap}"));
            committed_before
        });
        let result = backup.join();
        is_done.store(true, Ordering::Relaxed);
        result.expect("a backup")
    });
    drop(cluster);

    let directory = tempfile::tempdir().expect("a directory");
    let data_dir = directory.path().join("data");
    leat(&format!("restore --from {} --data-dir {}", bucket.path().display(), data_dir.display()));
    let settings = bucket.settings(SETTINGS);
    let restored = Process::start(&data_dir, "127.0.0.1:0", &Vec::from_iter(settings.iter().map(String::as_str)));
    // This returns once the id's last transaction has all its markers.
    WRITERS.iter().for_each(|id| drop(TransactionalProducer::of(&restored.target, id)));
    let options = format!("--timeout 60 -X isolation.level=read_committed -b {}", restored.target.bootstrap());
    let values = leat(&format!("consume ledger --exit {options}"));
    let mut copies: BTreeMap<&str, i32> = BTreeMap::new();
    values.lines().for_each(|value| *copies.entry(value).or_default() += 1);
    assert!(copies.len() >= committed_before && copies.values().all(|count| *count == PARTITIONS), "{copies:?}");
}
