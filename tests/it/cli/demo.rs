//! The demo's figures match those that `data/make.py` computed from the data set without Leat.

use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::leat::{BrokerProcess, CommandOutput, command, signal};
use crate::terminal::{CTRL_C, Terminal, assert_fits, table_rows};

#[test]
fn demo_totals_match_independently_computed_ones() {
    let temp = tempfile::tempdir().unwrap();
    let output = command(&["demo", "--json"]).env("TMPDIR", temp.path()).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");

    let mut actual: Value = serde_json::from_slice(&output.stdout).unwrap();
    actual.as_object_mut().unwrap().remove("seconds").unwrap();
    let mut expected: Value = serde_json::from_str(include_str!("../../data/flights-2013-01.totals.json")).unwrap();
    // The demo writes the same instant with New York's offset.
    assert_eq!(expected.as_object_mut().unwrap().remove("instant").unwrap(), "2013-01-15T13:00:00Z");
    assert_eq!(actual, expected);

    let left: Vec<_> = std::fs::read_dir(temp.path()).unwrap().collect();
    assert!(left.is_empty(), "left behind: {left:?}");
}

#[test]
fn an_interrupted_demo_leaves_nothing_behind() {
    for name in ["INT", "TERM"] {
        let temp = tempfile::tempdir().unwrap();
        let mut child = command(&["demo"]).env("TMPDIR", temp.path()).stdout(Stdio::null()).spawn().unwrap();
        let started = Instant::now();
        while std::fs::read_dir(temp.path()).unwrap().count() == 0 && started.elapsed() < Duration::from_secs(10) {
            std::thread::sleep(Duration::from_millis(5));
        }
        // Let it get past the start of its broker.
        std::thread::sleep(Duration::from_millis(300));
        signal(&child, name);
        let code = child.wait().unwrap().code();
        assert!(matches!(code, Some(130 | 0)), "SIG{name}: {code:?}");
        let left: Vec<_> = std::fs::read_dir(temp.path()).unwrap().collect();
        assert!(left.is_empty(), "SIG{name} left behind: {left:?}");
    }
}

#[test]
fn a_retained_demo_directory_can_be_served_again() {
    let temp = tempfile::tempdir().unwrap();
    let output = command(&["demo", "--keep", "--json"]).env("TMPDIR", temp.path()).output().unwrap();
    assert!(output.status.success());
    let data_dir = std::fs::read_dir(temp.path()).unwrap().next().unwrap().unwrap().path();
    let broker = BrokerProcess::start(&["--data-dir", data_dir.to_str().unwrap(), "--listen", "127.0.0.1:0"]);
    let args = ["consume", "flights", "--from", "2013-01-15T08:00-05:00", "--until", "latest", "--format", "%p\\n"];
    let replayed = command(&args).env("LEAT_BOOTSTRAP_SERVER", &broker.bootstrap).output().unwrap();
    assert_eq!(replayed.stdout.iter().filter(|byte| **byte == b'\n').count(), 14_656);
}

#[test]
fn the_live_demo_shows_closed_windows_and_its_suggestions_work() {
    let Some(mut demo) = Terminal::start(&["demo", "--live", "--port", "0"]) else { return };
    let screen = demo.wait_until(|screen| table_rows(screen).iter().any(|row| row.contains(",books,")));
    assert_fits(&screen);
    let export = screen.lines().find_map(|line| line.strip_prefix("  export ")).unwrap();
    let variables: Vec<_> = export.split(' ').map(|variable| variable.split_once('=').unwrap()).collect();
    let queries = screen.lines().filter_map(|line| line.strip_prefix("  leat sql -e ")).map(|it| it.trim_matches('"'));
    for query in queries {
        let output = command(&["sql", "--until-end", "-e", query]).envs(variables.clone()).output().unwrap();
        assert!(!table_rows(&CommandOutput::from(output).ok()).is_empty(), "{query}");
    }

    demo.press(CTRL_C);
    assert_eq!(demo.wait().0, 0);
    let left: Vec<_> = std::fs::read_dir(&demo.directory).unwrap().collect();
    assert!(left.is_empty(), "left behind: {left:?}");
}
