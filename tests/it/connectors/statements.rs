//! The statements of connections and connectors.

use serde_json::{Value as Json, json};

use super::{Fixture, Receiver};

const ALERTS: &str = "CREATE TABLE alerts (n INT) USING CONNECTION hook WITH ('connector'='http')";

async fn with_connection(receiver: &Receiver) -> Fixture {
    let mut fixture = Fixture::new(receiver);
    let url = receiver.url("/in");
    fixture.execute(&format!("CREATE CONNECTION hook WITH ('url'='{url}', 'header.x-key'='one')")).await;
    fixture
}

async fn assert_no_topics(fixture: &mut Fixture) {
    let topics: Vec<Json> = fixture.sql.rows("SHOW TOPICS").await.unwrap();
    assert!(!format!("{topics:?}").contains("alerts"), "{topics:?}");
}

async fn assert_errors(fixture: &mut Fixture, cases: &[(&str, &str)]) {
    for (statement, expected) in cases {
        let error = fixture.error(statement).await;
        assert!(error.contains(expected), "{statement}: {error}");
    }
}

#[tokio::test]
async fn an_invalid_statement_names_its_cause_and_leaves_nothing() {
    let receiver = Receiver::start();
    let mut fixture = with_connection(&receiver).await;
    fixture.execute("CREATE STREAM s (n INT) WITH (kafka_topic='taken-rejected', partitions=1)").await;
    let with = |option: &str| ALERTS.replace("'http'", &format!("'http', {option}"));
    let cases: [(&str, &str); 10] = [
        (&with("'secert'='x'"), "did you mean 'secret'?"),
        (&with("'secret'='******'"), "write its value"),
        (&with(&format!("'url'='{}'", receiver.url("/other"))), "cannot set 'url'"),
        (&with("'header.x-key'='two'"), "cannot set 'header.x-key'"),
        (&ALERTS.replace("hook", "other"), "no connection 'other'"),
        (&ALERTS.replace("(n INT)", ""), "columns"),
        (&ALERTS.replace("alerts", "taken"), "'taken-rejected' already exists"),
        ("CREATE CONNECTION hook WITH ('username'='u')", "already exists"),
        ("CREATE CONNECTION other WITH ('username'='u')", "'url' is missing"),
        ("DROP CONNECTOR alerts FORCE", "no cleanup"),
    ];
    assert_errors(&mut fixture, &cases).await;
    fixture.execute(&format!("EXPLAIN {ALERTS}")).await;
    assert_no_topics(&mut fixture).await;
    fixture.stop();
}

