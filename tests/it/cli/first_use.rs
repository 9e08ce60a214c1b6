//! What a new user runs into first: a wrong address, a wrong name, a narrow terminal, an empty
//! table.

use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::thread;

use super::leat::{HttpBroker, client, command, leat, topic};
use crate::harness::{CommandOutput, free_port, unique};

#[test]
fn a_wrong_address_is_reported_with_the_remedy() {
    let closed_address = format!("127.0.0.1:{}", free_port());
    let closes = TcpListener::bind("127.0.0.1:0").unwrap();
    let web = TcpListener::bind("127.0.0.1:0").unwrap();
    let (closing, website) = (closes.local_addr().unwrap().to_string(), web.local_addr().unwrap().to_string());
    thread::spawn(move || closes.incoming().for_each(drop));
    thread::spawn(move || {
        for mut stream in web.incoming().flatten() {
            let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
        }
    });
    for (address, code, expected) in [
        ("localhost", 2, "write localhost:9092"),
        ("PLAINTEXT://localhost:9092", 2, "write localhost:9092"),
        ("localhost:99999", 2, "from 1 to 65535"),
        (&*closed_address, 3, "leat broker --data-dir"),
        (&*closing, 3, "no broker is reachable"),
        (&*website, 3, "speaks HTTP"),
    ] {
        for args in [&["topic", "list"][..], &["consume", "t"], &["sql", "-e", "SHOW TOPICS;"]] {
            let error = leat(&[args, &["-b", address]].concat()).failed(code);
            assert!(error.contains(expected) && error.contains(address), "{args:?} {address}: {error}");
        }
    }
}

#[test]
fn an_unknown_topic_is_reported_with_the_remedy() {
    let name = unique("nosuch");
    for args in [
        &["consume", &name][..],
        &["consume", &name, "--group", "g"],
        &["topic", "describe", &name],
        &["offsets", &name],
        &["records", "delete", &name, "--before", "latest"],
    ] {
        let error = client(args).failed(4);
        assert!(error.contains(&format!("there is no topic {name}. `leat topic list`")), "{args:?}: {error}");
    }
}

#[test]
fn deleting_several_topics_reports_each_result() {
    let (first, second) = (topic("first", 1), topic("second", 1));
    let (missing, other) = (unique("missing"), unique("other"));
    let output = client(&["topic", "delete", &missing, &first, &other, &second]);
    assert_eq!(output.out, format!("{first} deleted\n{second} deleted\n"));
    let errors = output.failed(4);
    assert_eq!(errors, format!("leat: there is no topic {missing}\nleat: there is no topic {other}\n"));
}

#[test]
fn sql_discovers_the_http_address_from_the_bootstrap_server() {
    let broker = HttpBroker::start();
    let query = ["sql", "-e", "SELECT 1 + 1 AS n;", "--output", "csv"];
    assert_eq!(broker.run(&query).ok(), "n\n2\n", "by LEAT_BOOTSTRAP_SERVER");
    assert_eq!(leat(&[&query[..], &["-b", &broker.bootstrap]].concat()).ok(), "n\n2\n");
    assert_eq!(leat(&[&query[..], &["-b", &format!("127.0.0.1:1,{}", broker.bootstrap)]].concat()).ok(), "n\n2\n");
    let error = broker.run(&[&query[..], &["--http", "127.0.0.1:1"]].concat()).failed(3);
    assert!(error.contains("no broker accepts SQL at 127.0.0.1:1"), "--http wins: {error}");
    // The shared test broker serves no HTTP. An external broker may not have the setting at all.
    if std::env::var_os("LEAT_TEST_BOOTSTRAP").is_none() {
        let error = client(&query).failed(3);
        assert!(error.contains("leat.http.listen is empty"), "{error}");
    }
}

