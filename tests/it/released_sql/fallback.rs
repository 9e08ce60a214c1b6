//! Statements that release 0.2.0 ran and rules version 3 refuses.

use leat_client::sql::Sql;
use serde_json::{Value as Json, json};

use super::{GROUPED_JOIN, SOURCES, assert_refused, broker_with_sources, run, sorted_rows, versions};
use crate::harness::start;

const NOTICE: &str = "follows rules version 2, because version 3 refuses line";
const VIEW: &str = "CREATE VIEW large AS SELECT id, n FROM flink_clicks WHERE n > 1;";

#[tokio::test]
async fn a_refused_statement_runs_under_version_2_unless_the_session_sets_version_3() {
    let broker = broker_with_sources(&[]).await;
    run(&broker, &format!("{VIEW} CREATE VIEW sums AS SELECT id, SUM(n) AS n FROM clicks GROUP BY id;")).await;
    for (name, kind, query, reason, rows) in [
        (
            "keyed",
            "TABLE",
            "id, SUM(n) AS n FROM clicks GROUP BY id PARTITION BY id",
            "ignores PARTITION BY",
            json!([["a", 1], ["b", 2]]),
        ),
        ("offsets", "STREAM", "id, ROWOFFSET AS o FROM large", "ROWOFFSET", json!([["b", 0]])),
        ("changes", "STREAM", "id, n FROM sums", "replace earlier ones", json!([["a", 1], ["b", 2]])),
    ] {
        let statement = format!("CREATE {kind} {name} AS SELECT {query};");
        assert_refused(&broker, &format!("SET 'rules' = '3'; {statement}"), "line 1").await;
        for script in [format!("EXPLAIN {statement}"), statement] {
            let notices = run(&broker, &script).await.notices;
            assert!(notices.contains(NOTICE) && notices.contains(reason) && notices.lines().count() == 1, "{notices}");
        }
        assert_eq!(versions(&broker).await[name], "2");
        assert_eq!(sorted_rows(&broker, &format!("SELECT * FROM {name};")).await, rows, "{name}");
    }
}

#[tokio::test]
async fn a_hint_changes_neither_the_rules_nor_the_plan() {
    let broker = broker_with_sources(&[]).await;
    let window = "SELECT id, COUNT(*) AS n FROM clicks c WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY id";
    for (query, hint) in [
        (GROUPED_JOIN, "STATE_TTL('c'='1d')"),
        (GROUPED_JOIN, "LOOKUP('table'='u', 'async'='true'), BROADCAST(u)"),
        (GROUPED_JOIN, "BROADCST(u)"),
        (GROUPED_JOIN, "STATE_TTL('c'='soon')"),
        (GROUPED_JOIN, "it's a comment"),
        (window, "STATE_TTL('c'='1d'), BROADCAST(c), UNKNOWN"),
    ] {
        let plain = format!("EXPLAIN CREATE TABLE t AS {query};");
        let hinted = run(&broker, &plain.replace("SELECT", &format!("SELECT /*+ {hint} */"))).await;
        assert_eq!((hinted.rows, &*hinted.notices), (run(&broker, &plain).await.rows, ""), "{hint}");
    }
    let script = "
        CREATE TABLE resumed (n INT) WITH ('connector'='kafka', 'topic'='clicks', 'format'='json',
            'scan.startup.mode'='group-offsets', 'properties.group.id'='a');
        CREATE TABLE t AS SELECT n FROM resumed /*+ OPTIONS('properties.group.id'='b') */;";
    run(&broker, script).await;
    assert_eq!(versions(&broker).await, json!({ "t": "3" }));
}

#[tokio::test]
async fn a_query_of_the_offsets_of_a_view_waits_for_its_topic() {
    let broker = broker_with_sources(&[]).await;
    run(&broker, VIEW).await;
    for (until_end, end) in [(true, ""), (false, "EMIT CHANGES LIMIT 1")] {
        let mut sql = Sql::new(broker.http_addresses()[0].to_string()).until_end(until_end);
        let query = format!("SELECT n, ROWPARTITION AS p, ROWOFFSET AS o FROM large {end};");
        assert_eq!(sql.rows::<Json>(&query).await.expect("rows"), [json!({ "n": 2, "p": 0, "o": 0 })]);
    }
}

