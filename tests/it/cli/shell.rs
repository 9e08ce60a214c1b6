//! The shell of `leat sql` on a terminal: prompts, completion, progress and cancellation.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use super::leat::HttpBroker;
use super::terminal::{CTRL_C, Terminal, assert_fits, table_rows};
use crate::harness::TIMEOUT;

const PROMPT: &str = "leat>";

fn open_shell(connection: [&str; 2]) -> Terminal {
    let mut shell = Terminal::start(&["sql", connection[0], connection[1]]);
    shell.wait_until(|screen| screen.ends_with(PROMPT));
    shell
}

#[test]
#[ignore = "needs script of util-linux"]
fn the_prompt_shows_what_a_statement_still_needs() {
    let broker = HttpBroker::start();
    let mut shell = open_shell(["-b", &broker.bootstrap]);
    assert_eq!(table_rows(&shell.enter("select 1 AS a; -- x\r", PROMPT)), ["a", "1"]);
    shell.enter("select 2 AS b, -- not yet;\r", "\n   ->");
    shell.enter("'x;\r", "\n   '>");
    assert_eq!(table_rows(&shell.enter("y' AS c;\r", PROMPT))[2..], ["b,c", "2,x;\\ny"]);
    // Lines that arrive at once, as from a paste, are all read.
    shell.press("select\r3 AS d\r;\r");
    shell.wait_until(|screen| {
        table_rows(screen).ends_with(&["d".to_owned(), "3".to_owned()]) && screen.ends_with(PROMPT)
    });
    shell.enter("select nothing\r", "\n   ->");
    shell.enter(CTRL_C, PROMPT);
    assert!(shell.enter("\\d\r", PROMPT).contains("│ topic"));
    assert!(shell.enter("\\z\r", PROMPT).contains("There is no command \\z"));
    shell.enter("\\x\r", PROMPT);
    assert!(shell.enter("select 4 AS e;\r", PROMPT).contains("\ne │ 4\n"));
    assert_fits(&shell.enter("help\r", PROMPT));
    shell.press("\\q\r");
    assert_eq!(shell.wait().0, 0);
}

#[test]
#[ignore = "needs script of util-linux"]
fn the_history_has_no_secret() {
    let broker = HttpBroker::start();
    let mut shell = open_shell(["-b", &broker.bootstrap]);
    shell.press("ALTER CONNECTION c SET ('password'='hunter2');\r");
    shell.wait_until(|screen| screen.contains("no connection") && screen.ends_with(PROMPT));
    let history = std::fs::read_to_string(shell.directory.path().join(".leat_sql_history")).unwrap();
    assert!(history.contains("('password'='******')"), "{history}");
}

#[test]
#[ignore = "needs script of util-linux"]
fn tab_completes_names_after_any_text() {
    let broker = HttpBroker::start();
    broker.run(&["topic", "create", "web-logs"]).ok();
    broker
        .run(&["sql", "-e", "CREATE STREAM trips (größe INT, `Cost Total` INT) WITH (kafka_topic='t', partitions=1)"])
        .ok();
    let mut shell = open_shell(["-b", &broker.bootstrap]);
    for (keys, completed) in [
        ("SELECT '€\t' €\t", "SELECT '€' €"),
        ("SELE\t", "SELECT"),
        ("SELECT TIMESTAMPTOS\t", "SELECT TIMESTAMPTOSTRING"),
        ("SELECT grö\t", "SELECT größe"),
        ("SELECT * FROM web\t", "SELECT * FROM `web-logs`"),
        ("SELECT * FROM tri\t\rWHERE cost\t", "-> WHERE `Cost Total`"),
    ] {
        shell.enter(keys, completed);
        shell.enter(CTRL_C, PROMPT);
    }
}

#[test]
#[ignore = "needs script of util-linux"]
fn a_batch_query_shows_progress_and_ctrl_c_cancels_it() {
    // A broker whose query never gets past its first report.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut shell = Terminal::start(&["sql", "--http", &listener.local_addr().unwrap().to_string()]);
    for mut connection in listener.incoming().map(Result::unwrap) {
        let lines = BufReader::new(&connection).lines().map(Result::unwrap);
        if lines.take_while(|line| !line.is_empty()).collect::<String>().starts_with("GET /readyz") {
            write!(connection, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").unwrap();
            break;
        }
    }
    shell.wait_until(|screen| screen.ends_with(PROMPT));
    shell.press("SELECT COUNT(*) AS n FROM large;\r");
    let (mut connection, mut request) = (listener.accept().unwrap().0, Vec::new());
    while !request.ends_with(b"\"until_end\":false}") {
        let mut byte = [0];
        connection.read_exact(&mut byte).unwrap();
        request.extend(byte);
    }
    assert!(String::from_utf8(request).unwrap().contains(r#""progress":"true""#));
    let events = [r#"{"columns":[{"name":"n","type":"BIGINT"}]}"#, r#"{"progress":{"records":2500,"total":10000}}"#];
    writeln!(connection, "HTTP/1.1 200 OK\r\n\r\n{}", events.join("\n")).unwrap();
    shell.wait_until(|screen| screen.ends_with("25% 2,500 of 10,000 records"));

    let screen = shell.enter(CTRL_C, PROMPT);
    assert!(screen.contains("Cancelled.") && !screen.contains("0 rows"), "{screen}");
    connection.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(connection.read(&mut [0]).unwrap(), 0, "closing the connection cancels the query");
}
