//! The statements with which tools such as dbt replace views.

use super::Server;
use super::client::Client;

/// A view, a materialized view of that, and a view of both.
fn create_views(server: &Server) -> Client {
    let mut client = server.connect();
    client.rows(
        "INSERT INTO events VALUES (1), (2), (4);
         CREATE VIEW evens AS SELECT n FROM events WHERE n % 2 = 0;
         CREATE MATERIALIZED VIEW total AS SELECT sum(public.evens.n) AS total FROM public.evens;
         CREATE VIEW shares AS SELECT evens.n * 100 / total AS share FROM evens, total",
    );
    client
}

fn views(client: &mut Client) -> Vec<String> {
    client.rows("SELECT relname FROM pg_class WHERE relnamespace = 2200 AND relkind IN ('v', 'm') ORDER BY 1")
}

#[test]
fn readers_follow_a_renamed_view_and_are_dropped_with_it() {
    let server = Server::with_events();
    let mut client = create_views(&server);
    client.rows(
        "BEGIN; CREATE VIEW next AS SELECT n FROM events WHERE n > 2;
         ALTER TABLE evens RENAME TO Previous; ALTER VIEW next RENAME TO evens; COMMIT",
    );
    client.rows("INSERT INTO events VALUES (3), (10); REFRESH MATERIALIZED VIEW total");
    assert_eq!(client.rows("SELECT n FROM evens ORDER BY n"), ["3", "4", "10"]);
    assert_eq!(client.rows("SELECT share FROM shares ORDER BY 1"), ["12", "25", "62"]);
    let dependencies = "SELECT ev_class::regclass, refobjid::regclass FROM pg_depend JOIN pg_rewrite r ON r.oid = objid
        WHERE deptype = 'n' ORDER BY 1, 2";
    let expected = ["evens|events", "previous|events", "shares|previous", "shares|total", "total|previous"];
    assert_eq!(client.rows(dependencies), expected);
    client.check(&[
        ("ALTER VIEW previous RENAME TO shares", "E 42P07; Z I"),
        ("ALTER MATERIALIZED VIEW total RENAME TO other", "E 55000; Z I"),
        ("ALTER TABLE events RENAME TO other", "E 55000; Z I"),
        ("ALTER VIEW missing RENAME TO other", "E 42P01; Z I"),
        ("DROP VIEW previous", "E 2BP01; Z I"),
    ]);
    client.rows("DROP VIEW IF EXISTS previous CASCADE");
    assert_eq!(views(&mut client), ["evens"]);
}

#[test]
fn cascade_drops_nothing_if_a_table_is_computed_from_the_views() {
    let server = Server::with_events();
    let mut client = create_views(&server);
    client.rows("CREATE TABLE counts AS SELECT n, count(*) AS amount FROM evens GROUP BY n");
    client.rows("CREATE TABLE own (n int); CREATE VIEW of_own AS SELECT n FROM own");
    client.rows("CREATE STREAM second (n int) WITH (kafka_topic='own', value_format='JSON')");
    client.check(&[("DROP VIEW evens CASCADE", "E 2BP01; Z I"), ("DROP TABLE own CASCADE", "E 2BP01; Z I")]);
    assert_eq!(views(&mut client), ["evens", "of_own", "shares", "total"]);
}

#[test]
fn a_materialized_view_is_complete_after_a_refresh_or_its_creation_in_a_block() {
    let server = Server::with_events();
    let mut client = create_views(&server);
    client.rows("BEGIN; CREATE MATERIALIZED VIEW \"Largest\" AS SELECT max(n) FROM evens; COMMIT");
    assert_eq!(client.rows("SELECT * FROM \"Largest\""), ["4"]);
    client.rows("PAUSE total; INSERT INTO events VALUES (6)");
    assert!(client.query("REFRESH MATERIALIZED VIEW total").starts_with('E'));
    client.rows("RESUME total");
    client.check(&[
        ("REFRESH MATERIALIZED VIEW CONCURRENTLY total", "C REFRESH MATERIALIZED VIEW; Z I"),
        ("REFRESH MATERIALIZED VIEW evens", "E 42809; Z I"),
    ]);
    assert_eq!(client.rows("SELECT * FROM total"), ["12"]);
}

#[test]
fn cascade_leaves_no_topic_of_a_view_and_does_not_take_a_table_for_a_view() {
    let server = Server::with_events();
    let mut client = create_views(&server);
    client.rows("CREATE VIEW halves AS SELECT n / 2 AS half FROM evens; PRINT halves FROM BEGINNING LIMIT 1");
    client.rows("CREATE TABLE own (n int); CREATE VIEW of_own AS SELECT n FROM own; DROP VIEW evens CASCADE");
    client.check(&[("SELECT * FROM halves", "E 42P01; Z I"), ("DROP VIEW own CASCADE", "E 2BP01; Z I")]);
    assert_eq!(views(&mut client), ["of_own"]);
}
