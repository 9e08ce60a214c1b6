//! Statements for which releases 0.2.0 and 0.3.0 write different records.

use serde_json::json;

use super::{GROUPED_JOIN, assert_refused, broker_with_sources, run, sorted_rows, versions};

const SETTING: &str = "leat.sql.default.rules";

/// Only a cluster with such a statement reports differences.
const OLD_STREAM: &str =
    "SET 'rules' = '2'; CREATE STREAM old (n INT) WITH (kafka_topic='clicks', value_format='JSON');";

#[tokio::test]
async fn the_session_overrides_the_broker_setting_and_either_ends_the_notice() {
    let (old_key, new_key) = ("\"oslo\"", "oslo");
    for (setting, session, key, has_notice) in [
        (None, "", new_key, true),
        (None, "SET 'rules' = '3';", new_key, false),
        (Some("3"), "", new_key, false),
        (Some("2"), "", old_key, false),
        (Some("2"), "SET 'rules' = '3';", new_key, false),
    ] {
        let broker = broker_with_sources(setting.map(|value| (SETTING, value)).as_slice()).await;
        run(&broker, OLD_STREAM).await;
        let notices = run(&broker, &format!("{session} CREATE TABLE totals AS {GROUPED_JOIN};")).await.notices;
        assert_eq!(!notices.is_empty(), has_notice, "{setting:?} {session} {notices}");
        let keys = "CREATE STREAM raw (k STRING KEY, total INT) WITH (kafka_topic='totals'); SELECT k FROM raw;";
        assert_eq!(sorted_rows(&broker, keys).await, json!([[key]]), "{setting:?} {session}");
    }
}

#[tokio::test]
async fn an_error_names_the_broker_setting_that_causes_it() {
    let broker = broker_with_sources(&[(SETTING, "1")]).await;
    run(&broker, "CREATE STREAM copied AS SELECT * FROM clicks;").await;
    assert_eq!(versions(&broker).await, json!({ "copied": "1" }));
    assert_refused(&broker, "SELECT * FROM (SELECT n FROM clicks);", "leat.sql.default.rules=1: SET 'rules'").await;
}

#[tokio::test]
async fn a_notice_names_each_difference_and_other_statements_get_none() {
    let broker = broker_with_sources(&[]).await;
    run(&broker, OLD_STREAM).await;
    let upsert = |topic| {
        format!("WITH ('connector'='upsert-kafka', 'topic'='{topic}', 'key.format'='json', 'value.format'='json')")
    };
    let sources = format!(
        "CREATE TABLE events (k STRING, tags ARRAY<STRING>, t TIMESTAMP(3), WATERMARK FOR t AS t)
             WITH ('connector'='kafka', 'topic'='events', 'format'='json');
         CREATE TABLE rates (k STRING, rate BIGINT, t TIMESTAMP(3), WATERMARK FOR t AS t, PRIMARY KEY (k) NOT ENFORCED) {};
         CREATE TABLE sink (k STRING, n BIGINT, PRIMARY KEY (k) NOT ENFORCED) {};",
        upsert("rates"),
        upsert("sink")
    );
    assert_eq!(run(&broker, &sources).await.notices, "");
    let grouped = "SELECT id, COUNT(*) AS n FROM clicks GROUP BY id";
    let temporal = "SELECT e.k, rate FROM events e JOIN rates FOR SYSTEM_TIME AS OF e.t AS r ON e.k = r.k";
    for (statement, expected) in [
        (&*format!("CREATE TABLE x AS {GROUPED_JOIN}"), "the key has another format; there is no topic x-joined"),
        (&format!("CREATE TABLE x WITH (partitions=2) AS {grouped}"), "Kafka's partitioner chooses the partition"),
        (
            &format!("CREATE TABLE x (a INT, b INT, PRIMARY KEY (b, a) NOT ENFORCED) {}", upsert("x")),
            "the key's fields are in the order of PRIMARY KEY or key.fields",
        ),
        (
            "CREATE VIEW x AS SELECT n, id FROM flink_clicks",
            "* of the view has only its selected columns, in their order",
        ),
        ("CREATE TABLE x AS SELECT * FROM events CROSS JOIN UNNEST(tags) AS u (tag)", "the value has other fields"),
        ("CREATE TABLE x AS SELECT CAST(t AS TIMESTAMP(0)) AS s FROM events", "CAST to TIMESTAMP(0) truncates"),
        ("CREATE TABLE x AS SELECT TO_DATE(k) AS d FROM events", "TO_DATE accepts more input"),
        (
            "CREATE TABLE x AS SELECT k FROM events /*+ OPTIONS('scan.startup.mode'='latest-offset') */",
            "version 2 ignores the hint OPTIONS",
        ),
        (&format!("CREATE TABLE x AS {temporal}"), "the table's versions follow its event time"),
        ("INSERT INTO sink SELECT k, rate FROM rates WHERE rate > 1", "old rows are deleted"),
        (
            "INSERT INTO sink SELECT e.k, rate FROM events e JOIN rates r ON e.k = r.k",
            "a change of the joined table updates earlier results",
        ),
    ] {
        let notices = run(&broker, &format!("EXPLAIN {statement};")).await.notices;
        assert_eq!(notices, format!("Unlike in Leat 0.2, {expected}. SET 'rules' = '2' writes as before.\n"));
    }
    for statement in [
        &*format!("CREATE TABLE x AS {grouped}"),
        &format!("CREATE TABLE x WITH (partitions=2) AS SELECT * FROM ({grouped})"),
        &format!("{GROUPED_JOIN} EMIT CHANGES"),
        "CREATE STREAM x WITH (partitions=2) AS SELECT * FROM clicks PARTITION BY n",
        "CREATE STREAM x AS SELECT c.id, city FROM clicks c JOIN users u ON c.id = u.id",
        "CREATE VIEW x AS SELECT id, n FROM flink_clicks",
        "INSERT INTO sink SELECT k, COUNT(*) FROM events GROUP BY k",
    ] {
        assert_eq!(run(&broker, &format!("EXPLAIN {statement};")).await.notices, "", "{statement}");
    }
}
