//! `COPY ... TO STDOUT` and `FROM STDIN`.

use super::Server;
use super::client::Client;
use crate::harness::wait_until;

#[test]
fn text_and_csv_keep_special_values_apart() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for (options, data) in [
        ("", "1\t\\N\t\ta,\"\\\\\\n"),
        ("(DELIMITER ',', NULL '-')", "1,-,,a\\,\"\\\\\\n"),
        ("WITH CSV HEADER", "a,b,c,d\n; d 1,,\"\",\"a,\"\"\\\n\""),
        (r"(FORMAT csv, DELIMITER E'\t', NULL 'x', ESCAPE '\', FORCE_QUOTE (a, b))", "\"1\"\tx\t\t\"a,\\\"\\\\\n\""),
    ] {
        let text = format!(r#"COPY (SELECT 1 AS a, NULL AS b, '' AS c, E'a,"\\\n' AS d) TO STDOUT {options}"#);
        client.check(&[(&text, &format!("H; d {data}\n; c; C COPY 1; Z I"))]);
    }
}

#[test]
fn the_binary_header_shares_the_first_message() {
    let server = Server::with_events();
    let header = "5047434f50590aff0d0a000000000000000000";
    server.connect().check(&[
        ("COPY events TO STDOUT BINARY", &format!("H; d {header}ffff; c; C COPY 0; Z I")),
        ("INSERT INTO events VALUES (7)", "C INSERT 0 1; Z I"),
        (
            "COPY public.events (n) TO STDOUT (FORMAT binary)",
            &format!("H; d {header}00010000000400000007; d ffff; c; C COPY 1; Z I"),
        ),
    ]);
}

#[test]
fn other_forms_are_refused() {
    let server = Server::with_events();
    server.connect().check(&[
        ("COPY events FROM 'events.csv'", "E 0A000; Z I"),
        ("COPY events TO 'events.csv'", "E 0A000; Z I"),
        ("COPY events TO STDOUT (FORMAT xml)", "E 22023; Z I"),
        ("COPY events TO STDOUT (DELIMITER 'n')", "E 22023; Z I"),
        ("COPY events TO STDOUT (QUOTE '|')", "E 0A000; Z I"),
        ("COPY events TO STDOUT CSV FORCE QUOTE m", "E 42703; Z I"),
    ]);
}

#[test]
fn rows_of_a_stream_arrive_as_they_are_written() {
    let server = Server::with_events();
    let (mut client, mut writer) = (server.connect(), server.connect());
    assert_eq!(client.send_query("COPY (SELECT n FROM events EMIT CHANGES) TO STDOUT").until('H'), "H");
    for n in 1..3 {
        writer.rows(&format!("INSERT INTO events VALUES ({n})"));
        assert_eq!(client.receive(), format!("d {n}\n"));
    }
    client.cancel();
    assert_eq!(client.until('Z'), "E 57014; Z I");
}

/// Sends the data in messages of `size` bytes, and returns the responses.
fn copy_from(client: &mut Client, statement: &str, data: &[u8], size: usize) -> String {
    assert_eq!(client.send_query(statement).until('G'), "G");
    for message in data.chunks(size) {
        client.send(b'd', message);
    }
    client.send(b'c', &[]).until('Z')
}

