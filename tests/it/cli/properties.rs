//! `--property`: a command accepts every property of each client that it builds, and no other.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use leat_client::{AdminConfig, ConsumerConfig, ProducerConfig};

use super::leat::{client, client_with_input, command, leat, start_broker, topic};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Client {
    Admin,
    Producer,
    Consumer,
}

use Client::{Admin, Consumer, Producer};

use crate::harness::{CommandOutput, Process, free_port};

/// Exit codes.
const OK: i32 = 0;
const FAILED: i32 = 1;
const USAGE: i32 = 2;
const NOT_FOUND: i32 = 4;

/// Every command with `--property`, in a runnable order: its name, arguments, clients and exit
/// code. The client is not authenticated, so the broker rejects token requests and is exposed.
const COMMANDS: &[(&str, &str, &[Client], i32)] = &[
    ("topic create", "t gone", &[Admin], OK),
    ("topic alter", "t --config retention.ms=-1", &[Admin], OK),
    ("topic recover", "t", &[Admin], OK),
    ("topic delete", "gone", &[Admin], OK),
    ("produce", "t lines.txt", &[Producer, Admin], OK),
    ("load", "loaded lines.txt", &[Producer, Admin], OK),
    ("sql", "--file pipeline.sql", &[Admin], OK),
    ("topic list", "", &[Consumer, Admin], OK),
    ("topic describe", "t", &[Consumer, Admin], OK),
    ("offsets", "t", &[Consumer, Admin], OK),
    ("consume", "t --from earliest --count 1", &[Consumer, Admin], OK),
    ("consume", "t --from earliest --count 1 --group g", &[Consumer, Admin], OK),
    ("group list", "", &[Admin], OK),
    ("group describe", "g", &[Consumer, Admin], OK),
    ("group reset", "g --to earliest --execute", &[Consumer, Admin], OK),
    ("group delete", "g", &[Admin], OK),
    ("records delete", "t --before 1", &[Consumer, Admin], OK),
    ("transaction list", "", &[Admin], OK),
    ("transaction describe", "absent", &[Admin], NOT_FOUND),
    ("transaction abort", "absent", &[Admin], NOT_FOUND),
    ("config broker", "0", &[Admin], OK),
    ("cluster health", "", &[Admin], OK),
    ("cluster describe", "", &[Admin], OK),
    ("cluster wait-safe", "0 --allow-outage", &[Admin], OK),
    ("cluster move", "t --replicas 0", &[Admin], OK),
    ("cluster moves", "", &[Admin], OK),
    ("cluster cancel", "t", &[Admin], OK),
    ("cluster pin", "t", &[Admin], OK),
    ("cluster unpin", "t", &[Admin], OK),
    ("cluster replication-factor", "t 1", &[Admin], OK),
    ("cluster elect-leaders", "", &[Admin], OK),
    ("cluster take-over-store", "", &[Admin], OK),
    ("cluster voters", "--auto", &[Admin], OK),
    ("cluster upgrade", "", &[Admin], OK),
    ("cluster maintenance start", "0 --force", &[Admin], OK),
    ("cluster maintenance end", "0", &[Admin], OK),
    // The last broker cannot be removed.
    ("cluster decommission", "0", &[Admin], FAILED),
    ("cluster balance", "", &[Admin], OK),
    // The broker has no object store.
    ("backup", "", &[Admin], FAILED),
    ("backup list", "", &[Admin], FAILED),
    ("backup describe", "", &[Admin], FAILED),
    ("backup verify", "", &[Admin], FAILED),
    ("backup delete", "id", &[Admin], FAILED),
    // No source is allowed.
    ("mirror create", "m --source 127.0.0.1:1 --topics t", &[Admin], FAILED),
    ("mirror describe", "", &[Admin], OK),
    ("mirror verify", "m", &[Consumer, Admin], FAILED),
    ("mirror alter", "m --throttle 1", &[Admin], FAILED),
    ("mirror pause", "m", &[Admin], FAILED),
    ("mirror resume", "m", &[Admin], FAILED),
    ("mirror promote", "m", &[Admin], FAILED),
    ("mirror failover", "m", &[Admin], FAILED),
    ("mirror delete", "m", &[Admin], FAILED),
    ("schema register", "s s.avsc", &[Admin], OK),
    ("schema list", "", &[Admin], OK),
    ("schema show", "s", &[Admin], OK),
    ("schema check", "s s.avsc", &[Admin], OK),
    ("schema compatibility", "", &[Admin], OK),
    ("schema mode", "", &[Admin], OK),
    ("schema import", "--source-config source.properties", &[Admin], OK),
    ("schema delete", "s", &[Admin], OK),
    ("user add", "ann --write ann.properties", &[Admin], OK),
    ("user list", "", &[Admin], OK),
    ("user remove", "ann", &[Admin], OK),
    ("acl add", "ann --allow read --topic t", &[Admin], OK),
    ("acl list", "", &[Admin], OK),
    ("acl remove", "ann", &[Admin], OK),
    ("quota add", "--user ann producer_byte_rate=1e6", &[Admin], OK),
    ("quota list", "", &[Admin], OK),
    ("quota remove", "--user ann", &[Admin], OK),
    // The broker has no object store.
    ("restore", "--topic absent", &[Admin], FAILED),
    ("doctor", "", &[Admin], FAILED),
    ("token add", "", &[Admin], FAILED),
    ("token list", "", &[Admin], FAILED),
    ("token renew", "id", &[Admin], FAILED),
    ("token remove", "id", &[Admin], FAILED),
    ("bench produce", "t --records 10", &[Producer], OK),
    ("bench consume", "t --records 5", &[Consumer], OK),
    ("bench latency", "t --rate 1000 --seconds 0.01", &[Producer, Consumer], OK),
    // It writes requests to a socket itself.
    ("bench requests", "t --records 10", &[], OK),
];

