//! A prepared lookup by key returns what a scan returns, whatever has changed since it was planned.

use leat_client::{Producer, ProducerRecord};

use super::client::Client;
use crate::harness::{Cluster, free_port, wait_until};

/// Starts the brokers, and connects to each.
pub(super) fn launch<const N: usize>(cluster: &mut Cluster) -> [Client; N] {
    let addresses: [String; N] = std::array::from_fn(|_| format!("127.0.0.1:{}", free_port()));
    for (node, address) in (1..).zip(&addresses) {
        let mut command = cluster.command(node);
        cluster.launch_command(node, command.arg("--postgres-listen").arg(address));
    }
    cluster.wait_until_serving();
    addresses.map(|address| Client::connect(address.parse().expect("an address"), &[]).expect("a session"))
}

pub(super) fn standalone(settings: &[&str]) -> (Cluster, Client) {
    let mut cluster = Cluster::standalone().set(settings).build();
    let [client] = launch(&mut cluster);
    (cluster, client)
}

#[track_caller]
fn prepare(client: &mut Client, name: &str, text: &str) {
    assert_eq!(client.parse(name, text, &[]).sync(), "1; Z I", "{text}: {:?}", client.error);
}

/// Checks the rows or the error of three executions, since the first ones fill the index and plan.
#[track_caller]
fn check(client: &mut Client, name: &str, values: &[&str], expected: &[&str]) {
    for round in 0..3 {
        let transcript = client.bind("", name, values, &[]).execute("", 0).sync();
        let found = Vec::from_iter(transcript.split("; ").filter(|message| message.starts_with(['D', 'E'])));
        assert_eq!(found, expected, "{name} {values:?}, round {round}: {:?}", client.error);
    }
}

pub(super) fn produce(cluster: &Cluster, record: ProducerRecord) {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let producer = Producer::builder().bootstrap(cluster.bootstrap()).build().await.expect("a producer");
        producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
    });
}

#[test]
fn lookups_in_tables_and_views_see_the_writes_through_other_brokers() {
    let mut cluster = Cluster::builder(3).build();
    let mut clients = launch::<3>(&mut cluster);
    clients[0].rows(
        "CREATE TABLE sales (shop INT PRIMARY KEY, sold DATE PRIMARY KEY, n INT)
             WITH (kafka_topic='sales', format='json', partitions=3, replicas=1);
         CREATE MATERIALIZED VIEW totals AS SELECT shop, sum(n) AS n FROM sales GROUP BY shop;
         INSERT INTO sales VALUES (1, '2024-01-01', 100), (11, '2024-01-02', 7)",
    );
    for client in &mut clients {
        prepare(client, "key", "SELECT n FROM sales WHERE shop = $1 AND sold = $2");
        prepare(client, "prefix", "SELECT n FROM sales WHERE shop = $1");
        prepare(client, "view", "SELECT n - $2 FROM totals WHERE shop = $1");
    }
    for n in 0..6_usize {
        clients[n % 3].rows(&format!("INSERT INTO sales VALUES (1, '2024-01-02', {n})"));
        let row = &format!("D {n}")[..];
        for client in &mut clients {
            check(client, "view", &["1", "100"], &[row]);
            check(client, "key", &["1", "2024-01-02"], &[row]);
            check(client, "key", &["2", "2024-01-02"], &[]);
            check(client, "prefix", &["1"], &["D 100", row]);
        }
    }
}