#[tokio::test]
async fn an_altered_table_keeps_its_secrets_and_its_position() {
    let receiver = Receiver::start();
    let mut fixture = with_connection(&receiver).await;
    fixture.execute(&format!("{ALERTS}; INSERT INTO alerts VALUES (1)")).await;
    receiver.wait_for(1);
    let notices = fixture.output("PAUSE alerts; INSERT INTO alerts VALUES (2)").await;
    assert!(notices.contains(r#"Notice("Connector alerts is paused.")"#), "{notices}");
    fixture.execute("ALTER TABLE alerts SET ('header.x-team'='night'); ALTER TABLE alerts ADD COLUMN m INT").await;
    fixture.execute("ALTER CONNECTION hook SET ('header.x-key'='two'); INSERT INTO alerts VALUES (3, 4)").await;
    let replace = ALERTS.replace("CREATE", "CREATE OR REPLACE");
    let cases: [(&str, &str); 5] = [
        (&replace.replace("INT", "STRING"), "type of 'n' cannot change"),
        (&replace.replace("INT", "INT PRIMARY KEY NOT ENFORCED"), "primary key cannot change"),
        ("CREATE OR REPLACE STREAM alerts (n INT) WITH (kafka_topic='alerts')", "drop it first"),
        ("DROP PIPELINE alerts", "use PAUSE or DROP TABLE"),
        ("DROP CONNECTION hook", "table alerts uses"),
    ];
    assert_errors(&mut fixture, &cases).await;
    fixture.execute("RESUME alerts").await;
    // The pause can interrupt the first delivery, which is then repeated with its id.
    let mut requests = receiver.wait_for(3);
    if requests[0].headers["webhook-id"] == requests[1].headers["webhook-id"] {
        requests = receiver.wait_for(4).split_off(1);
    }
    assert_eq!((&requests[1].json()["n"], requests[2].json()), (&json!(2), json!({ "n": 3, "m": 4 })));
    assert_eq!([&requests[2].headers["x-key"], &requests[2].headers["x-team"]], ["two", "night"]);
    fixture.stop();
}

#[tokio::test]
async fn dropping_a_sink_deletes_its_topics_and_warns_of_undelivered_rows() {
    let receiver = Receiver::start();
    receiver.respond(&["400 Bad Request", "200 OK"]);
    let mut fixture = with_connection(&receiver).await;
    fixture.execute(&format!("{ALERTS}; INSERT INTO alerts VALUES (1), (2)")).await;
    crate::pipelines::read(&fixture.broker.bootstrap(), "alerts-rejected", |records| !records.is_empty()).await;
    // A pipeline shares the rejected topic with the connector.
    fixture.execute("CREATE TABLE numbers (n INT); INSERT INTO alerts SELECT n FROM numbers").await;
    assert_errors(&mut fixture, &[("DROP TABLE alerts", "writes to alerts")]).await;
    let output = fixture.output("TERMINATE ALL; PAUSE alerts; INSERT INTO alerts VALUES (3)").await;
    assert!(output.contains("paused"), "{output}");
    let output = fixture.output("DROP TABLE alerts DELETE TOPIC").await;
    assert!(output.contains("not delivered") && output.contains("are discarded"), "{output}");
    assert_no_topics(&mut fixture).await;
    fixture.execute(ALERTS).await;
    fixture.execute("DROP TABLE alerts; DROP CONNECTION hook; DROP CONNECTION IF EXISTS hook").await;
    fixture.stop();
}

#[tokio::test]
async fn a_connection_to_a_host_that_is_not_allowed_names_the_setting() {
    let (receiver, other) = (Receiver::start(), Receiver::start());
    let (mut fixture, allowed, refused) = (Fixture::new(&receiver), receiver.address(), other.address());
    for scheme in ["postgresql", "amqp", "https"] {
        let url = |address: &str| format!("('url'='{scheme}://ann:hunter2@{address}/shop')");
        let output = fixture.output(&format!("CREATE CONNECTION {scheme} WITH {}", url(&refused))).await;
        assert!(output.contains(&format!("allowed.hosts={refused}")) && !output.contains("hunter2"), "{output}");
        let output = fixture.output(&format!("ALTER CONNECTION {scheme} SET {}", url(&allowed))).await;
        assert!(!output.contains("Warning"), "{output}");
    }
    fixture.stop();
}

#[tokio::test]
async fn a_mistyped_option_does_not_replace_a_working_connection() {
    let receiver = Receiver::start();
    let (mut fixture, address) = (with_connection(&receiver).await, receiver.address());
    fixture.execute(&format!("ALTER CONNECTION hook SET ('header.x-team'='night'); {ALERTS}")).await;
    let headers = "'header.x-key'='two', 'header.x-team'='day'";
    for (options, expected) in [
        (format!("'url'='http://{address}/hunter2'"), "requires 'header.x-key', 'header.x-team' again"),
        (format!("'url'='{address}/hunter2', {headers}"), "must start with"),
        (format!("'url'='amqp://ann:hunter2/x@{address}', {headers}"), "percent-encode"),
        ("'max-age'='60'".to_owned(), "with a unit"),
    ] {
        let error = fixture.error(&format!("ALTER CONNECTION hook SET ({options})")).await;
        assert!(error.contains(expected) && !error.contains("hunter2"), "{options}: {error}");
    }
    fixture.execute("INSERT INTO alerts VALUES (1)").await;
    assert_eq!(receiver.wait_for(1)[0].headers["x-key"], "one");
    fixture.stop();
}
