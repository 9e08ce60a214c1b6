//! A forced recovery loses no record that is in the object store.

use std::fs;

use leat_protocol::ErrorCode;
use leat_protocol::messages::FetchRequest;

use super::fixture::{
    Bucket, EARLIEST, LATEST, TieredBroker, alter, assert_values, at_leader, delete_records, files_with, fill, problem,
    replicated_topic, run_leat, value, wait_until_only_remote, wait_until_uploaded,
};
use super::ownership::{NOT_OWNED, TAKE_OVER, UNLISTED, snapshot};
use crate::harness::{CommandOutput, Partition, TransactionalProducer, batch, leat_command, wait_until};
use crate::operator::files::replace_with_copy;

fn lose_and_recover(broker: &mut TieredBroker, partition: &Partition) -> Partition {
    if broker.cluster.is_running(1) {
        broker.cluster.terminate(1);
    }
    fs::remove_dir_all(broker.cluster.directory(1).join(format!("{}-0", partition.topic))).expect("a log");
    broker.cluster.restart(1);
    wait_until("the partition is offline", || broker.has_problem("offline_partitions"));
    let plan = run_leat(&broker.cluster, "topic recover --allow-empty --execute").ok();
    assert!(plan.contains("are not lost"), "{plan}");
    partition.reconnect(broker.target())
}

/// The offset of the first record that the partition accepts.
fn first_write(partition: &mut Partition) -> i64 {
    wait_until("the partition accepts a record", || {
        let response = partition.produce(batch(&["new"]));
        (response.error_code == ErrorCode::NONE).then_some(response.base_offset)
    })
}

#[test]
fn a_lost_log_gets_back_its_uploaded_records_and_transactions_before_any_new_one() {
    let mut broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("lost", &[]);
    fill(&mut partition, 30);
    delete_records(&mut partition, 21);
    let mut producer = TransactionalProducer::new(broker.target(), "lost");
    assert_eq!(producer.add_partition(&partition.topic), ErrorCode::NONE);
    producer.send(&mut partition, &["aborted"]);
    assert_eq!(producer.end_txn(false), ErrorCode::NONE);
    wait_until_only_remote(&mut partition, 31);
    let history = files_with(&broker.bucket.prefix(&mut partition), "chunk");

    broker.bucket.take_down();
    lose_and_recover(&mut broker, &partition);
    broker.cluster.terminate(1);
    broker.cluster.restart(1);
    wait_until("health names it", || broker.has_problem("restoring_history"));
    let mut partition = partition.reconnect(broker.target());
    assert_eq!(partition.produce(batch(&["early"])).error_code, ErrorCode::NOT_ENOUGH_REPLICAS);
    broker.bucket.bring_up();
    assert_eq!((first_write(&mut partition), partition.offset_at_leader(EARLIEST)), (32, 21));
    wait_until_only_remote(&mut partition, 32);
    assert_eq!(partition.read(21)[0], (21, value(21)));
    let request = FetchRequest { isolation_level: 1, ..partition.fetch_request(30) };
    wait_until("the transaction is aborted", || {
        partition.call_fetch(&request).aborted_transactions.iter().flatten().any(|it| it.first_offset == 30)
    });
    wait_until("the problem is gone", || !broker.has_problem("restoring_history"));
    delete_records(&mut partition, 33);
    wait_until("the former chunks are deleted", || history.iter().all(|path| !path.exists()));
    assert!(!broker.log().contains("that the log lacks"));
}

