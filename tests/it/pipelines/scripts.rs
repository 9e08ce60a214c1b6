//! Script statements other than queries: PRINT, types, variables, ASSERT and TERMINATE.

use serde_json::json;

use super::Fixture;
use crate::harness::skip_unless_leat;

const WORDS: &str =
    "CREATE STREAM words (word VARCHAR KEY, n INT) WITH (kafka_topic='words', value_format='JSON', partitions=3);";

impl Fixture {
    async fn rejection(&mut self, text: &str) -> String {
        self.sql.execute(text).await.expect_err("the statement is rejected").to_string()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_printed_from_the_beginning_or_as_they_come() {
    if skip_unless_leat("records_are_printed_from_the_beginning_or_as_they_come") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(&format!("{WORDS} INSERT INTO words VALUES ('a', 1), ('a', 2), ('a', 3), ('a', 4);")).await;
    let all = fixture.rows("PRINT words FROM BEGINNING LIMIT 4;").await;
    let values: Vec<_> = all.iter().map(|row| (row[2].clone(), row[3].clone(), row[4].clone())).collect();
    assert_eq!(values[0], (json!(0), json!("a"), json!(r#"{"n":1}"#)), "{all:?}");
    let every_second = fixture.rows("PRINT 'words' FROM BEGINNING INTERVAL 2 LIMIT 2;").await;
    assert_eq!(every_second.iter().map(|row| row[2].clone()).collect::<Vec<_>>(), [json!(1), json!(3)]);
    assert_eq!(fixture.rows_until_end("PRINT words FROM BEGINNING;").await.len(), 4);
    assert_eq!(fixture.rows_until_end("PRINT words;").await.len(), 0);
    assert!(fixture.rejection("PRINT nothing;").await.contains("there is no topic 'nothing'"));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_and_tables_without_a_pipeline_can_be_queried() {
    if skip_unless_leat("streams_and_tables_without_a_pipeline_can_be_queried") {
        return;
    }
    let mut fixture = Fixture::new().await;
    // Two of the three partitions have no record.
    fixture
        .execute(&format!(
            "{WORDS} INSERT INTO words VALUES ('a', 1), ('a', 2);
             CREATE TABLE newest (word VARCHAR PRIMARY KEY, n INT) WITH (kafka_topic='words', value_format='JSON');"
        ))
        .await;
    assert_eq!(fixture.rows("SELECT word, n FROM words;").await, [[json!("a"), json!(1)], [json!("a"), json!(2)]]);
    assert_eq!(fixture.rows("SELECT n FROM words LIMIT 1;").await, [[json!(1)]]);
    assert_eq!(fixture.rows("SELECT * FROM newest;").await, [[json!("a"), json!(2)]]);
    assert_eq!(fixture.rows("SELECT n FROM newest WHERE word = 'a';").await, [[json!(2)]]);
    assert_eq!(fixture.rows("SELECT n FROM newest WHERE word = 'b';").await, Vec::<Vec<serde_json::Value>>::new());
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_output_of_a_terminated_pipeline_can_be_read_dropped_and_replaced() {
    if skip_unless_leat("the_output_of_a_terminated_pipeline_can_be_read_dropped_and_replaced") {
        return;
    }
    const COUNTS: &str = "CREATE TABLE counts AS SELECT word, COUNT(*) AS times FROM words GROUP BY word EMIT CHANGES;";
    let mut fixture = Fixture::new().await;
    fixture.execute(&format!("{WORDS} {COUNTS} INSERT INTO words VALUES ('a', 1);")).await;
    fixture.latest_values_by_key("counts", 1).await;
    fixture.execute("TERMINATE counts;").await;
    assert_eq!(fixture.rows("SELECT times FROM counts WHERE word = 'a';").await, [[json!(1)]]);
    // A new pipeline can reuse the name.
    fixture.execute(COUNTS).await;
    fixture.execute("TERMINATE counts; DROP TABLE counts DELETE TOPIC;").await;
    let topics = fixture.rows("SHOW TOPICS;").await;
    assert!(topics.iter().all(|row| !row[0].as_str().expect("a name").starts_with("counts")), "{topics:?}");
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_has_types_variables_and_checks() {
    if skip_unless_leat("a_script_has_types_variables_and_checks") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture
        .execute(
            "CREATE TYPE address AS STRUCT<street VARCHAR, number INT>;
             DEFINE topic = 'people'; DEFINE street = 'High';
             CREATE STREAM people (home ADDRESS) WITH (kafka_topic='${topic}', value_format='JSON', partitions=1);
             CREATE STREAM high AS SELECT home->number AS number FROM ${topic} WHERE home->street = '${street}';
             ASSERT TOPIC people WITH (partitions=1); ASSERT STREAM people (home ADDRESS); ASSERT NOT EXISTS TOPIC elsewhere;",
        )
        .await;
    // Variables are stored in the session and types in the cluster; existing definitions depend on
    // neither.
    fixture.execute("CREATE STREAM more (home ADDRESS) WITH (kafka_topic='${topic}', value_format='JSON');").await;
    assert_eq!(fixture.rows("SHOW VARIABLES;").await.len(), 2);
    assert_eq!(fixture.rows("SHOW TYPES;").await, [[json!("ADDRESS"), json!("STRUCT<street STRING, number INTEGER>")]]);
    fixture.execute("DROP TYPE address; UNDEFINE topic;").await;
    fixture.send("people", 0, r#"{"home":{"street":"High","number":3}}"#).await;
    super::read(&fixture.broker.bootstrap(), "high", |records| !records.is_empty()).await;
    fixture.execute("ASSERT VALUES high (number) VALUES (3); ASSERT VALUES people (home) VALUES (STRUCT(street := 'High', number := 3));").await;
    let error = fixture.rejection("ASSERT VALUES high VALUES (4) TIMEOUT 10 MILLISECONDS;").await;
    assert!(error.contains("'high' has no row with number = 4"), "{error}");
    let hours =
        "SELECT home->street AS street, COUNT(*) AS n FROM people WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY home->street";
    fixture
        .execute(&format!("CREATE TABLE hours AS {hours}; ASSERT VALUES hours VALUES ('High', 1) TIMEOUT 60 SECONDS;"))
        .await;
    assert_eq!(fixture.rows("SHOW TABLES;").await[0][4], "TUMBLING");
    assert_eq!(fixture.rows("DESCRIBE hours;").await[0][2], "Key(0), window type TUMBLING");
    assert_eq!(fixture.rows("SHOW VARIABLES;").await, [[json!("street"), json!("High")]]);

    let error = fixture.rejection("ASSERT TOPIC people WITH (partitions=2) TIMEOUT 10 MILLISECONDS;").await;
    assert!(error.contains("topic 'people' has partitions = 1, not 2"), "{error}");
    let error = fixture.rejection("ASSERT STREAM elsewhere; CREATE STREAM elsewhere AS SELECT * FROM people;").await;
    assert!(error.contains("there is no stream 'elsewhere'"), "{error}");
    assert!(fixture.rejection("DESCRIBE elsewhere;").await.contains("there is no"));
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_set_starts_all_of_its_statements_or_none() {
    if skip_unless_leat("a_statement_set_starts_all_of_its_statements_or_none") {
        return;
    }
    const SINK: &str = "('connector'='kafka', 'format'='json', 'partitions'='1', 'topic'=";
    let mut fixture = Fixture::new().await;
    fixture
        .execute(&format!(
            "CREATE TABLE orders (id STRING, amount INT) WITH {SINK}'orders');
             CREATE TABLE small (id STRING) WITH {SINK}'small'); CREATE TABLE large (id STRING) WITH {SINK}'large');"
        ))
        .await;
    let statement_set =
        |second: &str| format!("EXECUTE STATEMENT SET BEGIN INSERT INTO small SELECT id FROM orders; {second}; END;");
    assert!(
        fixture.rejection(&statement_set("INSERT INTO large SELECT it FROM orders")).await.contains("no column 'it'")
    );
    assert!(fixture.rows("SHOW PIPELINES;").await.is_empty());
    fixture.execute(&statement_set("INSERT INTO large SELECT id FROM orders")).await;
    assert_eq!(fixture.rows("SHOW PIPELINES;").await.len(), 2);
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replacing_a_stream_cannot_change_its_readers() {
    if skip_unless_leat("replacing_a_stream_cannot_change_its_readers") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let stream = |columns: &str| {
        format!(
            "CREATE OR REPLACE STREAM words ({columns}) WITH (kafka_topic='words', value_format='JSON', partitions=1);"
        )
    };
    fixture.execute(&stream("word VARCHAR, n INT")).await;
    fixture.execute("CREATE STREAM loud AS SELECT UCASE(word) AS word FROM words;").await;
    fixture.execute(&stream("word VARCHAR, n INT, more VARCHAR")).await;
    assert_eq!(fixture.rows("SHOW PIPELINES;").await[0][1], json!("runs"));
    let rejected = fixture.rejection(&stream("sound VARCHAR")).await;
    assert!(rejected.contains("loud reads words, and its plan would change"), "{rejected}");
    fixture.send("words", 0, r#"{"word":"a"}"#).await;
    super::read(&fixture.broker.bootstrap(), "loud", |records| !records.is_empty()).await;
    fixture.stop();
}
