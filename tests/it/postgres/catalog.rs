//! `pg_catalog` and `information_schema` describe what a client may see, with PostgreSQL's types.

use leat_client::ProducerRecord;

use super::Server;
use super::client::Client;
use super::lookups::{launch, produce, standalone};
use crate::harness::{Cluster, wait_until};

const RELATIONS: &str = "SELECT relname, relkind FROM pg_class WHERE relnamespace = 'public'::regnamespace ORDER BY 1";
const COLUMNS: &str = "SELECT table_name, column_name, data_type FROM information_schema.columns \
                       WHERE table_schema = 'public' ORDER BY 1, ordinal_position";

fn with_table(server: &Server) -> Client {
    let mut client = server.connect();
    client.rows(r#"CREATE TABLE public.t (a int, "B" text, price numeric(8, 2), PRIMARY KEY ("B", a))"#);
    client
}

#[test]
fn tables_views_and_keys_are_described() {
    let server = Server::start(&[]);
    let mut client = with_table(&server);
    client.rows("CREATE VIEW v AS SELECT a FROM t; CREATE MATERIALIZED VIEW m AS SELECT count(*) AS n FROM t");
    assert_eq!(client.rows(RELATIONS), ["m|m", "t|r", "t_pkey|i", "v|v"]);
    let columns = "SELECT attname, format_type(atttypid, atttypmod), attnotnull FROM pg_attribute \
                   WHERE attrelid = 'public.t'::regclass ORDER BY attnum";
    assert_eq!(client.rows(columns), ["a|integer|t", "B|text|t", "price|numeric(8,2)|f"]);
    for (query, row) in [
        ("SELECT conrelid::regclass, pg_get_constraintdef(oid) FROM pg_constraint", r#"t|PRIMARY KEY ("B", a)"#),
        ("SELECT indkey, indkey[0], array_lower(indkey, 1), (indkey::int2[])[1] FROM pg_index", "2 1|2|0|1"),
        ("SELECT tableoid::regclass, true AS notnull, pg_typeof(1)::oid FROM pg_index", "pg_index|t|23"),
        ("SELECT user = current_user, count(*) FROM pg_index GROUP BY indrelid", "t|1"),
        ("SELECT pg_get_viewdef('v')", " SELECT a FROM t;"),
        ("SELECT proname FROM pg_type t JOIN pg_proc p ON p.oid = typreceive WHERE t.oid = 1007", "array_recv"),
        ("SELECT 'trigger'::regtype::oid", "2279"),
        ("SELECT 'pg_class'::regclass::oid, 23::regtype, to_regclass('none') IS NULL", "1259|integer|t"),
    ] {
        assert_eq!(client.rows(query), [row], "{query}");
    }
    client.check(&[
        (
            "SELECT oid, typname, typtype FROM pg_type WHERE oid = 16",
            "T oid:26|typname:19|typtype:18; D 16|bool|b; C SELECT 1; Z I",
        ),
        ("SELECT 'none'::regclass", "E 42P01; Z I"),
    ]);
}

#[test]
fn every_relation_of_the_catalog_can_be_read() {
    let server = Server::start(&[]);
    let mut client = with_table(&server);
    let names = client.rows("SELECT oid::regclass FROM pg_class WHERE relnamespace <> 'public'::regnamespace");
    assert!(names.len() > 100, "{names:?}");
    for name in names {
        client.rows(&format!("SELECT * FROM {name}"));
    }
}

#[test]
fn a_schema_decides_what_a_name_means() {
    let server = Server::start(&[]);
    let mut client = with_table(&server);
    client.rows("INSERT INTO db.public.t VALUES (1, 'x', 2); CREATE TABLE pg_am (a int)");
    assert_eq!(client.rows("SELECT public.t.a FROM public.t"), ["1"]);
    assert_eq!(client.rows("WITH t AS (SELECT 5 AS a) SELECT x.a, y.a FROM t x, public.t y"), ["5|1"]);
    assert_eq!(client.rows("SELECT (SELECT count(*) FROM pg_am), count(*) FROM public.pg_am"), ["2|0"]);
    client.check(&[
        ("SELECT * FROM pg_catalog.t", "E 42P01; Z I"),
        ("SELECT * FROM other.t", "E 42P01; Z I"),
        ("DROP TABLE pg_catalog.t", "E 42501; Z I"),
        ("CREATE VIEW v AS SELECT relname FROM pg_catalog.pg_class", "E 0A000; Z I"),
        ("CREATE VIEW v AS SELECT a, current_user AS u FROM t", "E 0A000; Z I"),
    ]);
}

#[test]
fn offline_topics_do_not_hide_the_columns_of_others() {
    let mut cluster = Cluster::builder(3).build();
    let [mut client, _, _] = launch::<3>(&mut cluster);
    cluster.cli(1, "topic create a b c d e f g h i j --partitions 3 --replication-factor 1").ok();
    cluster.cli(1, "topic create online --partitions 1 --replication-factor 3").ok();
    produce(&cluster, ProducerRecord::to("online").value(r#"{"n": 1}"#));
    cluster.kill(3);
    wait_until("the online topic has its column", || client.rows(COLUMNS).iter().any(|it| it == "online|n|bigint"));
    // A query that waits for the offline topics takes 5 s, so it never succeeds.
    client.rows("SET statement_timeout = 4000");
    wait_until("a warning instead of a wait", || {
        let transcript = client.query(COLUMNS);
        transcript.contains("N 01000") && transcript.contains("D online|n|bigint")
    });
}

#[test]
fn set_config_takes_effect_only_with_a_row() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    assert_eq!(client.rows("SELECT set_config('my.x', 'a', false), current_setting('my.x')"), ["a|a"]);
    client.rows("SELECT set_config('my.x', 'b', false) WHERE false");
    client.check(&[("SELECT CASE WHEN false THEN set_config('my.x', 'c', false) END", "E 0A000; Z I")]);
    assert_eq!(client.rows("SHOW my.x"), ["a"]);
}

#[test]
fn topics_have_inferred_columns_as_far_as_permissions_allow() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let (cluster, mut client) = standalone(&[authorizer, "allow.everyone.if.no.acl.found=true"]);
    for topic in ["hidden", "listed", "open"] {
        cluster.cli(1, &format!("topic create {topic}")).ok();
        produce(&cluster, ProducerRecord::to(topic).value(r#"{"a": 1}"#));
    }
    assert_eq!(client.rows(COLUMNS), ["hidden|a|bigint", "listed|a|bigint", "open|a|bigint"]);
    client.rows("CREATE TABLE secret (id int PRIMARY KEY)");
    let oid = client.rows("SELECT 'hidden'::regclass::oid");
    produce(&cluster, ProducerRecord::to("open").value(r#"{"a": 2, "b": "x"}"#));
    // The creator of a table always sees its definition.
    cluster.cli(1, "acl add other --allow read --topic hidden --topic secret").ok();
    cluster.cli(1, "acl add * --allow describe --topic listed --cluster").ok();

    assert_eq!(client.rows(RELATIONS), ["listed|r", "open|r", "secret|r", "secret_pkey|i"]);
    assert_eq!(client.rows(COLUMNS), ["open|a|bigint", "open|b|text", "secret|id|integer"]);
    let readable =
        "SELECT tablename FROM pg_tables WHERE schemaname = 'public' AND has_table_privilege(tablename, 'SELECT')";
    assert_eq!(client.rows(readable), ["open"]);
    assert_eq!(client.rows(&format!("SELECT {}::regclass", oid[0])), oid);
    client.check(&[("SELECT 'hidden'::regclass", "E 42P01; Z I")]);
}

#[test]
fn create_index_checks_its_names_and_has_no_effect() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.rows("CREATE TABLE frame (index BIGINT, a TEXT)");
    let transcript = client.query("CREATE INDEX ix_frame_index ON frame (index)");
    assert!(transcript.starts_with("N ") && transcript.ends_with("C CREATE INDEX; Z I"), "{transcript}");
    assert_eq!(client.rows(RELATIONS), ["frame|r"]);
    client.check(&[
        ("CREATE INDEX ON missing (a)", "E 42P01; Z I"),
        ("CREATE INDEX IF NOT EXISTS i ON public.frame (a, missing)", "E 42703; Z I"),
        ("CREATE UNIQUE INDEX i ON frame (a)", "E 0A000; Z I"),
    ]);
}