#[test]
fn a_damaged_batch_is_left_out_and_disabling_tiering_gives_up_the_history() {
    let mut broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("damaged", &[]);
    let end = fill(&mut partition, 20);
    wait_until_only_remote(&mut partition, end - 1);
    let chunks = files_with(&broker.bucket.prefix(&mut partition), "chunk");
    for path in chunks {
        let mut bytes = fs::read(&path).expect("a chunk");
        if let Some(position) = bytes.windows(8).position(|window| window == b"10......") {
            bytes[position] ^= 1;
            fs::write(path, bytes).expect("a write");
        }
    }
    let mut partition = lose_and_recover(&mut broker, &partition);
    assert_eq!(first_write(&mut partition), end);
    assert_values(&mut partition, 11..end);
    assert_eq!(partition.read(9)[0], (9, value(9)));
    wait_until("health names the gap", || {
        problem(&broker.cluster, 1, "restoring_history").is_some_and(|it| it.to_string().contains("10..11"))
    });

    broker.bucket.take_down();
    let mut partition = lose_and_recover(&mut broker, &partition);
    let disabled = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
    assert_eq!(alter(&mut partition, &disabled).0, ErrorCode::NONE);
    assert_eq!(first_write(&mut partition), 0);
}

#[test]
fn a_lagging_survivor_has_all_uploaded_records_and_deletes_none_until_it_takes_over() {
    let bucket = Bucket::new();
    let mut cluster = bucket.cluster(3, &[]);
    let (_, mut partition) = replicated_topic(&cluster, "survivor", &[]);
    fill(&mut partition, 5);
    wait_until_only_remote(&mut partition, 4);
    let first = files_with(&bucket.prefix(&mut partition), "chunk").remove(0);
    let segment = cluster.directory(1).join(format!("{}-0/{:020}.log", partition.topic, 5));
    wait_until("broker 1 has caught up", || segment.exists());
    cluster.terminate(1);
    let (_, mut partition) = at_leader(&cluster, &partition.topic, &[2, 3]);
    let end = fill(&mut partition, 20);
    wait_until_uploaded(&mut partition, end);
    cluster.kill_nodes(&[2, 3]);

    let mut recover = leat_command();
    recover.args(["broker", "recover", "--execute", "--data-dir"]).arg(cluster.directory(1));
    let printed = CommandOutput::from(recover.output().expect("leat")).failed(0);
    assert!(printed.contains("can reappear") && !printed.contains("schema registry"), "{printed}");
    cluster.restart(1);
    let (_, mut partition) = at_leader(&cluster, &partition.topic, &[1]);
    assert_eq!((first_write(&mut partition), partition.offset_at_leader(LATEST)), (end, end + 1));
    wait_until_only_remote(&mut partition, end);
    assert_values(&mut partition, 0..end);
    delete_records(&mut partition, end);
    wait_until("health names it", || problem(&cluster, 1, NOT_OWNED));
    wait_until("a sweep is refused", || cluster.log(1).contains("could not delete unreferenced"));
    assert!(first.exists() && !cluster.log(1).contains("that the log lacks"));
    run_leat(&cluster, TAKE_OVER).ok();
    wait_until("the chunk is deleted", || !first.exists());
}

#[test]
fn records_from_after_a_disk_backup_are_reported_and_kept_and_can_be_recovered() {
    let mut broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("later", &[]);
    fill(&mut partition, 5);
    wait_until_only_remote(&mut partition, 4);
    let (data, backup) = (broker.cluster.directory(1), broker.cluster.directory(1).with_extension("backup"));
    broker.cluster.terminate(1);
    replace_with_copy(&data, &backup);
    broker.cluster.restart(1);
    let mut partition = partition.reconnect(broker.target());
    let end = fill(&mut partition, 5);
    wait_until_only_remote(&mut partition, end - 1);

    broker.cluster.terminate(1);
    replace_with_copy(&backup, &data);
    broker.cluster.restart(1);
    wait_until("health names them", || broker.has_problem(UNLISTED));
    let mut partition = partition.reconnect(broker.target());
    run_leat(&broker.cluster, TAKE_OVER).ok();
    assert_eq!(first_write(&mut partition), 5);
    wait_until_only_remote(&mut partition, 5);

    broker.cluster.terminate(1);
    replace_with_copy(&backup, &data);
    let mut partition = lose_and_recover(&mut broker, &partition);
    run_leat(&broker.cluster, TAKE_OVER).ok();
    assert_eq!(first_write(&mut partition), end);
    assert_values(&mut partition, 0..end);
}