#[tokio::test]
async fn a_view_has_its_topic_of_rejected_records() {
    let broker = broker_with_sources(&[]).await;
    run(&broker, &format!("{VIEW} PRINT 'large-rejected' FROM BEGINNING;")).await;
    assert_eq!(versions(&broker).await, json!({ "large": "3" }));
}

#[tokio::test]
async fn mistakes_and_clauses_that_version_2_got_wrong_keep_the_error_of_version_3() {
    let broker = broker_with_sources(&[]).await;
    run(&broker, "CREATE VIEW best AS SELECT id, SUM(n) AS n FROM clicks GROUP BY id ORDER BY n LIMIT 1;").await;
    for (script, expected) in [
        ("SELECT m FROM (SELECT n FROM clicks);", "no column 'm'"),
        ("SELECT * FROM users HAVING city = 'rome';", "HAVING needs GROUP BY"),
        (
            "SELECT id, COUNT(*) FROM clicks WINDOW HOPPING (SIZE 2 DAYS, ADVANCE BY 1 SECOND) GROUP BY id EMIT CHANGES;",
            "100000 windows",
        ),
        ("SELECT * FROM clicks /*+ OPTION('scan.startup.mode'='latest-offset') */;", "OPTION"),
        ("CREATE TABLE timed (ts TIMESTAMP(3), WATERMARK FOR ts AS ts) WITH ('connector'='kafka', 'topic'='t', 'format'='json');
             SELECT COUNT(*) FROM TABLE(TUMBLE(DATA => TABLE timed, TIMECOL => DESCRIPTOR(ts),
                 OFSET => INTERVAL '10' SECOND, SIZE => INTERVAL '1' MINUTE)) GROUP BY window_start, window_end;", "OFSET"),
        ("CREATE VIEW maxima AS SELECT MAX(CAST(n AS STRING)) AS m, id FROM flink_clicks GROUP BY id;
             CREATE TABLE sink (m STRING, id STRING) WITH ('connector'='kafka', 'topic'='sink', 'format'='json');
             INSERT INTO sink SELECT * FROM maxima;", "line 3"),
        ("SELECT 1 WHERE missing;", "no column 'missing'"),
        ("CREATE TABLE s AS SELECT id, SUM(n) FROM clicks GROUP BY id OFFSET 1 PARTITION BY id;", "PARTITION BY together"),
        ("SELECT * FROM clicks FETCH FIRST 1 ROWS ONLY LIMIT 2;", "LIMIT together with FETCH"),
        ("SELECT * FROM clicks /*+ OPTIONS('format'='csv') */;", "cannot set 'format'"),
        ("SELECT UCASE(id) WITHIN GROUP (ORDER BY id) FROM clicks EMIT CHANGES;", "WITHIN GROUP"),
        ("CREATE STREAM s AS SELECT * FROM best;", "creates a TABLE"),
        ("INSERT INTO best VALUES ('c', 3);", "is a view"),
    ] {
        assert_refused(&broker, script, expected).await;
    }
    assert_eq!(versions(&broker).await, json!({}));
}

#[tokio::test]
async fn a_later_statement_gives_version_2_only_to_those_that_it_depends_on() {
    let broker = broker_with_sources(&[]).await;
    let script = format!(
        "{VIEW}
         CREATE STREAM reader AS SELECT * FROM large;
         INSERT INTO large VALUES ('c', 3);
         CREATE TABLE queried AS {GROUPED_JOIN};
         SELECT city FROM queried$joined;
         CREATE TABLE paused AS {GROUPED_JOIN};
         PAUSE paused$joined;
         CREATE TABLE other AS {GROUPED_JOIN};"
    );
    let response = run(&broker, &script).await;
    assert_eq!(response.rows, [json!(["oslo"])]);
    assert!(response.notices.starts_with(&format!("This statement {NOTICE} 3: 'large' is a view")), "{response:?}");
    let expected = json!({
        "large": "2", "reader": "3", "queried": "2", "queried$joined": "2", "paused": "2", "paused$joined": "2",
        "other": "3",
    });
    assert_eq!(versions(&broker).await, expected);
    assert_eq!(sorted_rows(&broker, "SELECT * FROM reader;").await, json!([["b", 2], ["c", 3]]));
    assert_refused(&broker, "SELECT * FROM other$joined;", "drop other, and create it again").await;
}

#[tokio::test]
async fn a_script_replaces_a_view_that_a_pipeline_reads() {
    let broker = broker_with_sources(&[]).await;
    let script = format!(
        "{VIEW}
         CREATE STREAM reader AS SELECT * FROM large;
         SELECT * FROM reader;
         CREATE OR REPLACE VIEW large AS SELECT id, n FROM flink_clicks WHERE n > 3;
         INSERT INTO clicks VALUES ('c', 3), ('d', 4);"
    );
    assert!(run(&broker, &script).await.notices.contains(NOTICE));
    assert_eq!(sorted_rows(&broker, "SELECT * FROM reader;").await, json!([["b", 2], ["d", 4]]));
}

#[tokio::test]
async fn an_insert_turns_an_unused_view_into_a_pipeline_that_survives_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let start = || start(directory.path(), &[("leat.http.listen", "127.0.0.1:0")]).expect("a broker");
    let broker = start();
    run(&broker, &format!("{SOURCES} {VIEW} CREATE VIEW top AS SELECT * FROM large;")).await;
    assert_refused(&broker, "INSERT INTO large VALUES ('c', 3);", "drop large, and create it again").await;
    assert_refused(&broker, "INSERT INTO top VALUES ('c');", "is a view").await;
    let insert = "INSERT INTO top SELECT id, n FROM clicks WHERE n = 1;";
    run(&broker, &format!("EXPLAIN {insert}")).await;
    assert_eq!(versions(&broker).await, json!({}));
    assert!(
        run(&broker, insert)
            .await
            .notices
            .contains("The view top becomes a pipeline of version 2, whose columns are (id, n).")
    );
    broker.stop();

    let broker = start();
    assert_eq!(versions(&broker).await, json!({ "large": "3", "top": "2", "INSERT_top_1": "2" }));
    let script = "INSERT INTO top VALUES ('c', 3); INSERT INTO clicks VALUES ('d', 4); SELECT * FROM top;";
    assert_eq!(sorted_rows(&broker, script).await, json!([["a", 1], ["b", 2], ["c", 3], ["d", 4]]));
    broker.stop();
}

#[tokio::test]
async fn a_statement_set_reads_a_view_and_inserts_into_it() {
    let broker = broker_with_sources(&[]).await;
    let sink = "CREATE TABLE sink (id STRING, n INT) WITH ('connector'='kafka', 'topic'='sink', 'format'='json');";
    run(&broker, &format!("{VIEW} {sink}")).await;
    let set = "EXECUTE STATEMENT SET BEGIN
        INSERT INTO sink SELECT * FROM large;
        INSERT INTO large SELECT id, n FROM flink_clicks WHERE n = 1;
        END;";
    assert!(run(&broker, set).await.notices.contains("The view large becomes a pipeline of version 2"));
    assert_eq!(sorted_rows(&broker, "SELECT * FROM sink;").await, json!([["a", 1], ["b", 2]]));
}

#[tokio::test]
async fn the_notice_says_that_a_join_falls_back_to_a_lookup() {
    let broker = broker_with_sources(&[]).await;
    let join = &format!("EXPLAIN CREATE TABLE t AS {GROUPED_JOIN} PARTITION BY u.city;");
    assert!(run(&broker, join).await.notices.contains("Its join is a lookup"));
}

#[tokio::test]
async fn a_view_falls_back_with_its_reader_or_the_notice_says_that_it_does_not() {
    let broker = broker_with_sources(&[]).await;
    run(&broker, &format!("{VIEW} CREATE VIEW v AS {GROUPED_JOIN}; CREATE STREAM s AS SELECT city, total FROM v;"))
        .await;
    assert_eq!(versions(&broker).await, json!({ "v": "2", "v$joined": "2", "s": "2" }));
    let listed =
        run(&broker, "SELECT relname FROM pg_catalog.pg_class WHERE relname IN ('v', 'v$joined', 'v-joined');").await;
    assert_eq!(json!(listed.rows), json!([["v"]]));
    let notices = run(&broker, "SELECT ROWOFFSET FROM large;").await.notices;
    assert!(notices.contains("It reads (id, n) from the topic of the view large"), "{notices}");
}

#[tokio::test]
async fn a_broker_that_is_set_to_version_3_does_not_fall_back() {
    let broker = broker_with_sources(&[("leat.sql.default.rules", "3")]).await;
    assert_refused(&broker, &format!("{VIEW} SELECT ROWOFFSET FROM large;"), "ROWOFFSET").await;
}