#[test]
fn a_table_query_reflects_all_earlier_writes() {
    let broker = HttpBroker::start();
    let statements = "CREATE STREAM votes (who VARCHAR) WITH (kafka_topic='votes', partitions=3);
        CREATE STREAM loud AS SELECT UCASE(who) AS who FROM votes;
        CREATE TABLE tally AS SELECT who, COUNT(*) AS n FROM loud GROUP BY who;";
    broker.run(&["sql", "-e", statements]).ok();
    let directory = tempfile::tempdir().unwrap();
    let lines = directory.path().join("votes");
    for round in 1..=5 {
        fs::write(&lines, "{\"who\":\"ann\"}\n{\"who\":\"bob\"}\n".repeat(500)).unwrap();
        broker.run(&["produce", "votes", "--input", "json", "--key", "who", lines.to_str().unwrap()]).ok();
        let tally = broker.run(&["sql", "-e", "SELECT who, n FROM tally;", "--output", "csv"]).ok();
        assert_eq!(tally, format!("who,n\nANN,{0}\nBOB,{0}\n", round * 500));
    }

    let error = broker.run(&["topic", "delete", "votes"]).failed(1);
    assert!(error.contains("reads it") && error.contains("--force"), "{error}");
    let shown = broker.run(&["topic", "list"]);
    assert!(shown.err.contains("--internal shows all"), "{shown:?}");
    let names: Vec<_> = shown.out.lines().skip(1).filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(names, ["loud", "tally", "votes"]);
    assert!(broker.run(&["topic", "list", "--internal"]).ok().contains("tally-partials"));

    let paused = broker.run(&["sql", "-e", "PAUSE tally; SELECT n FROM tally WHERE who = 'nobody';"]).ok();
    assert!(paused.contains("tally is not complete. Pipeline tally: it is paused."), "{paused}");
    assert!(paused.ends_with("0 rows\n"), "{paused}");
}

#[test]
fn tables_fit_and_escape_control_characters() {
    let broker = HttpBroker::start();
    let long = "many words ".repeat(30);
    let query = format!(
        "SELECT '\u{1b}[31mred' AS red, 'two\nlines' AS two, '{long}' AS long, 1 AS a, 2 AS b, 3 AS c, 4 AS d, 5 AS e, 6 AS f, \
         7 AS g, 8 AS h, 9 AS i;"
    );
    for (columns, width) in [(None, 80), (Some("60"), 60), (Some("132"), 132), (Some("x"), 80), (Some("1"), 40)] {
        let mut sql = command(&["sql", "-e", &query]);
        sql.env("LEAT_BOOTSTRAP_SERVER", &broker.bootstrap).env_remove("COLUMNS");
        columns.map(|columns| sql.env("COLUMNS", columns));
        let shown = CommandOutput::from(sql.output().unwrap()).ok();
        assert!(shown.lines().all(|line| line.chars().count() <= width), "{columns:?}:\n{shown}");
        assert!(!shown.contains('\u{1b}') && shown.contains("\\x1b[31mred"), "{shown}");
    }
    let wide = broker.run(&["sql", "--wide", "-e", &query]).ok();
    assert!(wide.contains(long.trim_end()) && wide.contains("two\\nlines"), "{wide}");
}

#[test]
fn an_empty_result_has_its_header() {
    let broker = HttpBroker::start();
    for (args, header) in [
        (&["topic", "list"][..], "TOPIC"),
        (&["group", "list"], "GROUP"),
        (&["config", "broker"], "CONFIG"),
        (&["sql", "-e", "SHOW STREAMS;"], "│ name"),
        (&["sql", "-e", "SHOW TOPICS;"], "│ topic"),
    ] {
        let shown = broker.run(args).ok();
        assert!(shown.contains(header) && shown.ends_with("0 rows\n"), "{args:?}: {shown}");
    }
    assert_eq!(broker.run(&["sql", "--output", "csv", "-e", "SHOW TOPICS;"]).ok(), "topic,partitions\n");
}

#[test]
fn every_output_format_shows_retractions_and_all_digits() {
    let broker = HttpBroker::start();
    let statements =
        "CREATE TABLE bids (price DECIMAL(22, 2)) WITH ('connector'='kafka', 'topic'='bids', 'format'='json');
        INSERT INTO bids VALUES (1.5);
        INSERT INTO bids VALUES (123456789012345678.91);";
    broker.run(&["sql", "-e", statements]).ok();
    let query =
        "SELECT price FROM (SELECT price, ROW_NUMBER() OVER (ORDER BY price DESC) AS n FROM bids) WHERE n = 1 LIMIT 2;";
    let shown = |format: &str| broker.run(&["sql", "--output", format, "-e", query]).ok();
    assert_eq!(shown("csv"), "op,price\n+,1.5\n-,1.5\n+,123456789012345678.91\n");
    assert_eq!(
        shown("json"),
        "{\"price\":1.5}\n{\"retract\":{\"price\":1.5}}\n{\"price\":\"123456789012345678.91\"}\n"
    );
    let table = shown("table").replace(' ', "").replace('┆', "│");
    assert!(["│op│price│", "│-│1.5│", "│+│123456789012345678.91│"].iter().all(|row| table.contains(row)), "{table}");
}
