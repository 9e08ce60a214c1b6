//! New clusters of another size have everything that the restore point had.

use std::fs;
use std::io::Write as _;
use std::ops::Range;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use super::{
    TIERED, assert_same, back_up, fails, files, fill, ok, ok_with_input, only_prefix, records, settings, strs,
    wait_until_tiered,
};
use crate::harness::{Cluster, Partition, Process, TransactionalProducer, batch, leat_command, log_of, wait_until};

/// Events per partition. Each window has ten of them, with five keys.
const EVENTS: usize = 6000;
const RESULTS: usize = EVENTS / 2;

const PIPELINE: &str = "
    CREATE STREAM events (k STRING, at BIGINT, v BIGINT)
        WITH (kafka_topic='events', value_format='JSON', partitions=2, timestamp='at', idle='never');
    CREATE TABLE sums AS SELECT k, COUNT(*) AS n, SUM(v) AS total FROM events
        WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS) GROUP BY k EMIT FINAL;";

fn event(n: usize) -> String {
    format!("{{\"k\":\"k{}\",\"at\":{},\"v\":{n}}}\n", n % 5, n * 100)
}

/// The events that a partition lacks below `end`.
fn missing_events(bootstrap: &str, partition: usize, end: usize) -> Range<usize> {
    ok(bootstrap, &format!("consume events --exit --partition {partition}")).lines().count()..end
}

/// Takes a restore point while events up to `end` arrive and the pipeline emits results.
fn back_up_under_load(bootstrap: &str, end: usize) {
    let (is_done, earlier_results) = (AtomicBool::new(false), results(bootstrap).len());
    let produce = |partition: usize| {
        let events = missing_events(bootstrap, partition, end);
        let args = format!("produce events --partition {partition} --timeout 120 --bootstrap-server {bootstrap}");
        let mut producer = leat_command().args(args.split(' ')).stdin(Stdio::piped()).spawn().unwrap();
        let mut input = producer.stdin.take().unwrap();
        for n in events.take_while(|_| !is_done.load(Ordering::Relaxed)) {
            input.write_all(event(n).as_bytes()).unwrap();
            thread::sleep(Duration::from_millis(2));
        }
        drop(input);
        assert!(producer.wait().unwrap().success());
    };
    thread::scope(|scope| {
        scope.spawn(|| produce(0));
        scope.spawn(|| produce(1));
        wait_until("the pipeline emits", || results(bootstrap).len() > earlier_results + 50);
        back_up(bootstrap);
        is_done.store(true, Ordering::Relaxed);
    });
}

