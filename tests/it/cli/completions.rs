//! Shell completion.

use std::process::Command;

use super::leat::{bootstrap, client, client_with_input, command, leat, topic};
use crate::harness::{free_port, unique, wait_until};

/// What bash offers for the last word of `line`, if the broker is at `server`.
fn completions(line: &str, server: &str) -> Vec<String> {
    let script = leat(&["completions", "bash"]).ok();
    // Bash provides `compopt` only during a real completion.
    let tab = r#"compopt() { :; }; COMP_LINE=$1 COMP_POINT=${#1}; _leat "$0" "$2"; printf '%s\n' "${COMPREPLY[@]}""#;
    // Bash passes the text after the last space, colon or equals sign.
    let word = line.rsplit([' ', ':', '=']).next().unwrap();
    let output = Command::new("bash")
        .args(["--norc", "-c", &format!("{script}\n{tab}"), env!("CARGO_BIN_EXE_leat"), line, word])
        .env("LEAT_BOOTSTRAP_SERVER", server)
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.stderr.is_empty(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    text.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

/// Like [`completions`], until they include `name`. A completion gives up after a second, which a
/// busy broker may need.
fn completions_from_broker(line: &str, server: &str, name: &String) -> Vec<String> {
    wait_until(&format!("`{line}` offers {name}"), || {
        Some(completions(line, server)).filter(|words| words.contains(name))
    })
}

#[test]
#[ignore = "needs bash"]
fn tab_offers_topics_and_groups_that_the_broker_has() {
    let start = unique("tab");
    let names = ["a", "b"].map(|end| format!("{start}-{end}"));
    client(&["topic", "create", &names[0], &names[1]]).ok();
    for line in [
        "leat consume ",
        "leat produce --input csv ",
        "leat offsets --json ",
        "leat topic describe other ",
        "leat group reset report --topic ",
        "leat bench latency ",
    ] {
        assert_eq!(completions_from_broker(&format!("{line}{start}"), bootstrap(), &names[1]), names, "{line}");
        let offered = completions_from_broker(line, bootstrap(), &names[1]);
        assert!(!offered.iter().any(|word| word.starts_with(['-', '_'])), "{line}");
    }
    assert!(completions(&format!("leat topic create {start}"), bootstrap()).is_empty());

    let group = unique("tab-group");
    let topic = topic("tab", 1);
    client_with_input(&["produce", &topic], b"1\n").ok();
    client(&["consume", &topic, "--group", &group, "--count", "1"]).ok();
    for line in ["leat group describe ", "leat consume orders --group ", "leat consume orders --group="] {
        assert_eq!(completions_from_broker(&format!("{line}{group}"), bootstrap(), &group), [&*group], "{line}");
    }
}

#[test]
#[ignore = "needs bash"]
fn tab_queries_the_broker_on_the_command_line_and_is_silent_without_one() {
    let topic = topic("named", 1);
    let closed_address = format!("127.0.0.1:{}", free_port());
    let (server, start) = (bootstrap(), &topic[..topic.len() - 1]);
    for option in ["-b ", "--bootstrap-server ", "--bootstrap-server="] {
        let line = format!("leat consume {option}{server} {start}");
        completions_from_broker(&line, &closed_address, &topic);
        assert!(completions(&format!("leat consume {option}{closed_address} {start}"), server).is_empty(), "{option}");
    }
}

#[test]
#[ignore = "needs bash"]
fn tab_offers_commands_options_and_their_values() {
    for (line, word) in [
        ("leat ", "topic"),
        ("leat topic cr", "create"),
        ("leat consume --boot", "--bootstrap-server"),
        ("leat produce orders --input c", "csv"),
        ("leat log verify sr", "src/"),
    ] {
        assert!(completions(line, "").contains(&word.to_owned()), "{line}: {:?}", completions(line, ""));
    }
}

#[test]
fn each_shell_gets_a_script_that_calls_leat() {
    for shell in ["bash", "zsh", "fish", "powershell", "elvish"] {
        assert!(leat(&["completions", shell]).ok().contains("_LEAT_COMPLETE"), "{shell}");
    }
    let response = command(&["--", "leat", "topic", "de"]).env("_LEAT_COMPLETE", "fish").output().unwrap();
    let response = String::from_utf8(response.stdout).unwrap();
    assert!(response.contains("describe\tShow") && response.contains("delete\tDelete"), "{response}");
}