/// The drill and the moved directory skip the same terms.
#[test]
fn a_recovery_ignores_the_chunks_of_a_drill() {
    let mut broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("drill", &[]);
    fill(&mut partition, 5);
    wait_until_only_remote(&mut partition, 4);
    let mut drill = crate::harness::Cluster::standalone().set(&broker.bucket.settings(&[])).build();
    broker.cluster.terminate(1);
    replace_with_copy(&broker.cluster.directory(1), &drill.directory(1));
    drill.restart(1);
    let mut partition = partition.reconnect(drill.target(1));
    assert_eq!(first_write(&mut partition), 5);
    wait_until_uploaded(&mut partition, 6);
    drill.kill(1);

    for _ in 0..2 {
        broker.cluster.restart(1);
        run_leat(&broker.cluster, TAKE_OVER).ok();
        let mut partition = partition.reconnect(broker.target());
        let end = fill(&mut partition, 5);
        wait_until_only_remote(&mut partition, end - 1);
        broker.cluster.terminate(1);
        replace_with_copy(&broker.cluster.directory(1), &drill.directory(1));
        replace_with_copy(&drill.directory(1), &broker.cluster.directory(1));
    }
    let mut partition = lose_and_recover(&mut broker, &partition);
    assert_eq!(first_write(&mut partition), 15);
    assert_values(&mut partition, 0..15);
}

#[test]
fn a_backup_does_not_take_an_unfinished_recovery_for_the_whole_partition() {
    let mut broker = TieredBroker::start(&[]);
    let mut partition = broker.topic("unfinished", &[]);
    fill(&mut partition, 5);
    wait_until_only_remote(&mut partition, 4);
    // Every download of this sparse file fails.
    let chunk = fs::File::create(super::reads::first_chunk(&broker, &mut partition)).expect("a chunk");
    chunk.set_len(leat_object_store::OBJECT_BYTES_MAX + 1).expect("a size");
    lose_and_recover(&mut broker, &partition);
    assert_eq!(run_leat(&broker.cluster, "cluster health").code, 1);
    let output = run_leat(&broker.cluster, "backup --skip-lost");
    assert!(output.code == 0 && output.err.contains("still appending"), "{output:?}");
}

/// A snapshot can tell that it is one only if its original has run since.
#[test]
fn a_recovery_ignores_or_reports_the_chunks_of_an_unmarked_snapshot() {
    for has_original_run in [true, false] {
        let mut broker = TieredBroker::start(&[]);
        let mut partition = broker.topic("drill", &[]);
        fill(&mut partition, 5);
        wait_until_only_remote(&mut partition, 4);
        broker.cluster.terminate(1);
        let mut drill = snapshot(&broker);
        let run_original = |broker: &mut TieredBroker| {
            broker.cluster.restart(1);
            run_leat(&broker.cluster, TAKE_OVER).ok();
            let mut partition = partition.reconnect(broker.target());
            let end = fill(&mut partition, 5);
            wait_until_only_remote(&mut partition, end - 1);
            broker.cluster.terminate(1);
        };
        if has_original_run {
            run_original(&mut broker);
        }
        drill.restart(1);
        let mut copied = partition.reconnect(drill.target(1));
        (5..12).for_each(|offset| assert_eq!(first_write(&mut copied), offset));
        wait_until_uploaded(&mut copied, 12);
        drill.kill(1);
        if !has_original_run {
            run_original(&mut broker);
        }
        let mut partition = lose_and_recover(&mut broker, &partition);
        let end = first_write(&mut partition);
        if has_original_run {
            assert_eq!(end, 10);
            assert_values(&mut partition, 0..10);
        } else {
            wait_until("health names it", || broker.has_problem("restoring_history"));
        }
        assert_eq!(broker.log().contains("chunks have different records"), !has_original_run);
    }
}