#[test]
fn a_key_is_found_in_any_spelling_and_partition() {
    let (cluster, mut client) = standalone(&[]);
    client.rows("CREATE TABLE t (a INT PRIMARY KEY, b STRING PRIMARY KEY, n INT) WITH (kafka_topic='t', format='json', partitions=2)");
    prepare(&mut client, "s", "SELECT 60 / n FROM t WHERE a = $1 AND b = $2");
    let (compact, spaced) = (r#"{"a":1,"b":"x"}"#, r#"{"b": "x", "a": 1}"#);
    let steps: [(i32, &str, Option<&str>, &[&str]); 8] = [
        (0, spaced, Some(r#"{"n":1}"#), &["D 60"]),
        (0, spaced, Some(r#"{"n":0}"#), &["E 22012"]),
        (0, spaced, Some("{"), &["E 22000"]),
        (0, spaced, None, &[]),
        (0, compact, Some(r#"{"n":2}"#), &["D 30"]),
        (1, compact, Some(r#"{"n":3}"#), &["D 20"]),
        (0, spaced, None, &[]),
        (1, "{", Some("{}"), &["E 22000"]),
    ];
    for (time, (partition, key, value, expected)) in (1_i64..).zip(steps) {
        let record = ProducerRecord::to("t").partition(partition).key(key).timestamp(time);
        produce(&cluster, if let Some(value) = value { record.value(value) } else { record });
        check(&mut client, "s", &["1", "x"], expected);
    }
}

#[test]
fn a_row_stays_deleted_after_its_tombstone_is_compacted_away() {
    let (cluster, mut client) = standalone(&["log.cleaner.backoff.ms=50", "log.cleaner.min.cleanable.ratio=0.01"]);
    cluster.cli(1, "topic create t -p 1 -c cleanup.policy=compact -c delete.retention.ms=1 -c segment.ms=1").ok();
    client.rows("CREATE TABLE t (id STRING PRIMARY KEY, n INT) WITH (kafka_topic='t', value_format='json')");
    client.rows("INSERT INTO t VALUES ('gone', 1)");
    prepare(&mut client, "s", "SELECT n FROM t WHERE id = $1");
    check(&mut client, "s", &["gone"], &["D 1"]);
    produce(&cluster, ProducerRecord::to("t").key("gone"));
    wait_until("the tombstone is removed", || {
        client.rows("INSERT INTO t VALUES ('other', 2)");
        !cluster.cli(1, "consume t -e -f %k").ok().contains("gone")
    });
    check(&mut client, "s", &["gone"], &[]);
    check(&mut client, "s", &["other"], &["D 2"]);
}

#[test]
fn a_plan_follows_definitions_settings_and_permissions() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let (cluster, mut client) = standalone(&[authorizer, "allow.everyone.if.no.acl.found=true"]);
    client.rows("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'old')");
    prepare(&mut client, "s", "SELECT v || to_char(to_timestamp(0), 'HH24') FROM t WHERE id = $1");
    check(&mut client, "s", &["1"], &["D old00"]);
    client.rows("SET timezone = 'Asia/Tokyo'");
    check(&mut client, "s", &["1"], &["D old09"]);
    client.rows("DROP TABLE t");
    check(&mut client, "s", &["1"], &["E 42P01"]);
    client.rows("CREATE TABLE t (v text, id bigint PRIMARY KEY); INSERT INTO t VALUES ('new', 1)");
    check(&mut client, "s", &["1"], &["D new09"]);

    prepare(&mut client, "limit", "SELECT v FROM t WHERE id = nullif($1, 0) LIMIT $2");
    check(&mut client, "limit", &["1", "1"], &["D new"]);
    check(&mut client, "limit", &["0", "1"], &[]);
    check(&mut client, "limit", &["1", "0"], &[]);
    check(&mut client, "limit", &["1", "-1"], &["E 2201W"]);

    prepare(&mut client, "time", "SELECT now() FROM t WHERE id = $1");
    let mut time = || client.bind("", "time", &["1"], &[]).execute("", 0).sync();
    let [_, second] = [time(), time()];
    wait_until("the plan has no fixed time", || time() != second);

    cluster.cli(1, "acl add * --allow describe --topic t --cluster").ok();
    check(&mut client, "s", &["1"], &["E 42501"]);
}

#[test]
fn rows_beyond_the_memory_of_the_index_are_read_from_the_log() {
    let (_cluster, mut client) = standalone(&["leat.memory.bytes=134217728"]);
    client.rows("CREATE TABLE t (id int PRIMARY KEY, v text)");
    for first in (1_000..5_000).step_by(200) {
        let rows = Vec::from_iter((first..first + 200).map(|id| format!("({id}, repeat('x', {id}))")));
        client.rows(&format!("INSERT INTO t VALUES {}", rows.join(", ")));
    }
    prepare(&mut client, "s", "SELECT length(v) FROM t WHERE id = $1");
    for id in (1_000..5_000).step_by(97) {
        check(&mut client, "s", &[&id.to_string()], &[&format!("D {id}")]);
    }
}

#[test]
fn each_execution_is_audited() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("audit.log");
    let (_cluster, mut client) = standalone(&[&format!("leat.audit.file={}", file.display())]);
    client.rows("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, 'a')");
    client.rows("PREPARE s AS SELECT v FROM t WHERE id = 1");
    for _ in 0..10 {
        assert_eq!(client.rows("EXECUTE s"), ["a"]);
    }
    client.rows("DROP TABLE t");
    let log = || std::fs::read_to_string(&file).unwrap_or_default();
    wait_until("the audit event of DROP", || log().contains("DROP DELETE TOPIC"));
    assert_eq!(log().matches(r#""statement":"SELECT""#).count(), 10);
}

#[test]
fn lists_of_keys_and_sorted_lookups_read_only_their_keys() {
    let (cluster, mut client) = standalone(&[]);
    client.rows(
        "CREATE TABLE t (id INT PRIMARY KEY, n INT)
             WITH (kafka_topic='t', key_format='kafka', value_format='json', partitions=2);
         INSERT INTO t VALUES (3, 30), (2, 20), (1, 0), (1, 10)",
    );
    // Only a scan reads this key, which is not an integer.
    produce(&cluster, ProducerRecord::to("t").key("x").value("{}"));
    let cases: [(&str, &str, &[&str]); 6] = [
        ("id + 0 = $1", "1", &["D 10", "E 22000"]),
        ("id IN (3, $1, 3, NULL, 9)", "1", &["D 10", "D 30"]),
        ("id IN (3, 2, $1) AND n > 10 LIMIT 1", "1", &["D 20"]),
        ("id = ANY($1)", "{3,1}", &["D 10", "D 30"]),
        ("id = ANY($1)", "{}", &[]),
        ("id = $1 ORDER BY t.id DESC LIMIT 1", "2", &["D 20"]),
    ];
    for (index, (condition, value, expected)) in cases.into_iter().enumerate() {
        let name = index.to_string();
        prepare(&mut client, &name, &format!("SELECT n FROM t WHERE {condition}"));
        check(&mut client, &name, &[value], expected);
    }
    client.rows("CREATE TABLE u (a int, b int, PRIMARY KEY (a, b)); INSERT INTO u VALUES (1, 1), (1, 2), (2, 3)");
    assert_eq!(client.rows("SELECT b FROM u WHERE a IN (2, 1)"), ["1", "2", "3"]);
    assert_eq!(client.rows("SELECT b FROM u WHERE a <> ANY(ARRAY[1])"), ["3"]);
    assert_eq!(client.rows("SELECT b FROM u WHERE a = 1 ORDER BY b DESC"), ["2", "1"]);
}

#[test]
fn a_lookup_reports_an_open_transaction() {
    let (cluster, mut client) = standalone(&[]);
    client.rows(
        "CREATE TABLE t (id STRING PRIMARY KEY, n INT) WITH (kafka_topic='t', value_format='json', partitions=1)",
    );
    client.rows("INSERT INTO t VALUES ('a', 1)");
    prepare(&mut client, "s", "SELECT n FROM t WHERE id = $1");
    check(&mut client, "s", &["a"], &["D 1"]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let producer = runtime.block_on(async {
        let builder = Producer::builder().bootstrap(cluster.bootstrap()).transactional_id("t".to_owned());
        let producer = builder.build().await.expect("a producer");
        producer.begin_transaction().expect("a transaction");
        let record = ProducerRecord::to("t").key("b").value("{}");
        producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
        producer
    });
    produce(&cluster, ProducerRecord::to("t").key("a").value(r#"{"n":2}"#));
    let mut look_up = || client.bind("", "s", &["a"], &[]).execute("", 0).sync();
    let transcript = look_up();
    assert!(transcript.contains("; N ") && transcript.contains("; D 1;"), "{transcript}");
    runtime.block_on(producer.commit_transaction()).expect("EndTxn succeeds");
    wait_until("the later record is read without a notice", || look_up() == "2; D 2; C SELECT 1; Z I");
}