fn results(bootstrap: &str) -> Vec<String> {
    let mut lines: Vec<_> = ok(bootstrap, r"consume sums --exit --format %T|%s\n").lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

/// Produces the remaining events, closes all windows, and returns the results.
fn final_results(bootstrap: &str) -> Vec<String> {
    for partition in 0..2 {
        // The last event closes the windows of the others.
        let events: String = missing_events(bootstrap, partition, EVENTS + 1).map(event).collect();
        ok_with_input(bootstrap, &format!("produce events --partition {partition} --timeout 120"), &events);
    }
    let last_total = format!(":{}}}", 4 * EVENTS - 14);
    wait_until("the last window closes", || {
        let results = results(bootstrap);
        results.len() >= RESULTS && results.iter().any(|result| result.ends_with(&last_total))
    });
    results(bootstrap)
}

/// What a restore must preserve, apart from the pipeline.
fn contents(bootstrap: &str) -> Vec<String> {
    let mut contents = records(bootstrap, "tiered");
    assert_eq!(contents.len(), 2990);
    contents.extend(records(bootstrap, "compacted"));
    contents.extend(records(bootstrap, "moved"));
    for query in ["schema show orders-value", "user list", "quota list", "config broker", "offsets tiered"] {
        contents.push(ok(bootstrap, query));
    }
    contents
}

fn populate(cluster: &Cluster) {
    let bootstrap = &cluster.bootstrap();
    ok(bootstrap, &format!("topic create tiered --partitions 2 {TIERED}"));
    fill(bootstrap, "tiered");
    ok(bootstrap, "records delete tiered --before 10 --partition 0");
    let compact = "--config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0";
    ok(bootstrap, &format!("topic create compacted --partitions 1 {compact}"));
    for round in ["a:1\nb:1\nc:1\n", "a:2\nc:2\n", "d:3\n"] {
        ok_with_input(bootstrap, "produce compacted --input keyed --key-delimiter : --timeout 120", round);
    }
    ok(bootstrap, "topic create moved --partitions 1 --replication-factor 1 --config min.insync.replicas=1");
    ok_with_input(bootstrap, "produce moved --timeout 120", "x\ny\nz\n");
    ok(bootstrap, "cluster replication-factor moved 3 --execute");
    ok(bootstrap, "consume moved --group readers --count 2");
    ok_with_input(bootstrap, "schema register orders-value - --timeout 120", "\"long\"");
    ok(bootstrap, &format!("user add ann --write {}", cluster.directory(1).with_extension("properties").display()));
    ok(bootstrap, "quota add --user ann producer_byte_rate=1e6");
    ok(bootstrap, "config broker --config log.retention.ms=-1");
    ok_with_input(bootstrap, "sql --timeout 120", PIPELINE);
    wait_until("compaction", || records(bootstrap, "compacted").len() == 4);
    wait_until_tiered(&[1, 2, 3].map(|node| cluster.directory(node)), "tiered");
}

fn assert_nothing_was_lost(data_dir: &Path) {
    let log = log_of(data_dir);
    let alarms = ["lost", "is a copy", "quarantin", "missing", "ERROR"];
    assert!(!alarms.iter().any(|alarm| log.contains(alarm)), "{log}");
}

#[test]
fn three_brokers_become_one_and_then_three_with_all_state_and_exact_results() {
    let (store, directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (url, settings) = (store.path().display(), settings(store.path()));
    let original = Cluster::start(3, &strs(&settings));
    populate(&original);
    let expected = contents(&original.bootstrap());
    back_up_under_load(&original.bootstrap(), EVENTS / 2);
    let expected_results = final_results(&original.bootstrap());
    assert_eq!(expected_results.len(), RESULTS);
    drop(original);

    let (first_prefix, data_dir) = (only_prefix(store.path()), directory.path().join("single"));
    let first_objects = files(&first_prefix);
    let warns_of_open_access = |name: &str, options: &str| {
        let path = directory.path().join(name);
        let output =
            super::run("", &format!("restore --from {url} --brokers 1 --dir {} {options}", path.display()), "");
        assert!(output.status.success(), "{output:?}");
        let prefixes = fs::read_dir(store.path()).unwrap().map(|entry| entry.unwrap().path());
        prefixes.filter(|prefix| *prefix != first_prefix).for_each(|prefix| fs::remove_dir_all(prefix).unwrap());
        String::from_utf8_lossy(&output.stderr).contains("admits everyone")
    };
    assert!(warns_of_open_access("open", "") && !warns_of_open_access("secured", "--secure"));
    let command = ok_with_input("", &format!("restore --from {url} --data-dir {}", data_dir.display()), "");
    assert_eq!(command, format!("leat broker --data-dir {} --set 'leat.remote.url={url}'\n", data_dir.display()));
    let http = format!("leat.http.listen=127.0.0.1:{}", crate::harness::free_port());
    let single = Process::start(&data_dir, "127.0.0.1:0", &[strs(&settings), vec![&http]].concat());
    let bootstrap = &single.target.bootstrap();
    assert_same(&contents(bootstrap), &expected);
    back_up_under_load(bootstrap, EVENTS - 100);
    assert_same(&final_results(bootstrap), &expected_results);
    single.kill();
    assert_nothing_was_lost(&data_dir);
    assert_eq!(files(&first_prefix), first_objects);

    let mut restored = Cluster::of(tempfile::tempdir().unwrap(), 3, &strs(&settings));
    let voters = [1, 2, 3].map(|node| format!("{node}@{}", restored.peer_address(node))).join(",");
    let restore = |node: usize| {
        let options = format!("--cluster-id third --replication-factor 3 --voters {voters} --node-id {node}");
        format!("restore --from {url} {options} --data-dir {}", restored.directory(node).display())
    };
    fails("", &restore(1), 2, super::file_name(&first_prefix));
    fs::remove_dir_all(&first_prefix).unwrap();
    for node in 1..=3 {
        ok_with_input("", &restore(node), "");
    }
    fs::remove_dir_all(only_prefix(store.path())).unwrap();
    restored.restart_all();
    let bootstrap = &restored.bootstrap();
    assert_same(&contents(bootstrap), &expected);
    assert_same(&final_results(bootstrap), &expected_results);
    assert_eq!(ok(bootstrap, "consume moved --group readers --count 1"), "z\n");
    (1..=3).for_each(|node| assert_nothing_was_lost(&restored.directory(node)));

    // A new broker gets the metadata, and replays a log that had the first cluster's membership changes.
    let added = restored.add();
    ok(bootstrap, &format!("cluster move moved --replicas {added} --execute"));
    ok_with_input(bootstrap, "produce moved --timeout 120", "after\n");
    assert_eq!(ok(&restored.address(added), "consume moved --exit"), "x\ny\nz\nafter\n");
}

#[test]
fn an_open_transaction_is_aborted_and_epochs_and_producer_ids_jump_ahead() {
    let (store, directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let settings = settings(store.path());
    let original = Process::start(&directory.path().join("original"), "127.0.0.1:0", &strs(&settings));
    let mut partition = Partition::with_configs(&original.target, "orders", &[]);
    let mut producer = TransactionalProducer::of(&original.target, "writer");
    producer.send(&mut partition, &["committed"]);
    assert!(!producer.end_txn(true).is_err());
    producer.send(&mut partition, &["open"]);
    back_up(&original.target.bootstrap());
    assert!(!producer.end_txn(true).is_err());
    original.kill();

    let (url, cluster) = (store.path().display(), directory.path().join("cluster"));
    let command = ok_with_input("", &format!("restore --from {url} --brokers 1 --dir {}", cluster.display()), "");
    assert_eq!(command, format!("leat cluster up --dir {} --set 'leat.remote.url={url}'\n", cluster.display()));
    let settings = [strs(&settings), vec!["node.id=1"]].concat();
    let restored = Process::start(&cluster.join("node-1"), "127.0.0.1:0", &settings);
    let mut partition = partition.reconnect(&restored.target);
    TransactionalProducer::of(&restored.target, "writer");
    assert!(TransactionalProducer::of(&restored.target, "other").producer_id_and_epoch.0 >= 1 << 31);
    assert_eq!(partition.append(batch(&["later"])), 4);
    assert!(partition.list_offset(-1).leader_epoch > 65_536);
    let consume = format!("consume {} --exit -X isolation.level=read_committed", partition.topic);
    assert_eq!(ok(&restored.target.bootstrap(), &consume), "committed\nlater\n");
}