/// Every property of these clients, with its default.
fn properties(clients: &[Client]) -> BTreeMap<&'static str, String> {
    let of = |client: &Client| -> Vec<_> {
        match client {
            Admin => AdminConfig::keys().map(|key| (key, AdminConfig::default().get(key))).collect(),
            Producer => ProducerConfig::keys().map(|key| (key, ProducerConfig::default().get(key))).collect(),
            Consumer => ConsumerConfig::keys().map(|key| (key, ConsumerConfig::default().get(key))).collect(),
        }
    };
    clients.iter().flat_map(of).map(|(key, value)| (key, value.unwrap())).collect()
}

/// The commands at and below `words` whose help shows `--property`.
fn commands_with_properties(words: &[&str]) -> BTreeSet<String> {
    let help = leat(&[words, &["--help"]].concat()).ok();
    let mut commands = BTreeSet::new();
    if help.contains("-X, --property") {
        commands.insert(words.join(" "));
    }
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let names = listed.filter(|line| !line.starts_with("   ")).filter_map(|line| line.split_whitespace().next());
    for name in names.filter(|name| *name != "help") {
        commands.extend(commands_with_properties(&[words, &[name]].concat()));
    }
    commands
}

fn run(broker: &Process, directory: &Path, line: &str, properties: &BTreeMap<&str, String>) -> CommandOutput {
    let mut command = command(&line.split_whitespace().collect::<Vec<_>>());
    command.args(properties.iter().map(|(key, value)| format!("--property={key}={value}")));
    command.current_dir(directory).env("LEAT_BOOTSTRAP_SERVER", &broker.bootstrap).output().unwrap().into()
}

#[test]
fn the_table_has_every_command_with_properties() {
    let listed: BTreeSet<String> = COMMANDS.iter().map(|(words, ..)| (*words).to_owned()).collect();
    assert_eq!(listed, commands_with_properties(&[]));
}

#[test]
fn a_command_accepts_the_properties_of_its_clients_and_no_others() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    fs::write(directory.join("lines.txt"), "a\nb\n").unwrap();
    // `topic list` builds its consumer only for the topics of a pipeline.
    let pipeline = "CREATE STREAM s (n INT) WITH (kafka_topic='s', partitions=1); CREATE STREAM r AS SELECT * FROM s;";
    fs::write(directory.join("pipeline.sql"), pipeline).unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    fs::write(directory.join("s.avsc"), r#""long""#).unwrap();
    fs::write(directory.join("source.properties"), format!("schema.registry.url=http://{address}")).unwrap();
    let (data, http) = (directory.join("data"), format!("leat.http.listen={address}"));
    let settings = [
        &http,
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        "group.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=1",
        "leat.disk.low.percent=0",
    ];
    let mut args = vec!["--data-dir", data.to_str().unwrap(), "--listen", "127.0.0.1:0"];
    args.extend(settings.iter().flat_map(|setting| ["--set", setting]));
    let broker = start_broker(&args);

    for (words, args, clients, code) in COMMANDS {
        let line = format!("{words} {args}");
        let mut accepted = properties(clients);
        // The defaults of these cannot be set, or would contradict the arguments.
        let group = if args.contains("--group") { "g" } else { "" };
        let values = [
            ("bootstrap.servers", &*broker.bootstrap),
            ("enable.idempotence", "true"),
            ("auto.offset.reset", "earliest"),
            ("group.id", group),
        ];
        for (key, value) in values {
            accepted.entry(key).and_modify(|default| value.clone_into(default));
        }
        let output = run(&broker, directory, &line, &accepted);
        assert!(output.code == *code && !output.err.contains("property"), "leat {line}: {output:?}");

        let foreign = ["linger.ms", "isolation.level", "no.such.property"].into_iter();
        for key in foreign.filter(|key| !clients.is_empty() && !accepted.contains_key(key)) {
            let output = run(&broker, directory, &line, &[(key, "1".to_owned())].into());
            let is_rejected = output.code == USAGE && output.err.contains(&format!("unknown property \"{key}\""));
            assert!(is_rejected, "leat {line} -X {key}=1: {output:?}");
        }
    }
}

#[test]
fn a_producer_property_does_not_silence_the_note_on_retention() {
    let topic = topic("noted", 1);
    let args = ["produce", &topic, "--input", "csv", "--timestamp", "at", "-X", "linger.ms=1"];
    let output = client_with_input(&args, b"at\n2013-01-01T05:17-05:00\n");
    assert!(output.code == OK && output.err.contains("retention.ms=-1"), "{output:?}");
}

#[test]
fn a_property_reaches_the_consumer() {
    let topic = topic("reached", 1);
    client_with_input(&["produce", &topic], b"a\n").ok();
    let consume = |reset: &str| {
        let reset = format!("auto.offset.reset={reset}");
        client(&[
            "consume",
            &topic,
            "--from",
            "7",
            "--count",
            "1",
            "-X",
            "isolation.level=read_committed",
            "-X",
            &reset,
        ])
    };
    assert!(consume("none").err.contains("has no offset 7"));
    assert_eq!(consume("earliest").ok(), "a\n");
}
