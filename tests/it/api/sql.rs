//! Read-only SQL requests.

use serde_json::json;

use crate::harness::skip_unless_leat;
use crate::http::{send_request, start_with_http};

#[test]
fn read_only_request_changes_nothing() {
    if skip_unless_leat("read_only_request_changes_nothing") {
        return;
    }
    let (_broker, http, _directory) = start_with_http(&[]);
    let run = |sql: &str, read_only: bool| {
        let body = json!({ "sql": sql, "read_only": read_only }).to_string();
        let head = "POST /v1/sql HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json";
        let (status, response) = send_request(http, &format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()));
        assert_eq!(status, 200, "{response}");
        response
    };
    let setup = "CREATE STREAM s (n INT) WITH (kafka_topic='s', value_format='JSON', partitions=1);
        INSERT INTO s VALUES (7); CREATE VIEW v AS SELECT n FROM s WHERE n > 0;";
    let response = run(setup, false);
    assert!(!response.contains(r#"{"error""#), "{response}");

    for change in [
        "CREATE STREAM t (n INT) WITH (kafka_topic='t', value_format='JSON', partitions=1)",
        "CREATE STREAM t AS SELECT * FROM s",
        "CREATE TYPE pair AS STRUCT<a INT, b INT>",
        "INSERT INTO s VALUES (8)",
        "INSERT INTO s SELECT * FROM s",
        "DROP VIEW v",
        "PAUSE ALL",
        "TERMINATE ALL",
        "SAVEPOINT v 'before'",
        "ADVANCE s TO TIMESTAMP '2026-01-31 00:00:00'",
    ] {
        let response = run(&format!("SELECT 1;\n{change};"), true);
        let expected = [r#""kind":"denied""#, r#""line":2"#, "read-only"];
        assert!(expected.iter().all(|part| response.contains(part)), "{change}: {response}");
        assert!(!response.contains(r#"{"row""#), "{change}: {response}");
    }
    let response = run("PRINT v LIMIT 1;", true);
    assert!(response.contains("would start a pipeline for the view v"), "{response}");

    let reads = "SET 'wait'='10 s'; EXPLAIN CREATE STREAM t AS SELECT * FROM s; DESCRIBE s;
        ASSERT NOT EXISTS TOPIC t; ASSERT NOT EXISTS TOPIC v; SELECT SUM(n) FROM v;";
    let response = run(reads, true);
    assert!(response.contains(r#"{"row":[7]}"#) && !response.contains(r#"{"error""#), "{response}");
}
