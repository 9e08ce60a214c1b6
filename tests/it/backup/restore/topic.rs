//! One topic is restored into a running cluster, at the same offsets.

use std::fs;
use std::path::Path;

use leat_protocol::ErrorCode;
use leat_protocol::records::Compression;

use super::{TIERED, assert_same, back_up, fails, file_name, files, fill, ok, records, settings, strs};
use crate::harness::{
    Cluster, Partition, Process, TransactionalProducer, batch, describe_topic, keyed_batch, now_ms, wait_until,
};

#[test]
fn committed_records_keep_their_offsets_and_all_else_becomes_gaps() {
    let (store, directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let broker = Process::start(&directory.path().join("data"), "127.0.0.1:0", &strs(&settings(store.path())));
    let (target, bootstrap) = (&broker.target, &broker.target.bootstrap());
    let mut orders = Partition::with_configs(target, "orders", &[]);
    let mut producer = TransactionalProducer::of(target, "writer");
    orders.append(batch(&["0", "1"]));
    orders.append(batch(&["2", "3"]));
    producer.send(&mut orders, &["4 aborted"]);
    assert!(!producer.end_txn(false).is_err());
    producer.send(&mut orders, &["6"]);
    assert!(!producer.end_txn(true).is_err());
    producer.send(&mut orders, &["8 open"]);
    let late_ms = now_ms() + 60_000;
    orders.append(keyed_batch(Compression::Zstd, late_ms, &[(Some("k"), Some("9"))]));
    producer.send(&mut orders, &["10 open"]);
    ok(bootstrap, &format!("records delete {} --before 3", orders.topic));

    let compact = [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    let mut table = Partition::with_configs(target, "table", &compact);
    let start_ms = now_ms() - 60_000;
    let write = |table: &mut Partition, round: i64, keys: &[&str]| {
        let records: Vec<_> = keys.iter().map(|key| (Some(*key), Some("v"))).collect();
        table.append(keyed_batch(Compression::None, start_ms + round * 1000, &records))
    };
    for (round, keys) in (0..).zip([&["a"][..], &["a", "b", "c"], &["c"], &["a", "c"], &["d"]]) {
        write(&mut table, round, keys);
    }
    wait_until("compaction", || records(bootstrap, &table.topic).len() == 4);
    back_up(bootstrap);
    orders.append(batch(&["after the backup"]));

    ok(bootstrap, &format!("restore --topic {} --as copy", orders.topic));
    let consumed = ok(bootstrap, r"consume copy --exit --format %o=%s\n -X isolation.level=read_committed");
    assert_eq!(consumed, "3=3\n6=6\n9=9\n");
    let mut copy = Partition { topic: "copy".to_owned(), connection: target.connect() };
    assert_eq!([-2, -1, 0, late_ms].map(|time| copy.list_offset(time).offset), [3, 11, 3, 9]);
    assert_eq!(copy.append(batch(&["next"])), 11);

    let expected = records(bootstrap, &table.topic);
    fails(bootstrap, &format!("restore --topic {}", table.topic), 1, "already exists");
    ok(bootstrap, &format!("topic delete {}", table.topic));
    ok(bootstrap, &format!("restore --topic {}", table.topic));
    assert_same(&records(bootstrap, &table.topic), &expected);
    assert_eq!(write(&mut table, 5, &["a", "b"]), 8);
    write(&mut table, 6, &["e"]);
    let consume = format!(r"consume {} --exit --format %o=%k,", table.topic);
    wait_until("compaction of the copy", || ok(bootstrap, &consume) == "6=c,7=d,8=a,9=b,10=e,");

    fails(bootstrap, "restore --topic absent", 4, "has no topic absent");
    fails(bootstrap, "restore --topic absent --point yesterday", 4, "no restore point yesterday");
    fails(bootstrap, "restore --topic absent --source ../other", 4, "no restore points of cluster");
    fails(bootstrap, "restore --topic __transaction_state", 1, "internal topic");
    fails(bootstrap, &format!("restore --topic {} --as x --config retention=1", orders.topic), 1, "retention");
}

#[test]
fn a_failed_restore_rejects_producers_and_continues_under_another_leader() {
    let store = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(3, &strs(&settings(store.path())));
    let bootstrap = &cluster.bootstrap();
    ok(bootstrap, &format!("topic create tiered --partitions 2 {TIERED}"));
    fill(bootstrap, "tiered");
    // The names of chunks and of segments start with their base offset.
    let nth = |directory: &Path, extension: &str, n: usize| {
        files(directory).into_keys().filter(|path| path.extension().is_some_and(|it| it == extension)).nth(n)
    };
    wait_until("a second chunk", || nth(store.path(), "chunk", 1).is_some());
    let chunk = nth(store.path(), "chunk", 1).unwrap();
    wait_until("its first record is only in the store", || {
        let first_segment = |node| nth(&cluster.directory(node).join("tiered-0"), "log", 0);
        (1..=3).all(|node| first_segment(node).is_some_and(|it| file_name(&it)[..20] > file_name(&chunk)[..20]))
    });
    back_up(bootstrap);
    let expected = records(bootstrap, "tiered");

    let bytes = fs::read(&chunk).unwrap();
    fs::write(&chunk, vec![0; bytes.len()]).unwrap();
    fails(bootstrap, "restore --topic tiered --as copy", 1, file_name(&chunk));
    let mut leader = 0;
    wait_until("a part is restored, and producers are rejected", || {
        leader = describe_topic(&mut cluster.connect(1), "copy").partitions[0].leader_id.clamp(1, 3) as usize;
        let mut copy = Partition { topic: "copy".to_owned(), connection: cluster.connect(leader) };
        let code = copy.produce(batch(&["intruder"])).error_code;
        assert!(code.is_err());
        code == ErrorCode::NOT_ENOUGH_REPLICAS && copy.list_offset(-1).offset > 0
    });
    fails(bootstrap, "restore --topic other --as copy", 1, "is being restored from tiered");
    let point = nth(store.path(), "manifest", 0).unwrap();
    let point = point.file_stem().unwrap().display();
    fails(bootstrap, &format!("backup delete {point}"), 1, "topic copy is being restored");

    cluster.kill(leader);
    fs::write(&chunk, bytes).unwrap();
    ok(bootstrap, "restore --topic tiered --as copy --point latest");
    assert_same(&records(bootstrap, "copy"), &expected);
}