#[test]
fn each_format_is_read_wherever_its_messages_end() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let binary = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\
        \0\x02\0\0\0\x04\0\0\0\x01\0\0\0\x06a,\"\\\nJ\0\x02\0\0\0\x04\0\0\0\x02\xff\xff\xff\xff\
        \0\x02\0\0\0\x04\0\0\0\x03\0\0\0\0\xff\xff";
    let formats: [(&str, &[u8]); 5] = [
        ("", b"1\t\\x61,\"\\\\\\n\\112\n2\t\\N\n3\t\n\\.\n"),
        ("(DELIMITER ',', NULL '-')", b"1,a\\,\"\\\\\\\nJ\r2,-\r3,\r"),
        ("WITH CSV HEADER", b"n,\"s\n\"\r\n1,\"a,\"\"\\\nJ\"\r\n2,\r\n3,\"\"\r\n"),
        (r"(FORMAT csv, ESCAPE '\', NULL 'x')", b"1,a\",\\\"\\\\\n\"J\n2,x\n3,"),
        ("BINARY", binary),
    ];
    for (table, (options, data)) in formats.into_iter().enumerate() {
        client.rows(&format!("CREATE TABLE t{table} (n int, s text)"));
        for size in [1, data.len()] {
            assert_eq!(
                copy_from(&mut client, &format!("COPY t{table} FROM STDIN {options}"), data, size),
                "C COPY 3; Z I"
            );
        }
        let query = format!("SELECT n, to_json(s), count(*) FROM t{table} GROUP BY n, s ORDER BY n");
        assert_eq!(client.rows(&query), [r#"1|"a,\"\\\nJ"|2"#, "2|NULL|2", r#"3|""|2"#], "{options}");
    }
}

#[test]
fn a_copy_with_a_bad_row_writes_nothing() {
    let server = Server::with_events();
    let (mut client, many) = (server.connect(), "1\n".repeat(5_000));
    let header = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
    let cases: [(&str, Vec<u8>, &str); 9] = [
        ("", format!("{many}x\n").into(), "22P02"),
        ("", b"1\n1\t2\n".into(), "22P04"),
        ("", b"1\n\\.\n2\n".into(), "22P04"),
        ("CSV", b"1\n\"2\n".into(), "22P04"),
        ("", b"1\n2\r3\n".into(), "22P04"),
        ("CSV", vec![b'1'; 17 << 20], "54000"),
        ("BINARY", b"1\n2\n3\n4\n5\n6\n7\n8\n9\n10\n".into(), "22P04"),
        ("BINARY", [&header[..], b"\0\x01\x7f\xff\xff\xff"].concat(), "22P04"),
        ("BINARY", [&header[..], b"\0\x02"].concat(), "22P04"),
    ];
    for (options, data, state) in cases {
        let statement = format!("COPY events (n) FROM STDIN {options}");
        assert_eq!(copy_from(&mut client, &statement, &data, 8_192), format!("E {state}; Z I"));
    }
    assert_eq!(client.send_query("COPY events FROM STDIN").until('G'), "G");
    assert_eq!(client.send(b'd', b"1\n").send(b'f', b"no more\0").until('Z'), "E 57014; Z I");
    client.check(&[("BEGIN", "C BEGIN; Z T")]);
    assert_eq!(copy_from(&mut client, "COPY events FROM STDIN", many.as_bytes(), 8_192), "C COPY 5000; Z T");
    client.check(&[("ROLLBACK", "C ROLLBACK; Z I"), ("COPY missing FROM STDIN", "E 42P01; Z I")]);
    assert_eq!(client.rows("SELECT count(*) FROM events"), ["0"]);
    // As in ADBC's messages of 16 MiB.
    let padded = format!("{}1\n", " ".repeat((1 << 19) - 2)).repeat(32);
    assert_eq!(copy_from(&mut client, "COPY events FROM STDIN", padded.as_bytes(), 16 << 20), "C COPY 32; Z I");
}

#[test]
fn times_are_rounded_to_the_precision_of_their_column() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.rows("CREATE TABLE t (n int, a timestamp(0), b timestamptz(4), c time(1)); CREATE TABLE u (a timestamp)");
    client.rows("INSERT INTO t VALUES (1, '2026-01-01 10:00:00.5', '2026-01-01 10:00:00.12345Z', '10:00:00.26')");
    let data = b"2\t2026-01-01 10:00:00.499999\t2026-01-01 10:00:00.12344Z\t10:00:00.24\n";
    assert_eq!(copy_from(&mut client, "COPY t FROM STDIN", data, 8_192), "C COPY 1; Z I");
    client.rows("INSERT INTO u VALUES ('2026-01-01 23:59:59.7')");
    client.rows("INSERT INTO t (n, a) SELECT 3, a FROM u");
    wait_until("the pipeline inserts its row", || client.rows("SELECT n FROM t").len() == 3);
    let expected = [
        "1|2026-01-01 10:00:01|2026-01-01 10:00:00.1235+00|10:00:00.3",
        "2|2026-01-01 10:00:00|2026-01-01 10:00:00.1234+00|10:00:00.2",
        "3|2026-01-02 00:00:00|NULL|NULL",
    ];
    assert_eq!(client.rows("SELECT * FROM t ORDER BY n"), expected);
}

#[test]
fn a_numeric_without_a_scale_loses_digits_only_with_a_warning() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.rows("CREATE TABLE t (x numeric, y numeric(5, 2))");
    client.check(&[
        ("INSERT INTO t VALUES (1e-20, 1.239), (NULL, NULL), (DEFAULT, 1), ('0.5', 1)", "C INSERT 0 4; Z I"),
        ("INSERT INTO t VALUES (1e-25, 1)", "N 01000; C INSERT 0 1; Z I"),
    ]);
    assert_eq!(copy_from(&mut client, "COPY t FROM STDIN", b"0.25\t1\n", 8_192), "C COPY 1; Z I");
    assert_eq!(copy_from(&mut client, "COPY t FROM STDIN", b"1e-25\t1\n", 8_192), "N 01000; C COPY 1; Z I");
}

#[test]
fn assigned_values_fit_the_declared_type() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.rows("CREATE TABLE t (a timestamp(0)[], b time(1)[], c time(1), s varchar(3))");
    client.rows("INSERT INTO t VALUES ('{\"2024-01-01 10:00:00.6\"}', '{10:00:00.26}', '23:59:59.94', 'äb   ')");
    assert_eq!(client.rows("SELECT a, b, c, s FROM t"), ["{\"2024-01-01 10:00:01\"}|{10:00:00.3}|23:59:59.9|äb "]);
    client.check(&[
        ("INSERT INTO t (c) VALUES ('23:59:59.96')", "E 22008; Z I"),
        ("SELECT '23:59:59.96'::time(1)", "E 22008; Z I"),
    ]);
    let types = "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum IN (1, 3) ORDER BY attnum";
    assert_eq!(client.rows(types), ["timestamp(0) without time zone[]", "time(1) without time zone"]);
}
