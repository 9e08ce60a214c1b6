//! Transaction blocks, savepoints and implicit transactions.

use super::Server;

const READ: &str = "SELECT n FROM events ORDER BY n";

#[test]
fn only_committed_rows_are_written() {
    let server = Server::with_events();
    let (mut client, mut other) = (server.connect(), server.connect());
    server.connect().rows("BEGIN; INSERT INTO events VALUES (0)");
    client.check(&[
        ("BEGIN; INSERT INTO events VALUES (1); ROLLBACK", "C BEGIN; C INSERT 0 1; C ROLLBACK; Z I"),
        ("BEGIN; INSERT INTO events VALUES (2); CLOSE c", "C BEGIN; C INSERT 0 1; E 34000; Z E"),
        ("SELECT 1", "E 25P02; Z E"),
        ("COMMIT", "C ROLLBACK; Z I"),
        ("INSERT INTO events VALUES (3); CLOSE c", "C INSERT 0 1; E 34000; Z I"),
        ("BEGIN; INSERT INTO events VALUES (4), (5); SAVEPOINT a", "C BEGIN; C INSERT 0 2; C SAVEPOINT; Z T"),
        ("INSERT INTO events VALUES (6); SAVEPOINT b; RELEASE c", "C INSERT 0 1; C SAVEPOINT; E 3B001; Z E"),
        ("ROLLBACK TO a; RELEASE b", "C ROLLBACK; E 3B001; Z E"),
        (
            "ROLLBACK TO SAVEPOINT a; INSERT INTO events VALUES (7); RELEASE a",
            "C ROLLBACK; C INSERT 0 1; C RELEASE; Z T",
        ),
    ]);
    assert!(other.rows(READ).is_empty());
    client.check(&[("COMMIT", "C COMMIT; Z I"), ("COMMIT", "N 25P01; C COMMIT; Z I"), ("SAVEPOINT a", "E 25P01; Z I")]);
    assert_eq!(other.rows(READ), ["4", "5", "7"]);
}

#[test]
fn a_block_refuses_what_it_cannot_guarantee() {
    let server = Server::with_events();
    server.connect().check(&[
        ("BEGIN ISOLATION LEVEL SERIALIZABLE", "E 0A000; Z I"),
        ("SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SERIALIZABLE", "E 0A000; Z I"),
        ("BEGIN; DROP STREAM events", "C BEGIN; E 25001; Z E"),
        ("ROLLBACK AND CHAIN; INSERT INTO events VALUES (1)", "C ROLLBACK; C INSERT 0 1; Z T"),
        ("SELECT 1 AS a", "T a:23; D 1; C SELECT 1; Z T"),
        (READ, "T n:23; E 0A000; Z E"),
        ("ABORT; BEGIN READ ONLY; RESET ALL; COMMIT AND CHAIN", "C ROLLBACK; C BEGIN; C RESET; C COMMIT; Z T"),
        ("INSERT INTO events VALUES (1)", "E 25006; Z E"),
        ("END; INSERT INTO events VALUES (1)", "C ROLLBACK; C INSERT 0 1; Z I"),
        ("SET default_transaction_read_only = true", "C SET; S default_transaction_read_only=on; Z I"),
        ("DROP STREAM events", "E 25006; Z I"),
    ]);
}

#[test]
fn repeatable_read_is_lowered_with_a_warning() {
    Server::with_events().connect().check(&[
        ("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY", "N 01000; C BEGIN; Z T"),
        ("SHOW transaction_isolation", "T transaction_isolation:25; D read committed; C SHOW; Z T"),
        ("COMMIT AND CHAIN", "C COMMIT; Z T"),
    ]);
}

#[test]
fn a_block_without_rows_creates_at_once_and_says_so() {
    Server::with_events().connect().check(&[
        ("BEGIN; CREATE TABLE t (n int)", "C BEGIN; N 01000; C CREATE TABLE; Z T"),
        ("INSERT INTO t VALUES (1); CREATE TABLE u (n int)", "C INSERT 0 1; E 25001; Z E"),
        ("ROLLBACK", "N 01000; C ROLLBACK; Z I"),
        ("SELECT n FROM t", "T n:23; C SELECT 0; Z I"),
        ("BEGIN; DROP TABLE t", "C BEGIN; E 25001; Z E"),
        ("END; BEGIN; DROP VIEW t DELETE TOPIC", "C ROLLBACK; C BEGIN; E 25001; Z E"),
        ("END; BEGIN; INSERT INTO t SELECT n FROM events", "C ROLLBACK; C BEGIN; E 25001; Z E"),
    ]);
}

#[test]
fn a_time_literal_beside_rowtime_is_an_instant() {
    let server = Server::with_events();
    let mut client = server.connect();
    client.rows("INSERT INTO events (n, ROWTIME) VALUES (1, 4102444800000), (2, 4102452000000)");
    for (condition, expected) in [
        ("BETWEEN '2100-01-01T00:00:00Z' AND '2100-01-01T01:00:00Z'", "1"),
        ("> '2100-01-01T02:30:00+02:00'", "2"),
        ("= '2100-01-01'", "1"),
    ] {
        assert_eq!(client.rows(&format!("SELECT n FROM events WHERE rowtime {condition}")), [expected], "{condition}");
    }
}

#[test]
fn an_implicit_transaction_writes_before_it_reads_and_warns_if_it_then_fails() {
    let server = Server::with_events();
    let mut client = server.connect();
    let text = format!("INSERT INTO events VALUES (1); {READ}; INSERT INTO events VALUES (2); CLOSE c");
    client.check(&[(&text, "C INSERT 0 1; T n:23; D 1; C SELECT 1; C INSERT 0 1; N 01000; E 34000; Z I")]);
    assert_eq!(client.run("INSERT INTO events VALUES ($1)", &["3"]).sync(), "1; 2; C INSERT 0 1; Z I");
    assert_eq!(client.rows(READ), ["1", "3"]);
}

#[test]
fn statement_sets_and_savepoints_of_pipelines_are_not_transaction_commands() {
    let server = Server::with_events();
    let mut client = server.connect();
    client.rows("CREATE STREAM copies (n INT) WITH (kafka_topic='copies', value_format='json', partitions=1)");
    client.rows("BEGIN STATEMENT SET; INSERT INTO copies SELECT n FROM events; END; INSERT INTO events VALUES (1)");
    assert_eq!(client.rows("SELECT n FROM copies EMIT CHANGES LIMIT 1"), ["1"]);
    client.rows("CREATE TABLE counts AS SELECT n, count(*) AS c FROM events GROUP BY n");
    assert_eq!(client.rows("SAVEPOINT counts 'first'; SHOW SAVEPOINTS").len(), 1);
}
