//! Types, their formats, JSON and time zones. Every expected result in `types/` is that of PostgreSQL 15.

use bytes::BufMut;

use super::Server;

/// Each statement is followed by a comment with its type OIDs and rows, or with its SQLSTATE.
fn check_script(script: &str) {
    let server = Server::start(&[]);
    let (mut client, mut lines) = (server.connect(), script.lines().peekable());
    while let Some(statement) = lines.next() {
        let expected = lines.next_if(|line| line.starts_with("-- ")).map_or("", |line| &line[3..]);
        let transcript = client.query(statement);
        let results = Vec::from_iter(transcript.split("; ").filter(|it| it.starts_with(['T', 'D', 'E'])));
        assert_eq!(results.join("; "), expected, "{statement}");
    }
}

#[test]
fn results_have_the_types_and_text_of_postgresql() {
    check_script(include_str!("types/results.sql"));
}

#[test]
fn documents_are_built_and_taken_apart() {
    check_script(include_str!("types/json.sql"));
}

#[test]
fn documents_that_are_compared_as_text_get_a_notice() {
    let server = Server::start(&[]);
    for query in ["j FROM d GROUP BY j", "DISTINCT j FROM d", "j FROM d INTERSECT ALL SELECT j FROM d"] {
        let transcript = server.connect().query(&format!("WITH d AS (SELECT '1'::jsonb AS j) SELECT {query}"));
        assert!(transcript.contains("N 0") && transcript.contains("D 1"), "{query}: {transcript}");
    }
}

#[test]
fn a_view_warns_of_a_source_of_another_dialect_unless_the_session_has_chosen_one() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.check(&[
        ("CREATE STREAM s (n INT) WITH (kafka_topic='s', value_format='JSON', partitions=1)", "C CREATE STREAM; Z I"),
        ("CREATE TABLE t (n INT PRIMARY KEY)", "C CREATE TABLE; Z I"),
        ("CREATE INDEX i ON t (n)", "N 00000; C CREATE INDEX; Z I"),
        ("CREATE VIEW a AS SELECT n FROM t", "C CREATE VIEW; Z I"),
        ("CREATE VIEW b AS SELECT n FROM s", "N 01000; C CREATE VIEW; Z I"),
        ("SET 'dialect' = 'postgresql'", "C SET; Z I"),
        ("CREATE VIEW c AS SELECT n FROM s", "C CREATE VIEW; Z I"),
    ]);
}

#[test]
fn times_follow_the_zone_of_the_session() {
    check_script(include_str!("types/zones.sql"));
}

fn binary_bind(value: &[u8]) -> Vec<u8> {
    let mut body = b"\0\0\0\x01\0\x01\0\x01".to_vec();
    body.put_u32(value.len() as u32);
    [&body[..], value, b"\0\0"].concat()
}

#[test]
fn each_format_converts_to_the_other() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for line in include_str!("types/formats.txt").lines() {
        let [name, text, hex] = Vec::from_iter(line.split(" | "))[..] else { panic!("{line}") };
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal digits");
        let bytes = Vec::from_iter((0..hex.len()).step_by(2).map(byte));
        let shown = str::from_utf8(&bytes).ok().filter(|it| !it.contains('\0')).unwrap_or(hex);
        let transcript =
            client.parse("", &format!("SELECT $1::{name}"), &[]).bind("", "", &[text], &[1]).execute("", 0).sync();
        assert!(transcript.contains(&format!("; D {shown}; ")), "{line}: {transcript}");
        let transcript = client.send(b'B', &binary_bind(&bytes)).execute("", 0).sync();
        assert!(transcript.contains(&format!("; D {text}; ")), "{line}: {transcript}");
        for length in (0..bytes.len()).filter(|_| !["text", "bytea"].contains(&name)) {
            let transcript = client.send(b'B', &binary_bind(&bytes[..length])).sync();
            assert!(transcript.starts_with("E 22"), "{length} bytes of {line}: {transcript}");
        }
    }
}

#[test]
fn structs_and_maps_are_jsonb() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.rows("CREATE TABLE t (id int PRIMARY KEY, s STRUCT<name TEXT, n INT>, m MAP<TEXT, INT>)");
    client.rows("INSERT INTO t VALUES (1, STRUCT(name := 'a', n := 2), MAP('k' := 3))");
    client.check(&[(
        r#"SELECT s, s->>'name' AS a, m->'k' AS b, s->n AS c FROM t WHERE s @> '{"n": 2}'"#,
        r#"T s:3802|a:25|b:3802|c:23; D {"n": 2, "name": "a"}|a|3|2; C SELECT 1; Z I"#,
    )]);
}

#[test]
fn a_materialized_view_keeps_the_zone_that_it_was_created_in() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.rows("CREATE TABLE t (id int PRIMARY KEY, z timestamptz)");
    client.rows("SET TimeZone = 'Asia/Tokyo'");
    client.rows("CREATE MATERIALIZED VIEW days AS SELECT z::date AS d, count(*) AS n FROM t GROUP BY 1");
    let mut client = server.connect();
    client.rows("INSERT INTO t VALUES (1, '2026-01-01 20:00Z')");
    assert_eq!(client.rows("SELECT d FROM days EMIT CHANGES LIMIT 1").concat().trim_start_matches("+|"), "2026-01-02");
}

#[test]
fn a_parameter_adds_months_to_a_time() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let sum = "SELECT timestamp '2024-01-31' + $1::interval";
    let transcript = client.parse("", sum, &[]).bind("", "", &["1 month"], &[0]).execute("", 0).sync();
    assert!(transcript.contains("; D 2024-02-29 00:00:00; "), "{transcript}");
    let two_months_and_a_day = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 2];
    let transcript = client.send(b'B', &binary_bind(&two_months_and_a_day)).execute("", 0).sync();
    assert!(transcript.contains("; D 2024-04-01 00:00:00; "), "{transcript}");
}
