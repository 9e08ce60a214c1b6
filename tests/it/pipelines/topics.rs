//! A pipeline harms no topic that is not its own, and leaves none if it cannot be created.

use leat_client::{Admin, NewTopic};
use serde_json::json;

use super::{Fixture, expect_rows, read};
use crate::harness::skip_unless_leat;

const VOTES: &str = "CREATE STREAM votes (who VARCHAR) WITH (kafka_topic='votes', value_format='JSON', partitions=1);";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_that_only_have_the_names_of_a_pipelines_topics_keep_their_records() {
    if skip_unless_leat("topics_that_only_have_the_names_of_a_pipelines_topics_keep_their_records") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    let foreign = ["tally-partials", "tally-late", "loans-rejected"];
    for topic in foreign {
        admin.create_topic(NewTopic::new(topic)).await.expect("a topic");
        fixture.send(topic, 0, "mine").await;
    }
    admin.close().await;
    fixture.execute(VOTES).await;
    let error = fixture.sql.execute("CREATE STREAM loans AS SELECT * FROM votes;").await.expect_err("a foreign topic");
    assert!(error.to_string().contains("'loans-rejected', which holds other data"), "{error}");

    // A pipeline's own side output can be used again.
    fixture.send("votes", 0, "not a row").await;
    for end in ["DROP TABLE tally;", "TERMINATE tally; DROP TABLE tally DELETE TOPIC;"] {
        fixture.execute("CREATE TABLE tally AS SELECT who, COUNT(*) AS n FROM votes GROUP BY who;").await;
        read(&fixture.broker.bootstrap(), "tally-rejected", |records| !records.is_empty()).await;
        fixture.execute(end).await;
    }
    expect_rows(
        &fixture.sql,
        "SHOW TOPICS;",
        json!([["loans-rejected", 1], ["tally-late", 1], ["tally-partials", 1], ["votes", 1]]),
    )
    .await;
    for topic in foreign {
        assert_eq!(read(&fixture.broker.bootstrap(), topic, |records| !records.is_empty()).await.len(), 1);
    }
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_pipeline_leaves_no_topics() {
    if skip_unless_leat("a_rejected_pipeline_leaves_no_topics") {
        return;
    }
    let mut fixture = Fixture::new().await;
    fixture.execute(VOTES).await;
    let two_stages = "SELECT n, COUNT(*) AS m FROM (SELECT who, COUNT(*) AS n FROM votes GROUP BY who) t GROUP BY n";
    for (text, expected) in [
        // The output's name is valid, but that of the intermediate topic is too long.
        (format!("CREATE TABLE t WITH (kafka_topic='{}') AS {two_stages};", "x".repeat(245)), "-partials"),
        (
            format!("CREATE TABLE t WITH (partitions=6000) AS {two_stages};"),
            "12001 internal partitions, more than the maximum of 10000",
        ),
        ("INSERT INTO votes SELECT who FROM votes UNION ALL SELECT who FROM votes;".to_owned(), "its own output"),
    ] {
        let error = fixture.sql.execute(&text).await.expect_err(&text).to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(json!(fixture.rows("SHOW TOPICS;").await), json!([["votes", 1]]), "{text}");
    }
    fixture.execute("INSERT INTO votes SELECT UCASE(who) AS who FROM votes WHERE who <> UCASE(who);").await;
    fixture.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_topic_of_an_application_is_never_deleted_as_a_side_output() {
    if skip_unless_leat("an_empty_topic_of_an_application_is_never_deleted_as_a_side_output") {
        return;
    }
    let mut fixture = Fixture::new().await;
    let admin = Admin::builder().bootstrap(fixture.broker.bootstrap()).build().await.expect("an admin");
    admin.create_topic(NewTopic::new("loans-rejected")).await.expect("a topic");
    admin.close().await;
    fixture.execute(VOTES).await;
    fixture.send("votes", 0, "not a row").await;
    for before in ["", "TERMINATE loans;"] {
        let notices = fixture.execute("CREATE STREAM loans AS SELECT * FROM votes;").await.concat();
        assert!(notices.contains("loans-rejected existed before"), "{notices}");
        read(&fixture.broker.bootstrap(), "loans-rejected", |records| !records.is_empty()).await;
        let notices = fixture.execute(&format!("{before} DROP STREAM loans DELETE TOPIC;")).await.concat();
        assert!(notices.contains("loans-rejected is not deleted"), "{notices}");
        assert_eq!(json!(fixture.rows("SHOW TOPICS;").await), json!([["loans-rejected", 1], ["votes", 1]]));
    }
    fixture.stop();
}
