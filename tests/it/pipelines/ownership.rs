//! A statement changes neither the topics and rows of others, nor what their statements mean.

use leat_client::{Admin, NewTopic, ProducerRecord};
use serde_json::json;

use super::{Fixture, expect_rows, read};
use crate::harness::skip_unless_leat;

const VOTES: &str = "CREATE STREAM votes (who STRING) WITH (kafka_topic='ballots', value_format='JSON', partitions=1);
    INSERT INTO votes VALUES ('a'), ('b'), ('c');";

async fn create_topic(fixture: &Fixture, name: &str, partitions: i32) {
    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    admin.create_topic(NewTopic::new(name).partitions(partitions)).await.expect("a topic");
    admin.close().await;
}

async fn assert_refused(fixture: &mut Fixture, text: &str, expected: &str) {
    let error = fixture.sql.execute(text).await.expect_err(text).to_string();
    assert!(error.contains(expected), "{text}: {error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_writes_only_a_topic_that_was_created_by_or_for_it() {
    if skip_unless_leat("a_view_writes_only_a_topic_that_was_created_by_or_for_it") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    fixture.execute(VOTES).await;
    let view = |name: &str| format!("CREATE VIEW {name} AS SELECT who FROM votes;");
    for topic in ["used", "prepared", "empty"] {
        create_topic(&fixture, topic, 1).await;
    }
    fixture.send("used", 0, "mine").await;
    let notices = fixture.execute(&["used", "prepared", "later"].map(view).concat()).await.concat();
    assert!(notices.contains("topic used does not belong to the view"), "{notices}");
    create_topic(&fixture, "later", 1).await;
    fixture.execute("CREATE TEMPORARY VIEW empty AS SELECT who FROM votes;").await;
    read(&fixture.broker.bootstrap(), "prepared", |records| records.len() == 3).await;
    for (name, record_count) in [("used", 1), ("later", 0), ("empty", 0)] {
        assert_eq!(fixture.rows(&format!("SELECT * FROM {name};")).await.len(), 3);
        assert_refused(&mut fixture, &format!("PAUSE {name};"), "does not belong to the view").await;
        fixture.execute(&format!("TERMINATE {name}; DROP VIEW {name} DELETE TOPIC;")).await;
        assert_eq!(fixture.rows_until_end(&format!("PRINT {name} FROM BEGINNING;")).await.len(), record_count);
    }
    let notices = fixture.execute("CREATE STREAM used AS SELECT who FROM votes;").await.concat();
    assert!(notices.contains("others have written topic used"), "{notices}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cycle_that_only_a_name_closes_is_refused() {
    if skip_unless_leat("a_cycle_that_only_a_name_closes_is_refused") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    fixture.execute(&format!("{VOTES} CREATE STREAM copied AS SELECT who FROM votes;")).await;
    for source in ["votes", "copied"] {
        let text = format!("CREATE STREAM ballots AS SELECT UCASE(who) AS who FROM {source};");
        assert_refused(&mut fixture, &text, "would read its own output").await;
    }
    fixture.execute("CREATE VIEW ballots AS SELECT who FROM copied;").await;
    assert_eq!(fixture.rows("SHOW PIPELINES;").await.len(), 1);
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_cannot_read_what_it_replaces() {
    if skip_unless_leat("a_replacement_cannot_read_what_it_replaces") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    let script = "CREATE TABLE numbers (a INT); INSERT INTO numbers VALUES (1), (2);
        CREATE TABLE t AS SELECT a, COUNT(*) AS n FROM numbers GROUP BY a; CREATE VIEW v AS SELECT a FROM numbers;
        CREATE TABLE same (a INT PRIMARY KEY, n BIGINT) WITH (kafka_topic='t', format='JSON');";
    fixture.execute(script).await;
    for text in [
        "CREATE OR REPLACE TABLE t AS SELECT * FROM t WHERE a > 1 START FROM EARLIEST",
        "CREATE OR REPLACE TABLE t AS SELECT * FROM same WHERE a > 1 START FROM EARLIEST",
        "CREATE OR REPLACE VIEW v AS SELECT * FROM v WHERE a > 1",
    ] {
        assert_refused(&mut fixture, text, "cannot be replaced by a query that reads").await;
    }
    fixture.execute("CREATE OR REPLACE VIEW v AS WITH v AS (SELECT a FROM numbers) SELECT a FROM v").await;
    for name in ["t", "v"] {
        assert_eq!(fixture.rows(&format!("SELECT a FROM {name}")).await.len(), 2);
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_deletes_only_the_rows_of_its_table() {
    if skip_unless_leat("a_replacement_deletes_only_the_rows_of_its_table") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    let tally = |filter: &str| {
        format!(
            "CREATE OR REPLACE TABLE tally WITH (partitions=2) AS SELECT who, COUNT(*) AS n FROM votes {filter}
             GROUP BY who START FROM EARLIEST;"
        )
    };
    fixture.execute(&format!("{VOTES} {}", tally(""))).await;
    let results = read(&fixture.broker.bootstrap(), "tally", |records| records.len() == 3).await;
    let home = results.iter().find(|it| it.key.as_deref() == Some(b"b")).expect("a row").partition;
    // A client overwrites a result, and writes a row to another partition than a pipeline would.
    let elsewhere = 1 - leat_protocol::partitioner::for_key(b"x", 2) as i32;
    for (key, partition) in [("b", home), ("x", elsewhere)] {
        fixture.produce(ProducerRecord::to("tally").partition(partition).key(key).value(r#"{"n":7}"#)).await;
    }
    let notices = fixture.execute(&tally("WHERE who = 'a'")).await.concat();
    assert!(notices.contains("rows that others wrote"), "{notices}");
    expect_rows(&fixture.sql, "SELECT * FROM tally;", json!([["a", 1], ["b", 7], ["x", 7]])).await;

    let view = |column: &str| {
        format!(
            "CREATE OR REPLACE MATERIALIZED VIEW totals AS SELECT who, COUNT(*) AS {column} FROM votes GROUP BY who;"
        )
    };
    create_topic(&fixture, "totals", 1).await;
    for column in ["first", "first", "n"] {
        fixture.execute(&format!("{} SELECT * FROM totals;", view(column))).await;
    }
    fixture.produce(ProducerRecord::to("totals").key("x").value("{}")).await;
    assert_refused(&mut fixture, &view("m"), "has rows that others wrote").await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_advance_into_the_future_applies_only_to_the_existing_declarations() {
    if skip_unless_leat("an_advance_into_the_future_applies_only_to_the_existing_declarations") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    let declare = |name: &str| {
        format!(
            "CREATE STREAM {name} (k STRING, at BIGINT) WITH (kafka_topic='taps', partitions=1, timestamp='at', idle='never');"
        )
    };
    let windows = |source: &str| {
        format!(
            "SELECT k, COUNT(*) AS n FROM {source} WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS) GROUP BY k EMIT FINAL"
        )
    };
    fixture.execute(&declare("backfill")).await;
    fixture
        .execute("INSERT INTO backfill VALUES ('a', 100); ADVANCE backfill TO TIMESTAMP '2999-01-01 00:00:00';")
        .await;
    fixture.execute(&format!("{} INSERT INTO anew VALUES ('a', 200), ('a', 5000);", declare("anew"))).await;
    fixture.sql.set("auto.offset.reset", "earliest");
    for (source, count) in [("backfill", 1), ("anew", 2)] {
        assert_eq!(json!(fixture.rows(&format!("{} LIMIT 1;", windows(source))).await), json!([["a", count]]));
        let table = format!("{source}_counts");
        fixture.execute(&format!("CREATE TABLE {table} AS {};", windows(source))).await;
        let results = fixture.latest_values_by_key(&table, 1).await;
        assert_eq!(Vec::from_iter(results.into_values()), [json!({ "n": count })]);
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_inferred_stream_serves_only_its_readers_and_ends_with_them() {
    if skip_unless_leat("an_inferred_stream_serves_only_its_readers_and_ends_with_them") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");
    create_topic(&fixture, "fares", 1).await;
    fixture.send("fares", 0, r#"{"line":"a","price":2}"#).await;
    fixture.execute("CREATE VIEW lines AS SELECT line FROM fares;").await;
    fixture.send("fares", 0, r#"{"line":"a","price":0.5,"zone":1}"#).await;
    let both = "SELECT SUM(price), MAX(zone) FROM fares WHERE line IN (SELECT line FROM lines);";
    assert_eq!(json!(fixture.rows(both).await), json!([[2.5, 1]]));
    let totals = "CREATE OR REPLACE TABLE totals AS SELECT line, SUM(fares.price) AS total FROM fares GROUP BY line;";
    fixture.execute(totals).await;
    // A replacement that keeps its state keeps its stream.
    fixture.send("fares", 0, r#"{"line":"a","price":1,"note":"new"}"#).await;
    fixture.execute(totals).await;
    expect_rows(&fixture.sql, "SELECT * FROM totals;", json!([["a", 3.5]])).await;

    let streams = async |fixture: &mut Fixture| {
        json!(Vec::from_iter(fixture.rows("SHOW STREAMS;").await.iter().map(|it| &it[0])))
    };
    fixture.execute("DROP VIEW lines;").await;
    assert_eq!(streams(&mut fixture).await, json!(["fares@inferred.2"]));
    fixture.execute("DROP TABLE totals;").await;
    assert_eq!(streams(&mut fixture).await, json!([]));
    // A script may still drop the stream itself, and need not do so to declare it.
    for next in ["DROP STREAM fares;", "CREATE STREAM fares (line STRING) WITH (kafka_topic='fares');"] {
        fixture.execute(&format!("CREATE VIEW notes AS SELECT note FROM fares; DROP VIEW notes; {next}")).await;
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_definition_takes_along_only_the_topic_that_it_created() {
    if skip_unless_leat("a_definition_takes_along_only_the_topic_that_it_created") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");

    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    fixture.execute("CREATE TABLE notes (a INT); DROP TABLE notes; CREATE TABLE notes (a INT);").await;
    admin.delete_topics(&["notes"]).await.expect("a response").remove(0).expect("a deletion");
    create_topic(&fixture, "notes", 1).await;
    fixture.send("notes", 0, r#"{"a":1}"#).await;
    fixture.execute("DROP TABLE notes;").await;
    assert_eq!(json!(fixture.rows("SELECT a FROM notes;").await), json!([[1]]));

    fixture.execute(VOTES).await;
    admin.create_topic(NewTopic::new("tally").partitions(3).config("retention.ms", "12345678")).await.expect("a topic");
    let view = |column: &str| {
        format!(
            "CREATE OR REPLACE MATERIALIZED VIEW tally AS SELECT who, COUNT(*) AS {column} FROM votes GROUP BY who;
             SELECT * FROM tally;"
        )
    };
    fixture.execute(&format!("{} {} DROP MATERIALIZED VIEW tally;", view("n"), view("m"))).await;
    let notices = fixture.execute(&view("n")).await.concat();
    assert!(notices.contains("retention.ms=12345678"), "{notices}");
    fixture.send("tally", 2, r#"{"n":7}"#).await;
    fixture.execute("DROP MATERIALIZED VIEW tally; ASSERT TOPIC tally WITH (partitions=3);").await;
    assert_eq!(json!(fixture.rows("SELECT MAX(n) FROM tally;").await), json!([[7]]));

    admin.delete_topics(&["tally"]).await.expect("a response").remove(0).expect("a deletion");
    create_topic(&fixture, "tally", 1).await;
    fixture.execute(&view("n")).await;
    fixture.execute("DROP MATERIALIZED VIEW tally DELETE TOPIC; ASSERT NOT EXISTS TOPIC tally;").await;
    admin.close().await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_can_be_declared_while_views_keep_its_inferred_columns() {
    if skip_unless_leat("a_topic_can_be_declared_while_views_keep_its_inferred_columns") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");

    for (topic, create) in
        [("a", "CREATE STREAM"), ("b", "CREATE OR REPLACE STREAM"), ("c", "CREATE STREAM IF NOT EXISTS")]
    {
        create_topic(&fixture, topic, 1).await;
        fixture.send(topic, 0, r#"{"n":1}"#).await;
        let script = format!(
            "CREATE VIEW {topic}1 AS SELECT * FROM {topic}; CREATE VIEW {topic}2 AS SELECT * FROM {topic}1;
             {create} {topic} (n STRING) WITH (kafka_topic='{topic}', value_format='JSON');"
        );
        fixture.execute(&script).await;
        assert_eq!(json!(fixture.rows(&format!("SELECT n FROM {topic};")).await), json!([["1"]]));
        assert_eq!(json!(fixture.rows(&format!("SELECT n FROM {topic}2;")).await), json!([[1]]));
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_is_told_how_to_get_a_new_field_of_an_undeclared_topic() {
    if skip_unless_leat("a_replacement_is_told_how_to_get_a_new_field_of_an_undeclared_topic") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.sql.set("wait", "60 s");

    create_topic(&fixture, "fares", 1).await;
    fixture.send("fares", 0, r#"{"price":2}"#).await;
    fixture.execute("CREATE STREAM prices AS SELECT price FROM fares;").await;
    fixture.send("fares", 0, r#"{"price":2,"zone":1}"#).await;
    let replacement = "CREATE OR REPLACE STREAM prices AS SELECT price, zone FROM fares;";
    assert_refused(&mut fixture, replacement, "ALTER STREAM `fares` ADD COLUMN").await;
    fixture.send("fares", 0, r#"{"price":2.5}"#).await;
    let notices =
        fixture.execute(&format!("ALTER STREAM `fares` ADD COLUMN zone BIGINT; {replacement}")).await.concat();
    assert!(notices.contains("Its records need `price` DOUBLE"), "{notices}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_a_topic_names_the_pipelines_that_read_it_by_another_name() {
    if skip_unless_leat("deleting_a_topic_names_the_pipelines_that_read_it_by_another_name") {
        return;
    }
    let mut fixture = Fixture::new().await;
    create_topic(&fixture, "fares", 1).await;
    fixture.send("fares", 0, r#"{"price":2}"#).await;
    let script = "CREATE STREAM prices AS SELECT price FROM fares;
        CREATE STREAM mine (price INT) WITH (kafka_topic='fares', value_format='JSON'); DROP STREAM mine DELETE TOPIC;";
    let notices = fixture.execute(script).await.concat();
    assert!(notices.contains("read a deleted topic, and stop: prices."), "{notices}");
    fixture.stop();
}
