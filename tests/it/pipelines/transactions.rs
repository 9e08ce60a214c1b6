//! Pipelines read only committed records, once their transaction has completed.

use leat_client::{Admin, NewTopic, Producer, ProducerRecord};
use serde_json::{Value as Json, json};

use super::killable::KillableBroker;
use super::{Fixture, read, text};
use crate::harness::skip_unless_leat;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aborted_rows_are_skipped_and_rows_after_an_open_transaction_wait() {
    if skip_unless_leat("aborted_rows_are_skipped_and_rows_after_an_open_transaction_wait") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let source = "CREATE STREAM rows (n BIGINT) WITH (kafka_topic='rows', value_format='JSON', partitions=2);";
    fixture.execute(&format!("{source} CREATE STREAM copies AS SELECT n, n + 100 AS m FROM rows;")).await;
    let builder = Producer::builder().bootstrap(fixture.broker.bootstrap()).transactional_id("rows".to_owned());
    let producer = builder.build().await.expect("a producer");
    let send_in_transaction = async |n: i64| {
        let record = ProducerRecord::to("rows").partition(0).value(json!({ "n": n }).to_string());
        producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
    };

    producer.begin_transaction().expect("a transaction");
    send_in_transaction(1).await;
    fixture.send("rows", 0, r#"{"n":2}"#).await;
    // A row in the other partition proves that the pipeline has had time to run.
    fixture.send("rows", 1, r#"{"n":3}"#).await;
    let numbers = async |count: usize| {
        let records = read(&fixture.broker.bootstrap(), "copies", |records| records.len() >= count).await;
        let row = |text: String| serde_json::from_str::<Json>(&text).expect("JSON")["n"].as_i64().expect("a number");
        let mut numbers: Vec<i64> = records.iter().map(|record| row(text(record.value.as_ref()))).collect();
        numbers.sort_unstable();
        numbers
    };
    assert_eq!(numbers(1).await, [3]);
    producer.abort_transaction().await.expect("EndTxn succeeds");
    assert_eq!(numbers(2).await, [2, 3]);

    producer.begin_transaction().expect("a transaction");
    send_in_transaction(4).await;
    producer.commit_transaction().await.expect("EndTxn succeeds");
    assert_eq!(numbers(3).await, [2, 3, 4]);
    producer.close().await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_that_end_see_only_committed_records_and_do_not_wait_for_open_transactions() {
    if skip_unless_leat("queries_that_end_see_only_committed_records_and_do_not_wait_for_open_transactions") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let table =
        "CREATE TABLE u (k STRING PRIMARY KEY, n INT) WITH (kafka_topic='u', value_format='JSON', partitions=1);";
    fixture.execute(table).await;
    let builder = Producer::builder().bootstrap(fixture.broker.bootstrap()).transactional_id("u".to_owned());
    let producer = builder.build().await.expect("a producer");
    let begin_and_send = async |n: i64| {
        producer.begin_transaction().expect("a transaction");
        let record = ProducerRecord::to("u").key("a").value(json!({ "n": n }).to_string());
        producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
    };
    begin_and_send(1).await;
    producer.commit_transaction().await.expect("EndTxn succeeds");
    begin_and_send(666).await;
    producer.abort_transaction().await.expect("EndTxn succeeds");
    // The next transaction starts only once the markers of the earlier ones are written.
    begin_and_send(777).await;
    let queries = ["n FROM u WHERE k = 'a'", "n FROM u WHERE k IN ('a', 'b')", "n FROM u", "SUM(n) FROM u"];
    for query in queries.map(|query| format!("SELECT {query};")) {
        assert_eq!(json!(fixture.rows(&query).await), json!([[1]]), "{query}");
        let notices = fixture.execute(&query).await;
        assert!(
            matches!(&notices[..], [notice] if notice.starts_with("A transaction is open.")),
            "{query}: {notices:?}"
        );
    }
    assert_eq!(fixture.rows_until_end("PRINT 'u' FROM BEGINNING;").await.len(), 1);
    producer.commit_transaction().await.expect("EndTxn succeeds");
    super::expect_rows(&fixture.sql, "SELECT n FROM u WHERE k = 'a';", json!([[777]])).await;
    assert_eq!(fixture.execute("SELECT n FROM u;").await, [""; 0]);
    producer.close().await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_before_an_open_transaction_get_their_results() {
    if skip_unless_leat("rows_before_an_open_transaction_get_their_results") {
        return;
    }
    // Without the transactions, nothing would flush for an hour.
    let mut fixture = Fixture::with(&[("leat.pipeline.flush.ms", "3600000")]).await;
    let options = "kafka_topic='s', value_format='JSON', partitions=1, idle='never', future='never'";
    let table = "CREATE TABLE counts AS SELECT g, COUNT(*) AS n FROM s GROUP BY g";
    fixture.execute(&format!("CREATE STREAM s (g INT) WITH ({options}); {table}; SELECT n FROM counts;")).await;
    let bootstrap = fixture.broker.bootstrap();
    let builder = || Producer::builder().bootstrap(bootstrap.clone());
    let send = async |producer: &Producer| {
        let record = ProducerRecord::to("s").value(r#"{"g":1}"#);
        producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
    };
    let open_transaction = async |id: &str| {
        let producer = builder().transactional_id(id.to_owned()).build().await.expect("a producer");
        producer.begin_transaction().expect("a transaction");
        send(&producer).await;
        producer
    };
    let counts = async |count: usize| {
        let records = read(&bootstrap, "counts", |records| records.len() >= count).await;
        Vec::from_iter(records.iter().map(|record| text(record.value.as_ref())))
    };
    send(&builder().build().await.expect("a producer")).await;
    let (first, second) = (open_transaction("first").await, open_transaction("second").await);
    assert_eq!(counts(1).await, [r#"{"n":1}"#]);
    // Its marker is behind the second transaction.
    first.commit_transaction().await.expect("EndTxn succeeds");
    assert_eq!(counts(2).await, [r#"{"n":1}"#, r#"{"n":2}"#]);
    second.abort_transaction().await.expect("EndTxn succeeds");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_results_of_a_committed_transaction_do_not_wait_for_the_next_one() {
    if skip_unless_leat("the_results_of_a_committed_transaction_do_not_wait_for_the_next_one") {
        return;
    }
    let mut fixture = Fixture::with(&[("log.retention.ms", "-1")]).await;
    let options = "kafka_topic='s', value_format='JSON', partitions=1, timestamp='t', idle='never'";
    fixture.execute(&format!("CREATE STREAM s (g INT, t BIGINT) WITH ({options});")).await;
    let builder = Producer::builder().bootstrap(fixture.broker.bootstrap()).transactional_id("s".to_owned());
    let producer = builder.build().await.expect("a producer");
    let begin_and_send = async |minutes: &[i64]| {
        producer.begin_transaction().expect("a transaction");
        for minute in minutes {
            let record = ProducerRecord::to("s").value(json!({ "g": 1, "t": minute * 60_000 }).to_string());
            producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
        }
    };
    begin_and_send(&[1, 1, 5]).await;
    producer.commit_transaction().await.expect("EndTxn succeeds");
    begin_and_send(&[9]).await;
    let query = "SELECT g, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY g EMIT FINAL";
    fixture.execute(&format!("CREATE TABLE w AS {query};")).await;
    let counts = async |bootstrap: &str, count: usize| {
        let records = read(bootstrap, "w", |records| records.len() >= count).await;
        Vec::from_iter(records.iter().map(|record| text(record.value.as_ref())))
    };
    assert_eq!(counts(&fixture.broker.bootstrap(), 1).await, [r#"{"n":2}"#]);
    let notices = fixture.execute("SET 'wait' = '1 s'; SELECT n FROM w;").await.concat();
    assert!(notices.contains("a transaction is open at offset 4 of partition 0"), "{notices}");
    producer.commit_transaction().await.expect("EndTxn succeeds");
    assert_eq!(counts(&fixture.broker.bootstrap(), 2).await, [r#"{"n":2}"#, r#"{"n":1}"#]);
    producer.close().await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_created_during_transactions_emits_the_rows_before_them_exactly_once() {
    if skip_unless_leat("a_pipeline_created_during_transactions_emits_the_rows_before_them_exactly_once") {
        return;
    }
    for policy in ["delete", "compact"] {
        let mut broker = KillableBroker::start(&[]).await;
        let bootstrap = broker.bootstrap.clone();
        let admin = Admin::builder().bootstrap(&bootstrap).build().await.expect("an admin client");
        admin.create_topic(NewTopic::new("s").partitions(1).config("cleanup.policy", policy)).await.expect("a topic");
        let send = async |producer: &Producer, key: &str| {
            let record = ProducerRecord::to("s").key(key.to_owned()).value(r#"{"g":1}"#);
            producer.send(record).await.expect("buffer space").await.expect("an acknowledgement");
        };
        let open_transaction = async |id: &str| {
            let builder = Producer::builder().bootstrap(&bootstrap).transactional_id(id.to_owned());
            let producer = builder.build().await.expect("a producer");
            producer.begin_transaction().expect("a transaction");
            send(&producer, id).await;
            producer
        };
        let expect_counts = async |count: usize| {
            let records = read(&bootstrap, "counts", |records| records.len() >= count).await;
            let counts = Vec::from_iter(records.iter().map(|record| text(record.value.as_ref())));
            assert_eq!(counts, Vec::from_iter((1..=count).map(|n| json!({ "n": n }).to_string())), "{policy}");
        };
        send(&broker.producer, "before").await;
        let (first, second) = (open_transaction("first").await, open_transaction("second").await);
        send(&broker.producer, "after").await;
        let statements = "CREATE STREAM s (g INT) WITH (kafka_topic='s', value_format='JSON');
            CREATE TABLE counts AS SELECT g, COUNT(*) AS n FROM s GROUP BY g;";
        broker.sql.execute(statements).await.expect("a pipeline");
        expect_counts(1).await;
        first.commit_transaction().await.expect("EndTxn succeeds");
        expect_counts(2).await;
        // The replay does not wait at the first transaction, and must emit the same.
        broker.kill();
        second.abort_transaction().await.expect("EndTxn succeeds");
        expect_counts(3).await;
        broker.kill();
        send(&broker.producer, "last").await;
        expect_counts(4).await;
        broker.stop().await;
    }
}
